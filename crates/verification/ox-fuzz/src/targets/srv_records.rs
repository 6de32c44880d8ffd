//! Fuzzes DNS SRV responses for KDC discovery.

use ox_kerberos::testing::parse_kdcs_from_dns_response;

use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "srv_records",
    run,
    // The resolver reserves memory for as many records as the header announces, at most 65,535.
    memory: (8 << 20, 64),
    max_len: 1500,
    dictionary: &[
        b"\xc0\x0c",
        b"\0\x21\0\x01",
        b"\0\x05\0\x01",
        b"\0\0\x29",
        b"\x03kdc\0",
    ],
    short_run_inputs: 3000,
};

fn run(bytes: &[u8]) {
    for kdc in parse_kdcs_from_dns_response(bytes) {
        assert!(kdc.bytes().all(|byte| byte.is_ascii_graphic()), "{kdc:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{input_dir, read_inputs};

    #[test]
    fn corpus_contains_kdc_records() {
        let corpus = read_inputs(&input_dir("corpus", &FUZZ_TARGET)).unwrap();
        let mut kdcs = corpus
            .iter()
            .map(|response| parse_kdcs_from_dns_response(response));
        assert!(kdcs.any(|kdcs| kdcs == ["one.a.test:88", "two.a.test:750"]));
    }
}
