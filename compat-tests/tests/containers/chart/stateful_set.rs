//! Runs the rendered StatefulSet as Kubernetes would: each pod is a container with the template's
//! command, variables, volumes and restrictions.
//!
//! Invariant: a recreated pod keeps its name and volume claims, and gets a new address.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;

use compat_tests::containers::{Container, PodmanEngine, engine, volume_option, wait_until};
use compat_tests::suite::SkipReason;
use serde_json::Value;
use tempfile::TempDir;

use super::helm::{HelmRelease, expect_str, iter_array};

pub(crate) struct StatefulSet {
    pub(crate) pods: BTreeMap<u64, Container>,
    pub(crate) release: HelmRelease,
    engine: &'static PodmanEngine,
    home: TempDir,
}

impl StatefulSet {
    /// Renders the chart's Kubernetes objects without starting any pods.
    pub(crate) fn new(values: &Value) -> Result<Self, SkipReason> {
        Ok(Self {
            engine: engine()?,
            pods: BTreeMap::new(),
            release: HelmRelease::render(values)?,
            home: tempfile::tempdir().expect("create a temporary directory"),
        })
    }

    pub(crate) fn install(values: &Value) -> Result<Self, SkipReason> {
        let mut set = Self::new(values)?;
        set.reconcile_replicas();
        set.await_ready();
        Ok(set)
    }

    /// Simulates a Helm upgrade to the given values. Existing pods keep running, and their mounted
    /// secrets and config maps are updated only after any new pods have started.
    pub(crate) fn upgrade(&mut self, values: &Value) -> Result<(), SkipReason> {
        self.release = HelmRelease::render(values)?;
        self.reconcile_replicas();
        self.pods
            .keys()
            .for_each(|&ordinal| self.write_projected_volumes(ordinal));
        Ok(())
    }

    /// Deletes and creates pods to match the replica count. Pods are created in descending order,
    /// because starting pod 0 last is the worst case.
    pub(crate) fn reconcile_replicas(&mut self) {
        let replicas = self.release.stateful_set_spec()["replicas"]
            .as_u64()
            .expect("a number");
        for pod in self.pods.split_off(&replicas).into_values() {
            pod.stop().expect_exit(0, &[]);
        }
        for ordinal in (0..replicas).rev() {
            if !self.pods.contains_key(&ordinal) {
                self.pods.insert(ordinal, self.start(ordinal));
            }
        }
    }

    pub(crate) fn pod_host_name(&self, ordinal: u64) -> String {
        format!(
            "zk-zookeeper-{ordinal}.{}.test.svc.cluster.local",
            expect_str(&self.release.stateful_set_spec()["serviceName"])
        )
    }

    pub(crate) fn passes_probe(&self, ordinal: u64, probe: &str) -> bool {
        let command: Vec<_> = iter_array(&self.release.container_spec()[probe]["exec"]["command"])
            .map(expect_str)
            .collect();
        self.pods[&ordinal].exec(&command).code() == Some(0)
    }

    /// Waits until every pod is ready and all pods form one ensemble.
    pub(crate) fn await_ready(&self) {
        let size = format!(" size {}\n", self.pods.len());
        for (&ordinal, pod) in &self.pods {
            let file = self
                .volume_dir("data", ordinal)
                .join("data/oxkeeper.members");
            wait_until("the pod is serving with all members", || {
                fs::read_to_string(&file).is_ok_and(|text| text.ends_with(&size))
                    && pod.is_serving()
            });
            wait_until("the pod is ready", || {
                self.passes_probe(ordinal, "readinessProbe")
            });
        }
    }

    /// Returns the directory that backs a pod's volume, with the ownership and permissions that
    /// `fsGroup` would give it.
    pub(crate) fn volume_dir(&self, name: &str, ordinal: u64) -> PathBuf {
        let dir = self.home.path().join(format!("{name}-{ordinal}"));
        let group = self.pod_spec()["securityContext"]["fsGroup"]
            .to_string()
            .parse()
            .ok();
        fs::create_dir_all(&dir)
            .and_then(|()| chown(&dir, None, group))
            .and_then(|()| fs::set_permissions(&dir, fs::Permissions::from_mode(0o2775)))
            .expect("a directory");
        dir
    }

    fn pod_spec(&self) -> &Value {
        &self.release.stateful_set_spec()["template"]["spec"]
    }

    /// Writes the files of a pod's secrets and config maps.
    pub(crate) fn write_projected_volumes(&self, ordinal: u64) {
        for volume in iter_array(&self.pod_spec()["volumes"]) {
            let (kind, name) = match (
                volume["configMap"]["name"].as_str(),
                volume["secret"]["secretName"].as_str(),
            ) {
                (Some(name), _) => ("ConfigMap", name),
                (_, Some(name)) => ("Secret", name),
                _ => continue,
            };
            let dir = self.volume_dir(expect_str(&volume["name"]), ordinal);
            for (key, value) in self.release.find_object(kind, name)["data"]
                .as_object()
                .expect("files")
            {
                let bytes = if kind == "Secret" {
                    self.release.decode_secret(name, key)
                } else {
                    expect_str(value).into()
                };
                fs::write(dir.join("new"), bytes).expect("write the file");
                fs::rename(dir.join("new"), dir.join(key)).expect("rename the file");
            }
        }
    }

    pub(crate) fn start(&self, ordinal: u64) -> Container {
        let (container, name) = (
            self.release.container_spec(),
            format!("zk-zookeeper-{ordinal}"),
        );
        let context = &container["securityContext"];
        let mut options = vec![
            format!("--entrypoint={}", container["command"]),
            format!("--user={}:{}", context["runAsUser"], context["runAsGroup"]),
            format!("--read-only={}", context["readOnlyRootFilesystem"]),
            format!(
                "--cap-drop={}",
                expect_str(&context["capabilities"]["drop"][0])
            ),
            "--read-only-tmpfs=false".to_owned(),
            "--image-volume=ignore".to_owned(),
            "--no-healthcheck".to_owned(),
        ];
        for variable in iter_array(&container["env"]) {
            let from = &variable["valueFrom"];
            let value = if from["fieldRef"]["fieldPath"] == "metadata.name" {
                name.clone()
            } else if let Some(secret) = from.get("secretKeyRef") {
                String::from_utf8(
                    self.release
                        .decode_secret(expect_str(&secret["name"]), expect_str(&secret["key"])),
                )
                .expect("text")
            } else {
                expect_str(&variable["value"]).to_owned()
            };
            options.push(format!("--env={}={value}", expect_str(&variable["name"])));
        }
        for mount in iter_array(&container["volumeMounts"]) {
            let mut claims = iter_array(&self.release.stateful_set_spec()["volumeClaimTemplates"]);
            let dir = || self.volume_dir(expect_str(&mount["name"]), ordinal);
            if !claims.any(|claim| claim["metadata"]["name"] == mount["name"]) {
                fs::remove_dir_all(dir()).expect("remove the directory");
            }
            let mode = if mount["readOnly"] == true {
                "ro"
            } else {
                "rw"
            };
            options.push(volume_option(
                &dir(),
                &format!("{}:{mode}", expect_str(&mount["mountPath"])),
            ));
        }
        self.write_projected_volumes(ordinal);
        let arguments: Vec<_> = iter_array(&container["args"])
            .map(|word| expect_str(word).replace("$(POD_NAME)", &name))
            .collect();
        let [options, arguments] =
            [&options, &arguments].map(|args| args.iter().map(String::as_str).collect::<Vec<_>>());
        self.engine.run(
            &self.pod_host_name(ordinal),
            &options,
            expect_str(&container["image"]),
            &arguments,
        )
    }
}
