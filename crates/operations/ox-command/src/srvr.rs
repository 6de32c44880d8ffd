//! Parses the response to the `srvr` four-letter word, from Oxkeeper or Apache ZooKeeper.

use std::fmt;

use ox_proto::Zxid;

/// The role that a serving server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Leader,
    Follower,
    Observer,
    Standalone,
    ReadOnly,
}

impl Mode {
    /// Returns the name that `srvr` prints.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
        }
    }

    /// Returns whether a server in this mode accepts writes.
    pub fn is_writable(self) -> bool {
        self != Self::ReadOnly
    }

    fn parse(name: &str) -> Option<Self> {
        use Mode::{Follower, Leader, Observer, ReadOnly, Standalone};
        [Leader, Follower, Observer, Standalone, ReadOnly]
            .into_iter()
            .find(|mode| mode.as_str() == name)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A response to `srvr`. The default value stands for no response, or one from another program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SrvrResponse {
    /// The version without the build date, such as `3.9.3-c26634f3` or `3.10.0-oxkeeper-0.6.0`.
    pub version: Option<String>,
    pub mode: Option<Mode>,
    /// The last applied zxid.
    pub zxid: Option<Zxid>,
    /// The number of znodes, in which the root is counted twice.
    pub node_count: Option<usize>,
    /// The number of connections, including the one that sent `srvr`.
    pub connections: Option<u64>,
    /// Whether the server said that it is not serving requests. It then reports nothing else.
    pub is_not_serving: bool,
}

impl SrvrResponse {
    /// Parses a response. Missing and malformed fields are `None`.
    pub fn parse(text: &str) -> Self {
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
        let version = text
            .strip_prefix("Zookeeper version: ")
            .and_then(|rest| rest.split([',', '\r', '\n']).next());
        let zxid = field("Zxid: 0x").and_then(|digits| u64::from_str_radix(digits, 16).ok());
        Self {
            version: version.map(str::to_owned),
            mode: field("Mode: ").and_then(Mode::parse),
            zxid: zxid.map(|zxid| Zxid(zxid.cast_signed())),
            node_count: field("Node count: ").and_then(|count| count.parse().ok()),
            connections: field("Connections: ").and_then(|count| count.parse().ok()),
            is_not_serving: field("This ZooKeeper instance is not currently serving").is_some(),
        }
    }

    /// Returns whether the server accepts writes: it is standalone, or it has a leader.
    pub fn is_writable(&self) -> bool {
        self.mode.is_some_and(Mode::is_writable)
    }

    /// Returns whether the server itself reports that it has no leader.
    pub fn is_leaderless(&self) -> bool {
        self.is_not_serving || self.mode == Some(Mode::ReadOnly)
    }

    pub fn is_standalone(&self) -> bool {
        self.mode == Some(Mode::Standalone)
    }

    /// Returns whether the server is known to be Oxkeeper. One that is not serving reports no
    /// version, so both this and [`Self::is_apache`] are false for it.
    pub fn is_oxkeeper(&self) -> bool {
        self.version.as_deref().is_some_and(is_oxkeeper_version)
    }

    /// Returns whether the server reports a version that is not Oxkeeper's.
    pub fn is_apache(&self) -> bool {
        self.version.is_some() && !self.is_oxkeeper()
    }
}

/// Returns whether a version that a server has reported is Oxkeeper's.
pub fn is_oxkeeper_version(version: &str) -> bool {
    version.contains("oxkeeper")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_a_follower_are_parsed() {
        let response = SrvrResponse::parse(
            "Zookeeper version: 3.9.3-c26634f3, built on 2024-10-17 23:21 UTC\n\
             Connections: 2\nZxid: 0x8000000100000009\nMode: follower\nNode count: 5\n",
        );
        let expected = SrvrResponse {
            version: Some("3.9.3-c26634f3".to_owned()),
            mode: Some(Mode::Follower),
            zxid: Some(Zxid(i64::MIN + 0x1_0000_0009)),
            node_count: Some(5),
            connections: Some(2),
            is_not_serving: false,
        };
        assert_eq!(response, expected);
        assert!(response.is_apache() && response.is_writable() && !response.is_leaderless());
    }

    #[test]
    fn read_only_and_looking_servers_are_leaderless() {
        let read_only =
            SrvrResponse::parse("Zookeeper version: 3.10.0-oxkeeper-0.6.0\nMode: read-only\n");
        assert!(read_only.is_oxkeeper() && read_only.is_leaderless() && !read_only.is_writable());
        let looking =
            SrvrResponse::parse("This ZooKeeper instance is not currently serving requests\n");
        assert!(looking.is_leaderless() && !looking.is_oxkeeper() && !looking.is_apache());
    }

    #[test]
    fn response_of_another_program_has_no_fields() {
        for text in ["", "HTTP/1.1 400 oxkeeper\r\n", "Mode: \nZxid: 0xg\n"] {
            assert_eq!(SrvrResponse::parse(text), SrvrResponse::default());
        }
    }
}
