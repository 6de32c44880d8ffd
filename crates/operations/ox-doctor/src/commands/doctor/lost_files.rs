//! Adds the damage that the offline checks have found in the files of running servers.
//!
//! The server's files alarm cannot see all of it, such as a changed byte.

use std::path::Path;

use ox_admin::cluster::{ClusterStatus, MemberStatus};
use ox_command::target::CheckTarget;
use ox_config::Config;
use ox_proto::Endpoint;
use ox_server::health::Problem;

use crate::Finding;
use crate::report::DiagnosticReport;

const UNKNOWN_SERVER_STEPS: &str = "1. Do not stop or restart the server yet: its memory may hold the \
    only copy of the tree.\n2. Run `oxkeeper doctor check zoo.cfg`, which asks the server, and prints how \
    to save its tree and in which order to restart.";

/// Treats the damage in a serving member's files like its files alarm, so that the advice to save the tree
/// comes first.
pub(super) fn add_damage(
    targets: &[CheckTarget],
    statuses: &mut [ClusterStatus],
    report: &mut DiagnosticReport,
) {
    for target in targets {
        match target {
            CheckTarget::Config(_, config) if report.damaged_in_use.contains(&config.data_dir) => {
                let mut members = statuses.iter_mut().flat_map(|status| &mut status.members);
                if let Some(own) = members.find(|member| is_member_of(member, config))
                    && own.is_serving()
                    && own.lost_file().is_none()
                {
                    let fault = describe_damage(&config.data_dir);
                    own.problems.push(Problem::LostFile { fault });
                }
            }
            // A directory does not name its server, so that cannot be asked.
            CheckTarget::Directory(dirs) if report.damaged_in_use.contains(&dirs.data_dir) => {
                let fault = describe_damage(&dirs.data_dir);
                let finding = Finding::new_running_without_files(&fault, UNKNOWN_SERVER_STEPS);
                report.findings.insert(0, finding.with_path(&dirs.data_dir));
            }
            _ => {}
        }
    }
}

fn is_member_of(member: &MemberStatus, config: &Config) -> bool {
    if let Some(ensemble) = &config.ensemble {
        return member.id == Some(ensemble.id.0);
    }
    let at = member.address.as_deref().and_then(Endpoint::parse);
    let ports = at.zip(config.client.as_ref());
    member.id.is_none() && ports.is_none_or(|(at, listen)| at.port == listen.port)
}

fn describe_damage(data_dir: &Path) -> String {
    format!("{} has missing or corrupt files", data_dir.display())
}
