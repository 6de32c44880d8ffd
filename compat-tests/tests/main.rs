//! All suites, in one executable. Each test runs in its own process.

use std::process::ExitCode;

#[path = "ensembles/admin_server/mod.rs"]
mod admin_server;
#[path = "ensembles/aged/mod.rs"]
mod aged;
#[path = "clients/apps/mod.rs"]
mod apps;
#[path = "ensembles/audit.rs"]
mod audit;
#[path = "disks/backup.rs"]
mod backup;
#[path = "bytes/bad_input/mod.rs"]
mod bad_input;
#[path = "ensembles/catch_up.rs"]
mod catch_up;
#[path = "containers/chart/mod.rs"]
mod chart;
#[path = "clients/clickhouse/mod.rs"]
mod clickhouse;
#[path = "clients/clients.rs"]
mod clients;
#[path = "clients/clients_ensemble.rs"]
mod clients_ensemble;
#[path = "ensembles/collectors.rs"]
mod collectors;
#[path = "ensembles/console.rs"]
mod console;
#[path = "disks/copy.rs"]
mod copy;
#[path = "disks/datadirs.rs"]
mod datadirs;
#[path = "ensembles/defaults/mod.rs"]
mod defaults;
#[path = "faults/degraded/mod.rs"]
mod degraded;
#[path = "clients/deliberate.rs"]
mod deliberate;
#[path = "limits/disk_full.rs"]
mod disk_full;
#[path = "disks/doctor/mod.rs"]
mod doctor;
#[path = "ensembles/ensemble.rs"]
mod ensemble;
#[path = "ensembles/events/mod.rs"]
mod events;
#[path = "bytes/exchanges/mod.rs"]
mod exchanges;
#[path = "disks/export.rs"]
mod export;
#[path = "clients/failover/mod.rs"]
mod failover;
mod faults;
#[path = "limits/fleet/mod.rs"]
mod fleet;
#[path = "limits/flood.rs"]
mod flood;
#[path = "limits/flow/mod.rs"]
mod flow;
#[path = "limits/growth/mod.rs"]
mod growth;
#[path = "containers/images.rs"]
mod images;
#[path = "security/kerberos/mod.rs"]
mod kerberos;
#[path = "disks/kill9.rs"]
mod kill9;
#[path = "ensembles/leader_changes/mod.rs"]
mod leader_changes;
#[path = "limits/machine.rs"]
mod machine;
mod manual;
#[path = "clients/matrix/mod.rs"]
mod matrix;
#[path = "ensembles/members.rs"]
mod members;
#[path = "limits/memory.rs"]
mod memory;
#[path = "ensembles/metrics.rs"]
mod metrics;
#[path = "ensembles/mixed.rs"]
mod mixed;
#[path = "ensembles/observer_masters.rs"]
mod observer_masters;
#[path = "ensembles/observer_without_log.rs"]
mod observer_without_log;
#[path = "disks/operator_errors.rs"]
mod operator_errors;
mod packages;
#[path = "clients/peers/mod.rs"]
mod peers;
#[path = "limits/pressure.rs"]
mod pressure;
mod previous_release;
#[path = "security/providers.rs"]
mod providers;
#[path = "ensembles/reconfig/mod.rs"]
mod reconfig;
#[path = "bytes/records.rs"]
mod records;
#[path = "disks/repair.rs"]
mod repair;
#[path = "disks/restore/mod.rs"]
mod restore;
#[path = "disks/reverse.rs"]
mod reverse;
#[path = "disks/rollback_check.rs"]
mod rollback_check;
#[path = "ensembles/rolling.rs"]
mod rolling;
#[path = "disks/runbooks/mod.rs"]
mod runbooks;
#[path = "security/sasl/mod.rs"]
mod sasl;
mod scripts;
#[path = "clients/shell.rs"]
mod shell;
#[path = "limits/soak/mod.rs"]
mod soak;
#[path = "disks/startup.rs"]
mod startup;
mod switch;
#[path = "clients/test_servers/mod.rs"]
mod test_servers;
#[path = "limits/throttles.rs"]
mod throttles;
#[path = "security/tls/mod.rs"]
mod tls;
#[path = "disks/toolkits.rs"]
mod toolkits;
mod trial;
#[path = "security/vulnerabilities.rs"]
mod vulnerabilities;
#[path = "limits/workloads/mod.rs"]
mod workloads;

fn main() -> ExitCode {
    pressure::take_over_if_requested();
    compat_tests::suite::main(vec![
        ("admin_server", admin_server::tests()),
        ("aged", aged::tests()),
        ("apps", apps::tests()),
        ("audit", audit::tests()),
        ("backup", backup::tests()),
        ("bad_input", bad_input::tests()),
        ("catch_up", catch_up::tests()),
        ("chart", chart::tests()),
        ("clickhouse", clickhouse::tests()),
        ("clients", clients::tests()),
        ("clients_ensemble", clients_ensemble::tests()),
        ("collectors", collectors::tests()),
        ("console", console::tests()),
        ("datadirs", datadirs::tests()),
        ("defaults", defaults::tests()),
        ("degraded", degraded::tests()),
        ("deliberate", deliberate::tests()),
        ("disk_full", disk_full::tests()),
        ("doctor", doctor::tests()),
        ("ensemble", ensemble::tests()),
        ("events", events::tests()),
        ("exchanges", exchanges::tests()),
        ("copy", copy::tests()),
        ("export", export::tests()),
        ("failover", failover::tests()),
        ("faults", faults::tests()),
        ("fleet", fleet::tests()),
        ("flood", flood::tests()),
        ("flow", flow::tests()),
        ("growth", growth::tests()),
        ("images", images::tests()),
        ("kerberos", kerberos::tests()),
        ("kill9", kill9::tests()),
        ("leader_changes", leader_changes::tests()),
        ("machine", machine::tests()),
        ("manual", manual::tests()),
        ("matrix", matrix::tests()),
        ("members", members::tests()),
        ("memory", memory::tests()),
        ("metrics", metrics::tests()),
        ("mixed", mixed::tests()),
        ("observer_masters", observer_masters::tests()),
        ("observer_without_log", observer_without_log::tests()),
        ("operator_errors", operator_errors::tests()),
        ("packages", packages::tests()),
        ("peers", peers::tests()),
        ("pressure", pressure::tests()),
        ("previous_release", previous_release::tests()),
        ("providers", providers::tests()),
        ("reconfig", reconfig::tests()),
        ("records", records::tests()),
        ("repair", repair::tests()),
        ("restore", restore::tests()),
        ("reverse", reverse::tests()),
        ("rollback_check", rollback_check::tests()),
        ("rolling", rolling::tests()),
        ("runbooks", runbooks::tests()),
        ("sasl", sasl::tests()),
        ("scripts", scripts::tests()),
        ("shell", shell::tests()),
        ("soak", soak::tests()),
        ("startup", startup::tests()),
        ("switch", switch::tests()),
        ("test_servers", test_servers::tests()),
        ("throttles", throttles::tests()),
        ("tls", tls::tests()),
        ("toolkits", toolkits::tests()),
        ("trial", trial::tests()),
        ("vulnerabilities", vulnerabilities::tests()),
        ("workloads", workloads::tests()),
    ])
}
