//! Runs the commands that `history` prints after random deletions and overwrites.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::Path;

use compat_tests::programs::{expect_exit, run_oxkeeper};
use compat_tests::server::{Server, ServerSetup};
use compat_tests::txnlog;
use compat_tests::wire::{
    Client, EPHEMERAL, SEQUENTIAL, create_request_body, multi_body, op, request, set_acl_body,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::super::oracle::{Experiment, Printed};
use super::Writer;

type Totals = BTreeMap<&'static str, usize>;

/// A command that `history` has printed.
struct Advice(String);

impl Advice {
    fn list(source: &Path, options: &str) -> (Vec<Self>, String) {
        let mut words = vec!["history", source.to_str().expect("the path is UTF-8")];
        words.extend(options.split_whitespace());
        let text = expect_exit(&words, 0, &[]);
        let commands = text
            .lines()
            .filter_map(|line| line.strip_prefix("  oxkeeper "));
        (commands.map(|line| Self(line.into())).collect(), text)
    }

    fn numbers(&self, option: &str, separator: &str) -> Vec<i64> {
        let mut words = self.0.split(' ').skip_while(|word| *word != option);
        let parse = |text: &str| u64::from_str_radix(&text[2..], 16).expect("a number");
        let numbers = words.nth(1).expect(option).split(separator);
        numbers.map(|text| parse(text).cast_signed()).collect()
    }

    fn run(&self, server: &Server, options: &[&str]) -> Printed {
        let line = self.0.replace("HOST:PORT", &server.address().to_string());
        let words = line.split(' ').chain(["--json"]);
        let words = words.chain(options.iter().copied());
        Printed::parse(&run_oxkeeper(&Vec::from_iter(words)))
    }
}

impl Writer {
    fn connect_plain(server: &Server, root: &str, random: &mut StdRng) -> Self {
        Self {
            client: Client::connect(server.address()),
            random: StdRng::seed_from_u64(random.random()),
            root: root.to_owned(),
            names: ["a", "b", "c"].map(String::from),
            values: 0,
            is_plain: true,
        }
    }

    /// Returns the subtree's paths, children first.
    fn list(&mut self, path: &str) -> Vec<String> {
        let children = self.children(path);
        let below = children.iter().flat_map(|child| self.list(child));
        below.chain([path.to_owned()]).collect()
    }

    fn write_outside(&mut self) {
        let outside = format!("{}-outside", self.root);
        let root = std::mem::replace(&mut self.root, outside);
        self.write();
        self.root = root;
    }
}

/// Deletes a subtree in the ways that real clients do, and requires that all of it returns.
pub(super) fn undo_deletion(
    seed: usize,
    setup: &ServerSetup,
    server: &Server,
    totals: &mut Totals,
) {
    let root = format!("/d{seed}");
    let tombstone = format!("{root}/dropped");
    let mut random = StdRng::seed_from_u64(seed as u64);
    let [mut deleter, mut other] =
        [(); 2].map(|()| Writer::connect_plain(server, &root, &mut random));
    other.client.create(&format!("{root}-outside"), b"", 0);
    other.prepare(false);
    for _ in 0..10 {
        deleter.write();
    }
    deleter.set(&root);
    let original = other.list(&root);
    let mut sessions = BTreeSet::from([deleter.client.session, other.client.session]);
    let mut deleted = BTreeMap::new();
    let mut has_tombstone = false;
    while !deleted.contains_key(&root) {
        for path in deleter.list(&root) {
            // A closed session takes its ephemeral znodes with it.
            let Some((data, stat)) = other.client.get(&path) else {
                continue;
            };
            let mut operations = vec![request::delete(&path)];
            let is_persistent = stat.ephemeral_owner == 0;
            let is_marked =
                is_persistent && !has_tombstone && path != root && random.random_ratio(1, 15);
            if is_marked {
                operations.push(request::create(&tombstone, 0));
            }
            deleter.client.call(op::MULTI, &multi_body(operations));
            if other.client.get(&path).is_some() {
                *totals.entry("retried deletions").or_default() += 1;
                break;
            }
            has_tombstone |= is_marked;
            if is_persistent && path != tombstone {
                deleted.insert(path, data);
            }
            let target = original.choose(&mut random).expect("a path");
            match random.random_range(0..12) {
                0..4 => deleter.write_outside(),
                4 => other.set(target),
                5 => {
                    let body = create_request_body(&format!("{target}/n-"), b"new", SEQUENTIAL);
                    other.client.call(op::CREATE, &body);
                }
                6 => {
                    deleter.client.close();
                    deleter.client = Client::connect(server.address());
                    sessions.insert(deleter.client.session);
                }
                _ => {}
            }
        }
    }
    let paths = Vec::from_iter(deleted.keys().cloned());
    if random.random() {
        other.client.create(&root, b"recreated", 0);
        deleted.insert(root.clone(), Some(b"recreated".to_vec()));
    }
    let started_at = other.sync();
    txnlog::wait_until_logged(&setup.snapshot_dir(), started_at);

    let path = [&root, paths.choose(&mut random).expect("a path")][random.random_range(0..2)];
    let option = ["", "--recursive", "--op delete"][random.random_range(0..3)];
    let config = setup.home_dir().join("zoo.cfg");
    let (commands, text) = Advice::list(&config, &format!("{path} {option}"));
    let [command] = &commands[..] else {
        panic!("seed {seed}: {text}");
    };
    assert_eq!(
        text.contains("undone too"),
        has_tombstone,
        "seed {seed}: {text}"
    );
    let range = command.numbers("--undo", "..");
    let experiment = Experiment {
        root: root.clone(),
        range: range[0]..=range[1],
        selected: command.numbers("--session", ",").into_iter().collect(),
        writers: sessions,
        started_at,
        preview: command.run(server, &[]),
        runs: vec![command.run(server, &["--yes"])],
    };
    for (path, data) in &deleted {
        let now = other.client.get(path).map(|(data, _)| data);
        assert!(now.as_ref() == Some(data), "seed {seed}: {path}: {text}");
    }
    assert!(other.client.get(&tombstone).is_none(), "seed {seed}");
    *totals.entry("returned by a printed command").or_default() += deleted.len();
    let ended_at = other.sync();
    txnlog::wait_until_logged(&setup.snapshot_dir(), ended_at);
    let txns = txnlog::read(&setup.snapshot_dir(), 0, ended_at).txns;
    experiment.check(txns.range(..=ended_at).map(|(_, txn)| txn), totals);
    deleter.client.close();
    other.client.close();
}

/// Lets four kinds of session overwrite znodes, and runs every command that is printed for that.
pub(super) fn undo_overwrites(
    seed: usize,
    setup: &ServerSetup,
    server: &Server,
    totals: &mut Totals,
) {
    let root = format!("/o{seed}");
    let dir = setup.snapshot_dir();
    let mut random = StdRng::seed_from_u64(seed as u64);
    let mut connect = || Writer::connect_plain(server, &root, &mut random);
    let mut owner = connect();
    owner.prepare(false);
    let mut old = connect();
    let opened_at = old.sync();
    let first_log = loop {
        owner.set(&root);
        let mut starts = txnlog::files_by_zxid(&dir, "log.").into_iter();
        let first = starts.find(|(start, _)| *start > opened_at);
        if let Some((start, _)) = first
            && txnlog::newest_snapshot_zxid(&dir) >= start - 1
        {
            break start;
        }
    };
    let mut writers = [old, connect(), connect(), connect()];
    let [old, application, script, _] = writers.each_ref().map(|writer| writer.client.session);
    writers[1]
        .client
        .create(&format!("{root}-member"), b"", EPHEMERAL);
    let operation = ["setData", "setACL"][random.random_range(0..2)];
    let overwrite = |writer: &mut Writer, path: &str| {
        if operation == "setData" {
            writer.set(path);
        } else {
            let host = format!("10.0.0.{}", writer.random.random_range(1..200));
            let acl = [(31, "world", "anyone"), (1, "ip", &host)];
            writer
                .client
                .call(op::SET_ACL, &set_acl_body(path, &acl, -1));
        }
    };
    for writer in &mut writers {
        overwrite(writer, &root);
    }
    for _ in 0..30 {
        let index = random.random_range(0..writers.len());
        let path = writers[index].path();
        if index == 3 && random.random() {
            writers[index].write();
        } else {
            overwrite(&mut writers[index], &path);
        }
    }
    // An undo of this transaction would delete the child.
    let multi = multi_body([
        request::set_data(&root, b"with a child"),
        request::create(&format!("{root}/child"), 0),
    ]);
    writers[3].client.call_expecting_success(op::MULTI, &multi);
    txnlog::wait_until_logged(&dir, owner.sync());

    // These files are what a purge leaves.
    let purged = tempfile::tempdir().expect("create a temporary directory");
    for (prefix, first) in [("log.", first_log), ("snapshot.", first_log - 1)] {
        for (zxid, file) in txnlog::files_by_zxid(&dir, prefix) {
            if zxid >= first {
                let link = purged.path().join(file.file_name().expect("a name"));
                symlink(&file, link).expect("create the symlink");
            }
        }
    }
    let list = |options: &str| Advice::list(purged.path(), options);
    assert!(list(&format!("{root} --recursive")).0.is_empty());
    let (mut commands, text) = list(&format!("{root} --recursive --op {operation}"));
    let sessions = commands
        .iter()
        .map(|command| command.numbers("--session", ","));
    let sessions: Vec<i64> = sessions.flatten().collect();
    assert!(sessions.contains(&script), "seed {seed}: {text}");
    assert!(!sessions.contains(&application), "seed {seed}: {text}");
    assert!(!sessions.contains(&old), "seed {seed}: {text}");
    assert!(text.contains("do not cover the whole session"), "{text}");
    let before = owner.list(&root);
    for path in [&root, before.choose(&mut random).expect("a path")] {
        commands.extend(list(&format!("{path} --op {operation}")).0);
    }
    for command in commands.iter().rev() {
        command.run(server, &["--yes"]);
        assert_eq!(owner.list(&root), before, "seed {seed}: {}", command.0);
    }
    *totals.entry("commands for overwrites").or_default() += commands.len();
    for writer in writers.into_iter().chain([owner]) {
        writer.client.close();
    }
}
