//! Checks which changes to a sample crate `make bless-api` accepts.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use compat_tests::suite::SkipReason;

use super::{check_compatible, exposed_items, read_items};

/// The released crate. Each `/*name*/` marks a place where a case inserts code.
const RELEASED: &str = "
    /*attribute*/ pub struct Frozen { pub a: u8, /*field*/ }
    pub struct Pair(pub u8, /*tuple*/);
    pub struct Opaque { a: u8, /*opaque*/ }
    #[non_exhaustive] pub struct Open { pub a: u8, /*open*/ }
    pub enum Closed { A, /*variant*/ }
    #[non_exhaustive] pub enum Growing { A { a: u8, /*variant field*/ }, /*growing*/ }
    pub trait Hook { /*method*/ }
    /*item*/";

/// The place, the inserted code, and whether the change is accepted.
const CASES: [(&str, &str, bool); 19] = [
    ("field", "pub b: u8", false),
    ("field", "b: u8", false),
    ("tuple", "u8", false),
    ("attribute", "#[non_exhaustive]", false),
    ("variant", "B", false),
    ("variant", "#[doc(hidden)] B", false),
    ("variant field", "b: u8", false),
    ("growing", "B { b: u8 }", false),
    ("method", "fn run(&self);", false),
    ("item", "pub struct New { pub a: u8 }", false),
    ("item", "pub struct New;", false),
    ("item", "pub enum New { A }", false),
    ("opaque", "pub b: u8", true),
    ("open", "pub b: u8", true),
    ("growing", "B, #[non_exhaustive] C { c: u8 }", true),
    ("method", "fn run(&self) {}", true),
    ("item", "pub struct New(u8);", true),
    ("item", "#[non_exhaustive] pub enum New { A }", true),
    ("item", "impl Frozen { pub fn b(&self) {} }", true),
];

pub(super) fn breaking_additions_are_refused() -> Result<(), SkipReason> {
    let recorded = items_of(RELEASED)?;
    for (place, code, is_accepted) in CASES {
        let current = items_of(&RELEASED.replace(&format!("/*{place}*/"), code))?;
        assert_ne!(current, recorded, "{place}: {code}");
        let result = check_compatible(&recorded, &current);
        assert_eq!(result.is_ok(), is_accepted, "{place}: {code}: {result:?}");
    }
    Ok(())
}

fn items_of(source: &str) -> Result<BTreeSet<String>, SkipReason> {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let (file, json) = (dir.path().join("ox_client.rs"), dir.path().join("json"));
    fs::write(&file, source).expect("write the file");
    let output = Command::new("rustdoc")
        .env("RUSTC_BOOTSTRAP", "1")
        .args(["-Zunstable-options", "--output-format=json", "-o"])
        .args([&json, &file])
        .output()
        .expect("run rustdoc");
    assert!(output.status.success(), "{output:?}");
    Ok(exposed_items(read_items(&json)?))
}
