//! A client principal that obtains service tickets on demand and caches them until they expire.
//!
//! Invariant: the ticket cache and the keytab are checked again before each KDC request, so no
//! background renewal is needed. Source: `Krb5LoginModule`, for the order in which they are tried.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

use crate::{
    Error, Keytab, KeytabFile, Principal, RealmConfig, Ticket, TicketCache, codes, file, kdc,
};

/// How long to wait before retrying a login with a key that the KDC rejected. A KDC may lock out a
/// principal after a few failures, which would affect every ensemble member that uses that
/// principal.
const WRONG_KEY_BACKOFF: Duration = Duration::from_secs(120);

/// The source of the ticket-granting ticket.
#[derive(Debug)]
pub enum CredentialSource {
    /// A ticket cache, and optionally the principal that must own it.
    Cache(PathBuf, Option<Principal>),
    Keytab {
        principal: Principal,
        keytab: KeytabFile,
        /// A ticket cache to try before the keytab.
        cache: Option<PathBuf>,
    },
}

impl CredentialSource {
    fn principal_and_paths(&self) -> (Option<&Principal>, Option<&Path>, Option<&Path>) {
        match self {
            Self::Cache(cache, owner) => (owner.as_ref(), Some(cache), None),
            Self::Keytab {
                principal,
                keytab,
                cache,
            } => (Some(principal), cache.as_deref(), Some(keytab.path())),
        }
    }
}

#[derive(Debug)]
pub struct KerberosLogin {
    sources: CredentialSource,
    realms: Arc<RealmConfig>,
    /// Cached tickets, keyed by the requested service name.
    tickets: Mutex<BTreeMap<String, Ticket>>,
    last_failure: Mutex<Option<FailedLogin>>,
}

/// The most recent login attempt that failed because the KDC rejected the key.
#[derive(Debug)]
struct FailedLogin {
    keytab: Arc<Keytab>,
    until: Instant,
    error: Error,
}

/// Two logins are equal if they have the same configuration. Cached tickets are ignored.
impl PartialEq for KerberosLogin {
    fn eq(&self, other: &Self) -> bool {
        self.sources.principal_and_paths() == other.sources.principal_and_paths()
            && self.realms == other.realms
    }
}

impl Eq for KerberosLogin {}

impl KerberosLogin {
    pub fn new(sources: CredentialSource, realms: Arc<RealmConfig>) -> Self {
        Self {
            sources,
            realms,
            tickets: Mutex::default(),
            last_failure: Mutex::default(),
        }
    }

    /// Checks that credentials are available, without contacting a KDC.
    ///
    /// # Errors
    /// Fails if there is neither a keytab nor a valid ticket in the cache.
    pub fn check_credentials(&self) -> Result<(), Error> {
        match &self.sources {
            CredentialSource::Cache(path, owner) => load_cached_tgt(path, owner.as_ref()).map(drop),
            CredentialSource::Keytab { .. } => Ok(()),
        }
    }

    /// Returns a ticket for the service `name/host[@REALM]`.
    ///
    /// # Errors
    /// Fails if no credentials are available or no KDC issues the ticket.
    pub async fn get_or_fetch_ticket(self: &Arc<Self>, service: &str) -> Result<Ticket, Error> {
        let known = self.tickets.lock().get(service).cloned();
        if let Some(ticket) = known.filter(|ticket| SystemTime::now() < ticket.end) {
            return Ok(ticket);
        }
        // The caller may time out before a slow KDC replies. Finish the request anyway, so that its
        // next attempt finds the ticket.
        let (login, service) = (Arc::clone(self), service.to_owned());
        let (sender, fetched) = tokio::sync::oneshot::channel();
        tokio::spawn(async move {
            if let Err(Err(undelivered)) = sender.send(login.fetch_ticket(service).await) {
                tracing::warn!("cannot obtain a Kerberos ticket: {undelivered}");
            }
        });
        match fetched.await {
            Ok(ticket) => ticket,
            // The runtime is shutting down and will drop the caller too.
            Err(_) => std::future::pending().await,
        }
    }

    /// Discards the cached ticket for a service that rejected it, because the service's key may
    /// have changed.
    pub fn evict_ticket(&self, service: &Principal) {
        self.tickets
            .lock()
            .retain(|_, ticket| ticket.service != *service);
    }

    async fn log_in(
        &self,
        principal: &Principal,
        keytab: Arc<Keytab>,
        now: Instant,
    ) -> Result<Ticket, Error> {
        if let Some(last_failure) = &*self.last_failure.lock()
            && Arc::ptr_eq(&last_failure.keytab, &keytab)
            && now < last_failure.until
        {
            return Err(last_failure.error.clone());
        }
        let outcome = kdc::request_tgt(&self.realms, principal, &keytab).await;
        if let Err(error @ Error::Protocol { code, .. }) = &outcome
            && *code == codes::PREAUTH_FAILED
        {
            let (until, error) = (now + WRONG_KEY_BACKOFF, error.clone());
            *self.last_failure.lock() = Some(FailedLogin {
                keytab,
                until,
                error,
            });
        }
        outcome
    }

    /// Obtains a service ticket. If the request fails for the realm in the service name, retries
    /// with the realm that the JDK would use. The JDK ignores the realm in a service name, so
    /// existing configurations may specify a wrong one.
    async fn obtain_service_ticket(&self, tgt: Ticket, name: &str) -> Result<Ticket, Error> {
        let own = tgt.client.realm();
        let named = self.realms.resolve_service_principal(name, own)?;
        let bare = name.split_once('@').map_or(name, |(bare, _)| bare);
        let mapped = self.realms.resolve_service_principal(bare, own)?;
        match kdc::request_service_ticket(&self.realms, tgt.clone(), &named).await {
            Err(error) if mapped != named => {
                let Ok(ticket) = kdc::request_service_ticket(&self.realms, tgt, &mapped).await
                else {
                    return Err(error);
                };
                tracing::warn!(
                    "cannot obtain a Kerberos ticket for {named}: {error}; falling back to {mapped}"
                );
                Ok(ticket)
            }
            outcome => outcome,
        }
    }

    async fn fetch_ticket(&self, name: String) -> Result<Ticket, Error> {
        let tgt = match &self.sources {
            CredentialSource::Cache(path, owner) => load_cached_tgt(path, owner.as_ref())?,
            CredentialSource::Keytab {
                principal,
                keytab,
                cache,
            } => match cache
                .as_ref()
                .map(|path| load_cached_tgt(path, Some(principal)))
            {
                Some(Ok(ticket)) => ticket,
                _ => {
                    self.log_in(principal, keytab.get_or_reload(), Instant::now())
                        .await?
                }
            },
        };
        let ticket = self.obtain_service_ticket(tgt, &name).await?;
        self.tickets.lock().insert(name, ticket.clone());
        Ok(ticket)
    }
}

fn load_cached_tgt(path: &Path, owner: Option<&Principal>) -> Result<Ticket, Error> {
    // Include the cache name, because a plain `kinit` may write to a keyring instead.
    let unusable = |reason: String| {
        Error::in_file(
            path,
            format!("{reason}; run kinit -c FILE:{}", path.display()),
        )
    };
    if matches!(path.try_exists(), Ok(false)) {
        return Err(unusable("the ticket cache does not exist".to_owned()));
    }
    let cache =
        TicketCache::parse(&file::read(path)?).map_err(|error| unusable(error.to_string()))?;
    if let Some(owner) = owner.filter(|owner| !owner.eq_ignore_case(&cache.owner)) {
        return Err(unusable(format!(
            "the ticket cache belongs to {}, not to {owner}",
            cache.owner
        )));
    }
    cache
        .into_tgt(SystemTime::now())
        .map_err(|error| unusable(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use der::asn1::Any;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::messages::{KRB_ERROR, KrbError, PROTOCOL_VERSION, encode, to_kerberos_time};
    use crate::testing;

    /// Runs a mock KDC that rejects every key.
    async fn reject_all_requests(listener: TcpListener, requests: Arc<AtomicUsize>) {
        let response = encode::<KRB_ERROR>(KrbError {
            pvno: PROTOCOL_VERSION,
            msg_type: KRB_ERROR,
            ctime: None,
            cusec: None,
            stime: to_kerberos_time(testing::fixed_time()).unwrap().0,
            susec: Any::null(),
            error_code: codes::PREAUTH_FAILED,
            crealm: None,
            cname: None,
            realm: None,
            sname: None,
            e_text: None,
            e_data: None,
        })
        .unwrap();
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; stream.read_u32().await.unwrap() as usize];
            stream.read_exact(&mut request).await.unwrap();
            requests.fetch_add(1, Ordering::SeqCst);
            stream
                .write_u32(response.len().try_into().unwrap())
                .await
                .unwrap();
            stream.write_all(&response).await.unwrap();
        }
    }

    #[tokio::test]
    async fn rejected_key_is_retried_only_after_backoff_or_keytab_change() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (mut realms, requests) = (RealmConfig::default(), Arc::default());
        realms.set_default_realm(
            testing::SAMPLE_REALM,
            &listener.local_addr().unwrap().to_string(),
        );
        tokio::spawn(reject_all_requests(listener, Arc::clone(&requests)));
        let login =
            KerberosLogin::new(CredentialSource::Cache(PathBuf::new(), None), realms.into());
        let (old, new, now) = (
            testing::make_acceptor(),
            testing::make_acceptor(),
            Instant::now(),
        );
        for (own, time, expected) in [
            (&old, now, 1),
            (&old, now + WRONG_KEY_BACKOFF / 2, 1),
            (&old, now + WRONG_KEY_BACKOFF, 2),
            (&new, now + WRONG_KEY_BACKOFF, 3),
        ] {
            let outcome = login
                .log_in(&own.service, own.keytab.get_or_reload(), time)
                .await;
            assert!(outcome.unwrap_err().to_string().contains("(24)"));
            assert_eq!(requests.load(Ordering::SeqCst), expected);
        }
    }

    #[test]
    fn kinit_hint_names_the_ticket_cache() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing").display().to_string();
        let error = load_cached_tgt(missing.as_ref(), None).unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with(&format!("kinit -c FILE:{missing}"))
        );
    }
}
