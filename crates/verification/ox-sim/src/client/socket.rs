//! The client's side of a socket: the bytes that it cannot send yet, and those that it has not read.

use crate::env::SimEnv;
use crate::net::ConnId;
use crate::preset::UPLOAD_BUFFER_BYTES;

#[derive(Default)]
pub(super) struct ClientSocket {
    unsent: Vec<u8>,
    unread: Vec<u8>,
}

impl ClientSocket {
    pub(super) fn has_unsent_bytes(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn write(&mut self, env: &mut SimEnv, conn: ConnId, mut bytes: Vec<u8>) {
        self.unsent.append(&mut bytes);
        self.flush(env, conn);
    }

    /// Sends as much as the network accepts, and returns whether it has accepted anything.
    pub(super) fn flush(&mut self, env: &mut SimEnv, conn: ConnId) -> bool {
        let mut count = self.unsent.len();
        if env.setup.bounded_uploads {
            count = count.min(UPLOAD_BUFFER_BYTES.saturating_sub(env.net.bytes_to_server(conn)));
        }
        if count > 0 {
            env.send(conn, 0, self.unsent.drain(..count).collect());
        }
        count > 0
    }

    pub(super) fn on_bytes(&mut self, mut bytes: Vec<u8>) {
        self.unread.append(&mut bytes);
    }

    /// Leaves the received bytes in the socket, where they take up the server's send buffer. Returns
    /// whether there are any.
    pub(super) fn leave_unread(&self, env: &mut SimEnv, conn: ConnId) -> bool {
        env.set_unread_bytes(conn, 0, self.unread.len());
        !self.unread.is_empty()
    }

    pub(super) fn read(&mut self, env: &mut SimEnv, conn: ConnId) -> Vec<u8> {
        env.set_unread_bytes(conn, 0, 0);
        std::mem::take(&mut self.unread)
    }
}
