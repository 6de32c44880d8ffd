//! The changes that the commands refuse, and what they advise.

use compat_tests::cluster_command::{cluster, config_path, plan, wait_for_audit_line};
use compat_tests::ensemble::{ClientPorts, MemberRole, wait_for};
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::ServerKind::{self, Oxkeeper};
use compat_tests::suite::SkipReason;

use super::{add_member, line_of, start_new_host, start_three, three_members_of};

pub(super) fn unsafe_changes_are_refused() -> Result<(), SkipReason> {
    let builder = three_members_of(&[Oxkeeper; 4]).with_config("audit.enable", "true");
    let mut ensemble = start_three(&builder)?;
    let leader = ensemble.wait_for_leader();
    let [asked, frozen] = ensemble.learner_ids()[..] else {
        panic!("two followers");
    };
    let config = config_path(ensemble.home_dir(asked));
    let address = ensemble.client_address(asked).to_string();
    let line = line_of(&ensemble, 4);
    let add = |line: &str| cluster(&["add-member", &config, line, "--timeout", "1s"]);
    let remove = |sid: usize| cluster(&["remove-member", &config, &sid.to_string()]);

    cluster(&["add-member", &address, &line]).expect_failure("permission denied");
    cluster(&["remove-member", &address, "1"]).expect_failure("permission denied");
    remove(9).expect_failure("9 is not a member; the members are 1, 2, 3");
    add("server.4=zk4:2888:3888").expect_exit(2, &["needs a client port"]);
    add(&line.replace("server.4", "server.1")).expect_failure("a new ID");
    add(&line_of(&ensemble, 1)).expect_exit(0, &["already a voter", "tolerates 1 failure"]);

    ensemble.pause(frozen);
    add(&line).expect_failure(&format!("election: {frozen}. First start them, or remove"));
    remove(leader).expect_failure("not a quorum");
    ensemble.resume(frozen);
    ensemble.wait_until_all_serving();

    add(&line).expect_exit(1, &["It remains an observer"]);
    // These addresses are never contacted, because the leader rejects the change.
    add("server.5=127.0.0.1:1:2:observer|127.0.0.1:3:4:observer;5")
        .expect_failure("the leader rejected the change: Multiple address feature is disabled");
    assert!(add_member(&mut ensemble, asked, 4)?.contains("Member 4 is a voter"));
    remove(asked).expect_exit(0, &["tolerates 1 failure"]);
    let home = ensemble.home_dir(asked);
    wait_for_audit_line(home, "operation=addMember\ttarget=server.4=");
    wait_for_audit_line(
        home,
        &format!("operation=removeMember\ttarget={asked}\tresult=success"),
    );
    Ok(())
}

pub(super) fn foreign_server_is_not_promoted(kind: ServerKind) -> Result<(), SkipReason> {
    let builder = three_members_of(&[Oxkeeper, Oxkeeper, Oxkeeper, kind]);
    let mut ensemble = start_three(&builder.with_config("standaloneEnabled", "false"))?;
    let line = line_of(&ensemble, 4);
    start_new_host(&mut ensemble, 4, &line)?;
    wait_for("the foreign server to lead", || {
        (ensemble.query_role(4) == Some(MemberRole::Leader)).then_some(())
    });
    let config = config_path(ensemble.home_dir(1));
    let cause = match kind {
        Oxkeeper => "lists none of the other members",
        _ => "a leader of another ensemble",
    };
    cluster(&["add-member", &config, &line, "--timeout", "2s"])
        .expect_exit(1, &[cause, "It remains an observer"]);
    if kind == Oxkeeper {
        ensemble.kill(2);
        ensemble.kill(3);
        cluster(&["status", &config]).expect_exit(4, &[cause]);
    }
    Ok(())
}

pub(super) fn unsupported_ensembles_are_refused() -> Result<(), SkipReason> {
    const LINE: &str = "server.4=127.0.0.1:1:2;3";
    let enabled = || plan(&[Oxkeeper; 3]).with_config("reconfigEnabled", "true");
    let digest = "K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol/pe/Unols=";
    for (builder, advice) in [
        (plan(&[Oxkeeper; 3]), "set reconfigEnabled=true"),
        (
            enabled().with_config("reconfigDigest", digest),
            "replicaCount",
        ),
        (
            enabled().with_config("group.1", "1:2:3"),
            "use the shell's reconfig",
        ),
    ] {
        let ensemble = builder.start()?;
        let config = config_path(ensemble.home_dir(1));
        cluster(&["add-member", &config, LINE]).expect_failure(advice);
        cluster(&["remove-member", &config, "3"]).expect_failure(advice);
    }

    let builder = enabled().client_ports(ClientPorts::InClientPortKey);
    let ensemble = builder.with_property("zookeeper.skipACL", "yes").start()?;
    let config = config_path(ensemble.home_dir(1));
    let refusal = cluster(&["add-member", &config, LINE]).expect_exit(1, &["no client ports"]);
    let (_, lines) = refusal.split_once("reconfig -add '").expect("a command");
    let lines = lines.trim_end().trim_end_matches('\'');
    for address in ensemble.client_addresses() {
        assert!(lines.contains(&address.port().to_string()), "{lines}");
    }
    run_oxkeeper(&["shell", "-q", "-server", &config, "reconfig", "-add", lines]).expect_success();
    Ok(())
}
