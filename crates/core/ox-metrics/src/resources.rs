//! Memory and disk usage, and the alarms that they raise.

use std::time::Duration;

use ox_replica::{Limit, LimitRejections};

use crate::exposition::ExpositionWriter;
use crate::registry::Metrics;

/// A resource that is exhausted or nearly so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alarm {
    /// The tree has reached the memory limit. A leader rejects writes that grow it.
    Memory,
    /// A data directory is low on free space or inodes.
    Disk,
}

impl Alarm {
    pub const ALL: [Self; 2] = [Self::Memory, Self::Disk];

    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk => "disk",
        }
    }

    /// Returns the ID of the fault that `oxkeeper doctor explain` describes.
    pub fn fault_id(self) -> &'static str {
        match self {
            Self::Memory => "ENV-1",
            Self::Disk => "DISK-1",
        }
    }
}

/// A server's memory and disk usage with its limits, in bytes.
#[derive(Clone, Debug, Default)]
pub struct ResourceStatus {
    /// The estimated memory of the tree, to which the limit applies.
    pub memory_used: u64,
    pub memory_limit: Option<u64>,
    /// The free space of the fuller data directory, if it is known.
    pub disk_free: Option<u64>,
    /// Whether that directory's volume has run out of inodes.
    pub lacks_inodes: bool,
    /// The free space below which the disk alarm is active.
    pub disk_threshold: u64,
    /// How long the running write and sync of the transaction log has taken so far.
    pub sync_in_progress: Option<Duration>,
    /// The requests that the memory limit and the per-session limits have rejected.
    pub rejections: LimitRejections,
}

impl ResourceStatus {
    /// Returns the active alarms.
    pub fn alarms(&self) -> Vec<Alarm> {
        let all = Alarm::ALL.into_iter();
        all.filter(|alarm| self.is_active(*alarm)).collect()
    }

    pub fn is_active(&self, alarm: Alarm) -> bool {
        match alarm {
            Alarm::Memory => self.memory_limit.is_some_and(|it| self.memory_used >= it),
            // A threshold of 0 disables the alarm.
            Alarm::Disk if self.lacks_inodes => self.disk_threshold > 0,
            Alarm::Disk => self.disk_free.is_some_and(|it| it < self.disk_threshold),
        }
    }

    /// Returns the name without `zk_`, the description and the value of each gauge.
    pub(crate) fn gauges(
        &self,
        metrics: &Metrics,
    ) -> [(&'static str, &'static str, Option<u64>); 5] {
        let memory_alarm = self.is_active(Alarm::Memory) || metrics.has_resident_memory_alarm();
        [
            (
                "ext_memory_alarm",
                "1 if the tree has reached memoryLimitInMb or resident memory is nearly exhausted, otherwise 0.",
                Some(memory_alarm.into()),
            ),
            (
                "ext_disk_alarm",
                "1 if the free disk space is below diskAlarmThresholdInMb or the inodes are exhausted, otherwise 0.",
                Some(self.is_active(Alarm::Disk).into()),
            ),
            (
                "ext_tree_memory_bytes",
                "Estimated memory of the tree, in bytes.",
                Some(self.memory_used),
            ),
            (
                "ext_tree_memory_limit_bytes",
                "The limit on the memory of the tree in bytes, or -1 if there is none.",
                self.memory_limit,
            ),
            (
                "ext_disk_free_bytes",
                "Free space of the fuller one of dataDir and dataLogDir in bytes, or -1 if unknown.",
                self.disk_free,
            ),
        ]
    }

    pub(crate) fn write_metrics(&self, out: &mut ExpositionWriter, metrics: &Metrics) {
        for (name, help, value) in self.gauges(metrics) {
            let name = format!("zk_{name}");
            out.write_metric(
                &name,
                "gauge",
                help,
                value.map_or(-1.0, |value| value as f64),
            );
        }
        let name = "zk_ext_limit_rejections_total";
        let help = "Requests rejected by the memory limit or by a per-session limit.";
        out.write_header(name, "counter", help);
        for limit in Limit::ALL {
            let count = self.rejections.count(limit) as f64;
            out.write_sample(name, &[("limit", limit.name())], count);
        }
    }
}
