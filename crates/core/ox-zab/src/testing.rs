//! Configurations for tests.

use ox_proto::{ClientAddress, EnsembleConfig, EnsembleMember, MemberRole, PeerAddress, ServerId};

/// Returns a configuration with voters 1 to `count`.
pub(crate) fn config_with_voters(count: i64) -> EnsembleConfig {
    config_with_members(count, 0)
}

/// Returns a configuration with voters 1 to `voters`, followed by `observers` observers.
pub(crate) fn config_with_members(voters: i64, observers: i64) -> EnsembleConfig {
    let member = |id: i64| {
        let port = u16::try_from(2000 + 10 * id).unwrap();
        let member = EnsembleMember {
            role: if id <= voters {
                MemberRole::Participant
            } else {
                MemberRole::Observer
            },
            addresses: vec![PeerAddress {
                host: "127.0.0.1".to_owned(),
                quorum_port: port,
                election_port: port + 1,
            }],
            client: Some(ClientAddress {
                host: "0.0.0.0".to_owned(),
                port: port + 2,
            }),
            secure_client: None,
        };
        (ServerId(id), member)
    };
    EnsembleConfig {
        members: (1..=voters + observers).map(member).collect(),
        ..EnsembleConfig::default()
    }
}
