//! Traverses a subtree depth first, with siblings sorted by name.
//!
//! Invariant: the walk is not recursive, and keeps only the child lists of the current branch and a
//! window of prefetched siblings. It is not a snapshot: znodes that are deleted before they are
//! read are left out. `numChildren` is only a hint, because ClickHouse Keeper can serve a wrong one.

use std::collections::VecDeque;

use ox_client::{Client, Error, ErrorCode, Stat};
use ox_proto::path;
use tokio::task::JoinHandle;

use crate::console::Console;
use crate::error::CommandError;

/// The maximum number of siblings that are read ahead.
const MAX_PREFETCHED: usize = 256;

/// The approximate limit on the paths of the prefetched siblings, in bytes.
const MAX_PREFETCHED_PATH_BYTES: usize = 1 << 20;

/// The largest number of children for which the child list is prefetched too.
const MAX_PREFETCHED_CHILDREN: i32 = 64;

#[derive(Debug)]
pub(crate) struct VisitedZnode {
    pub(crate) path: String,
    /// The distance from the root of the walk.
    pub(crate) depth: usize,
    pub(crate) is_last_sibling: bool,
    /// The stat, or `None` if the ACL denies read access.
    pub(crate) stat: Option<Stat>,
}

impl VisitedZnode {
    pub(crate) fn permission_error(&self) -> CommandError {
        CommandError::for_path(&self.path)(Error::Server(ErrorCode::NoAuth))
    }
}

/// The stat of a znode, and its children if they have been listed.
type FetchResult = Result<(Stat, Option<Vec<String>>), Error>;

/// The unvisited children of one znode on the current branch.
struct Level {
    /// The length of the parent's path.
    parent_len: usize,
    prefetched: VecDeque<(String, JoinHandle<FetchResult>)>,
    remaining: std::vec::IntoIter<String>,
}

pub(crate) struct Walker {
    client: Client,
    max_depth: usize,
    /// The path of the last znode read. The path of every level's parent is a prefix of it.
    path: String,
    levels: Vec<Level>,
    is_started: bool,
}

impl Walker {
    pub(crate) fn new(client: &Client, root: &str, max_depth: Option<usize>) -> Self {
        Self {
            client: client.clone(),
            max_depth: max_depth.unwrap_or(usize::MAX),
            path: root.to_owned(),
            levels: Vec::new(),
            is_started: false,
        }
    }

    /// Returns the next znode, or `None` at the end. Fails if the root does not exist or the
    /// connection is lost.
    pub(crate) async fn next(&mut self) -> Result<Option<VisitedZnode>, CommandError> {
        if !self.is_started {
            self.is_started = true;
            let fetched = fetch(self.client.clone(), self.path.clone(), false).await;
            let root = self.visit(fetched, true).await;
            return root.map(Some).map_err(CommandError::for_path(&self.path));
        }
        loop {
            let list_children = self.levels.len() < self.max_depth;
            let Some(level) = self.levels.last_mut() else {
                return Ok(None);
            };
            self.path.truncate(level.parent_len);
            // Refill in batches, so that the requests share socket writes.
            let window = (MAX_PREFETCHED_PATH_BYTES / level.parent_len).clamp(1, MAX_PREFETCHED);
            if level.prefetched.len() <= window / 2 {
                for name in level.remaining.by_ref().take(window.div_ceil(2)) {
                    let child = path::join_child(&self.path, &name);
                    let task = tokio::spawn(fetch(self.client.clone(), child, list_children));
                    level.prefetched.push_back((name, task));
                }
            }
            let Some((name, task)) = level.prefetched.pop_front() else {
                self.levels.pop();
                continue;
            };
            let is_last = level.prefetched.is_empty() && level.remaining.as_slice().is_empty();
            self.path = path::join_child(&self.path, &name);
            let fetched = task.await.expect("fetching does not panic");
            match self.visit(fetched, is_last).await {
                Err(Error::Server(ErrorCode::NoNode)) => {}
                visited => {
                    return visited
                        .map(Some)
                        .map_err(CommandError::for_path(&self.path));
                }
            }
        }
    }

    /// Leaves out the descendants of `znode`, which must be the last one returned.
    pub(crate) fn skip_descendants(&mut self, znode: &VisitedZnode) {
        self.levels.truncate(znode.depth);
    }

    async fn visit(
        &mut self,
        fetched: FetchResult,
        is_last_sibling: bool,
    ) -> Result<VisitedZnode, Error> {
        let depth = self.levels.len();
        let stat = match self.descend(fetched).await {
            Ok(stat) => Some(stat),
            Err(Error::Server(ErrorCode::NoAuth)) => None,
            Err(error) => return Err(error),
        };
        Ok(VisitedZnode {
            path: self.path.clone(),
            depth,
            is_last_sibling,
            stat,
        })
    }

    /// Adds a level for the children of the current znode, and returns its stat.
    async fn descend(&mut self, fetched: FetchResult) -> Result<Stat, Error> {
        let (mut stat, names) = fetched?;
        if self.levels.len() < self.max_depth {
            let mut names = match names {
                Some(names) => names,
                None => list(&self.client, &self.path, &stat).await?,
            };
            stat.num_children = i32::try_from(names.len()).unwrap_or(i32::MAX);
            names.sort_unstable();
            self.levels.push(Level {
                parent_len: self.path.len(),
                prefetched: VecDeque::new(),
                remaining: names.into_iter(),
            });
        }
        Ok(stat)
    }
}

async fn fetch(client: Client, path: String, list_children: bool) -> FetchResult {
    let stat = client.exists(&path, false).await?;
    let stat = stat.ok_or(Error::Server(ErrorCode::NoNode))?;
    let names = if list_children && stat.num_children <= MAX_PREFETCHED_CHILDREN {
        Some(list(&client, &path, &stat).await?)
    } else {
        None
    };
    Ok((stat, names))
}

async fn list(client: &Client, path: &str, stat: &Stat) -> Result<Vec<String>, Error> {
    match client.children(path, false).await {
        // Older servers reveal the stat of an unreadable leaf, which can still be counted or deleted.
        Err(Error::Server(ErrorCode::NoAuth)) if stat.num_children == 0 => Ok(Vec::new()),
        listing => Ok(listing?.children),
    }
}

/// Reports the subtrees that a command had to leave out, and turns them into its exit code.
pub(crate) struct SkippedSubtrees<'a> {
    console: &'a Console,
    count: u64,
}

impl<'a> SkippedSubtrees<'a> {
    pub(crate) fn new(console: &'a Console) -> Self {
        Self { console, count: 0 }
    }

    /// Returns the walker's next znode. If the walk is interrupted, prints the cause and fails with
    /// an error that says where it stopped.
    pub(crate) async fn next_znode(
        &self,
        walker: &mut Walker,
    ) -> Result<Option<VisitedZnode>, CommandError> {
        match walker.next().await {
            Err(cause) if !walker.levels.is_empty() => {
                self.console.print_command_error(&cause);
                Err(CommandError::Message(format!(
                    "The result is incomplete: {} and all later znodes were not read",
                    walker.path
                )))
            }
            result => result,
        }
    }

    pub(crate) fn report(&mut self, cause: &CommandError) {
        self.console.print_command_error(cause);
        self.count += 1;
    }

    pub(crate) fn report_if_unreadable(&mut self, znode: &VisitedZnode) {
        if znode.stat.is_none() {
            self.report(&znode.permission_error());
        }
    }

    /// Fails if any subtree was skipped.
    pub(crate) fn finish(self) -> Result<(), CommandError> {
        let subtrees = match self.count {
            0 => return Ok(()),
            1 => "1 subtree was".to_owned(),
            count => format!("{count} subtrees were"),
        };
        Err(CommandError::Message(format!(
            "The result is incomplete: {subtrees} skipped"
        )))
    }
}
