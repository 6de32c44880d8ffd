//! Fuzzes the jute records, checking that each decoded record round-trips.
//!
//! The first byte selects the record type.

use std::fmt::Debug;

use ox_jute::{Decoder, Jute};
use ox_proto::*;

use super::{MAX_RECORD_BYTES, split_mode_byte};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "jute",
    run,
    memory: (64 << 10, 64),
    max_len: 4096,
    dictionary: &[
        b"\0\0\0\x01/",
        b"world",
        b"anyone",
        b"digest",
        b"\xff\xff\xff\xff",
        b"\xed\xa0\xbd",
    ],
    short_run_inputs: 6000,
};

/// The first byte of an encoded UTF-16 surrogate.
const SURROGATE_LEAD_BYTE: u8 = 0xed;

macro_rules! records {
    ($($record:ty),* $(,)?) => {
        const RECORD_DECODERS: &[fn(&[u8])] = &[$(fuzz_record_decoder::<$record>),*];
    };
}

records!(
    Stat,
    StatPersisted,
    Id,
    Acl,
    RawAcl,
    ClientInfo,
    ConnectRequest,
    ConnectResponse,
    QuorumPacket,
    CreateTxn,
    CreateContainerTxn,
    CreateTtlTxn,
    DeleteTxn,
    SetDataTxn,
    SetAclTxn,
    CheckVersionTxn,
    CreateSessionTxn,
    ErrorTxn,
    MultiTxn,
    TxnHeader,
    TxnDigest,
    FileHeader,
    ReplyHeader,
    CreateResponse,
    Create2Response,
    StatResponse,
    GetDataResponse,
    GetAclResponse,
    GetChildrenResponse,
    GetChildren2Response,
    SyncResponse,
    SaslResponse,
    GetEphemeralsResponse,
    GetAllChildrenNumberResponse,
    WhoAmIResponse,
    ErrorResponse,
    MultiHeader,
    WatcherEvent,
    RequestHeader,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    ReadRequest,
    PathRequest,
    SetDataRequest,
    SetAclRequest,
    SyncRequest,
    CheckVersionRequest,
    ReconfigRequest,
    WatchesRequest,
    AddWatchRequest,
    SetWatches,
    SetWatches2,
    AuthPacket,
    SaslRequest,
    GetEphemeralsRequest,
);

fn run(bytes: &[u8]) {
    let (which, rest) = split_mode_byte(bytes);
    RECORD_DECODERS[usize::from(which) % RECORD_DECODERS.len()](rest);
}

fn fuzz_record_decoder<T: Jute + PartialEq + Debug>(bytes: &[u8]) {
    let mut input = Decoder::new(bytes).with_limit(MAX_RECORD_BYTES);
    let Ok(record) = T::decode(&mut input) else {
        return;
    };
    let mut encoded = Vec::new();
    record.encode(&mut encoded);
    let mut input = Decoder::new(&encoded);
    let again = T::decode(&mut input).expect("an encoded record decodes");
    // Characters above U+FFFF are encoded as surrogates and do not round-trip.
    if !encoded.contains(&SURROGATE_LEAD_BYTE) {
        assert_eq!(again, record, "{}", T::NAME);
    }
    assert!(
        input.remaining().is_empty(),
        "{} has trailing bytes",
        T::NAME
    );
}
