//! Prepares a shared ensemble, contains an application that misbehaves in four ways, and moves it away.
//!
//! `OX_SHARING_ROUNDS` sets the number of rounds from which each printed p99 is taken. Without it, only the leak
//! is repeated under the limits.

mod clients;

use std::fs;
use std::net::SocketAddr;
use std::time::Instant;

use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::{
    Client, NO_AUTH, create_request_body, op, request, set_data_body, version_body,
};
use ox_launch::wait_for;

use super::host::Host;
use super::page::Page;
use super::site::Site;
use clients::{Abuse, Application, Flood};

const RELOAD: &str = "kill -HUP $(cat /data/zookeeper_server.pid)";

const WITHOUT_LIMITS: &str = "no limits";

/// The rate of the page's temporary rule, on three members.
const CONTAINED_RATE: f64 = 3.0 * 5.0;

/// The operations that can follow the rule: those in flight, a burst, and one wait's worth.
const CONTAINED_BURST: f64 = 3.0 * (500.0 + 5.0 * 5.0);

/// The page's commands for an incident.
struct Runbook {
    /// The definition of the shell function `admin`.
    prelude: String,
    find: String,
    throttle: String,
    throttle_output: String,
    stop_leak: String,
    clean_up: String,
}

struct SharedEnsemble {
    /// The name of each well-behaved client, which must stop before the servers do.
    neighbours: [(&'static str, Application); 2],
    site: Site,
    runbook: Runbook,
}

pub(super) fn sharing_page_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("docs/operating/sharing.md");
    let site = Site::create(
        3,
        "fsync.warningthresholdms=600000\ndiskAlarmThresholdInMb=0",
    )?;
    let prelude = prepare(&mut page, &site);
    let (set_quotas, add_rule) = (page.block("-N 10000"), page.block("requestRate.search"));
    let runbook = Runbook {
        prelude,
        find: page.block("cluster top"),
        throttle: page.block("--for 30m"),
        throttle_output: page.output("--for 30m"),
        stop_leak: page.block("-N 1 "),
        clean_up: page.block("deleteall /search/leak"),
    };
    let addresses = addresses(&site);
    let lock_user = Application::with_curator_lock(&format!("{}/jobs", addresses[0]))?;
    let ensemble = SharedEnsemble {
        neighbours: [
            ("Curator lock", lock_user),
            (
                "digest ACLs",
                Application::with_digest_acls(addresses[1], "/vault"),
            ),
        ],
        site,
        runbook,
    };
    let throttled = Application::with_curator_lock(&format!("{}/search", addresses[2]))?;
    let holders = ensemble.lock_holders();

    for abuse in Abuse::ALL {
        ensemble.contain(abuse, WITHOUT_LIMITS);
    }
    ensemble.run(&set_quotas);
    reload_all(&ensemble.site, &add_rule, "requestRate.search changed");
    let doctor = page.inline("oxkeeper doctor check zoo.cfg");
    let (_, findings) = ensemble.operator().try_run(doctor);
    assert!(!findings.contains("QUOTA-3"), "{findings}");
    assert_quotas_are_protected(addresses[0]);
    let is_full = std::env::var_os("OX_SHARING_ROUNDS").is_some();
    for abuse in Abuse::ALL
        .into_iter()
        .filter(|abuse| is_full || *abuse == Abuse::Leak)
    {
        ensemble.contain(abuse, "limits set");
    }

    ensemble.refuse_a_request_of(&throttled, addresses[2]);
    assert_eq!(ensemble.lock_holders(), holders);
    drop(throttled);

    ensemble.move_chroot(&mut page);
    page.assert_all_blocks_used();
    Ok(())
}

fn addresses(site: &Site) -> Vec<SocketAddr> {
    Vec::from_iter(site.members.iter().map(|host| host.address))
}

/// Starts and prepares the ensemble. Returns the definition of `admin`.
fn prepare(page: &mut Page, site: &Site) -> String {
    let mut superuser = Page::read("docs/operating/cluster.md");
    let add_hash = superuser.block("superDigest=");
    for host in site.members.iter().chain([&site.scratch]) {
        host.run(&format!(
            "PASSWORD=secret\n{add_hash}\necho super:secret > super.auth"
        ));
    }
    site.control_all("start");
    site.wait_until_serving();
    let mut client = Client::connect(site.members[0].address);
    for path in ["/jobs", "/vault", "/search", "/search/value"] {
        client.create(path, b"", 0);
    }
    client.close();
    let restrict = page.block("setAcl");
    site.members[0].run(&restrict);
    reload_all(site, &page.block("enforceQuota"), "enforceQuota changed");
    restrict.lines().next().expect("a function").to_owned()
}

fn reload_all(site: &Site, commands: &str, expected_log: &str) {
    for host in &site.members {
        host.run(&commands.replace("systemctl reload zookeeper", RELOAD));
        let search = format!("grep -q '{expected_log}' /tmp/*.out");
        wait_for(expected_log, || {
            (host.try_run(&search).0 == Some(0)).then_some(())
        });
    }
}

fn assert_quotas_are_protected(address: SocketAddr) {
    let mut client = Client::connect(address);
    client.sync("/");
    let limits = "/zookeeper/quota/search/zookeeper_limits";
    let usage = "/zookeeper/quota/search/zookeeper_stats";
    for (opcode, body) in [
        (
            op::SET_DATA,
            set_data_body(limits, b"count=-1,bytes=-1", -1),
        ),
        (op::SET_DATA, set_data_body(usage, b"count=0,bytes=0", -1)),
        (op::DELETE, version_body(limits, -1)),
        (
            op::CREATE,
            create_request_body("/zookeeper/quota/search/leak", b"", 0),
        ),
        (
            op::CREATE,
            create_request_body("/zookeeper/quota/vault", b"", 0),
        ),
        (op::CREATE, create_request_body("/elsewhere", b"", 0)),
    ] {
        assert_eq!(client.call(opcode, &body).error, NO_AUTH);
    }
    client.close();
}

impl SharedEnsemble {
    fn operator(&self) -> &Host {
        &self.site.members[0]
    }

    #[track_caller]
    fn run(&self, commands: &str) -> String {
        let prelude = &self.runbook.prelude;
        self.operator().run(&format!("{prelude}\n{commands}"))
    }

    fn lock_holders(&self) -> String {
        self.run("admin ls /jobs/held; admin ls /search/held")
    }

    /// Returns the p99 of each neighbour from now on.
    fn measure(&self) -> String {
        let rounds = count_from_env("OX_SHARING_ROUNDS", 10);
        for (_, application) in &self.neighbours {
            application.expect_no_failure();
        }
        let results = self.neighbours.iter();
        let results =
            results.map(|(name, client)| format!("{name} {:.1?}", client.measure(rounds)));
        Vec::from_iter(results).join(", ")
    }

    fn contain(&self, abuse: Abuse, situation: &str) {
        let runbook = &self.runbook;
        self.run("admin create /search/leak");
        let quiet = self.measure();
        let flood = Flood::start(abuse, &addresses(&self.site));
        wait_for("the flood", || (flood.operations() > 0).then_some(()));
        let before = self.measure();

        let top = self.run(&runbook.find);
        let (_, busiest) = top
            .split_once("RECEIVED/S\n")
            .expect("the table of subtrees");
        assert!(busiest.contains("/search "), "{top}");
        assert_eq!(self.run(&runbook.throttle).trim(), runbook.throttle_output);
        let (started, earlier) = (Instant::now(), flood.operations());
        if abuse == Abuse::Leak {
            self.run(&runbook.stop_leak);
        }
        if abuse != Abuse::LargeOverwrites {
            let earlier = flood.rejections();
            wait_for("a rejection", || {
                (flood.rejections() > earlier).then_some(())
            });
        }
        let during = self.measure();
        let status = self.operator().try_run("oxkeeper cluster status zoo.cfg").1;
        assert!(status.contains("\n/search    5 "), "{status}");
        let (delete, lift) = runbook.clean_up.split_once('\n').expect("several commands");
        if abuse == Abuse::Leak {
            self.run(delete);
        }
        let operations = (flood.operations() - earlier) as f64;
        let allowed = CONTAINED_BURST + CONTAINED_RATE * started.elapsed().as_secs_f64();
        assert!(
            operations <= allowed,
            "{operations} operations, instead of {allowed}"
        );

        assert!(self.run(lift).contains("Lifted"));
        flood.stop();
        if abuse != Abuse::Leak {
            self.run(delete);
        }
        if situation == WITHOUT_LIMITS {
            self.run("admin delquota /search");
        }
        self.run("admin set /search/value small");
        let after = self.measure();
        print_line(format!(
            "p99, {situation}, {abuse:?}: quiet: {quiet}; flooded: {before}; contained: {during}; afterwards: {after}"
        ));
    }

    /// Uses up ten seconds of the rule on `member`, so that it refuses the client's next request.
    fn refuse_a_request_of(&self, throttled: &Application, member: SocketAddr) {
        let check = |report: &str| {
            let is_expected = matches!(report, "THROTTLEDOP" | "QUOTAEXCEEDED");
            assert!(is_expected || report.parse::<u64>().is_ok(), "{report}");
            report == "THROTTLEDOP"
        };
        throttled
            .reports
            .try_iter()
            .for_each(|report| _ = check(&report));
        self.run(&self.runbook.throttle);
        let (opcode, body) = request::multi((0..100).map(|_| request::check("/search", -1)));
        Client::connect(member).call_expecting_success(opcode, &body);
        wait_for("a refusal", || {
            let mut reports = throttled.reports.try_iter();
            reports.any(|report| check(&report)).then_some(())
        });
        self.run("oxkeeper cluster throttle zoo.cfg off /search");
    }

    fn move_chroot(&self, page: &mut Page) {
        let stat = "admin stat /search/value";
        let original = self.run(stat);
        self.run(&page.block("oxkeeper backup"));
        let (file, new) = ("/etc/zookeeper/conf/shared.tar", &self.site.scratch);
        fs::copy(self.operator().path(file), new.path(file)).expect("copy the backup");
        new.run(&page.block("oxkeeper restore"));
        new.control("start");
        new.wait_until_serving();
        let prelude = &self.runbook.prelude;
        assert_eq!(new.run(&format!("{prelude}\n{stat}")), original);
        assert_eq!(
            new.run(&format!("{prelude}\nadmin ls /")).trim(),
            "search\nzookeeper"
        );
        self.run(&page.block("delquota"));
        assert!(!self.run("admin ls -R /").contains("search"));
        self.measure();
    }
}
