//! A read-only server whose stats and child lists can disagree, as ClickHouse Keeper's can.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use compat_tests::wire::{
    Connection, JuteReader, JuteWriter, NO_NODE, OPEN_ACL, ReceiveResult, op,
};
use ox_jute::Jute;
use ox_proto::{Stat, path};

/// The response to every four-letter word.
const STATUS: &str =
    "Zookeeper version: mock\nMode: standalone\nzk_max_client_response_size\t1000000\n";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Quirk {
    None,
    ChildCount(i32),
    Owner(i64),
    /// Always listed, but never found.
    Unreadable,
    /// Listed once in each session, and then gone.
    Deleted,
    /// A parent whose children change between any two requests.
    Busy,
}

pub(super) struct MockKeeper {
    pub(super) address: String,
    znodes: BTreeMap<String, Quirk>,
    /// The number of reads and of listed names.
    work: AtomicUsize,
}

impl MockKeeper {
    pub(super) fn start(znodes: &[(&str, Quirk)]) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let built_in = ["/", "/keeper", "/keeper/api_version"].map(|path| (path, Quirk::None));
        let znodes = built_in.iter().chain(znodes);
        let keeper = Arc::new(Self {
            address: listener.local_addr().expect("an address").to_string(),
            znodes: znodes
                .map(|&(path, quirk)| (path.to_owned(), quirk))
                .collect(),
            work: AtomicUsize::new(0),
        });
        let shared = Arc::clone(&keeper);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let keeper = Arc::clone(&shared);
                thread::spawn(move || keeper.serve(stream));
            }
        });
        keeper
    }

    pub(super) fn work(&self) -> usize {
        self.work.load(Ordering::SeqCst)
    }

    fn serve(&self, mut stream: TcpStream) {
        let mut first = [0];
        if stream.peek(&mut first).is_ok() && first[0].is_ascii_lowercase() {
            // The client may disconnect at any time.
            let _ = stream.write_all(STATUS.as_bytes());
            let _ = stream.shutdown(Shutdown::Write);
            let _ = io::copy(&mut stream, &mut io::sink());
            return;
        }
        stream.set_nodelay(true).expect("set TCP_NODELAY");
        let (mut connection, limit) = (Connection::from_stream(stream), Duration::from_secs(60));
        connection.receive_frame(limit);
        let session = JuteWriter::new()
            .write_int(0)
            .write_int(30_000)
            .write_long(1);
        connection.send(&session.write_buffer(Some(&[0; 16])).into_frame());
        let mut znodes = self.znodes.clone();
        while let ReceiveResult::Frame(frame) = connection.receive_frame(limit) {
            let mut request = JuteReader(&frame);
            let header = JuteWriter::new()
                .write_int(request.read_int())
                .write_long(9);
            let body = match request.read_int() {
                op::PING | op::CLOSE_SESSION => Some(JuteWriter::new()),
                op::SYNC => Some(JuteWriter::new().write_raw(request.0)),
                opcode => self.read(&mut znodes, opcode, &request.read_string()),
            };
            let reply = match body {
                Some(body) => header.write_int(0).write_raw(&body.0),
                None => header.write_int(NO_NODE),
            };
            connection.send(&reply.into_frame());
        }
    }

    fn read(
        &self,
        znodes: &mut BTreeMap<String, Quirk>,
        opcode: i32,
        target: &str,
    ) -> Option<JuteWriter> {
        let work = self.work.fetch_add(1, Ordering::SeqCst);
        let children = znodes
            .keys()
            .filter(|child| *child != "/" && path::parent_path(child) == target);
        let names: Vec<_> = children.map(|child| path::name(child)).collect();
        let count = i32::try_from(names.len()).expect("a small tree");
        let mut stat = Stat {
            cversion: count,
            num_children: count,
            ..Stat::default()
        };
        match *znodes.get(target)? {
            Quirk::None => {}
            Quirk::ChildCount(count) => stat.num_children = count,
            Quirk::Owner(owner) => stat.ephemeral_owner = owner,
            Quirk::Busy => stat.pzxid = i64::try_from(work).expect("a short test"),
            Quirk::Unreadable => return None,
            Quirk::Deleted => {
                znodes.remove(target);
                return None;
            }
        }
        let mut body = match opcode {
            op::EXISTS => JuteWriter::new(),
            op::GET_DATA => JuteWriter::new().write_string(""),
            op::GET_ACL => JuteWriter::new().write_acl(OPEN_ACL),
            op::GET_CHILDREN2 => {
                self.work.fetch_add(names.len(), Ordering::SeqCst);
                JuteWriter::new().write_strings(&names)
            }
            _ => panic!("unexpected opcode {opcode}"),
        };
        stat.encode(&mut body.0);
        Some(body)
    }
}
