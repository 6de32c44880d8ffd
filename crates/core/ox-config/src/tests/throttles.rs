//! Throttles (operations.md 8.2 to 8.4).

use super::*;

#[test]
fn throttling_is_disabled_by_default() {
    let start = minimal_fixture("connection_throttle_fill_time=5\nrequest_throttle_stall_time=7\n");
    assert_eq!(start.expect_config().throttles, ThrottleSettings::default());
    assert_warnings(&start, &[]);
}

#[test]
fn rate_limits_apply_to_user_or_subtree() {
    let start = minimal_fixture("requestRate.a=100 digest:bob\nrequestRate.b=5  /app\n");
    let user = RateScope::User {
        scheme: "digest".into(),
        name: "bob".into(),
    };
    let expected = [(100, user), (5, RateScope::Subtree("/app".into()))];
    let expected = expected.map(|(per_second, of)| RequestRate {
        per_second,
        scope: of,
    });
    assert_eq!(start.expect_config().throttles.rates, expected);
    assert_warnings(&start, &[]);
    for wrong in ["100", "x /app", "0 /app", "5 /app/", "5 bob", "/app 5"] {
        let (problems, _) = minimal_fixture(&format!("requestRate.a={wrong}\n")).expect_errors();
        assert!(
            problems[0].contains("is not a valid rate limit"),
            "{problems:?}"
        );
    }
}

#[test]
fn throttle_keys_set_their_fields() {
    let start = minimal_fixture(
        "connection_throttle_tokens=10\nconnection_throttle_fill_time=20\n\
         connection_throttle_fill_count=3\nconnection_throttle_freeze_time=0\n\
         connection_throttle_drop_increase=0.1\nconnection_throttle_drop_decrease=0.01\n\
         connection_throttle_decrease_ratio=0.5\nconnection_throttle_weight_enabled=true\n\
         connection_throttle_global_session_weight=4\n\
         connection_throttle_renew_session_weight=1\n\
         connection_throttle_local_session_weight=2\n\
         request_throttle_max_requests=30\nrequest_throttle_stall_time=40\n\
         request_throttle_drop_stale=false\nrequest_stale_connection_check=false\n\
         request_stale_latency_check=true\nthrottled_op_wait_time=50\n\
         largeRequestThreshold=60\nlargeRequestMaxBytes=70\n",
    );
    let expected = ThrottleSettings {
        connections: Some(ConnectionThrottleSettings {
            tokens: 40,
            fill_time_ms: 20,
            fill_count: 12,
            freeze_time_ms: Some(0),
            drop_increase: 0.1,
            drop_decrease: 0.01,
            decrease_ratio: 0.5,
            weights: SessionWeights {
                global: 4,
                renew: 2,
                local: 2,
            },
        }),
        requests: Some(RequestThrottleSettings {
            max_requests: 30,
            stall_time: Duration::from_millis(40),
            drop_stale: false,
            is_stale_without_connection: false,
            is_stale_after_timeout: true,
            max_wait: Some(Duration::from_millis(50)),
        }),
        large_requests: Some(LargeRequestSettings {
            threshold: 60,
            max_bytes: 70,
        }),
        rates: Vec::new(),
    };
    assert_eq!(start.expect_config().throttles, expected);
    assert_warnings(&start, &[]);
}

#[test]
fn inconsistent_throttle_settings_produce_warnings() {
    assert_warnings(
        &minimal_fixture(
            "connection_throttle_drop_increase=2\nthrottled_op_wait_time=5\n\
             largeRequestThreshold=60\nlargeRequestMaxBytes=60\n",
        ),
        &[
            "zoo.cfg:3: connection_throttle_drop_increase: \"2\" is not a number from 0 to \
             1; using 0.02",
            "zoo.cfg:4: throttled_op_wait_time: no effect without \
             request_throttle_max_requests, because requests are never throttled",
            "zoo.cfg:6: largeRequestMaxBytes: 60 does not exceed largeRequestThreshold, so \
             all large requests will be rejected",
        ],
    );
}

#[test]
fn invalid_limits_and_log_settings_are_errors() {
    for line in [
        "memoryLimitInMb=2g",
        "maxWatchesPerSession=-1",
        "logLevel=loud",
        "logFormat=xml",
    ] {
        let (errors, _) = minimal_fixture(line).expect_errors();
        let (key, value) = line.split_once('=').unwrap();
        assert!(
            errors[0].contains(key) && errors[0].contains(value),
            "{errors:?}"
        );
    }
}

#[test]
fn rate_limit_addresses_are_normalized() {
    for (address, identity) in [
        ("::1", "0:0:0:0:0:0:0:1"),
        ("[2001:0DB8::A]", "2001:db8:0:0:0:0:0:a"),
        ("fe80::1%eth0", "fe80:0:0:0:0:0:0:1"),
        ("::ffff:10.0.0.7", "10.0.0.7"),
        ("/10.0.0.7", "10.0.0.7"),
        ("10.0.0.0/8", "10.0.0.0/8"),
        ("2001:DB8::/32", "2001:db8:0:0:0:0:0:0/32"),
    ] {
        let start = minimal_fixture(&format!("requestRate.a=5 ip:{address}\n"));
        let expected = RateScope::Addresses(identity.into());
        assert_eq!(start.expect_config().throttles.rates[0].scope, expected);
        assert_warnings(&start, &[]);
    }
}

#[test]
fn only_rate_limits_that_cannot_match_get_a_warning() {
    for (scopes, count) in [
        (
            "ip:10.0.0.0/33 ip:2001:db8 ip:10.0.0.7:5 ip:[::1]:5 ip:zk1 ip: 10.0.0.7:5",
            1,
        ),
        ("user:bob world:anyone digest:* digest:bob:secret /app/*", 1),
        ("sasl:bob x509:CN=*.example.org super: / /a:b", 0),
        ("digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=", 0),
    ] {
        for scope in scopes.split(' ') {
            let warnings = minimal_fixture(&format!("requestRate.a=5 {scope}\n")).load_warnings();
            assert_eq!(warnings.len(), count, "{scope}: {warnings:?}");
            assert!(!warnings.concat().contains("secret"));
            assert_eq!(scope.parse::<RateScope>().is_ok(), count == 0, "{scope}");
        }
    }
}
