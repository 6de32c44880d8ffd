//! The kinds of certificate that `verdicts` presents, and where each must be accepted.

use super::openssl::{CA_EXTENSIONS, CertificateSpec, LOOPBACK_SAN};

/// Whether a certificate is accepted in each of three roles: from a client, from a member on an
/// incoming connection, and from a member on an outgoing connection.
pub(crate) type AcceptanceByRole = [bool; 3];

const ACCEPTED_IN_ALL_ROLES: AcceptanceByRole = [true; 3];
const REJECTED_IN_ALL_ROLES: AcceptanceByRole = [false; 3];
const ACCEPTED_FOR_CLIENTS_ONLY: AcceptanceByRole = [true, false, false];
const ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY: AcceptanceByRole = [true, true, false];
const ACCEPTED_FOR_OUTBOUND_CONNECTIONS_ONLY: AcceptanceByRole = [false, false, true];
const ACCEPTED_EXCEPT_FOR_INBOUND_PEERS: AcceptanceByRole = [true, false, true];

/// The certificates that the peer sends in addition to its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SentChain {
    Intermediates,
    Reversed,
    WithAnchor,
    Nothing,
}

pub(crate) struct CertificateCase {
    pub(crate) name: &'static str,
    /// The certificate chain, ordered from the topmost issuer to the peer's certificate.
    pub(crate) chain: Vec<CertificateSpec>,
    /// The trust status of the first certificate in the chain. `None` means that the shared root CA
    /// signed it. Otherwise it is self-signed, and the value is true if it is in the trust store.
    pub(crate) trusted: Option<bool>,
    /// A reissued version of the first certificate in the chain. It replaces the original once the
    /// original has signed the next certificate. The boolean is true if both versions have the same
    /// key.
    pub(crate) reissued: Option<(CertificateSpec, bool)>,
    pub(crate) sent: SentChain,
    pub(crate) ours: AcceptanceByRole,
    /// The connection types on which Apache ZooKeeper accepts the certificate. Differences from
    /// Oxkeeper's behaviour (`ours`) are listed in docs/reference/differences.md.
    pub(crate) apache: AcceptanceByRole,
}

fn certificate_case<const N: usize>(
    name: &'static str,
    acceptance: AcceptanceByRole,
    chain: [CertificateSpec; N],
) -> CertificateCase {
    CertificateCase {
        name,
        chain: chain.into(),
        trusted: None,
        reissued: None,
        sent: SentChain::Intermediates,
        ours: acceptance,
        apache: acceptance,
    }
}

impl CertificateCase {
    fn with_self_signed_root(self, is_trusted: bool) -> Self {
        let trusted = Some(is_trusted);
        Self { trusted, ..self }
    }

    fn with_reissued_root(self, spec: CertificateSpec, same_key: bool) -> Self {
        let reissued = Some((spec, same_key));
        Self { reissued, ..self }
    }

    fn with_sent_chain(self, sent: SentChain) -> Self {
        Self { sent, ..self }
    }

    fn with_apache_acceptance(self, apache: AcceptanceByRole) -> Self {
        Self { apache, ..self }
    }
}

fn leaf_spec(extra_extensions: &str) -> CertificateSpec {
    CertificateSpec::new(&format!("{LOOPBACK_SAN}\n{extra_extensions}"))
}

fn leaf_with_alt_name(alt_name: &str) -> CertificateSpec {
    CertificateSpec::new(&format!("{LOOPBACK_SAN},{alt_name}"))
}

fn ca_spec(extra_extensions: &str) -> CertificateSpec {
    CertificateSpec::new(&format!("{CA_EXTENSIONS}\n{extra_extensions}"))
}

fn name_constrained_ca(constraints: &str) -> CertificateSpec {
    ca_spec(&format!("nameConstraints=critical,{constraints}"))
}

pub(crate) fn all_cases() -> Vec<CertificateCase> {
    [
        key_usage_cases(),
        chain_cases(),
        name_constraint_cases(),
        policy_cases(),
        algorithm_cases(),
        trust_anchor_cases(),
        host_name_cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[rustfmt::skip]
fn key_usage_cases() -> Vec<CertificateCase> {
    vec![
        certificate_case("ordinary", ACCEPTED_IN_ALL_ROLES, [leaf_spec("")]),
        certificate_case("leaf with CA:TRUE", ACCEPTED_IN_ALL_ROLES, [leaf_spec("basicConstraints=CA:TRUE")]),
        certificate_case("digitalSignature", ACCEPTED_IN_ALL_ROLES, [leaf_spec("keyUsage=critical,digitalSignature")]),
        certificate_case("keyEncipherment only", REJECTED_IN_ALL_ROLES, [leaf_spec("keyUsage=critical,keyEncipherment").with_key(RSA_2048_KEY_ARGS)]),
        certificate_case("nonRepudiation only", REJECTED_IN_ALL_ROLES, [leaf_spec("keyUsage=nonRepudiation")]),
        certificate_case("clientAuth only", ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY, [leaf_spec("extendedKeyUsage=clientAuth")]),
        certificate_case("serverAuth only", ACCEPTED_FOR_OUTBOUND_CONNECTIONS_ONLY, [leaf_spec("extendedKeyUsage=serverAuth")]),
        certificate_case("both usages, critical", ACCEPTED_IN_ALL_ROLES, [leaf_spec("extendedKeyUsage=critical,serverAuth,clientAuth")]),
        certificate_case("anyExtendedKeyUsage", ACCEPTED_IN_ALL_ROLES, [leaf_spec("extendedKeyUsage=anyExtendedKeyUsage")]),
        certificate_case("codeSigning only", REJECTED_IN_ALL_ROLES, [leaf_spec("extendedKeyUsage=codeSigning")]),
        certificate_case("server gated cryptography", ACCEPTED_FOR_OUTBOUND_CONNECTIONS_ONLY, [leaf_spec("extendedKeyUsage=msSGC")]),
        certificate_case("nsCertType=server", ACCEPTED_FOR_OUTBOUND_CONNECTIONS_ONLY, [leaf_spec("nsCertType=server")]),
        certificate_case("nsCertType=client", ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY, [leaf_spec("nsCertType=client")]),
        certificate_case("unknown extension", ACCEPTED_IN_ALL_ROLES, [leaf_spec("1.2.3.4=ASN1:NULL")]),
        certificate_case("unknown critical extension", REJECTED_IN_ALL_ROLES, [leaf_spec("1.2.3.4=critical,ASN1:NULL")]),
        certificate_case("malformed critical key usage", REJECTED_IN_ALL_ROLES, [leaf_spec("2.5.29.15=critical,ASN1:NULL")]),
        certificate_case("malformed non-critical extended key usage", REJECTED_IN_ALL_ROLES, [leaf_spec("2.5.29.37=ASN1:NULL")]).with_apache_acceptance(ACCEPTED_IN_ALL_ROLES),
        certificate_case("expired", REJECTED_IN_ALL_ROLES, [leaf_spec("").with_validity("20200101", "20210101")]),
        certificate_case("not yet valid", REJECTED_IN_ALL_ROLES, [leaf_spec("").with_validity("20900101", "20910101")]),
    ]
}

#[rustfmt::skip]
fn chain_cases() -> Vec<CertificateCase> {
    let no_more = || CertificateSpec::new("basicConstraints=critical,CA:TRUE,pathlen:0");
    vec![
        certificate_case("intermediate", ACCEPTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")]),
        certificate_case("intermediate not sent", REJECTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")]).with_sent_chain(SentChain::Nothing),
        certificate_case("intermediates out of order", ACCEPTED_IN_ALL_ROLES, [ca_spec(""), ca_spec(""), leaf_spec("")]).with_sent_chain(SentChain::Reversed),
        certificate_case("root sent too", ACCEPTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")]).with_sent_chain(SentChain::WithAnchor),
        certificate_case("intermediate with another key", REJECTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")]).with_reissued_root(ca_spec(""), false),
        certificate_case("intermediate with another string type", ACCEPTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")])
            .with_reissued_root(ca_spec("").with_validity("20200101", "20900101"), true),
        certificate_case("expired intermediate", REJECTED_IN_ALL_ROLES, [ca_spec("").with_validity("20200101", "20210101"), leaf_spec("")]),
        certificate_case("intermediate with CA:FALSE", REJECTED_IN_ALL_ROLES, [CertificateSpec::new("basicConstraints=CA:FALSE"), leaf_spec("")]),
        certificate_case("intermediate without basic constraints", REJECTED_IN_ALL_ROLES, [CertificateSpec::new("keyUsage=keyCertSign"), leaf_spec("")]),
        certificate_case("intermediate without keyCertSign", REJECTED_IN_ALL_ROLES, [CertificateSpec::new("basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"), leaf_spec("")]),
        certificate_case("intermediate without key usage", ACCEPTED_IN_ALL_ROLES, [CertificateSpec::new("basicConstraints=CA:TRUE"), leaf_spec("")]),
        certificate_case("intermediate with serverAuth only", ACCEPTED_IN_ALL_ROLES, [ca_spec("extendedKeyUsage=serverAuth"), leaf_spec("")]),
        certificate_case("intermediate with anyExtendedKeyUsage", ACCEPTED_IN_ALL_ROLES, [ca_spec("extendedKeyUsage=anyExtendedKeyUsage"), leaf_spec("")]),
        certificate_case("intermediate with unknown critical extension", REJECTED_IN_ALL_ROLES, [ca_spec("1.2.3.4=critical,ASN1:NULL"), leaf_spec("")]),
        certificate_case("path length kept", ACCEPTED_IN_ALL_ROLES, [no_more(), leaf_spec("")]),
        certificate_case("path length exceeded", REJECTED_IN_ALL_ROLES, [no_more(), ca_spec(""), leaf_spec("")]),
        certificate_case("version 1", ACCEPTED_FOR_CLIENTS_ONLY, [CertificateSpec::new("")]),
        certificate_case("version 1 below an intermediate", ACCEPTED_FOR_CLIENTS_ONLY, [ca_spec(""), CertificateSpec::new("")]),
        certificate_case("version 1 intermediate", REJECTED_IN_ALL_ROLES, [CertificateSpec::new(""), leaf_spec("")]),
    ]
}

#[rustfmt::skip]
fn name_constraint_cases() -> Vec<CertificateCase> {
    let dns = || name_constrained_ca("permitted;DNS:localhost,permitted;DNS:example.com");
    let by_address = |subject| CertificateSpec::new("subjectAltName=IP:127.0.0.1").with_subject(subject);
    let directory = || name_constrained_ca("permitted;dirName:d\n[d]\nO=Example");
    let email = || name_constrained_ca("permitted;email:example.com");
    vec![
        certificate_case("permitted DNS name", ACCEPTED_IN_ALL_ROLES, [dns(), leaf_with_alt_name("DNS:a.example.com")]),
        certificate_case("DNS name not permitted", REJECTED_IN_ALL_ROLES, [dns(), leaf_with_alt_name("DNS:badexample.com")]),
        certificate_case("DNS name not permitted, two levels down", REJECTED_IN_ALL_ROLES, [dns(), ca_spec("").with_subject("/O=Below"), leaf_with_alt_name("DNS:other.org")]),
        certificate_case("excluded DNS name", REJECTED_IN_ALL_ROLES, [name_constrained_ca("excluded;DNS:example.com"), leaf_with_alt_name("DNS:a.EXAMPLE.com")]),
        certificate_case("wildcard that covers an excluded name", REJECTED_IN_ALL_ROLES, [name_constrained_ca("excluded;DNS:a.example.com"), leaf_with_alt_name("DNS:*.example.com")]).with_apache_acceptance(ACCEPTED_IN_ALL_ROLES),
        certificate_case("permitted common name", ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY, [dns(), by_address("/CN=zk1.example.com")]),
        certificate_case("common name not permitted", REJECTED_IN_ALL_ROLES, [dns(), by_address("/CN=zk1.other.org")]),
        certificate_case("wildcard common name not permitted", REJECTED_IN_ALL_ROLES, [dns(), by_address("/CN=*.other.org")]).with_apache_acceptance(ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY),
        certificate_case("permitted address", ACCEPTED_IN_ALL_ROLES, [name_constrained_ca("permitted;IP:127.0.0.0/255.0.0.0"), leaf_spec("")]),
        certificate_case("address not permitted", REJECTED_IN_ALL_ROLES, [name_constrained_ca("permitted;IP:10.0.0.0/255.0.0.0"), leaf_spec("")]),
        certificate_case("permitted directory name", ACCEPTED_IN_ALL_ROLES, [directory(), leaf_spec("").with_subject("/O=EXAMPLE/CN=a")]),
        certificate_case("directory name not permitted", REJECTED_IN_ALL_ROLES, [directory(), leaf_spec("").with_subject("/O=Other/CN=a")]),
        certificate_case("permitted URI", ACCEPTED_IN_ALL_ROLES, [name_constrained_ca("permitted;URI:example.com"), leaf_with_alt_name("URI:spiffe://example.com/a")]),
        certificate_case("URI not permitted", REJECTED_IN_ALL_ROLES, [name_constrained_ca("permitted;URI:example.com"), leaf_with_alt_name("URI:spiffe://a.example.com/a")]),
        certificate_case("permitted email address", ACCEPTED_IN_ALL_ROLES, [email(), leaf_with_alt_name("email:a@example.com")]),
        certificate_case("email address not permitted", REJECTED_IN_ALL_ROLES, [email(), leaf_with_alt_name("email:a@other.org")]),
        certificate_case("email address in the subject not permitted", REJECTED_IN_ALL_ROLES, [email(), CertificateSpec::new("").with_subject("/CN=a/emailAddress=a@other.org")]),
    ]
}

#[rustfmt::skip]
fn policy_cases() -> Vec<CertificateCase> {
    let requires = |more: &str| ca_spec(&format!("certificatePolicies=1.2.3.4\npolicyConstraints=critical,requireExplicitPolicy:0{more}"));
    let policy = |id: &str| leaf_spec(&format!("certificatePolicies={id}"));
    let maps = "\npolicyMappings=critical,1.2.3.4:1.2.3.5";
    vec![
        certificate_case("critical policy", ACCEPTED_IN_ALL_ROLES, [policy("critical,1.2.3.4")]),
        certificate_case("critical policy with a qualifier", REJECTED_IN_ALL_ROLES, [policy("critical,@p\n[p]\npolicyIdentifier=1.2.3.4\nCPS.1=http://ca.invalid/")]),
        certificate_case("required policy", ACCEPTED_IN_ALL_ROLES, [requires(""), policy("1.2.3.4")]),
        certificate_case("required policy missing", REJECTED_IN_ALL_ROLES, [requires(""), leaf_spec("")]),
        certificate_case("another policy than the required one", REJECTED_IN_ALL_ROLES, [requires(""), policy("1.2.3.5")]),
        certificate_case("anyPolicy", ACCEPTED_IN_ALL_ROLES, [requires(""), policy("2.5.29.32.0")]),
        certificate_case("anyPolicy inhibited", REJECTED_IN_ALL_ROLES, [requires("\ninhibitAnyPolicy=critical,0"), policy("2.5.29.32.0")]),
        certificate_case("mapped policy", ACCEPTED_IN_ALL_ROLES, [requires(maps), policy("1.2.3.5")]),
        certificate_case("policy that was mapped away", REJECTED_IN_ALL_ROLES, [requires(maps), policy("1.2.3.4")]),
        certificate_case("mapping inhibited", REJECTED_IN_ALL_ROLES, [requires(",inhibitPolicyMapping:0"), requires(maps), policy("1.2.3.5")]),
    ]
}

const RSA_2048_KEY_ARGS: &str = "RSA -pkeyopt rsa_keygen_bits:2048";

#[rustfmt::skip]
fn algorithm_cases() -> Vec<CertificateCase> {
    let by_rsa = |options| [ca_spec("").with_key(RSA_2048_KEY_ARGS), leaf_spec("").with_signing_options(options)];
    let short = "RSA -pkeyopt rsa_keygen_bits:768";
    vec![
        certificate_case("RSA", ACCEPTED_IN_ALL_ROLES, [ca_spec("").with_key(RSA_2048_KEY_ARGS), leaf_spec("").with_key(RSA_2048_KEY_ARGS)]),
        certificate_case("RSA of 1024 bits", ACCEPTED_IN_ALL_ROLES, [leaf_spec("").with_key("RSA -pkeyopt rsa_keygen_bits:1024")]),
        certificate_case("RSA of 768 bits", REJECTED_IN_ALL_ROLES, [leaf_spec("").with_key(short)]),
        certificate_case("intermediate with RSA of 768 bits", REJECTED_IN_ALL_ROLES, [ca_spec("").with_key(short), leaf_spec("")]),
        certificate_case("P-384", ACCEPTED_IN_ALL_ROLES, [ca_spec("").with_key("EC -pkeyopt ec_paramgen_curve:P-384"), leaf_spec("").with_signing_options("-sha384")]),
        certificate_case("Ed25519", ACCEPTED_IN_ALL_ROLES, [ca_spec("").with_key("ED25519"), leaf_spec("").with_key("ED25519")]),
        certificate_case("Ed448", REJECTED_IN_ALL_ROLES, [ca_spec("").with_key("ED448"), leaf_spec("")]).with_apache_acceptance(ACCEPTED_IN_ALL_ROLES),
        certificate_case("SHA-1", ACCEPTED_IN_ALL_ROLES, by_rsa("-sha1")),
        certificate_case("SHA-224", REJECTED_IN_ALL_ROLES, by_rsa("-sha224")).with_apache_acceptance(ACCEPTED_FOR_OUTBOUND_CONNECTIONS_ONLY),
        certificate_case("MD5", REJECTED_IN_ALL_ROLES, by_rsa("-md5")),
        certificate_case("PSS", ACCEPTED_IN_ALL_ROLES, by_rsa("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest")),
        certificate_case("PSS with the longest salt", ACCEPTED_IN_ALL_ROLES, by_rsa("-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max")),
        certificate_case("RSASSA-PSS keys", ACCEPTED_IN_ALL_ROLES, [ca_spec("").with_key("RSA-PSS"), leaf_spec("").with_key("RSA-PSS")]),
    ]
}

#[rustfmt::skip]
fn trust_anchor_cases() -> Vec<CertificateCase> {
    vec![
        certificate_case("self-signed", REJECTED_IN_ALL_ROLES, [leaf_spec("")]).with_self_signed_root(false),
        certificate_case("unknown root", REJECTED_IN_ALL_ROLES, [ca_spec(""), leaf_spec("")]).with_self_signed_root(false).with_sent_chain(SentChain::WithAnchor),
        certificate_case("trusted itself", ACCEPTED_IN_ALL_ROLES, [leaf_spec("")]).with_self_signed_root(true),
        certificate_case("trusted itself, serverAuth only", ACCEPTED_IN_ALL_ROLES, [leaf_spec("extendedKeyUsage=serverAuth")]).with_self_signed_root(true),
        certificate_case("trusted itself, unknown critical extension", ACCEPTED_IN_ALL_ROLES, [leaf_spec("1.2.3.4=critical,ASN1:NULL")]).with_self_signed_root(true),
        certificate_case("trusted itself, expired", ACCEPTED_IN_ALL_ROLES, [leaf_spec("").with_validity("20200101", "20210101")]).with_self_signed_root(true),
        certificate_case("signed by a trusted leaf", REJECTED_IN_ALL_ROLES, [leaf_spec(""), leaf_spec("")]).with_self_signed_root(true),
        certificate_case("version 1 root", ACCEPTED_IN_ALL_ROLES, [CertificateSpec::new(""), leaf_spec("")]).with_self_signed_root(true),
        certificate_case("expired root", ACCEPTED_IN_ALL_ROLES, [ca_spec("").with_validity("20200101", "20210101"), leaf_spec("")]).with_self_signed_root(true),
        certificate_case("root's path length exceeded", ACCEPTED_IN_ALL_ROLES, [CertificateSpec::new("basicConstraints=CA:TRUE,pathlen:0"), ca_spec(""), leaf_spec("")]).with_self_signed_root(true),
        certificate_case("outside the root's name constraints", REJECTED_IN_ALL_ROLES, [name_constrained_ca("permitted;DNS:example.com"), leaf_spec("")]).with_self_signed_root(true).with_apache_acceptance(ACCEPTED_IN_ALL_ROLES),
    ]
}

/// Returns the host name verification test cases. Outgoing connections go to `localhost`, and
/// incoming connections come from `127.0.0.1`.
#[rustfmt::skip]
fn host_name_cases() -> Vec<CertificateCase> {
    let only = |names: &str| CertificateSpec::new(&format!("subjectAltName={names}"));
    vec![
        certificate_case("another host", ACCEPTED_FOR_CLIENTS_ONLY, [only("DNS:app.example.com")]),
        certificate_case("a member's address only", ACCEPTED_FOR_INBOUND_CONNECTIONS_ONLY, [only("IP:127.0.0.1")]),
        certificate_case("a member's name only", ACCEPTED_IN_ALL_ROLES, [only("DNS:localhost")]).with_apache_acceptance(ACCEPTED_EXCEPT_FOR_INBOUND_PEERS),
        certificate_case("host in the common name, with an address", ACCEPTED_IN_ALL_ROLES, [only("IP:127.0.0.1").with_subject("/CN=localhost")]),
        certificate_case("host in the common name, with another name", ACCEPTED_FOR_CLIENTS_ONLY, [only("DNS:app.example.com").with_subject("/CN=localhost")]),
        certificate_case("address in the common name", ACCEPTED_FOR_CLIENTS_ONLY, [CertificateSpec::new("").with_subject("/CN=127.0.0.1")]),
        certificate_case("bare wildcard", ACCEPTED_FOR_CLIENTS_ONLY, [only("DNS:*")]),
    ]
}
