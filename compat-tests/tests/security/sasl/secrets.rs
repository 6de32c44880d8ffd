//! Tests that passwords never appear in responses, or in logs at any level.

use std::process::Stdio;

use compat_tests::output::Capture as _;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, JuteReader, JuteWriter, op};
use ox_sasl::{DigestInitiator, SaslService};
use ox_secret::Secret;

use super::{DIGEST_LOGIN_MODULE, SASL_PROVIDER_SETTING};

const CANARY_SECRET: &str = "canary-4711";

const FOUR_LETTER_WORDS: &[&str] = &[
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "mntr", "ruok", "srvr",
    "stat", "wchc", "wchp", "wchs",
];

pub(super) fn cve_2026_24308_passwords_are_not_disclosed() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let file = home.path().join("jaas.conf");
    let text = format!(
        "Server {{\n {DIGEST_LOGIN_MODULE} required\n user_bob=\"{CANARY_SECRET}\" user_super=\"{CANARY_SECRET}-old\" \
         user_bob=\"{CANARY_SECRET}\";\n}};\n"
    );
    std::fs::write(&file, &text).expect("write the file");
    let server = ServerSetup::new(ServerKind::under_test(), &home.path().join("server"))
        .with_property(
            "java.security.auth.login.config",
            &file.display().to_string(),
        )
        .with_property(
            "zookeeper.SASLAuthenticationProvider.superPassword",
            &format!("{CANARY_SECRET}-super"),
        )
        .with_config(SASL_PROVIDER_SETTING.0, SASL_PROVIDER_SETTING.1)
        .with_env_var("RUST_LOG", "trace")
        .start()?;
    for (user, password) in [
        ("bob", CANARY_SECRET.to_owned()),
        ("bob", format!("{CANARY_SECRET}-wrong")),
        ("super", format!("{CANARY_SECRET}-super")),
        ("eve", CANARY_SECRET.to_owned()),
    ] {
        let mut client = Client::connect(server.address());
        let reply =
            client.call_expecting_success(op::SASL, &JuteWriter::new().write_buffer(Some(b"")));
        let challenge = JuteReader(&reply.body)
            .read_buffer()
            .expect("a token")
            .to_vec();
        let initiator =
            DigestInitiator::new(SaslService::CLIENT_AUTH, user.into(), Secret::new(password));
        let (response, _) = initiator
            .respond_to_challenge(&challenge, [5; 30])
            .expect("a challenge");
        client.send(op::SASL, &JuteWriter::new().write_buffer(Some(&response)));
        client.receive_reply().expect("receive a reply");
    }
    let mut reported = String::new();
    for word in FOUR_LETTER_WORDS {
        reported += &server
            .four_letter_word(word)
            .expect("send the four-letter word");
    }
    for reason in [
        "wrong password for user 'bob'",
        "User 'eve' not found",
        "authenticationID=super",
    ] {
        server.wait_for_log(reason);
    }
    let log = server.read_log();
    reported += &log;
    server.terminate();
    // For a JAAS file that cannot be parsed, the server prints the position and nothing of the
    // content.
    let config = home.path().join("server/zoo.cfg");
    for corrupted in [
        text.replace("user_super=", "user_super "),
        text.replace("=\"canary-4711-old", "=1canary-4711-old"),
        text.replace("\"canary-4711-old\"", "'canary-4711-old'"),
        text.replace("canary-4711-old", "${canary-4711-old}"),
        text.replace("};", ""),
    ] {
        std::fs::write(&file, &corrupted).expect("write the file");
        let output = oxkeeper_command(&[
            "serve",
            &format!("-Djava.security.auth.login.config={}", file.display()),
        ])
        .arg(&config)
        .stdin(Stdio::null())
        .capture();
        assert_eq!(output.code(), Some(1), "{corrupted}");
        let transcript = output.text();
        let place = format!("{}:", file.display());
        assert!(transcript.contains(&place), "{corrupted}\n{transcript}");
        reported += &transcript;
    }
    assert!(!reported.contains("canary"), "{reported}");
    Ok(())
}
