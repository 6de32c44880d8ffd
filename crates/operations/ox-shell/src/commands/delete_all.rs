//! The `deleteall` command.
//!
//! As in zkCli, the whole subtree is listed first, so nothing is deleted if a part is unreadable.
//! Source: `ZKUtil.deleteRecursive`.

use ox_client::{Client, Error, ManagedSession, OpResult};
use ox_proto::{DeleteRequest, ErrorCode, MultiOp};

use super::common::{CommandError, CommandResult, ParsedCommandLine, Shell, parse_numeric_option};
use crate::paths;
use crate::walk::StatReader;

/// The limits on one `multi` request.
#[derive(Clone, Copy)]
struct BatchLimits {
    znodes: usize,
    bytes: usize,
}

/// zkCli's batch size, limited to what a server accepts with the default `jute.maxbuffer`.
const DEFAULT_LIMITS: BatchLimits = BatchLimits {
    znodes: 1000,
    bytes: 0xf_ffff - 1024,
};

/// The encoded size of a delete operation without its path: header, path length and version.
const DELETE_OVERHEAD_BYTES: usize = 9 + 4 + 4;

/// How often one batch is repeated after a connection loss. The limit matters if the batch itself
/// is the cause, because it exceeds the server's `jute.maxbuffer`.
const MAX_RETRIES: usize = 2;

pub(super) async fn run_delete_all(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let root = parsed.arg(0).ok_or(CommandError::Usage)?;
    let limits = match parse_numeric_option::<i32>(parsed, "b", "an int")? {
        // A size of zero or less means a single batch.
        Some(size) => BatchLimits {
            znodes: usize::try_from(size)
                .ok()
                .filter(|&size| 0 < size)
                .unwrap_or(usize::MAX),
            bytes: usize::MAX,
        },
        None => DEFAULT_LIMITS,
    };
    paths::validate_path(root)?;
    let mut client = shell.connected_client_for_path(root).await?;
    let mut znodes = Vec::new();
    let mut walker = StatReader::new(&client, root, None);
    while let Some(znode) = walker.next().await? {
        if znode.stat.is_none() {
            return Err(znode.permission_error());
        }
        znodes.push(znode.path);
    }
    // Delete children before their parents.
    znodes.reverse();
    let mut remaining = &znodes[..];
    while !remaining.is_empty() {
        let chroot_len = client.absolute(root).len() - root.len() + 1;
        let batch;
        (batch, remaining) = remaining.split_at(batch_len(remaining, chroot_len, limits));
        let failure = delete_batch_with_retries(shell, &mut client, batch).await;
        match failure.map_err(CommandError::for_path(root))? {
            None => {}
            Some((path, code)) if shell.console.is_scripting() => {
                return Err(CommandError::for_path(path)(Error::Server(code)));
            }
            Some(_) => {
                return Err(CommandError::Message(
                    "Failed to delete some node(s) in the subtree!".into(),
                ));
            }
        }
    }
    Ok(())
}

/// Returns how many of `paths` fit in the next request, which is at least one.
fn batch_len(paths: &[String], chroot_len: usize, limits: BatchLimits) -> usize {
    let mut bytes = 0;
    let fitting = paths.iter().take(limits.znodes).take_while(|path| {
        bytes += DELETE_OVERHEAD_BYTES + chroot_len + path.len();
        bytes <= limits.bytes
    });
    fitting.count().max(1)
}

/// Like [`delete_batch`], but continues on a new connection if the session survives a connection
/// loss. Repeating a batch is safe, because missing znodes are ignored.
async fn delete_batch_with_retries<'a>(
    shell: &mut Shell,
    client: &mut Client,
    batch: &'a [String],
) -> Result<Option<(&'a str, ErrorCode)>, Error> {
    for _ in 0..MAX_RETRIES {
        match delete_batch(client, batch).await {
            Err(Error::ConnectionLoss) => {}
            result => return result,
        }
        let waited = shell.wait_for_connection(client.session().timeout).await;
        let session = waited.and(shell.require_session()).ok();
        *client = session
            .and_then(ManagedSession::try_client)
            .ok_or(Error::ConnectionLoss)?;
    }
    delete_batch(client, batch).await
}

/// Deletes `batch` in order, ignoring znodes that no longer exist. Returns the first znode that
/// cannot be deleted, with the reason.
async fn delete_batch<'a>(
    client: &Client,
    batch: &'a [String],
) -> Result<Option<(&'a str, ErrorCode)>, Error> {
    let mut pending = vec![batch];
    while let Some(paths) = pending.pop() {
        let delete = |path: &String| {
            MultiOp::Delete(DeleteRequest {
                path: client.absolute(path),
                version: -1,
            })
        };
        let ops: Vec<_> = paths.iter().map(delete).collect();
        let results = client.multi(&ops).await?;
        let mut results = paths.iter().zip(results);
        let failure = results.find_map(|(path, result)| match result {
            OpResult::Error(code) if code != ErrorCode::Ok => Some((path.as_str(), code)),
            _ => None,
        });
        match failure {
            None => {}
            Some((_, ErrorCode::NoNode)) if paths.len() == 1 => {}
            // A request is atomic and reports only its first failure, so bisect it.
            Some((_, ErrorCode::NoNode)) => {
                let (first, second) = paths.split_at(paths.len() / 2);
                pending.extend([second, first]);
            }
            Some(_) => return Ok(failure),
        }
    }
    Ok(None)
}
