//! Evaluates Oxkeeper beside an Apache ZooKeeper ensemble, and then on a canary.

use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;
use ox_launch::WAIT_TIMEOUT;

use super::host::Host;
use super::page::Page;
use super::site::{Site, ZNODE, assert_serves};

const APACHE: &str = "/srv/zookeeper/bin/zkServer.sh";

pub(super) fn evaluation_page_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("docs/getting-started/evaluating.md");
    let site = Site::create(3, "dataLogDir=/logs")?;
    for host in &site.members {
        host.install_apache("tarball")?;
        host.run(&format!("{APACHE} start"));
    }
    site.write("initial");
    let mut members = site.members.iter();
    let follower = members.find(|host| host.wait_until_serving().contains("Mode: follower"));
    let host = follower.expect("a follower");

    interrupt_after_traffic(host, &page.block("report.html"));
    host.run("grep -q ready report.html");
    host.run(&page.block("trial check"));
    interrupt_after_traffic(host, &page.block("trial shadow"));
    host.run(&page.block("compare ./shadow"));
    host.run(&format!("PASSWORD=secret\n{}", page.block("compare zk1")));

    site.write("replayed");
    let block = page.block("trial replay");
    let (serve, replay) = block.split_once('\n').expect("two commands");
    let _server = site.scratch.spawn(serve);
    site.scratch.wait_until_serving();
    host.run(replay);
    assert_serves(&site.scratch, "replayed");

    host.run(&format!("{APACHE} stop"));
    host.run("oxkeeper java-stand-in /opt/java --java-home /usr");
    host.run(&format!("JAVA_HOME=/opt/java {APACHE} start"));
    site.assert_serves("replayed");
    let block = page.block("canary.html");
    let (status, trial) = block.split_once('\n').expect("two commands");
    host.run(status);
    interrupt_after_traffic(host, trial);
    host.run("grep -q -- -oxkeeper- canary.html");
    page.assert_all_blocks_used();
    Ok(())
}

/// Starts a command that shadows the ensemble, reads and writes through the host's server, and
/// presses Ctrl-C. The command must succeed.
fn interrupt_after_traffic(host: &Host, command: &str) {
    let process = host.spawn(&format!("echo $$ > /tmp/pid; exec {command}"));
    process.wait_for_log("following server.");
    let mut client = Client::connect(host.address);
    for _ in 0..500 {
        client.set_data(ZNODE, b"busy");
        assert!(client.get(ZNODE).is_some());
    }
    host.run("kill -INT $(cat /tmp/pid)");
    let (status, output) = process.wait_for_exit(WAIT_TIMEOUT);
    assert!(status.is_some_and(|status| status.success()), "{output}");
    client.close();
}
