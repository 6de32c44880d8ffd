//! `oxkeeper copy`: copies an idle server over the client protocol into a new data directory.
//!
//! Invariant: the directory is written only if every znode was read, and all of them are as they
//! were at one zxid. The snapshot is read back before it appears there.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use ox_client::Client;
use ox_command::access::{ClientOptions, ServerTarget};
use ox_command::chroot::ignore_chroot;
use ox_command::memory_budget::memory_budget;
use ox_command::output::{self, BufferedStdout, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_command::text::{escape_for_display, format_count};
use ox_proto::{OpCode, ReadRequest, Stat, Zxid, path};
use ox_toolkit::operation::is_within_subtree;
use ox_txnlog::CallerError;
use serde_json::json;

use crate::new_data_dir::RestoreTarget;
use crate::remote_tree::{ZnodeReader, count_znodes, operation_error, reject_masked_acl};
use crate::znode_spool::{CopyCheck, SourceKind, StoredZnode, ZnodeSpool};

/// The root of ClickHouse Keeper's own znodes.
const KEEPER_PATH: &str = "/keeper";

/// The default of `jute.maxbuffer`.
const DEFAULT_MAX_BUFFER: usize = 0xfffff;

/// How often the source is read again while its zxid keeps advancing.
const MAX_VERIFICATIONS: u32 = 2;

#[derive(clap::Args)]
pub struct CopyArgs {
    /// A running Oxkeeper, Apache ZooKeeper or ClickHouse Keeper server. It is not modified
    #[arg(value_name = "HOST:PORT|ZOO.CFG")]
    source: String,
    /// A new directory, or a stopped server's dataDir whose version-2 is missing or empty
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// The result of reading the whole source once.
#[derive(Default)]
struct Totals {
    znodes: u64,
    ephemerals: u64,
    /// The number of skipped znodes that describe the source's servers.
    reserved: usize,
    /// Whether the zxid advanced during the last verification.
    is_unsettled: bool,
    max_data_len: usize,
}

pub fn run(arguments: &CopyArgs) -> ExitCode {
    output::run(|out| copy(arguments, out))
}

fn copy(arguments: &CopyArgs, out: &mut BufferedStdout) -> Result<ExitCode, CallerError> {
    let mut server = ServerTarget::resolve(&arguments.source, &arguments.client)?;
    ignore_chroot(&mut server);
    RestoreTarget::validate_empty_dir(&arguments.to)?;
    let mut spool = ZnodeSpool::create(&arguments.to)?;
    let progress = ProgressIndicator::show("copying");
    let (zxid, totals) = with_session(&server, async |client| {
        let source = Source::identify(client).await?;
        let mut totals = source.read(|znode| Ok(spool.push(&znode)?)).await?;
        totals.reserved = count_znodes(client, path::CONFIG_PATH).await?;
        if source.kind == SourceKind::ClickHouseKeeper {
            totals.reserved += count_znodes(client, KEEPER_PATH).await?;
        }
        // A later zxid does not prove a change. Sessions also consume zxids, and so does every ping
        // and sync in ClickHouse Keeper.
        let mut before_pass = source.zxid;
        for verifications in 0.. {
            let after_pass = last_zxid(client).await?;
            totals.is_unsettled = after_pass != before_pass;
            if !totals.is_unsettled || verifications == MAX_VERIFICATIONS {
                break;
            }
            before_pass = after_pass;
            progress.set_message("verifying".into());
            let mut copied = spool.reader()?;
            let compare = |znode: StoredZnode| {
                if copied.next_equals(&znode)? {
                    Ok(())
                } else {
                    Err(changed_error(&znode.path))
                }
            };
            source.read(compare).await?;
        }
        Ok((source.zxid, totals))
    })
    .map_err(|error| format!("{error}. Nothing was written."))?;
    progress.set_message("writing".into());
    // A server may have started in the directory meanwhile.
    let target = RestoreTarget::validate_empty_dir(&arguments.to)?;
    let check = match memory_budget() {
        Some(budget) if budget < spool.estimated_tree_bytes() => CopyCheck::Parse,
        _ => CopyCheck::Load,
    };
    let file = spool.write_to(&target, zxid, check)?.path;
    drop(progress);
    print_warnings(&totals, check);
    if arguments.json {
        let summary = json!({
            "zxid": zxid.to_string(),
            "znodes": totals.znodes,
            "skipped_ephemerals": totals.ephemerals,
            "skipped_reserved": totals.reserved,
            "loaded": check == CopyCheck::Load,
            "file": file.to_string_lossy(),
        });
        write_json_line(out, &summary)?;
    } else {
        let (znodes, file) = (format_count(totals.znodes, "znode"), file.display());
        writeln!(out, "Copied {znodes} at transaction {zxid} to {file}.")?;
        writeln!(
            out,
            "For an ensemble, give every member this version-2 directory before starting any of them."
        )?;
    }
    Ok(ExitCode::SUCCESS)
}

fn print_warnings(totals: &Totals, check: CopyCheck) {
    if check == CopyCheck::Parse {
        eprintln!(
            "warning: the copy's checksum was verified, but the copy was not loaded, because that \
             needs more than half of this host's available memory"
        );
    }
    if totals.ephemerals > 0 {
        eprintln!(
            "warning: skipped {}. Their sessions are still open, and later writes to the source are \
             not in the copy",
            format_count(totals.ephemerals, "ephemeral znode")
        );
    }
    if totals.is_unsettled {
        eprintln!(
            "warning: no znode changed, but the source's zxid kept advancing, as it does for health \
             checks and in ClickHouse Keeper. Writes after the last verification are not in the copy"
        );
    }
    if totals.max_data_len > DEFAULT_MAX_BUFFER {
        eprintln!(
            "warning: the largest znode has {} bytes; set jute.maxbuffer above that on every member",
            totals.max_data_len
        );
    }
    if totals.reserved > 0 {
        eprintln!(
            "note: skipped {} with the configuration of the source's servers",
            format_count(totals.reserved, "reserved znode")
        );
    }
    eprintln!(
        "note: any container and TTL znodes were copied as persistent, because clients cannot read a \
         znode's type"
    );
}

/// Returns the last zxid of the ensemble.
async fn last_zxid(client: &Client) -> Result<Zxid, CallerError> {
    client.sync(path::ROOT_PATH).await?;
    let request = ReadRequest {
        path: path::ROOT_PATH.into(),
        watch: false,
    };
    let reply = client.call(OpCode::Exists, &request).await;
    Ok(reply.map_err(|error| operation_error("/", &error))?.zxid)
}

fn changed_error(path: &str) -> CallerError {
    format!(
        "the source changed during the copy, at {}; stop its clients, wait until their sessions have \
         expired, and run the command again",
        escape_for_display(path)
    )
    .into()
}

struct Source<'a> {
    client: &'a Client,
    kind: SourceKind,
    /// The last zxid before the first znode was read.
    zxid: Zxid,
}

impl<'a> Source<'a> {
    async fn identify(client: &'a Client) -> Result<Self, CallerError> {
        let zxid = last_zxid(client).await?;
        let root = client.children(path::ROOT_PATH, false).await;
        let names = root.map_err(|error| operation_error("/", &error))?.children;
        // Oxkeeper does not list its virtual /keeper, and one that a client created has a czxid.
        let keeper = if names.iter().any(|name| name == path::name(KEEPER_PATH)) {
            client.exists(KEEPER_PATH, false).await
        } else {
            Ok(None)
        };
        let kind = match keeper.map_err(|error| operation_error(KEEPER_PATH, &error))? {
            Some(Stat { czxid: 0, .. }) => SourceKind::ClickHouseKeeper,
            _ => SourceKind::ZooKeeper,
        };
        Ok(Self { client, kind, zxid })
    }

    /// Passes all persistent znodes to `visit`, parents first.
    async fn read(
        &self,
        mut visit: impl FnMut(StoredZnode) -> Result<(), CallerError>,
    ) -> Result<Totals, CallerError> {
        let mut totals = Totals::default();
        let mut count_and_visit = |znode: StoredZnode| {
            totals.znodes += 1;
            let length = znode.data.as_ref().map_or(0, bytes::Bytes::len);
            totals.max_data_len = totals.max_data_len.max(length);
            visit(znode)
        };
        let ephemerals = self
            .read_subtree(path::ROOT_PATH, &mut count_and_visit)
            .await?;
        // The quotas are kept, but not the source's members. Keeper has no /zookeeper.
        let mut missing = vec![path::ZOOKEEPER_PATH, path::QUOTA_PATH, path::CONFIG_PATH];
        self.read_subtree(path::ZOOKEEPER_PATH, &mut |znode: StoredZnode| {
            if is_within_subtree(&znode.path, path::CONFIG_PATH) {
                return Ok(());
            }
            missing.retain(|path| *path != znode.path);
            count_and_visit(znode)
        })
        .await?;
        (missing.into_iter().map(StoredZnode::built_in)).try_for_each(&mut count_and_visit)?;
        Ok(Totals {
            ephemerals,
            ..totals
        })
    }

    /// Like [`Self::read`], for one subtree. Returns the number of ephemeral znodes.
    async fn read_subtree(
        &self,
        top: &str,
        visit: &mut impl FnMut(StoredZnode) -> Result<(), CallerError>,
    ) -> Result<u64, CallerError> {
        let mut walker = ZnodeReader::new(self.client, top);
        if self.kind == SourceKind::ClickHouseKeeper {
            walker.skip_subtree(KEEPER_PATH);
        }
        let mut ephemerals = 0;
        while let Some((znode, stat)) = walker.next_with_stat().await? {
            if self.zxid.0 < stat.mzxid.max(stat.pzxid) {
                return Err(changed_error(&znode.path));
            }
            if znode.is_ephemeral {
                ephemerals += 1;
                continue;
            }
            reject_masked_acl(&znode)?;
            visit(StoredZnode::new(znode, &stat, self.kind)?)?;
        }
        let omissions = walker.find_omissions().await?;
        if !omissions.unreadable.is_empty() {
            return Err(omissions.unreadable.join("\n").into());
        }
        match omissions.deleted.first() {
            Some(path) => Err(changed_error(path)),
            None => Ok(ephemerals),
        }
    }
}
