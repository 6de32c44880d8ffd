//! Prints changes to a running ensemble, and applies them. `import`, `restore --into` and
//! `restore --undo` all write through [`Applier`].
//!
//! Invariant: nothing is written without confirmation. Confirmed changes are applied in full even if
//! standard output is closed.

mod counter_budget;
mod destination;
mod request_size;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use ox_client::{Client, OpResult};
use ox_command::output::{BufferedStdout, format_json, ignore_broken_pipe};
use ox_command::text::format_count;
use ox_proto::{ErrorCode, MultiOp};
use serde_json::{Value, json};

use crate::plan::{AclUpdate, operation_bytes};
use counter_budget::CounterBudget;
use request_size::DEFAULT_MAX_BUFFER;

pub(crate) use destination::Destination;
pub(crate) use request_size::{SendError, describe_oversized};

/// The maximum request size with the default `jute.maxbuffer`, minus room for the header.
pub(crate) const MAX_REQUEST_BYTES: usize = DEFAULT_MAX_BUFFER - 1024;

/// The exit code if a znode, a version or a sequence counter is not restored.
const EXIT_INCOMPLETE: u8 = 3;

pub(crate) struct Applier<'a> {
    pub(crate) client: &'a Client,
    pub(crate) budget: CounterBudget,
    pub(crate) confirmed: bool,
    json: bool,
    out: &'a mut BufferedStdout,
    /// The number of changes applied, or planned in a preview.
    pub(crate) changes: usize,
    pub(crate) deletions: usize,
    pub(crate) transactions: usize,
}

/// The operation that made a transaction fail.
pub(crate) struct Refusal {
    pub(crate) index: usize,
    pub(crate) code: ErrorCode,
}

/// A kind of change that was not made in full, as in "Kept 2 znodes".
pub(crate) struct Shortfall {
    pub(crate) verb: &'static str,
    pub(crate) count: usize,
    pub(crate) noun: &'static str,
}

impl<'a> Applier<'a> {
    pub(crate) fn new(
        client: &'a Client,
        destination: &Destination,
        confirmed: bool,
        json: bool,
        out: &'a mut BufferedStdout,
    ) -> Self {
        Self {
            client,
            budget: CounterBudget::new(destination.member_at(client.host())),
            confirmed,
            json,
            out,
            changes: 0,
            deletions: 0,
            transactions: 0,
        }
    }

    /// Sends one transaction, and counts it unless it is refused. A preview does not build it.
    pub(crate) async fn send(
        &mut self,
        operations: impl FnOnce() -> Vec<MultiOp>,
    ) -> Result<Option<Refusal>, SendError> {
        if self.confirmed {
            let operations = operations();
            let sizes = operations
                .iter()
                .map(|operation| (operation.path(), operation_bytes(operation)));
            let results = self.client.multi(&operations).await;
            let results = results.map_err(|error| SendError::new(error, sizes))?;
            for (index, result) in results.into_iter().enumerate() {
                match result {
                    OpResult::Error(ErrorCode::Ok | ErrorCode::RuntimeInconsistency) => {}
                    OpResult::Error(code) => return Ok(Some(Refusal { index, code })),
                    _ => {}
                }
            }
        }
        self.transactions += 1;
        Ok(None)
    }

    /// Sets an ACL in a transaction of its own, and counts the change.
    pub(crate) async fn set_acl(&mut self, update: &AclUpdate) -> Result<(), SendError> {
        if self.confirmed {
            let acl = update.acl.clone();
            let entries = acl
                .iter()
                .map(|entry| entry.id.scheme.len() + entry.id.id.len());
            let size = (&*update.path, update.path.len() + entries.sum::<usize>());
            let set = self
                .client
                .set_acl(&update.path, acl, update.aversion)
                .await;
            set.map_err(|error| SendError::new(error, std::iter::once(size)))?;
        }
        self.changes += 1;
        self.transactions += 1;
        Ok(())
    }

    pub(crate) fn print_change(&mut self, change: impl Display) -> io::Result<()> {
        self.print(&change, || json!({"change": change.to_string()}))
    }

    pub(crate) fn print_note(&mut self, note: &str) -> io::Result<()> {
        self.print(format_args!("# {note}"), || json!({"note": note}))
    }

    /// Prints one line, as text or as JSON.
    pub(crate) fn print(
        &mut self,
        text: impl Display,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        let written = if self.json {
            writeln!(self.out, "{}", format_json(&json()))
        } else {
            writeln!(self.out, "{text}")
        };
        if self.confirmed {
            ignore_broken_pipe(written)
        } else {
            written
        }
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        ignore_broken_pipe(self.out.flush())
    }

    /// Prints the summary, and returns the exit code. `fields` has the shortfalls in JSON.
    pub(crate) fn finish(
        &mut self,
        shortfalls: &[Shortfall],
        mut fields: Value,
    ) -> io::Result<ExitCode> {
        let is_complete = shortfalls.iter().all(|shortfall| shortfall.count == 0);
        let mut text = if self.changes == 0 && is_complete {
            "No changes are needed.".to_owned()
        } else {
            let verb = if self.confirmed { "Applied" } else { "Planned" };
            let changes = format_count(self.changes, "change");
            let transactions = format_count(self.transactions, "transaction");
            format!("{verb} {changes} in {transactions}.")
        };
        if self.deletions > 0 {
            text += &format!(
                " This includes {}.",
                format_count(self.deletions, "deletion")
            );
        }
        for &Shortfall { verb, count, noun } in shortfalls {
            if count > 0 {
                text += &format!(" {verb} {}.", format_count(count, noun));
            }
        }
        if !self.confirmed && self.changes > 0 {
            text += " Nothing was changed; add --yes to apply them.";
        }
        fields["applied"] = self.confirmed.into();
        fields["changes"] = self.changes.into();
        fields["deletions"] = self.deletions.into();
        fields["transactions"] = self.transactions.into();
        self.print(text, || fields)?;
        Ok(ExitCode::from(if is_complete {
            0
        } else {
            EXIT_INCOMPLETE
        }))
    }
}
