//! Adds, removes and replaces members, and recovers onto hosts with new names.

use std::fs;
use std::time::Duration;

use compat_tests::suite::SkipReason;

use super::host::Host;
use super::page::Page;
use super::site::{Site, assert_serves};

const CONFIG: &str = "/etc/zookeeper/conf/zoo.cfg";

pub(super) fn reconfiguration_page_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("docs/operating/reconfiguration.md");
    let site = Site::create(5, "reconfigEnabled=true")?;
    let [zk1, zk2, zk3, zk4, zk5] = &site.members[..] else {
        panic!("five hosts");
    };
    let superuser = Page::read("docs/operating/cluster.md").block("superDigest=");
    for host in [zk1, zk2, zk3] {
        host.run("sed -i '/^server.[45]/d' zoo.cfg");
        host.run(&format!(
            "PASSWORD=secret\n{superuser}\necho super:secret > super.auth"
        ));
        host.control("start");
    }
    for host in [zk1, zk2, zk3] {
        host.wait_until_serving();
    }
    zk1.run("oxkeeper shell create /app; oxkeeper shell create /app/config kept");

    let add = page.block("add-member");
    let (code, refusal) = zk1.try_run(&add);
    assert_eq!(code, Some(1), "{refusal}");
    zk1.run(&refusal[refusal.find("oxkeeper shell").expect("a command")..]);
    let printed = add_host(zk1, zk4, &add);
    for line in page
        .output("add-member")
        .lines()
        .filter(|line| *line != "...")
    {
        assert!(printed.contains(line), "{line}\n{printed}");
    }
    zk1.run(&page.block("remove-member zoo.cfg 4"));
    zk4.control("stop");

    zk2.control("stop");
    let replace = page.block("remove-member zoo.cfg 2");
    add_host(zk1, zk5, &replace);
    // This repeats the command that added the client ports.
    zk1.run(
        &page
            .block("reconfig -add")
            .replace("server.2=zk2", "server.5=zk5"),
    );

    for host in [zk1, zk3, zk5] {
        host.control("stop");
    }
    recover_onto_new_hosts(zk1, [(3, zk2), (5, zk4)]);
    page.omit("reconfigDigest=", "the chart's tests use this setting");
    page.assert_all_blocks_used();
    Ok(())
}

/// Runs `commands` on `member`, and sets up the `new` host as they say. Returns their output.
fn add_host(member: &Host, new: &Host, commands: &str) -> String {
    let mut running = member.spawn(commands);
    let instructions = running.wait_while_running("the instructions", |log| {
        log.contains("Waiting for member").then(|| log.to_owned())
    });
    configure(new, member, &instructions);
    new.control("start");
    let (status, output) = running.wait_for_exit(Duration::from_secs(120));
    assert!(status.is_some_and(|status| status.success()), "{output}");
    assert_serves(new, "kept");
    output
}

/// Gives `new` the settings of `member`, with the `server.N` lines in `text`.
fn configure(new: &Host, member: &Host, text: &str) {
    let settings = fs::read_to_string(member.path(CONFIG)).expect("read zoo.cfg");
    let settings = settings
        .lines()
        .filter(|line| !line.starts_with("dynamicConfigFile"));
    let servers = text.lines().filter(|line| line.starts_with("server."));
    new.run("rm -f zoo.cfg*");
    let config = Vec::from_iter(settings.chain(servers)).join("\n");
    fs::write(new.path(CONFIG), config).expect("write zoo.cfg");
}

fn recover_onto_new_hosts(kept: &Host, new: [(u8, &Host); 2]) {
    let mut page = Page::read("docs/operating/recovery.md");
    kept.run(page.inline("oxkeeper recover zoo.cfg --yes"));
    let rename = page.block("dynamicConfigFile");
    kept.run(
        &rename
            .replace("zk2", "zk5")
            .replace("new2", "zk4")
            .replace("new3", "zk2"),
    );
    let lines = kept.run("cat $(sed -n 's/^dynamicConfigFile=//p' zoo.cfg)");
    kept.control("start");
    for (id, host) in new {
        configure(host, kept, &lines);
        host.run(&format!("rm -r /data/*; echo {id} > /data/myid"));
        host.run(page.inline("oxkeeper repair-from-peers zoo.cfg"));
        host.control("start");
    }
    for host in [kept, new[0].1, new[1].1] {
        assert_serves(host, "kept");
    }
}
