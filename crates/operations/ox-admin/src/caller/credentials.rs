//! The identities that an HTTP request proves: its address, certificate and `Authorization` header.
//!
//! Source: `IPAuthenticationProvider.java`, `X509AuthenticationProvider.java`; operations.md 4.3.

use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use ox_net::LogRateLimiter;
use ox_proto::Id;
use ox_replica::{AuthOutcome, AuthSettings, read_key};
use ox_sasl::SaslError;
use ox_secret::Secret;
use ox_server::service::{ServerContext, canonical_address, java_host_address};
use ox_tls::ClientAuth;

use super::error::AdmissionError;
use super::ports::RequestOrigin;
use crate::http::RemoteClient;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// The unverified credentials of an HTTP request.
pub(crate) struct RequestCredentials<'a> {
    from: &'a RemoteClient,
    /// The address that `ip` ACLs apply to, if it is known.
    address: Option<IpAddr>,
    is_forwarded: bool,
    authorization: Option<&'a HeaderValue>,
}

impl<'a> RequestCredentials<'a> {
    /// Extracts the credentials of a request to the AdminServer's port, which may be configured to
    /// trust a proxy.
    pub(crate) fn from_admin_request(
        context: &ServerContext,
        remote_client: &'a RemoteClient,
        headers: &'a HeaderMap,
    ) -> Self {
        let settings = context.config.admin_server.as_ref();
        let trusts_proxy = settings.is_some_and(|settings| settings.behind_proxy);
        let mut credentials = Self::from_metrics_request(remote_client, headers);
        credentials.address = if credentials.is_forwarded && trusts_proxy {
            forwarded_address(headers)
        } else {
            Some(remote_client.address.ip().to_canonical())
        };
        credentials
    }

    /// Extracts the credentials of a request to a metrics port. Metrics ports do not trust proxies,
    /// so a forwarded request gets no `ip` identity.
    pub(crate) fn from_metrics_request(
        remote_client: &'a RemoteClient,
        headers: &'a HeaderMap,
    ) -> Self {
        let is_forwarded = headers.contains_key(FORWARDED_FOR);
        Self {
            from: remote_client,
            address: (!is_forwarded).then(|| remote_client.address.ip().to_canonical()),
            is_forwarded,
            authorization: headers.get(AUTHORIZATION),
        }
    }

    /// Returns these credentials without the `Authorization` header.
    pub(crate) fn without_authorization(self) -> Self {
        Self {
            authorization: None,
            ..self
        }
    }

    /// Authenticates the request with only the scheme named in its `Authorization` header, as
    /// Apache ZooKeeper does for AdminServer commands. Returns the resulting identities, or `None`
    /// if authentication fails.
    pub(crate) fn authenticate_admin_command(&self, context: &ServerContext) -> Option<Vec<Id>> {
        let text = self.authorization?.to_str().ok()?;
        let mut parts = text.trim_end_matches(' ').split(' ');
        let (scheme, secret) = (parts.next()?, parts.next());
        if parts.next().is_some() {
            return None;
        }
        let ids = match scheme {
            "digest" => self.authenticate(context, scheme, secret.map(str::as_bytes))?,
            "ip" => vec![self.address_id()?],
            "x509" => self.verified_certificate_ids(context)?,
            _ => return None,
        };
        (!ids.is_empty()).then_some(ids)
    }

    /// Returns whether the `Authorization` header has a password with which the console would sign in
    /// a superuser. That includes a SASL superuser.
    pub(crate) fn has_superuser_password(&self, context: &ServerContext) -> bool {
        let ids = self.header_ids(context, false);
        ids.is_ok_and(|ids| super::is_superuser(&ids))
    }

    pub(super) fn client_address(&self) -> SocketAddr {
        let peer = canonical_address(self.from.address);
        SocketAddr::new(self.address.unwrap_or(peer.ip()), peer.port())
    }

    pub(super) fn request_origin(&self) -> RequestOrigin {
        RequestOrigin {
            peer: self.from.address.ip().to_canonical(),
            local: self.from.local.to_canonical(),
            is_forwarded: self.is_forwarded,
        }
    }

    pub(super) fn address_id(&self) -> Option<Id> {
        Some(AuthSettings::address_id(&java_host_address(self.address?)))
    }

    /// Returns the identities in the client certificate, if a ZooKeeper client port would request
    /// and accept that certificate.
    pub(super) fn certificate_ids(&self, context: &ServerContext) -> Option<Vec<Id>> {
        let settings = context.security.client_tls.as_ref()?.context.settings();
        if settings.client_auth == ClientAuth::None {
            return None;
        }
        let own = self.from.certificates.first()?;
        if settings.check_client_host {
            let peer = SocketAddr::new(self.address?, 0);
            ox_tls::verify_peer_address(own, peer, settings.host_rules).ok()?;
        }
        self.verified_certificate_ids(context)
    }

    /// Verifies the client certificate against the trust store of the ZooKeeper client port, and
    /// returns its identities. The HTTPS handshake alone is not sufficient, because the HTTP port
    /// may trust other CAs.
    fn verified_certificate_ids(&self, context: &ServerContext) -> Option<Vec<Id>> {
        let chain = &self.from.certificates;
        let trust = context.security.x509_trust.as_ref()?;
        let own = chain.first()?;
        let subject = ox_tls::certificate_subject(own)?;
        let uri = ox_tls::certificate_uri(own);
        let auth = &context.security.auth;
        trust
            .trusts_client(chain)
            .then(|| auth.certificate_ids(&subject, uri.as_deref()))
    }

    /// Returns the identities that the `Authorization` header authenticates. `digest user:password`
    /// also counts as a SASL login, so that the console needs only one sign-in form.
    pub(super) fn header_ids(
        &self,
        context: &ServerContext,
        has_certificate: bool,
    ) -> Result<Vec<Id>, AdmissionError> {
        let Some(header) = self.authorization else {
            return Ok(Vec::new());
        };
        let mut parts = header.as_bytes().splitn(2, |&byte| byte == b' ');
        let scheme = parts.next().and_then(|scheme| str::from_utf8(scheme).ok());
        let secret = parts.next();
        let ids = match scheme {
            Some("sasl") => self.sasl_ids(context, secret),
            Some(scheme @ "digest") => {
                let digest = self.authenticate(context, scheme, secret);
                let both = digest.into_iter().chain(self.sasl_ids(context, secret));
                both.reduce(|digest, sasl| [digest, sasl].concat())
            }
            // These identities come from the connection.
            Some("ip") => Some(Vec::new()),
            Some("x509") => has_certificate.then(Vec::new),
            Some(scheme) => self.authenticate(context, scheme, secret),
            None => None,
        };
        ids.ok_or(AdmissionError::BadCredentials)
    }

    fn authenticate(
        &self,
        context: &ServerContext,
        scheme: &str,
        secret: Option<&[u8]>,
    ) -> Option<Vec<Id>> {
        let key = || read_key(&context.storage.database.read());
        let address = java_host_address(self.client_address().ip());
        match context
            .security
            .auth
            .authenticate(Some(scheme), secret, &address, key)
        {
            AuthOutcome::Granted(ids) => Some(ids),
            AuthOutcome::Failed | AuthOutcome::Named(_) => None,
        }
    }

    fn sasl_ids(&self, context: &ServerContext, secret: Option<&[u8]>) -> Option<Vec<Id>> {
        static AUTH_FAILURE_LOG_LIMITER: LazyLock<LogRateLimiter> =
            LazyLock::new(LogRateLimiter::default);
        let acceptor = context.config.sasl.clients.as_ref()?;
        let (user, password) = str::from_utf8(secret?).ok()?.split_once(':')?;
        match acceptor.check_password(user, &Secret::new(password)) {
            Ok(()) => Some(context.security.auth.sasl_ids(user)),
            Err(refusal @ SaslError::WrongPassword(_)) => {
                context.metrics.auth_failed_count.add(1);
                if let Some(times) = AUTH_FAILURE_LOG_LIMITER.record_event() {
                    let client = self.client_address();
                    tracing::warn!(%client, times, "SASL authentication of an HTTP client failed: {refusal}");
                }
                None
            }
            // It may be a digest user.
            Err(_) => None,
        }
    }
}

/// Returns the last address in the last `X-Forwarded-For` header. Only that address was added by
/// the proxy; the client controls all earlier ones.
fn forwarded_address(headers: &HeaderMap) -> Option<IpAddr> {
    let line = headers.get_all(FORWARDED_FOR).iter().next_back()?;
    let last = line.as_bytes().rsplit(|&byte| byte == b',').next()?;
    let last = str::from_utf8(last).ok()?.trim();
    let address = match last.parse::<SocketAddr>() {
        Ok(with_port) => with_port.ip(),
        Err(_) => last.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_x_forwarded_for_address_is_used() {
        let cases: [(&[&[u8]], Option<&str>); 8] = [
            (&[b"10.0.0.1, 10.0.0.2"], Some("10.0.0.2")),
            (&[b"10.0.0.1", b"10.0.0.2,10.0.0.3"], Some("10.0.0.3")),
            (&[b"\xff, 10.0.0.2"], Some("10.0.0.2")),
            (&[b"10.0.0.2:4711"], Some("10.0.0.2")),
            (&[b"[2001:db8::1]"], Some("2001:db8::1")),
            (&[b"::ffff:10.0.0.2"], Some("10.0.0.2")),
            (&[b"10.0.0.1", b"unknown"], None),
            (&[b"10.0.0.1,"], None),
        ];
        for (lines, expected) in cases {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, HeaderValue::from_bytes(line).unwrap());
            }
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(forwarded_address(&headers), expected, "{headers:?}");
        }
    }
}
