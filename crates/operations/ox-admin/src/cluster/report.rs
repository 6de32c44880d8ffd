//! Reports this member's status, and combines the reports of all members.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ox_metrics::{REPORTED_VERSION, process};
use ox_proto::ServerId;
use ox_replica::ServerMode;
use ox_server::health::{Problem, ServerHealth};
use ox_server::service::{MemberCallError, ServerStatus, wall_ms};
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

use super::digests::{DigestSamples, compare_digests};
use super::disclosure::HiddenFields;
use super::events::{MemberRecord, find_last_election, read_own_elections};
use super::member::MemberRequest;
use super::status::DataStatus;
use super::status_json::serialize_for_member;
use super::{ClusterService, ClusterStatus, Health, MemberError, MemberStatus, Role, Source};
use crate::address::{console_url, is_wildcard, reachable_address};

/// The number of sampled digests in a report. They cover 128 transactions each.
const MAX_REPORTED_DIGESTS: usize = 80;

/// The clock offset above which a member is degraded.
const MAX_CLOCK_OFFSET_MS: u64 = 10_000;

/// The minimum interval between the starts of overlapping collections. It limits how many of the
/// member channel's calls can wait for a member that does not respond.
const COLLECTION_SPACING: Duration = Duration::from_millis(250);

/// A member's status, and what it knows about the others.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MemberReport {
    #[serde(serialize_with = "serialize_for_member")]
    status: MemberStatus,
    leader: Option<i64>,
    /// The synchronized learners of this member, each with its lag if that is known.
    learners: BTreeMap<i64, Option<i64>>,
    /// The followers with a sustained lag, each with its highest in milliseconds.
    lagging: BTreeMap<i64, u64>,
    digests: DigestSamples,
    /// What this member's whitelist denies.
    hidden: HiddenFields,
    /// The hosts in this member's configuration, except for wildcards.
    hosts: BTreeMap<i64, String>,
    /// The events around the latest elections.
    elections: Option<MemberRecord>,
    /// Whether this member's clients stay connected during a leadership transfer.
    keeps_connections: bool,
    /// Whether this member would serve clients as the leader.
    serves_as_leader: bool,
}

/// What a leadership transfer would mean for one member. An unknown fact is `false`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransferReadiness {
    pub(super) keeps_connections: bool,
    pub(super) serves_as_leader: bool,
    /// Whether the leader or an observer master has the member as a learner.
    pub(super) is_connected: bool,
    /// Whether the leader has measured a sustained lag.
    pub(super) is_lagging: bool,
}

/// The response of each member, by ID.
type MemberReports = Vec<(Option<i64>, Result<MemberReport, MemberError>)>;

/// One query for the reports of all members.
pub(super) struct Collection {
    start: Instant,
    reports: OnceCell<Arc<MemberReports>>,
}

impl Collection {
    /// Returns a collection that begins now or later, without waiting for earlier ones to end.
    fn join(latest: &mut Option<Arc<Self>>) -> Arc<Self> {
        let now = Instant::now();
        let start = match latest {
            Some(latest) if latest.start > now => return Arc::clone(latest),
            Some(latest) if !latest.reports.initialized() => {
                now.max(latest.start + COLLECTION_SPACING)
            }
            _ => now,
        };
        let reports = OnceCell::new();
        Arc::clone(latest.insert(Arc::new(Self { start, reports })))
    }
}

impl ClusterService {
    /// Returns the current status of all members. Unless the caller is privileged, the whitelists of
    /// this member and of the reporting member both apply.
    pub(crate) async fn collect_status(self: &Arc<Self>, is_privileged: bool) -> ClusterStatus {
        let hidden = (!is_privileged).then(|| HiddenFields::from_whitelist(&self.context));
        let reports = self.collect_reports().await;
        self.combine_reports(&reports, hidden)
    }

    /// Returns the full status, and each member's readiness for a leadership transfer.
    pub(super) async fn collect_transfer_readiness(
        self: &Arc<Self>,
    ) -> (ClusterStatus, BTreeMap<i64, TransferReadiness>) {
        let results = self.collect_reports().await;
        let reports = || {
            results
                .iter()
                .filter_map(|(_, result)| result.as_ref().ok())
        };
        let readiness = results.iter().filter_map(|(id, result)| {
            let (id, own) = ((*id)?, result.as_ref().ok());
            let readiness = TransferReadiness {
                keeps_connections: own.is_some_and(|own| own.keeps_connections),
                serves_as_leader: own.is_some_and(|own| own.serves_as_leader),
                is_connected: reports().any(|report| report.learners.contains_key(&id)),
                is_lagging: reports().any(|report| report.lagging.contains_key(&id)),
            };
            Some((id, readiness))
        });
        (self.combine_reports(&results, None), readiness.collect())
    }

    /// Asks all members for their reports. Callers share a collection that has not begun yet.
    async fn collect_reports(self: &Arc<Self>) -> Arc<MemberReports> {
        let collection = Collection::join(&mut self.latest_collection.lock());
        let collect = || async {
            sleep_until(collection.start).await;
            let asked_ms = wall_ms();
            let mut reports = self.ask_all(MemberRequest::Status).await;
            compare_clocks(&mut reports, asked_ms..=wall_ms());
            Arc::new(reports)
        };
        Arc::clone(collection.reports.get_or_init(collect).await)
    }

    fn combine_reports(
        &self,
        results: &MemberReports,
        hidden: Option<HiddenFields>,
    ) -> ClusterStatus {
        let config = self.context.status.lock().members.clone();
        let config = config.map(|(config, _)| config);
        let reports = || results.iter().filter_map(|(_, it)| it.as_ref().ok());
        let (mut members, mut redacted) = (Vec::new(), false);
        let samples = results.iter().map(|(_, result)| match result {
            Ok(report) => report.digests.clone(),
            Err(_) => Vec::new(),
        });
        let agreement = compare_digests(&samples.collect::<Vec<_>>());
        for ((id, result), digest_agrees) in results.iter().zip(agreement) {
            let learner = id.and_then(|id| reports().find_map(|it| it.learners.get(&id)));
            let mut member = match (result, id.zip(config.as_ref())) {
                (Ok(report), _) => report.status.clone(),
                (Err(_), Some((id, config))) => MemberStatus::from_config(ServerId(id), config),
                (Err(_), None) => MemberStatus::default(),
            };
            let unreachable = |error: &MemberCallError| Problem::Unreachable {
                from: self.own_id().unwrap_or_default(),
                error: error.to_string(),
            };
            match result {
                Ok(_) => {}
                Err(MemberError::Call(
                    error @ (MemberCallError::Unreachable(_) | MemberCallError::TimedOut),
                )) => {
                    member.health = Health::Unavailable;
                    member.problems.push(unreachable(error));
                }
                Err(error) => {
                    member.role = match learner {
                        _ if reports().any(|report| report.leader == *id) => Some(Role::Leader),
                        Some(_) if member.voter => Some(Role::Follower),
                        Some(_) => Some(Role::Observer),
                        None => None,
                    };
                    if member.role.is_some() {
                        member.source = Source::Peers;
                    }
                    match (error, member.role) {
                        (
                            MemberError::Call(error @ MemberCallError::NoConnectionBack(_)),
                            Some(_),
                        ) => {
                            member.problems.push(unreachable(error));
                        }
                        (_, Some(_)) => {}
                        (_, None) if member.voter && reports().any(MemberReport::is_leader) => {
                            member.health = Health::Unavailable;
                            member.problems.push(Problem::NotConnectedToLeader);
                        }
                        (_, None) => member.problems.push(Problem::NoStatus {
                            reason: format!("no status: {error}"),
                        }),
                    }
                }
            }
            member.lag = learner.copied().flatten().or(member.lag);
            member.digest_agrees = digest_agrees;
            if let Some(host) = id.and_then(|id| reports().find_map(|it| it.hosts.get(&id))) {
                member.replace_wildcard_host(host);
            }
            if let (Some(hidden), Ok(report)) = (hidden, result) {
                let hidden = hidden.union(report.hidden);
                redacted |= hidden != HiddenFields::default() || member.lost_file().is_some();
                member = hidden.redact(member);
            }
            if let Some(offset_ms) = member.clock_offset_ms
                && offset_ms.unsigned_abs() > MAX_CLOCK_OFFSET_MS
            {
                member.problems.push(Problem::WrongClock { offset_ms });
            }
            for leader in reports() {
                let is_hidden = hidden.is_some_and(|own| own.union(leader.hidden).metrics);
                if !is_hidden && let Some(lag_ms) = id.and_then(|id| leader.lagging.get(&id)) {
                    member.notes.push(format!(
                        "keeps lagging the leader by up to {lag_ms} ms, so its clients may read \
                         stale data; check its network and disk"
                    ));
                }
            }
            members.push(member);
        }
        let mut status = ClusterStatus {
            reported_by: self.own_id(),
            config: config.map(|config| config.to_string()),
            members,
            redacted,
            ..ClusterStatus::default()
        };
        status.assess_as_member(results.iter().any(|(_, result)| result.is_err()));
        note_quota_differences(&mut status);
        let records = results.iter().map(|(id, result)| {
            (
                *id,
                result
                    .as_ref()
                    .ok()
                    .and_then(|report| report.elections.as_ref()),
            )
        });
        status.last_election = find_last_election(&records.collect::<Vec<_>>(), status.leader);
        if let Some(election) = &mut status.last_election
            && hidden
                .is_some_and(|own| own.metrics || reports().any(|report| report.hidden.metrics))
        {
            (election.causes, election.explanation) = (Vec::new(), None);
        }
        status
    }

    pub(super) async fn report_own_status(&self) -> MemberReport {
        let context = &*self.context;
        let server = context.status.lock().clone();
        let zxid = context.storage.database.read().tree.last_zxid();
        let mut status = match (self.own_id(), &server.members) {
            (Some(id), Some((config, _))) => MemberStatus::from_config(ServerId(id), config),
            (id, _) => MemberStatus {
                id,
                host: "localhost".to_owned(),
                voter: true,
                ..MemberStatus::default()
            },
        };
        if status.host.is_empty() {
            // A removed member has no `server.N` line. The caller replaces the wildcard.
            status.host = std::net::Ipv4Addr::UNSPECIFIED.to_string();
        }
        status.source = Source::Member;
        status.role = Some(role_of(&server));
        status.version = REPORTED_VERSION.split(',').next().map(str::to_owned);
        status.zxid = Some(zxid.to_string());
        let connections = context.clients.table.open_connections();
        let sessions = connections.iter().filter_map(|it| it.session_id());
        status.connections = Some(sessions.count() as u64);
        status.memory_bytes = process::memory_used();
        status.enforces_quotas = Some(context.current_config().quotas.enforce);
        status.rate_rules = Some(context.rate_rules().report(context.clock.elapsed_micros()));
        self.report_addresses(&mut status);
        let health = ServerHealth::assess(context, &server, &self.tls_stores).await;
        status.problems = health.problems;
        status.notes = health.notes;
        status.tree_bytes = Some(health.resources.memory_used);
        status.tree_limit_bytes = health.resources.memory_limit;
        status.disk_free_bytes = health.resources.disk_free;
        status.fsync_ms = health
            .sync_latency
            .map(|latency| latency.as_micros() as f64 / 1000.0);
        status.certificate_expires_at_ms = health.certificate_expires_at_ms;
        status.data_state = server.serving_mode().is_none().then(|| DataStatus {
            state: server.data.state.to_owned(),
            reason: server.data.reason.to_owned(),
            cluster_id: server.data.cluster.to_string(),
        });

        let peers: BTreeMap<_, _> = context.metrics.peers.all_entries().into_iter().collect();
        let is_leader = server.mode == Some(ServerMode::Leader);
        let lag = |id| Some(peers.get(id).filter(|_| is_leader)?.transaction_lag(zxid));
        let learners = server.learners.iter().map(|(id, _)| (id.0, lag(id)));
        let lagging =
            (peers.iter()).filter_map(|(id, peer)| Some((id.0, peer.time_lag()?.sustained_ms?)));
        let members = server
            .members
            .iter()
            .flat_map(|(config, _)| &config.members);
        let hosts = members.filter_map(|(id, it)| Some((id.0, it.addresses.first()?.host.clone())));
        let ensemble = context.config.ensemble.as_ref();
        let leading = ensemble.map(|ensemble| &ensemble.settings.leader);
        // An observer that rejoins through an observer master closes its connections.
        let is_direct = is_leader || server.upstream == server.leader;
        MemberReport {
            status,
            keeps_connections: is_direct && leading.is_some_and(|own| own.keeps_connections),
            serves_as_leader: leading.is_some_and(|own| own.serves_clients),
            hidden: HiddenFields::from_whitelist(context),
            elections: Some(read_own_elections(context)),
            hosts: hosts.filter(|(_, host)| !is_wildcard(host)).collect(),
            leader: server.leader.filter(|_| server.has_leader()).map(|id| id.0),
            learners: learners.collect(),
            lagging: lagging.collect(),
            // A member without a leader may be in the middle of a synchronization.
            digests: if server.has_leader() {
                self.sample_digests()
            } else {
                Vec::new()
            },
        }
    }

    /// Returns the recent digests, and the current one, which allows idle members to be compared.
    fn sample_digests(&self) -> DigestSamples {
        if !self.context.config.tree.digest {
            return Vec::new();
        }
        let database = self.context.storage.database.read();
        let sampled = database
            .digests
            .iter()
            .map(|(zxid, digest)| (zxid.0, digest));
        let mut samples: DigestSamples = sampled.collect();
        samples.drain(..samples.len().saturating_sub(MAX_REPORTED_DIGESTS));
        samples.push((database.tree.last_zxid().0, database.tree.digest()));
        samples
    }

    fn report_addresses(&self, status: &mut MemberStatus) {
        let bound = self.context.clients.addresses.bound_addresses();
        if status.address.is_none()
            && let Some((_, address)) = bound.iter().min_by_key(|(port, _)| *port)
        {
            let ip = address.ip().to_canonical().to_string();
            status.address = Some(reachable_address(&ip, address.port(), &status.host));
        }
        let admin = self.context.config.admin_server.as_ref();
        status.console_url = admin
            .zip(self.console_port)
            .map(|(settings, port)| console_url(settings, port, &status.host));
    }
}

impl MemberReport {
    fn is_leader(&self) -> bool {
        self.status.role == Some(Role::Leader)
    }
}

/// Corrects the times in `reports`, which were requested and received within `asked`, and records the
/// clock offsets. These refer to the median, because this member's clock may be the wrong one.
fn compare_clocks(reports: &mut MemberReports, asked: RangeInclusive<i64>) {
    let measured = reports.iter_mut().filter_map(|(_, report)| {
        let report = report.as_mut().ok()?;
        Some((
            report.elections.as_mut()?.align_clock(&asked),
            &mut report.status,
        ))
    });
    let mut measured = Vec::from_iter(measured);
    measured.sort_by_key(|(offset_ms, _)| *offset_ms);
    if measured.len() > 1 {
        let (median_ms, _) = measured[measured.len() / 2];
        for (offset_ms, status) in measured {
            status.clock_offset_ms = Some(offset_ms - median_ms);
        }
    }
}

/// Adds a note to each voter that would treat quotas differently if it became the leader.
fn note_quota_differences(status: &mut ClusterStatus) {
    let Some(of_leader) = status.enforces_quotas() else {
        return;
    };
    for member in status.members.iter_mut().filter(|member| member.voter) {
        if let Some(own) = member.enforces_quotas.filter(|own| *own != of_leader) {
            member.notes.push(format!(
                "has enforceQuota={own}, but the leader, whose setting applies, has {of_leader}"
            ));
        }
    }
}

fn role_of(status: &ServerStatus) -> Role {
    match status.mode {
        Some(ServerMode::Standalone) => Role::Standalone,
        Some(ServerMode::Leader) => Role::Leader,
        Some(ServerMode::Follower) => Role::Follower,
        Some(ServerMode::Observer) => Role::Observer,
        Some(ServerMode::ReadOnly) => Role::ReadOnly,
        None => Role::Looking,
    }
}
