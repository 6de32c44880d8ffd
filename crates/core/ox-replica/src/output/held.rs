//! Buffers the responses and watch events of held connections.

use std::collections::BTreeMap;

use ox_session::ClientId;

use crate::protocol::request::ResponseInfo;

/// The maximum size of the buffered responses and watch events.
const MAX_BUFFERED_BYTES: usize = 64 << 20;

/// The output that is withheld until the next leader is established.
#[derive(Debug, Default)]
pub(crate) struct HeldOutput {
    clients: BTreeMap<ClientId, HeldFrames>,
    /// The memory used by everything that was ever buffered.
    bytes: usize,
}

/// The withheld output of one connection.
#[derive(Debug, Default)]
pub(crate) struct HeldFrames {
    pub(crate) bytes: Vec<u8>,
    /// The length of each frame, and its request unless it is a watch event.
    pub(crate) frames: Vec<(usize, Option<ResponseInfo>)>,
    /// Whether the connection closes after the last frame.
    pub(crate) closes: bool,
}

impl HeldOutput {
    pub(crate) fn push(
        &mut self,
        client: ClientId,
        info: Option<ResponseInfo>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        if self.is_full() {
            return;
        }
        let held = self.clients.entry(client).or_default();
        if held.closes {
            return;
        }
        let start = held.bytes.len();
        write(&mut held.bytes);
        let frame = (held.bytes.len() - start, info);
        self.bytes += frame.0 + size_of_val(&frame);
        held.frames.push(frame);
    }

    /// Closes a connection after its withheld output. Returns `false` if it has none.
    pub(crate) fn close_later(&mut self, client: ClientId) -> bool {
        let held = self.clients.get_mut(&client);
        held.map(|held| held.closes = true).is_some()
    }

    pub(crate) fn discard(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    /// Returns whether output is being dropped, so that no connection can resume.
    pub(crate) fn is_full(&self) -> bool {
        MAX_BUFFERED_BYTES < self.bytes
    }

    pub(crate) fn into_clients(self) -> impl Iterator<Item = (ClientId, HeldFrames)> {
        self.clients.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffering_stops_at_the_limit() {
        let mut held = HeldOutput::default();
        for client in 0..100 {
            held.push(ClientId(client), None, |out| out.resize(1 << 20, 0));
        }
        assert!(held.is_full());
        assert_eq!(held.into_clients().count(), MAX_BUFFERED_BYTES >> 20);
    }
}
