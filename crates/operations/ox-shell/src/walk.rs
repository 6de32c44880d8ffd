//! Reads the stats in a subtree, for the recursive commands.
//!
//! Znodes that are deleted before they are read are left out. `numChildren` is only a hint, because
//! ClickHouse Keeper can serve a wrong one.

use ox_client::{Client, Error, ErrorCode, Stat};
use ox_command::walk::TreeWalker;

use crate::console::Console;
use crate::error::CommandError;

/// The maximum number of siblings that are read ahead.
const MAX_PREFETCHED: usize = 256;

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

pub(crate) struct StatReader {
    client: Client,
    max_depth: usize,
    walker: TreeWalker<FetchResult>,
}

impl StatReader {
    pub(crate) fn new(client: &Client, root: &str, max_depth: Option<usize>) -> Self {
        let max_depth = max_depth.unwrap_or(usize::MAX);
        let reader = client.clone();
        let read = move |path, depth| fetch(reader.clone(), path, depth < max_depth);
        Self {
            client: client.clone(),
            max_depth,
            walker: TreeWalker::new(root, MAX_PREFETCHED, read),
        }
    }

    /// Returns the next znode, or `None` at the end. Fails if the root does not exist or the
    /// connection is lost.
    pub(crate) async fn next(&mut self) -> Result<Option<VisitedZnode>, CommandError> {
        while let Some(fetched) = self.walker.next().await {
            let depth = self.walker.depth();
            let is_last_sibling = self.walker.is_last_sibling();
            let stat = match self.descend(fetched).await {
                Ok(stat) => Some(stat),
                Err(Error::Server(ErrorCode::NoAuth)) => None,
                Err(Error::Server(ErrorCode::NoNode)) if depth > 0 => continue,
                Err(error) => return Err(CommandError::for_path(self.walker.path())(error)),
            };
            return Ok(Some(VisitedZnode {
                path: self.walker.path().to_owned(),
                depth,
                is_last_sibling,
                stat,
            }));
        }
        Ok(None)
    }

    /// Leaves out the descendants of `znode`, which must be the last one returned.
    pub(crate) fn skip_descendants(&mut self, znode: &VisitedZnode) {
        self.walker.ascend_to(znode.depth);
    }

    /// Enters the current znode, and returns its stat.
    async fn descend(&mut self, fetched: FetchResult) -> Result<Stat, Error> {
        let (mut stat, names) = fetched?;
        if self.walker.depth() < self.max_depth {
            let names = match names {
                Some(names) => names,
                None => list(&self.client, self.walker.path(), &stat).await?,
            };
            stat.num_children = i32::try_from(names.len()).unwrap_or(i32::MAX);
            self.walker.descend(names);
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

    /// Returns the reader's next znode. If the walk is interrupted, prints the cause and fails with
    /// an error that says where it stopped.
    pub(crate) async fn next_znode(
        &self,
        reader: &mut StatReader,
    ) -> Result<Option<VisitedZnode>, CommandError> {
        match reader.next().await {
            Err(cause) if reader.walker.depth() > 0 => {
                self.console.print_command_error(&cause);
                Err(CommandError::Message(format!(
                    "The result is incomplete: {} and all later znodes were not read",
                    reader.walker.path()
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
