//! The four-letter words and their fixed responses.
//!
//! Source: operations.md 3.1 and 3.2; client-protocol.md 1.4.

/// The response to `ruok`, whether or not the server is serving.
pub const RUOK_RESPONSE: &str = "imok";
/// The response to `isro` while serving reads and writes.
pub const ISRO_READ_WRITE: &str = "rw";
/// The response to `isro` in read-only mode.
pub const ISRO_READ_ONLY: &str = "ro";
/// The response to `isro` while not serving.
pub const ISRO_NOT_SERVING: &str = "null";
/// The response to `srst`.
pub const SRST_RESPONSE: &str = "Server stats reset.\n";
/// The response to `crst`.
pub const CRST_RESPONSE: &str = "Connection stats reset.\n";
/// The response to a command that cannot run while the server is not serving.
pub const NOT_SERVING_RESPONSE: &str =
    "This ZooKeeper instance is not currently serving requests\n";
/// The initial trace mask.
pub const DEFAULT_TRACE_MASK: i64 = 306;

macro_rules! words {
    ($($(#[$meta:meta])* $word:ident = $bytes:literal, $name:literal;)*) => {
        /// A four-letter command, sent as the first four bytes of a connection instead of a connect
        /// request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum FourLetterCommand {
            $($(#[$meta])* $word,)*
        }

        impl FourLetterCommand {
            /// Parses a command from the first four bytes of a connection. This is unambiguous,
            /// because no command's bytes form a valid packet length.
            pub fn from_bytes(first: [u8; 4]) -> Option<Self> {
                match &first {
                    $($bytes => Some(Self::$word),)*
                    _ => None,
                }
            }

            /// Returns the name used in the whitelist.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$word => $name,)*
                }
            }
        }
    };
}

words! {
    /// Prints the configuration.
    Conf = b"conf", "conf";
    /// Lists the connections in detail.
    Cons = b"cons", "cons";
    /// Resets the connection statistics.
    Crst = b"crst", "crst";
    /// Prints the sizes of the data directories.
    Dirs = b"dirs", "dirs";
    /// Lists sessions, ephemeral nodes and connections, with their expiry times.
    Dump = b"dump", "dump";
    /// Prints the environment.
    Envi = b"envi", "envi";
    /// Gets the trace mask.
    Gtmk = b"gtmk", "gtmk";
    /// Prints the recent tree digests.
    Hash = b"hash", "hash";
    /// Reports whether the server is read-only.
    Isro = b"isro", "isro";
    /// Prints all metrics.
    Mntr = b"mntr", "mntr";
    /// Checks that the process is alive.
    Ruok = b"ruok", "ruok";
    /// Resets the server statistics.
    Srst = b"srst", "srst";
    /// Prints a server summary.
    Srvr = b"srvr", "srvr";
    /// Prints a server summary and the connections.
    Stat = b"stat", "stat";
    /// Sets the trace mask to the 8 bytes that follow.
    Stmk = b"stmk", "stmk";
    /// Lists watches by session.
    Wchc = b"wchc", "wchc";
    /// Lists watches by path.
    Wchp = b"wchp", "wchp";
    /// Prints watch counts.
    Wchs = b"wchs", "wchs";
    /// The byte sequence that telnet sends on Ctrl-C. The server either rejects it as not
    /// whitelisted or closes the connection.
    TelnetClose = b"\xff\xf4\xff\xfd", "telnet close";
}

impl FourLetterCommand {
    /// Returns the response for a command that is not whitelisted.
    pub fn not_whitelisted_response(self) -> String {
        format_not_whitelisted(self.name())
    }

    /// Returns the response for a command that cannot run while the server is not serving.
    pub fn not_serving_response(self) -> &'static str {
        if self == Self::Hash {
            // Apache ZooKeeper omits the newline for `hash`.
            NOT_SERVING_RESPONSE.trim_ascii_end()
        } else {
            NOT_SERVING_RESPONSE
        }
    }
}

/// Formats the response to a command that is not whitelisted.
pub fn format_not_whitelisted(name: &str) -> String {
    format!("{name} is not executed because it is not in the whitelist.\n")
}

/// Formats the response to `gtmk` and `stmk`.
pub fn format_trace_mask(mask: i64) -> String {
    mask.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_commands_are_recognized() {
        let words = "conf cons crst dirs dump envi gtmk hash isro mntr ruok srst srvr stat stmk \
                     wchc wchp wchs";
        assert_eq!(words.split(' ').count(), 18);
        for name in words.split(' ') {
            let word = FourLetterCommand::from_bytes(name.as_bytes().try_into().unwrap());
            assert_eq!(word.map(FourLetterCommand::name), Some(name));
        }
        let telnet = FourLetterCommand::from_bytes(0xfff4_fffd_u32.to_be_bytes());
        assert_eq!(telnet.map(FourLetterCommand::name), Some("telnet close"));
    }

    #[test]
    fn other_bytes_are_not_recognized() {
        for first in [
            *b"RUOK",
            *b"kill",
            *b"reqs",
            *b"ruo\n",
            [0, 0, 0, 44],
            [0xff; 4],
        ] {
            assert_eq!(FourLetterCommand::from_bytes(first), None, "{first:?}");
        }
    }
}
