//! A breadth-first search for znodes with large data or many children.
//!
//! Invariant: the search is limited in time and requests, reads no data, and does not list a znode
//! that reports many children.

use std::collections::VecDeque;
use std::time::Duration;

use ox_client::Client;
use ox_proto::path;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::ensemble::LargeZnode;

pub(super) const TIME_LIMIT: Duration = Duration::from_secs(8);

/// The maximum number of znodes that are inspected.
const MAX_ZNODES: usize = 50_000;

/// The maximum number of children of a znode that is listed.
const MAX_LISTED_CHILDREN: usize = 10_000;

/// The length of the longest path that is inspected, in bytes. It limits the size of the queue.
const MAX_PATH_BYTES: usize = 1024;

const MAX_CONCURRENT_REQUESTS: usize = 16;

/// Returns the large znodes that are found within the limits. Unreadable znodes are skipped.
pub(super) async fn search(client: &Client) -> Vec<LargeZnode> {
    let mut found = Vec::new();
    let walk = async {
        let mut queue = VecDeque::from([path::ROOT_PATH.to_owned()]);
        let mut budget = MAX_ZNODES;
        let mut running = JoinSet::new();
        loop {
            while running.len() < MAX_CONCURRENT_REQUESTS
                && let Some(path) = queue.pop_front()
            {
                running.spawn(inspect(client.clone(), path));
            }
            let Some(inspected) = running.join_next().await else {
                return;
            };
            let Ok(Some((znode, names))) = inspected else {
                continue;
            };
            let names = names.iter();
            let names = names.filter(|name| znode.path.len() + name.len() < MAX_PATH_BYTES);
            for name in names.take(budget) {
                queue.push_back(path::join_child(&znode.path, name));
                budget -= 1;
            }
            if znode.is_large() {
                found.push(znode);
            }
        }
    };
    // After a timeout, report what has been found.
    let _ = timeout(TIME_LIMIT, walk).await;
    found
}

/// Returns the size of a znode and, unless there are too many, the names of its children.
async fn inspect(client: Client, path: String) -> Option<(LargeZnode, Vec<String>)> {
    /// The size of the length prefix of each serialized name.
    const LENGTH_PREFIX_BYTES: usize = 4;
    let stat = client.exists(&path, false).await.ok()??;
    // ClickHouse Keeper's count can be zero or negative for a znode that has children.
    let reported = usize::try_from(stat.num_children).unwrap_or(0);
    let names = match reported {
        0..=MAX_LISTED_CHILDREN => match client.children(&path, false).await {
            Ok(listed) => Some(listed.children),
            // Older servers reveal the data size of an unreadable znode.
            Err(_) => Some(Vec::new()),
        },
        _ => None,
    };
    let children = names.as_ref().map_or(reported, Vec::len);
    let list_bytes = |names: &Vec<String>| {
        let sizes = names.iter().map(|name| LENGTH_PREFIX_BYTES + name.len());
        sizes.sum()
    };
    let znode = LargeZnode {
        path,
        data_bytes: usize::try_from(stat.data_length).ok()?,
        children,
        child_list_bytes: names.as_ref().map(list_bytes),
    };
    Some((znode, names.unwrap_or_default()))
}
