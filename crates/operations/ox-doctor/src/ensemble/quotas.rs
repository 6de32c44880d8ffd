//! Reports hard quotas that limit nothing, from the members' privileged reports.

use ox_admin::cluster::{PathSample, QuotaAudit};
use ox_command::srvr::Mode;

use super::member::QueriedMember;
use crate::finding::Finding;
use crate::id::Id;

pub(super) fn check_hard_quotas(members: &[QueriedMember]) -> Vec<Finding> {
    // An observer never leads, so its setting has no effect.
    let voters = members.iter().filter(|member| {
        let mode = member.mode();
        matches!(mode, Some(Mode::Leader | Mode::Follower | Mode::Standalone))
    });
    let audits = voters.filter_map(|member| {
        let audit = member.reports.as_ref()?.quotas.as_ref()?;
        (audit.hard.count > 0).then_some((member, audit))
    });
    let (enforcing, lenient): (Vec<(_, &QuotaAudit)>, Vec<_>) =
        audits.partition(|(_, audit)| audit.is_enforced);
    let mut texts = Vec::new();
    if let Some((_, audit)) = lenient.first() {
        let names = Vec::from_iter(lenient.iter().map(|(member, _)| member.name()));
        let leads = lenient
            .iter()
            .any(|(member, _)| member.mode() != Some(Mode::Follower));
        let verb = if leads {
            "are not enforced"
        } else {
            "may not be enforced after an election"
        };
        texts.push(format!(
            "the hard quotas of {} {verb}, because enforceQuota is off on {}",
            list(&audit.hard),
            names.join(", ")
        ));
    }
    if let Some((_, audit)) = enforcing.first()
        && audit.unprotected.count > 0
    {
        texts.push(format!(
            "any client can change the hard quotas of {}",
            list(&audit.unprotected)
        ));
    }
    Vec::from_iter(
        texts
            .into_iter()
            .map(|text| Finding::new_warning(Id::Quota3, text)),
    )
}

fn list(sample: &PathSample) -> String {
    let paths = sample.paths.join(", ");
    match sample.count.saturating_sub(sample.paths.len()) {
        0 => paths,
        more => format!("{paths} and {more} more"),
    }
}
