//! The membership of a StatefulSet's ensemble, and its representation in `zoo.cfg`.

use ox_proto::{EnsembleConfig, ServerId};

pub(super) const LOOPBACK: &str = "127.0.0.1";

/// An ensemble configuration whose members are the pods with an ordinal less than `size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Membership {
    /// The configuration version. Servers adopt the highest one that they see in an election.
    pub(super) version: i64,
    pub(super) size: u8,
}

impl Membership {
    /// The state of a pod that has not learned the membership yet.
    pub(super) const UNKNOWN: Self = Self {
        version: 0,
        size: 0,
    };

    /// Returns the membership with which pod 0 starts from an empty volume.
    ///
    /// The version is positive, so that new pods adopt it, and less than any zxid, so that pod 0
    /// adopts the result of any reconfiguration. A smaller ensemble has a higher version, so that
    /// losing pod 0's volume during a scale-up does not replace the original membership.
    pub(super) fn bootstrap(size: u8) -> Self {
        Self {
            version: 256 - i64::from(size),
            size,
        }
    }

    /// Returns whether the version is one of [`Self::bootstrap`], which pod 0 could outrank by
    /// starting empty again.
    pub(super) fn is_bootstrap(self) -> bool {
        (1..=256).contains(&self.version)
    }

    /// Returns whether this is what an empty pod 0 proposes for several members.
    pub(super) fn is_new_ensemble(self) -> bool {
        self.size > 1 && self == Self::bootstrap(self.size)
    }

    /// Returns whether the version is a zxid, which only a leader assigns.
    pub(super) fn is_reconfigured(self) -> bool {
        self.version > 0 && !self.is_bootstrap()
    }
}

/// The addresses and server IDs of a StatefulSet's pods.
pub(super) struct PodAddresses {
    /// The name of the StatefulSet.
    pub(super) set: String,
    pub(super) domain: String,
    pub(super) first_id: u32,
    pub(super) server_ports: String,
    pub(super) client_port: u16,
    pub(super) scaling_port: u16,
    /// Whether `clientPortAddress` is set, which conflicts with a client port in `server.N` lines.
    pub(super) has_client_address: bool,
}

impl PodAddresses {
    pub(super) fn host_name(&self, ordinal: u8) -> String {
        format!("{}-{ordinal}.{}", self.set, self.domain)
    }

    fn server_id(&self, ordinal: u8) -> i64 {
        i64::from(self.first_id) + i64::from(ordinal)
    }

    /// Returns the key and the value of a pod's `server.N` line.
    pub(super) fn server_setting(&self, ordinal: u8) -> (String, String) {
        let (host, ports) = (self.host_name(ordinal), &self.server_ports);
        let key = format!("server.{}", self.server_id(ordinal));
        if self.has_client_address {
            (key, format!("{host}:{ports}"))
        } else {
            (key, format!("{host}:{ports};{}", self.client_port))
        }
    }

    fn server_settings(&self, size: u8) -> impl Iterator<Item = (String, String)> {
        (0..size).map(|ordinal| self.server_setting(ordinal))
    }

    /// Returns the `server.N` lines of the first `size` pods.
    pub(super) fn member_lines(&self, size: u8) -> Vec<String> {
        let settings = self.server_settings(size);
        settings
            .map(|(key, line)| format!("{key}={line}"))
            .collect()
    }

    /// Returns the `zoo.cfg` settings of a member.
    pub(super) fn member_settings(&self, membership: Membership) -> Vec<(String, String)> {
        let version = ("version".to_owned(), format!("{:x}", membership.version));
        let servers = self.server_settings(membership.size);
        servers.chain([version]).collect()
    }

    /// Returns the `zoo.cfg` settings of a pod that has yet to learn the membership. They list all
    /// `size` pods, so that any of them can supply it. Only pod 0 has a voting weight, so that new
    /// pods cannot form an ensemble among themselves. If pod 0 itself is joining, no pod has one.
    pub(super) fn joiner_settings(&self, own_ordinal: u8, size: u8) -> Vec<(String, String)> {
        let ids = (0..size).map(|ordinal| self.server_id(ordinal).to_string());
        let group = ids.collect::<Vec<_>>().join(":");
        let weights = (0..size).map(|ordinal| {
            let key = format!("weight.{}", self.server_id(ordinal));
            (key, u8::from(ordinal == 0 && own_ordinal > 0).to_string())
        });
        let servers = self.server_settings(size).chain(weights);
        servers.chain([("group.1".to_owned(), group)]).collect()
    }

    pub(super) fn lists(&self, config: &EnsembleConfig, ordinal: u8) -> bool {
        let id = ServerId(self.server_id(ordinal));
        config.members.contains_key(&id)
    }

    /// Returns whether `config` belongs to this release. Server IDs recur in other ensembles, but
    /// host names do not.
    pub(super) fn names_pod_0(&self, config: &EnsembleConfig) -> bool {
        let member = config.members.get(&ServerId(self.server_id(0)));
        let mut addresses = member.into_iter().flat_map(|member| &member.addresses);
        addresses.any(|it| it.host.eq_ignore_ascii_case(&self.host_name(0)))
    }

    /// Returns the membership of `config`, or `None` if its members are not the first pods, each
    /// with one vote.
    pub(super) fn membership_of(&self, config: &EnsembleConfig) -> Option<Membership> {
        let size = u8::try_from(config.members.len()).ok()?;
        let expected = (0..size).map(|ordinal| self.server_id(ordinal));
        let is_match = config.voters().map(|id| id.0).eq(expected) && config.groups.is_empty();
        let version = config.version;
        (is_match && size > 0).then_some(Membership { version, size })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::pod) fn addresses() -> PodAddresses {
        PodAddresses {
            set: "zk".to_owned(),
            domain: "test".to_owned(),
            first_id: 4,
            server_ports: "1:2".to_owned(),
            client_port: 3,
            scaling_port: 4,
            has_client_address: false,
        }
    }

    fn parse(settings: &[(String, String)]) -> EnsembleConfig {
        let lines = settings.iter().map(|(key, value)| [key, "=", value, "\n"]);
        EnsembleConfig::parse(&lines.flatten().collect::<String>()).unwrap()
    }

    #[test]
    fn only_the_first_pods_are_recognized_as_a_membership() {
        let (addresses, membership) = (addresses(), Membership::bootstrap(3));
        let mut config = parse(&addresses.member_settings(membership));
        assert_eq!(addresses.membership_of(&config), Some(membership));
        config.members.remove(&ServerId(5));
        assert_eq!(addresses.membership_of(&config), None);
    }

    #[test]
    fn joiners_have_no_voting_weight() {
        for (ordinal, expected) in [(1, [1, 0, 0]), (0, [0, 0, 0])] {
            let config = parse(&addresses().joiner_settings(ordinal, 3));
            let weights = [4, 5, 6].map(|id| config.voting_weight(ServerId(id)));
            assert_eq!((weights, config.version), (expected, 0));
            assert_eq!(addresses().membership_of(&config), None);
        }
    }
}
