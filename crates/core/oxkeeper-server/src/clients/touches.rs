//! Buffers session activity until the core collects it.
//!
//! Reads and pings bypass the core. Each touch has a timestamp, because using the
//! collection time could keep an idle session alive for twice its timeout. A connection takes the
//! shared lock only for its first touch after a collection. Source: client-protocol.md 11.2.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::client::{ClientHandle, NOT_TOUCHED};

/// The connections that have been active since the last [`drain`](Self::drain).
#[derive(Default)]
pub(crate) struct SessionTouches {
    clients: Mutex<Vec<Arc<ClientHandle>>>,
    urgent: Notify,
}

impl SessionTouches {
    /// Records that `client` was active at `now_ms`.
    pub(crate) fn touch(&self, client: &Arc<ClientHandle>, now_ms: MonotonicMs) {
        client.active_ms.store(now_ms.0, Ordering::Relaxed);
        if client.last_touch.swap(now_ms.0, Ordering::AcqRel) == NOT_TOUCHED {
            self.clients.lock().push(Arc::clone(client));
        }
        if client.lease().is_some_and(|lease| lease.is_urgent(now_ms)) {
            self.urgent.notify_one();
        }
    }

    /// Waits for activity that must be collected at once. This method is cancel safe.
    pub(crate) async fn wait_for_urgent(&self) {
        self.urgent.notified().await;
    }

    /// Returns the active sessions with the times of their last activity. The caller must consume
    /// all of them before it checks for expired sessions.
    pub(crate) fn drain(&self) -> impl Iterator<Item = (SessionId, MonotonicMs)> + use<> {
        let clients = std::mem::take(&mut *self.clients.lock());
        clients.into_iter().filter_map(|client| {
            let at_ms = client.last_touch.swap(NOT_TOUCHED, Ordering::AcqRel);
            Some((client.session_id()?, MonotonicMs(at_ms)))
        })
    }
}

#[cfg(test)]
mod tests {
    use ox_session::ClientId;

    use super::*;
    use crate::clients::ports::ClientPortKind;

    #[test]
    fn drain_returns_each_session_once_with_its_last_touch() {
        let [first, second] = [7, 3].map(|session| {
            let address = ([127, 0, 0, 1], 1).into();
            let client = ClientHandle::new(ClientId(0), address, ClientPortKind::Plain, 0);
            client.set_session(SessionId(session), 4000);
            Arc::new(client)
        });
        let touches = SessionTouches::default();
        let drain = || {
            touches
                .drain()
                .map(|(session, at)| (session, at.0))
                .collect::<Vec<_>>()
        };
        for (client, now) in [(&first, 100), (&second, 200), (&first, 300)] {
            touches.touch(client, MonotonicMs(now));
        }
        assert_eq!(drain(), [(SessionId(7), 300), (SessionId(3), 200)]);
        assert_eq!(drain(), []);
        touches.touch(&first, MonotonicMs(400));
        assert_eq!(drain(), [(SessionId(7), 400)]);
    }
}
