//! The large values and child lists that clients read.

use ox_proto::OpCode;

use crate::Error;
use crate::load;
use crate::pool::{ConnectionPool, Endpoints};
use crate::template::{RequestTemplate, create_request};
use crate::workload::PATH_DIGITS;

const LARGE_VALUE_BYTES: usize = 600_000;
/// The length of a name that holds a URL, as in some service registries.
const LONG_NAME_BYTES: usize = 600;

/// A znode, and the request that reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Value {
        bytes: usize,
    },
    /// A different large value for each client.
    OwnValue,
    Children {
        op: OpCode,
        names: u64,
        name_bytes: usize,
    },
}

impl Target {
    pub(crate) const MEDIUM_VALUE: Self = Self::Value { bytes: 100_000 };
    pub(crate) const LARGE_VALUE: Self = Self::Value {
        bytes: LARGE_VALUE_BYTES,
    };
    /// The parent of the providers' ephemeral znodes.
    pub(super) const PROVIDERS: Self = Self::long_names(OpCode::GetChildren2, 0);

    pub(crate) const fn short_names(names: u64) -> Self {
        Self::Children {
            op: OpCode::GetChildren2,
            names,
            name_bytes: 20,
        }
    }

    pub(crate) const fn long_names(op: OpCode, names: u64) -> Self {
        Self::Children {
            op,
            names,
            name_bytes: LONG_NAME_BYTES,
        }
    }

    /// Returns the path of the znode, or of the parent of the clients' own znodes.
    pub(crate) fn path(self) -> String {
        match self {
            Self::Value { bytes } => format!("/value-{bytes}"),
            Self::OwnValue => "/own".into(),
            Self::Children {
                names, name_bytes, ..
            } => format!("/list-{names}-{name_bytes}"),
        }
    }

    /// Returns the path of a child without its last [`PATH_DIGITS`] digits.
    pub(super) fn child_path_prefix(self) -> String {
        let padding = match self {
            Self::Children { name_bytes, .. } => name_bytes - PATH_DIGITS,
            _ => 0,
        };
        format!("{}/{}", self.path(), "n".repeat(padding))
    }

    /// Returns the read request, whose number is the index of the client.
    pub(super) fn read_request(self, watch: bool) -> RequestTemplate {
        let (op, prefix, digits) = match self {
            Self::Value { .. } => (OpCode::GetData, self.path(), 0),
            Self::OwnValue => (OpCode::GetData, self.child_path_prefix(), PATH_DIGITS),
            Self::Children { op, .. } => (op, self.path(), 0),
        };
        RequestTemplate::read_with_watch(op, &prefix, digits, watch)
    }

    /// Creates the znodes for `clients` clients, and waits until all servers have them.
    pub(crate) fn create(self, endpoints: &Endpoints, clients: usize) -> Result<(), Error> {
        let mut pool = ConnectionPool::open(endpoints, 1)?;
        let length = match self {
            Self::Value { bytes } => bytes,
            _ => 0,
        };
        pool.call(OpCode::Create, &create_request(self.path(), length))?;
        let prefix = self.child_path_prefix();
        match self {
            Self::Value { .. } => {}
            // Pipelined writes would leave free memory in the server, which hides later growth.
            Self::OwnValue => (0..clients).try_for_each(|index| {
                let path = format!("{prefix}{index:0PATH_DIGITS$}");
                pool.call(OpCode::Create, &create_request(path, LARGE_VALUE_BYTES))
            })?,
            Self::Children { names, .. } => {
                let create = RequestTemplate::create_znode(&prefix, PATH_DIGITS, 0);
                load::send_numbered_requests(&mut pool, &create, names)?;
            }
        }
        pool.close()?;
        load::wait_for_catch_up(endpoints)
    }
}
