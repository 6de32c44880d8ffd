//! Tests Kerberos authentication between quorum peers.

use std::path::Path;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::history::RecordedWorkload;
use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, Kdc, SERVICE_PRINCIPAL};
use compat_tests::kerberos::login::{DIGEST_LOGIN_MODULE, SystemProperties, keytab_login};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, SEQUENTIAL};

use super::assert_contains;

/// The quorum SASL settings, in the order in which a rolling restart enables them.
pub(crate) const QUORUM_SASL_KEYS: [&str; 3] = [
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];

/// Returns the system properties for a member that authenticates to other members as the principal
/// `learner`.
fn member_properties(kdc: &Kdc, learner: &str) -> SystemProperties {
    let (own, learner) = (
        keytab_login(kdc, SERVICE_PRINCIPAL),
        keytab_login(kdc, learner),
    );
    SystemProperties::new(
        kdc,
        &[
            ("Server", &own),
            ("QuorumServer", &own),
            ("QuorumLearner", &learner),
        ],
    )
}

/// Returns an ensemble configuration whose `server.N` lines use the host name `localhost`.
pub(crate) fn ensemble_builder_with_host_names(kinds: &[ServerKind]) -> EnsembleBuilder {
    EnsembleBuilder::with_voters(kinds).with_host_name("localhost", Vec::new())
}

/// Writes the configuration files for an ensemble, with the settings in `keys` enabled.
pub(crate) fn write_configs(kdc: &Kdc, plan: EnsembleBuilder, keys: &[&str]) -> Ensemble {
    let plan = plan.with_config("quorum.auth.kerberos.servicePrincipal", "zookeeper/_HOST");
    let plan = keys
        .iter()
        .fold(plan, |plan, key| plan.with_config(key, "true"));
    let mut ensemble = plan.write_configs(Path::new(&kdc.unique_path("ensemble")));
    for sid in ensemble.server_ids() {
        ensemble.update_setup(sid, |setup| {
            member_properties(kdc, SERVICE_PRINCIPAL).apply_to(setup)
        });
    }
    ensemble
}

pub(crate) fn create_znode_via_member(ensemble: &Ensemble, sid: ServerId) {
    let mut client = Client::connect(ensemble.client_address(sid));
    client.create("/written-", b"", SEQUENTIAL);
    client.close();
}

/// Tests Kerberos quorum authentication with Oxkeeper and Apache ZooKeeper each as the leader. The
/// ensemble has two servers, so both are needed for a quorum. They start with no data, so the one
/// with the higher ID is elected.
pub(crate) fn either_implementation_leads_a_mixed_ensemble() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    for kinds in [[ours, java], [java, ours]] {
        let mut ensemble = write_configs(
            &kdc,
            ensemble_builder_with_host_names(&kinds),
            &QUORUM_SASL_KEYS,
        );
        ensemble.start_all()?;
        assert_eq!(ensemble.wait_for_leader(), 2);
        create_znode_via_member(&ensemble, 1);
        ensemble.assert_members_consistent();
        let config = ensemble.home_dir(1).join("zoo.cfg").display().to_string();
        let printed = member_properties(&kdc, SERVICE_PRINCIPAL).run(&[
            "backup",
            &config,
            &kdc.unique_path("backup.tar"),
        ]);
        assert_contains(&printed, "exit status: 0");
        print_line(format!(
            "   {} follows {}, and a backup is taken",
            kinds[0], kinds[1]
        ));
    }
    Ok(())
}

pub(crate) fn cve_2023_44981_non_member_principal_is_rejected() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let elsewhere = "zookeeper/elsewhere@HOME.TEST";
    kdc.add_principal(elsewhere);
    let mut ensemble = write_configs(
        &kdc,
        ensemble_builder_with_host_names(&[ServerKind::Oxkeeper; 3]),
        &QUORUM_SASL_KEYS,
    );
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_until_all_serving();
    for principal in [BOB_PRINCIPAL, elsewhere] {
        ensemble.update_setup(3, |setup| {
            member_properties(&kdc, principal).apply_to(setup)
        });
        ensemble.start(3)?;
        ensemble.wait_for_log(2, &format!("{principal} is not authorized to connect"));
        ensemble.wait_for_log(3, "the peer rejected this server's");
        assert_eq!(ensemble.query_role(3), None);
        ensemble.kill(3);
    }
    Ok(())
}

/// Rotates the Kerberos keys while server 2 keeps running. The `server.N` lines use IP addresses,
/// so host names come from reverse DNS lookups.
pub(crate) fn members_rotate_keys_while_running() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config("kerberos.canonicalizeHostNames", "true");
    let mut ensemble = write_configs(&kdc, plan, &QUORUM_SASL_KEYS);
    ensemble.start_all()?;
    ensemble.stop(1);
    kdc.replace_key(SERVICE_PRINCIPAL, "aes256-cts");
    ensemble.start(1)?;
    ensemble.wait_until_all_serving();
    create_znode_via_member(&ensemble, 1);
    // Server 2 presents its old ticket first.
    ensemble.wait_for_log(1, "Specified version of key is not available (44)");
    ensemble.wait_for_log(2, "reloaded keytab");
    Ok(())
}

/// Migrates quorum authentication from DIGEST-MD5 to Kerberos. Both servers are needed for a
/// quorum, so every intermediate state must work.
pub(crate) fn members_change_from_passwords_to_tickets() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let ticket = keytab_login(&kdc, SERVICE_PRINCIPAL);
    let password = format!("{DIGEST_LOGIN_MODULE} user_zk=secret username=zk password=secret;");
    let both = format!("{ticket} {password}");
    let mut ensemble = write_configs(
        &kdc,
        ensemble_builder_with_host_names(&[ServerKind::Oxkeeper; 2]),
        &QUORUM_SASL_KEYS,
    );
    let start = |ensemble: &mut Ensemble, sid, server: &str, learner: &str| {
        let flags = SystemProperties::new(
            &kdc,
            &[("QuorumServer", server), ("QuorumLearner", learner)],
        );
        ensemble.update_setup(sid, |setup| flags.apply_to(setup));
        ensemble.start(sid)
    };
    for sid in [1, 2] {
        start(&mut ensemble, sid, &password, &password)?;
    }
    ensemble.wait_until_all_serving();
    for (server, learner) in [(&both, &password), (&both, &ticket), (&ticket, &ticket)] {
        for sid in [1, 2] {
            ensemble.stop(sid);
            start(&mut ensemble, sid, server, learner)?;
            ensemble.wait_until_serving(sid);
            create_znode_via_member(&ensemble, sid);
        }
    }
    Ok(())
}

/// Checks that a reconfiguration updates the set of authorized principals. Access is tested by
/// taking a backup, because the backup tool connects in the same way as a member.
pub(crate) fn reconfig_authorizes_a_new_host() -> Result<(), SkipReason> {
    let kdc = Kdc::start()?;
    let joiner = "zookeeper/127.0.0.1@HOME.TEST";
    kdc.add_principal(joiner);
    let plan = ensemble_builder_with_host_names(&[ServerKind::Oxkeeper; 3])
        .with_config("reconfigEnabled", "true")
        .with_config("skipACL", "yes");
    let mut ensemble = write_configs(&kdc, plan, &QUORUM_SASL_KEYS);
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let (config, address) = (
        ensemble
            .home_dir(leader)
            .join("zoo.cfg")
            .display()
            .to_string(),
        ensemble.client_address(leader).to_string(),
    );
    let backup = || {
        member_properties(&kdc, joiner).run(&["backup", &config, &kdc.unique_path("backup.tar")])
    };
    let reconfig = |how, what| {
        let printed = SystemProperties(Vec::new())
            .run(&["shell", "-server", &address, "reconfig", how, what]);
        assert_contains(&printed, "Committed new configuration");
    };
    let ports = [(); 3].map(|()| ReservedPort::reserve());
    let [quorum, election, clients] = ports.each_ref().map(ReservedPort::number);
    let line = format!("server.4=127.0.0.1:{quorum}:{election}:observer;{clients}");
    reconfig("-add", &line);
    assert_contains(&backup(), "exit status: 0");
    reconfig("-remove", "4");
    assert_contains(&backup(), "the peer rejected this server's");
    Ok(())
}

pub(crate) fn rolling_enablement_in_mixed_ensemble_under_load() -> Result<(), SkipReason> {
    const WRITER_COUNT: usize = 4;
    const SESSION_TIMEOUT_MS: i32 = 40_000;
    /// The number of acknowledged writes to wait for after each restart.
    const WRITES_PER_STEP: u64 = 100;
    let kdc = Kdc::start()?;
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let mut ensemble = write_configs(
        &kdc,
        ensemble_builder_with_host_names(&[ours, java, ours]),
        &[],
    );
    ensemble.start_all()?;
    let mut recording = RecordedWorkload::start(
        &ensemble.client_addresses(),
        0,
        WRITER_COUNT,
        SESSION_TIMEOUT_MS,
    );
    let mut restart = |ensemble: &mut Ensemble, sid, key| {
        ensemble.stop(sid);
        ensemble.wait_for_leader();
        ensemble.set_config_value(sid, key, "true");
        ensemble.start(sid)?;
        ensemble.wait_until_all_serving();
        recording.wait_for_writes_in(ensemble, WRITES_PER_STEP);
        let leading = ensemble.server_kind(ensemble.wait_for_leader());
        print_line(format!(
            "   {key}=true on server {sid} ({}), led by {leading}",
            ensemble.server_kind(sid)
        ));
        Ok(leading)
    };
    for key in QUORUM_SASL_KEYS {
        for sid in ensemble.server_ids() {
            restart(&mut ensemble, sid, key)?;
        }
    }
    // Under load the most up-to-date server wins, so each implementation may need several elections
    // to lead.
    let mut led = Vec::new();
    while !(led.contains(&ours) && led.contains(&java)) {
        assert!(led.len() < 30, "{led:?}");
        let leader = ensemble.wait_for_leader();
        led.push(restart(&mut ensemble, leader, QUORUM_SASL_KEYS[2])?);
    }
    let mut history = recording.finish();
    print_line(format!("   {}", history.format_summary()));
    history.check(&ensemble.assert_members_consistent());
    Ok(())
}
