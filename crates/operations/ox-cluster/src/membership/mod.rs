//! `oxkeeper cluster add-member` and `remove-member`.
//!
//! Invariant: each step is checked against a fresh survey, and applies only to the configuration that
//! the previous step has returned. The ensemble is safe between any two steps.

mod checks;

use std::io::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ox_admin::cluster::{ClusterStatus, Command, Membership};
use ox_command::duration::parse_duration;
use ox_command::output::format_json;
use ox_command::session::block_on;
use ox_command::text::escape_message;
use ox_proto::{EnsembleConfig, MemberRole, ServerId};
use ox_txnlog::CallerError;
use ox_zab::failures_tolerated;
use serde_json::json;

use crate::status::collect_status;
use crate::target::{Target, TargetArgs};
use crate::{EXIT_DEGRADED, Outcome};
use checks::{
    NewMember, check_client_ports, check_new_voter, check_removal, describe_wait, list_ids,
    serving_members,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long the members may take to serve again after a change.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub struct AddMemberArgs {
    #[command(flatten)]
    pub(super) member: TargetArgs,
    /// The new server's line, in quotes, such as 'server.4=zk4:2888:3888;2181'
    #[arg(value_parser = NewMember::parse)]
    line: NewMember,
    /// How long to wait for the new server to catch up
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = parse_duration)]
    timeout: Duration,
}

#[derive(clap::Args)]
pub struct RemoveMemberArgs {
    #[command(flatten)]
    pub(super) member: TargetArgs,
    /// The server ID of the member to remove
    id: i64,
}

pub(super) fn add(arguments: &AddMemberArgs, target: &Target) -> Result<Outcome, CallerError> {
    let new = &arguments.line;
    let (id, role) = (new.id.0, new.line.role);
    let submit = |role, config: Option<&EnsembleConfig>| {
        let (line, version) = (new.line_as(role), config.map(version_of));
        execute(target, &Command::AddMember { line, version })
    };
    let progress = Progress {
        is_json: arguments.member.json,
    };
    block_on(target.reject_apache())??;
    let mut config = submit(role, None)?;
    let current_role = new.current_role(&config)?;
    let (mut status, _) = collect_status(target)?;
    if current_role != Some(role) {
        check_client_ports(&config, &status, target.endpoint())?;
        if role == MemberRole::Participant {
            check_new_voter(&config, &status, new)?;
        }
        if current_role.is_none() {
            config = submit(MemberRole::Observer, Some(&config))?;
        }
        progress.print(&describe_new_host(&config, new.id));
        status = wait_until_caught_up(target, &config, arguments, progress)?;
        if role == MemberRole::Participant {
            check_new_voter(&config, &status, new)?;
            config = submit(role, Some(&config))?;
        }
    }
    let noun = match role {
        MemberRole::Participant => "a voter",
        MemberRole::Observer => "an observer",
    };
    let result = if current_role == Some(role) {
        format!("Member {id} is already {noun}.")
    } else {
        format!(
            "Member {id} is {noun}. Add it to the clients' connect strings, and to Prometheus's targets."
        )
    };
    Ok(report(target, &config, &status, new.id, &result))
}

pub(super) fn remove(
    arguments: &RemoveMemberArgs,
    target: &Target,
) -> Result<Outcome, CallerError> {
    let id = arguments.id;
    let submit = |version| execute(target, &Command::RemoveMember { id, version });
    block_on(target.reject_apache())??;
    let before = submit(None)?;
    let (status, _) = collect_status(target)?;
    check_removal(&before, &status, ServerId(id))?;
    let config = submit(Some(version_of(&before)))?;
    let addresses = &before.members[&ServerId(id)].addresses;
    let host = addresses.first().map_or("", |address| &address.host);
    let result = format!(
        "Removed member {id}. Remove it from the clients' connect strings, and from Prometheus's targets.\n\
         On {host}, stop the server, disable its service, and move its dataDir away. Removed servers that \
         restart with their old configuration can form a second quorum."
    );
    Ok(report(target, &config, &status, ServerId(id), &result))
}

fn version_of(config: &EnsembleConfig) -> u64 {
    config.version.cast_unsigned()
}

fn execute(target: &Target, command: &Command) -> Result<EnsembleConfig, CallerError> {
    let membership: Membership = block_on(target.execute(command))??;
    Ok(EnsembleConfig::parse(&membership.config)?)
}

/// Prints the steps of a command as they happen. With `--json`, standard output has only the result.
#[derive(Clone, Copy)]
struct Progress {
    is_json: bool,
}

impl Progress {
    fn print(self, text: &str) {
        // A closed pipe must not interrupt the change.
        let _ = if self.is_json {
            writeln!(std::io::stderr(), "{}", escape_message(text))
        } else {
            writeln!(std::io::stdout(), "{}", escape_message(text))
        };
    }
}

fn server_lines(config: &EnsembleConfig) -> Vec<String> {
    let members = config.members.iter();
    Vec::from_iter(members.map(|(id, line)| format!("server.{}={line}", id.0)))
}

fn describe_new_host(config: &EnsembleConfig, ServerId(id): ServerId) -> String {
    format!(
        "Member {id} has been added as an observer. On its host, write {id} to the file myid in an empty \
         dataDir.\nGive it the other members' zoo.cfg, with these lines in place of dynamicConfigFile, and \
         start it:\n\n{}\n",
        server_lines(config).join("\n")
    )
}

/// Returns the first status in which the new member has caught up.
fn wait_until_caught_up(
    target: &Target,
    config: &EnsembleConfig,
    arguments: &AddMemberArgs,
    progress: Progress,
) -> Result<ClusterStatus, String> {
    let id = arguments.line.id;
    let started = Instant::now();
    let mut printed = String::new();
    loop {
        let reason = match collect_status(target) {
            Ok((status, _))
                if status
                    .parsed_config()
                    .is_some_and(|seen| seen.version > config.version) =>
            {
                return Err(
                    "another change has been made meanwhile; run the command again".to_owned(),
                );
            }
            Ok((status, _)) => match describe_wait(&status, id) {
                Some(reason) => reason,
                None => return Ok(status),
            },
            Err(error) => error,
        };
        if started.elapsed() >= arguments.timeout {
            return Err(format!(
                "timed out waiting for member {}: {reason}. It remains an observer, which does not affect \
                 the quorum. Run the command again to continue, or remove-member to undo it",
                id.0
            ));
        }
        if reason != printed {
            progress.print(&format!("Waiting for member {}: {reason}", id.0));
            printed = reason;
        }
        sleep(POLL_INTERVAL);
    }
}

/// Describes the ensemble once the members that served `before` the change serve again.
fn report(
    target: &Target,
    config: &EnsembleConfig,
    before: &ClusterStatus,
    ServerId(id): ServerId,
    result: &str,
) -> Outcome {
    let expected = failures_tolerated(config, &serving_members(before));
    let started = Instant::now();
    let tolerated = loop {
        let status = collect_status(target).ok().map(|(status, _)| status);
        let tolerated = status.and_then(|status| {
            let is_current = status.parsed_config()?.version >= config.version;
            status.failures_tolerated.filter(|_| is_current)
        });
        if tolerated >= expected || started.elapsed() >= SETTLE_TIMEOUT {
            break tolerated;
        }
        sleep(POLL_INTERVAL);
    };
    let outlook = match tolerated {
        Some(0) => "The quorum is lost if one more voter fails".to_owned(),
        Some(1) => "The ensemble tolerates 1 failure".to_owned(),
        Some(count) => format!("The ensemble tolerates {count} failures"),
        None => "No quorum is known to be serving; check 'oxkeeper cluster status'".to_owned(),
    };
    let voters = list_ids(config.voters());
    Outcome {
        text: format!("{}\nVoters: {voters}. {outlook}.\n", escape_message(result)),
        json: format_json(&json!({
            "member": id,
            "role": config.members.get(&ServerId(id)).map(|line| line.role.to_string()),
            "server_lines": server_lines(config),
            "version": format!("{:x}", config.version),
            "failures_tolerated": tolerated,
        })),
        warnings: Vec::new(),
        code: if tolerated.is_some() {
            0
        } else {
            EXIT_DEGRADED
        },
    }
}
