//! Negotiates whether ACLs may name a certificate's URI, which Apache ZooKeeper and Oxkeeper 0.8
//! cannot match.
//!
//! A learner announces its support after its `LearnerInfo`, where those servers ignore it. An
//! observer master reports its observers to the leader, and the leader signals its decision.
//!
//! Invariants: only a server that has announced its support is sent these signals. A learner
//! receives the first one before UPTODATE, so it never serves without knowing its leader's support.

use ox_proto::QuorumPacket;

use crate::context::RoleContext;

const MAGIC: &[u8] = b"OXur";

/// The length of the `LearnerInfo` that precedes the announcement, in bytes.
const LEARNER_INFO_LEN: usize = 20;

/// Whether a server can match the URI identities of certificates.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum UriIdentitySupport {
    /// The server behaves like Apache ZooKeeper, and takes no part in the negotiation.
    Unsupported,
    /// The server takes part in the negotiation, but its own clients have no certificates.
    Unused,
    Used,
}

/// What a learner has announced when it registered.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) enum UriAnnouncement {
    Unsupported,
    Supported,
    /// An earlier leader had enabled URI identities.
    Enabled,
}

impl UriAnnouncement {
    /// Returns the announcement in FOLLOWERINFO or OBSERVERINFO.
    pub(crate) fn from_packet(cx: &RoleContext<'_>, packet: &QuorumPacket) -> Self {
        if cx.settings.uri_identities == UriIdentitySupport::Unsupported {
            return Self::Unsupported;
        }
        let data = packet.data.as_deref().unwrap_or_default();
        let rest = data.get(LEARNER_INFO_LEN..).unwrap_or_default();
        match rest.strip_prefix(MAGIC) {
            Some([1, ..]) => Self::Enabled,
            Some(_) => Self::Supported,
            None => Self::Unsupported,
        }
    }

    /// Appends this server's announcement to its encoded `LearnerInfo`.
    pub(crate) fn append_own(cx: &RoleContext<'_>, learner_info: &mut Vec<u8>) {
        if cx.settings.uri_identities != UriIdentitySupport::Unsupported {
            learner_info.extend(MAGIC);
            learner_info.push(cx.configs.uses_uri_identities().into());
        }
    }

    pub(crate) fn is_supported(self) -> bool {
        self != Self::Unsupported
    }
}
