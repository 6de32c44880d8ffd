//! Reads the znodes in a subtree of a running ensemble, in the order of
//! [`crate::plan::compare_paths_depth_first`].
//!
//! Invariant: every znode of the subtree is listed, because ClickHouse Keeper can serve a wrong
//! `numChildren`.

use ox_client::{Client, Error};
use ox_command::files::record_bytes_read;
use ox_command::sequence_counter::sequence_counter;
use ox_command::text::escape_for_display;
use ox_command::walk::TreeWalker;
use ox_proto::{ErrorCode, Stat, path};
use ox_toolkit::snapshot::is_ephemeral;
use ox_txnlog::CallerError;

use super::omissions::{MissingChildren, Omissions};
use super::operation_error;
use crate::plan::CurrentZnode;

/// The number of sibling znodes to prefetch. It is kept small because each znode can hold a
/// megabyte of data.
const PREFETCH_COUNT: usize = 32;

/// The result of fetching a znode and its child names. Contains `None` if the znode has been
/// deleted.
type FetchResult = Result<Option<(CurrentZnode, Stat, Vec<String>)>, CallerError>;

/// An iterator over the subtree at `top` on a running server. `/zookeeper` is skipped.
pub(crate) struct ZnodeReader {
    client: Client,
    /// The ancestors that remain to be read, the outermost last.
    ancestors: Vec<String>,
    walker: TreeWalker<FetchResult>,
    /// The roots of the subtrees that are not read.
    skipped: Vec<&'static str>,
    missing: MissingChildren,
}

impl ZnodeReader {
    pub(crate) fn new(client: &Client, top: &str) -> Self {
        let reader = client.clone();
        let read = move |path, _| fetch_znode(reader.clone(), path, true);
        Self {
            client: client.clone(),
            ancestors: Vec::new(),
            walker: TreeWalker::new(top, PREFETCH_COUNT, read),
            skipped: vec![path::ZOOKEEPER_PATH],
            missing: MissingChildren::default(),
        }
    }

    /// Like [`Self::new`], but first yields the ancestors of `top` other than `/`.
    pub(crate) fn with_ancestors(client: &Client, top: &str) -> Self {
        let mut reader = Self::new(client, top);
        let mut above = path::parent_path(top);
        while above != path::ROOT_PATH {
            reader.ancestors.push(above.to_owned());
            above = path::parent_path(above);
        }
        reader
    }

    /// Leaves out a subtree below `top`.
    pub(crate) fn skip_subtree(&mut self, root: &'static str) {
        self.skipped.push(root);
    }

    /// Returns the znodes that were listed by their parents, but did not exist when they were read.
    pub(crate) async fn find_omissions(&self) -> Result<Omissions, CallerError> {
        self.missing.classify(&self.client).await
    }

    /// Returns the next znode, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<CurrentZnode>, CallerError> {
        Ok(self.next_with_stat().await?.map(|(znode, _)| znode))
    }

    /// Like [`Self::next`], with the stat that clients see.
    pub(crate) async fn next_with_stat(
        &mut self,
    ) -> Result<Option<(CurrentZnode, Stat)>, CallerError> {
        while let Some(ancestor) = self.ancestors.pop() {
            if let Some(found) = read_znode(&self.client, &ancestor).await? {
                return Ok(Some(found));
            }
        }
        while let Some(fetched) = self.walker.next().await {
            let Some((znode, stat, mut names)) = fetched? else {
                if self.walker.depth() > 0 {
                    self.missing.insert(self.walker.path());
                }
                continue;
            };
            record_bytes_read(znode.path.len() + znode.data.as_ref().map_or(0, bytes::Bytes::len));
            for root in &self.skipped {
                if path::parent_path(root) == znode.path {
                    names.retain(|name| name != path::name(root));
                }
            }
            self.walker.descend(names);
            return Ok(Some((znode, stat)));
        }
        Ok(None)
    }
}

/// Reads one znode, if it exists.
pub(crate) async fn read_znode(
    client: &Client,
    path: &str,
) -> Result<Option<(CurrentZnode, Stat)>, CallerError> {
    let found = fetch_znode(client.clone(), path.to_owned(), false).await?;
    Ok(found.map(|(znode, stat, _)| (znode, stat)))
}

async fn fetch_znode(client: Client, path: String, list_children: bool) -> FetchResult {
    let list = async {
        if list_children {
            client.children(&path, false).await.map(Some)
        } else {
            Ok(None)
        }
    };
    let (data, acl, listing) = tokio::join!(client.data(&path, false), client.acl(&path), list);
    let (mut data, acl, listing) = match data.and_then(|data| Ok((data, acl?, listing?))) {
        Err(Error::Server(ErrorCode::NoNode)) => return Ok(None),
        read => {
            read.map_err(|error| operation_error(&escape_for_display(&path).to_string(), &error))?
        }
    };
    if let Some(listing) = listing.as_ref().filter(|listing| listing.stat == data.stat) {
        data.stat.num_children = i32::try_from(listing.children.len())?;
    }
    let is_ephemeral = is_ephemeral(&data.stat);
    // If an ephemeral znode was replaced between the requests, the children are its successor's.
    let listing = listing.filter(|_| !is_ephemeral);
    let names = listing.map_or_else(Vec::new, |listing| listing.children);
    let znode = CurrentZnode {
        sequence: sequence_counter(&data.stat),
        path,
        data: data.data,
        version: data.stat.version,
        aversion: acl.stat.aversion,
        acl: acl.acl,
        is_ephemeral,
    };
    Ok(Some((znode, data.stat, names)))
}
