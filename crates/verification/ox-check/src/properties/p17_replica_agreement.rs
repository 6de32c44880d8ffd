//! P17: after the same transaction, all servers have the same tree digest, which also matches the
//! digest of the replayed log.
//!
//! Source: storage.md 9.

use std::collections::BTreeMap;

use crate::context::CheckContext;
use crate::history::TreeDigest;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;

pub(crate) fn check_replica_agreement(context: &CheckContext<'_>, report: &mut CheckReport) {
    report.coverage.add_decided(
        ConsistencyProperty::ReplicaAgreement,
        context.history.digests.len(),
    );
    let mut violation =
        |text| report.add_violation(ConsistencyProperty::ReplicaAgreement, &[], text);
    let mut first: BTreeMap<i64, &TreeDigest> = BTreeMap::new();
    for digest in &context.history.digests {
        let TreeDigest { server, zxid, .. } = *digest;
        let other = *first.entry(zxid).or_insert(digest);
        if other.digest != digest.digest {
            violation(format!(
                "after {zxid:#x}, server {server} has digest {:#x} but server {} has {:#x}",
                digest.digest, other.server, other.digest
            ));
            continue;
        }
        let expected = context.model.digest_at(context.txn_count_up_to(zxid));
        if digest.digest != expected {
            violation(format!(
                "after {zxid:#x}, server {server} has digest {:#x} but the log yields \
                 {expected:#x}",
                digest.digest
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, set_data_request};

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/x"));
        builder.write(a, set_data_request("/x", "1"));
        builder.record_logs(3);
        builder
    }

    #[test]
    fn matching_digests_pass() {
        build_valid_history().assert_valid();
    }

    #[test]
    fn one_diverged_server_is_detected() {
        let mut builder = build_valid_history();
        builder.history.digests[4].digest += 1;
        builder.assert_violates(ConsistencyProperty::ReplicaAgreement);
    }

    #[test]
    fn all_servers_diverging_from_log_is_detected() {
        let mut builder = build_valid_history();
        for digest in builder
            .history
            .digests
            .iter_mut()
            .filter(|digest| digest.zxid == 3)
        {
            digest.digest += 1;
        }
        builder.assert_violates(ConsistencyProperty::ReplicaAgreement);
    }
}
