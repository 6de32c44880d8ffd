//! Decides whether the client ports that are open would accept the sender of an HTTP request.
//!
//! A common setup has a plaintext port on a private address next to a public port that requires
//! certificates. The plaintext port waives the certificate only for callers who can reach it.

use std::net::IpAddr;

use ox_server::service::{ClientPortKind, ServerContext};
use ox_tls::ClientAuth;

use super::error::AdmissionError;

/// The network path by which an HTTP request reached this server.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestOrigin {
    pub(super) peer: IpAddr,
    /// The local IP address that the peer connected to.
    pub(super) local: IpAddr,
    /// Whether the request was forwarded by a proxy.
    pub(super) is_forwarded: bool,
}

#[derive(Clone, Copy, Debug)]
struct ClientPortListener {
    address: IpAddr,
    needs_certificate: bool,
}

pub(super) fn check_client_port_access(
    context: &ServerContext,
    origin: RequestOrigin,
    has_certificate: bool,
) -> Result<(), AdmissionError> {
    let tls = context.security.client_tls.as_ref();
    let is_needed = tls.is_some_and(|tls| tls.context.settings().client_auth == ClientAuth::Need);
    let bound = context.clients.addresses.bound_addresses();
    let listeners = bound.iter().map(|&(port, address)| ClientPortListener {
        address: address.ip().to_canonical(),
        needs_certificate: port == ClientPortKind::Secure && is_needed,
    });
    check_listener_access(&listeners.collect::<Vec<_>>(), origin, has_certificate)
}

fn check_listener_access(
    listeners: &[ClientPortListener],
    origin: RequestOrigin,
    has_certificate: bool,
) -> Result<(), AdmissionError> {
    let is_same_host = origin.peer.is_loopback() || origin.peer == origin.local;
    let candidates = || {
        let listeners = listeners.iter();
        listeners.filter(move |listener| is_same_host || !listener.address.is_loopback())
    };
    if candidates().next().is_none() {
        return Err(AdmissionError::NoClientPort);
    }
    if has_certificate || !candidates().any(|listener| listener.needs_certificate) {
        return Ok(());
    }
    let is_reachable = |address: IpAddr| {
        if origin.is_forwarded {
            address.is_unspecified()
        } else {
            address.is_unspecified() || address == origin.local || is_same_host
        }
    };
    if candidates().any(|it| !it.needs_certificate && is_reachable(it.address)) {
        Ok(())
    } else {
        Err(AdmissionError::MissingCertificate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_optional_only_if_a_plaintext_port_is_reachable() {
        let listener = |address: &str, needs_certificate| ClientPortListener {
            address: address.parse().unwrap(),
            needs_certificate,
        };
        let origin = |peer: &str, local: &str, is_forwarded| RequestOrigin {
            peer: peer.parse().unwrap(),
            local: local.parse().unwrap(),
            is_forwarded,
        };
        let local = origin("127.0.0.1", "127.0.0.1", false);
        let proxied = origin("127.0.0.1", "127.0.0.1", true);
        let private = origin("10.0.0.9", "10.0.0.1", false);
        let public = origin("192.0.2.9", "192.0.2.1", false);
        let secure = listener("::", true);
        let plain = |address| listener(address, false);
        let missing = || Err(AdmissionError::MissingCertificate);
        for (listeners, origin, expected) in [
            (vec![], local, Err(AdmissionError::NoClientPort)),
            (vec![plain("127.0.0.1")], local, Ok(())),
            (
                vec![plain("127.0.0.1")],
                public,
                Err(AdmissionError::NoClientPort),
            ),
            (vec![plain("10.0.0.1")], public, Ok(())),
            (vec![secure], local, missing()),
            (vec![secure, plain("0.0.0.0")], public, Ok(())),
            (vec![secure, plain("0.0.0.0")], proxied, Ok(())),
            (vec![secure, plain("127.0.0.1")], local, Ok(())),
            (vec![secure, plain("127.0.0.1")], proxied, missing()),
            (vec![secure, plain("127.0.0.1")], private, missing()),
            (vec![secure, plain("10.0.0.1")], private, Ok(())),
            (vec![secure, plain("10.0.0.1")], public, missing()),
        ] {
            let verdict = check_listener_access(&listeners, origin, false);
            assert_eq!(verdict, expected, "{listeners:?} {origin:?}");
        }
        assert_eq!(check_listener_access(&[secure], public, true), Ok(()));
    }
}
