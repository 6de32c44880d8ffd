//! Tests a member whose log thread hangs in a system call. `syncLimit` is too long to end its role.

use std::fs;
use std::io::Write;
use std::net::TcpStream;

use compat_tests::ensemble::{ServerId, wait_for};
use compat_tests::faults::tracer::{AttachedTracer, FaultInjection, SyscallFault, require_strace};
use compat_tests::http::{self, loopback_address};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::txnlog::newest_snapshot_zxid;

use super::cluster::Cluster;
use super::session::Session;
use super::writer::PipelinedWriter;

const HUNG_CALLS: &str = "fsync,fdatasync,msync,pwrite64,pwritev";
const DELAY_MICROSECONDS: u64 = 1_000_000_000;

const SNAPSHOT_REQUEST: &str = "GET /commands/snapshot?streaming=false HTTP/1.1\r\n\
    Host: 127.0.0.1\r\nAuthorization: ip\r\nConnection: close\r\n\r\n";

pub(crate) fn hung_leader_disk_delays_only_snapshots() -> Result<(), SkipReason> {
    check_hung_disk(|cluster| cluster.roles().0)
}

pub(crate) fn hung_follower_disk_delays_only_snapshots() -> Result<(), SkipReason> {
    check_hung_disk(|cluster| cluster.roles().1[0])
}

fn check_hung_disk(choose_member: fn(&Cluster) -> ServerId) -> Result<(), SkipReason> {
    require_strace()?;
    let admin_ports = [(); 3].map(|()| ReservedPort::reserve());
    let mut cluster = Cluster::configure([ServerKind::Oxkeeper; 3], &[]);
    for (sid, port) in (1..).zip(&admin_ports) {
        cluster.ensemble.update_setup(sid, |setup| {
            setup
                .with_config("admin.enableServer", "true")
                .with_config("admin.snapshot.enabled", "true")
                .with_config("admin.idleTimeout", "600000")
                .with_config("admin.serverAddress", "127.0.0.1")
                .with_config("admin.serverPort", &port.number().to_string())
        });
    }
    cluster.ensemble.start_all()?;
    let hung = choose_member(&cluster);
    let (tracer, unsynced_zxid) = hang_disk(&cluster, hung);

    let address = loopback_address(admin_ports[hung - 1].number());
    let mut request = wait_for("the AdminServer", || TcpStream::connect(address).ok());
    let sent = request.write_all(SNAPSHOT_REQUEST.as_bytes());
    sent.expect("send the request");
    // These writes take much longer than a snapshot that does not wait for the log.
    for sid in cluster.ensemble.server_ids() {
        let mut writer = PipelinedWriter::open(&cluster, sid);
        for _ in 0..10 {
            writer.send_batch();
            writer.receive_all();
        }
    }
    let data_dir = cluster.ensemble.data_dir(hung);
    let published = newest_snapshot_zxid(&data_dir);
    assert!(
        published < unsynced_zxid,
        "snapshot {published:#x} is ahead of the log, which lacks {unsynced_zxid:#x}"
    );

    drop(tracer);
    let response = http::read(&mut request);
    assert_eq!(response.status, 200, "{}", response.body);
    assert!(unsynced_zxid <= newest_snapshot_zxid(&data_dir));
    Ok(())
}

/// Blocks a member's log thread until the tracer is dropped. Also returns a zxid that the member has
/// applied but cannot sync.
pub(crate) fn hang_disk(cluster: &Cluster, sid: ServerId) -> (AttachedTracer, i64) {
    let mut session = Session::open(cluster, sid);
    let path = session.create("/value", 0);
    let injection = FaultInjection {
        call: HUNG_CALLS.to_owned(),
        fault: SyscallFault::Delay(DELAY_MICROSECONDS),
        when: None,
        file: None,
    };
    let trace_path = cluster.ensemble.scratch_path("trace");
    let tracer = AttachedTracer::attach(
        cluster.ensemble.server(sid),
        "SyncThread:0",
        &injection,
        &cluster.ensemble.data_dir(sid),
        &trace_path,
    );
    wait_for("the log thread to hang", || {
        session.set(&path);
        let trace = fs::read_to_string(&trace_path).unwrap_or_default();
        let mut calls = HUNG_CALLS.split(',');
        calls.find(|call| trace.contains(&format!("{call}(")))
    });
    (tracer, session.set(&path).mzxid)
}
