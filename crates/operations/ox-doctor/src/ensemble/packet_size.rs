//! Reports writes and responses that approach the default `jute.maxbuffer`, with the znodes that
//! may have caused them. The metrics record only the sizes.

use std::cmp::Reverse;

use super::member::QueriedMember;
use super::transport::{LargeZnode, Network};
use crate::finding::{Cause, Finding};
use crate::id::Id;

/// The default of `jute.maxbuffer`.
const DEFAULT_MAX_BUFFER: usize = 1_048_575;

/// The packet size at which a warning is reported, in bytes.
const WARNING_BYTES: usize = DEFAULT_MAX_BUFFER / 5 * 4;

/// The maximum number of znodes named per finding.
const MAX_LISTED_ZNODES: usize = 3;

impl LargeZnode {
    /// Returns `true` if the znode is worth reporting.
    pub(crate) fn is_large(&self) -> bool {
        self.data_bytes >= WARNING_BYTES / 2
            || self
                .child_list_bytes
                .is_none_or(|bytes| bytes >= WARNING_BYTES / 2)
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

pub(super) fn check_packet_sizes<'a>(
    members: impl IntoIterator<Item = &'a QueriedMember>,
    network: &dyn Network,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    // All members have the same tree, so one search is enough.
    let mut suspects = None;
    for member in members {
        for (what, metric, cause) in [
            ("a write", "max_proposal_size", None),
            (
                "a response",
                "max_client_response_size",
                Some(Cause::OversizedResponse),
            ),
        ] {
            let Some(size @ WARNING_BYTES..) = member.integer_metric(metric) else {
                continue;
            };
            let suspects = suspects.get_or_insert_with(|| describe_suspects(member, network));
            let text = format!(
                "{what} was {size} bytes long; the default jute.maxbuffer is \
                 {DEFAULT_MAX_BUFFER}. {suspects}"
            );
            let finding = Finding {
                cause,
                ..Finding::new_warning(Id::Jute1, text)
            };
            findings.push(finding.with_server(member.at.to_string()));
        }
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
