//! Fuzzes a standalone server with connect requests, each on a new connection.
//!
//! Sessions are created, resumed and expired between the requests. The server must stay functional.

use ox_jute::{FrameSplitter, decode};
use ox_proto::{ConnectRequest, SessionId};
use ox_replica::CoreInput;
use ox_session::{ClientId, derive_session_password};

use super::MAX_RECORD_BYTES;
use super::client_frames::{StandaloneServer, client_identities};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "connect",
    run,
    memory: (1 << 20, 512),
    max_len: 2048,
    dictionary: &[
        b"\0\0\0\x2d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x27\x10",
        b"\0\0\0\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
        b"\x7f\xff\xff\xff",
        b"\xff\xff\xff\xff",
        b"mntr",
    ],
    short_run_inputs: 1500,
};

fn run(bytes: &[u8]) {
    let mut server = StandaloneServer::start();
    let mut frames = FrameSplitter::new(bytes, MAX_RECORD_BYTES);
    let mut client = 0;
    while let Ok(Some(frame)) = frames.next_frame() {
        let Ok(mut request) = decode::<ConnectRequest>(frame) else {
            continue;
        };
        // One packet in four has a valid session and password.
        if request.timeout_ms % 4 == 1 {
            let known = request.session_id.0.rem_euclid(4);
            request.session_id = SessionId((1 << 56) + known);
            request.password = Some(derive_session_password(request.session_id).to_vec().into());
        }
        client += 1;
        let wait = i64::from(request.timeout_ms.rem_euclid(5_000));
        server.handle_input(CoreInput::Connect {
            client: ClientId(client),
            ids: client_identities(),
            request,
        });
        server.flush();
        server.advance_clock(wait);
    }
    server.connect(ClientId(client + 1));
}
