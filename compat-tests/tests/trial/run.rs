//! Tests `oxkeeper trial run`.

mod launchers;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{self, TryRecvError};

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, EnsembleBuilder};
use compat_tests::output::CommandOutput;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::txnlog;
use compat_tests::wire::{ANN_DIGEST, AUTH_XID, Client, SEQUENTIAL, auth_body, op, set_data_body};
use ox_launch::Process;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{command, run, setup, temporary_dir, write_file};

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        run_reports_the_traffic_of_a_canary,
        run_reports_failures_and_leaves_only_its_report,
        run_quotes_no_secret_from_the_settings,
        launchers::run_uses_the_flags_of_a_canary,
        launchers::run_is_inconclusive_if_flags_are_unknown,
        run_is_blocked_by_rejected_quorum_credentials,
        run_reports_a_wrong_digest_and_a_lost_leader,
        check_accepts_a_growing_log,
    ];
    let from_3_8 = test_cases![ensemble_is_judged_by_one_run];
    tests.extend(suite::with_prefix("old_3.8_", from_3_8));
    tests
}

/// Starts `oxkeeper trial` in `dir`, which is also its temporary directory, and waits until it follows the leader.
fn start(dir: &Path, arguments: &str, log: &Path) -> Process {
    let mut command = command(dir, &format!("trial {arguments}"));
    let mut process = Process::spawn(command.env("TMPDIR", dir), log).expect("start oxkeeper");
    process.wait_while_running("the shadow", |log| log.find("following server."));
    process
}

fn stop(process: Process, signal: Signal) -> CommandOutput {
    process.send_signal(signal);
    let (status, text) = process.wait_for_exit(ENSEMBLE_TIMEOUT);
    CommandOutput::from_log(status.expect(&text), &text)
}

#[track_caller]
fn expect_report(path: &Path, present: &[&str], absent: &[&str]) {
    let text = fs::read_to_string(path).expect("read the report");
    for fragment in present {
        assert!(text.contains(fragment), "{fragment:?} is missing: {text}");
    }
    for fragment in absent {
        assert!(!text.contains(fragment), "{fragment:?} is present: {text}");
    }
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("read the report")).expect("valid JSON")
}

/// Makes several times as many writes as a verdict needs.
fn write_many(client: &mut Client) {
    for _ in 0..400 {
        client.create("/n", b"payload", SEQUENTIAL);
    }
}

/// Changes the logged value `restricted`.
fn alter_log(data_dir: &Path) {
    let log = &txnlog::files_by_zxid(data_dir, "log.")[0].1;
    let bytes = fs::read(log).expect("read the log");
    let offset = bytes.windows(10).position(|window| window == b"restricted");
    let file = fs::File::options()
        .write(true)
        .open(log)
        .expect("open the log");
    // Adding 1, -2 and 1 to consecutive bytes preserves the Adler-32 checksum.
    file.write_all_at(b"sct", offset.expect("the logged data") as u64)
        .expect("write the log");
}

fn ensemble_is_judged_by_one_run() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Apache(ApacheVersion::V3_8_7); 2])
        .with_config("preAllocSize", "64")
        .with_quorum_tls_and_sasl(dir)?;
    let mut ensemble = plan.write_configs(dir);
    ensemble.start_all()?;
    let follower = ensemble.learner_ids()[0];
    let config = ensemble.home_dir(follower).join("zoo.cfg");
    let begin = |options: &str, report: &str| {
        let arguments = format!("run {} {options} --output {report}", config.display());
        start(dir, &arguments, &dir.join(report).with_extension("log"))
    };
    let mut client = Client::connect(ensemble.client_address(follower));
    client.create_with_acl(
        "/<img src=x>&",
        b"restricted",
        &[(31, "digest", ANN_DIGEST)],
    );
    let private = ["tricted", "payload", ANN_DIGEST, "<img"];

    stop(begin("--stand-in", "idle.html"), Signal::INT)
        .expect_exit(4, &["verified 0 writes", "\ninconclusive: "]);

    let mut writer = Client::connect(ensemble.client_address(follower));
    std::thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.try_recv() == Err(TryRecvError::Empty) {
                writer.create("/busy", b"payload", SEQUENTIAL);
            }
        });
        let trial = begin(&plan.property_flags(), "busy.html");
        write_many(&mut client);
        stop(trial, Signal::INT).expect_exit(0, &["\nready: "]);
    });
    let expected = [
        "<strong>ready<",
        "Apache ZooKeeper 3.8.7",
        "<dt>Interrupted<",
        "the same data, ACLs and stats",
        "session leases",
        "logins, ACL enforcement, reads and watches",
    ];
    expect_report(&dir.join("busy.html"), &expected, &private);

    // Oxkeeper would start without the JVM's JAAS file.
    stop(begin("--json", "flags.json"), Signal::TERM).expect_exit(3, &[r#""verdict":"blocked""#]);
    let report = read_json(&dir.join("flags.json"));
    for key in ["apacheBytes", "shadowBytes"] {
        assert!(report["memory"][key].as_u64() > Some(1 << 20), "{report}");
    }

    alter_log(&ensemble.data_dir(follower));
    stop(begin("--stand-in", "altered.html"), Signal::INT).expect_exit(3, &["\ndifferent: "]);
    let expected = [
        "<strong>different<",
        "/&lt;img src=x&gt;&amp; differs in data",
    ];
    expect_report(&dir.join("altered.html"), &expected, &private);
    Ok(())
}

fn run_reports_the_traffic_of_a_canary() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper, ServerKind::reference()])
            .with_config("preAllocSize", "64")
            .write_configs(dir);
    ensemble.start_all()?;
    let mut writer = Client::connect(ensemble.client_address(2));
    writer.create("/watched", b"", 0);
    let config = ensemble.home_dir(1).join("zoo.cfg");
    let arguments = |report: &str| format!("run {} --output {report}", config.display());

    let trial = start(dir, &arguments("unused.html"), &dir.join("unused.log"));
    write_many(&mut writer);
    stop(trial, Signal::INT).expect_exit(4, &["served no reads", "restart another follower"]);
    let expected = [
        "Connected clients: 0.",
        "Logins on server.1, which reports none",
        "session leases",
    ];
    expect_report(&dir.join("unused.html"), &expected, &[]);

    let mut client = Client::connect(ensemble.client_address(1));
    client.get("/");
    let trial = start(dir, &arguments("used.json"), &dir.join("used.log"));
    let login = auth_body("digest", "ann:secret");
    client.call_with_xid(AUTH_XID, op::AUTH, &login);
    for path in ["/watched", "/zookeeper"] {
        client.watch(op::GET_DATA, path);
    }
    writer.call_expecting_success(op::SET_DATA, &set_data_body("/watched", b"new", -1));
    client.receive_event();
    write_many(&mut client);
    stop(trial, Signal::INT).expect_exit(0, &["served 2 reads", "\nready: "]);
    let member = &read_json(&dir.join("used.json"))["members"][0];
    assert_eq!([&member["clients"], &member["canary"]["watches"]], [1, 1]);
    for (name, during, total) in [("reads", 2, 3), ("logins", 1, 1), ("watchEvents", 1, 1)] {
        assert_eq!(
            member["canary"][name],
            json!({"duringTrial": during, "total": total}),
            "{name}"
        );
    }
    Ok(())
}

fn run_reports_failures_and_leaves_only_its_report() -> Result<(), SkipReason> {
    let (home, reports) = (temporary_dir(), temporary_dir());
    let (dir, log) = (reports.path(), |name: &str| home.path().join(name));
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).write_configs(home.path());
    ensemble.start_all()?;
    let (leader, followers) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    let config = ensemble
        .home_dir(leader)
        .join("zoo.cfg")
        .display()
        .to_string();
    let address = ensemble.client_address(leader);
    let trial = |target: &str, report: &str| {
        run(
            dir,
            &format!("trial run {target} --duration 1s --output {report}"),
        )
    };

    for output in ["missing/report.html", &config, "."] {
        let text = trial(&config, output).expect_exit(1, &["cannot create", output]);
        assert!(!text.contains("shadowing"), "{text}");
    }
    write_file(dir.join(address.to_string()), "broker.id=1\n");
    trial(&address.to_string(), "none.html").expect_exit(1, &["not a zoo.cfg"]);
    fs::remove_file(dir.join(address.to_string())).expect("remove the file");
    trial("./missing.cfg", "none.html").expect_exit(1, &["missing.cfg: No such file"]);
    run(dir, &format!("trial run {config} --duration 10")).expect_exit(2, &["with a unit"]);

    // Sessions are not writes, so a health probe does not make an idle ensemble look busy.
    let shadow = start(
        home.path(),
        &format!("shadow {config} --data-dir shadow"),
        &log("shadow.log"),
    );
    for _ in 0..100 {
        Client::connect(address).close();
    }
    let expected = [
        "Finished:    2",
        ", server 3.10.0",
        "\ninconclusive: the shadow verified 0 writes",
    ];
    stop(shadow, Signal::INT).expect_exit(0, &expected);

    stop(
        start(
            dir,
            &format!("run {config} --output killed.html"),
            &log("killed.log"),
        ),
        Signal::KILL,
    );
    let expected = [
        "<strong>inconclusive<",
        "was killed",
        "Nothing was verified",
    ];
    expect_report(&dir.join("killed.html"), &expected, &[]);

    trial(&format!("{address}/kafka"), "remote.html")
        .expect_exit(4, &["shadowing", "pass its zoo.cfg"]);
    ensemble.kill(followers[0]);
    trial(&config, "degraded.html").expect_exit(
        3,
        &[&format!("blocker: server.{} is not serving", followers[0])],
    );
    ensemble.kill(followers[1]);
    ensemble.kill(leader);
    trial(&config, "down.html").expect_exit(3, &["\nblocked: "]);
    expect_report(
        &dir.join("down.html"),
        &["Whether Oxkeeper can follow the leader"],
        &["matched"],
    );

    let entries = fs::read_dir(dir).expect("list the directory").flatten();
    let mut names = Vec::from_iter(entries.map(|entry| entry.file_name()));
    names.sort();
    assert_eq!(
        names,
        ["degraded.html", "down.html", "killed.html", "remote.html"]
    );
    Ok(())
}

fn run_is_blocked_by_rejected_quorum_credentials() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let plan =
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2]).with_quorum_tls_and_sasl(dir)?;
    let mut ensemble = plan.write_configs(dir);
    ensemble.start_all()?;
    let valid = fs::read_to_string(ensemble.home_dir(1).join("zoo.cfg")).expect("read zoo.cfg");
    let expect_blocked = |name: &str, lines: &str| {
        write_file(dir.join("copy.cfg"), &format!("{valid}\n{lines}"));
        let flags = plan.property_flags();
        run(
            dir,
            &format!("trial run copy.cfg {flags} --duration 1m --output {name}.html"),
        )
        .expect_exit(3, &["blocker: Oxkeeper cannot join the quorum"]);
    };
    let other = CertificateAuthority::new(&dir.join("other"))?;
    other.issue("member", "CN=Member", CertificateValidity::Now);
    for store in ["trustStore", "keyStore"] {
        let entries = other.config_entries("ssl.quorum", "member", StoreFormat::Pkcs12);
        let entries = entries.into_iter().filter(|(key, _)| key.contains(store));
        let lines = Vec::from_iter(entries.map(|(key, value)| format!("{key}={value}")));
        expect_blocked(store, &lines.join("\n"));
    }
    let jaas = fs::read_to_string(dir.join("jaas.conf")).expect("read the JAAS file");
    write_file(dir.join("jaas.conf"), &jaas.replace("secret", "wrong"));
    expect_blocked("sasl", "");
    Ok(())
}

fn run_reports_a_wrong_digest_and_a_lost_leader() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config("preAllocSize", "64")
        .write_configs(dir);
    ensemble.start_all()?;
    let config = ensemble.home_dir(1).join("zoo.cfg");
    let begin = |name: &str| {
        let arguments = format!("run {} --output {name}.html", config.display());
        start(dir, &arguments, &dir.join(name))
    };
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/a", b"restricted", 0);
    client.set_data("/a", b"new");
    alter_log(&ensemble.data_dir(1));
    let expected = [
        "the same data",
        "difference: the member's files have a digest mismatch",
    ];
    stop(begin("overwritten"), Signal::INT).expect_exit(3, &expected);

    let mut trial = begin("lost");
    ensemble.kill(1);
    ensemble.kill(2);
    trial.wait_while_running("the disconnect", |log| log.find("lost the connection"));
    stop(trial, Signal::INT).expect_exit(3, &["missing evidence: the trial ended while"]);
    Ok(())
}

fn check_accepts_a_growing_log() -> Result<(), SkipReason> {
    for kind in [ServerKind::reference(), ServerKind::Oxkeeper] {
        let home = temporary_dir();
        let server = setup(kind, home.path())
            .with_config("preAllocSize", "64")
            .start()?;
        let mut writer = Client::connect(server.address());
        let body = set_data_body("/", &vec![b'x'; 20_000], -1);
        std::thread::scope(|scope| {
            let writing = scope.spawn(|| {
                for _ in 0..1000 {
                    writer.call_expecting_success(op::SET_DATA, &body);
                }
            });
            while !writing.is_finished() {
                run(home.path(), "trial check zoo.cfg").expect_exit(0, &["\nready"]);
                let doctor = run(home.path(), "doctor check zoo.cfg");
                assert!(!doctor.text().contains("LOG-"), "{doctor:?}");
            }
        });
    }
    Ok(())
}

fn run_quotes_no_secret_from_the_settings() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).write_configs(dir);
    let lines = [1, 2, 3].map(|sid| format!("server.{sid}={}\n", ensemble.server_line(sid)));
    let valid = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=2\n{}",
        dir.display(),
        lines.concat()
    );
    write_file(dir.join("zoo.cfg"), &valid);
    write_file(dir.join("myid"), "1");
    write_file(dir.join("java.env"), "JVMFLAGS=-Djute.maxbuffer=4194304\n");
    run(dir, "trial check zoo.cfg").expect_exit(0, &["of the ensemble\n remedy: keep the setting"]);

    let mistakes = "maxClientCnxns=60\\\nssl.keyStore.password=hunter1\nhunter2\n\
         ssl.pasword=\"hunter3\"\nssl.trustStore.password-hunter6=x\n";
    write_file(dir.join("zoo.cfg"), &format!("{valid}\n{mistakes}"));
    write_file(
        dir.join("java.env"),
        "JVMFLAGS='-Dzookeeper.snapCount=hunter4 -javaagent:a.jar=hunter5'\n",
    );
    run(dir, "trial check zoo.cfg").expect_exit(3, &["hunter"]);
    for report in ["report.html", "report.json"] {
        run(dir, &format!("trial run zoo.cfg --output {report}")).expect_exit(3, &["\nblocked: "]);
        let expected = [
            "because of maxClientCnxns (",
            "snapCount (JVMFLAGS)",
            "zoo.cfg:",
        ];
        expect_report(&dir.join(report), &expected, &["hunter"]);
    }
    Ok(())
}
