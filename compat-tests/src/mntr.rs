//! Reads metrics from the four-letter word `mntr`.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::server::Server;

/// Returns the integer metrics in a response to `mntr`.
pub fn parse_mntr(text: &str) -> BTreeMap<&str, usize> {
    let lines = text.lines().filter_map(|line| line.split_once('\t'));
    lines
        .filter_map(|(name, value)| Some((name, value.parse().ok()?)))
        .collect()
}

/// Returns a metric in a response to `mntr`. `name` omits the prefix `zk_`.
pub fn parse_mntr_metric<T: FromStr>(mntr: &str, name: &str) -> Option<T> {
    let mut lines = mntr.lines().filter_map(|line| line.split_once('\t'));
    let (_, value) = lines.find(|(key, _)| key.strip_prefix("zk_") == Some(name))?;
    value.parse().ok()
}

/// Returns a server's current value of a metric. `name` omits the prefix `zk_`.
#[track_caller]
pub fn fetch_metric(server: &Server, name: &str) -> f64 {
    let mntr = server
        .four_letter_word("mntr")
        .expect("send the four-letter word");
    parse_mntr_metric(&mntr, name).unwrap_or_else(|| panic!("no {name}:\n{mntr}"))
}
