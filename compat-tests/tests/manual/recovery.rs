//! Replays the worked example, repairs a member, replaces a disk, recovers a quorum, and reunites a
//! member's logs.

use compat_tests::suite::SkipReason;

use super::page::Page;
use super::site::{Site, assert_serves};

const REPAIR: &str = "oxkeeper repair-from-peers zoo.cfg";

pub(super) fn recovery_page_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("docs/operating/recovery.md");
    replay_the_example(&mut page, &Site::create(3, "")?);
    let site = Site::create(3, "dataLogDir=/logs")?;
    site.control_all("start");
    repair_one_member(&mut page, &site);
    replace_a_disk(&mut page, &site);
    recover_the_quorum(&page, &site);
    move_misplaced_logs(&mut page, &site);
    page.omit(
        "dynamicConfigFile",
        "the test of the reconfiguration page runs it",
    );
    page.omit("kubectl debug", "it needs a Kubernetes cluster");
    page.assert_all_blocks_used();
    Ok(())
}

fn replay_the_example(page: &mut Page, site: &Site) {
    let (kept, emptied) = (&site.members[0], &site.members[1..]);
    site.control_all("start");
    site.write("v1");
    site.control_all("stop");
    for host in emptied {
        host.run("rm -r /data/version-2");
        host.control("start");
    }
    emptied[0].wait_until_serving();
    emptied[0].run("oxkeeper shell create /orders 17");
    kept.control("start");
    let status = page.block("cluster status");
    ox_launch::wait_for("the intact member to be fenced", || {
        let (_, output) = kept.try_run(&status);
        output.contains("fenced (other_cluster)").then_some(())
    });

    site.control_all("stop");
    assert_eq!(kept.try_run(&page.block("oxkeeper recover")).0, Some(3));
    let export = page.block("export zoo.cfg");
    assert_eq!(emptied[0].try_run(&export).1.trim(), page.output(&export));
    assert!(kept.run(&export).contains("v1"));
    kept.run(&page.block("recover zoo.cfg --yes"));
    kept.control("start");
    let repair = page.block(REPAIR);
    for host in emptied {
        host.run(&repair);
        host.control("start");
    }
    site.assert_serves("v1");

    let host = &emptied[0];
    host.run(&page.block("oxkeeper status"));
    assert!(host.run(&page.block("log dump")).contains("/orders"));
    let imported = host.run(&page.block("orders.txt"));
    assert_eq!(imported.trim(), page.output("orders.txt"));
}

fn repair_one_member(page: &mut Page, site: &Site) {
    let host = &site.members[0];
    site.write("repaired");
    // A write as a standalone server forks the member's history.
    host.control("stop");
    host.run("mv zoo.cfg member.cfg; grep -v ^server member.cfg > zoo.cfg");
    host.control("start");
    host.wait_until_serving();
    host.run("oxkeeper shell -server localhost:2181 create /unreplicated; mv member.cfg zoo.cfg");
    // The comparison ends at the leader's zxid, so the ensemble must get ahead.
    for _ in 0..2 {
        assert_serves(&site.members[1], "repaired");
    }

    host.run(page.inline(REPAIR));
    let restart = page.inline("zkServer.sh restart");
    host.run(&format!("ZOOCFGDIR=$PWD {restart}"));
    site.assert_serves("repaired");

    let snapshot = host.run("cd /data/version-2; ls -t snapshot.* | head -1");
    let logs = page.inline("--data-log-dir /logs/version-2/oxkeeper.quarantine/1-snap");
    let compare = format!("{} {logs}", page.block("oxkeeper compare")).replace("-snap", "-repair");
    let (code, output) = host.try_run(&compare.replace("snapshot.30000000c", snapshot.trim()));
    assert!(output.contains("- /unreplicated"), "{code:?}: {output}");
}

fn replace_a_disk(page: &mut Page, site: &Site) {
    let host = &site.members[1];
    site.write("replicated");
    host.control("stop");
    host.run("rm -r /data/*");
    host.run(&page.block("/data/myid"));
    host.control("start");
    site.assert_serves("replicated");
}

fn recover_the_quorum(page: &Page, site: &Site) {
    let (kept, lost) = (&site.members[0], &site.members[1..]);
    site.write("recovered");
    site.control_all("stop");
    for host in lost {
        host.run("rm -r /data/*");
    }
    let (code, preview) = kept.try_run(page.inline("oxkeeper recover zoo.cfg"));
    assert!(code == Some(3) && preview.contains("zxid"), "{preview}");
    kept.run(page.inline("oxkeeper recover zoo.cfg --yes"));
    kept.control("start");
    for (id, host) in (2..).zip(lost) {
        host.run(&format!("echo {id} > /data/myid"));
        host.run(page.inline(REPAIR));
        host.control("start");
        host.wait_until_serving();
        host.run(page.inline("oxkeeper status zoo.cfg"));
    }
    site.assert_serves("recovered");
}

fn move_misplaced_logs(page: &mut Page, site: &Site) {
    let host = &site.members[0];
    host.run("sed -i 's/^dataLogDir/#&/' zoo.cfg");
    host.control("restart");
    site.write("moved");
    host.control("stop");
    host.run("sed -i 's/^#dataLogDir/dataLogDir/' zoo.cfg");
    host.run(&page.block("mv /logs/version-2"));
    host.control("start");
    site.assert_serves("moved");
}
