//! Changes the owner, mode or existence of any path of a member.
//!
//! The paths come from a listing of its home directory, so they do not depend on what the checks cover.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::{Change, Subject, pick, select_file};
use crate::disks::verdicts::site::{Site, USER};

/// The starts of the names that end in a number which differs from run to run.
const NUMBERED: [&str; 3] = ["log.", "snapshot.", "zoo.cfg.dynamic."];

pub(super) fn change(site: &Site, id: usize, random: &mut StdRng) -> Change {
    let home = site.home(id);
    let mut patterns = BTreeSet::new();
    list_patterns(&home, Path::new(""), &mut patterns);
    // Otherwise the many files in `version-2` would get most changes.
    let is_in_version_2 = random.random_bool(0.3);
    patterns.retain(|pattern| pattern.contains("version-2/") == is_in_version_2);
    let pattern = pick(&Vec::from_iter(patterns), random);

    let mut subject = subject_of(&pattern);
    let mut commands = vec![
        "chown -R 0:0 $p/ 2>/dev/null || chown 0:0 $p".to_owned(),
        "chown 0:0 $p; chmod go= $p".to_owned(),
        format!("chown 0:{USER} $p; chmod u=rwX,g=rX,o= $p"),
        "chmod a-w $p".to_owned(),
        "chmod a= $p".to_owned(),
        "chmod -R go= $p".to_owned(),
    ];
    let mut removals = vec!["rm -r $p"];
    if home.join(&pattern).is_dir() {
        commands.push("chmod a-x $p".to_owned());
        commands.push("moved=$(mktemp -u $PWD/$p.XXXX); mv $p $moved; ln -s $moved $p".to_owned());
        removals.push("mv $p $(mktemp -u $p.XXXX)");
    } else {
        // Configuration management replaces a file with root's copy.
        commands.push("cat $p >$p.new; mv $p.new $p".to_owned());
        commands.push("umask 077; cat $p >$p.new; mv $p.new $p".to_owned());
        removals.push(": >$p");
    }
    let command = if random.random_bool(0.2) {
        if pattern == "conf/java.env" {
            subject = Subject::Options;
        }
        pick(&removals, random).to_owned()
    } else {
        pick(&commands, random)
    };
    let selection = if pattern.ends_with('*') {
        select_file(&pattern, random.random_range(0..2))
    } else {
        format!("p={pattern}; [ -e $p ]")
    };
    Change::new(subject, format!("{selection}; {command}"))
}

fn list_patterns(home: &Path, dir: &Path, patterns: &mut BTreeSet<String>) {
    for entry in fs::read_dir(home.join(dir)).expect("list the directory") {
        let name = entry.expect("list the directory").file_name();
        let name = name.display().to_string();
        // Links lead to everything in `volume`, and the server is about to rename a temporary file.
        if name == "volume" || name.contains("tmp") {
            continue;
        }
        let numbered = NUMBERED.iter().find(|start| name.starts_with(**start));
        let path = dir.join(numbered.map_or(name, |start| format!("{start}*")));
        if home.join(&path).is_dir() {
            list_patterns(home, &path, patterns);
        }
        patterns.insert(path.display().to_string());
    }
}

fn subject_of(path: &str) -> Subject {
    match path.split('/').next() {
        _ if path.ends_with(".pid") || path.ends_with(".out") => Subject::Launcher,
        _ if path == "logs" || path == "run" => Subject::Launcher,
        Some("data" | "txnlog") => Subject::Data,
        _ => Subject::Settings,
    }
}
