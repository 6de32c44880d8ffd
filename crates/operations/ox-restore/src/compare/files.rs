//! Compares two data directories, backups or snapshots, at their last common zxid if they have one.

use std::path::Path;

use ox_proto::{TxnHeader, Zxid, path};
use ox_toolkit::compare::compare_trees;
use ox_toolkit::data_files::DataFiles;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::records::RecordCursor;
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;

use super::args::CompareArgs;
use super::report::Report;

/// The state in a target's files.
pub(super) struct StoredState<'a> {
    name: &'a str,
    files: DataFiles,
    pub(super) state: RebuiltState,
}

impl<'a> StoredState<'a> {
    /// Loads the latest state, and reports missing or corrupt data.
    pub(super) fn load(
        (name, logs): (&'a str, Option<&Path>),
        report: &mut Report,
    ) -> Result<Self, CallerError> {
        let files = DataFiles::resolve(name.as_ref(), logs)?;
        let state = files.load_for_comparison();
        let state = state.map_err(|error| format!("{name}: {error}"))?;
        let warnings = state.warnings.iter();
        report
            .warnings
            .extend(warnings.map(|warning| format!("{name}: {warning}")));
        Ok(Self { name, files, state })
    }

    pub(super) fn zxid(&self) -> Zxid {
        self.state.tree.last_zxid()
    }

    /// Goes back to the point of `earlier`, if that is part of this history and can be rebuilt.
    fn rewind_to(&mut self, earlier: &Self, report: &mut Report) -> Result<(), CallerError> {
        let (name, latest, wanted) = (self.name, self.zxid(), earlier.zxid());
        let ends = format!(
            "{} ends at zxid {wanted}, and {name} at {latest}",
            earlier.name
        );
        // A single snapshot has no earlier states.
        let directory = self.files.list().ok();
        let header = directory.as_ref().map(|it| find_last_header(it, wanted));
        let header = header.transpose()?.flatten();
        let is_same_history = match earlier.state.last.zip(header) {
            Some((theirs, ours)) => theirs == ours,
            None => have_common_znode(&earlier.state, &self.state),
        };
        let Some(directory) = directory.filter(|_| is_same_history) else {
            report.notes.push(format!(
                "{ends}. No common zxid was found, so the latest states were compared."
            ));
            return Ok(());
        };
        // Only two trees are in memory at a time.
        self.state = RebuiltState::empty();
        match RebuiltState::load(&directory, header.map_or(wanted, |header| header.zxid)) {
            Ok(state) => {
                self.state = state;
                let warnings = self
                    .state
                    .warnings
                    .iter()
                    .map(|warning| format!("{name}: {warning}"));
                let new: Vec<_> = warnings
                    .filter(|it| !report.warnings.contains(it))
                    .collect();
                report.warnings.extend(new);
                report.zxid = Some(wanted);
                report
                    .notes
                    .push(format!("{ends}. The later transactions were not compared."));
            }
            Err(_) => {
                self.state = self.files.load_latest()?;
                report.notes.push(format!(
                    "{ends}. Its files do not reach back that far, so the latest states were compared."
                ));
            }
        }
        Ok(())
    }
}

pub(super) fn compare(arguments: &CompareArgs, report: &mut Report) -> Result<(), CallerError> {
    let [left, right] = arguments.targets();
    let mut left = StoredState::load(left, report)?;
    let mut right = StoredState::load(right, report)?;
    let paths = [&left, &right].map(|it| it.files.data.canonicalize().ok());
    if paths[0].is_some() && paths[0] == paths[1] {
        let note = "Both targets name the same files, so they were compared with themselves.";
        report.notes.push(note.into());
    }
    let last = left.state.last.zip(right.state.last);
    match left.zxid().cmp(&right.zxid()) {
        _ if arguments.ignore_stat => {}
        std::cmp::Ordering::Less => right.rewind_to(&left, report)?,
        std::cmp::Ordering::Greater => left.rewind_to(&right, report)?,
        std::cmp::Ordering::Equal if last.is_some_and(|(left, right)| left != right) => {
            let note = "No common zxid was found, so the latest states were compared.";
            report.notes.push(note.into());
        }
        std::cmp::Ordering::Equal => report.zxid = Some(left.zxid()),
    }
    let (left, right) = (&left.state.tree, &right.state.tree);
    report.znodes = left.node_count();
    report.skipped_reserved = compare_trees(left, right, arguments.scope(), |difference| {
        report.add(&difference)
    })?;
    Ok(())
}

/// Returns the header of the transaction `zxid`. For the start of an epoch, which is not a
/// transaction, returns the last header before it.
fn find_last_header(
    directory: &DataDirListing,
    zxid: Zxid,
) -> Result<Option<TxnHeader>, CallerError> {
    let after = (zxid.counter() > 0).then(|| Zxid(zxid.0 - 1));
    let mut records = RecordCursor::starting_after(directory, after);
    let mut last = None;
    while let Some(entry) = records
        .next_entry()?
        .filter(|it| it.record.header.zxid <= zxid)
    {
        last = Some(entry.record.header);
    }
    Ok(last)
}

/// Returns whether the same transaction created a top-level znode in both states.
fn have_common_znode(first: &RebuiltState, second: &RebuiltState) -> bool {
    let root = first.tree.get_node(path::ROOT_PATH);
    root.iter().flat_map(|root| root.child_names()).any(|name| {
        let path = path::join_child(path::ROOT_PATH, name);
        let [first, second] = [first, second].map(|state| {
            let stat = state.tree.get_node(&path)?.stat_persisted();
            Some((stat.czxid, stat.ctime))
        });
        path != path::ZOOKEEPER_PATH && first == second
    })
}
