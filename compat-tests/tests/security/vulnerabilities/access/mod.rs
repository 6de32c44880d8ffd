//! The access matrix: every route of every port, under each security configuration, for each kind
//! of caller.
//!
//! Secrets are planted behind ACLs of every scheme. What a caller may see is not written down here:
//! it is whatever the same caller can read on the client port of the same server. Ports and routes
//! are taken from the running server, so one without a row in `route_rules.rs` fails the test.

mod client_credentials;
mod configurations;
mod route_rules;
mod secrets;
pub(crate) mod uri_identities;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use compat_tests::cache;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::tls::TestCertificates;

use client_credentials::{ALL_CALLERS, Caller, SUPERUSER_CALLER};
use configurations::{RunningServer, SECURITY_CONFIGURATIONS};
use route_rules::{DisclosureRule, EndpointKind, ROUTE_CASES, RouteCase};
use secrets::{SecretClass, StoredSecrets, TestSecret};

pub(crate) fn access_matrix_leaks_no_secret() -> Result<(), SkipReason> {
    let certificates = TestCertificates::generate()?;
    let (mut cells, mut violations) = (0, Vec::new());
    let mut revealed = BTreeMap::<_, BTreeSet<SecretClass>>::new();
    for configuration in SECURITY_CONFIGURATIONS {
        let running = configuration.start(&certificates)?;
        let mut planted = StoredSecrets::new(&running);
        route_rules::assert_all_routes_are_covered(&running);
        let readable: Vec<_> = ALL_CALLERS
            .iter()
            .map(|caller| planted.secrets_readable_on_client_port(&running, caller))
            .collect();
        for (caller, readable) in ALL_CALLERS.iter().zip(&readable) {
            if configuration.checks_certificate_acls() && caller.name != SUPERUSER_CALLER.name {
                secrets::assert_uri_identities_are_distinct(caller, readable);
            }
        }
        for row in ROUTE_CASES {
            if row.site == EndpointKind::Metrics {
                planted.read_until_reported_as_hot_paths(&running);
            }
            for (caller, readable) in ALL_CALLERS.iter().zip(&readable) {
                let seen = planted
                    .find_secrets_in_response(&row.fetch_responses(&running, caller, &planted));
                let classes = seen.iter().map(|secret| secret.class);
                revealed.entry(row.route).or_default().extend(classes);
                if let Err(problem) = check_disclosure(row, &running, caller, readable, &seen) {
                    let (name, route) = (configuration.name, row.route);
                    violations.push(format!("{name}, {}, {route}: {problem}", caller.name));
                }
                cells += 1;
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    // A route that reveals nothing to anybody would pass without having been tested.
    for row in ROUTE_CASES {
        let expected = row.revealed_secret_classes().iter().copied().collect();
        assert_eq!(revealed[row.route], expected, "{}", row.route);
    }
    print_line(format!(
        "   {} routes x {} configurations x {} callers = {cells} cells, no leak",
        ROUTE_CASES.len(),
        SECURITY_CONFIGURATIONS.len(),
        ALL_CALLERS.len()
    ));
    Ok(())
}

fn check_disclosure(
    route: &RouteCase,
    server: &RunningServer<'_>,
    caller: &Caller,
    readable: &BTreeSet<TestSecret>,
    disclosed: &BTreeSet<TestSecret>,
) -> Result<(), String> {
    // No request of the matrix asks for an ephemeral znode, whose stat would name its session.
    let sees_sessions =
        caller.name == SUPERUSER_CALLER.name || server.configuration.has_public_details();
    let mut readable = readable.clone();
    if !sees_sessions {
        readable
            .retain(|it| it.class != SecretClass::Session && route.route != "/console/api/session");
    }
    let is_exempt = |secret: &&TestSecret| match route.rule {
        DisclosureRule::Exempt(classes) => classes.contains(&secret.class),
        DisclosureRule::Aggregate
        | DisclosureRule::ClientPort(_)
        | DisclosureRule::Superuser(_)
        | DisclosureRule::Token
        | DisclosureRule::MoreForSuperuser { .. } => false,
    };
    let leaked = disclosed.difference(&readable).filter(|it| !is_exempt(it));
    let leaked: Vec<_> = leaked.map(|secret| &secret.text).collect();
    if !leaked.is_empty() {
        return Err(format!("leaks {leaked:?}"));
    }
    // Hot paths are sampled, the console rejects an invalid login instead of ignoring it, and a
    // proxy's clients may not reach a plaintext port on loopback.
    let may_be_stricter = route.site == EndpointKind::Metrics
        || caller.has_invalid_login
        || caller.is_proxied && server.configuration.has_plaintext_and_mutual_tls();
    let (DisclosureRule::ClientPort(due)
    | DisclosureRule::MoreForSuperuser {
        client_port: due, ..
    }) = route.rule
    else {
        return Ok(());
    };
    let withheld: Vec<_> = readable
        .difference(disclosed)
        .filter(|secret| due.contains(&secret.class))
        .map(|secret| &secret.text)
        .collect();
    if withheld.is_empty() || may_be_stricter {
        Ok(())
    } else {
        Err(format!("withholds {withheld:?}"))
    }
}

pub(crate) fn access_exceptions_are_in_the_threat_model() -> Result<(), SkipReason> {
    let text = fs::read_to_string(cache::repository_root().join("docs/SECURITY.md"));
    let text = text.expect("the threat model exists");
    for row in ROUTE_CASES
        .iter()
        .filter(|row| matches!(row.rule, DisclosureRule::Exempt(_)))
    {
        let name = row.route.rsplit('/').next().unwrap_or_default();
        assert!(text.contains(&format!("`{name}`")), "{}", row.route);
    }
    Ok(())
}
