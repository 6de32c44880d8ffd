//! The ensemble behind an application: its settings, faults and session checks.

use std::collections::BTreeSet;

use compat_tests::ensemble::{DIGEST_INTERVAL, Ensemble, EnsembleBuilder, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{self, Client, new_session_request, op, set_data_body};

/// The session timeout for all applications, which determines how soon a dead process is detected.
/// It is long enough for three JVMs to start.
pub(crate) const SESSION_TIMEOUT_MS: &str = "15000";

/// Session IDs as printed by four-letter words.
pub(crate) type SessionIds = BTreeSet<String>;

pub(crate) fn ensemble_builder(kind: ServerKind) -> EnsembleBuilder {
    // Spark has no setting for its timeout.
    EnsembleBuilder::with_voters(&[kind; 3]).with_config("maxSessionTimeout", SESSION_TIMEOUT_MS)
}

/// Kills the leader with SIGKILL, without restarting it.
pub(crate) fn kill_leader(ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    ensemble.kill(ensemble.wait_for_leader());
    ensemble.wait_for_leader();
    Ok(())
}

/// Kills all servers with SIGKILL, and restarts them immediately.
pub(crate) fn kill_and_restart_all(ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    for sid in ensemble.active_members() {
        ensemble.kill(sid);
    }
    ensemble.start_all()
}

/// Returns the IDs of the sessions that own ephemeral znodes. Every application under test has at
/// least one such session.
pub(crate) fn ephemeral_owners(ensemble: &Ensemble) -> Result<SessionIds, String> {
    let dump = ensemble.send_four_letter_word(ensemble.wait_for_leader(), "dump");
    let pairs = dump.lines().zip(dump.lines().skip(1));
    let owners: SessionIds = pairs
        .filter(|(line, next)| line.starts_with("0x") && next.starts_with("\t/"))
        .map(|(line, _)| line.trim_end_matches(':').to_owned())
        .collect();
    if owners.is_empty() {
        Err(format!("no ephemeral znodes in {dump}"))
    } else {
        Ok(owners)
    }
}

pub(crate) fn check_sessions_connected(
    ensemble: &Ensemble,
    sessions: &SessionIds,
) -> Result<(), String> {
    // Apache's `cons` omits TLS clients, but `wchc` lists their watches.
    let query = |sid| ["cons", "wchc"].map(|word| ensemble.send_four_letter_word(sid, word));
    let clients: String = ensemble
        .active_members()
        .into_iter()
        .flat_map(query)
        .collect();
    match sessions.iter().find(|session| !clients.contains(*session)) {
        Some(session) => Err(format!("session {session} has no client")),
        None => Ok(()),
    }
}

/// Waits until the session that owns an ephemeral znode is connected, and returns the client's
/// address. The address changes when the client reconnects.
#[track_caller]
pub(crate) fn owner_address(ensemble: &Ensemble, path: &str) -> String {
    let (_, stat) = with_client(ensemble, |client| client.get(path)).expect("the znode exists");
    let session = format!("sid={:#x},", stat.ephemeral_owner);
    wait_for("the owner's connection", || {
        ensemble.active_members().into_iter().find_map(|sid| {
            let connections = ensemble.send_four_letter_word(sid, "cons");
            let line = connections.lines().find(|line| line.contains(&session))?;
            Some(line.split_once('[')?.0.to_owned())
        })
    })
}

/// Asserts that all servers report the same tree digest for a common, recent zxid.
///
/// Comparing digests needs no read permission and tolerates concurrent writes.
#[track_caller]
pub(crate) fn check_same_digest(ensemble: &Ensemble) {
    let zxid = with_client(ensemble, |client| {
        let path = client.create("/pass-a-digest", b"", 0);
        let set = set_data_body(&path, b"", -1);
        let mut zxids =
            std::iter::repeat_with(|| client.call_expecting_success(op::SET_DATA, &set).zxid);
        zxids
            .find(|zxid| zxid % DIGEST_INTERVAL == 0)
            .expect("the sequence is unbounded")
    });
    let digest = |sid| wait_for("a digest", || ensemble.recent_digests(sid).remove(&zxid));
    let digests: BTreeSet<i64> = ensemble.server_ids().into_iter().map(digest).collect();
    assert_eq!(digests.len(), 1, "digests at {zxid:#x}: {digests:?}");
}

/// Returns the data of a znode, if it exists.
pub(crate) fn read_znode_data(ensemble: &Ensemble, path: &str) -> Option<String> {
    let (data, _) = with_client(ensemble, |client| client.get(path))?;
    Some(String::from_utf8_lossy(&data.unwrap_or_default()).into_owned())
}

/// Returns the zxid of the transaction that created a znode, or `None` if the znode does not exist.
pub(crate) fn creation_zxid(ensemble: &Ensemble, path: &str) -> Option<i64> {
    with_client(ensemble, |client| client.get(path)).map(|(_, stat)| stat.czxid)
}

/// Runs a closure with an unauthenticated session on the leader, which never returns stale data.
pub(crate) fn with_client<T>(ensemble: &Ensemble, work: impl FnOnce(&mut Client) -> T) -> T {
    let request = new_session_request(30_000);
    let mut client = wait_for("a session", || {
        let address = ensemble.client_address(ensemble.wait_for_leader());
        Client::connect_with_request(address, &request, wire::WAIT_TIMEOUT).ok()
    });
    let result = work(&mut client);
    client.close();
    result
}
