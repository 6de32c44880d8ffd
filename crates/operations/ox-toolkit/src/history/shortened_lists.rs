//! Finds the closeSession lists that may have been shortened, if nothing else names the session's
//! znodes.
//!
//! Such a list has no mark. It has one path under each parent, like the complete list of a typical
//! session, so it is suspected only if those parents have lost enough children to fill a record.

use std::collections::{BTreeSet, HashMap};

use ox_command::text::format_count;
use ox_proto::{Zxid, path};

use super::HistoryScope;
use crate::directory::DataDirListing;
use crate::snapshot::{self, SnapshotItem};

/// The size from which a list may have reached the limit: half of the default `jute.maxbuffer`.
const FULL_LIST_BYTES: usize = 1 << 19;

/// The assumed length of an omitted path, unless its listed sibling is longer.
const OMITTED_PATH_BYTES: usize = 1024;

#[derive(Default)]
pub(super) struct SuspectedLists(Vec<(Zxid, Vec<String>)>);

impl SuspectedLists {
    /// Keeps the list if it has the form of a shortened one, and could omit a selected znode.
    pub(super) fn add(&mut self, zxid: Zxid, paths: &[String], scope: &HistoryScope) {
        let parents: BTreeSet<_> = paths.iter().map(|path| path::parent_path(path)).collect();
        let may_omit_parents = paths.iter().map(String::len).sum::<usize>() >= FULL_LIST_BYTES;
        let is_relevant = may_omit_parents
            || parents.contains(path::parent_path(&scope.path))
            || scope.is_recursive && parents.iter().any(|parent| scope.contains_path(parent));
        if is_relevant && parents.len() == paths.len() && !paths.contains(&scope.path) {
            self.0.push((zxid, paths.to_vec()));
        }
    }

    /// Describes the lists that the next snapshot does not rule out.
    pub(super) fn describe(&self, directory: &DataDirListing) -> Option<String> {
        let deletions = self.count_deletions(directory).unwrap_or_default();
        let may_be_shortened = |(zxid, paths): &&(Zxid, Vec<String>)| {
            let bytes = paths.iter().map(|path| {
                let parent = deletions.get(path::parent_path(path));
                let parent = parent.filter(|(created, _)| created < zxid);
                let count = parent.and_then(|&(_, count)| usize::try_from(count).ok());
                let length = path.len().max(OMITTED_PATH_BYTES);
                count.unwrap_or(usize::MAX).saturating_mul(length)
            });
            bytes.fold(0, usize::saturating_add) >= FULL_LIST_BYTES
        };
        let (count, (last, _)) = (1_u64..)
            .zip(self.0.iter().filter(may_be_shortened))
            .last()?;
        Some(format!(
            "deletions of ephemeral znodes up to {last} may be missing: no snapshot has the znodes \
             of {} that closed by then, and the log lists only some znodes of a very large session",
            format_count(count, "older session")
        ))
    }

    /// Returns, for each parent, when it was created and how many children it has lost since.
    fn count_deletions(&self, directory: &DataDirListing) -> Option<HashMap<&str, (Zxid, i64)>> {
        let (last, _) = self.0.last()?;
        let next = directory.snapshots.iter().rfind(|file| file.zxid >= *last);
        // A fuzzy snapshot can contain a close that follows its zxid.
        let file = next.or(directory.snapshots.first())?;
        let paths = self.0.iter().flat_map(|(_, paths)| paths);
        let parents: BTreeSet<_> = paths.map(|path| path::parent_path(path)).collect();
        let mut deletions = HashMap::<_, (Zxid, i64)>::new();
        let read = snapshot::read(file, &mut |item| {
            if let SnapshotItem::Znode(znode) = item {
                if let Some((_, count)) = deletions.get_mut(path::parent_path(&znode.path)) {
                    *count -= 1;
                }
                // The stored cversion counts only creations.
                if let Some(&parent) = parents.get(&*znode.path) {
                    deletions.insert(parent, (Zxid(znode.stat.czxid), znode.stat.cversion.into()));
                }
            }
            Ok(())
        });
        read.ok().map(|_| deletions)
    }
}
