//! Asks the server of a session for the status of its ensemble.

use std::time::Duration;

use ox_admin::cluster::{AdminToken, ClusterStatus, Command, Credentials, send_command};
use ox_command::access::ServerTarget;
use ox_command::four_letter_word::{connect, send_on_stream};
use ox_command::srvr::SrvrResponse;
use ox_config::SaslIdentity;
use ox_proto::Endpoint;
use tokio::time::timeout;

/// The time limit for a status. It leaves the server time to wait for the other members.
const STATUS_TIMEOUT: Duration = Duration::from_secs(15);

const MAX_SRVR_BYTES: usize = 4096;

pub(crate) struct StatusProbe<'a> {
    /// The client port, as `host:port`.
    pub(crate) server: &'a str,
    pub(crate) target: &'a ServerTarget,
    pub(crate) token: Option<AdminToken>,
}

impl StatusProbe<'_> {
    /// Returns `None` if the server is not Oxkeeper, denies the request or does not respond.
    pub(crate) async fn fetch(&self) -> Option<ClusterStatus> {
        timeout(STATUS_TIMEOUT, self.request()).await.ok()?
    }

    async fn request(&self) -> Option<ClusterStatus> {
        let Endpoint { host, port } = Endpoint::parse(self.server)?;
        let session = &self.target.session;
        let tls = session.tls.as_ref();
        // Apache ZooKeeper would log a control connection as an oversized request.
        let mut srvr = vec![0; MAX_SRVR_BYTES];
        let stream = connect(&host, port).await.ok()?;
        send_on_stream(stream, &host, "srvr", tls, &mut srvr.as_mut_slice())
            .await
            .ok()?;
        if !SrvrResponse::parse(&String::from_utf8_lossy(&srvr)).is_oxkeeper() {
            return None;
        }
        let credentials = Credentials {
            token: self.token.clone(),
            digests: self.target.digests.clone(),
            sasl: match &session.sasl {
                SaslIdentity::Known(credentials) => Some(credentials.clone()),
                SaslIdentity::None | SaslIdentity::Missing => None,
            },
        };
        let mut stream = connect(&host, port).await.ok()?;
        let status = match tls {
            None => send_command(&mut stream, &host, &credentials, &Command::Status).await,
            Some(tls) => {
                let mut stream = tls.perform_handshake(stream, &host).await.ok()?;
                send_command(&mut stream, &host, &credentials, &Command::Status).await
            }
        };
        status.ok()
    }
}
