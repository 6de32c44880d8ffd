//! The size of a request, and the errors and warnings that relate it to `jute.maxbuffer`.
//!
//! A server does not reveal that limit to clients. It closes the connection of a larger request.

use ox_client::Error;
use ox_command::text::escape_for_display;
use ox_proto::MultiOp;

use crate::plan::operation_bytes;

/// The default of `jute.maxbuffer`.
pub(super) const DEFAULT_MAX_BUFFER: usize = 0xfffff;

/// The size of a request's xid and opcode.
const REQUEST_HEADER_BYTES: usize = 8;

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(
        "the connection was lost during a request whose largest znode is {} ({bytes} bytes with its \
         path and ACL). If this repeats, raise jute.maxbuffer on every server, because a server drops \
         a larger request; the default is {DEFAULT_MAX_BUFFER}",
        escape_for_display(.path)
    )]
    Dropped { path: String, bytes: usize },
    #[error(transparent)]
    Other(Error),
}

impl SendError {
    /// Classifies the failure of a request that has changes of these paths and sizes.
    pub(super) fn new<'a>(error: Error, changes: impl Iterator<Item = (&'a str, usize)>) -> Self {
        if matches!(error, Error::ConnectionLoss)
            && let Some((path, bytes)) = changes.max_by_key(|(_, bytes)| *bytes)
        {
            let path = path.to_owned();
            return Self::Dropped { path, bytes };
        }
        Self::Other(error)
    }
}

/// Returns a warning if a server with the default limit would drop the operation.
pub(crate) fn describe_oversized(operation: &MultiOp) -> Option<String> {
    let bytes = REQUEST_HEADER_BYTES + operation_bytes(operation);
    (bytes > DEFAULT_MAX_BUFFER).then(|| {
        format!(
            "{} needs a request of {bytes} bytes, so jute.maxbuffer must be at least that on every \
             server; the default is {DEFAULT_MAX_BUFFER}",
            escape_for_display(operation.path())
        )
    })
}
