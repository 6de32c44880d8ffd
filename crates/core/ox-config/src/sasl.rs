//! SASL settings for client and quorum connections.
//!
//! Invariant: the JAAS file is validated here, so that an error is reported at startup with its
//! line number, not when the first client connects. An unsupported login module is a startup error.
//! Source: `ServerCnxnFactory.configureSaslLogin`, `QuorumPeerConfig`, `SaslQuorumAuthServer`,
//! `SaslQuorumAuthLearner`; operations.md 1.8 and 7.3 to 7.6, quorum.md 13.2.

use ox_kerberos::MemberHosts;
use ox_sasl::jaas::JaasSection;
use ox_sasl::{DigestInitiator, SaslAcceptor, SaslCredentials, SaslService};
use ox_secret::Secret;

use super::keys::{self, JAAS_FILE, Key};
use super::problem::SettingOrigin;
use super::reader::{ConfigReader, RawSetting};
use super::{providers, value};

mod identity;
mod jaas_file;
mod kerberos;

pub use identity::SaslIdentity;
pub(crate) use identity::read_sasl_identity;
use jaas_file::{JaasFile, check_login_modules, read_jaas_file};
use kerberos::{KerberosContext, LoginModuleEntry};

/// SASL authentication and authorization settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslSettings {
    /// Authenticates clients. `None` if SASL is not configured for clients.
    pub clients: Option<SaslAcceptor>,
    /// Whether the `sasl` scheme may be used in ACLs.
    pub scheme: bool,
    /// `superUser` and `superUser.<any>`: the SASL users that are superusers.
    pub super_users: Vec<String>,
    /// `letAnySaslUserDoX`: permissions granted to this user apply to every SASL-authenticated
    /// client.
    pub any_user: Option<String>,
    /// `allowSaslFailedClients`: a client that fails authentication stays connected,
    /// unauthenticated.
    pub allow_failed_clients: bool,
    /// Quorum authentication, if enabled.
    pub quorum: Option<QuorumSasl>,
}

/// SASL between servers: `quorum.auth.enableSasl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumSasl {
    /// Authenticates incoming quorum connections.
    pub acceptor: SaslAcceptor,
    /// `quorum.auth.serverRequireSasl`: reject unauthenticated peers.
    pub required: bool,
    /// The credentials for outgoing connections, if `quorum.auth.learnerRequireSasl` is set.
    pub initiator: Option<SaslCredentials>,
    /// The hosts whose Kerberos principals are accepted as members.
    pub hosts: MemberHosts,
}

impl SaslSettings {
    pub(crate) fn read(reader: &mut ConfigReader) -> Self {
        reject_login_config_in_file(reader);
        let problems = reader.problems.len();
        let section = reader.read_string(keys::SASL_SERVER_CONFIG);
        let file = read_jaas_file(reader, &section);
        let is_readable = reader.problems.len() == problems;
        let mut kerberos = KerberosContext::default();
        let quorum = read_quorum_sasl(reader, &mut kerberos, file.as_ref(), is_readable);
        let clients = read_client_sasl(reader, &mut kerberos, file.as_ref(), quorum.is_some());
        let scheme = is_sasl_scheme_enabled(reader);
        let allow_failed_clients = reader.read_bool(keys::ALLOW_SASL_FAILED_CLIENTS);
        if !allow_failed_clients {
            warn_if_sasl_is_optional(reader);
        }
        let any_user = read_any_sasl_user(reader, scheme);
        let super_users = read_super_users(reader, clients.is_some() || !is_readable);
        for key in [
            keys::SESSION_REQUIRE_CLIENT_SASL_AUTH,
            keys::ENFORCE_AUTH_SCHEMES,
        ] {
            let required = reader.read_setting(key);
            let requires_sasl = |value: &str| {
                if key == keys::ENFORCE_AUTH_SCHEMES {
                    value.split(',').any(|scheme| scheme.trim() == "sasl")
                } else {
                    value.eq_ignore_ascii_case("true")
                }
            };
            if let Some(RawSetting { value, origin }) = required
                && requires_sasl(&value)
                && scheme
                && clients.is_none()
                && is_readable
            {
                let text =
                    format!("no client can authenticate with SASL without -D{JAAS_FILE}=<file>");
                reader.report_warning(origin, key, text);
            }
        }
        Self {
            clients,
            scheme,
            super_users,
            any_user,
            allow_failed_clients,
            quorum,
        }
    }
}

/// Returns whether the `sasl` scheme is enabled.
pub(crate) fn is_sasl_scheme_enabled(reader: &ConfigReader) -> bool {
    providers::is_provider_configured(reader, providers::SASL_PROVIDER_CLASS)
}

/// Rejects the JAAS property in `zoo.cfg`, where Apache ZooKeeper ignores it.
fn reject_login_config_in_file(reader: &mut ConfigReader) {
    if let Some(RawSetting { value, origin }) =
        reader.file_settings().get(&JAAS_FILE.to_string()).cloned()
    {
        let reason = format!(
            "must be set as a system property, -D{JAAS_FILE}={value}; ignoring it would weaken \
             security"
        );
        reader.report_error(origin, JAAS_FILE, reason, "unset");
    }
}

/// Warns that `allowSaslFailedClients=false` does not make SASL mandatory, which is a common
/// misconception.
fn warn_if_sasl_is_optional(reader: &mut ConfigReader) {
    let key = keys::ALLOW_SASL_FAILED_CLIENTS;
    let is_required = reader.read_bool(keys::SESSION_REQUIRE_CLIENT_SASL_AUTH)
        || reader.read_bool(keys::ENFORCE_AUTH_ENABLED);
    if !is_required {
        let text = "clients that do not attempt SASL are still accepted; to reject them, set \
                    sessionRequireClientSASLAuth=true";
        reader.warn_if_set(key, text);
    }
}

fn read_any_sasl_user(reader: &mut ConfigReader, is_scheme_enabled: bool) -> Option<String> {
    let key = keys::LET_ANY_SASL_USER_DO_X;
    let RawSetting { value, origin } = reader.read_setting(key)?;
    let text = if is_scheme_enabled {
        format!("every SASL-authenticated client gets the ACL permissions of {value}")
    } else {
        "no effect: the sasl scheme is not enabled".to_owned()
    };
    reader.report_warning(origin, key, text);
    Some(value)
}

fn read_super_users(reader: &mut ConfigReader, has_clients: bool) -> Vec<String> {
    let mut found = reader.read_family(&[keys::SUPER_USER, keys::ANY_SUPER_USER]);
    found.retain(|_, setting| !setting.value.is_empty());
    if !has_clients {
        for (key, setting) in &found {
            let text = "no effect: no client can authenticate with SASL";
            reader.report_warning(setting.origin.clone(), key, text);
        }
    }
    found.into_values().map(|setting| setting.value).collect()
}

fn read_client_sasl(
    reader: &mut ConfigReader,
    kerberos: &mut KerberosContext,
    file: Option<&JaasFile>,
    is_quorum_sasl_enabled: bool,
) -> Option<SaslAcceptor> {
    let is_named = reader.read_setting(keys::SASL_SERVER_CONFIG).is_some();
    let super_password = reader.read_setting(keys::SUPER_PASSWORD);
    let section_name = reader.read_string(keys::SASL_SERVER_CONFIG);
    let Some(file) = file else {
        let text = format!("no effect without -D{JAAS_FILE}=<file>");
        reader.warn_if_set(keys::SASL_SERVER_CONFIG, text);
        return None;
    };
    let Some(section) = file.jaas.section(&section_name) else {
        // The file may be meant for quorum authentication only.
        if is_named || !is_quorum_sasl_enabled {
            let text = format!(
                "no section {section_name} in {}: no client can authenticate with SASL",
                file.path.display()
            );
            reader.report_warning(file.origin.clone(), JAAS_FILE, text);
        }
        return None;
    };
    let acceptor_users =
        check_login_modules(reader, file, &section_name, section).then(|| section.defined_users());
    let mut users = acceptor_users?;
    if let Some(RawSetting { value, origin }) = super_password
        && !users.set_password("super", Secret::new(value))
    {
        let text = format!("no effect without a user_super in the section {section_name}");
        reader.report_warning(origin, keys::SUPER_PASSWORD, text);
    }
    let mut problem = None;
    for name in users.user_names().filter(|name| name.contains('@')) {
        problem = Some(format!(
            "user_{name}: a name containing @ is a Kerberos principal and cannot have a \
             password"
        ));
    }
    if let Some(reason) = problem {
        let origin = SettingOrigin::Line(file.path.clone(), section.line);
        reader.report_error(origin, &section_name, reason, "names without @");
        return None;
    }
    check_users(reader, file, &section_name, section);
    let entry = LoginModuleEntry::from_section(reader, file, &section_name);
    let gssapi = entry.and_then(|entry| kerberos.client_acceptor(reader, &entry));
    Some(SaslAcceptor::new(SaslService::CLIENT_AUTH, users).with_gssapi(gssapi))
}

fn read_quorum_sasl(
    reader: &mut ConfigReader,
    kerberos: &mut KerberosContext,
    file: Option<&JaasFile>,
    is_readable: bool,
) -> Option<QuorumSasl> {
    let enabled = reader.read_bool(keys::QUORUM_ENABLE_SASL);
    let required = reader.read_bool(keys::QUORUM_SERVER_REQUIRE_SASL);
    let learner_required = reader.read_bool(keys::QUORUM_LEARNER_REQUIRE_SASL);
    let server_context = reader.read_string(keys::QUORUM_SERVER_SASL_LOGIN_CONTEXT);
    let learner_context = reader.read_string(keys::QUORUM_LEARNER_SASL_LOGIN_CONTEXT);
    let service = reader.read_string(keys::QUORUM_KERBEROS_SERVICE_PRINCIPAL);
    for (key, real, section) in [
        (
            keys::QUORUM_SERVER_LOGIN_CONTEXT,
            keys::QUORUM_SERVER_SASL_LOGIN_CONTEXT,
            &server_context,
        ),
        (
            keys::QUORUM_LEARNER_LOGIN_CONTEXT,
            keys::QUORUM_LEARNER_SASL_LOGIN_CONTEXT,
            &learner_context,
        ),
    ] {
        check_misspelled_login_context_key(reader, key, real, section);
    }
    let is_canonical = reader.read_bool(keys::KERBEROS_CANONICALIZE_HOST_NAMES);
    for (key, is_on, needed, has_needed) in [
        (
            keys::QUORUM_SERVER_REQUIRE_SASL,
            required,
            keys::QUORUM_ENABLE_SASL,
            enabled,
        ),
        (
            keys::QUORUM_LEARNER_REQUIRE_SASL,
            learner_required,
            keys::QUORUM_ENABLE_SASL,
            enabled,
        ),
        (
            keys::QUORUM_SERVER_REQUIRE_SASL,
            required,
            keys::QUORUM_LEARNER_REQUIRE_SASL,
            learner_required,
        ),
    ] {
        if is_on && !has_needed {
            let reason = format!("{needed} is disabled, so cannot enable {key}");
            let allowed = format!("false, or {needed}=true");
            reader.reject_key(key, reason, &allowed);
        }
    }
    if !enabled || !reader.in_ensemble || !is_readable {
        return None;
    }
    let server = find_required_section(
        reader,
        file,
        keys::QUORUM_SERVER_SASL_LOGIN_CONTEXT,
        &server_context,
    );
    // Report a missing file only once.
    let file = file?;
    let learner = find_required_section(
        reader,
        Some(file),
        keys::QUORUM_LEARNER_SASL_LOGIN_CONTEXT,
        &learner_context,
    );
    let (server, learner) = (server?, learner?);
    check_users(reader, file, &server_context, server);
    let entry = LoginModuleEntry::from_section(reader, file, &server_context);
    let gssapi = entry.and_then(|entry| kerberos.quorum_acceptor(reader, &entry));
    let initiator = match LoginModuleEntry::from_section(reader, file, &learner_context) {
        _ if !learner_required => None,
        Some(entry) => {
            if let Some(gssapi) = &gssapi {
                kerberos::check_service_principal(
                    reader,
                    keys::QUORUM_KERBEROS_SERVICE_PRINCIPAL,
                    &service,
                    &gssapi.acceptor.service,
                );
            }
            let login = kerberos.build_login(reader, &entry);
            login.map(|login| SaslCredentials::Kerberos {
                login,
                service,
                is_canonical,
            })
        }
        None => learner_credentials(reader, file, &learner_context, learner),
    };
    Some(QuorumSasl {
        acceptor: SaslAcceptor::new(SaslService::QUORUM_AUTH, server.defined_users())
            .with_gssapi(gssapi),
        required,
        initiator,
        hosts: MemberHosts::new(is_canonical),
    })
}

/// Checks the setting `key`, which is a common misspelling of `correct_key` that Apache ZooKeeper
/// ignores. Reports a warning if its value is empty, false or the name of the JAAS `section` in
/// use. Any other value is an error.
fn check_misspelled_login_context_key(
    reader: &mut ConfigReader,
    key: Key,
    correct_key: Key,
    section: &str,
) {
    let Some(RawSetting { value, origin }) = reader.read_setting(key) else {
        return;
    };
    let text = format!("no effect: the correct key is {correct_key}; using the section {section}");
    if value == section || value::is_empty_or_false(&value) {
        reader.report_warning(origin, key, text)
    } else {
        reader.report_error(origin, key, text, "unset")
    }
}

/// Returns the DIGEST-MD5 credentials for outgoing quorum connections.
fn learner_credentials(
    reader: &mut ConfigReader,
    file: &JaasFile,
    name: &str,
    section: &JaasSection,
) -> Option<SaslCredentials> {
    let Some((user, password)) = section.client_credentials() else {
        let origin = SettingOrigin::Line(file.path.clone(), section.line);
        let reason = "the section has no credentials for this server";
        let allowed = "options username=\"..\" and password=\"..\"";
        reader.report_error(origin, name, reason, allowed);
        return None;
    };
    Some(SaslCredentials::Password(DigestInitiator::new(
        SaslService::QUORUM_AUTH,
        user,
        password,
    )))
}

/// Returns a JAAS section that Apache ZooKeeper requires at startup, or reports an error if it is
/// missing.
fn find_required_section<'a>(
    reader: &mut ConfigReader,
    file: Option<&'a JaasFile>,
    key: Key,
    name: &str,
) -> Option<&'a JaasSection> {
    let Some(section) = file.and_then(|file| file.jaas.section(name)) else {
        let is_written = reader.read_setting(key).is_some();
        let key = if is_written {
            key
        } else {
            keys::QUORUM_ENABLE_SASL
        };
        let origin = reader.origin_of(key);
        let reason = format!(
            "SASL-authentication failed because the specified JAAS configuration section '{name}' \
             could not be found."
        );
        let allowed = match file {
            None => {
                format!("a JAAS file with this section, set with -D{JAAS_FILE}=<file>")
            }
            Some(file) => format!("a section of {}", file.path.display()),
        };
        reader.report_error(origin, key, reason, &allowed);
        reader.mark_as_runtime_error();
        return None;
    };
    check_login_modules(reader, file?, name, section).then_some(section)
}

/// Warns if a JAAS section defines no users, or defines passwords that Apache ZooKeeper would
/// ignore because Kerberos takes precedence.
fn check_users(reader: &mut ConfigReader, file: &JaasFile, name: &str, section: &JaasSection) {
    let text = match (
        section.defined_users().is_empty(),
        section.kerberos_modules().next(),
    ) {
        (true, None) => {
            "the section has no user_<name>=<password> options, so authentication will always fail"
        }
        (false, Some(_)) => {
            "the passwords in this section are accepted in addition to Kerberos; Apache \
         ZooKeeper would ignore them"
        }
        _ => return,
    };
    reader.report_warning(
        SettingOrigin::Line(file.path.clone(), section.line),
        name,
        text,
    );
}
