//! Follows the pages that a new user reads first: the README, the quick start and the concepts.

use compat_tests::suite::SkipReason;

use super::page::Page;
use super::site::{Site, assert_serves};

pub(super) fn readme_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("README.md");
    page.omit("make run", "it builds the server");

    let site = Site::create(0, "")?;
    let host = &site.scratch;
    host.install_apache("tarball")?;
    let run = |script: &str| host.run(&format!("cd /srv/zookeeper\n{script}"));
    // The launcher has its own JDK, which the stand-in must record.
    run("ln -s \"$(dirname \"$(readlink -f /usr/bin/java)\")/..\" /opt/jdk");
    run("JAVA_HOME=/opt/jdk bin/zkServer.sh start");
    host.wait_until_serving();
    run("oxkeeper shell create /app; oxkeeper shell create /app/config Apache");

    // The README outlines the switch, and links to these commands.
    let mut guide = Page::read("docs/getting-started/migration.md");
    let [check, block] = ["java-stand-in", "java.env"].map(|fragment| guide.block(fragment));
    assert!(check.starts_with(page.inline("oxkeeper trial check --stand-in zoo.cfg")));
    let output = host.run(&check);
    assert!(
        output.contains("\nready: ") && output.contains("other commands run /opt/jdk/bin/java"),
        "{output}"
    );
    let (switch, srvr) = block.rsplit_once('\n').expect("several commands");
    host.run(&switch.replace(
        "systemctl restart zookeeper",
        "/srv/zookeeper/bin/zkServer.sh restart",
    ));
    assert_serves(host, "Apache");
    assert!(host.run(srvr).contains("-oxkeeper-"));
    assert!(run("bin/zkServer.sh status").contains("Mode: standalone"));
    run("bin/zkCleanup.sh -n 3");
    assert!(run(&page.block("/hello").replace("target/quick/", "")).contains("world"));
    page.assert_all_blocks_used();
    Ok(())
}

pub(super) fn concepts_page_can_be_followed() -> Result<(), SkipReason> {
    let site = Site::create(0, "")?;
    let host = &site.scratch;
    let mut quick_start = Page::read("docs/getting-started/quick-start.md");
    quick_start.omit(
        "kill -STOP",
        "the suite events pauses a client without fixed delays",
    );
    host.run(&quick_start.block("for id in"));
    let mut page = Page::read("docs/getting-started/concepts.md");
    let status = page.block("cluster status");
    ox_launch::wait_for("all members to serve", || {
        host.try_run(&status).1.contains("3 of 3").then_some(())
    });

    for fragment in ["create /app", "create -e", "get -w"] {
        let expected = page.output(fragment);
        assert_eq!(host.run(&page.block(fragment)).trim(), expected);
    }
    assert!(host.run(&page.block("transfer-leader")).contains("mZxid"));
    page.assert_all_blocks_used();
    Ok(())
}
