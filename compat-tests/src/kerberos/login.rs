//! JAAS files and flags, for servers and for clients.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use crate::output::Capture as _;
use crate::programs::command_with_timeout;
use crate::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};

use super::kdc::{HOME_REALM, Kdc, SERVICE_PRINCIPAL};

pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

pub const KRB5_LOGIN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

pub const DIGEST_LOGIN_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

pub const KRB5_CONF_PROPERTY: &str = "java.security.krb5.conf";

pub fn keytab_login(kdc: &Kdc, principal: &str) -> String {
    format!(
        "{KRB5_LOGIN_MODULE} useKeyTab=true keyTab=\"{}\" storeKey=true useTicketCache=false principal=\"{principal}\";",
        kdc.keytab_path(principal)
    )
}

pub fn ticket_cache_login(cache: &str) -> String {
    format!("{KRB5_LOGIN_MODULE} useTicketCache=true doNotPrompt=true ticketCache=\"{cache}\";")
}

/// A list of Java system properties. If a name appears more than once, the last value takes
/// precedence.
#[derive(Clone)]
pub struct SystemProperties(pub Vec<(String, String)>);

impl SystemProperties {
    /// Creates system properties that point to a `krb5.conf` and to a JAAS file with the given
    /// sections and login modules.
    pub fn new(kdc: &Kdc, sections: &[(&str, &str)]) -> Self {
        let sections = sections
            .iter()
            .map(|(name, modules)| format!("{name} {{\n{modules}\n}};\n"));
        let jaas = kdc.write("jaas.conf", &sections.collect::<String>());
        Self(Vec::new())
            .with_property("java.security.auth.login.config", &jaas)
            .with_property(KRB5_CONF_PROPERTY, &kdc.write_krb5_conf(HOME_REALM, ""))
    }

    pub fn for_client(kdc: &Kdc, modules: &str) -> Self {
        Self::new(kdc, &[("Client", modules)])
    }

    pub fn with_property(mut self, name: &str, value: &str) -> Self {
        self.0.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn to_jvm_args(&self) -> Vec<String> {
        self.0
            .iter()
            .map(|(name, value)| format!("-D{name}={value}"))
            .collect()
    }

    pub fn apply_to(&self, setup: ServerSetup) -> ServerSetup {
        let provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        let setup = setup.with_config("authProvider.1", provider);
        self.0.iter().fold(setup, |setup, (name, value)| {
            setup.with_property(name, value)
        })
    }

    /// Runs an Oxkeeper command-line tool with these properties. Returns its output followed by its
    /// exit status.
    pub fn run(&self, args: &[&str]) -> String {
        self.run_with_env(&[], args)
    }

    pub fn run_with_env(&self, variables: &[(&str, &str)], args: &[&str]) -> String {
        let mut command = command_with_timeout(WAIT_TIMEOUT, oxkeeper_binary());
        command.envs(variables.iter().copied());
        command
            .args(args)
            .env("JVMFLAGS", self.to_jvm_args().join(" "))
            .stdin(Stdio::null());
        let output = command.capture();
        format!("{}{}", output.text(), output.status)
    }

    pub fn run_whoami(&self, server: &Server) -> String {
        self.run(&["shell", "-server", &server.connect_string(), "whoami"])
    }
}

/// Returns the setup for a standalone server that logs in as [`SERVICE_PRINCIPAL`].
pub fn server_setup(kdc: &Kdc, kind: ServerKind) -> ServerSetup {
    server_setup_with_modules(kdc, kind, &keytab_login(kdc, SERVICE_PRINCIPAL))
}

pub fn server_setup_with_modules(kdc: &Kdc, kind: ServerKind, modules: &str) -> ServerSetup {
    let setup = ServerSetup::new(kind, Path::new(&kdc.unique_path("server")));
    SystemProperties::new(kdc, &[("Server", modules)]).apply_to(setup)
}
