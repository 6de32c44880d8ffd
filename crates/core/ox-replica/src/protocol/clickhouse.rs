//! ClickHouse Keeper's extensions to the client protocol.
//!
//! Extended reads are served locally (`reads/clickhouse.rs`). The leader resolves an extended write
//! into an ordinary multi transaction (`writes/prep/clickhouse.rs`), so no other member needs to know
//! the extensions. The specification is `docs/internals/clickhouse.md`.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ox_proto::Id;
use ox_proto::clickhouse::{ExtendedRead, Feature, FeatureSet};
use ox_tree::DataTree;

use crate::protocol::reply::MAX_FRAME_BODY_BYTES;

pub(crate) mod forward;

/// The root of the virtual znodes through which ClickHouse detects the extensions.
pub(crate) const KEEPER_PATH: &str = "/keeper";

/// The key that raises the limits of a read.
pub(crate) const MAX_READ_KEY: &str = "clickhouse.maxReadBytes";

/// The ratio between the limits of a read's response and its request, and the memory that is
/// reserved for each byte of a large request, which is held both encoded and decoded.
const REQUEST_MEMORY_FACTOR: usize = 4;

/// The size of an encoded operation with an empty path.
const MIN_OP_BYTES: usize = 14;

/// The memory that is reserved for a decoded operation, in addition to its path.
const DECODED_OP_BYTES: usize = 64;

/// The lower bound for the limit on a multiRead's operations. ClickHouse reads a KeeperMap table in
/// blocks of about 65,000 rows.
const MIN_MAX_OPS: usize = 1 << 20;

/// Limits how often refused requests are logged. The server provides it, because it needs a clock.
pub trait RefusalLimiter: Debug + Send + Sync {
    /// Records a refusal. Returns the number of refusals with this `reason` to report, or `None` if
    /// logging is suppressed.
    fn record_refusal(&self, reason: &'static str) -> Option<u64>;
}

/// The features that work under any leader.
const LOCAL_FEATURES: &[Feature] = &[
    Feature::FilteredList,
    Feature::MultiRead,
    Feature::MultiWatches,
    Feature::PersistentWatches,
    Feature::CreateWithStats,
    Feature::ListWithStatAndData,
    Feature::GetChildrenRecursive,
    Feature::MaxRequestSize,
];

/// The features that need a leader with the extensions.
const LEADER_FEATURES: &[Feature] = &[
    Feature::CheckNotExists,
    Feature::CreateIfNotExists,
    Feature::RemoveRecursive,
    Feature::CheckStat,
    Feature::TryRemove,
];

/// A read that uses the extensions.
#[derive(Clone, Debug)]
pub struct ClickHouseRead {
    pub(crate) request: ExtendedRead,
    pub(crate) extensions: ClickHouseExtensions,
}

/// The extensions of one server. Its core and its connections share clones of one value.
#[derive(Clone, Debug)]
pub struct ClickHouseExtensions(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    /// The maximum size of a multiRead request, which is advertised as the maximum request size.
    pub(crate) max_request_size: usize,
    pub(crate) max_response_size: usize,
    pub(crate) max_ops: usize,
    /// The lower limit for a multiRead that sets a watch, because its watches outlast it.
    pub(crate) max_ops_with_watches: usize,
    refusal_limiter: OnceLock<Box<dyn RefusalLimiter>>,
    pub(crate) availability_zone: Option<String>,
    /// Written only by the core. It selects the offered features, but the safety of a
    /// write does not depend on it.
    leader_has_extensions: AtomicBool,
}

impl ClickHouseExtensions {
    /// The lower bound for the default of `clickhouse.maxReadBytes`.
    pub const MIN_DEFAULT_READ_BYTES: usize = 64 << 20;

    /// Creates the extensions of a server whose `jute.maxbuffer` is `max_packet`, with a read limit
    /// of [`Self::MIN_DEFAULT_READ_BYTES`].
    pub fn new(max_packet: usize, availability_zone: Option<String>) -> Self {
        Self::with_read_limit(max_packet, Self::MIN_DEFAULT_READ_BYTES, availability_zone)
    }

    /// Like [`Self::new`], with `max_read_bytes` as the value of `clickhouse.maxReadBytes`.
    pub fn with_read_limit(
        max_packet: usize,
        max_read_bytes: usize,
        availability_zone: Option<String>,
    ) -> Self {
        let max_request_size = max_packet.max(max_read_bytes / REQUEST_MEMORY_FACTOR);
        let ops_per_packet = max_packet / MIN_OP_BYTES;
        Self(Arc::new(Shared {
            max_ops: (max_read_bytes / 256).max(MIN_MAX_OPS).max(ops_per_packet),
            max_ops_with_watches: (max_read_bytes / 8192).max(ops_per_packet),
            refusal_limiter: OnceLock::new(),
            // ClickHouse refuses to connect if the size is outside this range.
            max_request_size: max_request_size.clamp(1024, i32::MAX as usize),
            max_response_size: (max_read_bytes.max(max_packet.saturating_mul(2)))
                .min(MAX_FRAME_BODY_BYTES),
            availability_zone,
            leader_has_extensions: AtomicBool::new(true),
        }))
    }

    /// Limits the logging of refusals. Only the first call has an effect.
    pub fn set_refusal_limiter(&self, limiter: Box<dyn RefusalLimiter>) {
        self.0.refusal_limiter.get_or_init(|| limiter);
    }

    /// Returns the number of refusals to report, or `None` if this one is not logged.
    pub(crate) fn record_refusal(&self, reason: &'static str) -> Option<u64> {
        let limiter = self.0.refusal_limiter.get();
        limiter.map_or(Some(1), |limiter| limiter.record_refusal(reason))
    }

    /// Returns the limit on the size of a response.
    pub fn max_response_size(&self) -> usize {
        self.0.max_response_size
    }

    /// Returns the most memory that is reserved for one request or one response.
    pub fn max_reservation(&self) -> usize {
        (self.request_memory(self.0.max_request_size)).max(self.0.max_response_size)
    }

    /// Returns the memory to reserve for a multiRead request of `length` bytes.
    pub(crate) fn request_memory(&self, length: usize) -> usize {
        let ops = (length / MIN_OP_BYTES).min(self.0.max_ops);
        (length.saturating_mul(REQUEST_MEMORY_FACTOR))
            .saturating_add(ops.saturating_mul(DECODED_OP_BYTES))
    }

    /// Returns the features that a new session is offered.
    pub fn offered_features(&self, tree: &DataTree) -> FeatureSet {
        let none = FeatureSet::default();
        if has_keeper_znode(tree) {
            none
        } else if self.0.leader_has_extensions.load(Ordering::Relaxed) {
            none.with(LOCAL_FEATURES).with(LEADER_FEATURES)
        } else {
            none.with(LOCAL_FEATURES)
        }
    }

    /// Records whether the leader of a new role has the extensions, and logs what is not offered.
    pub(crate) fn on_leader_known(&self, tree: &DataTree, has_extensions: bool) {
        (self.0.leader_has_extensions).store(has_extensions, Ordering::Relaxed);
        if has_keeper_znode(tree) {
            tracing::error!(
                "not enabling the ClickHouse extensions: the znode {KEEPER_PATH} exists. Delete it, \
                 or remove clickhouse.extensions"
            );
        } else if !has_extensions {
            tracing::warn!(
                "not offering ClickHouse's extended writes: the leader does not support them. Set \
                 clickhouse.extensions=true on every voter"
            );
        }
    }
}

/// Returns the address among a client's identities, for the log.
pub(crate) fn client_address(ids: &[Id]) -> &str {
    let address = ids.iter().find(|id| id.scheme == "ip");
    address.map_or("unknown", |id| &id.id)
}

/// Returns whether a real `/keeper` exists, which disables the extensions.
pub(crate) fn has_keeper_znode(tree: &DataTree) -> bool {
    tree.get_node(KEEPER_PATH).is_some()
}

/// Returns whether `path` is a descendant of `root`, which is not `/`.
pub(crate) fn is_descendant(path: &str, root: &str) -> bool {
    (path.strip_prefix(root)).is_some_and(|rest| rest.starts_with('/'))
}
