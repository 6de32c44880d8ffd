//! Tests that the subcommands name servers and credentials in the same way.

use std::fs;

use compat_tests::output::Capture as _;
use compat_tests::pki::{StoreFormat, create_openssl_authority};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{ANN_DIGEST, Client};

use super::{command, run, setup, temporary_dir, write_file};

pub(super) fn zoo_cfg_and_the_default_target_serve_every_command() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"logged", 0);
    client.create_with_acl("/secret", b"restricted", &[(31, "digest", ANN_DIGEST)]);
    write_file(dir.join("auth"), "ann:secret\n");
    for (arguments, expected) in [
        ("history --op create /a", "logged"),
        ("export /a --to -", "| logged"),
        ("log dump", "logged"),
        ("backup b.tar", "contains the state"),
        (
            "restore --at 0x2 --to restored --end-sessions=false",
            "Restored",
        ),
        ("backup --json c.tar", r#""zxid":"0x3""#),
        ("backup verify --json c.tar", r#""intact":true"#),
        ("restore --at 0x2 --to other --json", r#""znodes":5"#),
        ("export /a --to a.txt", ""),
        ("import a.txt --under /copy --json", r#""changes":2"#),
        ("purge -n 3", ""),
        ("status --json", r#""mode":"standalone""#),
        ("four-letter-word ruok", "imok"),
        ("four-letter-word --json ruok", r#""response":"imok""#),
        ("cluster sessions", "SESSION"),
        ("shell -q --digest-auth-file auth get /secret", "restricted"),
    ] {
        command(dir, arguments)
            .env("OXKEEPER_TARGET", "zoo.cfg")
            .capture()
            .expect_exit(0, &[expected]);
    }
    run(dir, "history /a").expect_exit(2, &["required"]);
    let text =
        run(dir, "snapshot compare data data").expect_exit(1, &["pass the server's zoo.cfg"]);
    assert!(!text.contains("--data-log-dir"), "{text}");
    let address = server.address().to_string();
    for name in ["backup", "four-letter-word"] {
        for target in [&address, "zoo.cfg"] {
            command(dir, &format!("{name} {target}"))
                .env("OXKEEPER_TARGET", "zoo.cfg")
                .capture()
                .expect_exit(2, &["required"]);
        }
    }
    for name in ["trial check", "status"] {
        run(dir, &format!("{name} b.tar")).expect_exit(1, &["b.tar is a backup, not a zoo.cfg"]);
    }

    let unused = ReservedPort::reserve();
    let list = format!("127.0.0.1:{},{}", unused.number(), server.address());
    run(dir, &format!("status {list}")).expect_exit(0, &["Mode: standalone"]);
    run(dir, &format!("four-letter-word {list} ruok")).expect_exit(0, &["imok"]);
    run(dir, &format!("cluster sessions {list} --data-dir data")).expect_exit(0, &["SESSION"]);
    run(dir, &format!("history {list} /a")).expect_exit(1, &["reads a server's files"]);

    server.terminate();
    let log = fs::read(dir.join("logs/version-2/log.1")).expect("read the log");
    fs::write(dir.join("torn"), &log[..100]).expect("write the log");
    fs::create_dir_all(dir.join("member/version-2")).expect("create the directory");
    write_file(dir.join("member/myid"), "1\n");
    for (arguments, code, expected) in [
        ("doctor repair LOG-2 zoo.cfg", 0, r#""plan":null"#),
        ("doctor explain LOG-2", 0, r#""resolution":"1. "#),
        ("doctor explain", 0, "}\n{"),
        (
            "log recover logs/version-2/log.1 log.1",
            0,
            r#""stopped":null"#,
        ),
        ("log recover torn log.2", 3, r#""recordsLeft":0"#),
        ("repair-from-peers member", 0, r#""result":"requested""#),
        (
            "repair-from-peers member --cancel",
            0,
            r#""result":"cancelled""#,
        ),
        (
            "repair-from-peers member --cancel",
            0,
            r#""result":"absent""#,
        ),
        ("recover zoo.cfg", 3, r#""applied":false"#),
        ("recover zoo.cfg --yes", 0, r#""clusterId":"#),
        (
            "snapshot convert restored/version-2/snapshot.2 snapshot.2.gz",
            0,
            r#""bytes":"#,
        ),
    ] {
        run(dir, &format!("{arguments} --json")).expect_exit(code, &[expected]);
    }

    write_file(dir.join("data/myid"), "1\n");
    for (rest, is_electable) in [
        ("participant", true),
        ("observer", false),
        ("participant\ngroup.1=1:2:3\nweight.1=0", false),
    ] {
        let config = format!(
            "dataDir=data\ndataLogDir=logs\ninitLimit=5\nsyncLimit=5\nclientPort=7\n\
             server.3=127.0.0.1:5:6\nserver.2=127.0.0.1:3:4\nserver.1=127.0.0.1:1:2:{rest}\n"
        );
        write_file(dir.join("member.cfg"), &config);
        let text = run(dir, "recover member.cfg").expect_exit(3, &["Nothing was changed"]);
        assert_eq!(text.contains("cannot lead"), !is_electable, "{text}");
    }
    Ok(())
}

pub(super) fn tls_options_serve_every_command() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let authority = create_openssl_authority(dir)?;
    let port = ReservedPort::reserve();
    let mut setup = setup(ServerKind::Oxkeeper, dir)
        .with_config("secureClientPort", &port.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1");
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pem) {
        setup = setup.with_config(&key, &value);
    }
    let _server = setup.start()?;
    let address = format!("127.0.0.1:{}", port.number());
    let trust = "--cacert trust.pem -Dzookeeper.ssl.hostnameVerification=false";
    let tls = format!("{trust} --cert client.crt --key client.key");
    run(dir, &format!("shell -q -server zoo.cfg {tls} whoami")).expect_exit(0, &["CN=client"]);
    run(dir, &format!("status {address} {trust} --cert client.pem"))
        .expect_exit(0, &["standalone"]);
    run(dir, &format!("export {address} / {tls}")).expect_exit(0, &["oxkeeper export 2"]);
    run(
        dir,
        &format!("status {address} {trust} --cert client.crt --key trust.pem"),
    )
    .expect_exit(1, &["trust.pem: contains no private key"]);
    run(dir, &format!("doctor check {address}")).expect_exit(1, &["requires TLS"]);
    Ok(())
}

pub(super) fn shell_refuses_ambiguous_deletions() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let server = setup(ServerKind::Oxkeeper, home.path()).start()?;
    let mut client = Client::connect(server.address());
    client.create("/jobs", b"", 0);
    let shell = |arguments: &str| run(home.path(), &format!("shell -server zoo.cfg {arguments}"));
    shell("--dry-run deleteall /jobs").expect_exit(1, &["unknown option --dry-run"]);
    shell("deleteall /jobs copy").expect_exit(1, &["Refusing to run deleteall"]);
    shell("delete /jobs copy").expect_exit(1, &["Refusing to run delete"]);
    shell("--dry-run ls /").expect_exit(0, &["jobs"]);
    Ok(())
}

pub(super) fn history_prints_the_command_that_undoes_deleteall() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut client = Client::connect(server.address());
    for path in ["/app", "/app/a", "/app/a/b", "/app/c", "/app/d"] {
        client.create(path, path.as_bytes(), 0);
    }
    let before = run(dir, "export zoo.cfg /app").expect_exit(0, &[]);
    run(dir, "shell -server zoo.cfg deleteall /app -b 2").expect_exit(0, &[]);
    let history = run(dir, "history zoo.cfg /app").expect_exit(0, &["5 znodes in 3 transactions"]);
    let (_, undo) = history.rsplit_once("oxkeeper ").expect("a command");
    run(dir, &format!("{} --yes", undo.trim())).expect_exit(0, &["Applied 5 changes"]);
    // Recreating the children raises their parent's restored counter again.
    let expected = before
        .replace("sequence 3", "sequence 6")
        .replace("sequence 1", "sequence 2");
    assert_eq!(
        run(dir, "export zoo.cfg /app").expect_exit(0, &[]),
        expected
    );
    Ok(())
}
