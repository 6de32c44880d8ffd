//! Fault IDs.

use std::fmt;
use std::str::FromStr;

use ox_server::health::Problem;

macro_rules! ids {
    ($($name:ident = $text:literal)*) => {
        /// The ID of a fault, such as `LOG-2`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Id { $($name),* }

        impl Id {
            /// All IDs in reporting order, starting with the faults that put data at risk.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the ID as text, such as `LOG-2`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

ids! {
    Dir3 = "DIR-3"
    Dir1 = "DIR-1"
    Dir2 = "DIR-2"
    Disk3 = "DISK-3"
    Disk1 = "DISK-1"
    Quorum1 = "QUORUM-1"
    Id1 = "ID-1"
    Log5 = "LOG-5"
    Log2 = "LOG-2"
    Log4 = "LOG-4"
    Log3 = "LOG-3"
    Log1 = "LOG-1"
    Epoch1 = "EPOCH-1"
    Div1 = "DIV-1"
    Ahead1 = "AHEAD-1"
    Quota2 = "QUOTA-2"
    Jute2 = "JUTE-2"
    Start1 = "START-1"
    Cfg3 = "CFG-3"
    Cfg1 = "CFG-1"
    Cfg2 = "CFG-2"
    Port1 = "PORT-1"
    Tls1 = "TLS-1"
    Net1 = "NET-1"
    Net2 = "NET-2"
    Snap1 = "SNAP-1"
    Snap2 = "SNAP-2"
    Disk2 = "DISK-2"
    Fd1 = "FD-1"
    Env1 = "ENV-1"
    Sess1 = "SESS-1"
    Client1 = "CLIENT-1"
    Conn1 = "CONN-1"
    Jute1 = "JUTE-1"
    Jute3 = "JUTE-3"
    Watch1 = "WATCH-1"
    Seq1 = "SEQ-1"
    Quota1 = "QUOTA-1"
    Quota3 = "QUOTA-3"
    Auth1 = "AUTH-1"
    Expose1 = "EXPOSE-1"
    Purge1 = "PURGE-1"
    Dir4 = "DIR-4"
}

impl Id {
    pub(crate) fn of_problem(problem: &Problem) -> Option<Self> {
        problem.fault_id()?.parse().ok()
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Parses a fault ID such as `LOG-2`. Case is ignored and the hyphen is optional.
impl FromStr for Id {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let plain = |text: &str| text.replace('-', "").to_ascii_uppercase();
        let wanted = plain(text.trim());
        let found = Self::ALL.iter().find(|id| plain(id.name()) == wanted);
        found.copied().ok_or_else(|| {
            "expected a fault ID such as LOG-2; run oxkeeper doctor explain to list them".to_owned()
        })
    }
}

impl serde::Serialize for Id {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_ignores_case_and_hyphen() {
        for text in ["LOG-2", "log-2", "Log2", " log-2 "] {
            assert_eq!(text.parse(), Ok(Id::Log2));
        }
        for text in ["", "LOG", "LOG-22", "2"] {
            assert!(text.parse::<Id>().is_err(), "{text}");
        }
        for id in Id::ALL {
            assert_eq!(id.name().parse(), Ok(*id));
        }
    }
}
