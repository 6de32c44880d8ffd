//! Undoes deletions and overwrites with the commands that `history` prints.

use compat_tests::programs::expect_exit;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, EPHEMERAL, SEQUENTIAL, create_request_body, multi_body, op, request,
};
use tempfile::TempDir;

pub(super) struct Site {
    pub(super) server: Server,
    pub(super) config: String,
    _home: TempDir,
}

impl Site {
    pub(super) fn start() -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(ServerKind::under_test(), home.path());
        Ok(Self {
            server: setup.with_property("zookeeper.forceSync", "no").start()?,
            config: home.path().join("zoo.cfg").display().to_string(),
            _home: home,
        })
    }

    pub(super) fn connect<const N: usize>(&self) -> [Client; N] {
        [(); N].map(|()| Client::connect(self.server.address()))
    }

    /// Returns the output of `history`, and the options of the commands that it prints.
    pub(super) fn history(&self, options: &str) -> (String, Vec<String>) {
        let mut command = vec!["history", &self.config];
        command.extend(options.split(' '));
        let text = expect_exit(&command, 0, &[]);
        let commands = text.lines().filter_map(|line| {
            let (_, options) = line.strip_prefix("  oxkeeper restore ")?.split_once(' ')?;
            let options = options.strip_suffix(&format!(" --into {}", self.config));
            Some(options.expect("the command names the zoo.cfg").to_owned())
        });
        let commands = commands.collect();
        (text, commands)
    }

    #[track_caller]
    pub(super) fn restore(&self, options: &str, code: i32, fragments: &[&str]) -> String {
        let mut command = vec!["restore", &self.config, "--into", &self.config];
        command.extend(options.split(' '));
        expect_exit(&command, code, fragments)
    }
}

pub(super) fn set(client: &mut Client, path: &str, value: &str) -> i64 {
    client.set_data(path, value.as_bytes()).zxid
}

pub(super) fn delete(client: &mut Client, paths: &[&str]) {
    for path in paths {
        client.delete(path);
    }
}

pub(super) fn read(client: &mut Client, path: &str) -> Option<(String, i32)> {
    let (data, stat) = client.get(path)?;
    let value = String::from_utf8(data.unwrap_or_default()).expect("text");
    Some((value, stat.version))
}

pub(in crate::disks::restore) fn undone_deletion_keeps_versions_and_counters()
-> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut operator] = site.connect();
    for path in ["/app", "/app/ids", "/app/offset", "/other", "/other/a"] {
        app.create(path, b"old", 0);
    }
    app.create("/app/lock", b"", EPHEMERAL);
    for _ in 0..5 {
        let id = app.create("/app/ids/id-", b"", SEQUENTIAL);
        delete(&mut app, &[&id]);
    }
    let before = set(&mut app, "/app/offset", "20");
    delete(
        &mut operator,
        &["/other/a", "/other", "/app/lock", "/app/ids"],
    );
    set(&mut app, "/app/offset", "25");
    delete(&mut operator, &["/app/offset", "/app"]);

    let old = format!("--at {before:#x} --path /app --only-missing");
    site.restore(
        &old,
        0,
        &["goes back for 1 znode, such as /app/offset from 1 to 0"],
    );
    assert!(site.history("/app/lock").1.is_empty());
    let (text, commands) = site.history("/app");
    assert!(
        text.contains("not include 5 other deletions in /app."),
        "{text}"
    );
    let [command] = &commands[..] else {
        panic!("{text}");
    };
    site.restore(
        command,
        0,
        &["create /app/offset \"25\", version 2\n", "add --yes"],
    );
    assert_eq!(read(&mut app, "/app"), None);

    assert_eq!(site.history("/app/offset").1, commands);
    let part = command.replace("--path /app", "--path /app/offset --yes");
    site.restore(&part, 0, &["Applied 2 changes"]);
    // An application recreates its parent before the undo.
    app.create("/app/ids", b"new", 0);
    site.restore(&old, 0, &["# /app/ids is kept"]);
    site.restore(&format!("{command} --yes"), 3, &["keep   /app/ids: "]);
    assert_eq!(read(&mut app, "/app/offset"), Some(("25".into(), 2)));
    assert_eq!(read(&mut app, "/app/ids"), Some(("new".into(), 0)));
    assert_eq!(
        app.create("/app/ids/id-", b"", SEQUENTIAL),
        "/app/ids/id-0000000005"
    );
    assert_eq!(read(&mut app, "/app/lock"), None);
    assert_eq!(read(&mut app, "/other"), None);

    set(&mut app, "/app/offset", "bad");
    assert_eq!(site.history("/app/offset").1, commands);
    let (text, commands) = site.history("/app/offset --op setData");
    assert_eq!(commands.len(), 1, "{text}");
    site.restore(
        &commands[0],
        0,
        &["set    /app/offset \"25\"", "Planned 1 change"],
    );
    assert!(site.history("/app --op create").1.is_empty());
    Ok(())
}

pub(in crate::disks::restore) fn bad_deployment_is_reverted_except_for_a_fix()
-> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut deployment, mut operator] = site.connect();
    let value = |end: &str| format!("{}{end}", "x".repeat(700));
    let paths = Vec::from_iter((0..300).map(|index| format!("/app/{index}")));
    app.create("/app", b"", 0);
    for path in &paths {
        app.create(path, value("good").as_bytes(), 0);
    }
    for path in &paths {
        set(&mut deployment, path, &value("bad"));
        if path == "/app/100" {
            deployment.create("/outside", b"", 0);
            set(&mut deployment, "/app", "bad");
        }
    }
    deployment.create("/app/created", b"", 0);
    set(&mut operator, "/app/7", "fixed");

    let (text, commands) = site.history("/app/8 --op setData");
    assert!(
        text.contains("xbad\" (703 bytes), version 1; previously ...\""),
        "{text}"
    );
    site.restore(
        &commands[0],
        0,
        &["xgood\" (704 bytes), currently ...\"", "Planned 1 change "],
    );
    site.restore(
        &site.history("/app --op setData").1[0],
        0,
        &["Planned 1 change "],
    );
    for options in ["/app/8", "/app --recursive", "/app --recursive --op setACL"] {
        let (text, _) = site.history(options);
        assert!(!text.contains("undo"), "{text}");
    }
    let (text, commands) = site.history("/app --recursive --op setData");
    assert_eq!(commands.len(), 2, "{text}");
    let command = format!("{} --yes", commands[0]);
    site.restore(
        &command,
        3,
        &["keep   /app/7: ", "Applied 300 changes in 1 transaction"],
    );
    for path in &paths {
        let expected = if path == "/app/7" {
            "fixed".into()
        } else {
            value("good")
        };
        assert_eq!(read(&mut app, path), Some((expected, 2)), "{path}");
    }
    assert!(read(&mut app, "/app/created").is_some());
    site.restore(&command, 3, &["Applied 0 changes"]);

    // The deployment's range would now include a creation.
    set(&mut deployment, "/app/8", "worse");
    let (text, commands) = site.history("/app --recursive --op setData");
    assert!(text.contains("made other changes in that range"), "{text}");
    let session = format!("{:#x}", deployment.session);
    assert!(!commands.concat().contains(&session), "{text}");
    Ok(())
}

pub(in crate::disks::restore) fn versions_beyond_a_limit_are_named() -> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut operator] = site.connect();
    let long = format!("/app/{}", "n".repeat(10_000));
    for path in ["/app", "/app/large", &long] {
        app.create(path, b"", 0);
    }
    for (path, batches, count) in [("/app/large", 1, 2500), (&long, 3, 100)] {
        for _ in 0..batches {
            let multi = multi_body(vec![request::set_data(path, b"last"); count]);
            app.call_expecting_success(op::MULTI, &multi);
        }
    }
    let large = "x".repeat(900_000);
    set(&mut app, "/app/large", &large);
    delete(&mut operator, &["/app/large", &long, "/app"]);
    let command = &site.history("/app").1[0];
    let warnings = [
        "cannot raise the version of /app/large from 0 to 2501: ",
        "nnn needs several transactions",
    ];
    site.restore(command, 3, &warnings);
    site.restore(&format!("{command} --yes"), 3, &warnings);
    assert_eq!(read(&mut app, &long), Some(("last".into(), 300)));
    assert!(read(&mut app, "/app/large") == Some((large, 0)));
    Ok(())
}

pub(in crate::disks::restore) fn undo_refuses_bad_ranges_and_missing_permissions()
-> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app] = site.connect();
    app.authenticate("ann:secret");
    app.create_with_acl(
        "/secret",
        b"old",
        &[(31, "auth", ""), (1, "world", "anyone")],
    );
    let open = create_request_body("/open", b"old", 0);
    app.call_expecting_success(op::CREATE, &open);
    let first = set(&mut app, "/secret", "new");
    let last = set(&mut app, "/open", "new");
    let range = format!("--undo {first:#x}..{last:#x}");
    for (options, code, message) in [
        (
            format!("--undo {first:#x}..0xffffff --yes"),
            1,
            "beyond the end of the logs",
        ),
        (format!("--undo {last:#x}..{first:#x}"), 2, "is after"),
        (format!("--undo {first:#x}"), 2, "expected two zxids"),
        (format!("{range} --only-missing"), 2, "cannot be used with"),
        (format!("--at {first:#x} --session 0x1"), 2, "--session"),
        (format!("{range} --session 0x1"), 1, "changed nothing in /;"),
        (format!("{range} --path /zookeeper/config"), 1, "reserved"),
        (
            format!("{range} --yes"),
            3,
            "keep   /secret: denied by an ACL",
        ),
    ] {
        site.restore(&options, code, &[message]);
    }
    assert_eq!(read(&mut app, "/secret"), Some(("new".into(), 1)));
    assert_eq!(read(&mut app, "/open"), Some(("old".into(), 2)));
    let file = format!("{}.auth", site.config);
    std::fs::write(&file, "ann:secret\n").expect("write the file");
    site.restore(
        &format!("{range} --yes --digest-auth-file {file}"),
        0,
        &["Applied 1 change "],
    );
    assert_eq!(read(&mut app, "/secret"), Some(("old".into(), 2)));

    let deleted = app.delete("/secret").zxid;
    let undo = format!("--undo {deleted:#x}..{deleted:#x} --digest-auth-file {file}");
    let note = "Without credentials for it";
    site.restore(&undo, 0, &[note]);
    let applied = site.restore(&format!("{undo} --yes"), 0, &["Applied 1 change "]);
    assert!(!applied.contains(note), "{applied}");
    Ok(())
}

pub(in crate::disks::restore) fn outdated_logs_recreate_no_znode() -> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut operator] = site.connect();
    app.create("/job", b"old", 0);
    let backup = format!("{}.tar", site.config);
    expect_exit(&["backup", &site.config, &backup], 0, &[]);
    delete(&mut operator, &["/job"]);
    let logs = format!("{}.logs.tar", site.config);
    expect_exit(&["backup", &site.config, &logs, "--since", &backup], 0, &[]);
    let command = format!("{} --yes", site.history("/job").1[0]);
    app.create("/job", b"new", 0);
    delete(&mut app, &["/job"]);
    for (sources, code, message) in [
        (vec![&backup, &logs], 1, "but the ensemble has reached"),
        (vec![&backup, &site.config], 3, "keep   /job: "),
    ] {
        let mut words = vec!["restore", "--into", &site.config];
        words.extend(sources.into_iter().map(String::as_str));
        words.extend(command.split(' '));
        expect_exit(&words, code, &[message]);
        assert_eq!(read(&mut app, "/job"), None);
    }
    Ok(())
}

pub(in crate::disks::restore) fn low_version_of_a_recreated_znode_is_named()
-> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut operator] = site.connect();
    app.create("/app", b"", 0);
    app.create("/app/state", b"", 0);
    for value in ["a", "b", "c"] {
        set(&mut app, "/app/state", value);
    }
    delete(&mut operator, &["/app/state"]);
    assert!(site.history("/app --recursive").1.is_empty());
    let command = &site.history("/app/state").1[0];
    app.create("/app/state", b"", 0);
    set(&mut app, "/app/state", "c");
    site.restore(command, 0, &["stays at version 1 instead of 3"]);
    Ok(())
}

pub(in crate::disks::restore) fn replaced_znode_gets_no_undo_command() -> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app, mut operator] = site.connect();
    app.create("/config", b"old", 0);
    delete(&mut operator, &["/config"]);
    assert_eq!(site.history("/config").1.len(), 1);
    operator.create("/config", b"new", 0);
    for options in ["/config", "/config --op delete"] {
        let (text, commands) = site.history(options);
        assert!(commands.is_empty(), "{text}");
        assert!(text.contains("the znode has been recreated"), "{text}");
    }
    delete(&mut operator, &["/config"]);
    operator.create("/config", b"", EPHEMERAL);
    operator.close();
    assert_eq!(site.history("/config").1.len(), 1);
    Ok(())
}

pub(in crate::disks::restore) fn ephemeral_znodes_get_no_undo_advice() -> Result<(), SkipReason> {
    let site = Site::start()?;
    let [mut app] = site.connect();
    app.create("/app", b"", 0);
    for _ in 0..2 {
        app.create("/app/leader", b"", EPHEMERAL);
        set(&mut app, "/app/leader", "a");
        delete(&mut app, &["/app/leader"]);
    }
    app.create("/app/leader", b"", EPHEMERAL);
    app.close();
    for options in [
        "/app/leader",
        "/app/leader --op delete --op setData",
        "/app --recursive --op delete --op setData",
    ] {
        let (text, _) = site.history(options);
        assert!(text.contains("deleted") && !text.contains("undo"), "{text}");
    }
    Ok(())
}
