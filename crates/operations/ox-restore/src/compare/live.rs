//! Compares a running server with another server or with files, as a client that ACLs apply to.
//!
//! A server cannot be read at a fixed zxid. Invariant: a difference is reported only if it persists
//! while the znode is read again after a `sync`, so concurrent writes are not mistaken for one.

use std::cmp::Ordering;
use std::net::{SocketAddr, ToSocketAddrs};

use bytes::Bytes;
use ox_client::Client;
use ox_command::access::{ServerTarget, TargetKind};
use ox_command::chroot::take_chroot;
use ox_command::session::{background_runtime, open_session};
use ox_command::text::{escape_for_display, format_count};
use ox_proto::{Acl, Stat, StatPersisted, path};
use ox_toolkit::compare::{
    ComparisonScope, ComparisonSide, ZnodeDifference, ZnodeView, count_reserved_znodes,
    differing_fields,
};
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::OwnerKind;
use ox_txnlog::CallerError;

use super::args::CompareArgs;
use super::files::StoredState;
use super::report::Report;
use crate::plan::{CurrentZnode, DesiredZnode, compare_paths_depth_first, iter_desired_znodes};
use crate::remote_tree::{
    ZnodeReader, count_znodes, read_znode, reject_masked_acl, reject_reserved_path,
};

/// The number of differences after which the comparison stops. Each costs several round trips.
const MAX_DIFFERENCES: usize = 1000;

/// How often a znode that keeps changing is read again.
const MAX_REREADS: usize = 20;

/// How many consecutive rereads must confirm a difference.
const CONFIRMATIONS: usize = 2;

/// What a client can see of a znode.
#[derive(Clone, PartialEq)]
struct Znode {
    path: String,
    data: Option<Bytes>,
    acl: Vec<Acl>,
    stat: StatPersisted,
}

enum Source<'a> {
    Files(Box<StoredState<'a>>),
    Server(&'a str, Client),
}

/// A source's znodes in depth-first order.
struct Cursor<'a> {
    source: &'a Source<'a>,
    rest: Traversal<'a>,
    current: Option<Znode>,
    count: usize,
}

enum Traversal<'a> {
    Files(
        &'a StoredState<'a>,
        Box<dyn Iterator<Item = DesiredZnode> + 'a>,
    ),
    Server(&'a str, Box<ZnodeReader>),
}

enum Outcome {
    Equal,
    Different(ZnodeDifference),
    /// The znode changed between all attempts to read it.
    Unstable,
}

pub(super) fn compare(arguments: &CompareArgs, report: &mut Report) -> Result<(), CallerError> {
    let top = select_subtree(arguments)?;
    if top != path::ROOT_PATH {
        let note = format!("Only the chroot {} was compared.", escape_for_display(&top));
        report.notes.push(note);
    }
    background_runtime()?.block_on(async {
        let mut sources = Vec::new();
        let mut server: Option<ServerTarget> = None;
        for (name, logs) in arguments.targets() {
            if TargetKind::of(name) != TargetKind::Servers {
                let stored = StoredState::load((name, logs), report)?;
                report.notes.push(format!(
                    "{name} ends at zxid {}, and was compared with the server's current state.",
                    stored.zxid()
                ));
                sources.push(Source::Files(Box::new(stored)));
                continue;
            }
            // The credentials may come from a pipe, which can be read only once.
            let target = match &mut server {
                Some(target) => target,
                None => server.insert(ServerTarget::resolve(name, &arguments.client)?),
            };
            let Ok(servers) = name.parse();
            target.servers = servers;
            target.servers.chroot.clear();
            sources.push(Source::Server(name, open_session(target).await?));
        }
        describe_members(&sources, report);
        let compared = merge(&sources[0], &sources[1], &top, arguments.scope(), report).await;
        for source in &sources {
            if let Source::Server(_, client) = source {
                // A failure to close is harmless, because the session expires anyway.
                let _ = client.clone().close().await;
            }
        }
        compared
    })
}

/// Returns the root of the subtree to compare. A chroot in either target applies to both.
fn select_subtree(arguments: &CompareArgs) -> Result<String, CallerError> {
    let mut chroots = Vec::new();
    for (name, _) in arguments.targets() {
        if TargetKind::of(name) == TargetKind::Servers {
            let Ok(mut servers) = name.parse();
            chroots.push(take_chroot(&mut servers)?);
        }
    }
    chroots.retain(|chroot| chroot != path::ROOT_PATH);
    if let [left, right] = &chroots[..]
        && left != right
    {
        return Err(format!(
            "the chroots {left} and {right} differ; only znodes with the same path can be compared"
        )
        .into());
    }
    let top = chroots.pop().unwrap_or_else(|| path::ROOT_PATH.to_owned());
    reject_reserved_path(&top)?;
    Ok(top)
}

/// Notes which members are read, because a connect string may name several.
fn describe_members(sources: &[Source<'_>], report: &mut Report) {
    let mut addresses: Vec<Vec<SocketAddr>> = Vec::new();
    for source in sources {
        if let Source::Server(name, client) = source {
            let host = client.host();
            if name.split('/').next() != Some(host) {
                report.notes.push(format!("{name} was read from {host}."));
            }
            addresses.push(host.to_socket_addrs().into_iter().flatten().collect());
        }
    }
    if let [left, right] = &addresses[..]
        && let Some(address) = left.iter().find(|address| right.contains(address))
    {
        report.notes.push(format!(
            "Both targets lead to {address}, so that server was compared with itself."
        ));
    }
}

async fn merge(
    left: &Source<'_>,
    right: &Source<'_>,
    top: &str,
    scope: ComparisonScope,
    report: &mut Report,
) -> Result<(), CallerError> {
    let mut cursors = [
        Cursor::open(left, top).await?,
        Cursor::open(right, top).await?,
    ];
    if cursors.iter().all(|cursor| cursor.current.is_none()) {
        return Err(format!("{} exists in neither target", escape_for_display(top)).into());
    }
    let (mut unstable, mut first_unstable) = (0_usize, None);
    loop {
        let (path, order) = match [&cursors[0].current, &cursors[1].current] {
            [None, None] => break,
            [Some(left), None] => (&left.path, Ordering::Less),
            [None, Some(right)] => (&right.path, Ordering::Greater),
            [Some(left), Some(right)] => match compare_paths_depth_first(&left.path, &right.path) {
                Ordering::Greater => (&right.path, Ordering::Greater),
                order => (&left.path, order),
            },
        };
        let path = path.clone();
        if report.differences == MAX_DIFFERENCES {
            let path = escape_for_display(&path);
            report.warnings.push(format!(
                "stopped at {path}, after {MAX_DIFFERENCES} differences; compare backups to list all"
            ));
            break;
        }
        let mut pair = [None, None];
        for (index, is_at_path) in [order.is_le(), order.is_ge()].into_iter().enumerate() {
            if is_at_path {
                pair[index] = cursors[index].advance().await?;
            }
        }
        match settle(&path, pair, [cursors[0].source, cursors[1].source], scope).await? {
            Outcome::Equal => {}
            Outcome::Different(mut difference) => {
                if difference.side != ComparisonSide::Both {
                    let [left, right] = &mut cursors;
                    let below = left
                        .skip_subtree(&path)
                        .await?
                        .max(right.skip_subtree(&path).await?);
                    difference.below = Some(below);
                }
                report.add(&difference)?;
            }
            Outcome::Unstable => {
                unstable += 1;
                first_unstable.get_or_insert(path);
            }
        }
    }
    report.znodes = cursors[0].count;
    for cursor in &cursors {
        cursor.report_omissions(top, report).await?;
    }
    if let Some(path) = first_unstable {
        report.warnings.push(format!(
            "{} changed too often to be compared, such as {}; compare data directories instead",
            format_count(unstable, "znode"),
            escape_for_display(&path)
        ));
    }
    Ok(())
}

/// Compares the two states of a znode, and reads it again until the result is stable.
async fn settle(
    path: &str,
    mut pair: [Option<Znode>; 2],
    sources: [&Source<'_>; 2],
    scope: ComparisonScope,
) -> Result<Outcome, CallerError> {
    let mut confirmations = 0;
    for _ in 0..=MAX_REREADS {
        let Some(difference) = find_difference(path, &pair, scope) else {
            return Ok(Outcome::Equal);
        };
        if confirmations == CONFIRMATIONS {
            return Ok(Outcome::Different(difference));
        }
        let (left, right) = tokio::try_join!(sources[0].reread(path), sources[1].reread(path))?;
        let previous = std::mem::replace(&mut pair, [left, right]);
        confirmations = if previous == pair {
            confirmations + 1
        } else {
            0
        };
    }
    Ok(Outcome::Unstable)
}

fn find_difference(
    path: &str,
    pair: &[Option<Znode>; 2],
    scope: ComparisonScope,
) -> Option<ZnodeDifference> {
    let (side, fields) = match pair {
        [None, None] => return None,
        [Some(_), None] => (ComparisonSide::Left, Vec::new()),
        [None, Some(_)] => (ComparisonSide::Right, Vec::new()),
        [Some(left), Some(right)] => {
            let fields = differing_fields(&left.view(), &right.view(), scope);
            (
                ComparisonSide::Both,
                Some(fields).filter(|it| !it.is_empty())?,
            )
        }
    };
    Some(ZnodeDifference {
        path: path.to_owned(),
        side,
        below: None,
        fields,
    })
}

impl Znode {
    fn from_server(
        server: &str,
        found: Result<Option<(CurrentZnode, Stat)>, CallerError>,
    ) -> Result<Option<Self>, CallerError> {
        let name_server = |error| format!("{server}: {error}");
        let Some((znode, stat)) = found.map_err(name_server)? else {
            return Ok(None);
        };
        reject_masked_acl(&znode).map_err(name_server)?;
        Ok(Some(Self {
            path: znode.path,
            data: znode.data,
            acl: znode.acl,
            stat: StatPersisted {
                czxid: stat.czxid,
                mzxid: stat.mzxid,
                ctime: stat.ctime,
                mtime: stat.mtime,
                version: stat.version,
                cversion: znode.sequence,
                aversion: stat.aversion,
                ephemeral_owner: if znode.is_ephemeral {
                    stat.ephemeral_owner
                } else {
                    0
                },
                pzxid: stat.pzxid,
            },
        }))
    }

    fn from_files(stored: &StoredState<'_>, znode: DesiredZnode) -> Option<Self> {
        let mut stat = stored.state.tree.get_node(&znode.path)?.stat_persisted();
        if !matches!(znode.kind, OwnerKind::Ephemeral(_)) {
            stat.ephemeral_owner = 0;
        }
        Some(Self {
            path: znode.path,
            data: znode.data,
            acl: znode.acl,
            stat,
        })
    }

    fn view(&self) -> ZnodeView<'_> {
        ZnodeView {
            data: self.data.as_deref(),
            acl: &self.acl,
            stat: self.stat.clone(),
        }
    }
}

impl Source<'_> {
    async fn reread(&self, path: &str) -> Result<Option<Znode>, CallerError> {
        match self {
            Self::Files(stored) => {
                let found =
                    iter_desired_znodes(&stored.state.tree, path).find(|it| it.path == path);
                Ok(found.and_then(|znode| Znode::from_files(stored, znode)))
            }
            Self::Server(name, client) => {
                client
                    .sync(path)
                    .await
                    .map_err(|error| format!("{name}: {error}"))?;
                Znode::from_server(name, read_znode(client, path).await)
            }
        }
    }
}

impl<'a> Cursor<'a> {
    async fn open(source: &'a Source<'a>, top: &'a str) -> Result<Self, CallerError> {
        let rest = match source {
            Source::Files(stored) => Traversal::Files(
                stored,
                Box::new(
                    iter_desired_znodes(&stored.state.tree, top)
                        .filter(move |znode| is_within_subtree(&znode.path, top)),
                ),
            ),
            Source::Server(name, client) => {
                Traversal::Server(name, Box::new(ZnodeReader::new(client, top)))
            }
        };
        let mut cursor = Self {
            source,
            rest,
            current: None,
            count: 0,
        };
        cursor.advance().await?;
        Ok(cursor)
    }

    async fn report_omissions(&self, top: &str, report: &mut Report) -> Result<(), CallerError> {
        if let Traversal::Server(name, walker) = &self.rest {
            for message in walker.find_omissions().await?.unreadable {
                report.warnings.push(format!("{name}: {message}"));
            }
        }
        let reserved = match self.source {
            _ if top != path::ROOT_PATH => 0,
            Source::Files(stored) => count_reserved_znodes(&stored.state.tree),
            Source::Server(_, client) => count_znodes(client, path::ZOOKEEPER_PATH).await?,
        };
        report.skipped_reserved = report.skipped_reserved.max(reserved);
        Ok(())
    }

    /// Returns the current znode, and moves to the next.
    async fn advance(&mut self) -> Result<Option<Znode>, CallerError> {
        let next = match &mut self.rest {
            Traversal::Files(stored, znodes) => {
                znodes.next().and_then(|it| Znode::from_files(stored, it))
            }
            Traversal::Server(name, walker) => {
                Znode::from_server(name, walker.next_with_stat().await)?
            }
        };
        self.count += usize::from(next.is_some());
        Ok(std::mem::replace(&mut self.current, next))
    }

    /// Moves past the descendants of `root`, and returns their number.
    async fn skip_subtree(&mut self, root: &str) -> Result<usize, CallerError> {
        let mut skipped = 0;
        while self
            .current
            .as_ref()
            .is_some_and(|it| is_within_subtree(&it.path, root))
        {
            self.advance().await?;
            skipped += 1;
        }
        Ok(skipped)
    }
}
