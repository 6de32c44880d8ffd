//! The versions of Apache ZooKeeper that the tests drive, and the one among them whose behaviour
//! defines what is correct.

use std::fmt;

/// A version of Apache ZooKeeper; later ones are greater. `fetch.sh` gets the jars of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ApacheVersion {
    /// The first of its line. It writes epochs before data, and acknowledges proposals early.
    V3_8_0,
    /// The newest of its line.
    V3_8_7,
    V3_9_5,
    V3_9_6,
    V3_10_0,
}

impl ApacheVersion {
    /// All versions, the newest first.
    pub const ALL: [Self; 5] = [
        Self::V3_10_0,
        Self::V3_9_6,
        Self::V3_9_5,
        Self::V3_8_7,
        Self::V3_8_0,
    ];

    /// The version that `APACHE` names, or else the newest.
    #[track_caller]
    pub fn reference() -> Self {
        let Some(name) = std::env::var_os("APACHE").filter(|name| !name.is_empty()) else {
            return Self::V3_10_0;
        };
        let known = Self::ALL.into_iter().find(|known| name == known.name());
        known.unwrap_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            panic!("APACHE={}: it is one of {names}", name.display())
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::V3_8_0 => "3.8.0",
            Self::V3_8_7 => "3.8.7",
            Self::V3_9_5 => "3.9.5",
            Self::V3_9_6 => "3.9.6",
            Self::V3_10_0 => "3.10.0",
        }
    }
}

impl fmt::Display for ApacheVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}
