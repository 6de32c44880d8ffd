//! The client protocol as the other modules see it: decoded requests and encoded responses.

pub(crate) mod clickhouse;
pub(crate) mod denial;
pub(crate) mod failure;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod revalidation;
pub(crate) mod short_path;
