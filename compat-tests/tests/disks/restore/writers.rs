//! Tests the table with which `history --recursive` ends.

use std::net::Ipv4Addr;

use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

/// Returns the rows of the table, without their times.
fn read_table(target: &str, options: &[&str]) -> Vec<String> {
    let output = run_oxkeeper(&[&["history", target, "/", "--recursive"], options].concat());
    let text = &output.stderr;
    assert!(output.status.success(), "{text}");
    let rows = text.lines().skip_while(|line| !line.starts_with("HOST"));
    let rows = rows.skip(1).map(|row| {
        let cells = Vec::from_iter(row.split_whitespace());
        cells[..cells.len() - 2].join(" ")
    });
    rows.collect()
}

pub(super) fn writer_of_large_temporary_values_is_in_the_table() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::under_test(), home.path()).start()?;
    let config = home.path().join("zoo.cfg").display().to_string();
    let connect = |host| {
        Client::connect_from(Ipv4Addr::new(127, 0, 0, host), server.address()).expect("connect")
    };
    let mut consumer = connect(5);
    for path in ["/handoff", "/offset"] {
        consumer.create(path, b"", 0);
    }
    for _ in 0..50 {
        consumer.set_data("/offset", b"1");
    }
    for _ in 0..2 {
        let mut producer = connect(6);
        for number in 0..4 {
            let path = producer.create(&format!("/handoff/{number}"), &vec![b'x'; 1 << 19], 0);
            producer.delete(&path);
        }
        producer.close();
    }

    assert_eq!(
        read_table(&config, &[]),
        [
            "127.0.0.6 /handoff 8 0 8 0 0 4.0 MiB 2 0",
            "127.0.0.5 /offset 0 50 0 0 0 50 B 1 0",
            "127.0.0.5 / 2 0 0 0 0 0 B 1 2",
        ]
    );
    assert_eq!(
        read_table(&config, &["--op", "delete"]),
        ["127.0.0.6 /handoff 0 0 8 0 0 0 B 2 -"]
    );
    for options in [&["--since", "2999-01-01"][..], &["--json"]] {
        assert_eq!(read_table(&config, options), [""; 0]);
    }
    server.terminate();
    assert_eq!(
        read_table(&config, &["--op", "setData"]),
        [format!(
            "session {:#x} /offset 0 50 0 0 0 50 B 1 -",
            consumer.session
        )]
    );
    Ok(())
}
