//! Scenarios whose size is the number of znodes that one client changes.

use std::io;

use compat_tests::wire::{
    AclEntry, EPHEMERAL, JuteReader, PERSISTENT, Request, SEQUENTIAL, create_body_with_acl,
    create_request_body, op, path_body, request, set_acl_body,
};

use super::run::{READS_IN_FLIGHT, Run};

pub(super) const QUOTA_ROOT: &str = "/zookeeper/quota";
/// How often a cheap request is sent, so that its cost outweighs the server's periodic tasks.
const REPEATS: usize = 5;

pub(super) fn ephemerals(run: &mut Run<'_>) -> io::Result<()> {
    let paths = run.paths("e", run.size);
    let creates = paths.iter().map(|path| request::create(path, EPHEMERAL));
    run.measure_requests("creating", creates)?;
    run.measure_requests("deleting", paths.iter().map(|path| request::delete(path)))
}

/// Lists and closes a session. Above 4,096 ephemerals, the server lists them in steps at a higher
/// cost for each, so both sizes must be on the same side of that threshold.
pub(super) fn one_large_session(run: &mut Run<'_>) -> io::Result<()> {
    run.suspend_profiling();
    let mut owners = run.connect(1)?;
    for paths in run.paths("e", run.size).chunks(500) {
        let creates = paths.iter().map(|path| request::create(path, EPHEMERAL));
        owners[0].try_call(request::multi(creates))?;
    }
    let list = (op::GET_EPHEMERALS, path_body("/"));
    let listed = run.measure("listing", |_| owners[0].try_call(list))?;
    assert_eq!(JuteReader(&listed).read_strings().len(), run.size);
    run.measure_close(owners)?;
    run.assert_metric("zk_ephemerals_count", 0)
}

pub(super) fn acls(run: &mut Run<'_>) -> io::Result<()> {
    let paths = run.paths("znode", run.size);
    let [owners, readers] = ["owner", "reader"].map(|role| {
        let users = 0..run.size;
        Vec::from_iter(users.map(|user| format!("{role}{:06}-{user:06}:hash", run.size)))
    });
    let create = |(path, user): (&String, &String)| {
        let acl = acl_with(std::slice::from_ref(user));
        (
            op::CREATE,
            create_body_with_acl(path, None, &acl, PERSISTENT),
        )
    };
    let set_acl =
        |path: &str, users: &[String]| (op::SET_ACL, set_acl_body(path, &acl_with(users), -1));
    let get_acl = |path: &String| (op::GET_ACL, path_body(path));

    let creates = paths.iter().zip(&owners).map(create);
    run.measure_requests("creating with distinct ACLs", creates)?;
    let changes = paths.iter().zip(readers.chunks(1));
    let changes = changes.map(|(path, users)| set_acl(path, users));
    run.measure_requests("setting distinct ACLs", changes)?;
    run.measure("reading distinct ACLs", |run| {
        let mut batches = paths.chunks(READS_IN_FLIGHT);
        batches.try_for_each(|paths| run.client.pipeline(paths.iter().map(get_acl)))
    })?;
    run.measure_requests("setting one long ACL", [set_acl(&paths[0], &owners)])?;
    run.measure("reading one long ACL", |run| {
        (0..REPEATS).try_for_each(|_| run.client.try_call(get_acl(&paths[0])).map(drop))
    })?;
    let deletes = paths.iter().map(|path| request::delete(path));
    run.measure_requests("deleting with distinct ACLs", deletes)
}

/// Returns an ACL with an entry for each user, which still grants everything to everyone.
fn acl_with(users: &[String]) -> Vec<AclEntry<'_>> {
    let entries = users.iter().map(|user| (31, "digest", user.as_str()));
    entries.chain([(31, "world", "anyone")]).collect()
}

pub(super) fn quotas(run: &mut Run<'_>) -> io::Result<()> {
    let tenants = run.paths("tenant", run.size);
    run.create_all(&tenants)?;
    run.create_all(&[format!("{QUOTA_ROOT}{}", run.root())])?;
    let defines = || tenants.iter().flat_map(|tenant| define_quota(tenant));
    let removes = || tenants.iter().flat_map(|tenant| remove_quota(tenant));
    let create = |name: &'static str| {
        let create = move |tenant| request::create(&format!("{tenant}/{name}"), PERSISTENT);
        tenants.iter().map(create)
    };
    run.measure_requests("defining", defines())?;
    run.measure_requests("removing", removes())?;
    run.measure_requests("defining in one multi", [request::multi(defines())])?;
    run.measure_requests("writing", create("first"))?;
    run.measure_requests("writing in one multi", [request::multi(create("second"))])?;
    run.measure("exceeding in one multi", |run| {
        (0..REPEATS).try_for_each(|_| {
            run.client.send_all(&[request::multi(create("third"))])?;
            run.client.receive_rejection()
        })
    })?;
    run.measure_requests("removing in one multi", [request::multi(removes())])
}

/// Returns the requests that limit the znode at `path` to two descendants.
pub(super) fn define_quota(path: &str) -> [Request; 3] {
    let create = |name: &str, data: &str| {
        let path = format!("{QUOTA_ROOT}{path}{name}");
        let body = create_request_body(&path, data.as_bytes(), PERSISTENT);
        (op::CREATE, body)
    };
    let limits = "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3";
    [
        create("", ""),
        create("/zookeeper_limits", limits),
        create("/zookeeper_stats", "count=0,bytes=0"),
    ]
}

fn remove_quota(path: &str) -> [Request; 3] {
    ["/zookeeper_limits", "/zookeeper_stats", ""]
        .map(|name| request::delete(&format!("{QUOTA_ROOT}{path}{name}")))
}

pub(super) fn multis(run: &mut Run<'_>) -> io::Result<()> {
    let paths = run.paths("znode", run.size);
    let each = |request: fn(&str) -> Request| paths.iter().map(move |path| request(path));
    let creates = || each(|path| request::create(path, PERSISTENT));
    let updates = || each(|path| request::set_data(path, b"changed"));
    let checks = each(|path| request::check(path, 1));
    let (_, reads) = request::multi(each(|path| request::read(op::GET_DATA, path, false)));
    let repeated = |request: Request| request::multi(vec![request; paths.len()]);

    run.measure("rolling back", |run| {
        let failure = request::delete("/missing");
        run.client
            .send_all(&[request::multi(creates().chain([failure]))])?;
        run.client.receive_rejection()
    })?;
    run.measure_requests("creating", [request::multi(creates())])?;
    run.measure_requests("updating", [request::multi(updates())])?;
    run.measure_requests("checking", [request::multi(checks)])?;
    run.measure_requests("reading", [(op::MULTI_READ, reads)])?;
    let update = request::set_data(&paths[0], b"again");
    run.measure_requests("updating one znode", [repeated(update.clone())])?;
    let enqueue = request::create(&format!("{}/item", run.root()), SEQUENTIAL);
    run.measure_requests("creating sequential znodes", [repeated(enqueue)])?;
    let small = updates().map(|own| request::multi([own, update.clone()]));
    run.measure_requests("many small multis", small)?;
    run.measure_requests("deleting", [request::multi(each(request::delete))])
}
