//! Selects one page of a sorted list from items that arrive in any order, in bounded memory.
//!
//! Invariant: a page has no gaps, so following the cursors reaches every item that stays in the
//! list. Cursors and counts reveal the keys that were offered, so offer only what the caller may see.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt::Display;

use ox_proto::SessionId;
use ox_toolkit::client_ids::parse_session_id;
use serde::{Deserialize, Serialize};

/// The maximum number of items on a page of the console.
pub(crate) const PAGE_LEN: usize = 200;

/// The maximum total size of the keys on a page with more than one item.
const MAX_KEY_BYTES: usize = 1 << 20;

/// The unique sort key of an item. Its text, which is never empty, is a cursor.
pub(crate) trait PageKey: Ord + Clone + Display {
    fn parse(text: &str) -> Option<Self>;
    fn heap_bytes(&self) -> usize;
}

impl PageKey for String {
    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }

    fn heap_bytes(&self) -> usize {
        self.len()
    }
}

impl PageKey for SessionId {
    fn parse(text: &str) -> Option<Self> {
        parse_session_id(text).ok()
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

/// Which page of a list is requested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cursor<K> {
    #[default]
    First,
    After(K),
    Before(K),
    Last,
}

impl<K> Cursor<K> {
    fn is_backward(&self) -> bool {
        matches!(self, Self::Before(_) | Self::Last)
    }

    /// Orders keys by their distance from the cursor.
    fn compare<Q: Ord + ?Sized>(&self, one: &Q, other: &Q) -> Ordering {
        if self.is_backward() {
            other.cmp(one)
        } else {
            one.cmp(other)
        }
    }
}

/// Where a page is in its list.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PagePosition {
    /// The number of items before the page.
    pub(crate) start: usize,
    /// The number of items in the list.
    pub(crate) total: usize,
    /// The value of `before` that requests the previous page, if there is one.
    pub(crate) previous: Option<String>,
    /// The value of `after` that requests the next page, if there is one.
    pub(crate) next: Option<String>,
}

/// Collects the items that are nearest to a cursor, and counts the others.
pub(crate) struct PageBuilder<'a, K, V = ()> {
    cursor: &'a Cursor<K>,
    max_len: usize,
    /// The candidates for the page, of which there are at most twice as many as fit.
    candidates: Vec<(K, V)>,
    key_bytes: usize,
    /// The nearest key that did not fit.
    overflow: Option<K>,
    /// The number of items on the other side of the cursor.
    behind: usize,
    total: usize,
}

impl<'a, K: PageKey, V> PageBuilder<'a, K, V> {
    pub(crate) fn new(cursor: &'a Cursor<K>) -> Self {
        Self::with_max_len(cursor, PAGE_LEN)
    }

    pub(crate) fn with_max_len(cursor: &'a Cursor<K>, max_len: usize) -> Self {
        Self {
            cursor,
            max_len,
            candidates: Vec::new(),
            key_bytes: 0,
            overflow: None,
            behind: 0,
            total: 0,
        }
    }

    /// Adds an item to the list. `value` is called only if the item may end up on the page.
    pub(crate) fn offer<Q>(&mut self, key: &Q, value: impl FnOnce() -> V)
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        self.total += 1;
        if let Cursor::After(bound) | Cursor::Before(bound) = self.cursor
            && self.cursor.compare::<Q>(key, bound.borrow()).is_le()
        {
            self.behind += 1;
        } else if self.precedes_overflow(key) {
            self.push(key.to_owned(), value());
        }
    }

    /// Adds the items of a builder that has the same cursor.
    pub(crate) fn append(&mut self, other: Self) {
        self.total += other.total;
        self.behind += other.behind;
        if let Some(key) = other.overflow {
            self.mark_overflow(key);
        }
        for (key, value) in other.candidates {
            self.push(key, value);
        }
    }

    /// Returns the most items that this builder could hold with any cursor.
    pub(crate) fn max_held(&self) -> usize {
        self.total.min(2 * self.max_len)
    }

    /// Returns the page's items in ascending order, and its position.
    pub(crate) fn finish(mut self) -> (Vec<(K, V)>, PagePosition) {
        self.trim();
        let mut items = self.candidates;
        let (has_behind, has_ahead) = (self.behind > 0, self.overflow.is_some());
        let (start, has_previous, has_next) = if self.cursor.is_backward() {
            items.reverse();
            let start = self.total - self.behind - items.len();
            (start, has_ahead, has_behind)
        } else {
            (self.behind, has_behind, has_ahead)
        };
        // An empty page is beyond one end of the list, to which the empty cursor leads.
        let cursor = |item: Option<&(K, V)>| item.map_or(String::new(), |(key, _)| key.to_string());
        let position = PagePosition {
            start,
            total: self.total,
            previous: has_previous.then(|| cursor(items.first())),
            next: has_next.then(|| cursor(items.last())),
        };
        (items, position)
    }

    fn precedes_overflow<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let overflow = self.overflow.as_ref();
        overflow.is_none_or(|overflow| self.cursor.compare::<Q>(key, overflow.borrow()).is_lt())
    }

    fn mark_overflow(&mut self, key: K) {
        if self.precedes_overflow(&key) {
            self.overflow = Some(key);
        }
    }

    fn push(&mut self, key: K, value: V) {
        self.key_bytes += key.heap_bytes();
        self.candidates.push((key, value));
        if self.candidates.len() > 2 * self.max_len || self.key_bytes > 2 * MAX_KEY_BYTES {
            self.trim();
        }
    }

    /// Keeps only the candidates that fit, nearest first.
    fn trim(&mut self) {
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.sort_by(|(one, _), (other, _)| self.cursor.compare(one, other));
        // A scan in steps can meet an item twice.
        candidates.dedup_by(|(one, _), (other, _)| one == other);
        self.key_bytes = 0;
        for (key, value) in candidates {
            let key_bytes = self.key_bytes + key.heap_bytes();
            let has_room = self.candidates.len() < self.max_len
                && (self.candidates.is_empty() || key_bytes <= MAX_KEY_BYTES);
            if !has_room || !self.precedes_overflow(&key) {
                return self.mark_overflow(key);
            }
            self.key_bytes = key_bytes;
            self.candidates.push((key, value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers the keys in three parts, as the history does for the branches of a subtree.
    fn select(keys: &[String], cursor: &Cursor<String>) -> (Vec<String>, PagePosition) {
        let mut page = PageBuilder::with_max_len(cursor, 7);
        for chunk in keys.chunks(keys.len().div_ceil(3)) {
            let mut part = PageBuilder::with_max_len(cursor, 7);
            for key in chunk {
                part.offer(key.as_str(), || ());
                assert!(part.candidates.len() <= part.max_held());
            }
            page.append(part);
        }
        let (items, position) = page.finish();
        (items.into_iter().map(|(key, ())| key).collect(), position)
    }

    #[test]
    fn cursors_reach_every_item_once_in_both_directions() {
        // Long keys shorten their pages.
        for long_bytes in [0, MAX_KEY_BYTES / 2, MAX_KEY_BYTES] {
            let key = |number: usize| {
                let padding = if number % 9 < 2 { long_bytes } else { 0 };
                format!("{:02}{}", number * 37 % 100, "x".repeat(padding))
            };
            let keys = Vec::from_iter((0..100).map(key));
            let mut sorted = keys.clone();
            sorted.sort();
            for first in [Cursor::First, Cursor::Last] {
                let (mut cursor, mut seen) = (Some(first), 0);
                while let Some(current) = cursor {
                    let (items, position) = select(&keys, &current);
                    assert!(items == sorted[position.start..][..items.len()]);
                    assert_eq!(position.total, 100);
                    let bytes: usize = items.iter().map(String::len).sum();
                    assert!(items.len() == 1 || bytes <= MAX_KEY_BYTES);
                    seen += items.len();
                    cursor = if current.is_backward() {
                        position.previous.map(Cursor::Before)
                    } else {
                        position.next.map(Cursor::After)
                    };
                }
                assert_eq!(seen, 100);
            }
        }
    }

    #[test]
    fn page_beyond_an_end_leads_back_to_it() {
        let keys = ["b", "c"].map(str::to_owned);
        let (items, position) = select(&keys, &Cursor::After("c".to_owned()));
        assert!(items.is_empty());
        assert_eq!(
            (position.previous.as_deref(), position.next),
            (Some(""), None)
        );
        let (_, position) = select(&keys, &Cursor::Before("a".to_owned()));
        assert_eq!(
            (position.previous, position.next.as_deref()),
            (None, Some(""))
        );
    }

    #[test]
    fn repeated_item_is_listed_once() {
        let keys = ["b", "a", "b"].map(str::to_owned);
        assert_eq!(select(&keys, &Cursor::First).0, ["a", "b"]);
    }
}
