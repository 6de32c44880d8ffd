//! Takes every kind of backup, restores it in every way, and undoes changes.

use std::fs;
use std::net::TcpStream;

use compat_tests::suite::SkipReason;

use super::host::Host;
use super::page::Page;
use super::site::{Site, ZNODE, assert_serves};

/// A substitute for `aws s3 cp` that keeps the objects in the working directory.
const AWS: &str =
    r#"aws() { if [ "$3" = - ]; then cat > "s3-${4##*/}"; else cat "s3-${3##*/}"; fi; }"#;

const KAFKA_ONLY: &str = "make compat-apps runs it with Kafka";

pub(super) fn backup_page_can_be_followed() -> Result<(), SkipReason> {
    let mut page = Page::read("docs/operating/backup.md");
    let mut copying = Page::read("docs/operating/copying.md");
    let mut undo = Page::read("docs/operating/undo.md");
    let site = Site::create(3, "dataLogDir=/logs")?;
    site.control_all("start");
    restore_backups(&mut page, &site);
    make_copies(&mut page, &mut copying, &site);
    restore_points_in_time(&mut undo, &site);

    let host = &site.members[1];
    host.run("mkdir -p /backups");
    host.run(&page.block("--keep"));
    host.run("oxkeeper backup verify /backups/zk*.tar");
    page.omit("systemctl", "make compat-packages runs it under systemd");
    page.assert_all_blocks_used();
    copying.assert_all_blocks_used();
    undo.assert_all_blocks_used();
    Ok(())
}

fn restore_backups(page: &mut Page, site: &Site) {
    let first = &site.members[0];
    let block = page.block("--since");
    for (command, value) in block.lines().zip(["Monday", "Tuesday", "Wednesday"]) {
        site.write(value);
        first.run(command);
    }
    first.run("tar -cf /tmp/transfer.tar *day.tar");
    site.control_all("stop");
    let restore = page.block("oxkeeper restore monday.tar tuesday.tar");
    for host in &site.members {
        transfer(first, host);
        host.run(&restore);
        host.run(page.inline("mv /logs/version-2 /logs/before"));
    }
    site.control_all("start");
    site.assert_serves("Tuesday");
    let compare = page.block("oxkeeper compare /data/before");
    let logs = page.inline("--data-log-dir /logs/before");
    let differences = first.run(&format!("{compare} {logs} || [ $? = 3 ]"));
    assert!(differences.contains("/app/config"), "{differences}");
    page.omit("latest_producer_id_block", KAFKA_ONLY);
    for host in &site.members {
        host.run("rm -r /data/before /logs/before");
    }
}

fn make_copies(page: &mut Page, copying: &mut Page, site: &Site) {
    let (first, scratch) = (&site.members[0], &site.scratch);
    let check_copy = |script: &str, value: &str| {
        scratch.run(script);
        scratch.control("start");
        assert_serves(scratch, value);
        scratch.control("stop");
        scratch.run("rm -r /data/*");
    };
    first.run(&format!("{AWS}\n{}", page.block("| aws")));
    site.write("streamed");
    first.run("oxkeeper backup localhost:2181 s3-tuesday.tar --since s3-monday.tar");
    first.run("tar -cf /tmp/transfer.tar *day.tar");
    transfer(first, scratch);
    check_copy(&format!("{AWS}\n{}", page.block("<(aws")), "streamed");
    check_copy(page.inline("tar -xf monday.tar -C /data"), "Monday");

    assert!(scratch.run(&page.block("--to drill")).contains("\nequal "));
    site.write("copied");
    check_copy(&copying.block("oxkeeper copy"), "copied");

    let _server = scratch.spawn(&page.block("serve drill/zoo.cfg"));
    let read = format!("oxkeeper shell -q -server 127.0.0.1:2181 get {ZNODE}");
    ox_launch::wait_for("the drill's server", || {
        (scratch.try_run(&read).1.trim() == "Monday").then_some(())
    });
    let remote = TcpStream::connect(scratch.address);
    assert!(remote.is_err(), "the drill's server accepts remote clients");
}

fn restore_points_in_time(page: &mut Page, site: &Site) {
    let first = &site.members[0];
    let zxid = site.write("b");
    let time = first.run("date +%FT%T.%3N");
    first.run("oxkeeper shell -server localhost:2181 deleteall /app");
    let history = Page::read("docs/operating/history-and-events.md").block("oxkeeper history");
    // A member can apply a transaction before its own log has it.
    ox_launch::wait_for("the deletion in the history", || {
        let output = first.run(&history);
        output.contains("deleted; previously \"b\"").then_some(())
    });
    let advice = page.inline("oxkeeper history --recursive zoo.cfg /app");
    let advice = first.run(&format!("{advice} 2>&1"));
    let selection = |text: &str| {
        let (_, rest) = text.split_once("--undo ").expect("a command");
        rest.split_once(" --path").expect("a path").0.to_owned()
    };
    let undo = page.block("--undo");
    let undo = undo.replace(&selection(&undo), &selection(&advice));
    first.run(&undo);
    first.run(&format!("{undo} {}", page.inline("--yes")));
    site.assert_serves("b");
    site.write("wrong");
    let history = format!("{} 2>&1", page.block("--op setData"));
    let undo = ox_launch::wait_for("the wrong value in the history", || {
        let output = first.run(&history);
        let command = output.lines().find(|line| line.contains("--undo"))?;
        output
            .contains("set to \"wrong\"")
            .then(|| command.to_owned())
    });
    first.run(&format!("{undo} --yes"));
    site.assert_serves("b");
    page.omit("delete /controller", KAFKA_ONLY);

    first.run("oxkeeper shell -server localhost:2181 deleteall /app");
    let preview = page.block("--only-missing");
    let preview = preview.replace("0x100000008", &format!("{zxid:#x}"));
    first.run(&preview);
    first.run(&format!("{preview} {}", page.inline("--yes")));
    site.assert_serves("b");

    site.write("too late");
    let restore = page.block("--to /restored");
    first.run(&restore.replace("2026-11-22T11:20", time.trim()));
    first.run("tar -cf /tmp/transfer.tar -C /restored version-2");
    site.control_all("stop");
    for host in &site.members {
        transfer(first, host);
        host.run("rm -r /data/version-2 /logs/version-2; mv version-2 /data");
    }
    site.control_all("start");
    site.assert_serves("b");
}

/// Unpacks `/tmp/transfer.tar` of one host in the working directory of another.
fn transfer(from: &Host, to: &Host) {
    fs::copy(from.path("/tmp/transfer.tar"), to.path("/tmp/received.tar")).expect("copy the file");
    to.run("tar -xf /tmp/received.tar");
}
