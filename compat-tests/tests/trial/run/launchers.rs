//! Tests how a trial reads the flags that a launcher has passed to a server.

use std::fs;

use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;
use rustix::process::Signal;

use super::super::{run, setup, temporary_dir, write_file};
use super::{start, stop};

const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// Scripts that are given `oxkeeper serve FLAGS CONFIG`, and pass on the flags in different ways.
const LAUNCHERS: [&str; 3] = [
    r#"exec "$@""#,
    r#"exec -a java "$1" "${@:3:$#-3}" org.apache.zookeeper.server.quorum.QuorumPeerMain "${!#}""#,
    r#"SERVER_JVMFLAGS="${*:3:$#-3}" OXKEEPER_ENV_LOADED_FOR="${!#}" exec "$1" serve "${!#}""#,
];

pub(super) fn run_uses_the_flags_of_a_canary() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    // Quorum SASL needs a JAAS file, which only the flags name.
    let (jaas, module) = (
        dir.join("jaas.conf"),
        "org.apache.zookeeper.server.auth.DigestLoginModule required",
    );
    let sections = format!(
        "QuorumServer {{ {module} user_member=secret; }};\n\
         QuorumLearner {{ {module} username=member password=secret; }};\n"
    );
    write_file(&jaas, &sections);
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("preAllocSize", "64")
        .with_config("quorum.auth.enableSasl", "true")
        .with_config("quorum.auth.learnerRequireSasl", "true")
        .with_config("quorum.auth.serverRequireSasl", "true")
        .with_property("java.security.auth.login.config", &jaas.to_string_lossy())
        .with_property("zookeeper.fips-mode", "false")
        .write_configs(dir);
    for (sid, script) in (1..).zip(LAUNCHERS) {
        ensemble.start_with_wrapper(sid, &["bash", "-c", script, "bash"])?;
    }
    ensemble.wait_until_all_serving();
    for sid in 1..=3 {
        let dir = ensemble.home_dir(sid);
        write_file(dir.join("java.env"), "SERVER_JVMFLAGS=$(cat flags)\n");
        run(dir, "trial check zoo.cfg --stand-in").expect_exit(0, &["\nready"]);
        let trial = start(dir, "run zoo.cfg", &dir.join("trial.log"));
        stop(trial, Signal::INT)
            .expect_exit(4, &["accepted the member's settings", "the same data"]);
    }

    // Without a quorum, `srvr` does not show that the ports are the member's own.
    ensemble.kill(1);
    ensemble.kill(2);
    ensemble.kill(3);
    ensemble.start_with_wrapper(3, &["bash", "-c", LAUNCHERS[2], "bash"])?;
    ensemble.wait_for_log(3, "binding to port");
    let member = ensemble.home_dir(3);
    run(member, "trial check zoo.cfg").expect_exit(0, &["\nready"]);
    write_file(
        member.join("java.env"),
        "JVMFLAGS=-Dzookeeper.authProvider.1=Custom\n",
    );
    run(member, "trial check zoo.cfg").expect_exit(3, &["cannot load Java plugins"]);

    // An ACL scheme that the running server lacks too is only a warning.
    let dir = &dir.join("standalone");
    let server = setup(ServerKind::Oxkeeper, dir)
        .with_config("authProvider.1", SASL_PROVIDER)
        .start()?;
    Client::connect(server.address()).create_with_acl("/a", b"restricted", &[(31, "sasl", "ann")]);
    let config = fs::read_to_string(dir.join("zoo.cfg")).expect("read zoo.cfg");
    write_file(dir.join("copy.cfg"), &config.replace("authProvider", "#"));
    run(dir, "trial check copy.cfg").expect_exit(3, &["blocker: the ACL scheme sasl"]);
    drop(server);
    let _server = setup(ServerKind::Oxkeeper, dir).start()?;
    run(dir, "trial check zoo.cfg").expect_exit(0, &["warning: the ACL scheme sasl"]);
    Ok(())
}

pub(super) fn run_is_inconclusive_if_flags_are_unknown() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    drop(setup(ServerKind::Oxkeeper, dir).start()?);
    write_file(dir.join("java.env"), "SERVER_JVMFLAGS=$(cat flags)\n");
    run(dir, "trial check zoo.cfg --stand-in").expect_exit(3, &["blocked: 2 blockers"]);
    let expected = [
        "missing evidence: the settings that the launcher",
        "missing evidence: the flags in ",
    ];
    run(dir, "trial run zoo.cfg --stand-in").expect_exit(4, &expected);
    Ok(())
}
