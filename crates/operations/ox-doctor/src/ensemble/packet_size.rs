//! Reports writes and responses that approach the default `jute.maxbuffer`, with the znodes that
//! may have caused them. The metrics record only the sizes.

use std::cmp::Reverse;

use super::member::QueriedMember;
use super::transport::{LargeZnode, Network};
use crate::finding::{Cause, Finding};
use crate::id::Id;

/// The default of `jute.maxbuffer`.
const DEFAULT_MAX_BUFFER: usize = 1_048_575;

/// The packet size from which a write or a response is reported, in bytes.
const LARGE_BYTES: usize = DEFAULT_MAX_BUFFER / 5 * 4;

/// The maximum number of znodes named per finding.
const MAX_LISTED_ZNODES: usize = 3;

impl LargeZnode {
    /// Returns `true` if the znode is worth reporting.
    pub(crate) fn is_large(&self) -> bool {
        self.data_bytes >= LARGE_BYTES / 2
            || self
                .child_list_bytes
                .is_none_or(|bytes| bytes >= LARGE_BYTES / 2)
    }

    fn estimated_response_bytes(&self) -> usize {
        /// The serialized size of a typical sequential name.
        const BYTES_PER_CHILD: usize = 24;
        let estimate = self.children.saturating_mul(BYTES_PER_CHILD);
        self.child_list_bytes
            .unwrap_or(estimate)
            .max(self.data_bytes)
    }

    fn describe(&self) -> String {
        if self.estimated_response_bytes() == self.data_bytes {
            format!("{} ({} bytes of data)", self.path, self.data_bytes)
        } else {
            format!("{} ({} children)", self.path, self.children)
        }
    }
}

/// Warns of large responses, which a client with a lower limit cannot read.
pub(super) fn check_response_sizes<'a>(
    members: impl IntoIterator<Item = &'a QueriedMember>,
    network: &dyn Network,
) -> Vec<Finding> {
    let found = find_large_packets("a response", "max_client_response_size", members, network);
    let with_cause = |finding: Finding| finding.with_cause(Cause::OversizedResponse);
    found.into_iter().map(with_cause).collect()
}

/// Returns notes about large writes. They have not failed, because only an accepted write is proposed.
pub(super) fn note_large_writes(members: &[QueriedMember], network: &dyn Network) -> Vec<String> {
    let found = find_large_packets("an accepted write", "max_proposal_size", members, network);
    found.into_iter().map(Finding::into_note).collect()
}

fn find_large_packets<'a>(
    what: &str,
    metric: &str,
    members: impl IntoIterator<Item = &'a QueriedMember>,
    network: &dyn Network,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    // All members have the same tree, so one search is enough.
    let mut suspects = None;
    for member in members {
        let Some(size @ LARGE_BYTES..) = member.integer_metric(metric) else {
            continue;
        };
        let suspects = suspects.get_or_insert_with(|| describe_suspects(member, network));
        let text = format!(
            "{what} was {size} bytes long; the default jute.maxbuffer is {DEFAULT_MAX_BUFFER}. \
             {suspects}"
        );
        findings.push(Finding::new_warning(Id::Jute1, text).with_server(member.at.to_string()));
    }
    findings
}

fn describe_suspects(member: &QueriedMember, network: &dyn Network) -> String {
    const HINT: &str = "search the whole tree with the shell's `find / -minchildren 1000` and \
                        `find / -minsize 500000`";
    match network.find_large_znodes(&member.at) {
        Err(error) => format!("The znodes could not be read ({error}); {HINT}"),
        Ok(znodes) if znodes.is_empty() => format!("A quick search found no large znode; {HINT}"),
        Ok(mut znodes) => {
            znodes.sort_by_key(|znode| Reverse(znode.estimated_response_bytes()));
            let largest = znodes.iter().take(MAX_LISTED_ZNODES);
            let largest: Vec<_> = largest.map(LargeZnode::describe).collect();
            format!(
                "Largest znodes found in a quick search: {}",
                largest.join(", ")
            )
        }
    }
}
