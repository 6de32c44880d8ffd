//! Tells how to save the tree of a running server whose files are lost, and how to restart it.
//!
//! Invariant: no step stops a server before its tree is saved or is on another running member.

use std::path::Path;
use std::time::Duration;

use ox_admin::cluster::{ClusterStatus, MemberStatus, Role};
use ox_command::session::block_on;
use ox_command::text::escape_for_display;
use ox_txnlog::shell_quote;
use tokio::task::JoinSet;

use crate::target::Target;

/// The time limit for a status. It exceeds the 3 s for which a member waits for the others.
const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

/// A server exits if it cannot create its next log or epoch file.
const MKDIR_STEP: &str = "If `version-2` is missing from dataDir or dataLogDir, recreate it there at once as \
    the server's user, or the server will exit: `mkdir -p DIR/version-2`.";

/// Returns the status according to each target, or `None` if it is not a running Oxkeeper server or
/// reveals no status.
pub fn fetch_statuses(targets: Vec<Target>) -> Vec<Option<ClusterStatus>> {
    let mut statuses = vec![None; targets.len()];
    let fetched = block_on(async {
        let mut tasks = JoinSet::new();
        for (index, target) in targets.into_iter().enumerate() {
            tasks.spawn(async move { (index, fetch_status(target).await) });
        }
        tasks.join_all().await
    });
    for (index, status) in fetched.unwrap_or_default() {
        statuses[index] = status;
    }
    statuses
}

async fn fetch_status(target: Target) -> Option<ClusterStatus> {
    let mut status = target.fetch_status(STATUS_TIMEOUT).await?;
    if let Some(own) = own_member(&mut status) {
        own.address = Some(target.endpoint.to_string());
    }
    Some(status)
}

/// Returns the member that has reported the status.
pub fn own_member(status: &mut ClusterStatus) -> Option<&mut MemberStatus> {
    let id = status.reported_by;
    status.members.iter_mut().find(|member| member.id == id)
}

/// Returns numbered steps if a member has lost files. All text from a server is escaped.
pub fn describe_rescue(status: &ClusterStatus) -> Option<String> {
    let mut affected = Vec::from_iter(status.members.iter().filter(|it| it.lost_file().is_some()));
    affected.sort_by_key(|member| (member.role == Some(Role::Leader), member.voter));
    let last = *affected.last()?;
    let voters = status.members.iter().filter(|member| member.voter).count();
    let steps = if last.role == Some(Role::Standalone) || last.voter && voters == 1 {
        standalone_steps(last)
    } else {
        ensemble_steps(&affected, last)
    };
    let numbered = (1..).zip(steps).map(|(n, step)| format!("{n}. {step}"));
    Some(Vec::from_iter(numbered).join("\n"))
}

fn standalone_steps(server: &MemberStatus) -> Vec<String> {
    let my_id = server.id.map_or(String::new(), |id| {
        format!(" If `myid` is missing, write {id} to it.")
    });
    vec![
        format!(
            "Do not stop or restart the server: its memory may hold the only copy of the tree. \
             {MKDIR_STEP}{my_id} Stop its clients, because their later writes will be lost."
        ),
        "As the server's user or root, save the tree outside dataDir: `oxkeeper backup zoo.cfg FILE`.".to_owned(),
        "Only after the backup has been written, stop the server. Move `version-2` out of dataDir and \
         dataLogDir."
            .to_owned(),
        "Run `oxkeeper restore FILE --to DATADIR`. Start the server, and then its clients.".to_owned(),
    ]
}

fn ensemble_steps(affected: &[&MemberStatus], last: &MemberStatus) -> Vec<String> {
    let address = quote_address(last);
    let name = |member: &&MemberStatus| {
        let id = member.id.unwrap_or_default();
        match member.role {
            Some(Role::Leader) => format!("member {id} (the leader)"),
            _ => format!("member {id}"),
        }
    };
    let order = Vec::from_iter(affected.iter().map(name)).join(", then ");
    let which = match affected {
        [_] => format!("Repair {order}."),
        _ => format!("Repair one member at a time, in this order: {order}."),
    };
    vec![
        format!(
            "Do not stop or restart any member yet: memory may hold the only copy of the tree. \
             {MKDIR_STEP} Do that on every member. Then save the tree outside dataDir: `oxkeeper backup {address} FILE`. With quorum TLS or SASL, pass a \
             member's zoo.cfg instead of the address, after step 3 if its `myid` is missing."
        ),
        format!(
            "{which} Before you stop a voter, check that `oxkeeper cluster status {address}` reports \
             that the ensemble tolerates a failure."
        ),
        "If the member's `myid` is missing, recreate it as the server's user: \
         `mkdir -p DATADIR && echo ID > DATADIR/myid`."
            .to_owned(),
        "On the member's host, run `oxkeeper repair-from-peers zoo.cfg`, and restart the member. Wait \
         until it is serving again."
            .to_owned(),
        "Only if the ensemble loses its quorum and its data, restore the backup on all members."
            .to_owned(),
    ]
}

fn quote_address(member: &MemberStatus) -> String {
    let address = escape_for_display(member.address.as_deref().unwrap_or("HOST:PORT"));
    shell_quote(Path::new(&address.to_string()))
}

#[cfg(test)]
mod tests {
    use ox_server::health::Problem;

    use super::*;

    /// Returns the steps for members with these roles, of which those marked true have lost a file.
    fn describe(members: &[(Role, bool)]) -> Option<String> {
        let member = |(id, &(role, has_lost_file)): (i64, &(Role, bool))| MemberStatus {
            id: Some(id),
            address: Some("zk;\u{1b}[2J:2181".to_owned()),
            voter: role != Role::Observer,
            role: Some(role),
            problems: Vec::from_iter(has_lost_file.then(|| Problem::LostFile {
                fault: String::new(),
            })),
            ..MemberStatus::default()
        };
        describe_rescue(&ClusterStatus {
            members: (1..).zip(members).map(member).collect(),
            ..ClusterStatus::default()
        })
    }

    #[test]
    fn only_affected_members_are_restarted_and_the_leader_last() {
        use Role::{Follower, Leader, Observer};
        assert_eq!(describe(&[(Leader, false), (Follower, false)]), None);
        let members = [
            (Leader, true),
            (Follower, false),
            (Follower, true),
            (Observer, true),
        ];
        let steps = describe(&members).unwrap();
        let order = "member 4, then member 3, then member 1 (the leader).";
        assert!(steps.contains(order), "{steps}");
        assert!(!steps.contains("backup zk;") && !steps.contains('\u{1b}'));
    }

    #[test]
    fn only_voter_has_no_peer_to_repair_it() {
        let steps = describe(&[(Role::Leader, true), (Role::Observer, false)]).unwrap();
        assert!(steps.contains("oxkeeper restore") && !steps.contains("repair-from-peers"));
    }
}
