//! Accounts for the znodes that a traversal of a running ensemble did not return.
//!
//! Invariant: each parent is listed once more at most, however many of its children are missing.

use std::collections::{BTreeMap, BTreeSet};

use ox_client::{Client, Error};
use ox_command::text::escape_for_display;
use ox_command::walk::TreeWalker;
use ox_proto::{ErrorCode, path};
use ox_txnlog::CallerError;

use super::operation_error;

/// The names that a parent listed, but that did not exist when they were read, by parent.
#[derive(Default)]
pub(super) struct MissingChildren(BTreeMap<String, BTreeSet<String>>);

/// The listed znodes that were not read.
#[derive(Default)]
pub(crate) struct Omissions {
    /// The paths that were deleted during the traversal.
    pub(crate) deleted: Vec<String>,
    /// A message for each znode that is still listed, but cannot be read.
    pub(crate) unreadable: Vec<String>,
}

impl MissingChildren {
    pub(super) fn insert(&mut self, child: &str) {
        let names = self.0.entry(path::parent_path(child).to_owned());
        names.or_default().insert(path::name(child).to_owned());
    }

    /// Separates concurrent deletions from unreadable znodes.
    pub(super) async fn classify(&self, client: &Client) -> Result<Omissions, CallerError> {
        let mut omissions = Omissions::default();
        for (parent, names) in &self.0 {
            let unreadable = find_unreadable(client, parent, names).await;
            let unreadable = unreadable.map_err(|error| read_error(parent, &error))?;
            for name in names {
                let child = path::join_child(parent, name);
                if !unreadable.contains(name) {
                    omissions.deleted.push(child);
                    continue;
                }
                let reason = if is_invalid_utf8(name) {
                    "the name is not valid UTF-8; rename or delete the znode"
                } else {
                    "its parent lists it, but the server cannot find it; try another member"
                };
                let message = format!("cannot read {}: {reason}", escape_for_display(&child));
                omissions.unreadable.push(message);
            }
        }
        Ok(omissions)
    }
}

/// Returns those of `names` that are listed and missing at the same time.
async fn find_unreadable(
    client: &Client,
    parent: &str,
    names: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    let mut unreadable = BTreeSet::new();
    let listing = match client.children(parent, false).await {
        Err(Error::Server(ErrorCode::NoNode)) => return Ok(unreadable),
        listing => listing?,
    };
    for name in listing.children {
        let child = path::join_child(parent, &name);
        if names.contains(&name) && client.exists(&child, false).await?.is_none() {
            unreadable.insert(name);
        }
    }
    // A lock can be recreated and deleted again between any two requests.
    let now = client.exists(parent, false).await?;
    if now.is_none_or(|stat| stat.pzxid != listing.stat.pzxid) {
        unreadable.retain(|name| is_invalid_utf8(name));
    }
    Ok(unreadable)
}

/// Returns whether the client has replaced bytes of the name, which then names no znode.
fn is_invalid_utf8(name: &str) -> bool {
    name.contains(char::REPLACEMENT_CHARACTER)
}

/// Counts the znodes of a subtree that is left out. One that cannot be listed counts as a leaf.
pub(crate) async fn count_znodes(client: &Client, root: &str) -> Result<usize, CallerError> {
    let client = client.clone();
    let mut walker = TreeWalker::new(root, 1, move |path, _| {
        let client = client.clone();
        async move { client.children(&path, false).await }
    });
    let mut count = 0;
    while let Some(listing) = walker.next().await {
        match listing {
            Ok(listing) => walker.descend(listing.children),
            Err(Error::Server(ErrorCode::NoNode)) => continue,
            Err(Error::Server(ErrorCode::NoAuth)) => {}
            Err(error) => return Err(read_error(walker.path(), &error)),
        }
        count += 1;
    }
    Ok(count)
}

fn read_error(path: &str, error: &Error) -> CallerError {
    operation_error(&escape_for_display(path).to_string(), error)
}
