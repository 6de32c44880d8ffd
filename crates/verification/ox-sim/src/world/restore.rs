//! Restores a snapshot on the leader while clients are connected.
//!
//! The invariants that are checked after each event apply until the snapshot is stored, even if the
//! followers elect another leader meanwhile. If the restoring member leads the next epoch, all members
//! must serve the restored tree. The clients' history has been checked before, and is not checked again.

use ox_proto::Stat;

use super::Simulation;
use crate::exemptions::Exemption;
use crate::node::ServerProcess;
use crate::paths::CodePath;
use crate::plan::{ClientOp, FaultTarget, ZnodeMode};

/// The parent of the znodes that are created after the snapshot is taken.
const LATER_ZNODE: &str = "/later";

/// The time that the leader may take to begin the restore, and to finish it after the disk, in virtual
/// microseconds.
const TIMEOUT_US: i64 = 2_000_000;

impl Simulation {
    pub(super) fn run_restore(&mut self) -> Result<(), String> {
        let Some(duration) = self.plan.setup.restore_time else {
            return Ok(());
        };
        let leader = self
            .target_node(FaultTarget::Leader)
            .ok_or("no leader can restore")?;
        let path = self
            .running(leader)
            .download_snapshot(&self.nodes[leader].disk)?;
        let expected = self.persistent_znodes(leader);
        self.env.stable_from = i64::MAX;
        self.write_after_snapshot()?;
        self.run_until_or_timeout(TIMEOUT_US, |world| world.running(leader).can_restore())?;
        let process = self.nodes[leader]
            .process
            .as_mut()
            .filter(|process| process.can_restore());
        let process = process.ok_or("the leader cannot begin the restore")?;
        let epoch = process.epoch();
        process.start_restore(&mut self.env, &path)?;
        self.run_until_or_timeout(duration + TIMEOUT_US, |world| {
            !world.running(leader).is_restoring()
        })?;
        self.run_until_or_timeout(TIMEOUT_US, |world| world.running(leader).mode().is_none())?;
        self.shut_down_clients();
        self.run_until_or_timeout(TIMEOUT_US, |world| {
            epoch < world.env.invariants.newest_epoch()
        })?;
        let process = self.running(leader);
        if !process.is_leading() || process.epoch() != epoch + 1 {
            // The others have moved on, so this member may need a repair.
            self.env
                .invariants
                .exemptions
                .record(Exemption::OvertakenRestore);
            self.recover_quorum()?;
            return self.repair_members();
        }
        self.is_repaired = true;
        if !self.run_until_converged()? {
            return Err(format!(
                "E4: the ensemble does not recover from a restore; {}",
                self.describe_state()
            ));
        }
        let found = self.persistent_znodes(leader);
        if found != expected {
            return Err(format!(
                "the restored tree has {found:?} instead of {expected:?}"
            ));
        }
        self.env.count_path(leader, CodePath::RestoreServed);
        Ok(())
    }

    /// Returns the czxid and mzxid of the workload's top-level znodes, unless an expiry can delete them.
    fn persistent_znodes(&self, node_index: usize) -> [Option<(i64, i64)>; 4] {
        let tree = &self.running(node_index).database().tree;
        ["/d0", "/d1", "/q", LATER_ZNODE].map(|path| {
            let stat: Stat = tree.get_node(path)?.stat();
            (stat.ephemeral_owner == 0).then_some((stat.czxid, stat.mzxid))
        })
    }

    fn running(&self, node_index: usize) -> &ServerProcess {
        self.nodes[node_index]
            .process
            .as_ref()
            .expect("no fault stops a server during the restore")
    }

    /// Sends writes and reads, some of which are still in flight on return.
    fn write_after_snapshot(&mut self) -> Result<(), String> {
        for client in 0..self.probes {
            let create = |path, mode| ClientOp::Create {
                path,
                data: String::new(),
                mode,
            };
            for op in [
                ClientOp::Set {
                    path: "/q".to_owned(),
                    data: String::new(),
                    version: -1,
                },
                create(LATER_ZNODE.to_owned(), ZnodeMode::Persistent),
                create(format!("{LATER_ZNODE}/{client}"), ZnodeMode::Ephemeral),
                ClientOp::Children {
                    path: "/".to_owned(),
                    watch: true,
                },
            ] {
                self.clients[client].submit_operation(&mut self.env, &mut self.history, op);
            }
            let pause = self.choice.next_in_range(0, 20_000);
            self.run_until_or_timeout(pause, |_| false)?;
        }
        Ok(())
    }
}
