//! Sends a request to a realm's KDCs and returns the first reply.
//!
//! Invariant: an unresponsive KDC delays the next one by only a second, and replies are bounded in
//! time and size. Source: RFC 4120 7.2.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::messages::{KRB_ERROR, KrbError, decode};
use crate::{Error, MAX_TOKEN_BYTES, RealmConfig, codes};

/// The delay before the next KDC is tried in parallel.
const FAILOVER_DELAY: Duration = Duration::from_secs(1);

/// The timeout for a request to a single KDC.
const KDC_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_REPLY_BYTES: usize = 2 * MAX_TOKEN_BYTES;

#[derive(Clone, Copy, Debug)]
enum TransportProtocol {
    Tcp,
    Udp,
}

/// Sends a request to a realm's KDCs and returns the first reply. TCP is tried first because it
/// supports replies of any size, and UDP is the fallback for old KDCs.
pub(crate) async fn send_to_realm(
    realms: &RealmConfig,
    realm: &str,
    request: &[u8],
) -> Result<Vec<u8>, Error> {
    let kdcs = realms.find_kdcs(realm).await?;
    let (mut requests, mut failures) = (JoinSet::new(), Vec::new());
    let mut transports = Vec::new();
    for protocol in [TransportProtocol::Tcp, TransportProtocol::Udp] {
        transports.extend(kdcs.iter().map(|kdc| (kdc.clone(), protocol)));
    }
    let mut transports = transports.into_iter();
    loop {
        if let Some((kdc, protocol)) = transports.next() {
            let request = request.to_vec();
            requests.spawn(async move {
                let response = send_to_kdc(&kdc, protocol, &request).await;
                response.map_err(|error| format!("{kdc} ({protocol:?}): {error}"))
            });
        }
        match timeout(FAILOVER_DELAY, requests.join_next()).await {
            Ok(Some(Ok(Ok(response)))) => return Ok(response),
            Ok(Some(Ok(Err(failure)))) => failures.push(failure),
            Ok(Some(Err(ended))) => failures.push(ended.to_string()),
            Ok(None) => {
                let (realm, reason) = (realm.to_owned(), failures.join("; "));
                return Err(Error::Unreachable { realm, reason });
            }
            Err(_) => {}
        }
    }
}

async fn send_to_kdc(
    kdc: &str,
    protocol: TransportProtocol,
    request: &[u8],
) -> io::Result<Vec<u8>> {
    let response = match protocol {
        TransportProtocol::Tcp => timeout(KDC_TIMEOUT, send_tcp(kdc, request)).await??,
        TransportProtocol::Udp => timeout(KDC_TIMEOUT, send_udp(kdc, request)).await??,
    };
    // Another KDC, or TCP, may still succeed.
    match decode::<KRB_ERROR, KrbError>(&response).map(|error| error.error_code) {
        Ok(code @ (codes::SERVICE_UNAVAILABLE | codes::RESPONSE_TOO_BIG)) => {
            Err(io::Error::other(codes::error_message(code)))
        }
        _ => Ok(response),
    }
}

async fn send_tcp(kdc: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = ox_net::connect(kdc).await?;
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), request].concat())
        .await?;
    let length = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if MAX_REPLY_BYTES < length {
        return Err(io::Error::other("invalid KDC reply"));
    }
    let mut response = vec![0; length];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

async fn send_udp(kdc: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    // A KDC without TCP support may not listen on IPv6 either.
    let address = lookup_host(kdc)
        .await?
        .min_by_key(|address| address.is_ipv6());
    let address = address.ok_or(io::ErrorKind::NotFound)?;
    let own: IpAddr = if address.is_ipv6() {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((own, 0)).await?;
    socket.connect(address).await?;
    socket.send(request).await?;
    let mut response = vec![0; u16::MAX.into()];
    let length = socket.recv(&mut response).await?;
    response.truncate(length);
    Ok(response)
}
