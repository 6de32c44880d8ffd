//! Shared test fixtures.

use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{
    EnsembleConfig, EnsembleMember, ErrorTxn, MemberRole, OpCode, PeerAddress, ReconfigRules,
    ServerId, SessionId, SetDataTxn, Txn, TxnHeader, TxnRecord, Zxid,
};
use ox_zab::ZabSettings;

/// Returns a configuration with voters 1 to `voters`, followed by `observers` observers.
pub(crate) fn ensemble_config(voters: i64, observers: i64) -> Arc<EnsembleConfig> {
    let member = |id: i64| EnsembleMember {
        role: if id <= voters {
            MemberRole::Participant
        } else {
            MemberRole::Observer
        },
        addresses: vec![PeerAddress {
            host: "127.0.0.1".to_owned(),
            quorum_port: 1,
            election_port: 2,
        }],
        client: None,
        secure_client: None,
    };
    let members = (1..=voters + observers).map(|id| (ServerId(id), member(id)));
    Arc::new(EnsembleConfig {
        members: members.collect(),
        ..EnsembleConfig::default()
    })
}

/// Returns default settings with a tick of one second.
pub(crate) fn default_settings(own_id: i64) -> ZabSettings {
    ZabSettings::with_tick_ms(ServerId(own_id), 1000)
}

/// Returns an error transaction, which changes nothing, and its encoding.
pub(crate) fn build_noop_record(zxid: Zxid, session: i64, cxid: i32) -> (Box<TxnRecord>, Bytes) {
    let record = TxnRecord {
        header: TxnHeader {
            client_id: SessionId(session),
            cxid,
            zxid,
            time: 0,
            op: OpCode::Error,
        },
        txn: Txn::Error(ErrorTxn { err: -101 }),
        digest: None,
    };
    let mut payload = Vec::new();
    record.encode(&mut payload);
    (Box::new(record), payload.into())
}

/// Returns settings with dynamic reconfiguration enabled.
pub(crate) fn reconfig_settings(own_id: i64) -> ZabSettings {
    ZabSettings {
        reconfig: Some(ReconfigRules {
            standalone_enabled: false,
            multi_address: false,
        }),
        ..default_settings(own_id)
    }
}

/// Returns the transaction that proposes `config`, whose version is its zxid.
pub(crate) fn build_reconfig_payload(config: &EnsembleConfig) -> Bytes {
    let (mut record, _) = build_noop_record(Zxid(config.version), 1, 1);
    record.header.op = OpCode::Reconfig;
    record.txn = Txn::Reconfig(SetDataTxn {
        path: "/zookeeper/config".to_owned(),
        data: Some(config.to_string().into()),
        version: -1,
    });
    let mut payload = Vec::new();
    record.encode(&mut payload);
    payload.into()
}
