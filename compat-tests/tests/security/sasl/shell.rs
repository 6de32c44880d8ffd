//! Compares Oxkeeper's shell with zkCli over SASL, against both server implementations.

use std::path::Path;

use compat_tests::output::CommandOutput;
use compat_tests::shells::{assert_cli_output_matches_apache, result_lines, session_states};
use compat_tests::suite::{SkipReason, print_line};

use super::{both_implementations, sasl_server_setup, write_jaas_file};

pub(super) fn shell_matches_zkcli() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let bob = "username=\"bob\" password=\"bobsecret\"";
    let wrong = "username=\"bob\" password=\"wrong\"";
    let file = write_jaas_file(home.path(), &[("Client", bob), ("Wrong", wrong)]);
    let of_servers = write_jaas_file(&home.path().join("servers"), &[("Server", bob)]);
    for (dir, kind) in ["tested", "reference"]
        .into_iter()
        .zip(both_implementations())
    {
        let server = sasl_server_setup(kind, &home.path().join(dir)).start()?;
        let address = server.connect_string();
        let run = |file: &Path, property: (&str, &str), command: &[&str]| {
            let file = file.display().to_string();
            let properties = [
                ("java.security.auth.login.config", file.as_str()),
                // zkCli does not offer DIGEST-MD5 in FIPS mode.
                ("zookeeper.fips-mode", "false"),
                property,
            ];
            let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let args = [&["-server", &address], command].concat();
            assert_cli_output_matches_apache(home.path(), &properties, &args)
        };
        let check = |transcript: CommandOutput, states: &[&str], code: i32, line: &str| {
            assert_eq!(session_states(&transcript), states, "{transcript:?}");
            assert_eq!(transcript.code(), Some(code), "{transcript:?}");
            let mut lines = result_lines(&transcript)
                .into_iter()
                .chain([transcript.stderr.clone()]);
            assert!(lines.any(|found| found.contains(line)), "{transcript:?}");
        };
        let own = ("zookeeper.sasl.client", "true");
        let off = ("zookeeper.sasl.client", "false");
        let other = ("zookeeper.sasl.clientconfig", "Wrong");
        let credentials = &["whoami"];
        check(
            run(&file, own, credentials)?,
            &["SyncConnected", "SaslAuthenticated"],
            0,
            "sasl: bob",
        );
        check(run(&file, off, credentials)?, &["SyncConnected"], 0, "ip: ");
        let failed = run(&file, other, &["ls", "/"])?;
        check(
            failed,
            &["SyncConnected", "AuthFailed"],
            1,
            "AuthFailed for /",
        );
        let nobody = run(&of_servers, own, credentials)?;
        check(nobody, &["AuthFailed", "SyncConnected"], 0, "ip: ");
        print_line(format!("   both shells on {kind}: the same"));
    }
    Ok(())
}
