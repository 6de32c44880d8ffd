//! `cons`, and the connection lines of `stat`.
//!
//! Source: `ServerCnxn.dumpConnectionInfo`; operations.md 3.3 and 3.4.

use std::net::SocketAddr;

use ox_metrics::{ConnectionStats, java_text};
use ox_proto::{OpCode, SessionId, Zxid};

/// The current state of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionReport {
    /// The client's address.
    pub peer: SocketAddr,
    /// Whether the client connected to the TLS port.
    pub is_secure: bool,
    /// The connection time, in milliseconds since the Unix epoch.
    pub established_ms: i64,
    /// The socket's interest set, as the `cons` and `stat` commands show it: 1 for read, 4 for
    /// write, 0 for neither.
    pub interest: u8,
    /// The number of packets queued for sending.
    pub queued: usize,
    /// The session, once established.
    pub session: Option<SessionReport>,
    /// The packet and latency statistics.
    pub stats: ConnectionStats,
}

/// The session of a connection.
#[derive(Clone, Debug)]
pub struct SessionReport {
    /// The session ID.
    pub id: SessionId,
    /// The session timeout negotiated on this connection.
    pub timeout_ms: i32,
}

/// Formats the response to the `cons` command.
pub fn format_cons_response(connections: &[ConnectionReport]) -> String {
    let mut out = String::new();
    for connection in connections {
        append_packet_counts(&mut out, connection);
        if let Some(session) = &connection.session {
            append_session_details(&mut out, session, connection);
        }
        out += ")\n";
    }
    out + "\n"
}

/// Appends the line that describes a connection in the output of the `stat` command.
pub(super) fn append_connection_summary(out: &mut String, connection: &ConnectionReport) {
    append_packet_counts(out, connection);
    *out += ")\n";
}

fn append_packet_counts(out: &mut String, connection: &ConnectionReport) {
    let ConnectionReport {
        peer,
        interest,
        queued,
        stats,
        ..
    } = connection;
    let (peer, received, sent) = (java_text::format_address(*peer), stats.received, stats.sent);
    *out += &format!(" {peer}[{interest:x}](queued={queued},recved={received},sent={sent}");
}

fn append_session_details(
    out: &mut String,
    session: &SessionReport,
    connection: &ConnectionReport,
) {
    let SessionReport { id, timeout_ms } = session;
    let ConnectionReport {
        established_ms,
        stats,
        ..
    } = connection;
    let op = stats.last.map_or("NA", |last| opcode_abbreviation(last.op));
    *out += &format!(",sid={id},lop={op},est={established_ms},to={timeout_ms}");
    if let Some(cxid) = stats.last_cxid {
        *out += &format!(",lcxid={cxid:#x}");
    }
    // -1 means that no response has been sent yet.
    let zxid = stats.last.map_or(Zxid(-1), |last| last.zxid);
    let at = stats.last.map_or(0, |last| last.at_ms);
    let latency = stats.last.map_or(0, |last| last.latency_ms);
    let average = stats.average_latency_ms();
    let (min, max) = (stats.latency_min_ms, stats.latency_max_ms);
    *out += &format!(",lzxid={zxid},lresp={at},llat={latency}");
    *out += &format!(",minlat={min},avglat={average},maxlat={max}");
}

/// Returns the abbreviation that `cons` uses for an operation.
pub fn opcode_abbreviation(op: OpCode) -> &'static str {
    match op {
        OpCode::Ping => "PING",
        OpCode::CreateSession => "SESS",
        OpCode::CloseSession => "CLOS",
        OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => "CREA",
        OpCode::Delete | OpCode::DeleteContainer => "DELE",
        OpCode::SetData => "SETD",
        OpCode::SetAcl => "SETA",
        OpCode::Reconfig => "RECO",
        OpCode::Multi => "MULT",
        OpCode::MultiRead => "MLTR",
        OpCode::Check => "CHEC",
        OpCode::Exists => "EXIS",
        OpCode::GetData => "GETD",
        OpCode::GetAcl => "GETA",
        OpCode::GetChildren | OpCode::GetChildren2 => "GETC",
        OpCode::GetAllChildrenNumber => "GETACN",
        OpCode::GetEphemerals => "GETE",
        OpCode::SetWatches => "SETW",
        OpCode::SetWatches2 => "STW2",
        OpCode::AddWatch => "ADDW",
        OpCode::CheckWatches => "CHKW",
        OpCode::RemoveWatches => "REMW",
        OpCode::Sync => "SYNC",
        OpCode::WhoAmI => "HOMI",
        // These operations are never recorded in the statistics.
        OpCode::Auth | OpCode::Sasl | OpCode::Error | OpCode::Notification => "NA",
    }
}

#[cfg(test)]
mod tests {
    use ox_metrics::CompletedRequest;

    use super::*;

    fn completed_sync_request(cxid: i32, latency_ms: u64) -> CompletedRequest {
        CompletedRequest {
            op: OpCode::Sync,
            cxid,
            zxid: Zxid(0x37),
            at_ms: 9,
            latency_ms,
        }
    }

    #[track_caller]
    fn assert_cons_output(stats: ConnectionStats, expected: &str) {
        let session = SessionReport {
            id: SessionId(-1),
            timeout_ms: 4000,
        };
        let peer = "10.0.0.1:7".parse().unwrap();
        let report = ConnectionReport {
            peer,
            is_secure: false,
            established_ms: 5,
            interest: 5,
            queued: 2,
            session: Some(session),
            stats,
        };
        let session = "sid=0xffffffffffffffff";
        let start = format!(" /10.0.0.1:7[5](queued=2,recved=0,sent=0,{session},");
        assert_eq!(
            format_cons_response(&[report]),
            format!("{start}{expected})\n\n")
        );
    }

    #[test]
    fn cons_shows_defaults_before_first_response() {
        let tail = "lzxid=0xffffffffffffffff,lresp=0,llat=0,minlat=0,avglat=0,maxlat=0";
        assert_cons_output(
            ConnectionStats::default(),
            &format!("lop=NA,est=5,to=4000,{tail}"),
        );
    }

    #[test]
    fn cons_keeps_last_client_xid_and_truncates_average() {
        let mut stats = ConnectionStats::default();
        for request in [
            completed_sync_request(26, 4),
            completed_sync_request(-2, 1),
            completed_sync_request(-8, 3),
        ] {
            stats.record_completed(request);
        }
        let tail = "lzxid=0x37,lresp=9,llat=3,minlat=1,avglat=2,maxlat=4";
        assert_cons_output(
            stats.clone(),
            &format!("lop=SYNC,est=5,to=4000,lcxid=0x1a,{tail}"),
        );
        stats.reset();
        stats.record_completed(completed_sync_request(-2, 6));
        let tail = "lzxid=0x37,lresp=9,llat=6,minlat=6,avglat=6,maxlat=6";
        assert_cons_output(stats, &format!("lop=SYNC,est=5,to=4000,{tail}"));
    }
}
