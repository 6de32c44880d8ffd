//! Compares the running JVM's system properties with those that Oxkeeper would get.
//!
//! Invariant: no value is printed, because it may be a password.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ox_config::{EnvFiles, Launch, PropertyDefinitions, SettingOrigin, SystemProperty};
use ox_platform::JavaProcess;
use ox_proto::properties;
use ox_txnlog::shell_quote;

use super::report::{Finding, Report};

/// The prefixes of the properties that affect how a server serves its clients.
const SERVER_PREFIXES: [&str; 11] = [
    "zookeeper.",
    "jute.",
    "readonlymode.",
    "java.net.",
    "java.security.auth.",
    "java.security.krb5.",
    "javax.net.ssl.",
    "com.sun.net.ssl.",
    "jdk.tls.",
    "sun.security.krb5.principal",
    "znode.container.",
];

/// The prefixes of the properties whose loss affects neither availability nor security. All others
/// are blockers, so that an unknown property cannot disable authentication.
const TUNING_PREFIXES: [&str; 19] = [
    "javax.net.ssl.keyStore",
    "jdk.tls.ephemeralDHKeySize",
    "znode.container.",
    "zookeeper.admin.enableServer",
    "zookeeper.commitLogCount",
    "zookeeper.commitProcessor.",
    "zookeeper.datadir.autocreate",
    "zookeeper.flushDelay",
    "zookeeper.fsync.warningthresholdms",
    "zookeeper.globalOutstandingLimit",
    "zookeeper.maxBatchSize",
    "zookeeper.maxGetChildrenResponseCacheSize",
    "zookeeper.maxResponseCacheSize",
    "zookeeper.nio.",
    "zookeeper.preAllocSize",
    "zookeeper.snapCount",
    "zookeeper.snapSizeLimitInKb",
    "zookeeper.snapshotSizeFactor",
    "zookeeper.watchManagerName",
];

/// The prefixes of the properties that Apache ZooKeeper's scripts set on their own, or that only its
/// logging configuration reads.
const SCRIPT_PREFIXES: [&str; 6] = [
    "zookeeper.audit.log",
    "zookeeper.console.threshold",
    "zookeeper.tracelog.",
    "zookeeper.log.",
    "zookeeper.root.logger",
    "zookeeper.jmx.",
];

const JVM_ONLY_REMEDY: &str = "keep the launcher, switch it to the java stand-in, and run this check with \
    --stand-in. Otherwise add them to SERVER_JVMFLAGS in java.env next to zoo.cfg, or pass them with \
    -D to both this check and Oxkeeper";

const DIFFERENT_REMEDY: &str = "correct SERVER_JVMFLAGS in java.env, or confirm the new values by \
    passing them to this check with -D";

const UNKNOWN_REMEDY: &str = "source the files before this check, and export SERVER_JVMFLAGS, \
    JVMFLAGS and OXKEEPER_ENV_LOADED_FOR, which is the path of zoo.cfg";

/// Reports the properties that would be lost or changed, or are unknown. Adds those that only the
/// JVM has to `launch`, in which they replace the flags that need a shell.
pub(super) fn check(
    process: &JavaProcess,
    running: impl Iterator<Item = SystemProperty>,
    config: &Path,
    launch: &mut Launch,
    report: &mut Report,
) {
    if launch.problem().is_some() {
        // The flags are incomplete, which is reported when the configuration is loaded.
        return;
    }
    let (sources, env_files) = (&mut launch.sources, &launch.env_files);
    let mut running: BTreeMap<_, _> = running.map(|it| (it.name.clone(), it)).collect();
    // An unreadable file is reported when the configuration is loaded.
    let entries = properties::parse(&ox_config::read_text_file(config).unwrap_or_default()).entries;
    let keys = BTreeSet::from_iter(entries.iter().map(|entry| entry.key.as_str()));
    let flags = BTreeMap::from_iter(sources.flags.iter().map(|flag| (&flag.name, &flag.value)));
    let is_relevant = |name: &str| {
        let key = name.strip_prefix("zookeeper.");
        has_prefix(name, &SERVER_PREFIXES)
            && !has_prefix(name, &SCRIPT_PREFIXES)
            && !key.is_some_and(|key| keys.contains(key))
    };
    let none = PropertyDefinitions::new();
    let needs_shell = !env_files.unresolved.is_empty();
    let scripted = if needs_shell {
        env_files.definitions()
    } else {
        &none
    };

    let (mut jvm_only, mut different) = (Vec::new(), Vec::new());
    for (name, property) in running.iter().filter(|(name, _)| is_relevant(name)) {
        let configured = flags
            .get(name)
            .map(|&value| BTreeSet::from([Some(value.clone())]));
        let may_match = |value: &Option<String>| {
            value
                .as_ref()
                .is_none_or(|it| is_same_value(it, &property.value))
        };
        match configured.as_ref().or(scripted.get(name)) {
            None => jvm_only.push(name.as_str()),
            Some(values) if !values.iter().any(may_match) => different.push(name.as_str()),
            Some(_) => {}
        }
    }
    let (tuning, essential) = partition(jvm_only, is_tuning);
    if let Some(names) = tuning {
        let what = format!("this check assumes properties that only the running JVM has: {names}");
        report.add_warning(what, JVM_ONLY_REMEDY);
    }
    if let Some(names) = essential {
        let what = format!(
            "Oxkeeper may fail or serve less securely without properties that only the running \
             JVM has: {names}"
        );
        if needs_shell {
            report.add_blocker(
                what,
                format!("{JVM_ONLY_REMEDY}. If a shell computes them, {UNKNOWN_REMEDY}"),
            )
        } else {
            report.add_blocker(what, JVM_ONLY_REMEDY)
        }
    }
    let is_argument = |flag: &&SystemProperty| flag.origin == SettingOrigin::Arguments;
    let confirmed = sources.flags.iter().filter(is_argument);
    let confirmed = BTreeSet::from_iter(confirmed.map(|flag| flag.name.as_str()));
    let is_confirmed = |name: &str| confirmed.contains(name);
    let (harmless, essential) = partition(different, |name| is_tuning(name) || is_confirmed(name));
    let describe =
        |names| format!("Oxkeeper would use other values than the running JVM for: {names}");
    if let Some(names) = harmless {
        report.add_warning(describe(names), "none, if the change is intended");
    }
    if let Some(names) = essential {
        report.add_blocker(describe(names), DIFFERENT_REMEDY);
    }
    let added = sources.flags.iter().map(|flag| flag.name.as_str());
    let added = added.filter(|name| is_relevant(name) && !running.contains_key(*name));
    let added = BTreeSet::from_iter(added.filter(|name| !is_confirmed(name)));
    if !added.is_empty() {
        let names = Vec::from_iter(added).join(", ");
        let what = format!("Oxkeeper would get properties that the running JVM lacks: {names}");
        report.add_warning(what, "none, if the change is intended");
    }

    for problem in &env_files.unresolved {
        let finding = Finding::new(
            format!("{problem}. This check uses the running JVM's flags instead"),
            format!(
                "start Oxkeeper with zkServer.sh --config {} start {}, which runs a shell",
                shell_quote(config.parent().unwrap_or(config)),
                shell_quote(Path::new(config.file_name().unwrap_or_default()))
            ),
        );
        report.add_setting_warning(&problem.origin, &problem.key, finding);
    }
    // The scripts that load the files also set this property.
    if needs_shell
        && !(running.contains_key("zookeeper.log.dir") && is_unchanged(env_files, process))
    {
        let unknown = scripted.iter().filter(|(name, values)| {
            is_relevant(name)
                && !is_tuning(name)
                && !flags.contains_key(name)
                && (values.contains(&None) || !running.contains_key(*name))
        });
        let unknown = unknown.map(|(name, _)| name.clone());
        let file = env_files
            .unscanned_file()
            .map(|file| format!("the flags in {file}"));
        let unknown: Vec<String> = unknown.chain(file).collect();
        if !unknown.is_empty() {
            let what = format!(
                "the running JVM may not have been started with the current environment files, so \
                 these are unknown: {}",
                unknown.join(", ")
            );
            report.add_unknown(what, UNKNOWN_REMEDY);
        }
    }
    running.retain(|name, _| !flags.contains_key(name));
    sources.flags.extend(running.into_values());
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|it| name.starts_with(it))
}

fn is_tuning(name: &str) -> bool {
    has_prefix(name, &TUNING_PREFIXES)
}

/// Returns the list of the names that satisfy `predicate` and that of the others, unless empty.
fn partition(
    names: Vec<&str>,
    predicate: impl Fn(&str) -> bool,
) -> (Option<String>, Option<String>) {
    let (first, second) = names.into_iter().partition(|name| predicate(name));
    let join = |names: Vec<&str>| (!names.is_empty()).then(|| names.join(", "));
    (join(first), join(second))
}

/// Returns whether two values are equal, or name the same file. Apache ZooKeeper's scripts may
/// spell a directory as `bin/../conf`.
fn is_same_value(configured: &str, running: &str) -> bool {
    let resolve = |value: &str| Path::new(value).canonicalize().ok();
    configured == running || resolve(configured).is_some_and(|it| Some(it) == resolve(running))
}

/// Returns whether no environment file has changed since the JVM started.
fn is_unchanged(env_files: &EnvFiles, process: &JavaProcess) -> bool {
    env_files.scanned_files().all(|file| {
        let modified = file.metadata().and_then(|it| it.modified());
        modified.is_ok_and(|time| Some(time) <= process.started)
    })
}
