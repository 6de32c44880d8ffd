//! The `cp` command, which zkCli does not have.
//!
//! Invariants: the source is never changed. A new znode never grants access to anybody but this
//! session and the entries of its final ACL.

use ox_client::{Bytes, Client, Creation, Error, Stat};
use ox_proto::{Acl, CreateMode, ErrorCode, Id, path};
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::is_ephemeral;
use serde_json::json;
use tokio::task::JoinSet;

use super::acl::parse_acl_strictly;
use super::common::{CommandError, CommandResult, ParsedCommandLine, Shell};
use super::copy_counters::{CopiedParent, raise_counters};
use crate::console::Console;
use crate::paths;
use crate::walk::{SkippedSubtrees, StatReader};

/// The maximum number of znodes that are copied concurrently. Each can hold a megabyte of data.
const MAX_CONCURRENT_COPIES: usize = 32;

/// The permissions for creating children, and for reading and raising the sequence counter.
const PARENT_PERMISSIONS: i32 = Acl::CREATE | Acl::DELETE | Acl::READ;

pub(super) async fn run_cp(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let [source, destination] = &parsed.args[..] else {
        return Err(CommandError::Usage);
    };
    let recursive = parsed.has_option("r");
    let acl = parsed.first_value("a").map(parse_acl_strictly);
    let acl = acl.transpose()?;
    paths::validate_path(source)?;
    paths::validate_path(destination)?;
    let overlaps = is_within_subtree(source, destination) || is_within_subtree(destination, source);
    if source == destination || (recursive && overlaps) {
        return Err(CommandError::Message(format!(
            "Cannot copy {source} to {destination}: the source and the destination overlap"
        )));
    }
    let client = shell.connected_client_for_path(source).await?;
    if is_within_subtree(&client.absolute(destination), path::ZOOKEEPER_PATH) {
        return Err(CommandError::Message(format!(
            "Cannot copy to {destination}: {} is reserved for the servers",
            path::ZOOKEEPER_PATH
        )));
    }
    let mut copy = SubtreeCopy {
        console: &shell.console,
        copier: ZnodeCopier {
            client,
            acl,
            overwrite: parsed.has_option("f"),
        },
        running: JoinSet::new(),
        final_acls: Vec::new(),
        skipped: SkippedSubtrees::new(&shell.console),
        copied: 0,
    };
    let (result, counters) = match copy.copy_subtree(source, destination, recursive).await {
        Ok(parents) => {
            let counters = raise_counters(&copy.copier.client, copy.console, &parents).await;
            (Ok(()), counters)
        }
        Err(error) => (Err(error), Ok(())),
    };
    let cleanup = copy.finish_pending_work().await;
    let copied = copy.copied;
    if copied > 0 {
        let znodes = if copied == 1 { "znode" } else { "znodes" };
        let summary = format!("Copied {copied} {znodes} to {destination}");
        shell.console.print_banner(&summary);
        let summary = || json!({ "path": destination, "copied": copied });
        shell.console.print_json(summary);
    }
    result.and(cleanup).and(copy.skipped.finish()).and(counters)
}

/// The result of copying one znode.
enum CopyOutcome {
    /// The znode was copied. If it has a temporary ACL, this contains its path and final ACL.
    Copied(Option<(String, Vec<Acl>)>),
    /// The source was deleted concurrently.
    Deleted,
    /// The znode and its descendants cannot be copied, but other znodes may be.
    Skipped(CommandError),
}

struct SubtreeCopy<'a> {
    console: &'a Console,
    copier: ZnodeCopier,
    /// The copies of leaves that are in progress.
    running: JoinSet<Result<CopyOutcome, CommandError>>,
    /// The ACLs to set once all children have been created.
    final_acls: Vec<(String, Vec<Acl>)>,
    skipped: SkippedSubtrees<'a>,
    copied: u64,
}

impl SubtreeCopy<'_> {
    /// Returns the copies whose sequence counters may have to be raised.
    async fn copy_subtree(
        &mut self,
        source: &str,
        destination: &str,
        recursive: bool,
    ) -> Result<Vec<CopiedParent>, CommandError> {
        let mut parents = Vec::new();
        let mut walker = StatReader::new(&self.copier.client, source, (!recursive).then_some(0));
        while let Some(znode) = self.skipped.next_znode(&mut walker).await? {
            let is_root = znode.depth == 0;
            let Some(stat) = &znode.stat else {
                self.skipped.report(&znode.permission_error());
                continue;
            };
            if is_ephemeral(stat) {
                let text = format!("{} is ephemeral and was not copied", znode.path);
                if is_root {
                    return Err(CommandError::Message(text));
                } else {
                    self.console.print_warning(&text)
                }
                continue;
            }
            let target = format!("{destination}{}", &znode.path[source.len()..]);
            let is_parent = stat.num_children > 0;
            let has_counter = recursive && (is_parent || stat.cversion != 0);
            let copier = self.copier.clone();
            let copy = copier.copy(znode.path.clone(), target.clone(), has_counter);
            if !is_root && !has_counter {
                self.wait_for_copies(MAX_CONCURRENT_COPIES - 1).await?;
                self.running.spawn(copy);
                continue;
            }
            let outcome = match copy.await? {
                CopyOutcome::Skipped(error) if is_root => return Err(error),
                CopyOutcome::Deleted if is_root => {
                    return Err(request_error(source, ErrorCode::NoNode));
                }
                outcome => outcome,
            };
            if !matches!(outcome, CopyOutcome::Copied(_)) {
                walker.skip_descendants(&znode);
            } else if has_counter {
                let source = znode.path.clone();
                parents.push(CopiedParent { source, target });
            }
            self.record(outcome);
            if is_parent && !recursive {
                let text = format!("The children of {source} were not copied; use -r to copy them");
                self.console.print_warning(&text);
            }
        }
        self.wait_for_copies(0).await?;
        Ok(parents)
    }

    fn record(&mut self, outcome: CopyOutcome) {
        match outcome {
            CopyOutcome::Copied(final_acl) => {
                self.copied += 1;
                self.final_acls.extend(final_acl);
            }
            CopyOutcome::Deleted => {}
            CopyOutcome::Skipped(error) => self.skipped.report(&error),
        }
    }

    /// Waits until at most `max_running` copies are in progress.
    async fn wait_for_copies(&mut self, max_running: usize) -> CommandResult {
        while self.running.len() > max_running
            && let Some(outcome) = self.running.join_next().await
        {
            self.record(outcome.expect("copying does not panic")?);
        }
        Ok(())
    }

    /// Waits for all copies and replaces the temporary ACLs, also after a failure. Returns the
    /// first error.
    async fn finish_pending_work(&mut self) -> CommandResult {
        let mut result = Ok(());
        while !self.running.is_empty() {
            result = result.and(self.wait_for_copies(0).await);
        }
        for (path, acl) in std::mem::take(&mut self.final_acls) {
            // Version 0 leaves an ACL alone that another client has set since.
            match self.copier.client.set_acl(&path, acl, 0).await {
                Ok(_) | Err(Error::Server(ErrorCode::NoNode | ErrorCode::BadVersion)) => {}
                Err(error) => {
                    self.console.print_error(&format!(
                        "The ACL of {path} still grants this session's identities the permissions \
                         cdra; remove them with setAcl"
                    ));
                    result = result.and(Err(CommandError::for_path(&path)(error)));
                }
            }
        }
        result
    }
}

#[derive(Clone)]
struct ZnodeCopier {
    client: Client,
    /// The ACL of new znodes, or `None` to copy the source's.
    acl: Option<Vec<Acl>>,
    overwrite: bool,
}

impl ZnodeCopier {
    /// Copies one znode. Fails on errors that would also affect the remaining znodes.
    async fn copy(
        self,
        source: String,
        target: String,
        will_have_children: bool,
    ) -> Result<CopyOutcome, CommandError> {
        match self.try_copy(&source, &target, will_have_children).await {
            Err(CommandError::Request {
                error: Error::Server(code),
                path: Some(path),
            }) => match code {
                ErrorCode::NoNode if path == source => Ok(CopyOutcome::Deleted),
                ErrorCode::NoAuth | ErrorCode::NodeExists | ErrorCode::BadVersion => {
                    Ok(CopyOutcome::Skipped(request_error(&path, code)))
                }
                _ => Err(request_error(&path, code)),
            },
            result => result,
        }
    }

    async fn try_copy(
        &self,
        source: &str,
        target: &str,
        will_have_children: bool,
    ) -> Result<CopyOutcome, CommandError> {
        let client = &self.client;
        let read_acl = async {
            match &self.acl {
                Some(acl) => Ok(acl.clone()),
                None => client.acl(source).await.map(|response| response.acl),
            }
        };
        let read_target = async {
            if self.overwrite {
                client.exists(target, false).await
            } else {
                Ok(None)
            }
        };
        let (node, acl, existing) = tokio::join!(client.data(source, false), read_acl, read_target);
        let data = node.map_err(CommandError::for_path(source))?.data;
        if let Some(stat) = existing.map_err(CommandError::for_path(target))? {
            return self.overwrite(target, &stat, data).await;
        }
        let acl = acl.map_err(CommandError::for_path(source))?;
        if acl.iter().any(is_masked_digest) {
            return Ok(CopyOutcome::Skipped(CommandError::Message(format!(
                "Cannot copy the ACL of {source}: reading its digests requires the admin \
                 permission. Use addauth, or choose an ACL with -a"
            ))));
        }
        self.create(target, data, acl, will_have_children).await
    }

    async fn overwrite(
        &self,
        target: &str,
        stat: &Stat,
        data: Option<Bytes>,
    ) -> Result<CopyOutcome, CommandError> {
        if is_ephemeral(stat) {
            let text = format!("Cannot overwrite {target}: it is ephemeral");
            return Ok(CopyOutcome::Skipped(CommandError::Message(text)));
        }
        let written = self.client.set_data(target, data, stat.version).await;
        written.map_err(CommandError::for_path(target))?;
        Ok(CopyOutcome::Copied(None))
    }

    async fn create(
        &self,
        target: &str,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        will_have_children: bool,
    ) -> Result<CopyOutcome, CommandError> {
        let create = async |acl| {
            let creation = Creation {
                path: target.to_owned(),
                data: data.clone(),
                acl,
                mode: CreateMode::Persistent,
                ttl_ms: -1,
            };
            match self.client.create(creation).await {
                Ok(_) => Ok(()),
                Err(Error::Server(ErrorCode::NoNode)) => {
                    Err(request_error(path::parent_path(target), ErrorCode::NoNode))
                }
                Err(error) => Err(CommandError::for_path(target)(error)),
            }
        };
        if will_have_children && !acl.iter().any(lets_anyone_fill) {
            let own_access = Acl {
                perms: PARENT_PERMISSIONS | Acl::ADMIN,
                id: Id::new("auth", ""),
            };
            match create([&acl[..], &[own_access]].concat()).await {
                Ok(()) => return Ok(CopyOutcome::Copied(Some((target.to_owned(), acl)))),
                // The session is not authenticated.
                Err(CommandError::Request {
                    error: Error::Server(ErrorCode::InvalidAcl),
                    ..
                }) => {}
                Err(error) => return Err(error),
            }
        }
        create(acl).await?;
        Ok(CopyOutcome::Copied(None))
    }
}

fn request_error(path: &str, code: ErrorCode) -> CommandError {
    CommandError::for_path(path)(Error::Server(code))
}

/// Returns whether the server has replaced the entry's password digest with a placeholder.
fn is_masked_digest(entry: &Acl) -> bool {
    entry.id.scheme == "digest" && entry.id.id.ends_with(":x")
}

fn lets_anyone_fill(entry: &Acl) -> bool {
    entry.id.scheme == "world" && entry.perms & PARENT_PERMISSIONS == PARENT_PERMISSIONS
}
