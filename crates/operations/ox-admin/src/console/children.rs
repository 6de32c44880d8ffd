//! Lists the children of a znode in pages, because there may be millions.

use ox_proto::{ErrorCode, path};
use ox_server::service::ServerContext;
use ox_tree::{OwnerKind, owner_kind};
use serde::Serialize;

use super::api::{ApiError, QueryString};
use crate::caller::Caller;
use crate::paging::{PageBuilder, PagePosition};

/// The number of names scanned per acquisition of the database lock, which takes under a
/// millisecond.
const SCAN_BATCH_SIZE: usize = 4096;

#[derive(Serialize)]
pub(super) struct ChildrenPage {
    /// The children on this page, sorted by name.
    children: Vec<ChildSummary>,
    /// The total number of children.
    total: usize,
    /// The position among the children that match the filter.
    page: PagePosition,
}

/// A summary of one child znode. If the caller may not read the child, its stat is omitted,
/// because an `exists` request for it would also be denied.
#[derive(Default, Serialize)]
struct ChildSummary {
    name: String,
    children: usize,
    length: usize,
    ephemeral: bool,
    unreadable: bool,
}

/// Lists one page of the children of `path` whose names contain `part`, ignoring case.
pub(super) fn list_children(
    context: &ServerContext,
    caller: &Caller,
    query: &QueryString<'_>,
) -> Result<ChildrenPage, ApiError> {
    let path = query.path()?;
    let cursor = query.cursor::<String>("")?;
    let part = query.get("part").unwrap_or_default().to_lowercase();
    let mut page = PageBuilder::new(&cursor);
    let mut total = 0;
    let mut rest = usize::MAX;
    // Scan backwards, because deleting a child moves the last child into its slot. No child is
    // skipped, and the page removes duplicates.
    while rest > 0 {
        let database = context.storage.database.read();
        let node = database.tree.get_node(&path);
        let node = node.ok_or_else(|| ApiError::from_code(ErrorCode::NoNode, &path))?;
        if !caller.may_read(context, node.acl()) {
            return Err(ApiError::from_code(ErrorCode::NoAuth, &path));
        }
        let end = rest.min(node.child_count());
        rest = end.saturating_sub(SCAN_BATCH_SIZE);
        total = total.max(end);
        for (name, _) in node.children_in_range(rest..end) {
            if contains_ignore_case(name, &part) {
                page.offer(name, || ());
            }
        }
    }
    let (names, page) = page.finish();
    let database = context.storage.database.read();
    let options = database.tree.options();
    let shown = names.into_iter().filter_map(|(name, ())| {
        let node = database.tree.get_node(&path::join_child(&path, &name))?;
        if !caller.may_read(context, node.acl()) {
            return Some(ChildSummary {
                name,
                unreadable: true,
                ..ChildSummary::default()
            });
        }
        let owner = owner_kind(node.stat_persisted().ephemeral_owner, &options);
        Some(ChildSummary {
            children: node.child_count(),
            length: node.data().map_or(0, <[u8]>::len),
            ephemeral: matches!(owner, OwnerKind::Ephemeral(_)),
            unreadable: false,
            name,
        })
    });
    Ok(ChildrenPage {
        children: shown.collect(),
        total,
        page,
    })
}

/// Returns whether `text` contains `substring`, ignoring case. `substring` must be lowercase.
pub(super) fn contains_ignore_case(text: &str, substring: &str) -> bool {
    if text.is_ascii() {
        let substring = substring.as_bytes();
        return substring.is_empty()
            || text
                .as_bytes()
                .windows(substring.len())
                .any(|window| window.eq_ignore_ascii_case(substring));
    }
    text.to_lowercase().contains(substring)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substring_match_ignores_case() {
        for (text, part, found) in [
            ("Lock-0001", "lock", true),
            ("Lock-0001", "k-00", true),
            ("Lock", "", true),
            ("", "a", false),
            ("lo", "lock", false),
            ("KÄSE", "käse", true),
        ] {
            assert_eq!(contains_ignore_case(text, part), found, "{text} {part}");
        }
    }
}
