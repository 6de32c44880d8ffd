//! Authentication, published CVEs and the access matrix.

pub(crate) mod kerberos;
pub(crate) mod providers;
pub(crate) mod sasl;
pub(crate) mod tls;
pub(crate) mod vulnerabilities;
