//! Limits the transaction log that one command spends on raising sequence counters.
//!
//! Invariant: the total is at most [`MAX_TOTAL_BYTES`], and at most half of the smallest free disk
//! space that a member reports. Once a member reports its disk alarm, nothing more is spent.

use std::time::Duration;

use ox_admin::cluster::{ClusterStatus, Health, MemberStatus, Source};
use ox_cluster::target::Target;
use ox_server::health::Problem;
use tokio::time::{Instant, sleep_until};

const MEGABYTE: usize = 1_000_000;

const MAX_TOTAL_BYTES: usize = 2000 * MEGABYTE;

/// How much is written between two checks of the members' disks.
const BYTES_PER_CHECK: usize = 16 * MEGABYTE;

/// The minimum time between two checks. A server samples its disk once a second, so faster writes
/// could fill a small volume before the alarm is raised.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The time limit for a status. It leaves the server time to wait for the other members.
const STATUS_TIMEOUT: Duration = Duration::from_secs(15);

/// The remaining allowance for raising counters. Each error is the reason for skipping one.
pub(crate) struct CounterBudget {
    member: Option<Target>,
    /// The last status that the target provided.
    status: ClusterStatus,
    limit: usize,
    reserved: usize,
    unchecked_bytes: usize,
    checked_at: Instant,
}

impl CounterBudget {
    pub(crate) fn new(member: Option<Target>) -> Self {
        Self {
            member,
            status: ClusterStatus::default(),
            limit: MAX_TOTAL_BYTES,
            reserved: 0,
            unchecked_bytes: 0,
            checked_at: Instant::now(),
        }
    }

    /// Reads the members' status, and lowers the limit to suit their free disk space.
    pub(crate) async fn fit_to_disks(&mut self) {
        self.status = self.fetch_status().await.unwrap_or_default();
        let members = self.status.members.iter();
        let halves = members.filter_map(|member| usize::try_from(member.disk_free_bytes? / 2).ok());
        self.limit = halves.fold(self.limit, usize::min);
    }

    async fn fetch_status(&self) -> Option<ClusterStatus> {
        self.member.as_ref()?.fetch_status(STATUS_TIMEOUT).await
    }

    pub(crate) fn knows_all_disks(&self) -> bool {
        let members = &self.status.members;
        !members.is_empty()
            && members
                .iter()
                .all(|member| member.disk_free_bytes.is_some())
    }

    /// Reserves the whole cost of one counter.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), String> {
        let total = self.reserved.saturating_add(bytes);
        self.check_alarms(total)?;
        if total > self.limit {
            let origin = if self.limit == MAX_TOTAL_BYTES {
                "the limit for one run"
            } else {
                "half of a member's free disk space"
            };
            return Err(format!(
                "the counters would add more than {} MB to the transaction log, which is {origin}",
                self.limit / MEGABYTE
            ));
        }
        self.reserved = total;
        Ok(())
    }

    /// Waits until a transaction of `bytes` may be sent.
    pub(crate) async fn spend(&mut self, bytes: usize) -> Result<(), String> {
        if self.unchecked_bytes >= BYTES_PER_CHECK {
            if !self.status.members.is_empty() {
                sleep_until(self.checked_at + CHECK_INTERVAL).await;
            }
            if let Some(status) = self.fetch_status().await {
                self.status = status;
            }
            (self.unchecked_bytes, self.checked_at) = (0, Instant::now());
        }
        self.check_alarms(self.reserved)?;
        self.unchecked_bytes += bytes;
        Ok(())
    }

    fn check_alarms(&self, total: usize) -> Result<(), String> {
        for member in &self.status.members {
            let name = || {
                member
                    .id
                    .map_or("the server".to_owned(), |id| format!("member {id}"))
            };
            if member
                .problems
                .iter()
                .any(|problem| matches!(problem, Problem::DiskSpace { .. }))
            {
                return Err(format!(
                    "{} has raised its disk alarm; free disk space, and run the command again",
                    name()
                ));
            }
            // The hidden problem may be harmless, so it does not prevent a small update.
            if total > BYTES_PER_CHECK && self.status.redacted && has_hidden_problem(member) {
                return Err(format!(
                    "{} is degraded, and does not reveal whether the cause is its disk alarm; pass \
                     a member's zoo.cfg or a superuser's credentials, or whitelist mntr",
                    name()
                ));
            }
        }
        Ok(())
    }
}

fn has_hidden_problem(member: &MemberStatus) -> bool {
    member.source == Source::Member
        && member.health == Health::Degraded
        && member.disk_free_bytes.is_none()
}
