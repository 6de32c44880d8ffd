//! Reads the tree from the memory of a standalone server whose files are lost or damaged.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ox_admin::cluster::{AdminToken, Command};
use ox_cluster::lost_files::{fetch_statuses, own_member};
use ox_cluster::target::{Target, TargetArgs};
use ox_command::access::ClientOptions;
use ox_command::session::block_on;
use ox_proto::{TxnDigest, Zxid};
use ox_toolkit::state::{IncomingSnapshot, RebuiltState};
use ox_txnlog::CallerError;

/// The server rewrites a deleted token every 5 s, once `dataDir` exists.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A standalone server that is running, and can be asked for its tree.
pub(super) struct RunningServer {
    target: TargetArgs,
    data_dir: PathBuf,
    /// The cause of its files alarm, if it has raised that.
    pub(super) files_alarm: Option<String>,
}

impl RunningServer {
    /// Asks the server of a `zoo.cfg`, which need not be valid: whatever has damaged the data may have
    /// broken the configuration too.
    pub(super) fn find(config: &Path, options: &ClientOptions) -> Option<Self> {
        let target = TargetArgs::new(config.display().to_string(), options.clone());
        let mut status = fetch_statuses(vec![Target::resolve(&target).ok()?]).pop()??;
        let own = own_member(&mut status).filter(|own| own.id.is_none())?;
        Some(Self {
            target,
            data_dir: ox_config::read_data_dir(config)?,
            files_alarm: own.lost_file().map(str::to_owned),
        })
    }

    pub(super) fn read_state(&self) -> Result<RebuiltState, CallerError> {
        let started = Instant::now();
        while AdminToken::read(&self.data_dir.join(AdminToken::FILE_NAME))
            .is_err_and(|error| error.kind() != io::ErrorKind::PermissionDenied)
            && started.elapsed() < TOKEN_TIMEOUT
        {
            std::thread::sleep(POLL_INTERVAL);
        }
        let mut image = IncomingSnapshot::default();
        let mut unparsed = Vec::new();
        let mut on_image = |part: &[u8]| {
            unparsed.extend_from_slice(part);
            let (consumed, _) = image.feed_bytes(&unparsed).map_err(io::Error::other)?;
            unparsed.drain(..consumed);
            Ok(())
        };
        let sent = block_on(Target::resolve(&self.target)?.fetch_tree(&mut on_image))?;
        let sent = sent.map_err(|error| {
            if error.contains(Command::UNSUPPORTED) {
                "this release of the server cannot send its tree; use 'oxkeeper copy'".to_owned()
            } else {
                error
            }
        })?;
        let mut state = image.finish(Zxid(sent.zxid))?;
        let digest = sent.digest.map(|tree_digest| TxnDigest {
            version: TxnDigest::FORMAT_VERSION,
            tree_digest,
        });
        state.verify_digest_after_leader_sync(digest.as_ref());
        Ok(state)
    }
}
