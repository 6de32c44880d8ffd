//! Guards the Rust APIs that the versioning policy covers (`docs/reference/versions.md`).
//!
//! `fixtures/rust-api.txt` lists every item that the client and embedding APIs expose. A run with
//! `OX_BLESS=1` adds new items to it. It never removes or changes one, and never adds an exhaustive
//! type.

mod growth;
mod shapes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use compat_tests::cache;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use regex::Regex;

/// Prefixes of the covered items, including the crates that are re-exported whole. The types that
/// their signatures lead to are covered too.
const COVERED_PREFIXES: [&str; 7] = [
    "ox_admin::HttpServices",
    "ox_client",
    "ox_config",
    "ox_jute",
    "ox_kerberos",
    "ox_proto",
    "ox_server",
];

/// The items through which ox-admin and the binary reach the server's state. They are covered, but
/// the types of other crates that they lead to are not.
const INTERNAL_HOOKS: [&str; 2] = ["ox_server::service::", "ox_server::LoadedServer::"];

/// The types that have moved since they were recorded: their crate, their name, and the crate that
/// still re-exports them under the recorded path.
const MOVED_TYPES: [(&str, &str, &str); 6] = [
    ("ox_kerberos", "MemberHosts", "ox_zab_net"),
    ("ox_session", "DigestAlgorithm", "ox_replica"),
    ("ox_session", "EnsembleNameCheck", "ox_replica"),
    ("ox_session", "EnsembleNames", "ox_replica"),
    ("ox_session", "LocalSessions", "ox_replica"),
    ("ox_txnlog", "ConfigFiles", "ox_store"),
];

/// Marker traits that a caller does not rely on.
const IGNORED_TRAITS: [&str; 4] = ["Freeze", "Unpin", "UnwindSafe", "StructuralPartialEq"];

/// The version of the rustdoc JSON format that `public_api` reads.
const FORMAT_VERSION: u64 = 57;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        released_rust_items_are_unchanged,
        growth::breaking_additions_are_refused,
    ]
}

fn released_rust_items_are_unchanged() -> Result<(), SkipReason> {
    let dir = std::env::var_os("OX_RUSTDOC_DIR");
    let dir = dir.ok_or_else(|| SkipReason("needs rustdoc's output: run make test-full".into()))?;
    let current = exposed_items(read_items(Path::new(&dir))?);
    let path = cache::repository_root().join("compat-tests/fixtures/rust-api.txt");
    let text = fs::read_to_string(&path).expect("read the file");
    let recorded: BTreeSet<String> = text.lines().map(str::to_owned).collect();

    if let Err(problem) = check_compatible(&recorded, &current) {
        panic!("{problem}\nSee \"Extending the Rust API\" in docs/CONTRIBUTING.md");
    }
    if std::env::var_os("OX_BLESS").is_some() {
        let lines = current.iter().map(|item| format!("{item}\n"));
        fs::write(path, String::from_iter(lines)).expect("write the file");
        return Ok(());
    }
    let added = Vec::from_iter(current.difference(&recorded));
    assert!(
        added.is_empty(),
        "these items are new; record them with `make bless-api`: {added:#?}"
    );
    Ok(())
}

/// Fails if `current` can break a caller of `recorded`, or adds a type that could never grow.
fn check_compatible(recorded: &BTreeSet<String>, current: &BTreeSet<String>) -> Result<(), String> {
    let lost = Vec::from_iter(recorded.difference(current));
    if !lost.is_empty() {
        return Err(format!(
            "these items were removed or changed; keep them, as deprecated aliases if necessary, \
             and add no field or variant to an exhaustive type: {lost:#?}"
        ));
    }
    let added = current.difference(recorded);
    let exhaustive = Vec::from_iter(added.filter(|item| item.starts_with(shapes::EXHAUSTIVE)));
    if !exhaustive.is_empty() {
        return Err(format!(
            "these new types could never grow; make them opaque or #[non_exhaustive]: {exhaustive:#?}"
        ));
    }
    Ok(())
}

/// Returns the signatures and [shapes] of the public items of all documented crates.
fn read_items(dir: &Path) -> Result<Vec<String>, SkipReason> {
    let own_path = Regex::new(r"\box_\w+(?:::\w+)+").expect("a regex");
    let mut signatures = Vec::new();
    for entry in fs::read_dir(dir).expect("list the directory") {
        let path = entry.expect("read the entry").path();
        let api = public_api::Builder::from_rustdoc_json(&path).omit_blanket_impls(true);
        let text = fs::read_to_string(&path).expect("read the file");
        if !text.contains(&format!("\"format_version\":{FORMAT_VERSION}")) {
            return Err(SkipReason(format!(
                "needs the rustdoc of Rust {}",
                env!("CARGO_PKG_RUST_VERSION")
            )));
        }
        let api = api.build().expect("parse rustdoc's output");
        let json: serde_json::Value = serde_json::from_str(&text).expect("parse rustdoc's output");
        let is_trait_impl = |text: &str| text.starts_with("impl") && text.contains(" for ");
        let impls = api.items().filter(|it| is_trait_impl(&it.to_string()));
        let impls: BTreeSet<_> = impls.map(public_api::PublicItem::id).collect();
        for item in api.items() {
            let text = item.to_string();
            if let Some(path) = own_path.find(&text) {
                signatures.extend(shapes::describe(&json["index"], item.id().0, path.as_str()));
            }
            // The trait determines the methods of an implementation.
            let is_implied = item.parent_id().is_some_and(|id| impls.contains(&id))
                && text.starts_with("pub fn");
            let is_ignored = |name: &&str| text.contains(&format!("{name} for "));
            let is_inherent_impl = text.starts_with("impl") && !is_trait_impl(&text);
            if !is_implied && !is_inherent_impl && !IGNORED_TRAITS.iter().any(is_ignored) {
                signatures.push(text);
            }
        }
    }
    Ok(signatures)
}

/// Selects the covered items. Modules are dropped from the paths that a signature refers to,
/// because rustdoc reports where a type is defined, which may be private.
fn exposed_items(mut signatures: Vec<String>) -> BTreeSet<String> {
    for (home, name, recorded) in MOVED_TYPES {
        let path = Regex::new(&format!(r"\b{home}(?:::[a-z_]+)*::{name}\b")).expect("a regex");
        for text in signatures.iter_mut().filter(|text| text.contains(name)) {
            *text = path
                .replace_all(text, format!("{recorded}::{name}"))
                .into_owned();
        }
    }
    let type_path = Regex::new(r"\b(\w+)(?:::[a-z_][a-z0-9_]*)*::([A-Z]\w*)").expect("a regex");
    let own_path = Regex::new(r"^impl.* for &?(?:'\w+ )?(ox_[\w:]+)|(ox_[\w:]+)").expect("a regex");
    let shorten = |text: &str| type_path.replace_all(text, "$1::$2").into_owned();
    let mut by_owner: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for text in &signatures {
        let Some(own) = own_path
            .captures(text)
            .and_then(|it| it.get(1).or(it.get(2)))
        else {
            continue;
        };
        let owner = type_path.find(own.as_str()).map(|it| shorten(it.as_str()));
        let (before, after) = (&text[..own.start()], &text[own.end()..]);
        // In a method of `()`, the first path is a parameter's type and not the item's own.
        let item = if before.contains("()::") {
            shorten(text)
        } else {
            format!("{}{}{}", shorten(before), own.as_str(), shorten(after))
        };
        let owner = owner.unwrap_or_else(|| own.as_str().to_owned());
        by_owner.entry(owner).or_default().push(item);
    }

    let is_covered = |owner: &&String| COVERED_PREFIXES.iter().any(|name| owner.starts_with(name));
    let mut pending = Vec::from_iter(by_owner.keys().filter(is_covered).cloned());
    let mut exposed = BTreeSet::new();
    while let Some(owner) = pending.pop() {
        for item in by_owner.remove(&owner).unwrap_or_default() {
            let is_internal = INTERNAL_HOOKS.iter().any(|path| item.contains(path));
            let types = type_path.find_iter(&item).map(|it| shorten(it.as_str()));
            pending.extend(types.filter(|it| !is_internal || it.starts_with("ox_server::")));
            // A re-export does not name its target's crate.
            if let Some((_, name)) = item
                .strip_prefix("pub use ")
                .and_then(|it| it.rsplit_once("::"))
            {
                let suffix = format!("::{name}");
                pending.extend(by_owner.keys().filter(|it| it.ends_with(&suffix)).cloned());
            }
            exposed.insert(item);
        }
    }
    exposed
}
