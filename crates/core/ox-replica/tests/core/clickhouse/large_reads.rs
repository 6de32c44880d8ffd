//! Large reads, which are served in steps.

use ox_proto::GetEphemeralsRequest;

use super::*;

/// The number of children of `/a`, two thirds of which are ephemeral.
const CHILDREN: usize = 9000;

/// Returns a harness whose tree has, besides `/a`, a nested subtree with an unreadable znode.
fn harness() -> Harness {
    let mut h = Harness::new(enabled_settings());
    let open = [Acl::world(Acl::ALL)];
    let child = |n: usize| Create {
        data: Some(vec![1; n % 50].into()),
        // The order of creation is not that of the names.
        ..build_create(
            &format!("/a/{}", n * 7 % CHILDREN),
            i32::from(!n.is_multiple_of(3)),
            &open,
        )
    };
    h.create_all(["/a", "/b"].map(persistent_create));
    h.create_all((0..CHILDREN).map(child));
    let nested = |n| {
        [
            format!("/b/{n}"),
            format!("/b/{n}/x"),
            format!("/b/{n}/x/y"),
        ]
    };
    h.create_all((0..600).flat_map(nested).map(|it| persistent_create(&it)));
    let hidden = build_create("/b/hidden", 0, &[Acl::world(Acl::CREATE)]);
    h.create_all([hidden, persistent_create("/b/hidden/x")]);
    h.server.connect(2);
    h
}

fn mixed_ops(lists: &[ReadOp]) -> Vec<ReadOp> {
    let gets = (0..4200).map(|n| get(&format!("/a/{}", n * 3)));
    let names = ["/a", "/b/hidden", "/missing"].map(|it| ReadOp::GetChildren(request(it, false)));
    gets.chain(names).chain(lists.iter().cloned()).collect()
}

fn watches(count: usize) -> Packet {
    let watch = |n| ReadOp::Exists(request(&format!("/a/{n}"), true));
    multi_read((0..count).map(watch).collect())
}

fn large_reads() -> Vec<(bool, Packet)> {
    let ephemerals = |prefix: &str| {
        let (prefix_path, mut body) = (Some(prefix.into()), Vec::new());
        GetEphemeralsRequest { prefix_path }.encode(&mut body);
        (OpCode::GetEphemerals.code(), body)
    };
    let details = |path, filter, stats, data| {
        ReadOp::ListWithDetails(request(path, true), filter, ListDetails { stats, data })
    };
    let recursive = |limit| {
        let path = "/".into();
        ReadOp::ListRecursive(RecursiveRequest { path, limit })
    };
    let lists = [
        ReadOp::FilteredList(request("/a", false), ListFilter::Persistent),
        details("/a", ListFilter::Ephemeral, true, true),
        details("/a", ListFilter::All, false, true),
        details("/a", ListFilter::All, true, false),
        recursive(-1),
        recursive(9700),
    ];
    let others = [
        details("/b", ListFilter::All, true, true),
        ReadOp::GetChildren2(request("/a", true)),
        details("/a", ListFilter::All, false, false),
        get("/keeper/api_version"),
    ];
    let standard = [
        ephemerals("/"),
        ephemerals("/a/1"),
        multi_read(mixed_ops(&[])),
    ];
    let multis = [
        multi_read(mixed_ops(&[&others[..], &lists].concat())),
        watches(5000),
    ];
    let extended = lists.into_iter().map(read).chain(multis);
    (standard.into_iter().map(|it| (false, it)))
        .chain(extended.map(|it| (true, it)))
        .collect()
}

/// Queues a read on a new connection, and asserts that it is recognized as large.
fn queue(h: &mut Harness, is_clickhouse: bool, packet: &Packet) {
    h.connection = open_connection(&h.settings);
    h.server.database.watches.remove_client(CLIENT);
    if is_clickhouse {
        h.connection.mark_as_clickhouse();
    }
    feed(&mut h.connection, std::slice::from_ref(packet));
    let reader = ReadContext {
        client: CLIENT,
        session: h.server.session_id(CLIENT.0),
        auth: &h.settings.auth,
        max_response_size: usize::MAX,
    };
    let reads = h.connection.next_read_batch(0).expect("a read");
    let (access, out) = (
        DatabaseAccess::Exclusive(&mut h.server.database),
        (&mut Vec::new(), &mut Vec::new()),
    );
    let reason = (h.connection).serve_reads(reads, access, reader, out, &mut |_, _, _| true);
    assert_eq!(reason, ReadStopReason::LargeRead, "opcode {}", packet.0);
}

#[test]
fn steps_produce_the_same_response_and_watches_as_a_single_pass() {
    let mut h = harness();
    for (index, (is_clickhouse, packet)) in large_reads().iter().enumerate() {
        queue(&mut h, *is_clickhouse, packet);
        let (mut out, mut expected) = (vec![7], vec![7]);
        let (progress, steps) = h.serve_large_read(&mut out, |_, _| {});
        assert_eq!(progress, LargeReadProgress::Complete);
        assert!(20 < steps, "read {index} took {steps} steps");
        let watches = &mut h.server.database.watches;
        let watched = watches.watched_paths();
        watches.remove_client(CLIENT);

        let reader = ReadContext {
            client: CLIENT,
            session: h.server.session_id(CLIENT.0),
            auth: &h.settings.auth,
            max_response_size: usize::MAX,
        };
        let request = h.connection.next_request().expect("a read");
        reader.respond_and_watch(&mut h.server.database, request, &mut expected);
        assert!(out == expected, "read {index}");
        assert!(watched == h.server.database.watches.watched_paths());
    }
}

#[test]
fn write_between_steps_abandons_the_read() {
    let mut h = harness();
    for (is_clickhouse, packet) in large_reads() {
        queue(&mut h, is_clickhouse, &packet);
        let (_, steps) = h.serve_large_read(&mut Vec::new(), |_, _| {});
        for after in [1, steps - 1] {
            h.server.database.watches.remove_client(CLIENT);
            let result = h.serve_large_read(&mut Vec::new(), |server, step| {
                if step == after {
                    server.send_and_flush(2, &[set_data_request("/b/0", "")]);
                }
            });
            assert_eq!(result, (LargeReadProgress::Changed, after + 1));
        }
    }
}

#[test]
fn failed_or_deferred_large_read_sets_no_watch() {
    let mut h = harness();
    queue(&mut h, true, &watches(5000));
    h.max_response_size = 100_000;
    let mut out = vec![7];
    let (progress, _) = h.serve_large_read(&mut out, |_, _| {});
    assert_eq!((progress, out), (LargeReadProgress::TooLong, vec![7]));
    assert!(h.server.database.watches.is_empty());

    h.max_response_size = usize::MAX;
    h.server.database.limits.watches_per_session = Some(4999);
    assert_eq!(h.respond(1), [(ErrorCode::BadArguments, Vec::new())]);
    assert!(h.server.database.watches.is_empty());
    assert_eq!(h.call(watches(4999)).0, ErrorCode::Ok);
    assert_eq!(h.server.database.watches.watch_count(), 4999);
}
