//! Compares Oxkeeper's shell with zkCli over TLS, against both server implementations.

use std::fs;

use compat_tests::pki::StoreFormat;
use compat_tests::server::ServerKind;
use compat_tests::shells::{assert_cli_output_matches_apache, result_lines};
use compat_tests::suite::{SkipReason, print_line};

use super::tls_server::{
    FORMATTED_SUBJECT, SharedFixtures, setup_with_secure_port, shared_fixtures, start,
};

const NETTY_SOCKET_PROPERTY: (&str, &str) = (
    "zookeeper.clientCnxnSocket",
    "org.apache.zookeeper.ClientCnxnSocketNetty",
);

fn merge_properties(
    pairs: &[(&str, &str)],
    extra_properties: Vec<(String, String)>,
) -> Vec<(String, String)> {
    let pairs = pairs.iter();
    let pairs = pairs.map(|&(name, value)| (name.to_owned(), value.to_owned()));
    pairs.chain(extra_properties).collect()
}

pub(crate) fn shell_matches_zkcli() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures {
        authority,
        untrusted,
        ..
    } = shared_fixtures()?;
    let secure = [("zookeeper.client.secure", "true"), NETTY_SOCKET_PROPERTY];
    for (dir, kind) in [
        ("tested", ServerKind::under_test()),
        ("reference", ServerKind::reference()),
    ] {
        let (setup, claim) =
            setup_with_secure_port(&home.path().join(dir), authority, StoreFormat::Pkcs12);
        // A new JVM is slow at its first handshake.
        let setup = setup.with_property("zookeeper.nio.sessionlessCnxnTimeout", "60000");
        let secured = start((setup.with_kind(kind), claim))?;
        let server = format!("localhost:{}", secured.port);
        let run = |properties: &[(String, String)], args: &[&str]| {
            let args = [&["-server", &server], args].concat();
            assert_cli_output_matches_apache(home.path(), properties, &args)
        };
        for form in StoreFormat::ALL {
            let stores = merge_properties(
                &secure,
                authority.config_entries("zookeeper.ssl", "client", form),
            );
            let results = result_lines(&run(&stores, &["whoami"])?);
            let identity = format!("x509: {FORMATTED_SUBJECT}");
            assert!(results.contains(&identity), "{results:?}");
        }
        let stores = authority.config_entries("zookeeper.ssl", "client", StoreFormat::Pkcs12);
        let file = home.path().join("client.properties");
        let lines = merge_properties(&secure, stores.clone());
        let lines = lines
            .iter()
            .map(|(name, value)| format!("{name}={value}\n"));
        fs::write(&file, lines.collect::<String>()).expect("write the file");
        let file = file.display().to_string();
        let printed = run(&[], &["-client-configuration", &file, "ls", "/"])?;
        assert_eq!(printed.code(), Some(0), "{printed:?}");

        // A client that the server does not trust, and one without TLS, are refused.
        let foreign = untrusted.config_entries("zookeeper.ssl", "client", StoreFormat::Pkcs12);
        for (properties, reason) in [
            (merge_properties(&secure, foreign), "UnknownIssuer"),
            (merge_properties(&secure[1..], stores), ""),
        ] {
            let printed = run(&properties, &["ls", "/"])?;
            assert_eq!(printed.code(), Some(1), "{printed:?}");
            assert!(printed.stderr.contains(reason), "{printed:?}");
        }
        print_line(format!("   both shells on {kind}: the same"));
        secured.server.terminate();
    }
    Ok(())
}
