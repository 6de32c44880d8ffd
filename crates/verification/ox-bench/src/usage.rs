//! Measures the CPU time and context switches of servers over an interval.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use crate::Error;
use crate::cluster::Cluster;

/// What all threads of a cluster used in an interval.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) cpu_time: Duration,
    /// Voluntary and involuntary switches, except those of threads that have exited.
    pub(crate) context_switches: u64,
}

/// The counters at the start of an interval.
pub(crate) struct UsageMeter<'a> {
    cluster: &'a Cluster,
    switches: HashMap<OsString, u64>,
    cpu_time: Duration,
}

impl<'a> UsageMeter<'a> {
    pub(crate) fn start(cluster: &'a Cluster) -> Result<Self, Error> {
        Ok(Self {
            cluster,
            switches: switches_by_thread(cluster)?,
            cpu_time: cluster.cpu_time()?,
        })
    }

    pub(crate) fn finish(self) -> Result<Usage, Error> {
        let cpu_time = self.cluster.cpu_time()? - self.cpu_time;
        let threads = switches_by_thread(self.cluster)?.into_iter();
        let added =
            threads.map(|(id, now)| now.saturating_sub(*self.switches.get(&id).unwrap_or(&0)));
        Ok(Usage {
            cpu_time,
            context_switches: added.sum(),
        })
    }
}

fn switches_by_thread(cluster: &Cluster) -> Result<HashMap<OsString, u64>, Error> {
    let mut switches = HashMap::new();
    for server in cluster.servers() {
        let path = format!("/proc/{}/task", server.pid());
        let threads = fs::read_dir(&path).map_err(Error::io(format!("listing {path}")))?;
        for thread in threads.flatten() {
            // The thread may have exited since it was listed.
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            let fields = status
                .lines()
                .filter_map(|line| line.split_once("voluntary_ctxt_switches:"));
            let counts = fields.flat_map(|(_, count)| count.trim().parse::<u64>());
            switches.insert(thread.file_name(), counts.sum());
        }
    }
    Ok(switches)
}
