//! Tests how `serve` treats the JVM's option variables and the variables of other launchers.

use std::fs;
use std::process::Command;

const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// Checks a configuration with the given files and variables. Names in capitals are variables.
#[track_caller]
fn assert_check(inputs: &[(&str, &str)], code: i32, expected: &str) {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    let section = |name| format!("{name} {{ {DIGEST_MODULE} user_a=\"b\"; }};\n");
    write(
        "broker.jaas",
        &(section("KafkaServer") + &section("Client")),
    );
    write("server.jaas", &section("Server"));
    write("copy.jaas", &section("Server"));
    write(
        "quorum.jaas",
        &(section("Server") + &section("QuorumServer")),
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command.args(["serve", "--check-config", "zoo.cfg"]);
    let mut config = "dataDir=./data\nclientPort=2181\n".to_owned();
    for (name, text) in inputs {
        let text = text.replace("JAAS", "-Djava.security.auth.login.config");
        match *name {
            "zoo.cfg" => config += &text,
            _ if name.to_uppercase() == *name => _ = command.env(name, text),
            _ => write(name, &text),
        }
    }
    write("zoo.cfg", &config);
    let output = command.current_dir(&dir).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains(expected), "{inputs:?}\n{text}");
    assert_eq!(output.status.code(), Some(code), "{inputs:?}\n{text}");
}

#[test]
fn restriction_that_is_not_in_effect_prevents_startup() {
    let required = "-Dzookeeper.sessionRequireClientSASLAuth=true";
    let provider = format!("-Dzookeeper.authProvider.1={SASL_PROVIDER}");
    for inputs in [
        &[("KAFKA_OPTS", required)][..],
        &[(
            "EXTRA_ARGS",
            "-name zookeeper -Dzookeeper.allowSaslFailedClients=false",
        )],
        &[("JAVA_OPTS", &provider)],
        &[
            ("KAFKA_OPTS", "JAAS=invalid.jaas"),
            ("invalid.jaas", "A { b };\nServer {"),
        ],
        &[
            ("KAFKA_OPTS", "-Dzookeeper.ssl.clientAuth=need"),
            ("JVMFLAGS", "-Dzookeeper.ssl.clientAuth=none"),
        ],
        &[("KAFKA_OPTS", "JAAS=server.jaas")],
        &[
            ("KAFKA_OPTS", "JAAS=quorum.jaas"),
            ("JVMFLAGS", "JAAS=server.jaas"),
        ],
        &[
            ("KAFKA_OPTS", required),
            ("JVMFLAGS", &required.replace("true", "false")),
        ],
    ] {
        assert_check(
            inputs,
            2,
            &format!("error: {}: these properties", inputs[0].0),
        );
    }
}

#[test]
fn other_values_of_a_launcher_variable_at_most_warn() {
    let broker = "JAAS=broker.jaas -Dzookeeper.sasl.client=true -Dzookeeper.client.secure=true \
                  -Dzookeeper.ssl.keyStore.location=/a -Dzookeeper.ssl.trustStore.location=/b \
                  -Dzookeeper.sasl.clientconfig=Client -Djava.security.krb5.conf=/c @unreadable";
    let provider = format!("-Dzookeeper.authProvider.1={SASL_PROVIDER}");
    let in_file = format!("authProvider.sasl={SASL_PROVIDER}\nallowSaslFailedClients=false");
    for inputs in [
        &[("KAFKA_OPTS", broker)][..],
        &[("KAFKA_OPTS", "JAAS=missing.jaas -Dzookeeper.skipACL=yes")],
        &[(
            "KAFKA_OPTS",
            "-Dzookeeper.sessionRequireClientSASLAuth=false",
        )],
        &[("KAFKA_OPTS", "-Dzookeeper.admin.forceHttps=true")],
        &[
            ("KAFKA_OPTS", "JAAS=server.jaas"),
            ("JVMFLAGS", "JAAS=copy.jaas"),
        ],
    ] {
        assert_check(inputs, 0, "warning: KAFKA_OPTS: no effect: -D");
    }
    let in_effect = format!("-Xmx1g {provider} -Dzookeeper.allowSaslFailedClients=false");
    let inputs = [("KAFKA_OPTS", &*in_effect), ("zoo.cfg", &in_file)];
    assert_check(&inputs, 0, "0 errors");
}

#[test]
fn option_variables_have_the_precedence_of_a_jvm() {
    let names = [
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "SERVER_JVMFLAGS",
        "JVMFLAGS",
        "_JAVA_OPTIONS",
    ];
    let inputs = names.map(|name| (name, r"-Dzookeeper.maxCnxns=CORP\admin"));
    for (index, name) in names.iter().enumerate() {
        let expected = format!(r#"warning: {name}: maxCnxns: "CORP\admin""#);
        assert_check(&inputs[..=index], 0, &expected);
    }
}

#[test]
fn unreadable_jvm_options_prevent_startup() {
    assert_check(&[("JAVA_TOOL_OPTIONS", "-Da=it's")], 2, "unmatched quote");
    assert_check(&[("JVMFLAGS", "@./missing")], 2, "missing: cannot read");
    assert_check(
        &[("JVMFLAGS", "-Da=b @secret")],
        2,
        "error: JVMFLAGS: cannot read",
    );
    assert_check(
        &[("java.env", "true; JVMFLAGS=@relative")],
        2,
        "Cannot check",
    );
    let secure = ("options", "-Dzookeeper.allowSaslFailedClients=false");
    for java_env in [
        "ulimit -n 9\nJVMFLAGS=\"-Xmx1g @$ZOOCFGDIR/options\"",
        "if true; then JVMFLAGS=-XX:VMOptionsFile=$ZOOCFGDIR/options; fi",
        "export _JAVA_OPTIONS=-Dzookeeper.allowSaslFailedClients=$UNSET",
    ] {
        assert_check(&[("java.env", java_env), secure], 2, "is not in effect");
    }
}

#[test]
fn option_variable_in_java_env_applies_only_if_it_is_exported() {
    let assignment = "JAVA_TOOL_OPTIONS=-Dzookeeper.skipACL=yes";
    assert_check(&[("java.env", assignment)], 0, "0 warnings");
    let exported = format!("export {assignment}");
    assert_check(&[("java.env", &exported)], 0, "ACL checks are disabled");
}

#[test]
fn launcher_variable_in_java_env_is_checked() {
    let java_env = "export JAVA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true";
    assert_check(&[("java.env", java_env)], 2, "error: JAVA_OPTS: these");
}

#[test]
fn java_env_does_not_hide_the_settings_of_another_launcher() {
    let inherited = ("JAVA_TOOL_OPTIONS", "-Dzookeeper.skipACL=yes");
    let java_env = ("java.env", "export JAVA_TOOL_OPTIONS=-Xmx1g");
    assert_check(&[inherited, java_env], 0, "ACL checks are disabled");
    let inputs = [
        ("JVMFLAGS", "-Dzookeeper.snapCount=500"),
        ("OXKEEPER_ENV_LOADED_FOR", "/"),
        ("java.env", ". $UNSET/secure.sh"),
    ];
    assert_check(&inputs, 2, "Cannot check");
}

#[test]
fn quotes_around_a_security_property_cause_a_warning() {
    let flag = "-Dzookeeper.skipACL=\"yes\"";
    let java_env = format!("JVMFLAGS='{flag}'");
    for input in [("JVMFLAGS", flag), ("java.env", &java_env)] {
        assert_check(&[input], 0, "the quotes around the value were removed");
    }
}
