//! SASL settings of a client: the `Client` section of the JAAS file.

use ox_sasl::{DigestInitiator, HOST_PLACEHOLDER, SaslCredentials, SaslService};

use super::jaas_file::{check_login_modules, find_open_error, read_jaas_file};
use super::kerberos::{KerberosContext, LoginModuleEntry};
use crate::keys::{self, JAAS_FILE};
use crate::problem::SettingOrigin;
use crate::reader::{ConfigReader, RawSetting};

/// The identity that a client uses for SASL authentication.
#[derive(Clone, Debug, Default)]
pub enum SaslIdentity {
    /// SASL is not configured.
    #[default]
    None,
    /// The JAAS file is unreadable or has no client section. The Java client reports an
    /// authentication failure and continues.
    Missing,
    /// DIGEST-MD5 or Kerberos credentials.
    Known(SaslCredentials),
}

/// Returns the client's SASL identity, and reports an error if the configured login is unusable.
pub(crate) fn read_sasl_identity(reader: &mut ConfigReader) -> SaslIdentity {
    if reader.read_bool(keys::SASL_CLIENT) {
        read(reader).unwrap_or_default()
    } else {
        SaslIdentity::None
    }
}

fn read(reader: &mut ConfigReader) -> Option<SaslIdentity> {
    let named = reader.read_setting(keys::SASL_CLIENT_CONFIG);
    let name = reader.read_string(keys::SASL_CLIENT_CONFIG);
    // Flags that are shared with a server can name a file that only the server's user may read.
    if let Some((error, origin)) = find_open_error(reader)
        && origin != SettingOrigin::Arguments
    {
        let text = format!("{error}; SASL authentication is disabled");
        reader.report_warning(origin, JAAS_FILE, text);
        return Some(SaslIdentity::Missing);
    }
    let problems = reader.problems.len();
    let Some(file) = read_jaas_file(reader, &name) else {
        if let Some(RawSetting { origin, .. }) = named
            && problems == reader.problems.len()
        {
            let reason =
                format!("cannot use the section {name}, because no JAAS file is configured");
            let allowed = format!("-D{JAAS_FILE}=<file>, or unset");
            reader.report_error(origin, keys::SASL_CLIENT_CONFIG, reason, &allowed);
        }
        return None;
    };
    let Some(section) = file.jaas.section(&name) else {
        let path = file.path.display();
        if let Some(RawSetting { origin, .. }) = named {
            let reason = format!("no section {name} in {path}");
            let names: Vec<_> = file.jaas.section_names().collect();
            reader.report_error(origin, keys::SASL_CLIENT_CONFIG, reason, &names.join(", "));
            return None;
        }
        // The file may be meant for a server that shares these flags.
        let text = format!("no section {name} in {path}: continuing without SASL authentication");
        reader.report_warning(file.origin, JAAS_FILE, text);
        return Some(SaslIdentity::Missing);
    };
    if !check_login_modules(reader, &file, &name, section) {
        return None;
    }
    if let Some(entry) = LoginModuleEntry::from_section(reader, &file, &name) {
        return Some(SaslIdentity::Known(SaslCredentials::Kerberos {
            login: KerberosContext::default().build_login(reader, &entry)?,
            service: service_principal(reader),
            is_canonical: reader.read_bool(keys::SASL_CLIENT_CANONICALIZE_HOSTNAME),
        }));
    }
    if let Some(RawSetting { value, origin }) = reader.read_setting(keys::FIPS_MODE)
        && value.eq_ignore_ascii_case("true")
    {
        let reason =
            format!("the section {name} uses DIGEST-MD5, which is not allowed in FIPS mode");
        reader.report_error(origin, keys::FIPS_MODE, reason, "false, or unset");
        return None;
    }
    let Some((user, password)) = section.client_credentials() else {
        let origin = SettingOrigin::Line(file.path.clone(), section.line);
        let reason = "the section has no credentials for this client";
        let allowed = "options username=\"..\" and password=\"..\"";
        reader.report_error(origin, &name, reason, allowed);
        return None;
    };
    let initiator = DigestInitiator::new(SaslService::CLIENT_AUTH, user, password);
    Some(SaslIdentity::Known(SaslCredentials::Password(initiator)))
}

/// Returns the service principal of the servers.
fn service_principal(reader: &mut ConfigReader) -> String {
    let name = reader.read_string(keys::SASL_CLIENT_USERNAME);
    let mut text = |key| reader.read_setting(key).map(|setting| setting.value);
    let principal =
        text(keys::SERVER_PRINCIPAL).unwrap_or_else(|| format!("{name}/{HOST_PLACEHOLDER}"));
    match text(keys::SERVER_REALM) {
        Some(realm) if !principal.contains('@') => format!("{principal}@{realm}"),
        _ => principal,
    }
}
