//! Compares the shadow's tree with the tree that Oxkeeper loads from a member's files.
//!
//! Invariants: both trees are at the same zxid, so writes cause no difference. The result names
//! znodes and fields, but no values.

use std::time::{Duration, Instant};

use ox_command::text::escape_for_display;
use ox_config::Config;
use ox_proto::Zxid;
use ox_toolkit::compare::{ComparisonScope, ComparisonSide, ZnodeDifference, compare_trees};
use ox_toolkit::directory::{DataDirListing, DirectoryError};
use ox_toolkit::state::{RebuiltState, RestoreError};
use ox_txnlog::CallerError;

const MAX_EXAMPLES: usize = 20;
const MAX_PATH_BYTES: usize = 500;

/// The time allowed for a member to log a transaction that the leader has committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Comparison {
    pub(super) zxid: Zxid,
    pub(super) znodes: usize,
    pub(super) differences: usize,
    pub(super) examples: Vec<String>,
    /// The first digest in the member's files that their own contents contradict.
    pub(super) mismatch: Option<String>,
    /// The other anomalies in the member's files, such as a snapshot that had to be skipped.
    pub(super) warnings: Vec<String>,
}

/// Compares the trees. `is_serving` says whether the member is synchronized with the leader.
pub(super) fn compare(
    shadow: &RebuiltState,
    member: &Config,
    is_serving: bool,
) -> Result<Comparison, CallerError> {
    let zxid = shadow.tree.last_zxid();
    let mut stored = load(member, zxid, is_serving).map_err(|error| match error {
        RestoreError::Directory(DirectoryError::NoLogs(_)) => {
            format!(
                "{} contains no transaction logs",
                member.data_log_dir.display()
            )
        }
        error => error.to_string(),
    })?;
    let (mut differences, mut examples) = (0, Vec::new());
    compare_trees(
        &shadow.tree,
        &stored.tree,
        ComparisonScope::Everything,
        |difference| {
            differences += 1;
            if examples.len() < MAX_EXAMPLES {
                examples.push(describe(&difference));
            }
            Ok::<_, CallerError>(())
        },
    )?;
    let mismatch = stored.verify_digests().err().map(|error| error.to_string());
    stored
        .warnings
        .retain(|warning| Some(warning) != mismatch.as_ref());
    Ok(Comparison {
        zxid,
        znodes: shadow.tree.node_count(),
        differences,
        examples,
        mismatch,
        warnings: stored.warnings,
    })
}

fn load(member: &Config, zxid: Zxid, is_serving: bool) -> Result<RebuiltState, RestoreError> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let may_wait = is_serving && Instant::now() < deadline;
        let files = DataDirListing::open(&member.data_dir, Some(&member.data_log_dir))?;
        match RebuiltState::load(&files, zxid) {
            // The start of an epoch is in no log, and has the state of the transaction before it.
            Err(RestoreError::TooLate { last, .. }) if is_serving && zxid.counter() == 0 => {
                return RebuiltState::load(&files, last);
            }
            Err(RestoreError::TooLate { .. }) if may_wait => std::thread::sleep(CATCH_UP_INTERVAL),
            loaded => return loaded,
        }
    }
}

fn describe(difference: &ZnodeDifference) -> String {
    let path = &difference.path;
    let (shown, rest) = path.split_at(path.floor_char_boundary(MAX_PATH_BYTES));
    let path = format!(
        "{}{}",
        escape_for_display(shown),
        if rest.is_empty() { "" } else { "..." }
    );
    match difference.side {
        ComparisonSide::Left => format!("{path} is missing from the member's files"),
        ComparisonSide::Right => format!("{path} exists only in the member's files"),
        ComparisonSide::Both => {
            let fields = Vec::from_iter(difference.fields.iter().map(|field| field.name));
            format!("{path} differs in {}", fields.join(", "))
        }
    }
}
