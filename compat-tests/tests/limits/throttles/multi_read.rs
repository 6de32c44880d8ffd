//! The log messages and the metric for rejected multiReads.

use compat_tests::mntr::fetch_metric;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{BAD_ARGUMENTS, Client, multi_body, op, request};

fn try_read(client: &mut Client, paths: &[&str]) -> i32 {
    let read = |path: &&str| request::read(op::GET_DATA, path, false);
    client
        .call(op::MULTI_READ, &multi_body(paths.iter().map(read)))
        .error
}

pub(crate) fn rejected_multi_read_is_logged_with_its_key() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("multiRead.maxOps", "2")
        .with_property("zookeeper.multiRead.maxResponseBytes", "5")
        .start()?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"12345", 0);
    assert_eq!(try_read(&mut client, &["/a", "/missing"]), 0);
    for _ in 0..2 {
        assert_eq!(try_read(&mut client, &["/a"; 2]), BAD_ARGUMENTS);
    }
    assert_eq!(try_read(&mut client, &["/missing"; 3]), BAD_ARGUMENTS);
    server.wait_for_log("exceeds multiRead.maxResponseBytes");
    server.wait_for_log("exceeds multiRead.maxOps");
    let rejections = fetch_metric(&server, "ext_multi_read_rejections_total");
    assert_eq!(rejections, 3.0);
    Ok(())
}
