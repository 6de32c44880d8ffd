//! Authorizes Kerberos principals as ensemble members by their host component.
//!
//! Invariant: a principal without a host is never authorized. Source:
//! `SaslQuorumServerCallbackHandler.java`.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::host::canonical_host;
use crate::principal::Principal;

/// The host names of the ensemble members. All clones share one list, which the election transport
/// keeps up to date.
#[derive(Clone, Debug, Default)]
pub struct MemberHosts {
    hosts: Arc<Mutex<Vec<String>>>,
    /// Whether canonical host names also match (`kerberos.canonicalizeHostNames`).
    is_canonical: bool,
}

/// Compares only the host name canonicalization setting, and ignores the current list of hosts.
impl PartialEq for MemberHosts {
    fn eq(&self, other: &Self) -> bool {
        self.is_canonical == other.is_canonical
    }
}

impl Eq for MemberHosts {}

impl MemberHosts {
    /// Creates an empty list.
    pub fn new(is_canonical: bool) -> Self {
        Self {
            hosts: Arc::default(),
            is_canonical,
        }
    }

    pub fn set_hosts(&self, hosts: Vec<String>) {
        *self.hosts.lock() = hosts;
    }

    pub async fn is_authorized(&self, principal: &Principal) -> bool {
        let Some(named) = principal.host() else {
            return false;
        };
        // Principals are case-sensitive, so a host in a different case may belong to someone else.
        let is_named = |host: &String| {
            host == named || host.trim_end_matches('.').to_ascii_lowercase() == named
        };
        let hosts = self.hosts.lock().clone();
        if hosts.iter().any(is_named) {
            return true;
        }
        for host in &hosts {
            if self.is_canonical && is_named(&canonical_host(host).await) {
                return true;
            }
        }
        false
    }
}
