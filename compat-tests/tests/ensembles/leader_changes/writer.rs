//! Pipelines writes, syncs and reads of one znode, and checks that each takes effect once and in
//! order.

use compat_tests::ensemble::ServerId;
use compat_tests::wire::{SEQUENTIAL, op, path_body};

use super::cluster::Cluster;
use super::session::{Session, parse_stat, set_body};

pub(crate) struct PipelinedWriter {
    pub(crate) session: Session,
    pub(crate) path: String,
    pub(crate) sent: i32,
    answered: i32,
}

impl PipelinedWriter {
    pub(crate) fn open(cluster: &Cluster, sid: ServerId) -> Self {
        let mut session = Session::open(cluster, sid);
        Self {
            path: session.create("/counter-", SEQUENTIAL),
            session,
            sent: 0,
            answered: 0,
        }
    }

    pub(crate) fn send_batch(&mut self) {
        for _ in 0..10 {
            let path = path_body(&self.path);
            self.session.send(op::SET_DATA, &set_body(&self.path));
            self.session.send(op::SYNC, &path);
            self.session.send(op::EXISTS, &path.write_bool(false));
            self.sent += 1;
        }
    }

    #[track_caller]
    pub(crate) fn receive_all(&mut self) {
        while self.answered < self.sent {
            self.answered += 1;
            let written = parse_stat(&self.session.receive());
            assert_eq!(written.version, self.answered, "version after a write");
            assert_eq!(self.session.receive().error, 0, "sync");
            let read = parse_stat(&self.session.receive());
            assert_eq!(read.version, self.answered, "version at a read");
        }
    }

    /// Checks that the connection was kept, and that no write has been lost or repeated.
    #[track_caller]
    pub(crate) fn finish(&mut self) {
        self.send_batch();
        self.receive_all();
        let stat = self.session.sync_and_stat(&self.path);
        assert_eq!(stat.map(|it| it.version), Some(self.sent));
        self.session.assert_counted_as_kept();
    }
}
