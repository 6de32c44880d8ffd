//! Reloads the stores of a TLS context, unless that would replace a certificate with a worse one.
//!
//! Invariants: the quorum's key stores and trust stores change together. CRLs, and the trust stores
//! of other ports, load whatever the state of the other files, so a failed renewal never delays a
//! revocation. Source: `FileChangeWatcher.java`; decision 0019.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::context::{
    FileStamp, Keys, LoadError, Stores, TlsContext, Trust, load_crls, read_store_stamps,
};
use crate::own_certificate::{CertificateCheck, CertificateFailure, CheckResults};
use crate::quorum::QuorumTls;

/// How often files that failed to load are read again although they have not changed. With
/// `refuseWeakCertificates`, a certificate loads only once it is valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Why a reload has kept some of the previous stores.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error(transparent)]
    Load(#[from] LoadError),
    /// A new certificate fails a check that the one in use passes.
    #[error(transparent)]
    Rejected(#[from] CertificateFailure),
}

/// Applies changes of the files to a [`TlsContext`].
pub struct StoreReloader {
    context: Arc<TlsContext>,
    quorum: Option<Arc<QuorumTls>>,
    stamps: Vec<FileStamp>,
    /// When to read the files again, if one has failed to load.
    retry_at: Option<Instant>,
    renewal: Option<Renewal>,
}

/// Stores that have been loaded, but are not in use.
struct Renewal {
    stores: Stores,
    /// The addresses of the member's own hosts. They are kept once they are known, so that a later
    /// DNS failure cannot make the certificate in use fail too.
    addresses: Vec<IpAddr>,
    rejection: Option<CertificateFailure>,
}

impl StoreReloader {
    /// Creates the reloader of a port for clients, which checks only a new certificate's dates.
    pub fn new(context: Arc<TlsContext>) -> Self {
        Self {
            stamps: context.initial_stamps.clone(),
            context,
            quorum: None,
            retry_at: None,
            renewal: None,
        }
    }

    /// Creates the reloader of the quorum's stores, which checks them as a peer would.
    pub fn for_quorum(quorum: Arc<QuorumTls>) -> Self {
        let mut reloader = Self::new(Arc::clone(&quorum.context));
        reloader.quorum = Some(quorum);
        reloader
    }

    pub fn context(&self) -> &TlsContext {
        &self.context
    }

    pub fn quorum(&self) -> Option<&QuorumTls> {
        self.quorum.as_deref()
    }

    /// Returns why the certificate in the files is not in use, if it has been rejected.
    pub fn rejection(&self) -> Option<&CertificateFailure> {
        self.renewal.as_ref()?.rejection.as_ref()
    }

    /// Reads the files if they have changed or `force` is set, and checks a rejected renewal again.
    /// Returns whether this call has completed a reload. Blocks on files and DNS.
    ///
    /// # Errors
    /// Fails if a file cannot be loaded, or a certificate is rejected. Each failure is returned once,
    /// unless the files change or `force` is set.
    pub fn reload(&mut self, force: bool) -> Result<bool, ReloadError> {
        // Record the metadata first, so that a change during loading is detected by the next call.
        let stamps = read_store_stamps(self.context.settings());
        // A requested reload continues until it succeeds, even if files are otherwise not watched.
        let is_incomplete = self.renewal.is_some() || self.retry_at.is_some();
        let is_watched = self.context.settings().reload || is_incomplete;
        let is_requested = force || (is_watched && stamps != self.stamps);
        let is_retry_due = self.retry_at.is_some_and(|at| Instant::now() >= at);
        if !is_requested && !is_retry_due {
            return Ok(self.judge_renewal()? && self.retry_at.is_none());
        }
        self.stamps = stamps;
        let loaded = self.read_files();
        self.retry_at = loaded.is_err().then(|| Instant::now() + RETRY_INTERVAL);
        let judged = self.judge_renewal();
        match loaded {
            Ok(()) => judged,
            Err(error) if is_requested => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    /// Installs what needs no check, and makes the rest the pending renewal. Returns the first error,
    /// after it has done so with the files that do load.
    fn read_files(&mut self) -> Result<(), LoadError> {
        let settings = self.context.settings();
        let keys = Keys::load(settings);
        let trust = Trust::load(settings);
        let crls = load_crls(settings.crls.as_deref());
        let mut active = self.context.stores();
        if let Ok(crls) = &crls {
            active.crls.clone_from(crls);
        }
        if let Ok(trust) = &trust
            && self.quorum.is_none()
        {
            active.trust = trust.clone();
        }
        let pair = match (&keys, &trust, &self.quorum) {
            (Ok(keys), Ok(trust), _) => Some((keys, trust)),
            (Ok(keys), Err(_), None) => Some((keys, &active.trust)),
            _ => None,
        };
        self.renewal = pair.map(|(keys, trust)| Renewal {
            stores: Stores {
                keys: keys.clone(),
                trust: trust.clone(),
                crls: active.crls.clone(),
            },
            addresses: Vec::new(),
            rejection: None,
        });
        self.context.install(active)?;
        keys?;
        trust?;
        crls?;
        Ok(())
    }

    /// Installs the pending renewal if it is acceptable now, and returns whether it has done so.
    fn judge_renewal(&mut self) -> Result<bool, ReloadError> {
        let Some(mut renewal) = self.renewal.take() else {
            return Ok(false);
        };
        let Some(failure) = self.find_regression(&mut renewal) else {
            self.context.install(renewal.stores)?;
            return Ok(true);
        };
        let previous = renewal.rejection.replace(failure.clone());
        self.renewal = Some(renewal);
        if previous.as_ref() == Some(&failure) {
            Ok(false)
        } else {
            Err(failure.into())
        }
    }

    /// Returns a check that the renewal fails and the stores in use pass, unless those are unusable.
    fn find_regression(&self, renewal: &mut Renewal) -> Option<CertificateFailure> {
        let check = |stores: &Stores, addresses: &[IpAddr]| match &self.quorum {
            Some(quorum) => CheckResults::of_member(quorum, stores, addresses),
            None => CheckResults::of_port(self.context.settings(), stores),
        };
        let active = self.context.stores();
        let mut new = check(&renewal.stores, &renewal.addresses);
        if let Some(quorum) = &self.quorum
            && new.has_failed(CertificateCheck::Host)
            && renewal.addresses.is_empty()
        {
            renewal.addresses = resolve(&quorum.own_hosts.current_hosts());
            new = check(&renewal.stores, &renewal.addresses);
        }
        let old = check(&active, &renewal.addresses);
        // Any other failure may be only local: the peers may know another name, or trust another CA.
        if old.has_failed(CertificateCheck::Dates) || old.has_failed(CertificateCheck::Revocation) {
            return None;
        }
        new.find_regression(&old)
    }
}

fn resolve(hosts: &[String]) -> Vec<IpAddr> {
    let lookups = hosts
        .iter()
        .filter_map(|host| (host.trim_matches(['[', ']']), 0).to_socket_addrs().ok());
    let addresses = lookups.flatten();
    addresses
        .map(|address| address.ip().to_canonical())
        .collect()
}
