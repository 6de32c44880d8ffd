//! Tests `oxkeeper trial shadow`.

pub(super) mod leader_cost;
mod mock_leader;

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{
    ClientPorts, ENSEMBLE_TIMEOUT, Ensemble, EnsembleBuilder, ServerId, wait_for,
};
use compat_tests::output::CommandOutput;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::txnlog;
use compat_tests::wire::{
    Client, JuteWriter, OPEN_ACL, SEQUENTIAL, create_body_with_acl, multi_body, op, request,
};
use ox_launch::Process;
use rustix::process::Signal;

use super::{command, command_with_mount, run, setup, temporary_dir};
use mock_leader::{
    DIFF, MockLeader, NEW_LEADER, SNAP, send_packet, skip_packet, start_synchronization,
};

/// A running shadow, which is killed when it is dropped.
struct Shadow {
    process: Process,
    data: PathBuf,
}

impl Shadow {
    /// Starts a shadow with the data directory `dir/name`, and waits until it is synchronized.
    fn start(dir: &Path, name: &str, target: &str) -> Self {
        let command = command(dir, &format!("trial shadow {target} --data-dir {name}"));
        Self::spawn(command, dir.join(name))
    }

    fn spawn(command: Command, data: PathBuf) -> Self {
        let mut shadow = Self::launch(command, data);
        shadow.wait_for_synchronizations(1);
        shadow
    }

    fn launch(mut command: Command, data: PathBuf) -> Self {
        let process = Process::spawn(&mut command, &data.with_extension("log"));
        Self {
            process: process.expect("start oxkeeper"),
            data,
        }
    }

    #[track_caller]
    fn wait_for_synchronizations(&mut self, count: usize) {
        self.process
            .wait_while_running("the shadow to synchronize", |log| {
                (log.matches("following server.").count() >= count).then_some(())
            });
    }

    /// Writes a znode, and waits until the shadow's files have it.
    #[track_caller]
    fn wait_for_write(&self, client: &mut Client) {
        let path = client.create("/n", b"data", SEQUENTIAL);
        wait_for("the shadow's log", || {
            let found = run(&self.data, &format!("export . {path}"));
            (found.code() == Some(0)).then_some(())
        });
    }

    #[track_caller]
    fn wait_for_exit(self) -> CommandOutput {
        let (status, text) = self.process.wait_for_exit(ENSEMBLE_TIMEOUT);
        CommandOutput::from_log(status.expect(&text), &text)
    }

    #[track_caller]
    fn stop(self) -> CommandOutput {
        self.process.send_signal(Signal::INT);
        self.wait_for_exit()
    }
}

fn config_path(ensemble: &Ensemble, sid: ServerId) -> String {
    ensemble.home_dir(sid).join("zoo.cfg").display().to_string()
}

fn reconfigure(client: &mut Client, joining: Option<&str>, leaving: Option<&str>) {
    let lists = [joining, leaving, None].map(|list| list.map(str::as_bytes));
    let body = lists
        .into_iter()
        .fold(JuteWriter::new(), JuteWriter::write_buffer);
    client.call_expecting_success(op::RECONFIG, &body.write_long(-1));
}

pub(super) fn shadow_follows_apache_with_tls_sasl_and_reconfiguration() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let plan = EnsembleBuilder::with_voters(&[ServerKind::reference(); 3])
        .with_initial_voters(2)
        .with_quorum_tls_and_sasl(dir)?
        .with_config("reconfigEnabled", "true")
        .with_config("skipACL", "yes");
    let mut ensemble = plan.write_configs(dir);
    for sid in [1, 2] {
        ensemble.start(sid)?;
    }
    ensemble.wait_until_all_serving();
    let config = config_path(&ensemble, 1);
    let check = format!("trial check {config} -Dzookeeper.fips-mode=false");
    run(dir, &check).expect_exit(3, &["JVM has: java.security.auth.login.config\n"]);
    let target = format!("{config} {}", plan.property_flags());
    run(dir, &format!("trial check {target}")).expect_exit(0, &["ready"]);
    let mut shadow = Shadow::start(dir, "shadow", &target);
    let mut client = Client::connect(ensemble.client_address(1));
    shadow.wait_for_write(&mut client);

    // The new member has the highest ID, so it wins the election that follows.
    ensemble.start(3)?;
    ensemble.wait_until_serving(3);
    reconfigure(
        &mut client,
        Some(&format!("server.3={}", ensemble.server_line(3))),
        None,
    );
    shadow.wait_for_write(&mut client);
    client.close();
    ensemble.wait_for_same_zxid();
    ensemble.kill(ensemble.wait_for_leader());
    shadow.wait_for_synchronizations(2);
    shadow.wait_for_write(&mut Client::connect(ensemble.client_address(3)));

    shadow.stop().expect_exit(
        0,
        &[
            "following server.3",
            " verified, 0 mismatched\n",
            "1 leader change,",
        ],
    );
    let member = ensemble.data_dir(3).display().to_string();
    run(dir, &format!("compare shadow {member}")).expect_exit(0, &["equal at zxid"]);
    Ok(())
}

pub(super) fn shadow_failures_do_not_disturb_the_ensemble() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::reference(); 3]).write_configs(dir);
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let address = ensemble.client_address(ensemble.learner_ids()[0]);
    let (mut client, target) = (Client::connect(address), address.to_string());
    let epoch = ensemble.wait_for_same_zxid() >> 32;
    let wait_until_dropped = |client: &mut Client| {
        wait_for("the leader to drop the shadow", || {
            client.create("/n", b"", SEQUENTIAL);
            let mntr = ensemble.send_four_letter_word(leader, "mntr");
            mntr.contains("zk_learners\t2\n").then_some(())
        });
    };

    let mut shadow = Shadow::start(dir, "frozen", &target);
    shadow.process.send_signal(Signal::STOP);
    wait_until_dropped(&mut client);
    shadow.process.send_signal(Signal::CONT);
    shadow.wait_for_synchronizations(2);
    shadow.wait_for_write(&mut client);
    drop(shadow);
    wait_until_dropped(&mut client);

    // Unlike a full disk, a limit on the file size needs no privileges.
    let mut limited = Command::new("sh");
    limited
        .args(["-c", "trap '' XFSZ; ulimit -f 2048; exec \"$@\"", "sh"])
        .arg(oxkeeper_binary());
    limited
        .args(["trial", "shadow", &target, "--data-dir"])
        .arg(dir.join("full"));
    let shadow = Shadow::spawn(limited, dir.join("full"));
    for _ in 0..5 {
        client.create("/large", &vec![b'x'; 512 << 10], SEQUENTIAL);
    }
    shadow.wait_for_exit().expect_exit(
        1,
        &["Applied:", "full/version-2/", "log.", "File too large"],
    );
    wait_until_dropped(&mut client);
    assert_eq!(
        ensemble.wait_for_same_zxid() >> 32,
        epoch,
        "there was an election"
    );
    Ok(())
}

pub(super) fn shadow_never_counts_towards_a_quorum() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).write_configs(dir);
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let shadows = ["a", "b"].map(|name| Shadow::start(dir, name, &config_path(&ensemble, 1)));
    let mut client = Client::connect(ensemble.client_address(leader));
    shadows
        .iter()
        .for_each(|shadow| shadow.wait_for_write(&mut client));
    let config = config_path(&ensemble, leader);
    let idle = Shadow::start(dir, "idle", &config);
    wait_for("the idle shadow's snapshot", || {
        (run(dir, &format!("compare idle {config}")).code() == Some(0)).then_some(())
    });
    idle.stop().expect_exit(0, &[]);
    run(dir, &format!("compare idle {config}")).expect_exit(0, &["equal at zxid"]);
    ensemble
        .learner_ids()
        .into_iter()
        .for_each(|sid| ensemble.kill(sid));
    wait_for("the leader to step down", || {
        ensemble.query_role(leader).is_none().then_some(())
    });
    for shadow in shadows {
        let report = shadow
            .stop()
            .expect_exit(0, &[" verified, 0 mismatched", "0 leader changes"]);
        assert!(!report.contains(" 0 verified"), "{report}");
    }
    Ok(())
}

pub(super) fn shadow_reports_a_digest_mismatch() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::reference(); 2]).write_configs(dir);
    ensemble.start_all()?;
    let mut shadow = Shadow::start(dir, "shadow", &config_path(&ensemble, 1));
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/a", b"original", 0);
    shadow.wait_for_write(&mut client);
    for sid in ensemble.server_ids() {
        ensemble.stop(sid);
        let logs = txnlog::files_by_zxid(&ensemble.data_dir(sid), "log.");
        let mut bytes = fs::read(&logs[0].1).expect("read the log");
        let at = bytes
            .windows(8)
            .position(|it| it == b"original")
            .expect("the logged data");
        // Adding 1, -2 and 1 to consecutive bytes preserves the Adler-32 checksum.
        bytes[at..at + 3].copy_from_slice(b"ppj");
        fs::write(&logs[0].1, bytes).expect("write the log");
    }
    ensemble.start_all()?;
    shadow.wait_for_synchronizations(2);
    let _client = Client::connect(ensemble.client_address(1));
    wait_for("the mismatch", || {
        shadow.process.read_log().find("digest mismatch at zxid")
    });
    shadow
        .stop()
        .expect_exit(3, &["3 verified, ", "mismatched, starting at zxid"]);
    let compare = format!("compare shadow {}", ensemble.client_address(1));
    run(dir, &compare).expect_exit(3, &[r#"~ /a: data "original" -> "ppjginal""#]);
    Ok(())
}

pub(super) fn is_shadowed_without_digests() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::Apache(ApacheVersion::V3_4_14); 2])
            .client_ports(ClientPorts::InClientPortKey)
            .write_configs(dir);
    ensemble.start_all()?;
    let address = ensemble.client_address(1);
    run(dir, &format!("trial shadow {address} --data-dir shadow"))
        .expect_exit(1, &["pass a member's zoo.cfg"]);
    let shadow = Shadow::start(dir, "shadow", &config_path(&ensemble, 1));
    shadow.wait_for_write(&mut Client::connect(address));
    shadow.stop().expect_exit(0, &["none to verify"]);
    run(dir, &format!("compare shadow {address}")).expect_exit(0, &["equal"]);
    Ok(())
}

pub(super) fn shadow_rejects_bad_targets() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let shadow = |arguments: &str| run(dir, &format!("trial shadow {arguments}"));
    shadow("zoo.cfg --data-dir .")
        .expect_exit(1, &["already exists; pass an empty or new directory"]);
    for target in ["zoo.cfg", &server.address().to_string()] {
        for inside in ["data/new", "logs/version-2/new/shadow"] {
            shadow(&format!("{target} --data-dir {inside}"))
                .expect_exit(1, &["is within the data directory"]);
            assert!(!dir.join(inside).exists());
        }
    }
    shadow("data/version-2 --data-dir new").expect_exit(1, &["data/version-2: not a zoo.cfg"]);
    shadow("zoo.cfg --data-dir new").expect_exit(1, &["is a standalone server"]);
    shadow(&format!("{} --data-dir new", server.address()))
        .expect_exit(1, &["is a standalone server"]);
    let unused = ReservedPort::reserve();
    let address = format!("127.0.0.1:{}", unused.number());
    shadow(&format!("{address} --data-dir new")).expect_exit(1, &[&address, "cannot connect"]);
    Ok(())
}

pub(super) fn root_shadow_exits_on_a_full_disk() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::reference(); 2]).write_configs(dir);
    fs::create_dir(dir.join("small")).expect("create the directory");
    let arguments = format!(
        "trial shadow {} --data-dir small",
        ensemble.client_address(1)
    );
    let command = command_with_mount(dir, "-t tmpfs -o size=2m tmpfs small", &arguments)?;
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    let epoch = ensemble.wait_for_same_zxid() >> 32;
    let shadow = Shadow::spawn(command, dir.join("small"));
    for _ in 0..5 {
        client.create("/large", &vec![b'x'; 512 << 10], SEQUENTIAL);
    }
    shadow.wait_for_exit().expect_exit(
        1,
        &["Applied:", "small/version-2/", "No space left on device"],
    );
    client.create("/after", b"", 0);
    assert_eq!(
        ensemble.wait_for_same_zxid() >> 32,
        epoch,
        "there was an election"
    );
    Ok(())
}

pub(super) fn shadow_suspends_verification_after_a_known_digest_bug() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::reference(); 2]).write_configs(dir);
    ensemble.start_all()?;
    let shadow = Shadow::start(dir, "shadow", &config_path(&ensemble, 1));
    let mut client = Client::connect(ensemble.client_address(1));
    // Apache ZooKeeper mispredicts the digest if one multi changes the root and its children.
    let create = (op::CREATE, create_body_with_acl("/a", None, OPEN_ACL, 0));
    let multi = multi_body([request::set_data("/", b"root"), create]);
    client.call_expecting_success(op::MULTI, &multi);
    shadow.wait_for_write(&mut client);
    let expected = [
        "digest verification suspended at zxid 0x100000002",
        "digest verification resumed at zxid 0x100000003",
        "2 verified, 0 mismatched; 1 not comparable",
    ];
    shadow.stop().expect_exit(0, &expected);
    Ok(())
}

pub(super) fn shadow_frozen_during_a_snapshot_transfer_is_killed() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let leader = MockLeader::listen(dir);
    let connect = |name: &str, arguments: &str, first_packet| {
        let shadow = Shadow::launch(command(dir, &format!("{arguments} {name}")), dir.join(name));
        let mut stream = leader.accept();
        start_synchronization(&mut stream, first_packet);
        (shadow, stream)
    };
    let shadow = "trial shadow zoo.cfg --data-dir";
    let mut synchronized = connect("synchronized", shadow, DIFF);
    send_packet(&mut synchronized.1, NEW_LEADER);
    skip_packet(&mut synchronized.1);
    synchronized.0.process.send_signal(Signal::STOP);
    let slow = connect("slow", shadow, SNAP);
    let frozen = [
        connect("frozen", shadow, SNAP),
        connect("backup", "backup zoo.cfg", SNAP),
    ];
    frozen
        .iter()
        .for_each(|(shadow, _)| shadow.process.send_signal(Signal::STOP));
    for (mut shadow, _stream) in frozen {
        let status = wait_for("the frozen process to be killed", || {
            shadow.process.exit_status()
        });
        assert_eq!(status.signal(), Some(Signal::KILL.as_raw()));
    }
    synchronized.0.process.send_signal(Signal::CONT);
    for (shadow, _stream) in [slow, synchronized] {
        shadow
            .stop()
            .expect_exit(1, &["stopped before the first synchronization"]);
    }
    Ok(())
}
