//! Tests an Oxkeeper follower under the leaders of the releases before 3.8.

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{ClientPorts, EnsembleBuilder};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    BAD_ARGUMENTS, CONTAINER, Client, JuteReader, JuteWriter, MARSHALLING_ERROR,
    PERSISTENT_WITH_TTL, RECONFIG_DISABLED, UNIMPLEMENTED, create_request_body, multi_body, op,
    path_body, read_body, reconfig_body,
};

use super::{run, temporary_dir};

/// Returns the requests that 3.4 lacks, each with its error under that leader and under later ones.
fn newer_requests() -> Vec<(i32, JuteWriter, [i32; 2])> {
    let create = |path, flags| create_request_body(path, b"", flags);
    let multi = |opcode, body| multi_body([(opcode, body)]);
    let ttl = || create("/ttl", PERSISTENT_WITH_TTL).write_long(60_000);
    let read = read_body("/", false);
    let reconfig = reconfig_body(None, Some("1"), None, -1);
    vec![
        (op::CREATE2, create("/two", 0), [0, 0]),
        (op::CREATE2, create("/two", 0), [-110, -110]),
        (op::CREATE2, create("/flag", 9), [BAD_ARGUMENTS; 2]),
        (op::CREATE, create("/flag", CONTAINER), [BAD_ARGUMENTS, 0]),
        (
            op::CREATE_CONTAINER,
            create("/box", CONTAINER),
            [UNIMPLEMENTED, 0],
        ),
        (op::CREATE_TTL, ttl(), [UNIMPLEMENTED; 2]),
        (op::RECONFIG, reconfig, [UNIMPLEMENTED, RECONFIG_DISABLED]),
        (
            op::MULTI,
            multi(op::CREATE2, create("/m2", 0)),
            [MARSHALLING_ERROR, 0],
        ),
        (
            op::MULTI,
            multi(op::CREATE_CONTAINER, create("/mbox", CONTAINER)),
            [MARSHALLING_ERROR, 0],
        ),
        (
            op::MULTI,
            multi(op::CREATE_TTL, ttl()),
            [MARSHALLING_ERROR, 0],
        ),
        (op::MULTI, multi(op::GET_DATA, read), [MARSHALLING_ERROR; 2]),
        (op::DELETE_CONTAINER, path_body("/box"), [UNIMPLEMENTED; 2]),
        (
            op::CREATE_IF_NOT_EXISTS,
            create("/keeper-op", 0),
            [UNIMPLEMENTED; 2],
        ),
    ]
}

pub(super) fn newer_requests_affect_only_their_sender(
    version: ApacheVersion,
) -> Result<(), SkipReason> {
    let home = temporary_dir();
    let kinds = [ServerKind::Oxkeeper, ServerKind::Apache(version)];
    let mut ensemble = EnsembleBuilder::with_voters(&kinds)
        .client_ports(ClientPorts::InClientPortKey)
        .with_config("preAllocSize", "64")
        .write_configs(home.path());
    ensemble.set_config_value(1, "clickhouse.extensions", "true");
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 2);
    let address = ensemble.client_address(1);
    let mut bystander = Client::connect(address);
    bystander.create("/data", b"", 0);
    let column = usize::from(version != ApacheVersion::V3_4_14);
    for (index, (opcode, body, errors)) in newer_requests().into_iter().enumerate() {
        let reply = Client::connect(address).call(opcode, &body);
        assert_eq!(reply.error, errors[column], "request {index}");
        if (opcode, reply.error) == (op::CREATE2, 0) {
            let mut response = JuteReader(&reply.body);
            assert_eq!(response.read_string(), "/two");
            assert_eq!(response.read_stat().czxid, reply.zxid);
        }
        bystander.set_data("/data", b"");
    }
    run(
        home.path(),
        &format!("shell -server {address} create /shell"),
    )
    .expect_exit(0, &["Created /shell"]);
    assert!(bystander.get("/shell").is_some());
    Ok(())
}
