//! Fuzzes the JAAS parser.

use ox_sasl::jaas::JaasConfig;

use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "jaas",
    run,
    memory: (64 << 10, 256),
    max_len: 8192,
    dictionary: &[
        b"Server {",
        b"};",
        b"org.apache.zookeeper.server.auth.DigestLoginModule required",
        b"org.apache.kafka.common.security.plain.PlainLoginModule required",
        b"user_bob=\"bobsecret\"",
        b"username=\"bob\" password=\"bobsecret\"",
        b"${zookeeper.x}",
        b"${{x}}",
        b"\\377",
        b"/* */",
        b"// \n",
        b"'",
    ],
    short_run_inputs: 6000,
};

/// The value substituted for every system property that the input references.
const PROPERTY_VALUE: &str = "a value";

fn run(bytes: &[u8]) {
    let property = |name: &str| (!name.is_empty()).then(|| PROPERTY_VALUE.to_owned());
    match JaasConfig::parse(bytes, &property) {
        Ok(jaas) => {
            let names: Vec<&str> = jaas.section_names().collect();
            for name in names {
                let section = jaas.section(name).expect("the section was just listed");
                assert!(!section.modules.is_empty());
                drop(format!("{section:?} {:?}", section.defined_users()));
                section.client_credentials();
                section.unknown_modules().count();
                for module in &section.modules {
                    module.repeated_options();
                }
            }
        }
        Err(error) => {
            let lines = bytes
                .iter()
                .filter(|byte| matches!(byte, b'\n' | b'\r'))
                .count()
                + 1;
            assert!(0 < error.line && error.line <= lines, "{error}");
        }
    }
}
