//! SASL settings, the JAAS file and password redaction (operations.md 1.8 and 7.3 to 7.6).

use ox_sasl::{DigestInitiator, SaslError, SaslReply, SaslService, ServerExchange};
use ox_secret::Secret;

use super::*;

/// A keytab with one AES-128 key for the principal `z@A`.
pub(super) const TEST_KEYTAB: &str =
    "\x05\x02\0\0\0\x25\0\x01\0\x01A\0\x01z\0\0\0\x01\0\0\0\0\x01\0\x11\0\x10sixteen letters.";

const DIGEST_LOGIN_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
const SASL_PROVIDER_LINE: &str =
    "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";

/// Returns a fixture with the extra configuration lines in `extra_lines` and the JAAS file `jaas`.
/// The placeholder `M` in the JAAS file is replaced by the class name of the digest login module.
fn jaas_fixture(extra_lines: &str, jaas: &str) -> ConfigFixture {
    let jaas = jaas.replace("M ", &format!("{DIGEST_LOGIN_MODULE} "));
    let start = minimal_fixture(extra_lines).add_file("jaas.conf", &jaas);
    let flag = format!(
        "java.security.auth.login.config={}/jaas.conf",
        start.dir.path().display()
    );
    start.with_flags(&[&flag])
}

fn member_fixture(extra_lines: &str, jaas: &str) -> ConfigFixture {
    jaas_fixture(
        &format!(
            "initLimit=5\nsyncLimit=2\nserver.1=h:1:2\nserver.2=i:1:2\nserver.3=j:1:2\n{extra_lines}"
        ),
        jaas,
    )
    .add_file("myid", "1")
}

/// Returns whether `user` can authenticate with `password`.
fn can_authenticate(
    acceptor: &ox_sasl::SaslAcceptor,
    service: SaslService,
    user: &str,
    password: &str,
) -> bool {
    let mut exchange = ServerExchange::default();
    let Ok(SaslReply::Challenge(challenge)) = exchange.evaluate_token(acceptor, b"", || [1; 30])
    else {
        panic!("no challenge");
    };
    let initiator = DigestInitiator::new(service, user.to_owned(), Secret::new(password));
    let (response, _) = initiator.respond_to_challenge(&challenge, [2; 30]).unwrap();
    match exchange.evaluate_token(acceptor, &response, || [1; 30]) {
        Ok(_) => true,
        Err(SaslError::WrongPassword(_) | SaslError::UnknownUser(_)) => false,
        Err(other) => panic!("{other}"),
    }
}

#[track_caller]
fn assert_client_login(fixture: &ConfigFixture, user: &str, password: &str, expected: bool) {
    let clients = fixture.expect_config().sasl.clients.unwrap();
    assert_eq!(
        can_authenticate(&clients, SaslService::CLIENT_AUTH, user, password),
        expected
    );
}

#[test]
fn jaas_section_defines_client_users() {
    let jaas = "Server { M required user_bob=\"b\" user_super=\"s\"; };\n\
                Other { M required user_eve=\"e\"; };";
    let open = jaas_fixture("", jaas);
    assert_client_login(&open, "bob", "b", true);
    assert_client_login(&open, "bob", "s", false);
    assert_client_login(&open, "eve", "e", false);
    assert!(!open.expect_config().sasl.scheme);
    let other = jaas_fixture("sasl.serverconfig=Other\n", jaas);
    assert_client_login(&other, "eve", "e", true);
    assert_client_login(&other, "bob", "b", false);
    let property = jaas_fixture("SASLAuthenticationProvider.superPassword=new\n", jaas);
    assert_client_login(&property, "super", "new", true);
    assert_client_login(&property, "super", "s", false);
    assert_client_login(&property, "bob", "b", true);
}

#[test]
fn users_can_be_defined_in_kafka_login_module() {
    let kafka = jaas_fixture(
        "",
        "Server { org.apache.kafka.common.security.plain.PlainLoginModule required\n\
         username=op password=one user_ann=two;\n\
         org.apache.kafka.common.security.scram.ScramLoginModule required; };",
    );
    assert_warnings(&kafka, &[]);
    assert_client_login(&kafka, "ann", "two", true);
    assert_client_login(&kafka, "ann", "one", false);
    assert_client_login(&kafka, "op", "one", false);
}

#[test]
fn ineffective_security_settings_suggest_alternative() {
    let sasl = "sessionRequireClientSASLAuth=true";
    for (setting, works) in [
        ("requireClientAuthScheme=sasl", sasl),
        ("zookeeper.requireClientAuthScheme=SASL", sasl),
        ("requireClientAuthScheme=digest", "enforce.auth.schemes"),
        ("zookeeper.sasl.client=true", sasl),
        ("zookeeper.set.acl=true", "setAcl"),
        ("client.secure=true", "secureClientPort"),
    ] {
        for start in [
            minimal_fixture(setting),
            minimal_fixture("").with_flags(&[setting]),
        ] {
            let warnings = start.load_warnings();
            assert_eq!(warnings.len(), 1, "{warnings:?}");
            assert!(warnings[0].contains(": no effect"), "{warnings:?}");
            assert!(warnings[0].contains(works), "{warnings:?}");
        }
    }
    assert_warnings(
        &minimal_fixture("allowSaslFailedClients=false"),
        &[
            "zoo.cfg:3: allowSaslFailedClients: clients that do not attempt SASL are still accepted; \
           to reject them, set sessionRequireClientSASLAuth=true",
        ],
    );
    let required = format!("{SASL_PROVIDER_LINE}{sasl}\nallowSaslFailedClients=false");
    assert_warnings(
        &jaas_fixture(&required, "Server { M required user_bob=b; };"),
        &[],
    );
}

#[test]
fn optional_sasl_keys_set_their_fields() {
    let more = format!(
        "{SASL_PROVIDER_LINE}superUser=bob\nsuperUser.2=ann\nallowSaslFailedClients=true\n"
    );
    let sasl = jaas_fixture(&more, "Server { M required user_bob=b; };")
        .expect_config()
        .sasl;
    assert!(sasl.scheme && sasl.allow_failed_clients);
    assert_eq!(sasl.super_users, ["bob", "ann"]);
    assert_eq!(
        minimal_fixture("").expect_config().sasl,
        SaslSettings::default()
    );
    let flags = minimal_fixture("").with_flags(&[
        "zookeeper.superUser=ann",
        "zookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ]);
    let sasl = flags.expect_config().sasl;
    assert!(sasl.scheme && sasl.clients.is_none());
    assert_eq!(sasl.super_users, ["ann"]);
    assert_warnings(
        &flags,
        &["command line: superUser: no effect: no client can authenticate with SASL"],
    );
}

#[test]
fn any_sasl_user_acl_setting_produces_warning() {
    let jaas = "Server { M required user_bob=b; };";
    let any = jaas_fixture(
        &format!("{SASL_PROVIDER_LINE}letAnySaslUserDoX=reader\n"),
        jaas,
    );
    assert_eq!(any.expect_config().sasl.any_user.as_deref(), Some("reader"));
    assert_warnings(
        &any,
        &[
            "zoo.cfg:4: letAnySaslUserDoX: every SASL-authenticated client gets the ACL \
             permissions of reader",
        ],
    );
    assert_warnings(
        &minimal_fixture("letAnySaslUserDoX=reader"),
        &["zoo.cfg:3: letAnySaslUserDoX: no effect: the sasl scheme is not enabled"],
    );
}

#[test]
fn sasl_can_be_required() {
    let jaas = "Server { M required user_bob=b; };";
    let required = |more: &str| {
        jaas_fixture(more, jaas)
            .expect_config()
            .auth
            .required_schemes
    };
    let both = format!("{SASL_PROVIDER_LINE}sessionRequireClientSASLAuth=true\n");
    assert_eq!(required(&both), ["sasl"]);
    let list = format!(
        "{SASL_PROVIDER_LINE}enforce.auth.enabled=true\nenforce.auth.schemes=sasl,digest\n"
    );
    assert_eq!(required(&list), ["sasl", "digest"]);
    let everything = format!("{both}enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    assert_eq!(required(&everything), ["sasl"]);
    assert_warnings(
        &jaas_fixture(&everything, jaas),
        &["zoo.cfg:6: enforce.auth.schemes: no effect with \
             sessionRequireClientSASLAuth=true, which always requires the sasl scheme"],
    );
    assert_errors(
        &jaas_fixture("sessionRequireClientSASLAuth=true\n", jaas),
        &[
            "zoo.cfg:3: sessionRequireClientSASLAuth: Authentication scheme sasl is not available. \
             (allowed: with authProvider.sasl=org.apache.zookeeper.server.auth.\
             SASLAuthenticationProvider)",
        ],
    );
    assert_warnings(
        &minimal_fixture(&both),
        &[
            "zoo.cfg:4: sessionRequireClientSASLAuth: no client can authenticate with SASL \
             without -Djava.security.auth.login.config=<file>",
        ],
    );
}

#[test]
fn jaas_errors_are_reported_with_location() {
    let refused = |jaas: &str, code: u8, lines: &[&str]| {
        let (found, exit) = jaas_fixture("", jaas).expect_errors();
        let found: Vec<_> = found
            .iter()
            .map(|line| line.replace(DIGEST_LOGIN_MODULE, "M"))
            .collect();
        assert_eq!(found, lines);
        assert_eq!(exit, code);
    };
    refused(
        "Server { M required\n user_bob=canary user_eve; };",
        1,
        &[
            "jaas.conf:2: No JAAS configuration section named 'Server' was found in 'jaas.conf'. \
           expected =, found ;",
        ],
    );
    refused(
        "Server {\n com.sun.security.auth.module.Krb5LoginModule required\n useKeyTab=true; };",
        2,
        &["jaas.conf:2: Server: a keytab needs principal=\"<name>/<host>@<REALM>\""],
    );
    refused(
        "Server {\n M required user_bob=b;\n com.example.Login optional; };",
        2,
        &[
            "jaas.conf:3: Server: unsupported login module com.example.Login (allowed: M, \
             com.sun.security.auth.module.Krb5LoginModule, \
             org.apache.kafka.common.security.plain.PlainLoginModule)",
        ],
    );
    refused(
        "Server { M required \"user_bob@REALM\"=b; };",
        2,
        &[
            "jaas.conf:1: Server: user_bob@REALM: a name containing @ is a Kerberos \
             principal and cannot have a password (allowed: names without @)",
        ],
    );
    let fixture = minimal_fixture("");
    let path = fixture.dir.path().join("missing").display().to_string();
    let missing = fixture.with_flags(&[&format!("java.security.auth.login.config={path}")]);
    let (found, code) = missing.expect_errors();
    assert_eq!(code, 1);
    assert!(
        found[0].starts_with(
            "command line: java.security.auth.login.config: No JAAS configuration section named \
             'Server' was found in 'missing'. No such file"
        ),
        "{found:?}"
    );
}

#[test]
fn ineffective_sasl_settings_produce_warnings() {
    let no_section = jaas_fixture("", "Client { M required username=bob password=b; };");
    assert_eq!(no_section.expect_config().sasl.clients, None);
    let warning = no_section.load_warnings().remove(0);
    assert!(
        warning.contains("no section Server in jaas.conf: no client can authenticate with SASL"),
        "{warning}"
    );
    assert_warnings(
        &minimal_fixture("sasl.serverconfig=Other\n"),
        &["zoo.cfg:3: sasl.serverconfig: no effect without \
             -Djava.security.auth.login.config=<file>"],
    );
    assert_warnings(
        &jaas_fixture(
            "SASLAuthenticationProvider.superPassword=canary\n",
            "Server { M required user_bob=b user_bob=c; };",
        ),
        &[
            "jaas.conf:1: Server: user_bob is set more than once; using the last value",
            "zoo.cfg:3: SASLAuthenticationProvider.superPassword: no effect without a user_super in \
             the section Server",
        ],
    );
    assert_warnings(
        &jaas_fixture("", "Server { M required username=bob; };"),
        &[
            "jaas.conf:1: Server: the section has no user_<name>=<password> options, so \
         authentication will always fail",
        ],
    );
}

#[test]
fn jaas_path_accepts_urls_and_expands_properties() {
    let jaas = "Server { M required user_bob=\"${zookeeper.word}${x}\"; };";
    for (prefix, home) in [
        ("", "{dir}"),
        ("=", "{dir}"),
        ("file:", "{dir}"),
        ("file://", "{dir}"),
        ("", "${home}"),
    ] {
        let start = jaas_fixture("word=from-file-\n", jaas);
        let directory = start.dir.path().display().to_string();
        let flag = format!("java.security.auth.login.config={prefix}{home}/jaas.conf");
        let flag = flag.replace("{dir}", &directory);
        let start = start.with_flags(&[&flag, &format!("home={directory}"), "x=x"]);
        assert_client_login(&start, "bob", "from-file-x", true);
    }
}

const QUORUM_JAAS_SECTIONS: &str = "QuorumServer { M required user_test=\"p\"; };\n\
                    QuorumLearner { M required username=test password=\"p\"; };";

#[test]
fn quorum_sasl_can_be_enabled_in_stages() {
    let quorum = |more: &str| {
        member_fixture(more, QUORUM_JAAS_SECTIONS)
            .expect_config()
            .sasl
            .quorum
    };
    assert_eq!(quorum(""), None);
    let enabled = quorum("quorum.auth.enableSasl=true\n").unwrap();
    assert!(!enabled.required && enabled.initiator.is_none());
    assert!(can_authenticate(
        &enabled.acceptor,
        SaslService::QUORUM_AUTH,
        "test",
        "p"
    ));
    let dials = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n";
    let learner = quorum(dials).unwrap();
    assert!(!learner.required && learner.initiator.is_some());
    let all = format!("{dials}quorum.auth.serverRequireSasl=true\n");
    assert!(quorum(&all).unwrap().required);
    let contexts = "quorum.auth.server.saslLoginContext=S\nquorum.auth.learner.saslLoginContext=L\n\
                    quorum.auth.kerberos.servicePrincipal=zk/_HOST\n";
    let jaas = QUORUM_JAAS_SECTIONS
        .replace("QuorumServer", "S")
        .replace("QuorumLearner", "L");
    let named = member_fixture(&format!("{all}{contexts}"), &jaas).expect_config();
    assert!(named.sasl.quorum.is_some() && named.sasl.clients.is_none());
    // Quorum authentication does not apply to a standalone server.
    assert_eq!(
        jaas_fixture(&all, QUORUM_JAAS_SECTIONS)
            .expect_config()
            .sasl
            .quorum,
        None
    );
}

#[test]
fn inconsistent_quorum_sasl_settings_are_rejected() {
    let refused = |more: &str, key: &str, needed: &str| {
        let (found, code) = member_fixture(more, QUORUM_JAAS_SECTIONS).expect_errors();
        let expected = format!("{key}: {needed} is disabled, so cannot enable {key}");
        assert!(found[0].contains(&expected), "{found:?}");
        assert_eq!((found.len(), code), (1, 2));
    };
    let [enable, server, learner] = [
        "quorum.auth.enableSasl",
        "quorum.auth.serverRequireSasl",
        "quorum.auth.learnerRequireSasl",
    ];
    refused(&format!("{learner}=true\n"), learner, enable);
    refused(&format!("{enable}=true\n{server}=true\n"), server, learner);
    let on = format!("{enable}=true\n{learner}=true\n");
    let (found, code) =
        member_fixture(&on, "QuorumServer { M required user_test=p; };").expect_errors();
    assert!(
        found[0].contains(
            "quorum.auth.enableSasl: SASL-authentication failed because the specified JAAS \
             configuration section 'QuorumLearner' could not be found."
        ),
        "{found:?}"
    );
    assert_eq!(code, 1);
    let nameless = QUORUM_JAAS_SECTIONS.replace("username=test ", "");
    let (found, _) = member_fixture(&on, &nameless).expect_errors();
    assert!(found[0].contains("has no credentials"), "{found:?}");
}

#[test]
fn passwords_never_appear_in_output() {
    let canary = "canary-7";
    let jaas = format!(
        "Server {{ M required user_bob=\"{canary}\"; }};\n{}",
        QUORUM_JAAS_SECTIONS.replace("\"p\"", &format!("\"{canary}\""))
    );
    let all = format!(
        "{SASL_PROVIDER_LINE}SASLAuthenticationProvider.superPassword={canary}\n\
         quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n"
    );
    let config = member_fixture(&all, &jaas).expect_config();
    let mut printed = format!("{config:?} {:?}", config.warnings);
    // Deleting any one character must not produce an error that reveals a password.
    for at in 0..jaas.len() {
        if !jaas.is_char_boundary(at) || !jaas.is_char_boundary(at + 1) {
            continue;
        }
        let damaged = format!("{}{}", &jaas[..at], &jaas[at + 1..]);
        match jaas_fixture(&all, &damaged).load() {
            Ok(config) => printed += &format!("{:?}", config.warnings),
            Err(errors) => printed += &format!("{errors} {:?}", errors.warnings),
        }
    }
    assert!(!printed.contains("canary"), "{printed}");
}

#[test]
fn misspelled_login_context_is_accepted_if_section_matches() {
    for (side, section) in [("server", "QuorumServer"), ("learner", "QuorumLearner")] {
        let with = |value| minimal_fixture(&format!("quorum.auth.{side}.loginContext={value}"));
        let real = format!("the correct key is quorum.auth.{side}.saslLoginContext");
        assert!(with(section).load_warnings()[0].contains(&real));
        assert!(with("Other").expect_errors().0[0].contains(&real));
    }
}

#[test]
fn unquoted_keytab_path_is_reported() {
    let start = jaas_fixture("", "Server { M required\nkeyTab=/zk.keytab\na=b; };");
    let warnings = start
        .format_messages(&start.load().unwrap_err().warnings)
        .concat();
    assert!(
        warnings.contains("jaas.conf:2: a path needs quotes"),
        "{warnings}"
    );
}

#[test]
fn mismatched_default_realm_produces_warning() {
    let jaas = "Server { com.sun.security.auth.module.Krb5LoginModule required \
                useKeyTab=true keyTab=\"{dir}/keytab\" principal=\"z@A\"; };";
    for (realm, is_named) in [("A", false), ("a", true), ("A # ours", true)] {
        let start = jaas_fixture("kerberos.removeRealmFromPrincipal=true", jaas)
            .add_file("keytab", TEST_KEYTAB)
            .add_file(
                "krb5.conf",
                &format!("[libdefaults]\ndefault_realm = {realm}"),
            );
        let flag = format!(
            "-Djava.security.krb5.conf={}/krb5.conf",
            start.dir.path().display()
        );
        let warnings = start.with_jvm_flags(&flag, "").load_warnings().concat();
        assert_eq!(
            warnings.contains("principals of A keep"),
            is_named,
            "{warnings}"
        );
    }
}
