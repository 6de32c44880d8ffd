//! The queue of pending disk jobs, which models the queue of the log thread.

use std::collections::VecDeque;

use ox_proto::Zxid;
use ox_store::ReplacementSnapshot;
use ox_zab::DiskRequest;

#[derive(Debug)]
pub(crate) enum DiskJob {
    Records(Vec<(Zxid, Vec<u8>)>),
    Request(DiskRequest),
    Restore(Box<ReplacementSnapshot>, Zxid),
}

#[derive(Debug, Default)]
pub(crate) struct DiskQueue {
    pub(crate) jobs: VecDeque<DiskJob>,
    pub(crate) is_busy: bool,
    /// The number of batches of log records written to the disk.
    pub(crate) batches: u64,
}

impl DiskQueue {
    pub(crate) fn queue_record(&mut self, zxid: Zxid, payload: &[u8]) {
        let record = (zxid, payload.to_vec());
        // Records cannot be added to the job in progress.
        let is_open = self.jobs.len() > usize::from(self.is_busy);
        match self.jobs.back_mut() {
            Some(DiskJob::Records(records)) if is_open => records.push(record),
            _ => self.jobs.push_back(DiskJob::Records(vec![record])),
        }
    }

    pub(crate) fn queue_request(&mut self, request: DiskRequest) {
        self.jobs.push_back(DiskJob::Request(request));
    }
}
