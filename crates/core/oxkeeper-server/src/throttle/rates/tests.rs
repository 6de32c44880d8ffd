use super::*;

const SECOND: i64 = MICROS_PER_SECOND;

fn rate(per_second: u32, target: &str) -> RequestRate {
    let scope = target.parse().unwrap();
    RequestRate { per_second, scope }
}

fn access(path: &str) -> Operation<'_> {
    Operation {
        path,
        is_delete: false,
    }
}

fn limit(per_second: u32, seconds: u64) -> TemporaryLimit {
    TemporaryLimit {
        per_second: per_second.try_into().unwrap(),
        duration_ms: seconds * 1000,
    }
}

#[test]
fn requests_beyond_burst_are_delayed_or_rejected() {
    let rules = RateRules::new(&[rate(10, "/app")]);
    let ask = |now| rules.try_admit(&[], &[access("/app/x")], now, SECOND / 2);
    let passed = Vec::from_iter((0..20).map_while(|_| ask(0)));
    // Admitted: one second of burst, the request due now, and half a second of delayed requests.
    assert_eq!(passed[..11], [0; 11]);
    assert_eq!(passed[11..], [1, 2, 3, 4, 5].map(|n| n * SECOND / 10));
    let report = &rules.report(0)[0];
    assert_eq!((report.delayed, report.refused), (5, 1));
    assert_eq!(ask(SECOND / 10), Some(SECOND / 2));
    assert_eq!(ask(10 * SECOND), Some(0));
}

#[test]
fn multi_is_admitted_at_once_and_charged_up_to_ten_seconds() {
    for (matching, next_wait) in [(30, 2 * SECOND), (5000, 9 * SECOND)] {
        let rules = RateRules::new(&[rate(10, "/app")]);
        let mut multi = vec![access("/app/x"); matching];
        multi.extend([access("/other"); 50]);
        assert_eq!(rules.try_admit(&[], &multi, 0, 0), Some(0));
        let next = rules.try_admit(&[], &multi[..1], 0, 60 * SECOND);
        assert_eq!(next, Some(next_wait));
    }
}

#[test]
fn rule_counts_only_matching_requests() {
    let count = |target, ids: &[(&str, &str)], operations: &[Operation<'_>]| {
        let ids = Vec::from_iter(ids.iter().map(|(scheme, id)| Id::new(*scheme, *id)));
        Rule::new(rate(1, target), None).count_matches(&ids, operations)
    };
    let app = access("/app");
    let delete = Operation {
        is_delete: true,
        ..app
    };
    assert_eq!(count("/app", &[], &[app, access("/app/x"), delete]), 2);
    assert_eq!(count("/", &[], &[app]), 1);
    assert_eq!(count("/app", &[], &[access("/apple")]), 0);
    assert_eq!(count("/app", &[("super", "")], &[app]), 0);
    assert_eq!(
        count("digest:bob", &[("digest", "bob:x")], &[app, delete]),
        1
    );
    assert_eq!(count("digest:bob", &[("digest", "bobby:x")], &[]), 0);
    assert_eq!(count("digest:bob", &[("sasl", "bob")], &[]), 0);
    for (range, address, expected) in [
        ("ip:10.0.0.0/24", "10.0.0.7", 1),
        ("ip:10.0.0.0/24", "10.0.1.7", 0),
        ("ip:10.0.0.7", "10.0.0.70", 0),
        ("ip:2001:db8::/32", "2001:db8:0:0:0:0:0:a", 1),
        ("ip:::1", "0:0:0:0:0:0:0:1", 1),
    ] {
        assert_eq!(count(range, &[("ip", address)], &[]), expected, "{range}");
    }
}

#[test]
fn temporary_rule_survives_a_reload_and_expires() {
    let rules = RateRules::new(&[rate(100, "/app")]);
    let set = |limit, now| rules.set_temporary("/app".parse().unwrap(), limit, now);
    let listed = |now| {
        let reports = rules.report(now).into_iter();
        Vec::from_iter(reports.map(|rule| (rule.per_second, rule.expires_in_ms)))
    };
    assert!(!set(Some(limit(5, 60)), 0).unwrap());
    assert!(set(Some(limit(1, 10)), 0).unwrap());
    assert_eq!(listed(SECOND), [(100, None), (1, Some(9000))]);
    rules.set_configured(&[]);
    assert_eq!(listed(SECOND), [(1, Some(9000))]);
    let multi = [access("/app"); 10];
    assert_eq!(rules.try_admit(&[], &multi, 9 * SECOND, 0), Some(0));
    assert_eq!(rules.try_admit(&[], &multi, 9 * SECOND, 0), None);
    assert_eq!(rules.try_admit(&[], &multi, 10 * SECOND, 0), Some(0));
    assert!(!set(None, 10 * SECOND).unwrap());
    assert!(rules.is_empty());
}

#[test]
fn number_of_temporary_rules_is_limited() {
    let rules = RateRules::default();
    let set = |n: usize| {
        let scope = format!("/{n}").parse().unwrap();
        rules.set_temporary(scope, Some(limit(1, u64::MAX / 1000)), 0)
    };
    assert!((0..MAX_TEMPORARY_RULES).all(|n| set(n).is_ok()));
    assert!(set(MAX_TEMPORARY_RULES).is_err());
    assert!(set(0).unwrap());
}
