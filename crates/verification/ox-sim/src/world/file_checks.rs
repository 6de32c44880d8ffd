//! Runs each server's check of its files, as `file_monitor.rs` of oxkeeper-server does.
//!
//! Faults change the files only of stopped servers, so any alarm is a false one. To test the opposite,
//! a file is removed from a running server, and put back before the server can act.
//!
//! Invariant: the checks use no random numbers, events or injected read errors, so they do not change
//! the course of a run.

use std::path::{Path, PathBuf};

use ox_proto::Zxid;
use ox_store::start_store;
use ox_txnlog::{parse_log_name, parse_snapshot_name};

use super::Simulation;
use crate::node::{is_quarantined, open_dirs, store_settings};
use crate::queue::NodeIndex;

/// A quarter of the real interval, so that more checks fall between the steps of a change.
const CHECK_INTERVAL_US: i64 = 250_000;

impl Simulation {
    /// Checks the files of each server whose check is due.
    pub(super) fn check_files(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            let Some(process) = &node.process else {
                continue;
            };
            let inventory = process.dirs().inventory();
            let (incarnation, due) = node.next_file_check;
            if incarnation != node.incarnation {
                let last = process.database().tree.last_zxid();
                inventory.start(last, last, None);
            } else if self.env.now < due || node.disk.has_lost_power() {
                continue;
            }
            node.next_file_check = (node.incarnation, self.env.now + CHECK_INTERVAL_US);
            let check_twice = || inventory.check().or_else(|| inventory.check());
            let alarm = node.disk.without_read_errors(check_twice);
            if let Some(fault) = alarm.filter(|_| !node.disk.has_lost_power()) {
                let (now, index) = (self.env.now, node.node_index);
                return Err(format!(
                    "at {now} us: server {index} raises a false files alarm: {fault}"
                ));
            }
        }
        Ok(())
    }

    /// Deletes one of the newest logs or snapshots of a running server. Unless that raises the alarm,
    /// a restart must load as much as before.
    pub(super) fn check_deletion_is_noticed(
        &mut self,
        node_index: NodeIndex,
    ) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let Some(process) = node.process.as_ref().filter(|_| node.is_serving()) else {
            return Ok(());
        };
        let (snapshots, logs) = self.list_history(node_index);
        let candidates = [snapshots.first(), logs.first(), logs.get(1), logs.get(2)];
        let candidates = Vec::from_iter(candidates.into_iter().flatten());
        let choice = usize::try_from(self.env.trace.events).unwrap_or(0) + node_index;
        let Some(&path) = candidates.get(choice % candidates.len().max(1)) else {
            return Ok(());
        };
        let inventory = process.dirs().inventory();
        let check_twice = || {
            inventory.check();
            inventory.check()
        };
        let disk = &node.disk;
        let alarm = disk.without_read_errors(|| disk.without_file(path, check_twice));
        let path_text = path.display();
        if let Some(fault) = disk.without_read_errors(|| inventory.check()) {
            return Err(format!(
                "server {node_index} keeps its files alarm after {path_text} is put back: {fault}"
            ));
        }
        if alarm.is_some() {
            self.env.count_fault("deleted file that raises the alarm");
            return Ok(());
        }
        let with = self.load_copy(node_index, None);
        let without = self.load_copy(node_index, Some(path));
        self.env.count_fault("deleted file that is not needed");
        if with.is_err() || with == without {
            return Ok(());
        }
        Err(format!(
            "server {node_index} raises no files alarm without {path_text}, but a restart then loads \
             {without:?} instead of {with:?}"
        ))
    }

    /// Returns the paths of a server's snapshots and of its logs, newest first.
    fn list_history(&self, node_index: NodeIndex) -> (Vec<PathBuf>, Vec<PathBuf>) {
        let (mut snapshots, mut logs) = (Vec::new(), Vec::new());
        self.nodes[node_index].disk.for_each_data_file(|path, _| {
            let name = path.file_name().filter(|_| !is_quarantined(path));
            let entry = |zxid| (zxid, path.to_path_buf());
            snapshots.extend(
                name.and_then(parse_snapshot_name)
                    .map(|(zxid, _)| entry(zxid)),
            );
            logs.extend(name.and_then(parse_log_name).map(entry));
        });
        let newest_first = |mut files: Vec<(Zxid, PathBuf)>| {
            files.sort();
            files.into_iter().rev().map(|(_, path)| path).collect()
        };
        (newest_first(snapshots), newest_first(logs))
    }

    /// Returns the last zxid and the digest that a start from a copy of a server's files loads.
    fn load_copy(
        &self,
        node_index: NodeIndex,
        deleted: Option<&Path>,
    ) -> Result<(Zxid, i64), String> {
        let node = &self.nodes[node_index];
        let copy = node.disk.duplicate_disk();
        copy.delete_files(|path| Some(path) == deleted);
        let dirs = open_dirs(&copy, &self.env.setup).map_err(|error| error.to_string())?;
        let started = start_store(&dirs, &store_settings(&self.env, node));
        let tree = started.map_err(|error| error.to_string())?.state.tree;
        Ok((tree.last_zxid(), tree.digest()))
    }
}
