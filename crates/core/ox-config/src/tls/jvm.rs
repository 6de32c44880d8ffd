//! Revocation checking, and the other security settings that Apache ZooKeeper leaves to the JVM.
//!
//! Invariant: if revocation checking is requested, it is either enforced or startup fails. Source:
//! `X509Util.java`.

use std::path::PathBuf;

use super::profile::TlsKeyNames;
use crate::keys::{self, KeySource};
use crate::reader::ConfigReader;

/// Prefixes of the system properties that configure security in a JVM.
const SECURITY_FLAGS: &[&str] = &[
    "com.sun.net.ssl.",
    "com.sun.security.",
    "java.security.",
    "javax.net.ssl.",
    "javax.security.",
    "jdk.certpath.",
    "jdk.disabled.",
    "jdk.sasl.",
    "jdk.security.",
    "jdk.tls.",
    "sun.security.",
];

/// Returns the path of the CRL file, or `None` if revocation checking is disabled.
pub(super) fn read_crl_path(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    is_tls_enabled: bool,
) -> Option<PathBuf> {
    let location = reader.read_non_empty(keys.crl_location);
    let requested = reader.read_explicit_bool(keys.crl);
    let ocsp = reader.read_bool(keys.ocsp);
    if !is_tls_enabled {
        return None;
    }
    if ocsp {
        let reason = "OCSP is not supported; ignoring this setting would weaken security";
        let allowed = format!("false; use {} to configure a CRL file", keys.crl_location);
        reader.reject_key(keys.ocsp, reason, &allowed);
    }
    let by_flag = reader.is_true(keys::JVM_CHECK_REVOCATION);
    let key = match (location, requested) {
        (Some(location), Some(false)) => {
            let text = format!("no effect with {}=false", keys.crl);
            reader.report_warning(location.origin, keys.crl_location, text);
            return None;
        }
        (Some(location), _) => return Some(location.value.into()),
        (None, Some(true)) => keys.crl,
        (None, None) if by_flag => keys::JVM_CHECK_REVOCATION,
        (None, _) => return None,
    };
    let reason = "downloading CRLs is not supported; ignoring this setting would weaken security";
    let allowed = format!(
        "a file with CRLs in {}, or {}=false",
        keys.crl_location, keys.crl
    );
    reader.reject_key(key, reason, &allowed);
    None
}

/// Warns about each JVM security property that is set but ignored by the server. The warnings omit
/// the values, because they may be passwords.
pub(crate) fn warn_about_ignored_flags(reader: &mut ConfigReader) {
    for (name, setting) in reader.system_properties().clone() {
        let is_security = SECURITY_FLAGS.iter().any(|start| name.starts_with(start));
        if is_security && reader.known.get(name.as_str()) != Some(&KeySource::Flag) {
            let text = "no effect: this JVM security setting is ignored";
            reader.report_warning(setting.origin, &name, text);
        }
    }
}

/// Reports an error if `javax.net.ssl.trustStore` is set, because ignoring it would silently trust
/// the system's CAs instead of the configured ones.
pub(super) fn reject_jvm_trust_store(reader: &mut ConfigReader, keys: &TlsKeyNames) {
    if let Some(setting) = reader.read_setting(keys::JVM_TRUST_STORE) {
        let reason = format!(
            "the JVM trust store is not supported; set {}",
            keys.trust_store.location
        );
        reader.report_error(setting.origin, keys::JVM_TRUST_STORE, reason, "unset");
    }
}
