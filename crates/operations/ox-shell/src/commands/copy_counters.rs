//! Raises the sequence counters of the znodes that `cp -r` has copied.
//!
//! Invariant: every counter that stays below its source's is reported, and makes the command fail.

use ox_client::{Client, Error, OpResult};
use ox_command::sequence_counter::{build_counter_requests, build_counter_step, sequence_counter};
use ox_proto::ErrorCode;

use super::common::{CommandError, CommandResult};
use crate::console::Console;

/// The most that one command adds to each member's transaction log. `import` allows more, because it
/// checks the free disk space.
const MAX_LOG_BYTES: usize = 100_000_000;

const MAX_REQUEST_BYTES: usize = 256 << 10;

/// A copied znode that has or has had children.
pub(super) struct CopiedParent {
    pub(super) source: String,
    pub(super) target: String,
}

/// Raises the counter of each copy to that of its source.
pub(super) async fn raise_counters(
    client: &Client,
    console: &Console,
    parents: &[CopiedParent],
) -> CommandResult {
    let mut gaps = Vec::new();
    for parent in parents {
        let steps = count_missing_steps(client, parent).await?;
        if steps > 0 {
            gaps.push((steps, &parent.target));
        }
    }
    // Starting with the cheapest preserves the most counters.
    gaps.sort_unstable();
    let mut budget = MAX_LOG_BYTES;
    let mut result = Ok(());
    for (steps, target) in gaps {
        let absolute = client.absolute(target);
        let bytes = steps.saturating_mul(build_counter_step(&absolute).1);
        let reason = if bytes > budget {
            "that would add too much to the transaction log. Use oxkeeper export and oxkeeper import instead"
        } else {
            budget -= bytes;
            match raise_counter(client, &absolute, steps).await {
                Ok(()) | Err(Error::Server(ErrorCode::NoNode)) => continue,
                Err(Error::Server(ErrorCode::NoAuth)) => {
                    "that needs the create and delete permissions"
                }
                Err(Error::Server(ErrorCode::QuotaExceeded)) => "its quota allows no further child",
                Err(error) => return Err(CommandError::for_path(target)(error)),
            }
        };
        console.print_error(&format!(
            "Cannot raise the sequence counter of {target} by {steps}: {reason}"
        ));
        result = Err(CommandError::Message(
            "Sequential creates in the copy may fail or repeat numbers".to_owned(),
        ));
    }
    result
}

/// Reads both counters. The source's is read after its children, so it is above their numbers.
async fn count_missing_steps(
    client: &Client,
    parent: &CopiedParent,
) -> Result<usize, CommandError> {
    let (source, target) = tokio::join!(
        client.exists(&parent.source, false),
        client.exists(&parent.target, false)
    );
    let Some(source) = source.map_err(CommandError::for_path(&parent.source))? else {
        return Ok(0);
    };
    let current = match target {
        Ok(Some(stat)) => sequence_counter(&stat),
        Ok(None) => return Ok(0),
        // Each copied child has raised the counter.
        Err(Error::Server(ErrorCode::NoAuth)) => source.num_children,
        Err(error) => return Err(CommandError::for_path(&parent.target)(error)),
    };
    Ok(usize::try_from(sequence_counter(&source) - current).unwrap_or(0))
}

/// `path` is absolute, because a multi ignores the chroot.
async fn raise_counter(client: &Client, path: &str, steps: usize) -> Result<(), Error> {
    for operations in build_counter_requests(path, steps, MAX_REQUEST_BYTES) {
        for result in client.multi(&operations).await? {
            match result {
                OpResult::Error(ErrorCode::Ok | ErrorCode::RuntimeInconsistency) => {}
                OpResult::Error(code) => return Err(Error::Server(code)),
                _ => {}
            }
        }
    }
    Ok(())
}
