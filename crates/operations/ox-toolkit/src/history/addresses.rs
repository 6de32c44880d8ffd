//! Maps sessions to client addresses using audit or server logs, since the transaction log has no
//! addresses.
//!
//! A line is used if it contains both a session and an address: `session=0x1..` and `ip=..` in an
//! audit log, or `session 0x1.. .. client /1.2.3.4:5` in a server log. Source: operations.md 9.2.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;

use ox_command::server_log::ServerLogReader;
use ox_proto::SessionId;
use ox_txnlog::{IoContext, IoFailure};

use crate::client_ids::{parse_client_address, parse_session_id};

/// Marks, in lower case, the messages about a client that has named a session without proving that it
/// owns it.
const REFUSALS: [&str; 4] = [
    "invalid session",
    "incorrect password",
    "refusing session",
    "rejecting a connection",
];

/// The most recent client address of each session.
#[derive(Debug, Default)]
pub struct SessionAddresses(HashMap<SessionId, IpAddr>);

impl SessionAddresses {
    /// Reads a server log or audit log and records the client address of each session that it
    /// mentions.
    pub fn read(&mut self, path: &Path) -> Result<(), IoFailure> {
        let mut log = ServerLogReader::open(path).io_context("open", path)?;
        while let Some(line) = log.read_line().io_context("read", path)? {
            self.read_line(&line);
        }
        Ok(())
    }

    fn read_line(&mut self, line: &str) {
        let Some((session, address)) = find_session_address(line) else {
            return;
        };
        let line = line.to_ascii_lowercase();
        if !REFUSALS.iter().any(|text| line.contains(text)) {
            self.insert(session, address);
        }
    }

    pub fn insert(&mut self, session: SessionId, address: IpAddr) {
        self.0.insert(session, address);
    }

    pub fn address_of(&self, session: SessionId) -> Option<IpAddr> {
        self.0.get(&session).copied()
    }
}

fn find_session_address(line: &str) -> Option<(SessionId, IpAddr)> {
    if let Some((first, fields)) = line.split_once('\t') {
        // Match complete fields only, because a user name can imitate one.
        let (_, id) = first.rsplit_once("session=")?;
        let address = fields
            .split('\t')
            .find_map(|field| field.strip_prefix("ip="))?;
        return Some((parse_session_id(id).ok()?, parse(address)?));
    }
    let (mut id, mut address) = (None, None);
    let mut before = "";
    // Text that a client has chosen follows the session and the address, so the first match counts.
    let words =
        line.split(|character: char| character.is_whitespace() || "=,\"".contains(character));
    for word in words.filter(|word| !matches!(*word, "" | ":")) {
        match before {
            "session" | "Session" if word.starts_with("0x") => {
                id = id.or(parse_session_id(word).ok())
            }
            "ip" | "client" | "address" => address = address.or(parse(word)),
            _ => {}
        }
        before = word;
    }
    Some((id?, address?))
}

fn parse(word: &str) -> Option<IpAddr> {
    Some(parse_client_address(word).ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut encoder, bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn addresses_are_parsed_from_every_log_format() {
        let found = |line: &str| {
            find_session_address(line).map(|(id, address)| (id.0, address.to_string()))
        };
        let expected = |address: &str| Some((0x10, address.to_owned()));
        assert_eq!(
            found("session=0x10\tuser=bob,10.0.0.9\tip=10.0.0.7\toperation=create\tznode=/a"),
            expected("10.0.0.7")
        );
        assert_eq!(
            found(
                "INFO a.B: session=0x10\tuser=ip=6.6.6.6,x ip=6.6.6.6\tip=10.0.0.7\tresult=success"
            ),
            expected("10.0.0.7")
        );
        assert_eq!(
            found("Established session 0x10 with negotiated timeout 30000 for client /10.0.0.7:99"),
            expected("10.0.0.7")
        );
        assert_eq!(
            found("DEBUG session established client=[::1]:99 session=0x10 timeout_ms=1"),
            expected("::1")
        );
        assert_eq!(found("session=0x10\toperation=create"), None);
        assert_eq!(found("ip=10.0.0.7"), None);
        for line in [
            "it probably closed the socket: address = /10.0.0.7:99, session = 0x10",
            r#"{"message":"session established","client":"10.0.0.7:99","session":"0x10"}"#,
            "session closed by its client client=10.0.0.7:99 session=0x10 user=digest:a,session=0x11",
        ] {
            assert_eq!(found(line), expected("10.0.0.7"), "{line}");
        }
    }

    #[test]
    fn compressed_log_names_a_session_that_was_logged_at_its_first_write() {
        const MESSAGE: &str = "session established earlier, and now writes";
        for line in [
            format!("INFO  [a:b@1] - {MESSAGE} client=10.0.0.7:99 session=0x10 timeout_ms=1"),
            format!(
                r#"{{"message":"{MESSAGE}","fields":{{"client":"10.0.0.7:99","session":"0x10"}}}}"#
            ),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, gzip(line.as_bytes())).unwrap();
            let mut addresses = SessionAddresses::default();
            addresses.read(file.path()).unwrap();
            let expected = Some(IpAddr::from([10, 0, 0, 7]));
            assert_eq!(addresses.address_of(SessionId(0x10)), expected, "{line}");
        }
    }

    #[test]
    fn refused_client_is_not_taken_for_the_owner() {
        let mut addresses = SessionAddresses::default();
        for line in [
            "Invalid session 0x10 for client /10.0.0.8:9, probably expired",
            "refusing session request: incorrect session password client=10.0.0.8:9 session=0x10",
            "rejecting a connection for an expired session client=10.0.0.8:9 session=0x10",
        ] {
            addresses.read_line(line);
            assert_eq!(addresses.address_of(SessionId(0x10)), None, "{line}");
        }
    }
}
