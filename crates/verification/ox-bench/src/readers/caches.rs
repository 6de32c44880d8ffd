//! The requests with which Curator's caches load and watch a tree.

use std::time::Duration;

use ox_jute::Jute as _;
use ox_proto::{AddWatchRequest, OpCode};

use crate::Error;
use crate::connection::write_request;
use crate::load::{self, LoadResult};
use crate::pool::ConnectionPool;
use crate::template::RequestTemplate;
use crate::workload::{PATH_DIGITS, SMALL_ZNODES};

const PERSISTENT_RECURSIVE_MODE: i32 = 1;

/// A cache recipe. Both send an asynchronous getData and getChildren2 for every znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheRecipe {
    /// Sets one persistent recursive watch first.
    CuratorCache,
    /// Sets a watch with every read.
    TreeCache,
}

/// Loads [`SMALL_ZNODES`] on every connection.
pub(super) fn load_tree(
    clients: &mut ConnectionPool,
    recipe: CacheRecipe,
    outstanding: usize,
) -> Result<LoadResult, Error> {
    let mut caches = Vec::from_iter((0..clients.len()).map(|_| Cache::new(recipe)));
    load::run_closed_loop(clients, outstanding, Duration::MAX, |index, out| {
        caches[index].write_request(out);
    })
}

/// The progress of one client.
struct Cache {
    needs_recursive_watch: bool,
    root_reads: [RequestTemplate; 2],
    child_reads: [RequestTemplate; 2],
    reads_sent: u64,
}

impl Cache {
    fn new(recipe: CacheRecipe) -> Self {
        let watch = recipe == CacheRecipe::TreeCache;
        let reads = |prefix: &str, digits| {
            [OpCode::GetData, OpCode::GetChildren2]
                .map(|op| RequestTemplate::read_with_watch(op, prefix, digits, watch))
        };
        Self {
            needs_recursive_watch: !watch,
            root_reads: reads(SMALL_ZNODES.path, 0),
            child_reads: reads(&SMALL_ZNODES.child_path_prefix(), PATH_DIGITS),
            reads_sent: 0,
        }
    }

    /// Appends the next request, or nothing if the whole tree has been requested.
    fn write_request(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.needs_recursive_watch) {
            let request = AddWatchRequest {
                path: Some(SMALL_ZNODES.path.into()),
                mode: PERSISTENT_RECURSIVE_MODE,
            };
            return write_request(OpCode::AddWatch, out, |out| request.encode(out));
        }
        let read = usize::from(self.reads_sent % 2 == 1);
        match (self.reads_sent / 2).checked_sub(1) {
            None => self.root_reads[read].write(|| 0, out),
            Some(child) if child < SMALL_ZNODES.znodes => {
                self.child_reads[read].write(|| child, out);
            }
            Some(_) => return,
        }
        self.reads_sent += 1;
    }
}

#[cfg(test)]
mod tests {
    use ox_jute::{Decoder, FrameSplitter};
    use ox_proto::{ReadRequest, RequestHeader};

    use super::*;

    #[test]
    fn each_recipe_reads_and_watches_every_znode_once() {
        for (recipe, watch) in [
            (CacheRecipe::CuratorCache, false),
            (CacheRecipe::TreeCache, true),
        ] {
            let mut cache = Cache::new(recipe);
            let mut out = Vec::new();
            (0..3 * SMALL_ZNODES.znodes).for_each(|_| cache.write_request(&mut out));
            let mut frames = FrameSplitter::new(&out, 100);
            let mut next = |op: OpCode| {
                let mut input = Decoder::new(frames.next_frame().unwrap().unwrap());
                assert_eq!(RequestHeader::decode(&mut input).unwrap().r#type, op.code());
                input
            };
            if !watch {
                let request = AddWatchRequest::decode(&mut next(OpCode::AddWatch)).unwrap();
                assert_eq!(request.mode, 1);
            }
            let children = (0..SMALL_ZNODES.znodes).map(|child| SMALL_ZNODES.child_path(child));
            for path in std::iter::once(SMALL_ZNODES.path.to_owned()).chain(children) {
                for op in [OpCode::GetData, OpCode::GetChildren2] {
                    let request = ReadRequest::decode(&mut next(op)).unwrap();
                    assert_eq!((&request.path, request.watch), (&path, watch));
                }
            }
            assert!(frames.remaining().is_empty());
        }
    }
}
