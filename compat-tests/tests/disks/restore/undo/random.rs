//! Undoes random parts of random histories, with concurrent writers and interruptions, and runs
//! the commands that `history` prints.
//!
//! `OX_UNDO_SEEDS` sets the number of seeds, and `OX_UNDO_FIRST` the first one.

mod advice;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};

use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, print_line};
use compat_tests::txnlog;
use compat_tests::wire::{
    Client, JuteReader, create_body_with_acl, multi_body, op, read_body, request, set_acl_body,
    set_data_body, version_body,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::oracle::{Experiment, Printed};

/// The seeds that share a server. Each one reads that server's whole log.
const SEEDS_PER_SERVER: usize = 10;

pub(in crate::disks::restore) fn random_undos_keep_unselected_changes() -> Result<(), SkipReason> {
    let first = suite::count_from_env("OX_UNDO_FIRST", 0);
    let seeds = Vec::from_iter(first..first + suite::count_from_env("OX_UNDO_SEEDS", 10));
    let mut totals = BTreeMap::new();
    for seeds in seeds.chunks(SEEDS_PER_SERVER) {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(ServerKind::under_test(), home.path())
            .with_config("snapCount", "300")
            .with_config("preAllocSize", "64")
            .with_config("autopurge.purgeInterval", "0")
            .with_property("zookeeper.extendedTypesEnabled", "true")
            .with_property("zookeeper.enforceQuota", "true")
            .with_property("zookeeper.forceSync", "no")
            .with_property("znode.container.checkIntervalMs", "20");
        let server = setup.start()?;
        for &seed in seeds {
            run_seed(seed, &setup, &server, &mut totals);
            advice::undo_deletion(seed, &setup, &server, &mut totals);
            advice::undo_overwrites(seed, &setup, &server, &mut totals);
        }
        server.kill();
    }
    print_line(format!("   {} seeds: {totals:?}", seeds.len()));
    assert!(totals.contains_key("created"), "nothing was undone");
    Ok(())
}

fn run_seed(
    seed: usize,
    setup: &ServerSetup,
    server: &Server,
    totals: &mut BTreeMap<&'static str, usize>,
) {
    let root = format!("/s{seed}");
    let mut random = StdRng::seed_from_u64(seed as u64);
    // A long name makes versions and counters exceed one transaction.
    let last_name = "c".repeat(if random.random_ratio(1, 6) { 8000 } else { 1 });
    let mut writers: Vec<Writer> = (0..4)
        .map(|_| Writer {
            client: Client::connect(server.address()),
            random: StdRng::seed_from_u64(random.random()),
            root: root.clone(),
            names: ["a".into(), "b".into(), last_name.clone()],
            values: 0,
            is_plain: false,
        })
        .collect();
    let sessions: Vec<i64> = writers.iter().map(|writer| writer.client.session).collect();
    writers[3].prepare(random.random_ratio(1, 4));
    let first = writers[3].sync() + 1;
    if random.random() {
        let path = writers[0].descend(1);
        writers[0].delete_subtree(&path);
    }
    for _ in 0..random.random_range(1..35) {
        writers[[0, 0, 0, 1, 1, 2][random.random_range(0..6)]].write();
    }
    writers[0].set(&root);
    let last = writers[0].sync();
    for _ in 0..random.random_range(0..6) {
        writers[random.random_range(0..3)].write();
    }
    let selected = &sessions[..[0, 1, 1, 2][random.random_range(0..4)]];
    let data = setup.config_value("dataDir").expect("dataDir is set");
    let mut command = format!("restore {data} --undo {first:#x}..{last:#x} --path {root} --json");
    for session in selected {
        command += &format!(" --session {session:#x}");
    }
    // The output is parsed outside the scope below, where a panic would leave the writer running.
    let undo = |more: String| {
        let line = format!("{command} {more}");
        run_oxkeeper(&Vec::from_iter(line.split(' ')))
    };

    let preview = Printed::parse(&undo(format!("--into {}", server.address())));
    for _ in 0..random.random_range(0..3) {
        writers[2].write();
    }
    let started_at = writers[3].sync();
    let mut runs = Vec::new();
    let is_done = AtomicBool::new(!random.random_ratio(1, 3));
    std::thread::scope(|scope| {
        let (busy, is_done) = (&mut writers[2], &is_done);
        scope.spawn(move || busy.write_and_read_until(is_done));
        for _ in 0..random.random_range(0..3) {
            let cut = (random.random_range(0..3), random.random());
            runs.push(with_interruption(
                server.address(),
                cut.0,
                cut.1,
                |address| undo(format!("--into {address} --yes")),
            ));
        }
        runs.push(undo(format!("--into {} --yes", server.address())));
        is_done.store(true, Ordering::Relaxed);
    });
    let ended_at = writers[3].sync();
    txnlog::wait_until_logged(&setup.snapshot_dir(), ended_at);
    let experiment = Experiment {
        root,
        range: first..=last,
        selected: BTreeSet::from_iter(
            if selected.is_empty() {
                &sessions
            } else {
                selected
            }
            .iter()
            .copied(),
        ),
        writers: sessions.iter().copied().collect(),
        started_at,
        preview,
        runs: runs.iter().map(Printed::parse).collect(),
    };
    let txns = txnlog::read(&setup.snapshot_dir(), 0, ended_at).txns;
    experiment.check(txns.range(..=ended_at).map(|(_, txn)| txn), totals);
    for writer in writers {
        writer.client.close();
    }
}

/// A session that makes random changes. Many of them fail, which is harmless.
struct Writer {
    client: Client,
    random: StdRng,
    root: String,
    names: [String; 3],
    values: usize,
    /// Whether to avoid restrictive ACLs, and znodes that the server deletes.
    is_plain: bool,
}

impl Writer {
    /// Returns the server's last zxid.
    fn sync(&mut self) -> i64 {
        self.client.sync("/").zxid
    }

    fn prepare(&mut self, has_quota: bool) {
        let root = self.root.clone();
        self.client.create(&root, b"root", 0);
        let last = self
            .client
            .create(&format!("{root}/{}", self.names[2]), b"last", 0);
        self.set_many_times(&last);
        for _ in 0..25 {
            self.create();
        }
        for _ in 0..10 {
            self.write();
        }
        if has_quota {
            let quota = format!("/zookeeper/quota{root}");
            let limits = b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=14";
            self.client.create(&quota, b"", 0);
            self.client
                .create(&format!("{quota}/zookeeper_limits"), limits, 0);
            self.client
                .create(&format!("{quota}/zookeeper_stats"), b"count=0,bytes=0", 0);
        }
    }

    fn children(&mut self, path: &str) -> Vec<String> {
        let reply = self.client.call(op::GET_CHILDREN, &read_body(path, false));
        let mut names = Vec::new();
        if reply.error == 0 {
            names = JuteReader(&reply.body).read_strings();
        }
        names.sort();
        names.iter().map(|name| format!("{path}/{name}")).collect()
    }

    /// Returns an existing znode, at most `depth` levels below the root.
    fn descend(&mut self, depth: usize) -> String {
        let mut path = self.root.clone();
        for _ in 0..depth {
            let mut children = self.children(&path);
            if !children.is_empty() {
                path = children.swap_remove(self.random.random_range(0..children.len()));
            }
        }
        path
    }

    fn path(&mut self) -> String {
        let depth = self.random.random_range(1..4);
        self.descend(depth)
    }

    /// Returns a value that is never empty, and usually new.
    fn value(&mut self) -> Vec<u8> {
        self.values += 1;
        let text = format!("{:x}-{}", self.client.session, self.values);
        match self.random.random_range(0..400) {
            0 => text.repeat(30_000).into(),
            1..60 => "common".into(),
            _ => text.into(),
        }
    }

    fn permissions(&mut self) -> i32 {
        if self.is_plain {
            return 31;
        }
        // The restricted ones lack the write, create or delete permission.
        [31, 31, 31, 31, 31, 31, 31, 29, 27, 23][self.random.random_range(0..10)]
    }

    fn create(&mut self) {
        let depth = self.random.random_range(0..3);
        let parent = self.descend(depth);
        let path = format!("{parent}/{}", self.names[self.random.random_range(0..3)]);
        let value = self.value();
        let permissions = self.permissions();
        let acl = [(permissions, "world", "anyone")];
        let body = |flags| create_body_with_acl(&path, Some(&value), &acl, flags);
        match self.random.random_range(0..12) {
            0 => self.client.call(op::CREATE, &body(1)),
            1 => self.client.call(op::CREATE, &body(2)),
            2 | 3 if !self.is_plain => self.client.call(op::CREATE_CONTAINER, &body(4)),
            4 if !self.is_plain => {
                let ttl = [30, 600_000][self.random.random_range(0..2)];
                self.client.call(op::CREATE_TTL, &body(5).write_long(ttl))
            }
            _ => self.client.call(op::CREATE, &body(0)),
        };
    }

    fn set(&mut self, path: &str) {
        let body = set_data_body(path, &self.value(), -1);
        self.client.call(op::SET_DATA, &body);
    }

    fn set_many_times(&mut self, path: &str) {
        for _ in 0..2 {
            let mut writes = Vec::new();
            for _ in 0..(900_000 / (path.len() + 50)).min(70) {
                self.values += 1;
                let value = format!("{:x}-{}", self.client.session, self.values);
                writes.push(request::set_data(path, value.as_bytes()));
            }
            self.client.call(op::MULTI, &multi_body(writes));
        }
    }

    fn delete_subtree(&mut self, path: &str) {
        for child in self.children(path) {
            self.delete_subtree(&child);
        }
        if path != self.root {
            self.client.call(op::DELETE, &version_body(path, -1));
        }
    }

    fn write(&mut self) {
        let path = self.path();
        match self.random.random_range(0..20) {
            0..3 | 14.. => self.create(),
            3..7 => self.set(&path),
            // The root keeps its permissions, so that the history can go on.
            _ if path == self.root => self.create(),
            7..10 => self.delete_subtree(&path),
            10 | 11 => {
                let host = format!("10.0.0.{}", self.random.random_range(1..4));
                let acl = [(self.permissions(), "world", "anyone"), (1, "ip", &host)];
                self.client
                    .call(op::SET_ACL, &set_acl_body(&path, &acl, -1));
            }
            12 => self.set_many_times(&path),
            _ => {
                // Replaces a znode within one transaction.
                let create = request::create_with_data(&path, &self.value(), 0);
                self.client
                    .call(op::MULTI, &multi_body([request::delete(&path), create]));
            }
        }
    }

    /// Reads continuously, and makes a limited number of changes in between.
    fn write_and_read_until(&mut self, is_done: &AtomicBool) {
        let mut writes = 0;
        while !is_done.load(Ordering::Relaxed) {
            let path = self.path();
            if let Some((data, _)) = self.client.get(&path) {
                assert!(data.is_some_and(|data| !data.is_empty()), "{path} is empty");
            }
            if writes < 30 && self.random.random_ratio(1, 10) {
                writes += 1;
                self.write();
            }
        }
    }
}

/// Runs `command` through a proxy that closes the connection at the write after the first `passed`.
/// That write reaches the server if `is_delivered`, but its reply is lost.
fn with_interruption<T>(
    server: SocketAddr,
    passed: usize,
    is_delivered: bool,
    command: impl FnOnce(SocketAddr) -> T,
) -> T {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let address = listener.local_addr().expect("the address");
    std::thread::scope(|scope| {
        scope.spawn(move || {
            // The first session only asks for the last zxid.
            let (client, _) = listener.accept().expect("accept the command");
            let _ = relay(&client, server, usize::MAX, true);
            let (client, _) = listener.accept().expect("accept the command");
            // Its other connections only ask for the free disk space.
            drop(listener);
            // The connection ends with an error either way.
            let _ = relay(&client, server, passed, is_delivered);
        });
        let result = command(address);
        // This ends the proxy if the command has not connected.
        for _ in 0..2 {
            let _ = TcpStream::connect(address);
        }
        result
    })
}

fn relay(
    mut client: &TcpStream,
    server: SocketAddr,
    passed: usize,
    is_delivered: bool,
) -> io::Result<()> {
    let read_frame = |mut stream: &TcpStream| -> io::Result<Vec<u8>> {
        let mut frame = vec![0; 4];
        stream.read_exact(&mut frame)?;
        let length = u32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]);
        stream.take(length.into()).read_to_end(&mut frame)?;
        Ok(frame)
    };
    let mut server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    let mut writes = 0;
    loop {
        let request = read_frame(client)?;
        let is_write = [op::MULTI, op::SET_ACL].map(i32::to_be_bytes);
        writes += usize::from(is_write.iter().any(|code| request[8..12] == *code));
        let is_cut = writes > passed;
        if is_delivered || !is_cut {
            server.write_all(&request)?;
            let reply = read_frame(&server)?;
            if !is_cut {
                client.write_all(&reply)?;
                continue;
            }
        }
        return client.shutdown(Shutdown::Both);
    }
}
