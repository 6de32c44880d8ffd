//! Complete requests, for batches and multis.

use crate::wire::{multi_body, read_body, version_body};

use super::{JuteWriter, Request, create_request_body, op, set_data_body};

/// Returns a request that creates an empty znode with an open ACL.
pub fn create(path: &str, flags: i32) -> Request {
    create_with_data(path, b"", flags)
}

/// Returns a request that creates a znode with an open ACL.
pub fn create_with_data(path: &str, data: &[u8], flags: i32) -> Request {
    (op::CREATE, create_request_body(path, data, flags))
}

/// Returns a request that sets the data of any version of a znode.
pub fn set_data(path: &str, data: &[u8]) -> Request {
    (op::SET_DATA, set_data_body(path, data, -1))
}

/// Returns a request that deletes any version of a znode.
pub fn delete(path: &str) -> Request {
    (op::DELETE, version_body(path, -1))
}

/// Returns an operation of a multi that checks the version of a znode.
pub fn check(path: &str, version: i32) -> Request {
    (op::CHECK, version_body(path, version))
}

/// Returns an exists, getData or getChildren request.
pub fn read(opcode: i32, path: &str, watch: bool) -> Request {
    (opcode, read_body(path, watch))
}

/// Returns a multi of these operations.
pub fn multi(operations: impl IntoIterator<Item = Request>) -> Request {
    (op::MULTI, multi_body(operations))
}

/// Returns a closeSession request.
pub fn close_session() -> Request {
    (op::CLOSE_SESSION, JuteWriter::new())
}
