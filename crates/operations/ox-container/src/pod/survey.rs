//! Asks the other pods for their membership before a server starts.
//!
//! Invariant: silence decides nothing, and neither does an answer from another release.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ox_command::srvr::SrvrResponse;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::announcement::{self, Announcement};
use super::membership::{Membership, PodAddresses};
use super::server;

/// Leaves time for two attempts to connect to a scaling port that a firewall blocks.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Announced(Announcement),
    /// An ensemble member without a scaling port: Apache ZooKeeper, or Oxkeeper 0.8.
    UnannouncedMember,
}

/// What another pod's answer means for the membership on this pod's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    Confirmed,
    Contradicted,
}

/// The other pods of a release.
pub(super) struct Survey<'a> {
    pub(super) addresses: &'a PodAddresses,
    pub(super) own_ordinal: u8,
    pub(super) replicas: u8,
}

impl Survey<'_> {
    /// Compares `stored` with the membership of pod 0, or of any pod that already trusts its own.
    /// Returns `None` if no such pod answers.
    pub(super) async fn confirm(&self, stored: Membership) -> Option<Confirmation> {
        self.find(|ordinal, answer| judge(stored, ordinal, answer))
            .await
    }

    /// Returns whether a pod has the membership of an ensemble that has had a leader.
    pub(super) async fn finds_ensemble(&self) -> bool {
        let is_established = |answer: &Answer| matches!(answer, Answer::Announced(it) if it.membership.is_reconfigured());
        let found = self.find(|_, answer| is_established(answer).then_some(()));
        found.await.is_some()
    }

    /// Asks all pods at once, and returns the first conclusion from an answer.
    async fn find<T>(&self, conclude: impl Fn(u8, &Answer) -> Option<T>) -> Option<T> {
        let mut answers = JoinSet::new();
        for ordinal in (0..self.replicas).filter(|&ordinal| ordinal != self.own_ordinal) {
            let host = self.addresses.host_name(ordinal);
            let answer = ask(
                host,
                self.addresses.scaling_port,
                self.addresses.client_port,
            );
            answers.spawn(async move { (ordinal, timeout(ANSWER_TIMEOUT, answer).await) });
        }
        while let Some(joined) = answers.join_next().await {
            if let Ok((ordinal, Ok(Some(answer)))) = joined
                && let Some(conclusion) = conclude(ordinal, &answer)
            {
                return Some(conclusion);
            }
        }
        None
    }
}

async fn ask(host: String, scaling_port: u16, client_port: u16) -> Option<Answer> {
    for address in lookup_host((&*host, scaling_port)).await.ok()? {
        if let Some(answer) = ask_address(&host, address, client_port).await {
            return Some(answer);
        }
    }
    None
}

async fn ask_address(host: &str, address: SocketAddr, client_port: u16) -> Option<Answer> {
    let announced = match announcement::query(address).await {
        Ok(announced) => announced?,
        Err(_) if !is_member(address.ip(), client_port).await => return None,
        // The pod may have started since the first attempt.
        Err(_) => match announcement::query(address).await {
            Ok(announced) => announced?,
            Err(_) => return Some(Answer::UnannouncedMember),
        },
    };
    let is_expected = announced.host.eq_ignore_ascii_case(host);
    is_expected.then_some(Answer::Announced(announced))
}

/// Returns whether an ensemble member answers, with or without a quorum.
async fn is_member(ip: IpAddr, port: u16) -> bool {
    let response = server::send_srvr(ip.to_string(), port).await;
    let response = SrvrResponse::parse(&response.unwrap_or_default());
    response.is_not_serving || (response.mode.is_some() && !response.is_standalone())
}

/// A scale-up shows as a different size. Members of the same size settle their versions in the
/// election.
fn judge(stored: Membership, ordinal: u8, answer: &Answer) -> Option<Confirmation> {
    let theirs = match answer {
        Answer::UnannouncedMember => return Some(Confirmation::Confirmed),
        Answer::Announced(announced) if announced.is_trusted => announced.membership,
        Answer::Announced(_) => return None,
    };
    if theirs == Membership::UNKNOWN {
        // Only an empty volume leaves pod 0 without a membership.
        return (ordinal == 0).then_some(Confirmation::Confirmed);
    }
    // With an empty volume, or with another chart's data, a pod takes the size from `replicaCount`.
    let is_assumed = theirs.is_new_ensemble() || (theirs.version == 0 && theirs.size > 1);
    Some(if theirs.size == stored.size || is_assumed {
        Confirmation::Confirmed
    } else {
        Confirmation::Contradicted
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Ipv4Addr, TcpListener};

    use super::Confirmation::{Confirmed, Contradicted};
    use super::*;
    use crate::pod::announcement::tests::announce;

    fn members(size: u8, version: i64) -> Membership {
        Membership { version, size }
    }

    #[test]
    fn only_a_trusted_membership_decides() {
        let stored = members(3, 0x1_0000_0002);
        for (ordinal, membership, is_trusted, expected) in [
            (0, stored, true, Some(Confirmed)),
            (1, members(3, 0), true, Some(Confirmed)),
            (1, stored, false, None),
            (1, Membership::UNKNOWN, true, None),
            // Pod 0 is empty, or has just been migrated.
            (0, Membership::UNKNOWN, true, Some(Confirmed)),
            (0, Membership::bootstrap(5), true, Some(Confirmed)),
            (0, members(5, 0), true, Some(Confirmed)),
            // Pod 0 was the only member, and may have added pod 1.
            (0, Membership::bootstrap(1), true, Some(Contradicted)),
            (0, members(1, 0), true, Some(Contradicted)),
            (0, members(2, 256), true, Some(Contradicted)),
            (1, members(2, 0x2_0000_0001), true, Some(Contradicted)),
        ] {
            let answer = Answer::Announced(Announcement {
                host: String::new(),
                membership,
                is_trusted,
            });
            assert_eq!(judge(stored, ordinal, &answer), expected, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn pod_of_another_release_is_no_answer() {
        let (_sender, address) = announce("zk-0.test");
        assert!(ask_address("zk-0.TEST", address, 0).await.is_some());
        assert_eq!(ask_address("zk-0.other", address, 0).await, None);
    }

    #[tokio::test]
    async fn server_without_a_scaling_port_answers_unless_it_is_standalone() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        for (response, is_answer) in [
            ("This ZooKeeper instance is not currently serving", true),
            ("Mode: follower", true),
            ("Mode: standalone", false),
            ("HTTP/1.1 400", false),
        ] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_to_end(&mut Vec::new()).unwrap();
                stream.write_all(response.as_bytes()).unwrap();
            });
            let answer = ask_address("zk-0.test", closed.local_addr().unwrap(), port).await;
            let expected = is_answer.then_some(Answer::UnannouncedMember);
            assert_eq!(answer, expected, "{response}");
        }
    }
}
