//! Faults of directories and disks.

use std::fs;
use std::rc::Rc;

use compat_tests::ensemble::wait_for;
use compat_tests::faults::disk::Tmpfs;
use compat_tests::faults::require_root_and_commands;
use compat_tests::faults::tracer::SyscallFault;
use compat_tests::server::oxkeeper_binary;
use compat_tests::wire::{op, set_data_body};

use super::Scenario;
use super::incident::{Incident, Outcome};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("DIR-1", "correct_the_directories", correct_directories),
    ("DIR-2", "change_the_owner", change_owner),
    ("DIR-3", "separate_the_directories", separate_directories),
    ("DISK-1", "purge", free_disk_space),
    ("DISK-2", "move_the_logs", move_logs_off_slow_disk),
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
        .assert_contains("separate directory");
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
        let request = set_data_body("/large", &vec![b'x'; size], -1);
        client.call_expecting_success(op::SET_DATA, &request);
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
    incident.start()?;
    incident.stop_member();
    incident.start_on_faulty_disk(1, SyscallFault::Delay(100_000))?;
    incident.write();
    let advice = incident.diagnose(&incident.address());
    advice.assert_contains("`dataLogDir` on a dedicated disk");
    incident.stop_member();
    incident.shell("cp -R logs dedicated && rm -r logs");
    set_directory(incident, "dataLogDir", "dedicated");
    incident.ensemble.start(1)
}

fn replace_failed_disk(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.stop_member();
    incident.start_on_faulty_disk(1, SyscallFault::Error("EIO"))?;
    incident.ensemble.wait_for_exit(1);
    incident
        .logged_advice(1)
        .assert_contains("Replace the disk");
    incident.shell("rm -r data logs && mkdir data && echo 1 > data/myid");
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
