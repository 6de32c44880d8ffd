//! Tests the backup CronJob. Its command runs as a plain process, with a directory for each volume.

use std::fs;
use std::path::Path;
use std::process::Command;

use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;
use serde_json::{Value, json};

use super::helm::{self, HelmRelease, expect_str, find_by_name, iter_array};
use super::rendered_manifests::values_with_all_features;

fn job_pod(release: &HelmRelease) -> &Value {
    &release.find_object("CronJob", "zk-zookeeper-backup")["spec"]["jobTemplate"]["spec"]["template"]
}

pub(crate) fn backup_job_is_optional_and_restricted() -> Result<(), SkipReason> {
    // A release of an earlier chart that is upgraded with --reuse-values has no backup values.
    for values in [json!({}), json!({"backup": null})] {
        let objects = HelmRelease::render(&values)?.0;
        assert!(!Value::from(objects).to_string().contains("backup"));
    }
    let mut values = values_with_all_features();
    values["minServerId"] = 4.into();
    values["backup"] = json!({"enabled": true, "uploadContainer": {"image": "uploader"}});
    helm::run(&["lint", "--strict"], &values)?.expect("the chart passes helm lint");
    let release = HelmRelease::render(&values)?;
    let pod = job_pod(&release);
    let (labels, spec) = (&pod["metadata"]["labels"], &pod["spec"]);
    assert_ne!(
        *labels,
        release.stateful_set_spec()["selector"]["matchLabels"]
    );
    assert_eq!(
        release.find_object("NetworkPolicy", "zk-zookeeper")["spec"]["ingress"][2],
        json!({"from": [{"podSelector": {"matchLabels": labels}}], "ports": [{"port": 2888}]})
    );
    let backup = find_by_name(&spec["initContainers"], "backup");
    let servers = expect_str(&find_by_name(&backup["env"], "ZOO_SERVERS")["value"]);
    let last = " zk-zookeeper-2.zk-zookeeper-headless.test.svc.cluster.local:2888:3888::6";
    assert!(servers.ends_with(last), "{servers}");

    // These are the requirements of the restricted pod security level that are not met by default.
    for container in [backup, find_by_name(&spec["containers"], "upload")] {
        let context = &container["securityContext"];
        assert_eq!(context["runAsNonRoot"], true);
        assert_eq!(context["allowPrivilegeEscalation"], false);
        assert_eq!(context["capabilities"], json!({"drop": ["ALL"]}));
        assert_eq!(context["seccompProfile"]["type"], "RuntimeDefault");
        for mount in iter_array(&container["volumeMounts"]) {
            let volume = find_by_name(&spec["volumes"], expect_str(&mount["name"]));
            let kinds = ["emptyDir", "secret", "persistentVolumeClaim"];
            assert!(kinds.iter().any(|kind| volume.get(kind).is_some()));
        }
    }
    let claim = &find_by_name(&spec["volumes"], "backups")["persistentVolumeClaim"]["claimName"];
    let claim = release.find_object("PersistentVolumeClaim", expect_str(claim));
    assert_eq!(
        claim["metadata"]["annotations"]["helm.sh/resource-policy"],
        "keep"
    );
    Ok(())
}

pub(crate) fn backup_job_reaches_the_leader_with_tls_and_sasl() -> Result<(), SkipReason> {
    let mut values = values_with_all_features();
    values["backup"] = json!({"enabled": true, "keep": 1});
    let release = HelmRelease::render(&values)?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let write = |name: &str, contents: &[u8]| {
        let path = home.path().join(name);
        fs::write(&path, contents).expect("write the file");
        path.display().to_string()
    };
    let secret = |key| release.decode_secret("zk-zookeeper-quorum-crt", key);
    let key_store = write("key.pem", &[secret("tls.key"), secret("tls.crt")].concat());
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let jaas = format!(
        "QuorumServer {{ {module} user_zk=\"12345678\"; }};\n\
         QuorumLearner {{ {module} username=\"zk\" password=\"12345678\"; }};\n"
    );
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_property(
            "java.security.auth.login.config",
            &write("jaas", jaas.as_bytes()),
        )
        .with_property("zookeeper.fips-mode", "false")
        .with_config("sslQuorum", "true")
        .with_config("ssl.quorum.keyStore.location", &key_store)
        .with_config(
            "ssl.quorum.trustStore.location",
            &write("ca.pem", &secret("ca.crt")),
        )
        .with_config("quorum.auth.enableSasl", "true")
        .with_config("quorum.auth.learnerRequireSasl", "true")
        .with_config("quorum.auth.serverRequireSasl", "true")
        .write_configs(&home.path().join("ensemble"));
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/kept", b"", 0);
    client.close();
    let servers = [1, 2, 3].map(|sid| {
        let (election, quorum) = ensemble.peer_ports(sid);
        format!("127.0.0.1:{quorum}:{election}::{sid}")
    });
    let servers = servers.join(" ");
    let servers = ("ZOO_SERVERS", servers.as_str());
    for _ in 0..2 {
        let output = run_job(&release, home.path(), &[servers]);
        assert!(output.status.success(), "{output:?}");
    }
    let wrong = [servers, ("ZOO_QUORUM_LEARNER_PASSWORD", "wrong")];
    let output = run_job(&release, home.path(), &wrong);
    assert_eq!(output.code(), Some(1), "{output:?}");
    assert_single_backup(home.path());
    Ok(())
}

pub(crate) fn backup_job_reads_the_volumes_of_a_single_replica() -> Result<(), SkipReason> {
    let release =
        HelmRelease::render(&json!({"dataLogDir": "/txns", "backup": {"enabled": true}}))?;
    let spec = &job_pod(&release)["spec"];
    for claim in iter_array(&release.stateful_set_spec()["volumeClaimTemplates"]) {
        let name = expect_str(&claim["metadata"]["name"]);
        let volume = &find_by_name(&spec["volumes"], name)["persistentVolumeClaim"];
        assert_eq!(volume["claimName"], format!("{name}-zk-zookeeper-0"));
        let mount = find_by_name(&spec["containers"][0]["volumeMounts"], name);
        assert_eq!(mount["readOnly"], true);
    }
    let home = tempfile::tempdir().expect("create a temporary directory");
    let dir = |name: &str| home.path().join(name).display().to_string();
    let server = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
        .with_config("dataDir", &dir("data/data"))
        .with_config("dataLogDir", &dir("data-log"))
        .start()?;
    let mut client = Client::connect(server.address());
    client.create("/kept", b"", 0);
    client.close();
    let output = run_job(&release, home.path(), &[]);
    assert!(output.status.success(), "{output:?}");
    assert_single_backup(home.path());
    Ok(())
}

/// Runs the job's container command. Each volume is the directory of that name in `home`.
fn run_job(release: &HelmRelease, home: &Path, overrides: &[(&str, &str)]) -> CommandOutput {
    let spec = &job_pod(release)["spec"];
    let container = find_by_name(&spec["containers"], "backup");
    let mut mounts = Vec::new();
    for mount in iter_array(&container["volumeMounts"]) {
        let name = expect_str(&mount["name"]);
        let (dir, volume) = (home.join(name), find_by_name(&spec["volumes"], name));
        if volume.get("emptyDir").is_some() && dir.exists() {
            fs::remove_dir_all(&dir).expect("remove the directory");
        }
        fs::create_dir_all(&dir).expect("create the directory");
        if let Some(secret) = volume["secret"]["secretName"].as_str() {
            for key in ["tls.key", "tls.crt", "ca.crt"] {
                let contents = release.decode_secret(secret, key);
                fs::write(dir.join(key), contents).expect("write the file");
            }
        }
        mounts.push((expect_str(&mount["mountPath"]), dir));
    }
    let on_host = |text: &Value| {
        let text = expect_str(text);
        let (option, path) = text.split_at(text.find('/').unwrap_or(0));
        let mapped = mounts.iter().find_map(|(mount, dir)| {
            let rest = path.strip_prefix(mount)?;
            Some(format!("{option}{}{rest}", dir.display()))
        });
        mapped.unwrap_or_else(|| text.to_owned())
    };
    let mut command = Command::new(oxkeeper_binary());
    let words = iter_array(&container["command"]).skip(1);
    command
        .env_clear()
        .args(words.chain(iter_array(&container["args"])).map(on_host));
    for variable in iter_array(&container["env"]) {
        let name = expect_str(&variable["name"]);
        if let Some(secret) = variable["valueFrom"].get("secretKeyRef") {
            let value =
                release.decode_secret(expect_str(&secret["name"]), expect_str(&secret["key"]));
            command.env(name, String::from_utf8(value).expect("text"));
        } else if let Some(value) = variable.get("value") {
            command.env(name, on_host(value));
        }
    }
    command.envs(overrides.iter().copied()).capture()
}

/// Asserts that the backup volume has exactly one file, a backup that contains `/kept`.
#[track_caller]
fn assert_single_backup(home: &Path) {
    let entries = fs::read_dir(home.join("backups")).expect("list the directory");
    let files: Vec<_> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    assert_eq!(files.len(), 1, "{files:?}");
    let mut dump = Command::new(oxkeeper_binary());
    let output = dump.args(["snapshot", "dump"]).arg(&files[0]).capture();
    let znodes = &output.stdout;
    assert!(znodes.contains("/kept"), "{output:?}");
}
