//! Reloads key stores and trust stores when their files change, or on request.
//!
//! New connections use the reloaded stores; existing ones are unaffected. Source:
//! `FileChangeWatcher.java`, `QuorumPeerMain`; operations.md 7.7.

use std::sync::Arc;
use std::time::Duration;

use ox_tls::{QuorumTls, StoreReloader, TlsContext};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// The interval at which the key store and trust store files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A list of TLS contexts, each with a name that describes what it is used for.
pub type TlsStores = Vec<(&'static str, Arc<TlsContext>)>;

/// Reloads each TLS key store or trust store when its file changes, and all of them when
/// `reload_requested` is notified. After each round, tells `report_rejection` which renewal is being
/// rejected, if any. Runs until `shutdown_token` is cancelled.
pub(crate) async fn run_tls_reloader(
    contexts: TlsStores,
    quorum: Option<Arc<QuorumTls>>,
    reload_requested: Arc<Notify>,
    report_rejection: impl Fn(Option<String>),
    shutdown_token: CancellationToken,
) {
    if contexts.is_empty() {
        return;
    }
    let to_reloader = |(purpose, context)| match &quorum {
        Some(quorum) if Arc::ptr_eq(&quorum.context, &context) => {
            (purpose, StoreReloader::for_quorum(Arc::clone(quorum)))
        }
        _ => (purpose, StoreReloader::new(context)),
    };
    let mut reloaders: Vec<_> = contexts.into_iter().map(to_reloader).collect();
    loop {
        let forced = tokio::select! {
            () = shutdown_token.cancelled() => return,
            () = reload_requested.notified() => true,
            () = tokio::time::sleep(POLL_INTERVAL) => false,
        };
        let round = spawn_blocking(move || {
            for (purpose, reloader) in &mut reloaders {
                reload_and_log(purpose, reloader, forced);
            }
            reloaders
        });
        // A hung file must not delay a shutdown.
        let Some(Ok(returned)) = shutdown_token.run_until_cancelled(round).await else {
            return;
        };
        reloaders = returned;
        report_rejection(reloaders.iter().find_map(|(purpose, reloader)| {
            let rejection = reloader.rejection()?;
            Some(format!(
                "a rejected TLS certificate for {purpose}: {rejection}"
            ))
        }));
    }
}

fn reload_and_log(purpose: &str, reloader: &mut StoreReloader, forced: bool) {
    match reloader.reload(forced) {
        Ok(false) => {}
        Ok(true) => {
            tracing::info!("reloaded the TLS keys and certificates for {purpose}");
            let context = reloader.context();
            for weakness in context.certificate_weaknesses() {
                tracing::warn!("this server's TLS certificate for {purpose} is weak: {weakness}");
            }
            for expired in context.expired_crls() {
                tracing::warn!("{expired}, so certificates from that CA are refused for {purpose}");
            }
            let quorum = reloader.quorum().into_iter();
            for failure in quorum.flat_map(QuorumTls::check_own_certificates) {
                tracing::warn!("{failure}: other members may reject it");
            }
        }
        Err(error) => tracing::error!(
            "cannot reload the TLS keys and certificates for {purpose}, keeping the previous \
             ones: {error} (oxkeeper doctor explain TLS-1)"
        ),
    }
}
