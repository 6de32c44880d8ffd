//! Finds the ancestors of paths from a log, which can be malformed.

use crate::operation::is_within_subtree;

/// The limits on the part of a path below the root, which bound memory and time.
const MAX_DEPTH: usize = 12;
const MAX_PATH_BYTES: usize = 512;

/// Returns the deepest ancestor of `path`, or `path` itself, that is within the limits.
pub(super) fn clip<'a>(path: &'a str, root: &'a str) -> &'a str {
    let prefix = root.trim_end_matches('/').len();
    let mut clipped = root;
    let slashes = path.match_indices('/').map(|(at, _)| at);
    let ends = slashes.chain([path.len()]).filter(|end| *end > root.len());
    for end in ends
        .take(MAX_DEPTH)
        .take_while(|end| end - prefix <= MAX_PATH_BYTES)
    {
        clipped = &path[..end];
    }
    clipped
}

/// Returns the parent of `path`, but nothing above `root`.
pub(super) fn parent<'a>(path: &'a str, root: &'a str) -> &'a str {
    match path.rfind('/') {
        Some(at) if at > root.len() => &path[..at],
        _ => root,
    }
}

pub(super) fn common_ancestor<'a>(mut path: &'a str, other: &str, root: &'a str) -> &'a str {
    while path != root && !is_within_subtree(other, path) {
        path = parent(path, root);
    }
    path
}
