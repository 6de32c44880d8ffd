//! A private KDC, and the JAAS logins of servers and clients that use it.

pub mod kdc;
pub mod login;
