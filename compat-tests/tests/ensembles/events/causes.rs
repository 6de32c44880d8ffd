//! Stages each cause of a session's end and of an election, and checks the diagnoses.
//!
//! Every diagnosis must include the true cause. Once all members are back, nine in ten must name no other.
//! That share depends on timing, so it is checked only with ten rounds or more (`OX_EVENT_ROUNDS`).

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::cluster_command::{column, connect};
use compat_tests::ensemble::wait_for;
use compat_tests::faults::network::VirtualNetwork;
use compat_tests::faults::tracer::{AttachedTracer, FaultInjection, SyscallFault, require_strace};
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{op, set_data_body};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::lab::{CLIENT_HOST, HOSTS_PER_LAB, Holder, Lab};

/// What was staged, and whether only the true cause was named.
type Verdict = (String, bool);
type Outcome = Result<Vec<Verdict>, SkipReason>;
type Scenario = fn(&mut Lab) -> Outcome;

pub(super) fn tests() -> Vec<TestCase> {
    let scenarios: [(&str, Scenario); 7] = [
        ("client_faults", client_faults),
        ("crash", crash),
        ("restart", restart),
        ("pause", pause),
        ("partition", partition),
        ("hung_disk", hung_disk),
        ("transfer", transfer),
    ];
    scenarios
        .map(|(name, scenario)| {
            TestCase::new(format!("cause_of_{name}"), move || run_rounds(scenario))
        })
        .into()
}

fn run_rounds(scenario: Scenario) -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_EVENT_ROUNDS", 1);
    let network =
        VirtualNetwork::create(u8::try_from(rounds * HOSTS_PER_LAB).expect("at most 60 rounds"))?;
    let hosts = network.host_namespaces();
    let outcomes: Vec<Outcome> = thread::scope(|scope| {
        let labs = hosts.chunks(HOSTS_PER_LAB);
        let threads: Vec<_> = labs
            .map(|hosts| scope.spawn(move || scenario(&mut Lab::start(hosts)?)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the round passes"))
            .collect()
    });
    let mut exact = BTreeMap::<String, usize>::new();
    for outcome in outcomes {
        for (staged, is_exact) in outcome? {
            *exact.entry(staged).or_default() += usize::from(is_exact);
        }
    }
    for (staged, count) in &exact {
        print_line(format!(
            "   {staged}: the only cause in {count} of {rounds} rounds"
        ));
    }
    assert!(
        exact.values().all(|&count| is_exact_enough(count, rounds)),
        "fewer than nine in ten diagnoses were exact: {exact:?} of {rounds} rounds"
    );
    Ok(())
}

fn is_exact_enough(exact: usize, rounds: usize) -> bool {
    rounds < 10 || rounds * 9 <= exact * 10
}

pub(super) fn checker_tests() -> Vec<TestCase> {
    test_cases![
        "exactness_is_required_from_ten_rounds" => {
            for (exact, rounds) in [(0, 1), (0, 9), (9, 10), (18, 20)] {
                assert!(is_exact_enough(exact, rounds), "{exact} of {rounds}");
            }
            for (exact, rounds) in [(8, 10), (9, 11), (17, 20)] {
                assert!(!is_exact_enough(exact, rounds), "{exact} of {rounds}");
            }
            Ok(())
        },
        "diagnosis_without_the_true_cause_is_rejected" => {
            let timeline = json!({});
            let is_exact = |named: Value| {
                catch_unwind(|| judge("election", &named, "crash", &timeline).1).ok()
            };
            assert_eq!(is_exact(json!(["crash"])), Some(true));
            assert_eq!(is_exact(json!(["pause", "crash"])), Some(false));
            assert_eq!(is_exact(json!(["pause"])), None);
            Ok(())
        },
    ]
}

fn judge(subject: &str, named: &Value, truth: &str, timeline: &Value) -> Verdict {
    let is_named = named
        .as_array()
        .is_some_and(|causes| causes.contains(&json!(truth)));
    assert!(is_named, "{subject}: {named} lacks {truth}: {timeline}");
    let is_exact = *named == json!([truth]);
    if !is_exact && timeline["missing"] == json!([]) {
        print_line(format!("   {subject}: {named} for {truth}: {timeline}"));
    }
    (format!("{subject}, {truth}"), is_exact)
}

fn judge_sessions(lab: &Lab, holders: &[Holder], kinds: &[&str], truth: &str) -> Vec<Verdict> {
    let verdicts = holders.iter().map(|holder| {
        if kinds.contains(&"session-expired") {
            lab.wait_for_log(&format!("Expiring session {}", holder.session));
        }
        let timeline = lab.wait_for_events(holder, kinds);
        judge(
            holder.library,
            &column(&timeline["diagnosis"]["causes"], "cause"),
            truth,
            &timeline,
        )
    });
    verdicts.collect()
}

fn judge_election(lab: &Lab, truth: &str) -> Verdict {
    wait_for("the election", || {
        let timeline = lab.ask("events", &[]);
        let mut elections = timeline["elections"].as_array()?.iter();
        let election = elections.rfind(|election| election["previous_leader"] == lab.leader)?;
        Some(judge("election", &election["causes"], truth, &timeline))
    })
}

fn judge_election_after_rejoining(lab: &mut Lab, truth: &str) -> Verdict {
    lab.ensemble
        .wait_for_log(lab.leader, "serving clients in follower mode");
    lab.ensemble.wait_until_all_serving();
    wait_for("all records", || {
        (lab.ask("events", &[])["missing"] == json!([])).then_some(())
    });
    judge_election(lab, truth)
}

fn client_faults(lab: &mut Lab) -> Outcome {
    let servers = lab.ensemble.connect_string();
    let start = |host| lab.start_holders(host, &servers);
    let (cut_off, paused, crashed) = (start(CLIENT_HOST)?, start(1)?, start(1)?);
    lab.isolate(CLIENT_HOST);
    paused
        .iter()
        .for_each(|holder| holder.send_signal(Signal::STOP));
    crashed
        .iter()
        .for_each(|holder| holder.send_signal(Signal::KILL));
    let (mut closing, killed) = (start(1)?, start(1)?);
    closing
        .iter_mut()
        .for_each(|holder| holder.program.send_line("close"));
    for holder in &killed {
        assert_eq!(
            lab.ask("kill-session", &[&holder.session])["session"],
            holder.session
        );
    }
    let silence = ["session-expired", "close-observed"];
    let verdicts = [
        judge_sessions(lab, &crashed, &["session-expired"], "connection-closed"),
        judge_sessions(lab, &paused, &silence, "client-silent"),
        judge_sessions(lab, &cut_off, &silence, "host-unreachable"),
        judge_sessions(lab, &killed, &["session-killed"], "killed"),
        {
            closing
                .iter_mut()
                .for_each(|holder| assert!(holder.program.wait().success()));
            judge_sessions(lab, &closing, &["session-closed"], "client-closed")
        },
    ];
    Ok(verdicts.concat())
}

/// Takes the leader away until the sessions of the clients that know no other member have expired.
fn leader_outage(lab: &mut Lab, truth: &str, begin: fn(&mut Lab), end: fn(&mut Lab)) -> Outcome {
    let address = lab.ensemble.client_address(lab.leader).to_string();
    let holders = lab.start_holders(CLIENT_HOST, &address)?;
    wait_until_starts_are_unrelated(lab);
    begin(lab);
    lab.ensemble.wait_for_log(lab.follower, "election started");
    judge_election(lab, truth);
    judge_sessions(lab, &holders, &["session-expired"], "member-failed");
    end(lab);
    let election = judge_election_after_rejoining(lab, truth);
    let mut verdicts = judge_sessions(lab, &holders, &[], "member-failed");
    verdicts.push(election);
    Ok(verdicts)
}

/// A member that has started within a few ticks before a fault counts as another possible cause.
fn wait_until_starts_are_unrelated(lab: &Lab) {
    for sid in lab.ensemble.server_ids() {
        wait_for("an uptime of 10 s", || {
            let metrics = lab.ensemble.send_four_letter_word(sid, "mntr");
            let uptime = metrics
                .lines()
                .find_map(|line| line.strip_prefix("zk_uptime\t"));
            uptime?.parse::<u64>().ok().filter(|ms| *ms > 10_000)
        });
    }
}

fn start_leader(lab: &mut Lab) {
    assert!(lab.ensemble.start(lab.leader).is_ok());
}

fn crash(lab: &mut Lab) -> Outcome {
    leader_outage(
        lab,
        "crash",
        |lab| lab.ensemble.kill(lab.leader),
        start_leader,
    )
}

fn pause(lab: &mut Lab) -> Outcome {
    let verdicts = leader_outage(
        lab,
        "pause",
        |lab| lab.ensemble.pause(lab.leader),
        |lab| lab.ensemble.resume(lab.leader),
    )?;
    let log = lab.ensemble.wait_for_log(lab.leader, "sent no heartbeat");
    assert!(!log.contains("too few followers"), "{log}");
    Ok(verdicts)
}

fn partition(lab: &mut Lab) -> Outcome {
    leader_outage(
        lab,
        "partition",
        |lab| lab.isolate(lab.leader),
        |lab| lab.reconnect_members(),
    )
}

fn restart(lab: &mut Lab) -> Outcome {
    lab.ensemble.stop(lab.leader);
    start_leader(lab);
    Ok(vec![judge_election_after_rejoining(lab, "restart")])
}

fn transfer(lab: &mut Lab) -> Outcome {
    assert_eq!(
        lab.ask("transfer-leader", &[])["previous_leader"],
        lab.leader
    );
    Ok(vec![judge_election_after_rejoining(lab, "transfer")])
}

fn hung_disk(lab: &mut Lab) -> Outcome {
    require_strace()?;
    let mut client = connect(lab.ensemble.client_address(lab.follower));
    let injection = FaultInjection {
        call: "fsync,fdatasync,msync,pwrite64,pwritev".to_owned(),
        fault: SyscallFault::Delay(1_000_000_000),
        when: None,
        file: None,
    };
    let (data_dir, trace) = (
        lab.ensemble.data_dir(lab.leader),
        lab.ensemble.scratch_path("trace"),
    );
    let tracer = AttachedTracer::attach(
        lab.ensemble.server(lab.leader),
        "SyncThread:0",
        &injection,
        &data_dir,
        &trace,
    );
    // The leader tolerates a hung disk for a minute, because its followers can commit without it.
    let started = Instant::now();
    while !lab
        .ensemble
        .read_log(lab.leader)
        .contains("stepping down as leader: the local")
    {
        assert!(
            started.elapsed().as_secs() < 300,
            "the leader keeps leading"
        );
        client.send(op::SET_DATA, &set_data_body("/data", b"", -1));
        thread::sleep(Duration::from_secs(1));
    }
    judge_election(lab, "hung-disk");
    drop(tracer);
    Ok(vec![judge_election_after_rejoining(lab, "hung-disk")])
}
