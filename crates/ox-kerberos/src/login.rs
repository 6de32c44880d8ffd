//! A principal that gets tickets for services when it needs them, and keeps them while they last.
//!
//! Invariant: the ticket cache and the keytab are looked at anew whenever a KDC is asked, so nothing has
//! to be renewed in the background. Source: the order in which `Krb5LoginModule` tries them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;

use crate::{Error, KeytabFile, Principal, Realms, Ticket, TicketCache, file, kdc};

/// Where the first ticket comes from.
#[derive(Debug)]
pub enum Sources {
    /// A ticket cache, and whose it has to be.
    Cache(PathBuf, Option<Principal>),
    Keytab {
        principal: Principal,
        keytab: KeytabFile,
        /// This is tried first.
        cache: Option<PathBuf>,
    },
}

impl Sources {
    fn names(&self) -> (Option<&Principal>, Option<&Path>, Option<&Path>) {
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
pub struct Login {
    sources: Sources,
    realms: Arc<Realms>,
    /// By the name that was asked for.
    tickets: Mutex<BTreeMap<String, Ticket>>,
}

/// Two are equal if they are configured alike.
impl PartialEq for Login {
    fn eq(&self, other: &Self) -> bool {
        self.sources.names() == other.sources.names() && self.realms == other.realms
    }
}

impl Eq for Login {}

impl Login {
    pub fn new(sources: Sources, realms: Arc<Realms>) -> Self {
        Self {
            sources,
            realms,
            tickets: Mutex::default(),
        }
    }

    /// Looks whether there is anything to log in with, without asking a KDC.
    ///
    /// # Errors
    /// There is no keytab, and no valid ticket in the cache.
    pub fn check(&self) -> Result<(), Error> {
        match &self.sources {
            Sources::Cache(path, owner) => cached(path, owner.as_ref()).map(drop),
            Sources::Keytab { .. } => Ok(()),
        }
    }

    /// A ticket for `name/host[@REALM]`.
    ///
    /// # Errors
    /// There is nothing to log in with, or no KDC grants it.
    pub async fn ticket(self: &Arc<Self>, service: &str) -> Result<Ticket, Error> {
        let known = self.tickets.lock().get(service).cloned();
        if let Some(ticket) = known.filter(|ticket| SystemTime::now() < ticket.end) {
            return Ok(ticket);
        }
        // A caller may give up before a slow KDC has answered. Its next attempt then finds the ticket.
        let (login, service) = (Arc::clone(self), service.to_owned());
        let (sender, fetched) = tokio::sync::oneshot::channel();
        tokio::spawn(async move {
            if let Err(Err(unheard)) = sender.send(login.fetch(service).await) {
                tracing::warn!("no Kerberos ticket: {unheard}");
            }
        });
        match fetched.await {
            Ok(ticket) => ticket,
            // The runtime is shutting down, and drops the caller too.
            Err(_) => std::future::pending().await,
        }
    }

    /// Drops the ticket that a service has refused: it may have a new key.
    pub fn forget(&self, service: &Principal) {
        self.tickets
            .lock()
            .retain(|_, ticket| ticket.service != *service);
    }

    async fn fetch(&self, name: String) -> Result<Ticket, Error> {
        let granting = match &self.sources {
            Sources::Cache(path, owner) => cached(path, owner.as_ref())?,
            Sources::Keytab {
                principal,
                keytab,
                cache,
            } => match cache.as_ref().map(|path| cached(path, Some(principal))) {
                Some(Ok(ticket)) => ticket,
                _ => kdc::log_in(&self.realms, principal, &keytab.current()).await?,
            },
        };
        let service = self.realms.service(&name, granting.client.realm())?;
        let ticket = kdc::ticket_for(&self.realms, granting, &service).await?;
        self.tickets.lock().insert(name, ticket.clone());
        Ok(ticket)
    }
}

fn cached(path: &Path, owner: Option<&Principal>) -> Result<Ticket, Error> {
    let unusable = |why: String| Error::file(path, format!("{why}; run kinit"));
    if matches!(path.try_exists(), Ok(false)) {
        return Err(unusable("there is no such ticket cache".to_owned()));
    }
    let cache =
        TicketCache::parse(&file::read(path)?).map_err(|error| unusable(error.to_string()))?;
    if let Some(owner) = owner.filter(|owner| !owner.is_like(&cache.owner)) {
        return Err(unusable(format!(
            "it has tickets of {}, not of {owner}",
            cache.owner
        )));
    }
    cache
        .granting(SystemTime::now())
        .map_err(|error| unusable(error.to_string()))
}
