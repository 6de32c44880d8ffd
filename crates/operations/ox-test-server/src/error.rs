//! The errors that a test server reports.

use std::io;

/// Returns an error whose message is reported to the test process that started the test server.
pub(super) fn fail_with_message<T>(text: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(text.into()))
}
