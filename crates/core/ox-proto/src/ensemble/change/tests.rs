use super::*;

const DEFAULT_RULES: ReconfigRules = ReconfigRules {
    standalone_enabled: true,
    multi_address: false,
};
const STANDALONE_DISABLED_RULES: ReconfigRules = ReconfigRules {
    standalone_enabled: false,
    ..DEFAULT_RULES
};

fn three_member_config() -> EnsembleConfig {
    let text = "server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=c:1:2:observer;3\nversion=9";
    EnsembleConfig::parse(text).unwrap()
}

fn build_reconfig_request(joining: &str, leaving: &str, members: Option<&str>) -> ReconfigRequest {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    ReconfigRequest {
        joining_servers: some(joining),
        leaving_servers: some(leaving),
        new_members: members.map(str::to_owned),
        current_config_id: -1,
    }
}

#[track_caller]
fn assert_incremental_reconfig(
    joining: &str,
    leaving: &str,
    rules: ReconfigRules,
    expected: Result<&str, i32>,
) {
    check_request(
        &build_reconfig_request(joining, leaving, None),
        rules,
        expected,
    );
}

#[track_caller]
fn assert_bulk_reconfig(members: &str, rules: ReconfigRules, expected: Result<&str, i32>) {
    check_request(
        &build_reconfig_request("", "", Some(members)),
        rules,
        expected,
    );
}

#[track_caller]
fn check_request(request: &ReconfigRequest, rules: ReconfigRules, expected: Result<&str, i32>) {
    let changed = three_member_config().apply_reconfig(request, rules);
    let ids = changed
        .map(|config| {
            assert_eq!(config.version, 9);
            let members = config.members.iter();
            let texts = members.map(|(id, member)| {
                if member.role == MemberRole::Participant {
                    id.0.to_string()
                } else {
                    format!("({})", id.0)
                }
            });
            texts.collect::<Vec<_>>().join(" ")
        })
        .map_err(|error| error.error_code().code());
    assert_eq!(ids, expected.map(str::to_owned));
}

/// Checks that a host name cannot contain a line break, because that would inject an unvalidated
/// line into every member's configuration.
#[test]
fn host_cannot_inject_configuration_lines() {
    for line in [
        "server.4=d:1:2:observer;x\nbogus:5",
        "server.4=d\nweight.9:1:2;3",
        "server.4=d:1:2;x\u{12}:5",
    ] {
        assert_incremental_reconfig(line, "", DEFAULT_RULES, Err(-8));
        assert_bulk_reconfig(
            &format!("server.1=a:1:2;3,server.2=b:1:2;3,{line}"),
            DEFAULT_RULES,
            Err(-8),
        );
    }
}

#[test]
fn leaving_servers_are_applied_before_joining_servers() {
    assert_incremental_reconfig("server.4=d:1:2;3", "2", DEFAULT_RULES, Ok("1 (3) 4"));
    assert_incremental_reconfig(" 4 = d:1:2;3 , ", " 3,,1 ,77", DEFAULT_RULES, Ok("2 4"));
    assert_incremental_reconfig("server.3=c:1:2;3", "", DEFAULT_RULES, Ok("1 2 3"));
    assert_incremental_reconfig(
        "server.2=b:1:2:observer;3",
        "",
        STANDALONE_DISABLED_RULES,
        Ok("1 (2) (3)"),
    );
    assert_incremental_reconfig("", "", DEFAULT_RULES, Ok("1 2 (3)"));
    assert_incremental_reconfig("server.2=z:1:2;3", "2", DEFAULT_RULES, Ok("1 2 (3)"));
    // Apache ZooKeeper uses the text after the last dot as the ID.
    assert_incremental_reconfig("5=e:1:2;3", "", DEFAULT_RULES, Ok("1 2 (3) 5"));
}

#[test]
fn malformed_requests_fail_with_apache_error_codes() {
    assert_incremental_reconfig("server.4=d:1:2", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1:2;3=5", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1:1;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1:x;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1:70000;3", "", DEFAULT_RULES, Err(-5));
    assert_incremental_reconfig("server.4=d:1:2;-3", "", DEFAULT_RULES, Err(-5));
    assert_incremental_reconfig("server.x=d:1:2;3", "", DEFAULT_RULES, Err(-5));
    assert_incremental_reconfig("", "two", DEFAULT_RULES, Err(-5));
    assert_incremental_reconfig("server.4=d:1:2|e:1:2;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.-4=d:1:2;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d\\\\:1:2;3", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=d:1:2:king;3", "", DEFAULT_RULES, Err(-8));
}

#[test]
fn duplicate_address_is_rejected_unless_local() {
    assert_incremental_reconfig("server.4=A:1:9;8", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("server.4=a:9:3;8", "", DEFAULT_RULES, Ok("1 2 (3) 4"));
    assert_incremental_reconfig("server.4=d:9:7;a:2", "", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig(
        "server.4=d:1:2;3,server.5=D:2:9;7",
        "",
        DEFAULT_RULES,
        Err(-8),
    );
    assert_incremental_reconfig(
        "server.4=d:1:2;3,server.4=e:1:2;3,server.5=d:1:2;3",
        "",
        DEFAULT_RULES,
        Ok("1 2 (3) 4 5"),
    );
    assert_incremental_reconfig("server.4=a:1:2;3", "1", DEFAULT_RULES, Ok("2 (3) 4"));
    let twice = "server.4=127.0.0.1:1:2;3,server.5=127.0.0.1:1:2;3,server.6=::1:1:2;3";
    assert_incremental_reconfig(twice, "", DEFAULT_RULES, Err(-8));
    let twice = "server.4=127.0.0.1:1:2;3,server.5=127.0.0.1:1:2;3";
    assert_incremental_reconfig(twice, "", DEFAULT_RULES, Ok("1 2 (3) 4 5"));
}

#[test]
fn minimum_number_of_voters_is_enforced() {
    assert_incremental_reconfig("", "2", DEFAULT_RULES, Err(-8));
    assert_incremental_reconfig("", "2", STANDALONE_DISABLED_RULES, Ok("1 (3)"));
    assert_incremental_reconfig("", "1,2", STANDALONE_DISABLED_RULES, Err(-8));
}

#[test]
fn bulk_reconfig_replaces_all_members() {
    assert_bulk_reconfig("server.7=g:1:2;3,server.8=h:1:2", DEFAULT_RULES, Ok("7 8"));
    assert_bulk_reconfig(
        "server.7=g:1:2\nserver.8=h:1:2:observer",
        STANDALONE_DISABLED_RULES,
        Ok("7 (8)"),
    );
    assert_bulk_reconfig(
        "server.7=g:1:2\nserver.8=h:1:2:observer",
        DEFAULT_RULES,
        Err(-5),
    );
    assert_bulk_reconfig("server.8=h:1:2:observer", DEFAULT_RULES, Err(-5));
    assert_bulk_reconfig("", DEFAULT_RULES, Err(-8));
    assert_bulk_reconfig("", STANDALONE_DISABLED_RULES, Err(-5));
    assert_bulk_reconfig("server.7=g:1:2", DEFAULT_RULES, Err(-8));
    assert_bulk_reconfig("server.7=g:1:2,tickTime=4", DEFAULT_RULES, Err(-8));
    assert_bulk_reconfig("server.x=g:1:2,server.8=h:1:2", DEFAULT_RULES, Err(-5));
    assert_bulk_reconfig("server.7=\\u12", DEFAULT_RULES, Err(-5));
    assert_bulk_reconfig("server.7=g:1", DEFAULT_RULES, Err(-8));
    let version = "server.7=g:1:2\nserver.8=h:1:2\nversion=";
    assert_bulk_reconfig(&format!("{version}77"), DEFAULT_RULES, Ok("7 8"));
    assert_bulk_reconfig(&format!("{version}x"), DEFAULT_RULES, Err(-5));
}

#[test]
fn groups_require_bulk_reconfig() {
    let grouped = "server.1=a:1:2,server.2=b:1:2,group.1=1:2,weight.2=3";
    assert_bulk_reconfig(grouped, DEFAULT_RULES, Ok("1 2"));
    assert_bulk_reconfig(
        "server.1=a:1:2,server.2=b:1:2,group.1=1",
        DEFAULT_RULES,
        Err(-8),
    );
    assert_bulk_reconfig(
        "server.1=a:1:2,server.2=b:1:2,group.1=1:2:7",
        DEFAULT_RULES,
        Err(-8),
    );
    assert_bulk_reconfig(
        "server.1=a:1:2,server.2=b:1:2,group.1=1:2,weight.1=-1",
        DEFAULT_RULES,
        Err(-8),
    );
    let config = three_member_config()
        .apply_reconfig(
            &build_reconfig_request("", "", Some(grouped)),
            DEFAULT_RULES,
        )
        .unwrap();
    let more = config.apply_reconfig(
        &build_reconfig_request("server.4=d:1:2;3", "", None),
        DEFAULT_RULES,
    );
    assert_eq!(more.unwrap_err().error_code(), ErrorCode::BadArguments);
    let none = build_reconfig_request("", "", Some("server.1=a:1:2,server.2=b:1:2"));
    assert!(
        config
            .apply_reconfig(&none, DEFAULT_RULES)
            .unwrap()
            .groups
            .is_empty()
    );
}

#[test]
fn configuration_too_large_for_a_vote_is_rejected() {
    let line = |id: i64| format!("server.{id}={}:1:2:observer;3", "o".repeat(64));
    let many: Vec<String> = (1000..4200).map(line).collect();
    let two = "server.1=a:1:2,server.2=b:1:2";
    assert_bulk_reconfig(&format!("{two},{}", many.join(",")), DEFAULT_RULES, Err(-8));
    // The largest possible request must also be processed quickly.
    let line = |id: i64| format!("server.{id}=host{id}:1:2:observer;3");
    let many: Vec<String> = (10..25_000).map(line).collect();
    assert_incremental_reconfig(&many.join(","), "", DEFAULT_RULES, Err(-8));
}
