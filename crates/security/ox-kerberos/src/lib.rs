//! The subset of Kerberos 5 needed for SASL.
//!
//! An [`KerberosAcceptor`] validates tickets with a keytab and never contacts a KDC. A [`KerberosLogin`] obtains
//! tickets with a keytab or a ticket cache. Both sides then hold a [`SecurityContext`] that signs messages.
//! Invariants: no data is trusted before its checksum is verified; keys never appear in errors;
//! peer-supplied text is always escaped. Source: RFC 4120 and 4121; decision 0026.

mod acceptor;
mod cache;
mod codes;
mod context;
mod crypto;
mod dns;
mod error;
mod file;
mod host;
mod kdc;
mod keytab;
mod login;
mod member_hosts;
mod messages;
mod principal;
mod profile;
mod realms;
mod replay_cache;
mod rules;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod ticket;
mod transit;
mod transport;

pub use acceptor::{AuthenticatedClient, KerberosAcceptor};
pub use cache::TicketCache;
pub use context::{MAX_TOKEN_BYTES, PendingContext, SecurityContext, is_initial_context_token};
pub use error::Error;
pub use file::parse_file_name;
pub use host::{canonical_host, own_host_names};
pub use keytab::{Keytab, KeytabFile};
pub use login::{CredentialSource, KerberosLogin};
pub use member_hosts::MemberHosts;
pub use principal::Principal;
pub use profile::Krb5Profile;
pub use realms::RealmConfig;
pub use replay_cache::ReplayCache;
pub use rules::NameMapper;
pub use ticket::Ticket;
