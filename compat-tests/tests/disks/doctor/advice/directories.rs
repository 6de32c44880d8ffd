//! Faults of directories and disks.

use std::fs;
use std::rc::Rc;

use compat_tests::ensemble::wait_for;
use compat_tests::faults::disk::Tmpfs;
use compat_tests::faults::require_root_and_commands;
use compat_tests::faults::tracer::SyscallFault;
use compat_tests::server::oxkeeper_binary;

use super::Scenario;
use super::incident::{Incident, Outcome};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("DIR-1", "correct_the_directories", correct_directories),
    ("DIR-1", "keep_the_newer_logs", move_leftover_logs),
    ("DIR-2", "change_the_owner", change_owner),
    ("DIR-3", "separate_the_directories", separate_directories),
    ("DISK-1", "purge", free_disk_space),
    ("DISK-2", "move_the_logs", move_logs_off_slow_disk),
    ("DISK-2", "add_a_log_directory", add_log_directory),
    ("DISK-3", "replace_the_disk", replace_failed_disk),
    ("PURGE-1", "enable_autopurge", enable_autopurge),
];

fn set_directory(incident: &mut Incident, key: &str, relative: &str) {
    let path = incident.path(relative);
    incident
        .ensemble
        .set_config_value(1, key, &path.to_string_lossy());
}

fn correct_directories(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.stop_member();
    incident.shell("cp data/myid logs");
    set_directory(incident, "dataDir", "logs");
    set_directory(incident, "dataLogDir", "data");
    incident.fail_to_start()?;
    incident
        .diagnose("zoo.cfg")
        .assert_contains("`dataDir` and `dataLogDir` in `zoo.cfg`");
    set_directory(incident, "dataDir", "data");
    set_directory(incident, "dataLogDir", "logs");
    incident.ensemble.start(1)
}

/// ZooKeeper before 3.4.11 started although `dataDir` had logs from before `dataLogDir` was set.
fn move_leftover_logs(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.wait_until_logged();
    incident.ensemble.stop_all();
    incident.shell("mkdir old backup && cp -p logs/version-2/log.* old");
    incident.start()?;
    incident.wait_until_logged();
    incident.ensemble.stop_all();
    incident.shell("mv old/log.* data/version-2");
    let advice = incident.fail_to_start()?;
    advice.assert_contains("has logs that were written later, keep those");
    incident.shell("mv data/version-2/log.* backup");
    assert_has_own_writes(incident, "/kept-19")?;
    incident.ensemble.start_all()
}

/// Starts member 1 while the others are stopped, and asserts that it has `znode` without their help.
fn assert_has_own_writes(incident: &mut Incident, znode: &str) -> Outcome {
    incident.ensemble.start(1)?;
    wait_for("the member to report a healthy state", || {
        let status = incident.shell("oxkeeper status zoo.cfg || true");
        status.text().contains("Data state: healthy").then_some(())
    });
    incident.shell(&format!("oxkeeper export zoo.cfg {znode}"));
    Ok(())
}

fn change_owner(incident: &mut Incident) -> Outcome {
    require_root_and_commands(&["setpriv"])?;
    incident.start()?;
    incident.stop_member();
    // The build directory may be inaccessible to other users.
    let binary = incident.path("oxkeeper");
    fs::copy(oxkeeper_binary(), &binary).expect("copy the binary");
    incident.ensemble.update_setup(1, |setup| {
        let as_user = ["setpriv", "--reuid=1234", "--regid=1234", "--clear-groups"];
        setup.with_binary(&binary).with_wrapper(&as_user)
    });
    let advice = incident.fail_to_start()?;
    advice
        .with_value("USER", "1234")
        .with_value("DATADIR", "data")
        .with_value("DATALOGDIR", "logs")
        .run("chown");
    incident.ensemble.start(1)
}

fn separate_directories(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.stop_member();
    set_directory(incident, "dataLogDir", "../server-2/logs");
    incident
        .fail_to_start()?
        .assert_contains("back to the separate directory with its own data");
    set_directory(incident, "dataLogDir", "logs");
    incident.ensemble.start(1)
}

fn free_disk_space(incident: &mut Incident) -> Outcome {
    let disk = Rc::new(Tmpfs::mount(&incident.path("logs"), "size=64m")?);
    incident.resource = Some(Box::new(disk.clone()));
    incident.ensemble.set_config_on_all("snapCount", "20");
    incident.start()?;
    let mut client = incident.connect();
    client.create("/large", b"", 0);
    for size in [900_000, 900_000, 900_000, 900_000, 0] {
        client.set_data("/large", &vec![b'x'; size]);
    }
    client.close();
    for _ in 0..5 {
        incident.write_until_snapshot();
    }
    incident.stop_member();
    disk.limit_free_space(0);
    incident.ensemble.start(1)?;
    incident.ensemble.wait_for_exit(1);
    incident.logged_advice(1);
    incident.diagnose("zoo.cfg").run("oxkeeper purge");
    incident.start()?;
    disk.set_limits("size=64g");
    Ok(())
}

fn move_logs_off_slow_disk(incident: &mut Incident) -> Outcome {
    move_logs_from(incident, "logs")
}

fn add_log_directory(incident: &mut Incident) -> Outcome {
    incident
        .ensemble
        .update_setup(1, |setup| setup.without_config("dataLogDir"));
    move_logs_from(incident, "data")
}

fn move_logs_from(incident: &mut Incident, old_dir: &str) -> Outcome {
    incident.start()?;
    incident.stop_member();
    incident.start_on_faulty_disk(1, SyscallFault::Delay(100_000))?;
    incident.write();
    let advice = incident.diagnose(&incident.address());
    incident.ensemble.stop_all();
    let command = advice.command("mkdir").replace("NEWDIR", "dedicated");
    incident.shell(&command.replace("OLDDIR", old_dir));
    set_directory(incident, "dataLogDir", "dedicated");
    assert_has_own_writes(incident, "/kept-29")?;
    incident.ensemble.start_all()
}

fn replace_failed_disk(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.stop_member();
    incident.start_on_faulty_disk(1, SyscallFault::Error("EIO"))?;
    incident.ensemble.wait_for_exit(1);
    incident.ensemble.stop_all();
    let advice = incident.logged_advice(1);
    advice.assert_contains("start all other voters too");
    incident.shell("rm -r data logs && mkdir data && echo 1 > data/myid");
    incident.start_other_members()?;
    incident.ensemble.start(1)
}

fn enable_autopurge(incident: &mut Incident) -> Outcome {
    incident.ensemble.set_config_on_all("snapCount", "20");
    incident.start()?;
    while incident.snapshots().len() < 6 {
        incident.write_until_snapshot();
    }
    let oldest = incident.snapshots().remove(0);
    let advice = incident.diagnose("zoo.cfg");
    for key in ["autopurge.purgeInterval", "autopurge.snapRetainCount"] {
        incident
            .ensemble
            .set_config_on_all(key, advice.word_after(&format!("`{key}=")));
    }
    assert!(!advice.text().contains("oxkeeper purge"));
    incident.restart_member()?;
    wait_for("the automatic purge", || (!oldest.exists()).then_some(()));
    Ok(())
}
