//! Fuzzes the `krb5.conf` parser and the validation of cross-realm tickets against it.
//!
//! The input is the file, optionally followed by a NUL and the ticket's transited realms.

use std::sync::Arc;

use ox_kerberos::testing::{self, SampleCredentials};
use ox_kerberos::{KerberosAcceptor, Krb5Profile, RealmConfig};

use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "krb5_conf",
    run: |bytes| _ = is_ticket_accepted(bytes),
    memory: (256 << 10, 1024),
    max_len: 4096,
    dictionary: &[
        b"\n[LibDefaults]\n",
        b"\n[realms]\n",
        b"\n[capaths]\n",
        b"\nclockskew = 0x",
        b"\ndns_lookup_kdc = no\n",
        b"\nkdc = [::1]:88\n",
        b"\nFAR.TEST = {\n",
        b"\nSAMPLE.TEST = HUB.TEST .\n",
        b"=\n{ ",
        b"\n}\n",
        b"\0TEST,HUB.",
    ],
    short_run_inputs: 1000,
};

const CLIENT_REALM: &str = "FAR.TEST";

/// Parses the input as a `krb5.conf` file and returns whether the sample ticket is accepted with
/// that configuration. Returns `false` if the file is invalid.
fn is_ticket_accepted(bytes: &[u8]) -> bool {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let transited = parts.next().unwrap_or_default();
    // Includes would read local files.
    if text.contains("include") {
        return false;
    }
    let mut profile = Krb5Profile::default();
    let parsed = profile.parse("krb5.conf".as_ref(), &text);
    let realms = match parsed.and_then(|()| RealmConfig::from_profile(&profile)) {
        Ok(realms) => Arc::new(realms),
        Err(error) => {
            assert!(error.to_string().starts_with("krb5.conf: line "), "{error}");
            return false;
        }
    };
    drop(realms.configured_kdcs(testing::SAMPLE_REALM));
    let acceptor = KerberosAcceptor {
        realms,
        ..testing::make_acceptor()
    };
    if let Err(error) = acceptor.accept_token(
        &SampleCredentials::for_foreign_realm(CLIENT_REALM, transited).build_initial_token(),
    ) {
        assert!(!error.to_string().contains('\n'), "{error}");
        return false;
    }
    // The first name is never abbreviated, so the file or the hierarchy must contain it.
    let transited = String::from_utf8_lossy(transited);
    let first = transited.split(',').next().unwrap_or_default();
    assert!(
        text.contains(first) || [CLIENT_REALM, "TEST"].contains(&first),
        "{first}"
    );
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{input_dir, read_inputs};

    #[test]
    fn corpus_reaches_accepted_ticket() {
        let corpus = read_inputs(&input_dir("corpus", &FUZZ_TARGET)).unwrap();
        assert!(!corpus.is_empty() && corpus.iter().all(|input| is_ticket_accepted(input)));
    }
}
