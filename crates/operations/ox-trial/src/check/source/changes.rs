//! The changes that clients and monitoring see after a migration, by Apache ZooKeeper version.
//!
//! Invariant: these are never blockers. Source: Apache ZooKeeper's release tags;
//! client-protocol.md 15.

use std::ops::Range;

use ox_config::Config;

use crate::check::jvm::is_unset;
use crate::check::report::{Finding, Release, Report};

struct Change {
    /// The releases that behave differently.
    releases: &'static [Range<Release>],
    /// Whether a server with this configuration is affected.
    applies: fn(&Config) -> bool,
    what: &'static str,
    remedy: &'static str,
}

const OLDEST: Release = (0, 0, 0);

/// The releases in which `exists` and watch events need no permission.
const BEFORE_READ_CHECKS: &[Range<Release>] = &[OLDEST..(3, 8, 4), (3, 9, 0)..(3, 9, 2)];

const CHANGES: &[Change] = &[
    Change {
        releases: &[OLDEST..(4, 0, 0)],
        applies: |config| {
            let ensemble = config.ensemble.as_ref();
            ensemble.is_some_and(|ensemble| ensemble.settings.session_leases)
        },
        what: "Apache ZooKeeper keeps serving for syncLimit on a member that is cut off, but \
               Oxkeeper's session leases disconnect a client before its session can expire. A pause \
               between members can stall reads after 20% of the session timeout, and disconnect \
               clients after 30%",
        remedy: "use session timeouts well above three times the longest pause that you expect, or \
                 set sessionLeases=false",
    },
    Change {
        releases: BEFORE_READ_CHECKS,
        applies: checks_acls,
        what: "Apache ZooKeeper before 3.8.4 and 3.9.2 answers exists without checking the ACL, \
               but Oxkeeper returns NoAuth without the READ permission",
        remedy: "grant READ on every znode that a client tests, including the ancestors that \
                 Curator's creatingParentsIfNeeded visits",
    },
    Change {
        releases: BEFORE_READ_CHECKS,
        applies: checks_acls,
        what: "Apache ZooKeeper before 3.8.4 and 3.9.2 sends watch events regardless of the ACL, \
               but Oxkeeper omits them without the READ permission",
        remedy: "grant READ on every znode that a client watches",
    },
    Change {
        releases: &[OLDEST..(3, 4, 14), (3, 5, 0)..(3, 5, 5)],
        applies: checks_acls,
        what: "Apache ZooKeeper before 3.4.14 and 3.5.5 answers getACL for anyone, but Oxkeeper \
               requires READ or ADMIN, and hides digest hashes without ADMIN",
        remedy: "grant ADMIN to clients that read or copy ACLs",
    },
    Change {
        releases: &[(3, 5, 0)..(3, 10, 0)],
        applies: |config| {
            let properties = &config.redacted.properties;
            !properties.contains_key("znode.container.maxNeverUsedIntervalMs")
        },
        what: "Apache ZooKeeper 3.5 to 3.9 keep a container znode that has never had a child, but \
               Oxkeeper deletes it after 5 minutes, even if it has data",
        remedy: "to keep such containers, add -Dznode.container.maxNeverUsedIntervalMs=0 to the \
                 JVM flags of every member",
    },
    Change {
        releases: &[(3, 6, 0)..(3, 9, 0)],
        applies: |_| true,
        what: "Apache ZooKeeper 3.6 to 3.8 remove a persistent watch with the watcher type Data \
               or Children, but Oxkeeper returns NoWatcher",
        remedy: "remove persistent watches with the type Any",
    },
    Change {
        releases: &[(3, 6, 0)..(3, 10, 0)],
        applies: |config| is_unset(config, "multiRead.maxResponseBytes"),
        what: "Apache ZooKeeper 3.6 to 3.9 do not limit the response to a multi of reads, but \
               Oxkeeper returns BadArguments above 64 MiB",
        remedy: "if clients read that much in one request, set multiRead.maxResponseBytes=0",
    },
    Change {
        releases: &[OLDEST..(3, 5, 0)],
        applies: |_| true,
        what: "Apache ZooKeeper 3.4 has no /zookeeper/config znode, but Oxkeeper adds it",
        remedy: "exclude /zookeeper in tools that copy, compare or delete the whole tree",
    },
    Change {
        releases: &[OLDEST..(3, 5, 3)],
        applies: |config| is_unset(config, "4lw.commands.whitelist"),
        what: "Apache ZooKeeper before 3.5.3 allows most four-letter words by default, but \
               Oxkeeper allows only srvr",
        remedy: "list the words that your probes use, such as \
                 4lw.commands.whitelist=srvr,stat,ruok,mntr",
    },
    Change {
        releases: &[(3, 5, 0)..(3, 10, 0)],
        applies: |config| is_unset(config, "admin.enableServer"),
        what: "Apache ZooKeeper 3.5 to 3.9 enable the AdminServer by default, but Oxkeeper does not",
        remedy: "if anything uses it, add the settings that this check prints while Apache ZooKeeper \
                 is running. Otherwise set admin.enableServer=false",
    },
    Change {
        releases: &[(3, 5, 5)..(3, 9, 6)],
        applies: |config| {
            let tls = config.tls.quorum.as_ref();
            tls.is_some_and(|tls| tls.settings.check_server_host)
                && is_unset(config, "ssl.quorum.hostnameVerification")
        },
        what: "Apache ZooKeeper before 3.9.6 may not verify the host names in quorum certificates, but \
               Oxkeeper does",
        remedy: "make sure that each certificate names the host in its member's server.N line",
    },
    Change {
        releases: &[OLDEST..(3, 6, 0)],
        applies: |config| config.ensemble.is_some(),
        what: "Apache ZooKeeper 3.4 and 3.5 report zk_followers in the leader's mntr, but Oxkeeper \
               reports zk_learners",
        remedy: "use zk_learners or zk_synced_followers in alerts and dashboards",
    },
    Change {
        releases: &[OLDEST..(3, 6, 0)],
        applies: |_| true,
        what: "Apache ZooKeeper 3.4 and 3.5 report the average latency in mntr, srvr and stat as \
               an integer, but Oxkeeper reports a decimal, such as 0.25",
        remedy: "check that your collectors accept decimals",
    },
    Change {
        releases: &[(3, 6, 0)..(4, 0, 0)],
        applies: |_| true,
        what: "Apache ZooKeeper 3.6 and later report about 200 mntr keys that Oxkeeper omits, \
               mostly for request processors and queues, such as zk_avg_prep_process_time",
        remedy: "compare the metrics in your alerts and dashboards with docs/reference/metrics.md",
    },
];

fn checks_acls(config: &Config) -> bool {
    !config.auth.skip_acl
}

/// Returns the changes for a migration from `release`, or from any release if it is unknown.
pub(super) fn find_changes(
    config: Option<&Config>,
    release: Option<Release>,
) -> impl Iterator<Item = Finding> {
    let changes = CHANGES.iter().filter(move |change| {
        let differs = |release| change.releases.iter().any(|range| range.contains(&release));
        release.is_none_or(differs) && config.is_none_or(change.applies)
    });
    changes.map(|change| Finding::new(change.what, change.remedy))
}

pub(super) fn report_changes(config: &Config, release: Option<Release>, report: &mut Report) {
    if release.is_none() {
        report.add_warning(
            "the version of Apache ZooKeeper is unknown, so the changes from all versions are listed",
            "run this check while the server is running, or ignore those for other versions",
        );
    }
    for change in find_changes(Some(config), release) {
        report.add_change(change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_depend_on_the_release_and_the_settings() {
        for (release, setting, topic, expected) in [
            ((3, 8, 3), "", "exists", true),
            ((3, 8, 4), "", "exists", false),
            ((3, 9, 1), "", "exists", true),
            ((3, 9, 2), "", "exists", false),
            ((3, 7, 2), "skipACL=yes", "exists", false),
            ((3, 4, 14), "", "container", false),
            ((3, 9, 7), "", "container", true),
            ((3, 4, 14), "", "four-letter", true),
            ((3, 4, 14), "4lw.commands.whitelist=*", "four-letter", false),
            ((3, 4, 14), "", "zk_followers", false),
            ((3, 10, 0), "", "container", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let text = format!(
                "dataDir={}\nclientPort=2181\n{setting}",
                dir.path().display()
            );
            let config = Config::from_text(&text).unwrap();
            let is_listed = find_changes(Some(&config), Some(release))
                .any(|change| change.what.contains(topic));
            assert_eq!(is_listed, expected, "{release:?} {setting} {topic}");
        }
    }
}
