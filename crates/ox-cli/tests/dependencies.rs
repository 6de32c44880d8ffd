//! Checks the direction of the dependencies between the workspace's crates.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::Value;

/// Each crate, with the crates that it must not depend on, even transitively.
const FORBIDDEN: [(&str, &[&str]); 4] = [
    ("ox-config", &["ox-replica", "ox-store", "ox-zab-net"]),
    (
        "ox-command",
        &["ox-shell", "ox-toolkit", "ox-doctor", "oxkeeper-server"],
    ),
    ("ox-container", &["ox-shell"]),
    ("ox-observer", &["ox-admin", "ox-doctor", "ox-shell"]),
];

/// Returns the manifest of each crate in the workspace, by name.
fn read_packages() -> BTreeMap<String, Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    packages
        .map(|it| (it["name"].as_str().unwrap().to_owned(), it.clone()))
        .collect()
}

/// Describes a chain of normal or build dependencies from `from` to `to`, if there is one.
fn find_chain(packages: &BTreeMap<String, Value>, from: &str, to: &str) -> Option<String> {
    if from == to {
        return Some(to.to_owned());
    }
    let dependencies = packages.get(from)?["dependencies"].as_array().unwrap();
    dependencies
        .iter()
        .filter(|it| it["kind"] != "dev")
        .find_map(|it| find_chain(packages, it["name"].as_str().unwrap(), to))
        .map(|rest| format!("{from} -> {rest}"))
}

#[test]
fn dependencies_point_down() {
    let packages = read_packages();
    for (from, forbidden) in FORBIDDEN {
        for &to in forbidden {
            assert!(packages.contains_key(from) && packages.contains_key(to));
            assert_eq!(find_chain(&packages, from, to), None);
        }
    }
}

#[test]
fn published_crates_do_not_depend_on_verification_crates() {
    let packages = read_packages();
    let path = |name: &str| packages[name]["manifest_path"].as_str().unwrap();
    let names = || packages.keys().map(String::as_str);
    let verification =
        Vec::from_iter(names().filter(|it| path(it).contains("/crates/verification/")));
    assert!(!verification.is_empty());
    // `publish = false` is reported as an empty list of registries.
    let published = names().filter(|&it| packages[it]["publish"] != Value::Array(Vec::new()));
    for from in published {
        for to in &verification {
            assert_eq!(find_chain(&packages, from, to), None);
        }
    }
}
