//! The requests of the workload, in batches that a client pipelines.
//!
//! Every write to a shared znode passes a version, so it fits only one state, and the
//! linearizability search takes linear time.

use crate::wire::{
    JuteWriter, create_request_body, op, path_body, read_body, request, set_data_body, version_body,
};

/// The number of batches after which a writer's sequence repeats.
pub(super) const CYCLE_LENGTH: u64 = 16;

/// The number of znodes that all writers compete for.
pub(super) const SHARED_ZNODES: u64 = 2;

/// Returns the path of the znode that only one writer sets.
pub(super) fn counter_path(subtree: &str) -> String {
    format!("{subtree}/counter")
}

/// Returns the path of a shared znode. Consecutive values of `turn` rotate through them.
pub(super) fn shared_path(root: &str, turn: u64) -> String {
    format!("{root}/shared{}", turn % SHARED_ZNODES)
}

fn get_data(path: &str) -> (i32, JuteWriter) {
    (op::GET_DATA, read_body(path, false))
}

pub(super) fn sync_and_read(path: &str) -> Vec<(i32, JuteWriter)> {
    vec![(op::SYNC, path_body(path)), get_data(path)]
}

/// Returns the batch at `index` in the sequence of the writer that owns `subtree`. `version` is
/// the one that the writer read last.
pub(super) fn writer_batch(
    root: &str,
    subtree: &str,
    index: u64,
    version: i32,
) -> Vec<(i32, JuteWriter)> {
    let own = |name: &str| format!("{subtree}/{name}{index}");
    let create = |path: &str, flags| create_request_body(path, path.as_bytes(), flags);
    let set = |path: &str, name, version| {
        (
            op::SET_DATA,
            set_data_body(path, own(name).as_bytes(), version),
        )
    };
    let (counter, shared) = (
        counter_path(subtree),
        shared_path(root, index / CYCLE_LENGTH),
    );
    match index % CYCLE_LENGTH {
        1 => vec![(op::CREATE, create(&own("n"), 0))],
        2 | 10 => vec![
            set(&counter, "a", -1),
            get_data(&counter),
            set(&counter, "b", -1),
        ],
        3 | 11 => vec![(op::CREATE, create(&own("e"), 1))],
        4 => {
            let paths = ["a", "b"].map(own);
            let creates = paths.iter().map(|path| (op::CREATE, create(path, 0)));
            vec![
                request::multi(creates),
                get_data(&paths[0]),
                get_data(&paths[1]),
            ]
        }
        5 | 13 => sync_and_read(&shared),
        6 | 14 => vec![set(&shared, "a", version), set(&shared, "b", version + 1)],
        9 => vec![(op::CREATE, create(&format!("{root}/sequential-"), 2))],
        12 => {
            let ephemeral = format!("{subtree}/e{}", index - 9);
            vec![(op::DELETE, version_body(&ephemeral, -1))]
        }
        _ => vec![get_data(&counter)],
    }
}
