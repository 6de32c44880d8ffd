//! Fuzzes certificate chain and CRL validation.

use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "certificates",
    run: ox_tls::fuzz_certificates,
    memory: (256 << 10, 256),
    max_len: 8192,
    dictionary: &[
        // The OIDs of name constraints, policies, policy mappings and the scope of a CRL.
        b"\x06\x03\x55\x1d\x1e",
        b"\x06\x03\x55\x1d\x20",
        b"\x06\x03\x55\x1d\x21",
        b"\x06\x03\x55\x1d\x1c",
        b"\x01\x01\xff",
        b"*.",
        b"://",
        b"-----BEGIN X509 CRL-----\n",
        b"\n-----END X509 CRL-----\n",
    ],
    short_run_inputs: 1000,
};
