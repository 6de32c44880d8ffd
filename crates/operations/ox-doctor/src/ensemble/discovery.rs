//! Discovers all members of an ensemble from a few known servers.

use std::collections::BTreeMap;
use std::thread;

use ox_admin::cluster::{MemberDiagnostics, MemberStatus};
use ox_command::srvr::Mode;
use ox_command::survey::client_address;
use ox_proto::{Endpoint, EnsembleConfig, ServerId};

use super::file_settings::FileSettings;
use super::member::{QueriedMember, QueryError, ReportedState};
use super::transport::Network;

/// A server that the user has named by its address or its `zoo.cfg`.
#[derive(Clone, Debug)]
pub(crate) struct NamedServer {
    pub at: Endpoint,
    /// The ID in its `myid` file.
    pub id: Option<ServerId>,
    pub is_from_config: bool,
    /// The settings in its `zoo.cfg`.
    pub file: Option<FileSettings>,
}

impl From<Endpoint> for NamedServer {
    fn from(at: Endpoint) -> Self {
        Self {
            at,
            id: None,
            is_from_config: false,
            file: None,
        }
    }
}

/// The queried members and their membership configuration.
#[derive(Debug)]
pub(super) struct DiscoveredEnsemble {
    pub(super) members: Vec<QueriedMember>,
    /// The newest membership configuration that any member reports, falling back to the one in the
    /// configuration file. `None` for standalone servers.
    pub(super) config: Option<EnsembleConfig>,
    /// The members whose role an Oxkeeper member has learned over the election ports.
    pub(super) views: BTreeMap<ServerId, MemberStatus>,
}

impl DiscoveredEnsemble {
    /// Queries `servers`, and then the other members in their configuration, in parallel.
    pub(super) fn discover(
        servers: &[NamedServer],
        configured_members: Option<&EnsembleConfig>,
        network: &dyn Network,
    ) -> Self {
        let addresses = servers.iter().map(|server| server.at.clone());
        let mut members = query_members(addresses.collect(), network);
        let mut views = BTreeMap::new();
        for (member, server) in members.iter_mut().zip(servers) {
            member.is_from_config = server.is_from_config;
            member.id = member.id.or(server.id);
            if member.may_be_oxkeeper
                && member.mode() != Some(Mode::Standalone)
                && member.id.is_none_or(|id| !views.contains_key(&id))
                && let Ok(view) = network.fetch_view(&member.at)
                && let Some((id, config)) = view.reported_by.zip(view.parsed_config())
            {
                member.id = Some(ServerId(id));
                member.config.get_or_insert(config);
                let known = view.members.into_iter().filter(|peer| peer.role.is_some());
                views.extend(known.filter_map(|peer| Some((ServerId(peer.id?), peer))));
            }
        }
        let mut ensemble = Self {
            members,
            config: configured_members.cloned(),
            views,
        };
        // The second round follows a newer configuration that the first one has found.
        for _ in 0..2 {
            let known = ensemble
                .members
                .iter()
                .rev()
                .filter_map(|member| member.config.as_ref());
            if let Some(newest) = known.max_by_key(|config| config.version) {
                ensemble.config = Some(newest.clone());
            }
            ensemble.identify_members(network);
            ensemble.query_other_members(network);
        }
        for member in ensemble
            .members
            .iter_mut()
            .filter(|member| member.data.is_none())
        {
            let view = member.id.and_then(|id| ensemble.views.get(&id));
            member.data = view.and_then(ReportedState::from_status);
        }
        ensemble.members.sort_by_key(|member| member.id);
        ensemble
    }

    /// Identifies by address the members that do not report their ID, and drops the second entry of
    /// a server that was named by both its address and its `zoo.cfg`.
    fn identify_members(&mut self, network: &dyn Network) {
        for mut member in std::mem::take(&mut self.members) {
            if let Some(config) = self.config.as_ref().filter(|_| member.id.is_none()) {
                let mut lines = config.members.keys().copied().filter(|id| {
                    let at = client_address(&config.members[id], Some(member.at.port));
                    at.is_some_and(|at| is_same_endpoint(&at, &member.at, network))
                });
                member.id = lines.next().filter(|_| lines.next().is_none());
            }
            let same = self.members.iter_mut().find(|known| {
                is_same_endpoint(&known.at, &member.at, network)
                    || member.is_from_config
                        && member.id.is_some()
                        && known.id == member.id
                        && known.at.port == member.at.port
            });
            match same {
                Some(known) => known.id = known.id.or(member.id),
                None => self.members.push(member),
            }
        }
    }

    fn query_other_members(&mut self, network: &dyn Network) {
        let Some(config) = &self.config else { return };
        let near = self.members.iter().find(|member| member.config.is_some());
        let Some(near) = near.or(self.members.first()) else {
            return;
        };
        let mut places = BTreeMap::new();
        for id in config
            .members
            .keys()
            .filter(|id| self.member(**id).is_none())
        {
            let line = &config.members[id];
            let Some(at) = client_address(line, Some(near.at.port)) else {
                continue;
            };
            let is_guess = line.client.is_none();
            let reported = self
                .views
                .get(id)
                .and_then(|view| Endpoint::parse(view.address.as_deref()?));
            let at = reported.filter(|_| is_guess).unwrap_or(at);
            // Members may share a host, or each have the same loopback address.
            if !self
                .members
                .iter()
                .any(|member| is_same_endpoint(&at, &member.at, network))
            {
                places.entry(at).or_insert((*id, is_guess));
            }
        }
        for mut member in query_members(places.keys().cloned().collect(), network) {
            let (id, is_guess) = places[&member.at];
            member.is_guess = is_guess;
            member.id = member.id.or(Some(id));
            // The named servers may run Apache ZooKeeper, or be cut off from this member.
            if member.srvr == Err(QueryError::NotServing)
                && member.data.is_none()
                && !self.views.contains_key(&id)
                && let Ok(view) = network.fetch_view(&member.at)
            {
                member.data = ReportedState::of_reporter(&view);
            }
            self.members.push(member);
        }
    }

    /// Returns the index of the member that `server` names.
    pub(super) fn position(&self, server: &NamedServer, network: &dyn Network) -> Option<usize> {
        let find = |matches: &dyn Fn(&QueriedMember) -> bool| self.members.iter().position(matches);
        find(&|member| is_same_endpoint(&member.at, &server.at, network))
            .or_else(|| find(&|member| server.id.is_some() && member.id == server.id))
    }

    /// Asks the named Oxkeeper servers for the reports of all members.
    pub(super) fn fetch_reports(&mut self, servers: &[NamedServer], network: &dyn Network) {
        for server in servers {
            let Some(index) = self.position(server, network) else {
                continue;
            };
            let member = &self.members[index];
            // A member that is not serving reports no version, but may have provided a view.
            let has_view =
                member.is_leaderless() && member.id.is_some_and(|id| self.views.contains_key(&id));
            if member.reports.is_some() || !(member.is_oxkeeper() || has_view) {
                continue;
            }
            for reports in network.fetch_reports(&server.at).unwrap_or_default() {
                match reports.id.map(ServerId) {
                    Some(id) => self.add_reports(id, reports),
                    None => self.members[index].add_reports(reports),
                }
            }
        }
    }

    fn add_reports(&mut self, id: ServerId, reports: MemberDiagnostics) {
        if self.member(id).is_none() {
            let line = self
                .config
                .as_ref()
                .and_then(|config| config.members.get(&id));
            let address = line.and_then(|line| line.addresses.first());
            let at = address.map(|address| address.quorum_endpoint());
            self.members
                .extend(at.map(|at| QueriedMember::unqueried(at, id)));
        }
        let member = self.members.iter_mut().find(|member| member.id == Some(id));
        if let Some(member) = member.filter(|member| member.reports.is_none()) {
            member.add_reports(reports);
        }
    }

    pub(super) fn member(&self, id: ServerId) -> Option<&QueriedMember> {
        self.members.iter().find(|member| member.id == Some(id))
    }

    /// Returns whether a standalone server responds at the client address of a listed member.
    pub(super) fn runs_standalone(&self, id: ServerId) -> bool {
        self.config
            .as_ref()
            .is_some_and(|config| config.members.contains_key(&id))
            && self
                .member(id)
                .is_some_and(|member| member.mode() == Some(Mode::Standalone))
    }

    /// Returns whether a member whose client address is unknown listens on its election port.
    pub(super) fn has_unqueried_running_member(&self, network: &dyn Network) -> bool {
        let lines = self.config.iter().flat_map(|config| &config.members);
        lines
            .filter(|(id, _)| self.member(**id).is_none())
            .flat_map(|(_, line)| &line.addresses)
            .any(|address| network.connect(&address.election_endpoint()).is_ok())
    }

    /// Returns the current leader.
    pub(super) fn leader(&self) -> Option<&QueriedMember> {
        let mut members = self.members.iter();
        members.find(|member| member.mode() == Some(Mode::Leader))
    }

    /// Returns the number of voters that the leader reports as in sync, including the leader
    /// itself. Some of them may be unreachable from this host.
    pub(super) fn voters_in_sync(&self) -> usize {
        let followers = self
            .leader()
            .and_then(|leader| leader.integer_metric("synced_followers"));
        followers.map_or(0, |followers| 1 + followers)
    }
}

fn query_members(servers: Vec<Endpoint>, network: &dyn Network) -> Vec<QueriedMember> {
    thread::scope(|scope| {
        let queries: Vec<_> = servers
            .into_iter()
            .map(|at| scope.spawn(|| QueriedMember::query(at, network)))
            .collect();
        let members = queries.into_iter().map(thread::ScopedJoinHandle::join);
        members
            .map(|member| member.expect("a member query panicked"))
            .collect()
    })
}

fn is_same_endpoint(left: &Endpoint, right: &Endpoint, network: &dyn Network) -> bool {
    if left.port != right.port || left.host == right.host {
        return left == right;
    }
    let addresses = |at: &Endpoint| network.resolve_host(&at.host).unwrap_or_default();
    let others = addresses(right);
    addresses(left)
        .iter()
        .any(|address| others.contains(address))
}
