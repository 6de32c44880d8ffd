//! `oxkeeper cluster`: inspects and changes a running ensemble through any one member.

mod client_details;
mod events;
pub mod four_letter_word;
pub mod lost_files;
mod membership;
mod path_users;
mod status;
pub mod survey;
pub mod tables;
pub mod target;
mod throttle;
mod timeline;

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::ExitCode;

use ox_admin::cluster::{
    Command, EventQuery, Health, KilledSession, LockQueue, NewLeader, SessionList, Timeline,
    TopReport,
};
use ox_command::output::{self, format_json, ignore_broken_pipe};
use ox_command::session::block_on;
use ox_command::text::escape_message;
use ox_proto::{SessionId, path};
use ox_toolkit::client_ids::{parse_client_address, parse_session_id};
use ox_txnlog::CallerError;

use membership::{AddMemberArgs, RemoveMemberArgs};
use target::{Target, TargetArgs};
use throttle::ThrottleArgs;

pub use events::{fetch_refusals, fetch_session_clients};
pub use path_users::describe_path_users;
pub use status::collect_status;

/// The exit code if the ensemble is degraded, or if part of the result is missing.
const EXIT_DEGRADED: u8 = 3;

/// The exit code if the ensemble has no quorum.
const EXIT_UNAVAILABLE: u8 = 4;

#[derive(clap::Subcommand)]
pub enum ClusterCommand {
    /// Show the role, health, lag and load of every member
    ///
    /// Also works without a quorum and with Apache ZooKeeper. Without the member's token or a
    /// superuser, shows only what ACLs and the four-letter word whitelist allow. Exits with 0 if the
    /// ensemble is healthy, 3 if it is degraded or its health is unknown, 4 if it has no quorum, and 1
    /// if no member responded.
    Status(TargetArgs),
    /// List the sessions, with their clients' addresses, users and numbers of watches
    Sessions {
        #[command(flatten)]
        target: TargetArgs,
        /// List only sessions whose ID, client address or user contains TEXT, or whose ID or address it is
        #[arg(long, value_name = "TEXT", allow_negative_numbers = true)]
        filter: Option<String>,
        /// The maximum number of sessions to list, up to 50000
        #[arg(long, value_name = "COUNT", default_value_t = 1000)]
        limit: usize,
    },
    /// Show a timeline of elections, expiries and refusals, or why a session ended
    ///
    /// Also shows pauses, slow syncs, alarms, synchronizations and reconfigurations. Ordinary sessions
    /// are shown only with --session or --client. A restart deletes a member's events about sessions
    /// and clients.
    Events {
        #[command(flatten)]
        target: TargetArgs,
        /// Show the events, znodes, watches and recent requests of this session, and the cause of its end
        #[arg(long, value_name = "ID", value_parser = parse_session_id, allow_negative_numbers = true)]
        session: Option<SessionId>,
        /// Show the same for the clients at this IP address, which may include a port
        #[arg(long, value_name = "ADDRESS", value_parser = parse_client_address)]
        client: Option<SocketAddr>,
        /// Show only events since this time, or within this duration, such as 1h
        #[arg(long, value_name = "TIME|DURATION", value_parser = ox_toolkit::time::parse_since)]
        since: Option<i64>,
    },
    /// Show the busiest clients, hosts, users, paths and subtrees, and the largest subtrees
    Top(TargetArgs),
    /// Show the holders of a lock or semaphore, and the waiters in order
    Locks {
        #[command(flatten)]
        target: TargetArgs,
        /// The path that the application passes to its lock or semaphore, or an ephemeral znode
        #[arg(value_parser = parse_path)]
        path: String,
        /// The maximum number of contenders to list, up to 50000
        #[arg(long, value_name = "COUNT", default_value_t = 1000)]
        limit: usize,
    },
    /// Close a session, which deletes its ephemeral znodes and releases its locks
    KillSession {
        #[command(flatten)]
        target: TargetArgs,
        /// The session ID, such as 0x1000059a0f50000, or the same in decimal
        #[arg(allow_negative_numbers = true, value_parser = parse_session_id)]
        session: SessionId,
    },
    /// Make another member the leader
    TransferLeader {
        #[command(flatten)]
        target: TargetArgs,
        /// The server ID of the new leader (default: a follower that the leader chooses)
        #[arg(long, value_name = "ID")]
        to: Option<i64>,
    },
    /// Limit the request rate of a subtree, user or address range on all members, for a time
    ///
    /// The rule is kept in memory, so a member loses it when it restarts. Repeating the command replaces
    /// the rule for the same TARGET. Exits with 3 if a member has not applied the change.
    Throttle(ThrottleArgs),
    /// Add a server as an observer, wait until it has caught up, and make it a voter
    ///
    /// Prints the settings that the new host needs. The server stays an observer if LINE says so. Refuses
    /// a voter unless the voters that serve now would be a quorum without it. If the command is
    /// interrupted, run it again to continue.
    AddMember(AddMemberArgs),
    /// Remove a running or dead member, unless that would cost the quorum
    RemoveMember(RemoveMemberArgs),
}

/// What a command prints, and its exit code.
struct Outcome {
    text: String,
    json: String,
    /// Messages about what is missing from the result.
    warnings: Vec<String>,
    code: u8,
}

impl Outcome {
    fn new(text: String, json: String, missing: &[String]) -> Self {
        let warn = |reason| format!("the result is incomplete: {reason}");
        Self {
            text,
            json,
            warnings: missing.iter().map(warn).collect(),
            code: if missing.is_empty() { 0 } else { EXIT_DEGRADED },
        }
    }
}

pub fn run(command: &ClusterCommand) -> ExitCode {
    let (ClusterCommand::Status(arguments)
    | ClusterCommand::Top(arguments)
    | ClusterCommand::AddMember(AddMemberArgs {
        member: arguments, ..
    })
    | ClusterCommand::RemoveMember(RemoveMemberArgs {
        member: arguments, ..
    })
    | ClusterCommand::Throttle(ThrottleArgs {
        member: arguments, ..
    })
    | ClusterCommand::Sessions {
        target: arguments, ..
    }
    | ClusterCommand::Events {
        target: arguments, ..
    }
    | ClusterCommand::Locks {
        target: arguments, ..
    }
    | ClusterCommand::KillSession {
        target: arguments, ..
    }
    | ClusterCommand::TransferLeader {
        target: arguments, ..
    }) = command;
    output::run(|out| {
        let target = Target::resolve(arguments)?;
        let outcome = match command {
            ClusterCommand::Status(_) => show_status(&target)?,
            ClusterCommand::AddMember(arguments) => membership::add(arguments, &target)?,
            ClusterCommand::RemoveMember(arguments) => membership::remove(arguments, &target)?,
            _ => block_on(execute(command, target))??,
        };
        let written = if arguments.json {
            writeln!(out, "{}", outcome.json)
        } else {
            write!(out, "{}", outcome.text)
        };
        ignore_broken_pipe(written.and_then(|()| out.flush()))?;
        output::print_warnings(&outcome.warnings);
        Ok(ExitCode::from(outcome.code))
    })
}

fn show_status(target: &Target) -> Result<Outcome, CallerError> {
    let (status, warnings) = collect_status(target)?;
    Ok(Outcome {
        text: tables::format_status(&status),
        json: format_json(&status),
        warnings,
        code: match status.health {
            Health::Healthy => 0,
            Health::Degraded | Health::Unknown => EXIT_DEGRADED,
            Health::Unavailable => EXIT_UNAVAILABLE,
        },
    })
}

async fn execute(command: &ClusterCommand, target: Target) -> Result<Outcome, CallerError> {
    target.reject_apache().await?;
    Ok(match command {
        ClusterCommand::Status(_)
        | ClusterCommand::AddMember(_)
        | ClusterCommand::RemoveMember(_) => unreachable!("the survey runs outside a runtime"),
        ClusterCommand::Sessions { filter, limit, .. } => {
            let (filter, limit) = (filter.clone().unwrap_or_default(), *limit);
            let list: SessionList = target.execute(&Command::Sessions { filter, limit }).await?;
            let text = tables::format_sessions(&list);
            Outcome::new(text, format_json(&list), &list.missing)
        }
        ClusterCommand::Events {
            session,
            client,
            since,
            ..
        } => {
            let query = EventQuery {
                session: session.map(|id| id.0),
                client: *client,
                since_ms: *since,
            };
            let timeline: Timeline = events::query_record(&target, &Command::Events(query)).await?;
            Outcome::new(
                timeline::format_timeline(&timeline, &query),
                format_json(&timeline),
                &timeline.missing,
            )
        }
        ClusterCommand::Top(_) => {
            let top: TopReport = target.execute(&Command::Top).await?;
            Outcome::new(tables::format_top(&top), format_json(&top), &top.missing)
        }
        ClusterCommand::Locks { path, limit, .. } => {
            let (path, limit) = (path.clone(), *limit);
            let queue: LockQueue = target.execute(&Command::Locks { path, limit }).await?;
            let text = tables::format_locks(&queue);
            Outcome::new(text, format_json(&queue), &queue.missing)
        }
        ClusterCommand::KillSession { session, .. } => {
            let command = Command::KillSession { session: session.0 };
            let killed: KilledSession = target.execute(&command).await?;
            let client = killed.address.as_deref().map(escape_message);
            let client = client.map_or(String::new(), |address| format!(" of client {address}"));
            let text = format!("Closed session {session}{client}.\n");
            Outcome::new(text, format_json(&killed), &[])
        }
        ClusterCommand::TransferLeader { to, .. } => {
            let new: NewLeader = target.execute(&Command::TransferLeader { to: *to }).await?;
            let text = match (new.previous_leader, new.leader) {
                (from, to) if from == to => format!("Member {to} is the leader.\n"),
                (from, to) => {
                    format!("Transferred leadership from member {from} to member {to}.\n")
                }
            };
            Outcome::new(text, format_json(&new), &[])
        }
        ClusterCommand::Throttle(arguments) => throttle::run(arguments, &target).await?,
    })
}

fn parse_path(text: &str) -> Result<String, &'static str> {
    let valid = path::is_valid(text).then(|| text.to_owned());
    valid.ok_or("expected an absolute znode path without a trailing slash")
}
