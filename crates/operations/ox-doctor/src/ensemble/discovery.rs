//! Queries each member that the survey has found with the diagnostic four-letter words.

use ox_admin::cluster::{ClusterStatus, MemberDiagnostics};
use ox_cluster::survey::{Contact, Origin, Survey, in_parallel, is_same_endpoint};
use ox_command::srvr::Mode;
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use ox_server::health::Problem;

use super::file_settings::FileSettings;
use super::member::{QueriedMember, ReportedState};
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
    pub(super) survey: Survey,
}

impl DiscoveredEnsemble {
    /// Queries `servers`, and then the other members of their ensemble, in parallel.
    pub(super) fn discover(
        servers: &[NamedServer],
        configured_members: Option<&EnsembleConfig>,
        network: &dyn Network,
    ) -> Self {
        let mut ensemble = Self {
            members: in_parallel(servers, |server| {
                QueriedMember::query(server.at.clone(), network)
            }),
            config: configured_members.cloned(),
            survey: Survey::default(),
        };
        ensemble.adopt_newest_config();
        let named = Vec::from_iter(servers.iter().zip(&ensemble.members).map(
            |(server, member)| {
                let origin = if server.is_from_config {
                    Origin::ConfigFile
                } else {
                    Origin::Argument
                };
                (server.at.clone(), member.id.or(server.id), origin)
            },
        ));
        // The second round follows a newer configuration that an Apache member has reported.
        for _ in 0..2 {
            let named = named
                .iter()
                .map(|(at, id, origin)| Contact::new(at.clone(), *id, *origin));
            ensemble.survey = Survey::run(Vec::from_iter(named), ensemble.config.as_ref(), network);
            ensemble.query_contacts(network);
            ensemble.adopt_newest_config();
            let surveyed = ensemble
                .survey
                .ensemble
                .as_ref()
                .and_then(ClusterStatus::parsed_config);
            let version =
                |config: &Option<EnsembleConfig>| config.as_ref().map(|config| config.version);
            if version(&ensemble.config) <= version(&surveyed) {
                break;
            }
        }
        ensemble.members.sort_by_key(|member| member.id);
        ensemble
    }

    fn adopt_newest_config(&mut self) {
        let known = self
            .members
            .iter()
            .rev()
            .filter_map(|member| member.config.as_ref());
        if let Some(newest) = known.max_by_key(|config| config.version) {
            self.config = Some(newest.clone());
        }
    }

    /// Replaces the members with the survey's contacts, and queries those that are new.
    fn query_contacts(&mut self, network: &dyn Network) {
        let mut queried = std::mem::take(&mut self.members);
        let contacts = self.survey.contacts.iter().map(|contact| {
            let index = queried.iter().position(|member| member.at == contact.at);
            (contact, index.map(|index| queried.remove(index)))
        });
        self.members = in_parallel(contacts, |(contact, queried)| {
            let mut member =
                queried.unwrap_or_else(|| QueriedMember::query(contact.at.clone(), network));
            member.id = member.id.or(contact.id);
            member.is_guess = contact.origin == Origin::Guess;
            member.is_from_config = contact.origin == Origin::ConfigFile;
            member.config = member.config.or_else(|| contact.view()?.parsed_config());
            let status = member.id.and_then(|id| self.survey.member(id));
            member.data = member.data.or_else(|| ReportedState::from_status(status?));
            member
        });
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
            let has_view = member.is_leaderless()
                && member
                    .id
                    .and_then(|id| self.survey.contact(id)?.view())
                    .is_some();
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

    /// Returns whether a member whose client address is unknown is running.
    pub(super) fn has_unqueried_running_member(&self) -> bool {
        let mut states = self.survey.states.iter();
        states.any(|(id, state)| self.member(*id).is_none() && state.is_running())
    }

    /// Returns the statuses, in which each member has the address that the findings use for it.
    pub(super) fn into_statuses(mut self) -> Vec<ClusterStatus> {
        for status in self
            .survey
            .ensemble
            .iter_mut()
            .flat_map(|status| &mut status.members)
        {
            let mut members = self.members.iter();
            if let Some(member) = members.find(|member| member.id.map(|id| id.0) == status.id) {
                status.address = Some(member.at.to_string());
                // The check of the network has reported this, with its cause.
                status
                    .problems
                    .retain(|problem| !matches!(problem, Problem::NoStatus { .. }));
            }
        }
        Vec::from_iter(self.survey.ensemble.into_iter().chain(self.survey.others))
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
