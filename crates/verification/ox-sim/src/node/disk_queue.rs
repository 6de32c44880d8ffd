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
    /// How long the job in progress takes, in virtual microseconds.
    pub(crate) job_us: i64,
    /// The rate of the last batch.
    pub(crate) bytes_per_ms: usize,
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

    /// Returns the size of each record that is not durable yet.
    pub(crate) fn record_sizes(&self) -> impl Iterator<Item = usize> {
        let records = self.jobs.iter().flat_map(|job| match job {
            DiskJob::Records(records) => &records[..],
            DiskJob::Request(_) | DiskJob::Restore(..) => &[],
        });
        records.map(|(_, payload)| payload.len())
    }

    pub(crate) fn queue_request(&mut self, request: DiskRequest) {
        self.jobs.push_back(DiskJob::Request(request));
    }
}
