//! Searches for znodes by a substring of their name, or of their path if the text has a slash.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_proto::path;
use ox_server::service::ServerContext;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::api::{ApiError, ConsoleState, QueryString};
use super::children::contains_ignore_case;
use crate::caller::Caller;
use crate::paging::{PageBuilder, PageKey, PagePosition};

/// The time limit for one search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of znodes scanned per acquisition of the database lock.
const SCAN_BATCH_SIZE: usize = 4096;

#[derive(Serialize)]
pub(super) struct SearchResult {
    paths: Vec<String>,
    page: PagePosition,
    #[serde(rename = "looked_at")]
    scanned: usize,
    /// False if the time limit was reached, so more matches may exist.
    #[serde(rename = "is_whole")]
    is_complete: bool,
    /// The number of znodes whose children the caller may not list.
    unreadable: usize,
    /// Whether the text is a valid path that the caller cannot discover. It may have been deleted.
    is_unmatched_path: bool,
}

/// How well a znode matches, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    WholePath,
    WholeName,
    Part,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    rank: Rank,
    path: String,
}

impl fmt::Display for Match {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.rank as u8, self.path)
    }
}

impl PageKey for Match {
    fn parse(text: &str) -> Option<Self> {
        let (rank, path) = text.split_once(':')?;
        let ranks = [Rank::WholePath, Rank::WholeName, Rank::Part];
        Some(Self {
            rank: *ranks.get(rank.parse::<usize>().ok()?)?,
            path: path.to_owned(),
        })
    }

    fn heap_bytes(&self) -> usize {
        self.path.len()
    }
}

/// A znode whose children have not all been searched yet. The first `children` children remain to
/// be searched.
struct PendingScan {
    path: String,
    children: usize,
}

/// A search in progress.
struct Search<'a> {
    context: &'a ServerContext,
    caller: &'a Caller,
    /// The text in lowercase.
    substring: String,
    is_path_search: bool,
    /// The match that was looked up instead of searched for.
    whole_path: Option<&'a str>,
    pending: Vec<PendingScan>,
    page: PageBuilder<'a, Match>,
    scanned: usize,
    unreadable: usize,
}

/// Runs a search on a blocking thread.
pub(super) async fn handle_search_request(
    console: &ConsoleState,
    caller: Caller,
    query: &QueryString<'_>,
) -> Result<SearchResult, ApiError> {
    let typed = query.get("text").unwrap_or_default().into_owned();
    if typed.is_empty() {
        return Err(ApiError::bad_request("Missing parameter: text"));
    }
    let below = query
        .get("below")
        .map_or(path::ROOT_PATH.into(), |below| below.into_owned());
    let cursor = query.cursor("")?;
    let context = Arc::clone(&console.context);
    let search = move |token: CancellationToken| {
        let text = trim_pasted(&typed);
        let substring = text.to_lowercase();
        let text = Some(text.trim_end_matches('/'))
            .filter(|path| !path.is_empty())
            .unwrap_or(text);
        let is_path = below == path::ROOT_PATH && path::is_valid(text);
        // In a large tree, the search may stop before it reaches this path.
        let is_found = is_path && {
            let tree = &context.storage.database.read().tree;
            tree.get_node(text).is_some()
                && caller.may_discover_path(&context, tree, path::ROOT_PATH, text)
        };
        let mut search = Search {
            context: &context,
            caller: &caller,
            substring,
            is_path_search: typed.contains('/'),
            whole_path: is_found.then_some(text),
            pending: vec![PendingScan {
                path: below,
                children: usize::MAX,
            }],
            page: PageBuilder::new(&cursor),
            scanned: 0,
            unreadable: 0,
        };
        search.run(&token);
        let (matches, page) = search.page.finish();
        SearchResult {
            paths: matches.into_iter().map(|(found, ())| found.path).collect(),
            page,
            scanned: search.scanned,
            is_complete: search.pending.is_empty(),
            unreadable: search.unreadable,
            is_unmatched_path: is_path && !is_found,
        }
    };
    console.run_blocking(search).await
}

/// Removes surrounding whitespace, unless nothing else would remain.
fn trim_pasted(typed: &str) -> &str {
    match typed.trim() {
        "" => typed,
        trimmed => trimmed,
    }
}

impl Search<'_> {
    fn run(&mut self, token: &CancellationToken) {
        if let Some(path) = self.whole_path {
            let (rank, path) = (Rank::WholePath, path.to_owned());
            self.page.offer(&Match { rank, path }, || ());
        }
        let started = Instant::now();
        while started.elapsed() < SEARCH_TIMEOUT
            && !token.is_cancelled()
            && let Some(parent) = self.pending.pop()
        {
            self.scan_batch(&parent);
        }
    }

    /// Searches some of a znode's children, if the caller may list them.
    fn scan_batch(&mut self, parent: &PendingScan) {
        let (context, caller) = (self.context, self.caller);
        let database = context.storage.database.read();
        let Some(node) = database.tree.get_node(&parent.path) else {
            return;
        };
        if !caller.may_read(context, node.acl()) {
            self.unreadable += 1;
            return;
        }
        // Scan backwards, because deleting a child moves the last child into its slot.
        let end = parent.children.min(node.child_count());
        let start = end.saturating_sub(SCAN_BATCH_SIZE);
        if start > 0 {
            self.pending.push(PendingScan {
                path: parent.path.clone(),
                children: start,
            });
        }
        for (name, child) in node.children_in_range(start..end) {
            if let Some(found) = self.match_child(&parent.path, name) {
                self.page.offer(&found, || ());
            }
            // The count of unreadable znodes must not reveal which of them are leaves.
            if child.child_count() > 0 || !caller.may_read(context, child.acl()) {
                self.pending.push(PendingScan {
                    path: path::join_child(&parent.path, name),
                    children: usize::MAX,
                });
            }
        }
        self.scanned += end - start;
    }

    fn match_child(&self, parent: &str, name: &str) -> Option<Match> {
        let is_in_name = contains_ignore_case(name, &self.substring);
        if !is_in_name && !self.is_path_search {
            return None;
        }
        let path = path::join_child(parent, name);
        let is_match = is_in_name || contains_ignore_case(&path, &self.substring);
        let rank = if is_in_name && name.to_lowercase() == self.substring {
            Rank::WholeName
        } else {
            Rank::Part
        };
        (is_match && self.whole_path != Some(&path)).then_some(Match { rank, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_text_is_trimmed_but_never_emptied() {
        for (typed, text) in [
            (" /a/b/\n", "/a/b/"),
            ("a b ", "a b"),
            (" / ", "/"),
            ("  ", "  "),
        ] {
            assert_eq!(trim_pasted(typed), text);
        }
    }
}
