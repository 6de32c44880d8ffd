//! Kills the server at random times during writes. No acknowledged write may be lost, and every
//! restart must succeed.
//!
//! A small snapCount and preAllocSize make kills coincide with log rolls and snapshots.

use std::time::Duration;

use compat_tests::load::{
    WriteLoad, WriterProgress, assert_all_writes_present, count_acknowledged,
};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const WRITER_COUNT: usize = 4;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![no_acknowledged_write_is_lost]
}

fn no_acknowledged_write_is_lost() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_KILL9_ROUNDS", 20);
    let seed: u64 = std::env::var("OX_SEED").map_or_else(
        |_| rand::random(),
        |text| text.parse().expect("OX_SEED is a number"),
    );
    print_line(format!("   {rounds} rounds, OX_SEED={seed}"));
    let mut random = StdRng::seed_from_u64(seed);

    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_config("snapCount", "3000")
        .with_config("preAllocSize", "1024");
    let mut all: Vec<WriterProgress> = Vec::new();
    let mut server = setup.start()?;
    for round in 0..rounds {
        let load = WriteLoad::start(server.address(), round, WRITER_COUNT);
        std::thread::sleep(Duration::from_micros(random.random_range(0..400_000)));
        server.kill();
        let written = load.join_writers();
        server = setup.start()?;
        assert_no_writes_lost(&server, &written);
        all.extend(written);
    }
    assert_no_writes_lost(&server, &all);
    server.kill();
    let acknowledged: usize = count_acknowledged(&all);
    print_line(format!(
        "   {rounds} kills, {acknowledged} acknowledged writes, none lost"
    ));
    assert!(acknowledged > rounds, "too few writes were acknowledged");
    Ok(())
}

/// Asserts that every acknowledged write is present, and that the zxid has not decreased.
#[track_caller]
fn assert_no_writes_lost(server: &Server, written: &[WriterProgress]) {
    let seen = written
        .iter()
        .map(|written| written.zxid)
        .max()
        .unwrap_or_default();
    assert!(
        server.last_zxid() >= seen,
        "the last zxid is below {seen:#x}, which a client has seen"
    );
    let mut client = Client::connect(server.address());
    assert_all_writes_present(&mut client, written);
    client.close();
}
