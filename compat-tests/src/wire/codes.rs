//! The numeric codes of the client protocol.

/// Operation codes.
pub mod op {
    #![expect(missing_docs, reason = "the names are ZooKeeper's")]
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const GET_ALL_CHILDREN_NUMBER: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE_SESSION: i32 = -11;

    // ClickHouse Keeper's extensions.
    pub const FILTERED_LIST: i32 = 500;
    pub const CHECK_NOT_EXISTS: i32 = 501;
    pub const CREATE_IF_NOT_EXISTS: i32 = 502;
    pub const REMOVE_RECURSIVE: i32 = 503;
    pub const CHECK_STAT: i32 = 504;
    pub const TRY_REMOVE: i32 = 505;
    pub const LIST_WITH_STATS_AND_DATA: i32 = 506;
    pub const LIST_RECURSIVE: i32 = 507;
}

/// The xid of watch events.
pub const EVENT_XID: i32 = -1;
/// The xid of pings.
pub const PING_XID: i32 = -2;
/// The xid of auth packets.
pub const AUTH_XID: i32 = -4;
/// The xid of setWatches requests.
pub const SET_WATCHES_XID: i32 = -8;

// Create modes.
pub const PERSISTENT: i32 = 0;
pub const EPHEMERAL: i32 = 1;
pub const SEQUENTIAL: i32 = 2;
pub const EPHEMERAL_SEQUENTIAL: i32 = 3;
pub const CONTAINER: i32 = 4;
pub const PERSISTENT_WITH_TTL: i32 = 5;
pub const SEQUENTIAL_WITH_TTL: i32 = 6;

// Error codes.
pub const MARSHALLING_ERROR: i32 = -5;
pub const UNIMPLEMENTED: i32 = -6;
pub const BAD_ARGUMENTS: i32 = -8;
pub const NO_NODE: i32 = -101;
pub const NO_AUTH: i32 = -102;
pub const BAD_VERSION: i32 = -103;
pub const NODE_EXISTS: i32 = -110;
pub const NOT_EMPTY: i32 = -111;
pub const SESSION_EXPIRED: i32 = -112;
pub const SESSION_MOVED: i32 = -118;
pub const NOT_READ_ONLY: i32 = -119;
pub const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;
pub const NO_WATCHER: i32 = -121;
pub const RECONFIG_DISABLED: i32 = -123;
pub const QUOTA_EXCEEDED: i32 = -125;
pub const THROTTLED: i32 = -127;

// Event types.
pub const NODE_CREATED: i32 = 1;
pub const NODE_DELETED: i32 = 2;
pub const NODE_DATA_CHANGED: i32 = 3;
pub const NODE_CHILDREN_CHANGED: i32 = 4;

// Modes of addWatch.
pub const PERSISTENT_WATCH: i32 = 0;
pub const RECURSIVE_WATCH: i32 = 1;

// Permissions.
pub const READ_PERMISSION: i32 = 1;
pub const ALL_PERMISSIONS: i32 = 31;
