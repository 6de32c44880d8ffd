//! `conf` and `dirs`: the configuration and disk usage.
//!
//! Source: operations.md 3.2 and 3.4.

use std::collections::BTreeSet;
use std::{fmt::Display, path::PathBuf, time::Duration};

use ox_proto::{EnsembleConfig, MemberRole, PeerAddress, ServerId};

/// The sizes of the snapshot and log directories, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct DirectorySizes {
    /// The size of the snapshot directory.
    pub data: u64,
    /// The size of the log directory; equal to `data` if the directories are the same.
    pub log: u64,
}

/// The effective configuration of a server.
#[derive(Clone, Debug)]
pub struct ConfReport {
    /// The plaintext client port.
    pub client_port: Option<u16>,
    /// The TLS client port.
    pub secure_client_port: Option<u16>,
    /// The path of the snapshot directory, including the `version-2` subdirectory.
    pub data_dir: PathBuf,
    /// The path of the transaction log directory, including the `version-2` subdirectory.
    pub data_log_dir: PathBuf,
    /// The sizes of both directories.
    pub sizes: DirectorySizes,
    /// The value of `tickTime`.
    pub tick: Duration,
    /// The connection limit per client address; 0 means unlimited.
    pub max_client_connections: usize,
    /// The minimum session timeout.
    pub min_session_timeout: Duration,
    /// The maximum session timeout.
    pub max_session_timeout: Duration,
    /// The listen backlog, if configured.
    pub backlog: Option<u32>,
    /// The quorum settings; `None` on a standalone server.
    pub member: Option<MemberReport>,
}

/// The quorum settings of an ensemble member.
#[derive(Clone, Debug)]
pub struct MemberReport {
    /// The server ID.
    pub id: ServerId,
    /// The time allowed for a learner to connect and synchronize, in ticks.
    pub init_limit: u32,
    /// The read timeout of a synchronized learner, in ticks.
    pub sync_limit: u32,
    /// The quorum and election addresses of this server.
    pub addresses: Vec<PeerAddress>,
    /// Whether this server is a participant or an observer.
    pub role: MemberRole,
    /// The ensemble membership; `None` in read-only mode.
    pub membership: Option<EnsembleConfig>,
}

/// Formats the response to the `conf` command.
pub fn format_conf_response(report: &ConfReport) -> String {
    const UNSET_VALUE: &dyn Display = &-1;
    let mut out = String::new();
    let mut line = |key: &str, value: &dyn Display| out += &format!("{key}={value}\n");
    line(
        "clientPort",
        report.client_port.as_ref().map_or(UNSET_VALUE, |port| port),
    );
    line(
        "secureClientPort",
        report
            .secure_client_port
            .as_ref()
            .map_or(UNSET_VALUE, |port| port),
    );
    line("dataDir", &report.data_dir.display());
    line("dataDirSize", &report.sizes.data);
    line("dataLogDir", &report.data_log_dir.display());
    line("dataLogSize", &report.sizes.log);
    line("tickTime", &report.tick.as_millis());
    line("maxClientCnxns", &report.max_client_connections);
    line("minSessionTimeout", &report.min_session_timeout.as_millis());
    line("maxSessionTimeout", &report.max_session_timeout.as_millis());
    line(
        "clientPortListenBacklog",
        report
            .backlog
            .as_ref()
            .map_or(UNSET_VALUE, |backlog| backlog),
    );
    match &report.member {
        None => line("serverId", &0),
        Some(member) => write_member_conf(member, &mut line),
    }
    if let Some(members) = report
        .member
        .as_ref()
        .and_then(|own| own.membership.as_ref())
    {
        out += &format!("membership: \n{members}");
    }
    out
}

fn write_member_conf(member: &MemberReport, write_line: &mut impl FnMut(&str, &dyn Display)) {
    write_line("serverId", &member.id.0);
    write_line("initLimit", &member.init_limit);
    write_line("syncLimit", &member.sync_limit);
    write_line("electionAlg", &3);
    let addresses = member.addresses.iter();
    write_line(
        "electionPort",
        &format_ports(addresses.clone().map(|address| address.election_port)),
    );
    write_line(
        "quorumPort",
        &format_ports(addresses.map(|address| address.quorum_port)),
    );
    // The ordinals of Apache ZooKeeper's `LearnerType`.
    let peer_type = match member.role {
        MemberRole::Participant => 0,
        MemberRole::Observer => 1,
    };
    write_line("peerType", &peer_type);
}

/// Formats a list of ports, omitting duplicates.
fn format_ports(ports: impl Iterator<Item = u16>) -> String {
    let ports: BTreeSet<u16> = ports.collect();
    let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
    ports.join("|")
}

/// Formats the response to the `dirs` command.
pub fn format_dirs_response(sizes: DirectorySizes) -> String {
    format!("datadir_size: {}\nlogdir_size: {}\n", sizes.data, sizes.log)
}
