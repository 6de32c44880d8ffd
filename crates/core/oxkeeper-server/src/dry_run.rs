//! Runs the steps of startup that read files, to predict whether a server would start.

use std::hash::{BuildHasher as _, RandomState};

use ox_config::Config;
use ox_store::StartedStore;
use ox_txnlog::DataDirs;
use ox_zab::{LogHistory, Peer};

use crate::error::ServeError;
use crate::security::SecurityContext;
use crate::settings;

/// Loads the database, the key stores and the stored configurations. `dirs` must be on a disk that
/// discards writes, because they are not locked.
///
/// # Errors
/// Returns the error that would prevent startup.
pub fn dry_run_startup(config: &Config, dirs: &DataDirs) -> Result<StartedStore, ServeError> {
    let seed = RandomState::new().hash_one("hash seed");
    let store = settings::store_settings(config, seed);
    let found = ox_store::start_store(dirs, &store)?;
    SecurityContext::load(config, settings::auth_settings(config), None)?;
    if let (Some(ensemble), Some(epochs), Some(files)) =
        (&config.ensemble, found.epochs, &store.config_files)
    {
        let (tree, state) = (&found.state.tree, found.data.metadata.state);
        let mut peer = Peer::new_member(
            settings::zab_settings(config, &store, seed),
            settings::initial_membership(ensemble, epochs),
            LogHistory::new(tree.last_zxid(), 0),
        );
        ox_store::load_stored_configs(dirs, files, tree, state, &mut peer)?;
    }
    Ok(found)
}
