//! Compares the membership on a pod's volume with that of pod 0.
//!
//! Pods with leftover volumes could form a quorum without pod 0. The election protocol does not
//! prevent that, because a standalone server takes no part in it and a leader ignores other
//! memberships. This check covers a rollback, which restores old tokens of [`super::scale_up`], and a
//! pod 0 that cannot answer a [`super::survey`].
//!
//! Invariants: a cached DNS answer can lead to another release's server, so a membership is discarded
//! only for a configuration or an [`announcement`] that names pod 0's host. If pod 0 does not serve,
//! nothing is concluded, so that the other members can form a quorum without it.

use std::net::IpAddr;
use std::time::Duration;

use ox_command::srvr::Mode;
use ox_proto::EnsembleConfig;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::membership::{Membership, PodAddresses};
use super::reconfig::ReconfigClient;
use super::{announcement, server};

/// Limits the lookup, `srvr` and the announcement, each of which delays the start of the server.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

const CONFIG_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to request the configuration. Pod 0 may require credentials that this pod lacks.
const MAX_CONFIG_ATTEMPTS: u8 = 5;

/// What answers at pod 0's host name.
enum Pod0State {
    NotServing,
    /// A standalone server at this address whose host name could not be read.
    Unidentified(IpAddr),
    /// A standalone server with this host name.
    Standalone(String),
    /// A member of a quorum. Contains its configuration, if that could be read.
    Member(Option<EnsembleConfig>),
}

pub(super) struct Pod0Report {
    /// The addresses of the host name, or `None` if the lookup timed out.
    resolved: Option<Vec<IpAddr>>,
    state: Pod0State,
}

impl Pod0Report {
    pub(super) async fn query(
        addresses: &PodAddresses,
        client: &ReconfigClient,
        is_suspended: bool,
    ) -> Self {
        let (host, port) = (addresses.host_name(0), addresses.client_port);
        let lookup = lookup_host((&*host, port));
        let found = if is_suspended {
            // The result may end the suspension, however long it takes.
            Some(lookup.await)
        } else {
            timeout(STEP_TIMEOUT, lookup).await.ok()
        };
        let resolved: Option<Vec<_>> =
            found.map(|found| found.into_iter().flatten().map(|it| it.ip()).collect());
        let first_mode = async {
            for &ip in resolved.iter().flatten() {
                if let Some(mode) = server::serving_mode(&ip.to_string(), port).await {
                    return Some((ip, mode));
                }
            }
            None
        };
        let state = match timeout(STEP_TIMEOUT, first_mode).await.ok().flatten() {
            None => Pod0State::NotServing,
            Some((ip, Mode::Standalone)) => {
                let query = announcement::query((ip, addresses.scaling_port).into());
                match timeout(STEP_TIMEOUT, query).await {
                    Ok(Ok(Some(announced))) => Pod0State::Standalone(announced.host),
                    _ => Pod0State::Unidentified(ip),
                }
            }
            Some(_) => {
                let config = timeout(CONFIG_TIMEOUT, client.fetch_config(&host, port)).await;
                let config = config.unwrap_or_else(|elapsed| Err(elapsed.into()));
                let report = |error| eprintln!("cannot read the membership from {host}: {error}");
                Pod0State::Member(config.map_err(report).ok())
            }
        };
        Self { resolved, state }
    }
}

/// What to do with the membership on the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Use,
    /// Keep it, but do not use it for now.
    Suspend,
    Discard,
}

/// Judges a pod's membership until pod 0 has confirmed it.
pub(super) struct StaleMembershipCheck {
    ordinal: u8,
    attempts_left: u8,
    /// Where an unidentified server has answered. Pod 0 keeps its address while it restarts its
    /// server as an ensemble of one, whereas a stale DNS answer expires.
    standalone_at: Option<IpAddr>,
    /// The last standalone server of another release that was logged.
    ignored_host: Option<String>,
}

impl StaleMembershipCheck {
    pub(super) fn new(ordinal: u8) -> Self {
        Self {
            ordinal,
            attempts_left: if ordinal > 0 { MAX_CONFIG_ATTEMPTS } else { 0 },
            standalone_at: None,
            ignored_host: None,
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.attempts_left > 0
    }

    /// Ends a suspension. The check stays pending, because the source may be a leftover pod.
    pub(super) fn on_membership_learned(&mut self) {
        self.standalone_at = None;
    }

    pub(super) fn on_report(
        &mut self,
        report: &Pod0Report,
        stored: Membership,
        addresses: &PodAddresses,
    ) -> Verdict {
        if let Some(resolved) = &report.resolved {
            self.standalone_at.take_if(|ip| !resolved.contains(ip));
        }
        match &report.state {
            Pod0State::NotServing => {}
            Pod0State::Unidentified(ip) => self.standalone_at = Some(*ip),
            Pod0State::Standalone(host) => {
                self.standalone_at = None;
                if host.eq_ignore_ascii_case(&addresses.host_name(0)) {
                    return Verdict::Discard;
                }
                if self.ignored_host.replace(host.clone()).as_ref() != Some(host) {
                    eprintln!("pod 0's name resolves to {host} of another release; ignoring it");
                }
            }
            Pod0State::Member(Some(config)) if addresses.names_pod_0(config) => {
                self.standalone_at = None;
                let is_listed = addresses.lists(config, self.ordinal);
                if !is_listed && (self.ordinal < stored.size || stored.version > config.version) {
                    return Verdict::Discard;
                }
                self.attempts_left = 0;
            }
            // This is a member of another ensemble.
            Pod0State::Member(Some(config)) if !config.members.is_empty() => {}
            Pod0State::Member(_) if self.standalone_at.is_some() => {}
            Pod0State::Member(_) => self.attempts_left = self.attempts_left.saturating_sub(1),
        }
        match self.standalone_at {
            Some(_) => Verdict::Suspend,
            None => Verdict::Use,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::membership::tests::addresses;
    use super::Verdict::{Discard, Suspend, Use};
    use super::*;

    const STORED: Membership = Membership {
        version: 0x1_0000_0002,
        size: 3,
    };

    fn ip(host: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, host])
    }

    fn member_of(size: u8, domain: &str) -> Pod0State {
        let lines = addresses().member_lines(size).join("\n");
        Pod0State::Member(EnsembleConfig::parse(&lines.replace("test", domain)).ok())
    }

    fn judge(check: &mut StaleMembershipCheck, host: Option<u8>, state: Pod0State) -> Verdict {
        let resolved = host.map(|host| vec![ip(host)]);
        check.on_report(&Pod0Report { resolved, state }, STORED, &addresses())
    }

    #[test]
    fn membership_is_discarded_until_pod_0_lists_this_pod() {
        let mut check = StaleMembershipCheck::new(2);
        for (size, verdict) in [(1, Discard), (2, Discard), (3, Use)] {
            assert!(check.is_pending());
            assert_eq!(judge(&mut check, Some(1), member_of(size, "TEST")), verdict);
        }
        assert!(!check.is_pending() && !StaleMembershipCheck::new(0).is_pending());
    }

    #[test]
    fn joining_pod_keeps_a_membership_that_is_not_newer_than_that_of_pod_0() {
        let report = Pod0Report {
            resolved: None,
            state: member_of(3, "test"),
        };
        for (version, verdict) in [(0, Use), (1, Discard)] {
            let stored = Membership { version, size: 3 };
            let mut check = StaleMembershipCheck::new(4);
            assert_eq!(check.on_report(&report, stored, &addresses()), verdict);
        }
    }

    #[test]
    fn silence_and_other_ensembles_decide_nothing() {
        let mut check = StaleMembershipCheck::new(2);
        for _ in 0..=MAX_CONFIG_ATTEMPTS {
            let states = [1, 3].map(|size| member_of(size, "other"));
            for state in states.into_iter().chain([Pod0State::NotServing]) {
                assert_eq!(judge(&mut check, Some(1), state), Use);
                assert!(check.is_pending());
            }
        }
    }

    #[test]
    fn standalone_server_is_judged_by_its_host_name() {
        for (host, verdict) in [("zk-0.TEST", Discard), ("zk-0.other", Use)] {
            let mut check = StaleMembershipCheck::new(2);
            let unidentified = Pod0State::Unidentified(ip(1));
            assert_eq!(judge(&mut check, Some(1), unidentified), Suspend);
            let state = Pod0State::Standalone(host.to_owned());
            assert_eq!(judge(&mut check, Some(1), state), verdict);
            assert_eq!(judge(&mut check, Some(1), Pod0State::NotServing), Use);
            assert!(check.is_pending());
        }
    }

    #[test]
    fn unidentified_server_suspends_the_membership_while_the_name_has_its_address() {
        let mut check = StaleMembershipCheck::new(2);
        let standalone = Pod0State::Unidentified(ip(1));
        assert_eq!(judge(&mut check, Some(1), standalone), Suspend);
        assert_eq!(judge(&mut check, None, Pod0State::NotServing), Suspend);
        for _ in 0..=MAX_CONFIG_ATTEMPTS {
            for state in [Pod0State::NotServing, Pod0State::Member(None)] {
                assert_eq!(judge(&mut check, Some(1), state), Suspend);
            }
        }
        assert_eq!(judge(&mut check, Some(2), Pod0State::NotServing), Use);
        assert!(check.is_pending());
    }

    #[test]
    fn membership_is_used_if_the_configuration_is_unreadable() {
        let mut check = StaleMembershipCheck::new(2);
        for _ in 0..MAX_CONFIG_ATTEMPTS {
            assert!(check.is_pending());
            assert_eq!(judge(&mut check, Some(1), Pod0State::Member(None)), Use);
        }
        assert!(!check.is_pending());
    }
}
