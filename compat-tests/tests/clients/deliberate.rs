//! Tests intentional differences from Apache ZooKeeper that no other suite covers.
//! `docs/reference/differences.md` cites each test.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, create_request_body, op};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        four_letter_word_response_is_one_write,
        four_letter_words_are_not_logged,
        mntr_counts_slow_syncs,
        listen_backlog_is_large,
        ttl_nodes_are_kept_without_extended_types,
    ]
}

/// Runs a check against a new server.
fn run_on_new_server(
    check: impl FnOnce(&Server) -> Result<(), SkipReason>,
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    check(&server)?;
    server.terminate();
    Ok(())
}

fn four_letter_word_response_is_one_write() -> Result<(), SkipReason> {
    run_on_new_server(|server| {
        for word in ["conf", "envi", "mntr", "srvr", "stat"] {
            let mut stream = TcpStream::connect(server.address()).expect("connect to the server");
            stream
                .write_all(word.as_bytes())
                .expect("write to the stream");
            let mut first = vec![0; 1 << 20];
            let length = stream.read(&mut first).expect("a response");
            let mut rest = Vec::new();
            stream.read_to_end(&mut rest).expect("read from the stream");
            assert!(length > 100, "{word}: {length} bytes");
            assert_eq!(
                rest.len(),
                0,
                "{word}: the response was split after {length} bytes"
            );
        }
        Ok(())
    })
}

fn four_letter_words_are_not_logged() -> Result<(), SkipReason> {
    run_on_new_server(|server| {
        let response = server
            .four_letter_word("ruok")
            .expect("send the four-letter word");
        assert_eq!(response, "imok");
        let log = server.wait_for_log("INFO");
        assert!(!log.contains("ruok"), "{log}");
        Ok(())
    })
}

fn mntr_counts_slow_syncs() -> Result<(), SkipReason> {
    run_on_new_server(|server| {
        let response = server
            .four_letter_word("mntr")
            .expect("send the four-letter word");
        let mut lines = response.lines();
        let is_there = lines.any(|line| line.starts_with("zk_fsync_threshold_exceed_count\t"));
        assert!(is_there, "{response}");
        Ok(())
    })
}

fn listen_backlog_is_large() -> Result<(), SkipReason> {
    cache::require_command("ss")?;
    run_on_new_server(|server| {
        let filter = format!("sport = :{}", server.address().port());
        let line = Command::new("ss").args(["-ltnH", &filter]).capture().stdout;
        // For a listening socket, the third column is the backlog, which the kernel may cap.
        let limit = line.split_whitespace().nth(2);
        let limit: usize = limit.and_then(|limit| limit.parse().ok()).expect("a limit");
        let most = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("read the file");
        let most: usize = most.trim().parse().expect("parse the value");
        assert_eq!(limit, most.min(4096), "{line}");
        Ok(())
    })
}

fn ttl_nodes_are_kept_without_extended_types() -> Result<(), SkipReason> {
    const EXTENDED_TYPES_PROPERTY: &str = "zookeeper.extendedTypesEnabled";
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let with_it = setup.clone().with_property(EXTENDED_TYPES_PROPERTY, "true");
    let server = with_it.start()?;
    let mut client = Client::connect(server.address());
    client.call_expecting_success(
        op::CREATE_TTL,
        &create_request_body("/ttl", b"", 5).write_long(3_600_000),
    );
    client.close();
    server.terminate();
    let Err(refused) = setup.try_start()? else {
        panic!("the server started without {EXTENDED_TYPES_PROPERTY}");
    };
    for reported in ["/ttl", EXTENDED_TYPES_PROPERTY] {
        assert!(refused.log.contains(reported), "{}", refused.log);
    }
    let server = with_it.start()?;
    let mut client = Client::connect(server.address());
    assert!(client.get("/ttl").is_some());
    client.close();
    server.terminate();
    Ok(())
}
