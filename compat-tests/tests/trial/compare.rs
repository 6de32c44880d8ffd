//! Tests `oxkeeper compare`, and the digests in `cluster status`.

use std::fs;

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::output::Capture as _;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::txnlog;
use compat_tests::wire::{ANN_DIGEST, Client};

use super::{command_with_mount, run, setup, temporary_dir, write_file};

pub(super) fn compare_aligns_files_and_reports_missing_data() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"", 0);
    run(dir, "backup zoo.cfg b.tar").expect_exit(0, &[]);
    client.create("/later", b"", 0);
    server.terminate();
    run(dir, "compare zoo.cfg b.tar").expect_exit(0, &["equal at zxid 0x2", "later transactions"]);
    run(dir, "compare zoo.cfg b.tar --ignore-stat").expect_exit(3, &["- /later\n"]);
    run(dir, "compare data b.tar").expect_exit(1, &["pass the server's zoo.cfg"]);
    fs::remove_file(dir.join("logs/version-2/log.1")).expect("delete the log");
    run(dir, "compare zoo.cfg zoo.cfg").expect_exit(4, &["inconclusive", "log.1"]);
    Ok(())
}

pub(super) fn compare_reads_separate_servers_as_a_client() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let first = setup(ServerKind::Oxkeeper, &dir.join("a")).start()?;
    let second = setup(ServerKind::Oxkeeper, &dir.join("b")).start()?;
    let mut clients = [&first, &second].map(|server| Client::connect(server.address()));
    for (client, paths) in clients.iter_mut().zip([["/x", "/y"], ["/y", "/x"]]) {
        for path in paths {
            client.create(path, b"same", 0);
        }
        client.create_with_acl("/secret", b"restricted", &[(31, "digest", ANN_DIGEST)]);
    }
    write_file(dir.join("auth"), "ann:secret\n");
    let anonymous = format!("compare {} {}", first.address(), second.address());
    let compare = format!("{anonymous} --digest-auth-file auth");
    run(dir, &anonymous).expect_exit(1, &["/secret: denied by an ACL"]);
    run(dir, &compare).expect_exit(3, &["~ /x: czxid 0x2 -> 0x3", "add --ignore-stat"]);
    run(dir, &format!("{compare} --ignore-stat")).expect_exit(0, &["equal: 4 znodes"]);
    run(
        dir,
        &format!(
            "compare a/zoo.cfg {} --digest-auth-file auth",
            first.address()
        ),
    )
    .expect_exit(0, &["equal"]);

    clients[1].create("/new", b"", 0);
    clients[1].create("/new/child", b"", 0);
    let expected = ["+ /new and 1 descendant\n", "different: 1 difference"];
    run(dir, &format!("{compare} --ignore-stat")).expect_exit(3, &expected);
    run(dir, "compare a/zoo.cfg b/zoo.cfg").expect_exit(3, &["No common zxid", expected[0]]);
    Ok(())
}

pub(super) fn altered_member_is_found() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).write_configs(dir);
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/a", b"original", 0);
    client.close();
    let config = |sid| ensemble.home_dir(sid).join("zoo.cfg").display().to_string();
    let (first, second) = (config(1), config(2));
    wait_for("all digests to agree", || {
        let status = run(dir, &format!("cluster status {first}"));
        (status.text().matches("agrees").count() == 3).then_some(())
    });
    let addresses = ensemble.connect_string().replace(',', " ");
    let (addresses, _) = addresses.rsplit_once(' ').expect("three addresses");
    run(dir, &format!("compare {addresses}")).expect_exit(0, &["equal"]);

    ensemble.stop(2);
    let (_, log) = txnlog::files_by_zxid(&ensemble.data_dir(2), "log.")
        .pop()
        .expect("a log");
    let mut bytes = fs::read(&log).expect("read the log");
    let at = bytes
        .windows(8)
        .position(|it| it == b"original")
        .expect("the logged data");
    // Adding 1, -2 and 1 to consecutive bytes preserves the Adler-32 checksum.
    bytes[at..at + 3].copy_from_slice(b"ppj");
    fs::write(&log, bytes).expect("write the log");
    run(dir, &format!("compare {first} {second}"))
        .expect_exit(3, &[r#"~ /a: data "original" -> "ppjginal""#]);
    Ok(())
}

pub(super) fn compare_is_inconclusive_without_logs() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::reference(), dir).start()?;
    Client::connect(server.address()).create("/a", b"", 0);
    let address = server.address();
    run(dir, &format!("compare {address} {address}")).expect_exit(0, &["compared with itself"]);
    server.terminate();
    run(dir, "backup zoo.cfg b.tar").expect_exit(0, &[]);
    run(dir, "compare b.tar b.tar").expect_exit(0, &["compared with themselves"]);
    fs::create_dir(dir.join("unmounted")).expect("create the directory");
    for line in ["", "dataLogDir=unmounted"] {
        write_file(
            dir.join("copy.cfg"),
            &format!("clientPort={}\ndataDir=data\n{line}\n", address.port()),
        );
        let cause = "contains no transaction logs";
        run(dir, "compare copy.cfg copy.cfg").expect_exit(4, &["inconclusive", cause]);
        run(dir, "snapshot compare copy.cfg copy.cfg").expect_exit(3, &[cause]);
        run(dir, "export copy.cfg /").expect_exit(3, &[cause]);
        run(dir, "backup copy.cfg stale.tar").expect_exit(1, &[cause]);
    }
    run(dir, "backup copy.cfg c.tar --data-log-dir logs").expect_exit(0, &[]);
    run(dir, "compare b.tar c.tar --ignore-stat").expect_exit(0, &["equal"]);
    run(dir, "restore b.tar --to restored --end-sessions=false").expect_exit(0, &[]);
    write_file(
        dir.join("copy.cfg"),
        &format!("clientPort={}\ndataDir=restored\n", address.port()),
    );
    run(dir, "compare copy.cfg b.tar").expect_exit(0, &["equal"]);
    Ok(())
}

pub(super) fn stale_logs_are_neither_equal_nor_backed_up() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    // A new server has no logs, but nothing is missing.
    let new = setup(ServerKind::Oxkeeper, &dir.join("new")).start()?;
    new.terminate();
    run(dir, "backup new/zoo.cfg new.tar").expect_exit(0, &[]);
    let apache = setup(ServerKind::reference(), dir).with_config("preAllocSize", "64");
    let server = apache.start()?;
    run(dir, "backup zoo.cfg empty.tar").expect_exit(0, &[]);

    let mut client = Client::connect(server.address());
    client.create("/old", b"", 0);
    let old_log = fs::read(dir.join("logs/version-2/log.1")).expect("read the log");
    client.create("/new", b"", 0);
    server.terminate();
    // A standalone server takes a snapshot when it starts.
    let server = apache.start()?;
    fs::write(dir.join("data/version-2/log.1"), old_log).expect("write the log");
    let assert_detected = |cause| {
        run(dir, "compare data data").expect_exit(4, &["inconclusive", cause]);
        run(dir, "backup data stale.tar").expect_exit(1, &[cause]);
    };
    assert_detected("the running server does not write its transaction logs to data");
    server.terminate();
    assert_detected("the transaction logs in data end before the snapshot at zxid 0x3");
    fs::remove_file(dir.join("data/version-2/log.1")).expect("delete the log");
    run(dir, "compare zoo.cfg zoo.cfg").expect_exit(0, &["equal at zxid 0x3"]);
    Ok(())
}

pub(super) fn root_commands_stop_at_half_of_the_available_memory() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let meminfo = fs::read_to_string("/proc/meminfo").expect("read /proc/meminfo");
    let lines = meminfo
        .lines()
        .filter(|line| !line.starts_with("MemAvailable:"));
    write_file(
        dir.join("meminfo"),
        &lines
            .chain(["MemAvailable: 131072 kB\n"])
            .collect::<Vec<_>>()
            .join("\n"),
    );
    let mut commands = Vec::new();
    for arguments in [
        "snapshot compare zoo.cfg zoo.cfg",
        "compare zoo.cfg zoo.cfg",
        "trial check zoo.cfg",
    ] {
        commands.push(command_with_mount(
            dir,
            "--bind meminfo /proc/meminfo",
            arguments,
        )?);
    }
    for (megabytes, code, expected) in [(1, 0, ""), (160, 1, "needs more than 64.00 MiB")] {
        let server = setup(ServerKind::Oxkeeper, dir)
            .with_config("forceSync", "no")
            .start()?;
        let mut client = Client::connect(server.address());
        for index in 0..megabytes {
            client.create(&format!("/{megabytes}-{index}"), &vec![b'x'; 1_000_000], 0);
        }
        let copy = format!("copy {} --to copy{megabytes} --json", server.address());
        let copy = command_with_mount(dir, "--bind meminfo /proc/meminfo", &copy)?.capture();
        let loaded = format!(r#""loaded":{}"#, code == 0);
        copy.expect_exit(0, &[&loaded]);
        server.terminate();
        for command in &mut commands {
            command.capture().expect_exit(code, &[expected]);
        }
    }
    Ok(())
}
