//! Opcodes.
//!
//! Source: `org.apache.zookeeper.ZooDefs.OpCode`; client-protocol.md 4.1.

macro_rules! op_codes {
    ($($(#[$meta:meta])* $name:ident = $code:literal, $text:literal;)*) => {
        /// The type of a request or transaction.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum OpCode {
            $($(#[$meta])* $name,)*
        }

        impl OpCode {
            /// All opcodes.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the numeric opcode used on the wire and on disk.
            pub fn code(self) -> i32 {
                match self {
                    $(Self::$name => $code,)*
                }
            }

            /// Returns the operation for a numeric opcode, or `None` if the opcode is unknown.
            #[inline]
            pub fn from_code(code: i32) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns Apache ZooKeeper's name for the operation.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

op_codes! {
    /// Closes a session and deletes its ephemeral nodes.
    CloseSession = -11, "closeSession";
    /// Creates a session. Internal to servers.
    CreateSession = -10, "createSession";
    /// The transaction type of a failed request.
    Error = -1, "error";
    /// A watch event. Sent only by servers.
    Notification = 0, "notification";
    /// Creates a znode.
    Create = 1, "create";
    /// Deletes a znode.
    Delete = 2, "delete";
    /// Checks whether a znode exists.
    Exists = 3, "exists";
    /// Reads a znode's data.
    GetData = 4, "getData";
    /// Replaces a znode's data.
    SetData = 5, "setData";
    /// Reads a znode's ACL.
    GetAcl = 6, "getACL";
    /// Replaces a znode's ACL.
    SetAcl = 7, "setACL";
    /// Lists a znode's children.
    GetChildren = 8, "getChildren";
    /// Waits until this server has caught up with the leader.
    Sync = 9, "sync";
    /// Keeps the session alive.
    Ping = 11, "ping";
    /// Lists a znode's children and returns its stat.
    GetChildren2 = 12, "getChildren2";
    /// Checks a znode's version. Valid only in a multi.
    Check = 13, "check";
    /// Applies several writes atomically.
    Multi = 14, "multi";
    /// Creates a znode and returns its stat.
    Create2 = 15, "create2";
    /// Changes the ensemble's membership.
    Reconfig = 16, "reconfig";
    /// Checks whether the client has a watch.
    CheckWatches = 17, "checkWatches";
    /// Removes a watch.
    RemoveWatches = 18, "removeWatches";
    /// Creates a container node.
    CreateContainer = 19, "createContainer";
    /// Deletes an empty container or an expired TTL node. Internal to servers.
    DeleteContainer = 20, "deleteContainer";
    /// Creates a TTL node.
    CreateTtl = 21, "createTTL";
    /// Performs several reads in one request.
    MultiRead = 22, "multiRead";
    /// Authenticates the connection.
    Auth = 100, "auth";
    /// Restores watches after a reconnect.
    SetWatches = 101, "setWatches";
    /// One step of a SASL exchange.
    Sasl = 102, "sasl";
    /// Lists the session's ephemeral nodes.
    GetEphemerals = 103, "getEphemerals";
    /// Counts a znode's descendants.
    GetAllChildrenNumber = 104, "getAllChildrenNumber";
    /// Restores watches after a reconnect, including persistent watches.
    SetWatches2 = 105, "setWatches2";
    /// Adds a persistent watch.
    AddWatch = 106, "addWatch";
    /// Lists the authenticated identities of the connection.
    WhoAmI = 107, "whoAmI";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opcodes_round_trip() {
        for &op in OpCode::ALL {
            assert_eq!(OpCode::from_code(op.code()), Some(op));
        }
        assert_eq!(OpCode::from_code(10), None);
        assert_eq!(OpCode::CreateTtl.name(), "createTTL");
    }
}
