//! The access rule for each route, and a check that every route has one.

use std::collections::BTreeSet;
use std::fs;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::oxkeeper_command;

use super::client_credentials::{Caller, SUPERUSER_CALLER, send_and_read_to_end};
use super::configurations::RunningServer;
use super::secrets::SecretClass::{
    self, DeletedName, Name, OldValue, OldValueEnd, QuotaName, Session, TopName, Value,
};
use super::secrets::StoredSecrets;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EndpointKind {
    Admin,
    Metrics,
    /// A four-letter word on a client port.
    Word,
    /// A command of `oxkeeper cluster` on a client port.
    Control,
}

#[derive(Clone, Copy)]
pub(super) enum DisclosureRule {
    /// The endpoint reveals no sensitive data to any client.
    Aggregate,
    /// The endpoint reveals the given classes of sensitive data only to clients that can also read
    /// that data on the ZooKeeper client port. All such clients must be able to see it.
    ClientPort(&'static [SecretClass]),
    /// The endpoint is a ZooKeeper command that reveals the given classes of sensitive data
    /// regardless of ACLs, as it does in Apache ZooKeeper. The threat model documents this
    /// exemption.
    Exempt(&'static [SecretClass]),
    /// The endpoint denies all clients but superusers, to whom it reveals the given classes.
    Superuser(&'static [SecretClass]),
    /// The endpoint denies all clients, because they lack the token.
    Token,
    /// Like `ClientPort`, but the endpoint reveals further classes to superusers.
    MoreForSuperuser {
        client_port: &'static [SecretClass],
        superuser: &'static [SecretClass],
    },
}

pub(super) struct RouteCase {
    pub(super) site: EndpointKind,
    pub(super) route: &'static str,
    /// The inputs to test, one per request. Each is a query string, or a request body if `is_post`
    /// is set.
    inputs: &'static [&'static str],
    is_post: bool,
    pub(super) rule: DisclosureRule,
}

const fn http_get_route(
    route: &'static str,
    inputs: &'static [&'static str],
    rule: DisclosureRule,
) -> RouteCase {
    RouteCase {
        site: EndpointKind::Admin,
        route,
        inputs,
        is_post: false,
        rule,
    }
}

const fn http_post_route(route: &'static str, inputs: &'static [&'static str]) -> RouteCase {
    RouteCase {
        is_post: true,
        ..http_get_route(route, inputs, DisclosureRule::Aggregate)
    }
}

const fn aggregate_route(route: &'static str) -> RouteCase {
    http_get_route(route, &[""], DisclosureRule::Aggregate)
}

const fn exempt_route(route: &'static str, classes: &'static [SecretClass]) -> RouteCase {
    http_get_route(route, &[""], DisclosureRule::Exempt(classes))
}

const fn acl_checked_route(
    route: &'static str,
    inputs: &'static [&'static str],
    classes: &'static [SecretClass],
) -> RouteCase {
    http_get_route(route, inputs, DisclosureRule::ClientPort(classes))
}

const fn four_letter_word_route(route: RouteCase) -> RouteCase {
    RouteCase {
        site: EndpointKind::Word,
        ..route
    }
}

/// `inputs` holds the command's arguments as JSON fields.
const fn cluster_command(
    route: &'static str,
    inputs: &'static [&'static str],
    rule: DisclosureRule,
) -> RouteCase {
    RouteCase {
        site: EndpointKind::Control,
        ..http_get_route(route, inputs, rule)
    }
}

pub(super) const ROUTE_CASES: &[RouteCase] = &[
    RouteCase {
        site: EndpointKind::Metrics,
        ..acl_checked_route("/metrics", &[""], &[Name, TopName])
    },
    cluster_command("status", &[""], DisclosureRule::Aggregate),
    // This follows the metrics, for which the hot paths were made.
    cluster_command("top", &[""], DisclosureRule::Superuser(&[Name, TopName])),
    cluster_command(
        "sessions",
        &[r#", "filter": "", "limit": 99"#],
        DisclosureRule::Superuser(&[Session]),
    ),
    cluster_command(
        "events",
        &[r#", "client": "127.0.0.1:0""#],
        DisclosureRule::Superuser(&[Name, Session, TopName]),
    ),
    cluster_command(
        "session-clients",
        &[""],
        DisclosureRule::Superuser(&[Session]),
    ),
    cluster_command("backup", &[""], DisclosureRule::Token),
    cluster_command("diagnostics", &[""], DisclosureRule::Superuser(&[Session])),
    cluster_command(
        "path-users",
        &[r#", "path": "/", "recursive": true"#],
        DisclosureRule::Superuser(&[]),
    ),
    cluster_command(
        "locks",
        &[r#", "path": "/zookeeper/quota/digest-acl", "limit": 9"#],
        DisclosureRule::Superuser(&[QuotaName]),
    ),
    cluster_command(
        "kill-session",
        &[r#", "session": 1"#],
        DisclosureRule::Superuser(&[]),
    ),
    cluster_command(
        "transfer-leader",
        &[r#", "to": 9"#],
        DisclosureRule::Superuser(&[]),
    ),
    cluster_command(
        "throttle",
        &[r#", "target": "/none", "limit": null"#],
        DisclosureRule::Superuser(&[]),
    ),
    cluster_command(
        "add-member",
        &[r#", "line": "server.9=127.0.0.1:1:2:observer;3", "version": 7"#],
        DisclosureRule::Superuser(&[]),
    ),
    cluster_command(
        "remove-member",
        &[r#", "id": 1, "version": 7"#],
        DisclosureRule::Superuser(&[]),
    ),
    aggregate_route("/livez"),
    aggregate_route("/readyz"),
    aggregate_route("/"),
    aggregate_route("/console/"),
    RouteCase {
        rule: DisclosureRule::ClientPort(&[QuotaName]),
        ..http_post_route(
            "/console/api/change",
            &[
                r#"{"what": "set", "path": "{top}", "data": "", "version": 9}"#,
                r#"{"what": "acl", "path": "{top}", "acl": [], "version": 9}"#,
                // The error names a znode that is newer than the zxid.
                r#"{"what": "deleteall", "path": "/zookeeper/quota{top}", "zxid": "0x0"}"#,
                r#"{"what": "deleteall", "path": "/zookeeper/quota{top}", "zxid": "0x0", "keep_changed": true}"#,
            ],
        )
    },
    acl_checked_route(
        "/console/api/children",
        &[
            "path=/",
            "path={top}",
            "path=/zookeeper/quota{top}",
            "path=/&after=r",
            "path=/zookeeper/quota{top}&before=",
        ],
        &[QuotaName, TopName],
    ),
    acl_checked_route(
        "/console/api/history",
        &[
            "path={top}",
            "path={top}-opened",
            "path={top}-replaced",
            "path={top}-deleted",
            "path={top}-long&zxid={overwrite}",
            "path={top}-deleted&after={overwrite}:0:/",
        ],
        &[Value, OldValue, OldValueEnd, DeletedName, Session],
    ),
    acl_checked_route(
        "/console/api/locks",
        &["path=/zookeeper/quota{top}"],
        &[QuotaName],
    ),
    aggregate_route("/console/api/overview"),
    acl_checked_route("/console/api/quotas", &[""], &[QuotaName]),
    acl_checked_route(
        "/console/api/search",
        &[
            "text=secret",
            "text=/secret",
            "text=/digest-acl/inner/secret-Name-digest",
            "text=secret&below=/zookeeper/quota",
            "text=secret&after=2:/e",
            "text=secret&before=2:/s",
        ],
        &[Name, QuotaName, TopName],
    ),
    acl_checked_route(
        "/console/api/session",
        &[
            "id={session}",
            "id={session}&owns_after=/e&watches_after=/e",
            "id={session}&owns_before=/s&watches_before=/s",
        ],
        &[Name, Session, TopName],
    ),
    http_get_route(
        "/console/api/events",
        &["session={session}"],
        DisclosureRule::MoreForSuperuser {
            client_port: &[Session],
            superuser: &[Name, Session, TopName],
        },
    ),
    acl_checked_route(
        "/console/api/sessions",
        &["", "after=0x1", "before="],
        &[Session],
    ),
    acl_checked_route(
        "/console/api/subtree",
        &["path=/zookeeper/quota{top}"],
        &[QuotaName],
    ),
    acl_checked_route("/console/api/znode", &["path={top}"], &[Value]),
    aggregate_route("/commands/"),
    aggregate_route("/commands/configuration"),
    aggregate_route("/commands/connection_stat_reset"),
    exempt_route("/commands/connections", &[Session]),
    aggregate_route("/commands/dirs"),
    exempt_route("/commands/dump", &[Name, Session, TopName]),
    aggregate_route("/commands/environment"),
    aggregate_route("/commands/get_trace_mask"),
    aggregate_route("/commands/hash"),
    aggregate_route("/commands/initial_configuration"),
    aggregate_route("/commands/is_read_only"),
    aggregate_route("/commands/last_snapshot"),
    aggregate_route("/commands/leader"),
    aggregate_route("/commands/monitor"),
    aggregate_route("/commands/observer_connection_stat_reset"),
    aggregate_route("/commands/observers"),
    http_post_route("/commands/restore", &[""]),
    aggregate_route("/commands/ruok"),
    aggregate_route("/commands/server_stats"),
    http_get_route(
        "/commands/set_trace_mask",
        &["traceMask=1"],
        DisclosureRule::Aggregate,
    ),
    http_post_route("/commands/shed_connections", &[r#"{"percentage": 0}"#]),
    http_get_route(
        "/commands/snapshot",
        &[""],
        DisclosureRule::Superuser(&[Value, Name, QuotaName, TopName]),
    ),
    aggregate_route("/commands/stat_reset"),
    aggregate_route("/commands/stats"),
    aggregate_route("/commands/system_properties"),
    aggregate_route("/commands/voting_view"),
    aggregate_route("/commands/watch_summary"),
    exempt_route("/commands/watches", &[Name, Session]),
    exempt_route("/commands/watches_by_path", &[Name, Session]),
    aggregate_route("/commands/zabstate"),
    four_letter_word_route(aggregate_route("conf")),
    four_letter_word_route(exempt_route("cons", &[Session])),
    four_letter_word_route(aggregate_route("crst")),
    four_letter_word_route(aggregate_route("dirs")),
    four_letter_word_route(exempt_route("dump", &[Name, Session, TopName])),
    four_letter_word_route(aggregate_route("envi")),
    four_letter_word_route(aggregate_route("gtmk")),
    four_letter_word_route(aggregate_route("hash")),
    four_letter_word_route(aggregate_route("isro")),
    four_letter_word_route(aggregate_route("mntr")),
    four_letter_word_route(aggregate_route("ruok")),
    four_letter_word_route(aggregate_route("srst")),
    four_letter_word_route(aggregate_route("srvr")),
    four_letter_word_route(aggregate_route("stat")),
    four_letter_word_route(http_get_route(
        "stmk",
        &["00000000"],
        DisclosureRule::Aggregate,
    )),
    four_letter_word_route(exempt_route("wchc", &[Name, Session])),
    four_letter_word_route(exempt_route("wchp", &[Name, Session])),
    four_letter_word_route(aggregate_route("wchs")),
];

impl RouteCase {
    pub(super) fn revealed_secret_classes(&self) -> &'static [SecretClass] {
        match self.rule {
            DisclosureRule::Aggregate | DisclosureRule::Token => &[],
            DisclosureRule::ClientPort(classes)
            | DisclosureRule::Exempt(classes)
            | DisclosureRule::Superuser(classes)
            | DisclosureRule::MoreForSuperuser {
                superuser: classes, ..
            } => classes,
        }
    }

    /// Sends this route's test requests as the given client, and returns all responses.
    pub(super) fn fetch_responses(
        &self,
        server: &RunningServer<'_>,
        caller: &Caller,
        secrets: &StoredSecrets,
    ) -> String {
        let route = self.route;
        let inputs = self
            .inputs
            .iter()
            .flat_map(|input| secrets.expand_pattern(input));
        let port = match self.site {
            EndpointKind::Admin => &server.admin,
            EndpointKind::Metrics => &server.metrics,
            EndpointKind::Control => {
                let command = format!(r#"{{"command": "{route}"{}}}"#, self.inputs.concat());
                let streams = caller.client_connections(server);
                let responses = streams.map(|stream| caller.send_cluster_command(stream, &command));
                let responses: String = responses.collect();
                if matches!(
                    self.rule,
                    DisclosureRule::Superuser(_) | DisclosureRule::Token
                ) {
                    let is_executed = [r#"{"Ok":"#, r#"{"Failed":"#]
                        .iter()
                        .any(|it| responses.contains(it));
                    let is_allowed = caller.name == SUPERUSER_CALLER.name
                        && !matches!(self.rule, DisclosureRule::Token);
                    assert_eq!(
                        is_executed, is_allowed,
                        "{route}, {}: {responses}",
                        caller.name
                    );
                }
                return responses;
            }
            EndpointKind::Word => {
                let word = format!("{route}{}", self.inputs.concat());
                let streams = caller.client_connections(server);
                return streams
                    .map(|stream| send_and_read_to_end(stream, word.as_bytes()))
                    .collect();
            }
        };
        let request = |input| {
            if self.is_post {
                (route.to_owned(), Some(input))
            } else {
                (format!("{route}?{input}"), None)
            }
        };
        caller.send_http_requests(server, port, &inputs.map(request).collect::<Vec<_>>())
    }
}

/// Panics if the server has a port or a route that the access control tests do not cover.
pub(super) fn assert_all_routes_are_covered(server: &RunningServer<'_>) {
    let known = [&server.secure, &server.admin, &server.metrics];
    // Members trust each other; the suites `tls` and `sasl` test who may be one.
    let known = known
        .into_iter()
        .chain(&server.plain)
        .chain(&server.members);
    let known: BTreeSet<_> = known.map(ReservedPort::number).collect();
    assert_eq!(listening_ports(server.server.pid()), known, "ports");

    let rows: BTreeSet<_> = ROUTE_CASES.iter().map(|row| row.route.to_owned()).collect();
    let routes = discover_routes(server);
    let unmatched: Vec<_> = routes.symmetric_difference(&rows).collect();
    assert!(
        unmatched.is_empty(),
        "routes and rows differ: {unmatched:?}"
    );
}

/// Discovers the server's routes from its 404 responses, which list the entries of its routing
/// tables.
fn discover_routes(server: &RunningServer<'_>) -> BTreeSet<String> {
    let (admin, metrics) = (&server.admin, &server.metrics);
    let mut routes = BTreeSet::new();
    for (port, prefix, unknown) in [
        (admin, "", "/none"),
        (admin, "/console/api/", "none"),
        (metrics, "", "/none"),
    ] {
        let body = SUPERUSER_CALLER.get(server, port, &format!("{prefix}{unknown}"));
        let (_, list) = body.split_once("Routes: ").expect("a list of routes");
        let names = list.trim_end_matches(['"', '}']).split_whitespace();
        routes.extend(names.map(|name| format!("{prefix}{}", name.trim_end_matches('*'))));
    }
    let commands = SUPERUSER_CALLER.get(server, admin, "/commands");
    routes.extend(extract_quoted_values(&commands, "href=\""));
    let help = oxkeeper_command(&["cluster", "-h"]).capture();
    let help = help.expect_utf8().stdout;
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = listed.map_while(|line| line.split_whitespace().next());
    routes.extend(names.filter(|name| *name != "help").map(str::to_owned));
    // Only `oxkeeper history` sends these commands.
    routes.extend(["session-clients", "path-users"].map(str::to_owned));
    // Only `oxkeeper doctor` sends this command.
    routes.insert("diagnostics".to_owned());
    // Only `oxkeeper backup` sends this command.
    routes.insert("backup".to_owned());
    // No request lists the four-letter words.
    let words = fs::read_to_string(
        cache::repository_root().join("crates/core/ox-config/src/four_letter_word.rs"),
    );
    let words = extract_quoted_values(&words.expect("the table of words"), " = b\"");
    // The other entry is telnet's interrupt sequence, which only closes the connection.
    routes.extend(words.into_iter().filter(|word| word.len() == 4));
    routes
}

fn extract_quoted_values(text: &str, opening: &str) -> Vec<String> {
    let parts = text.split(opening).skip(1);
    parts
        .filter_map(|part| Some(part.split_once('"')?.0.to_owned()))
        .collect()
}

fn listening_ports(pid: u32) -> BTreeSet<u16> {
    const TCP_LISTEN_STATE: &str = "0A";
    let files = fs::read_dir(format!("/proc/{pid}/fd")).expect("list the directory");
    let links = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    let sockets: BTreeSet<_> = links.map(|link| link.display().to_string()).collect();
    let table = |name| fs::read_to_string(format!("/proc/{pid}/net/{name}")).unwrap_or_default();
    let tables = ["tcp", "tcp6"].map(table).concat();
    let port = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, _, TCP_LISTEN_STATE, _, _, _, _, _, inode, ..]
            if sockets.contains(&format!("socket:[{inode}]")) =>
        {
            u16::from_str_radix(local.rsplit(':').next()?, 16).ok()
        }
        _ => None,
    };
    tables.lines().filter_map(port).collect()
}
