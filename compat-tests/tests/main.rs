//! All suites, in one executable. Each test runs in its own process.

use std::process::ExitCode;

mod bytes;
mod clients;
mod containers;
mod disks;
mod ensembles;
mod faults;
mod limits;
mod manual;
mod packages;
mod previous_release;
mod scripts;
mod security;
mod switch;
mod trial;

fn main() -> ExitCode {
    limits::pressure::take_over_if_requested();
    compat_tests::suite::main(vec![
        ("admin_server", ensembles::admin_server::tests()),
        ("aged", ensembles::aged::tests()),
        ("apps", clients::apps::tests()),
        ("audit", ensembles::audit::tests()),
        ("backup", disks::backup::tests()),
        ("bad_input", bytes::bad_input::tests()),
        ("catch_up", ensembles::catch_up::tests()),
        ("chart", containers::chart::tests()),
        ("clickhouse", clients::clickhouse::tests()),
        ("clients", clients::libraries::tests()),
        ("clients_ensemble", clients::clients_ensemble::tests()),
        ("collectors", ensembles::collectors::tests()),
        ("console", ensembles::console::tests()),
        ("datadirs", disks::datadirs::tests()),
        ("defaults", ensembles::defaults::tests()),
        ("degraded", faults::degraded::tests()),
        ("deliberate", clients::deliberate::tests()),
        ("disk_full", limits::disk_full::tests()),
        ("doctor", disks::doctor::tests()),
        ("ensemble", ensembles::ensemble::tests()),
        ("events", ensembles::events::tests()),
        ("exchanges", bytes::exchanges::tests()),
        ("copy", disks::copy::tests()),
        ("export", disks::export::tests()),
        ("failover", clients::failover::tests()),
        ("faults", faults::tests()),
        ("fleet", limits::fleet::tests()),
        ("flood", limits::flood::tests()),
        ("flow", limits::flow::tests()),
        ("growth", limits::growth::tests()),
        ("images", containers::images::tests()),
        ("kerberos", security::kerberos::tests()),
        ("kill9", disks::kill9::tests()),
        ("leader_changes", ensembles::leader_changes::tests()),
        ("machine", limits::machine::tests()),
        ("manual", manual::tests()),
        ("matrix", clients::matrix::tests()),
        ("members", ensembles::members::tests()),
        ("membership", ensembles::membership::tests()),
        ("memory", limits::memory::tests()),
        ("metrics", ensembles::metrics::tests()),
        ("mixed", ensembles::mixed::tests()),
        ("observer_masters", ensembles::observer_masters::tests()),
        (
            "observer_without_log",
            ensembles::observer_without_log::tests(),
        ),
        ("operator_errors", disks::operator_errors::tests()),
        ("packages", packages::tests()),
        ("peers", clients::peers::tests()),
        ("preferred_leader", ensembles::preferred_leader::tests()),
        ("pressure", limits::pressure::tests()),
        ("previous_release", previous_release::tests()),
        ("providers", security::providers::tests()),
        ("reconfig", ensembles::reconfig::tests()),
        ("records", bytes::records::tests()),
        ("lost_disks", disks::lost_disks::tests()),
        ("repair", disks::repair::tests()),
        ("restore", disks::restore::tests()),
        ("reverse", disks::reverse::tests()),
        ("rollback_check", disks::rollback_check::tests()),
        ("rolling", ensembles::rolling::tests()),
        ("runbooks", disks::runbooks::tests()),
        ("sasl", security::sasl::tests()),
        ("scripts", scripts::tests()),
        ("shell", clients::shell::tests()),
        ("soak", limits::soak::tests()),
        ("startup", disks::startup::tests()),
        ("switch", switch::tests()),
        ("test_servers", clients::test_servers::tests()),
        ("throttles", limits::throttles::tests()),
        ("tls", security::tls::tests()),
        ("toolkits", disks::toolkits::tests()),
        ("verdicts", disks::verdicts::tests()),
        ("trial", trial::tests()),
        ("vulnerabilities", security::vulnerabilities::tests()),
        ("workloads", limits::workloads::tests()),
    ])
}
