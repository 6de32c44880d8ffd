//! Checks the health of a running server, and that its ensemble keeps the quorum while it restarts.
//!
//! Invariant: only voters that are known to be down can block, and only if the restart is what costs
//! the quorum.

use std::collections::BTreeSet;
use std::path::Path;

use ox_admin::cluster::AdminToken;
use ox_cluster::survey::{Contact, MemberState, Origin, Survey};
use ox_command::access::{ClientOptions, ServerTarget};
use ox_command::srvr::Mode;
use ox_config::{Config, KnownHosts};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use ox_server::health::Problem;
use ox_zab::contains_quorum;

use super::report::Report;
use crate::members::{Ensemble, Member};
use crate::transport::SessionlessTransport;

const BRING_BACK: &str = "bring the other voters back first, and run this check again. \
    'oxkeeper doctor check' on a member's host shows why it does not serve";

/// What restarting one voter does to the quorum.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Kept,
    /// The other voters are no quorum even if all of them serve.
    TooFewVoters,
    /// The quorum depends on voters whose state is unknown.
    Unknown,
    Lost,
}

/// Checks the restart of the running member whose configuration is in `path`.
/// `has_same_settings` says whether the check is for the file and the options that it runs with.
pub(super) fn check(path: &Path, config: &Config, has_same_settings: bool, report: &mut Report) {
    let (address, tls) = locate_client_port(path, config);
    let token = AdminToken::read(&config.data_dir.join(AdminToken::FILE_NAME)).ok();
    let Some(ensemble) = &config.ensemble else {
        if report.runs_oxkeeper
            && let Some(at) = address
        {
            let transport = SessionlessTransport::new(
                &EnsembleConfig::default(),
                Some(at.clone()),
                true,
                tls,
                token,
            );
            let survey = Survey::run(
                vec![Contact::new(at, None, Origin::ConfigFile)],
                None,
                &transport,
            );
            for own in survey.others.iter().flat_map(|status| &status.members) {
                report_problems(&own.problems, has_same_settings, report);
            }
        }
        if let Some(Mode::Leader | Mode::Follower | Mode::Observer) = report.mode {
            let what = "this server is an ensemble member, but its configuration lists no ensemble, so it \
                        would restart as a standalone server";
            report.add_blocker(what, "restore its server.N lines");
        }
        return;
    };
    let is_voter = ensemble.members.is_voter(ensemble.id);
    if !is_voter && !report.runs_oxkeeper {
        return;
    }
    let listed = KnownHosts::read(ensemble).resolve(&ensemble.members);
    let mut others = Ensemble::new(&listed, Some(ensemble.id), address, tls, token).query_states();
    if report.runs_oxkeeper
        && let Some(own) = others.iter().find(|member| member.id == ensemble.id)
    {
        report_problems(own.problems(), has_same_settings, report);
    }
    if !is_voter {
        return;
    }
    let is_down = |member: &Member| matches!(member.state, MemberState::Down(_));
    let has_no_quorum = others
        .iter()
        .any(|member| member.id == ensemble.id && is_down(member));
    others.retain(|member| member.is_voter && member.id != ensemble.id);
    let select =
        |predicate: fn(&Member) -> bool| others.iter().filter(move |member| predicate(member));
    let ids = |predicate| BTreeSet::from_iter(select(predicate).map(|member| member.id));
    let describe = |predicate| {
        let states =
            select(predicate).map(|member| format!("{} ({})", member.name(), member.status));
        Vec::from_iter(states).join(", ")
    };
    let outcome = predict(
        &listed,
        ensemble.id,
        &ids(Member::is_serving),
        &ids(is_down),
    );
    report.is_quorum_unknown = outcome == Outcome::Unknown;
    match outcome {
        Outcome::Kept => {}
        Outcome::TooFewVoters => report.add_warning(
            "the other voters are too few for a quorum, so the ensemble does not serve while this member restarts",
            "restart it when the clients can tolerate a short outage",
        ),
        Outcome::Unknown => report.add_warning(
            format!(
                "it is unknown whether the ensemble keeps its quorum while this member restarts, because \
                 these voters may not be serving: {}",
                describe(|member| !member.is_serving())
            ),
            "before the restart, check with 'oxkeeper status' on their hosts that they are serving",
        ),
        Outcome::Lost if has_no_quorum => report.add_warning(
            format!("the ensemble has no quorum, because these voters are not serving: {}", describe(is_down)),
            BRING_BACK,
        ),
        Outcome::Lost => {
            let what = format!(
                "restarting this member would cost the quorum, because these voters are not serving: {}",
                describe(is_down)
            );
            report.add_blocker(what, BRING_BACK);
        }
    }
}

/// Reports the problems that the server's status lists.
fn report_problems(problems: &[Problem], has_same_settings: bool, report: &mut Report) {
    for problem in problems {
        let what = format!("the running server reports: {problem}");
        let remedy = "run 'oxkeeper doctor check zoo.cfg', and follow its steps before a restart";
        let blocks_restart = match problem {
            Problem::LostFile { .. } => true,
            Problem::Restart { .. } => has_same_settings,
            _ => false,
        };
        if blocks_restart {
            report.add_blocker(what, remedy);
        } else {
            report.add_warning(what, remedy);
        }
    }
}

/// Returns this member's client address, and its TLS settings if it has no plaintext port.
fn locate_client_port(
    path: &Path,
    config: &Config,
) -> (Option<Endpoint>, Option<ox_tls::TlsClient>) {
    if let Some(listen) = &config.client {
        let host = listen.address.as_deref().unwrap_or("localhost");
        return (Some(Endpoint::new(host, listen.port)), None);
    }
    match ServerTarget::from_config(&path.to_string_lossy(), &ClientOptions::default()) {
        Ok(target) => (
            target
                .servers
                .hosts
                .first()
                .and_then(|host| Endpoint::parse(host)),
            target.words.tls,
        ),
        Err(_) => (None, None),
    }
}

/// Predicts the outcome of restarting `own`, from the other voters whose state is known.
fn predict(
    config: &EnsembleConfig,
    own: ServerId,
    serving: &BTreeSet<ServerId>,
    down: &BTreeSet<ServerId>,
) -> Outcome {
    let others = BTreeSet::from_iter(config.voters().filter(|voter| *voter != own));
    if contains_quorum(config, serving) {
        Outcome::Kept
    } else if !contains_quorum(config, &others) {
        Outcome::TooFewVoters
    } else if contains_quorum(config, &(&others - down)) {
        Outcome::Unknown
    } else {
        Outcome::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_that_are_known_to_be_down_cost_the_quorum() {
        let groups = "group.1=1:2:3\nweight.1=1\nweight.2=5\nweight.3=1";
        for (voters, more, serving, down, expected) in [
            (3, "", &[2, 3][..], &[][..], Outcome::Kept),
            (3, "", &[2], &[3], Outcome::Lost),
            (3, "", &[2], &[], Outcome::Unknown),
            (3, "", &[], &[3], Outcome::Lost),
            (2, "", &[2], &[], Outcome::TooFewVoters),
            (4, "", &[2, 3], &[4], Outcome::Lost),
            (5, "", &[2, 3, 4], &[5], Outcome::Kept),
            (5, "", &[2, 3], &[5], Outcome::Unknown),
            (5, "", &[2, 3], &[4, 5], Outcome::Lost),
            (3, groups, &[2], &[3], Outcome::Kept),
        ] {
            let lines =
                String::from_iter((1..=voters).map(|id| format!("server.{id}=zk{id}:1:2\n")));
            let config = EnsembleConfig::parse(&(lines + more)).unwrap();
            let ids = |ids: &[i64]| BTreeSet::from_iter(ids.iter().copied().map(ServerId));
            let outcome = predict(&config, ServerId(1), &ids(serving), &ids(down));
            assert_eq!(outcome, expected, "{voters} {serving:?} {down:?}");
        }
    }
}
