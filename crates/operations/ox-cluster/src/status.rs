//! `oxkeeper cluster status`: surveys the ensemble with the credentials of a target.

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::time::Duration;

use ox_admin::cluster::{ClusterStatus, Command, Role};
use ox_client::{ConnectOptions, Servers};
use ox_command::access::ClientSecurity;
use ox_command::four_letter_word::with_time_limit;
use ox_command::membership::{fetch_own_config, probe_port, resolve_host};
use ox_command::session::block_on;
use ox_proto::Endpoint;

use crate::survey::{Answer, Contact, Origin, Survey, Transport};
use crate::target::Target;

/// The time limit for reading `/zookeeper/config`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for resolving a name, or connecting to an election port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the status of the target's ensemble, and warnings about missing information. Blocks.
///
/// # Errors
/// Fails if no member has responded.
pub fn collect_status(target: &Target) -> Result<(ClusterStatus, Vec<String>), String> {
    let (id, configured) = target.membership.clone().unzip();
    let named = Contact::new(target.endpoint.clone(), id, Origin::Argument);
    let mut survey = Survey::run(vec![named], configured.as_ref(), target);
    let mut warnings = Vec::new();
    match &survey.contacts[0].answer {
        Answer::Failed(error)
            if survey
                .contacts
                .iter()
                .all(|contact| matches!(contact.answer, Answer::Failed(_))) =>
        {
            return Err(format!("{error}{}", describe_silent_peers(&survey)));
        }
        Answer::Words(own, failure) => {
            warnings.extend(
                failure
                    .iter()
                    .map(|error| format!("using four-letter words: {error}")),
            );
            let is_denied = failure
                .iter()
                .any(|error| error.kind() == ErrorKind::PermissionDenied);
            let advice = match own.role {
                _ if survey.ensemble.is_some() => None,
                Some(Role::Standalone) => None,
                Some(Role::Looking) if is_denied => None,
                Some(Role::Looking) => Some(
                    "this server has no leader, and does not list the other members: pass its \
                     zoo.cfg, or another member's address",
                ),
                _ => Some(
                    "cannot list the members: pass a zoo.cfg, or add conf to 4lw.commands.whitelist",
                ),
            };
            warnings.extend(advice.map(str::to_owned));
        }
        Answer::Failed(_) | Answer::View(_) | Answer::NotAsked => {}
    }
    Ok((
        survey.others.pop().or(survey.ensemble).unwrap_or_default(),
        warnings,
    ))
}

/// Explains why none of the other members provided a status.
fn describe_silent_peers(survey: &Survey) -> String {
    let skipped = survey
        .states
        .keys()
        .filter(|id| survey.contact(**id).is_none());
    let skipped = Vec::from_iter(skipped.map(|id| format!("server.{}", id.0)));
    let mut text = String::new();
    if survey.contacts.len() > 1 {
        text += "; no other member responded";
    }
    if !skipped.is_empty() {
        text += &format!(
            "; the client ports of these members are unknown, so they were not contacted: {}. \
             Name one of them instead, or append ;PORT to their server.N lines",
            skipped.join(", ")
        );
    }
    text
}

impl Transport for Target {
    fn send_four_letter_word(&self, server: &Endpoint, word: &str) -> io::Result<String> {
        let target = self.for_server(server);
        block_on(target.send_word(word))?.map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("{error}{}", target.suggest_cause(&error)),
            )
        })
    }

    fn fetch_config(&self, server: &Endpoint) -> io::Result<String> {
        let srvr = self.send_four_letter_word(server, "srvr")?;
        let Ok(servers) = server.to_string().parse::<Servers>();
        let access = ClientSecurity::from(self.client.clone());
        block_on(with_time_limit(SESSION_TIMEOUT, async {
            let session = access.connect(&servers, &ConnectOptions::default()).await;
            let (client, _, _) = session.map_err(io::Error::other)?;
            fetch_own_config(client, server, &srvr, self.client.tls.is_some()).await
        }))?
    }

    fn fetch_view(&self, server: &Endpoint) -> io::Result<ClusterStatus> {
        block_on(self.for_server(server).call(&Command::Status))?.map_err(|failure| {
            let kind = if failure.is_denial {
                ErrorKind::PermissionDenied
            } else {
                ErrorKind::Other
            };
            io::Error::new(kind, failure.message)
        })
    }

    fn connect(&self, endpoint: &Endpoint) -> io::Result<()> {
        probe_port(endpoint, CONNECT_TIMEOUT)
    }

    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        resolve_host(host, CONNECT_TIMEOUT)
    }
}
