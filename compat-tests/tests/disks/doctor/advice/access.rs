//! Faults of ACLs and quotas. The doctor finds most of them in the newest snapshot.

use compat_tests::advice::Advice;
use compat_tests::apache::ApacheVersion;
use compat_tests::cache;
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{create_request_body, op};

use super::Scenario;
use super::incident::{Incident, Outcome};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("AUTH-1", "set_an_acl_as_superuser", unlock_znode),
    ("EXPOSE-1", "set_an_acl", restrict_children),
    ("QUOTA-1", "raise_the_quota", raise_quota),
    ("QUOTA-2", "delete_the_znode", delete_invalid_quota),
    ("QUOTA-3", "protect_and_enforce_it", enforce_quota),
];

const SHELL: &str = "oxkeeper shell -server zoo.cfg";

fn diagnose_after(incident: &mut Incident, commands: &[&str]) -> Result<Advice, SkipReason> {
    incident.ensemble.set_config_on_all("snapCount", "20");
    incident.start()?;
    for command in commands {
        incident.shell(&format!("{SHELL} {command}"));
    }
    incident.write_until_snapshot();
    Ok(incident.diagnose("zoo.cfg"))
}

fn unlock_znode(incident: &mut Incident) -> Outcome {
    const PROPERTY: &str = "zookeeper.DigestAuthenticationProvider.superDigest";
    cache::require_command("openssl")?;
    let advice = diagnose_after(incident, &["setAcl /kept-0 world:anyone:"])?
        .with_value("PASSWORD", "secret")
        .with_value("FILE", "credentials")
        .with_value("ZNODE", "/kept-0")
        .with_value("ACL", "world:anyone:cdrwa");
    advice.assert_contains("/kept-0");
    let hash = advice.run("printf");
    let value = advice.word_after(&format!("-D{PROPERTY}="));
    incident.set_property(PROPERTY, &value.replace("HASH", hash.text().trim()));
    incident.restart_member()?;
    incident.shell("echo super:secret > credentials");
    advice.run(SHELL);
    incident.write_until_snapshot();
    Ok(())
}

fn restrict_children(incident: &mut Incident) -> Outcome {
    const ACL: &str = "ip:127.0.0.1:cdrwa";
    let commands = [
        &format!("create /closed x {ACL}"),
        "create /closed/open",
        "create /closed/open/child",
    ];
    let advice = diagnose_after(incident, &commands)?;
    let znode = advice.word_after("their parent is restricted: ").to_owned();
    advice
        .with_value("ZNODE", &znode)
        .with_value("ACL", ACL)
        .run(SHELL);
    incident.write_until_snapshot();
    Ok(())
}

fn raise_quota(incident: &mut Incident) -> Outcome {
    let commands = [
        "create /few",
        "setquota -n 2 /few",
        "create /few/a",
        "create /few/b",
    ];
    let advice = diagnose_after(incident, &commands)?;
    advice.assert_contains("/few has 3 znodes, exceeding its quota of 2");
    advice
        .with_value("COUNT", "10")
        .with_value("ZNODE", "/few")
        .run(SHELL);
    incident.write_until_snapshot();
    Ok(())
}

fn enforce_quota(incident: &mut Incident) -> Outcome {
    let advice = diagnose_after(incident, &["create /few", "setquota -N 1 /few"])?;
    advice.assert_contains("the hard quotas of /few are not enforced");
    incident.shell(&format!(
        "{SHELL} setAcl -R /zookeeper/quota world:anyone:r"
    ));
    incident.reload("enforceQuota", "true");
    let refusal = advice.execute(&format!("{SHELL} create /few/a"), &[1]);
    refusal.assert_contains("Quota");
    Ok(())
}

/// Apache ZooKeeper 3.10.0 and Oxkeeper reject the request, so the ensemble runs an older release.
fn delete_invalid_quota(incident: &mut Incident) -> Outcome {
    const ZNODE: &str = "/zookeeper/quota/zookeeper_limits";
    const APACHE: ServerKind = ServerKind::Apache(ApacheVersion::V3_9_5);
    incident.use_ensemble(
        EnsembleBuilder::with_voters(&[APACHE]).with_config("standaloneEnabled", "false"),
    );
    incident.ensemble.start(1)?;
    incident.write();
    let mut client = incident.connect();
    client.send(op::CREATE, &create_request_body(ZNODE, b"count=1", 0));
    let advice = incident.diagnose("zoo.cfg");
    advice.assert_contains(ZNODE);
    incident.ensemble.kill(1);
    incident.ensemble.start_expecting_failure(1)?;

    incident.ensemble.set_config_on_all("snapCount", "20");
    incident.ensemble.set_kind(1, ServerKind::Oxkeeper);
    incident.ensemble.start_all()?;
    advice.with_value("ZNODE", ZNODE).run(SHELL);
    incident.write_until_snapshot();
    incident.ensemble.stop(1);
    incident.ensemble.start_as(1, APACHE)
}
