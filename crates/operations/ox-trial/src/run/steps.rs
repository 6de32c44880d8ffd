//! Runs the steps of a trial.
//!
//! Invariant: a step that is interrupted or exceeds the memory budget is abandoned, so no other
//! step may follow it.

use std::path::Path;
use std::sync::Arc;

use ox_command::access::{ClientOptions, ServerTarget, TargetKind};
use ox_command::chroot::ignore_chroot;
use ox_command::four_letter_word::select_server;
use ox_command::membership::read_membership;
use ox_command::memory_budget::{memory_budget, run_with_limit};
use ox_command::progress::ProgressIndicator;
use ox_command::session::background_runtime;
use ox_config::{Config, KnownHosts};
use ox_observer::{NoLeaderError, VotingMembers};
use ox_proto::{Endpoint, EnsembleConfig};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::comparison;
use super::evidence::Evidence;
use crate::check::{self, Finding};
use crate::members::{Ensemble, Member};
use crate::shadow;
use crate::stop::stop_on_signal;

const RUN_AGAIN: &str = "remove the cause, and run the trial again";

pub(super) struct Trial {
    target: String,
    is_config: bool,
    stand_in: bool,
    options: ClientOptions,
    /// The target's client port, unless its configuration is invalid or has none.
    client: Option<ServerTarget>,
    memory_limit: Option<u64>,
    runtime: Runtime,
    stop: CancellationToken,
}

impl Trial {
    /// Validates the target, and starts to handle signals.
    pub(super) fn prepare(
        target: String,
        stand_in: bool,
        options: ClientOptions,
    ) -> Result<Self, CallerError> {
        let is_config = TargetKind::of(&target) == TargetKind::Config;
        if !is_config && Path::new(&target).is_file() {
            return Err(
                format!("{target}: not a zoo.cfg; expected a zoo.cfg file or HOST:PORT").into(),
            );
        }
        let client = match ServerTarget::resolve(&target, &options) {
            Ok(mut client) => {
                ignore_chroot(&mut client);
                Some(client)
            }
            Err(error) if is_config => {
                ox_command::output::print_warnings(&[error]);
                None
            }
            Err(error) => return Err(error.into()),
        };
        let runtime = background_runtime()?;
        Ok(Self {
            stop: runtime.block_on(async { stop_on_signal() })?,
            memory_limit: memory_budget(),
            target,
            is_config,
            stand_in,
            options,
            client,
            runtime,
        })
    }

    pub(super) fn run(mut self, evidence: &mut Evidence) {
        let ended = if self.is_config {
            self.run_on_member(evidence)
        } else {
            self.run_remotely(evidence)
        };
        evidence.failures.extend(ended.err());
        evidence.was_interrupted |= self.stop.is_cancelled();
        evidence.finished = Some(jiff::Timestamp::now());
        self.runtime.shutdown_background();
    }

    fn run_on_member(&mut self, evidence: &mut Evidence) -> Result<(), Finding> {
        let Some(config) = self.check(evidence)? else {
            return Ok(());
        };
        let own = self
            .client
            .as_ref()
            .and_then(|client| client.servers.hosts.first());
        let own = own.and_then(|host| Endpoint::parse(host));
        let Some(ensemble) = &config.ensemble else {
            return Err(self.describe_standalone());
        };
        let members = KnownHosts::read(ensemble).resolve(&ensemble.members);
        let survey = Ensemble::new(&members, Some(ensemble.id), own, self.tls(), None);
        let voters = VotingMembers::from_config(&config, &ensemble.members);
        let voters = voters.map_err(|error| describe_failure("the shadow", &error))?;
        let state = self.observe(voters, survey, Some(&config), evidence)?;

        let is_own = |member: &&Member| member.id == ensemble.id;
        let is_serving = evidence
            .members
            .iter()
            .find(is_own)
            .is_some_and(Member::is_serving);
        let shared = Arc::clone(&config);
        evidence.trees = self.step("the comparison of the members", move || {
            Ok(check::compare_members(&shared, is_serving))
        })?;
        if let Some(state) = state {
            evidence.comparison = Some(self.step("the comparison", move || {
                comparison::compare(&state, &config, is_serving)
            })?);
        }
        Ok(())
    }

    fn run_remotely(&mut self, evidence: &mut Evidence) -> Result<(), Finding> {
        evidence.failures.push(Finding::new(
            "the settings and the data files cannot be read through a client address",
            "run the trial on a member's host, as the server's user, and pass its zoo.cfg",
        ));
        let (client, tls) = (self.client.clone(), self.tls());
        let found = self.step("the search for the members", move || {
            let client = client.ok_or("the target has no client port")?;
            let server = select_server(&client.servers, tls.as_ref())?;
            let Some(membership) = read_membership(&server, &client)? else {
                return Ok(None);
            };
            let voters = VotingMembers::from_server(&membership, &server)?;
            let members = EnsembleConfig::parse(&membership)?;
            Ok(Some((
                voters,
                Ensemble::new(&members, None, Some(server), tls, None),
            )))
        })?;
        let (voters, survey) = found.ok_or_else(|| self.describe_standalone())?;
        self.observe(voters, survey, None, evidence).map(drop)
    }

    /// Checks the member, and returns its configuration if that is valid.
    fn check(&self, evidence: &mut Evidence) -> Result<Option<Arc<Config>>, Finding> {
        let (path, stand_in) = (self.target.clone(), self.stand_in);
        let flags = self.options.system_properties();
        let (mut report, config) = self.step("the check", move || {
            check::check_member(path.as_ref(), flags, stand_in)
        })?;
        if config.is_none() {
            report.version = shadow::query_version(&self.target, &self.options);
        }
        if !report.is_ready() {
            // The operator may prefer to stop now, and the report omits the values of settings.
            let _ = report.print_blockers(&mut std::io::stderr());
        }
        evidence.changes = report.changes().cloned().collect();
        evidence.apache_memory = report
            .pid
            .and_then(|pid| ox_platform::current().resident_memory_of(pid));
        evidence.check = Some(report);
        Ok(config.map(Arc::new))
    }

    /// Shadows the ensemble between two surveys of its members, and returns the shadow's state.
    fn observe(
        &mut self,
        voters: VotingMembers,
        survey: Ensemble,
        config: Option<&Config>,
        evidence: &mut Evidence,
    ) -> Result<Option<RebuiltState>, Finding> {
        const SURVEY: &str = "the query of the members";
        let first = survey.clone();
        evidence.members = self.step(SURVEY, move || Ok(first.query(&[])))?;
        let knows_ports = evidence
            .check
            .as_ref()
            .is_some_and(|check| check.pid.is_some());
        let versions = evidence.members.iter().filter_map(Member::apache_version);
        for change in
            versions.flat_map(|version| check::list_changes(config, Some(version), knows_ports))
        {
            if !evidence.changes.contains(&change) {
                evidence.changes.push(change);
            }
        }
        if evidence.changes.is_empty() && !evidence.members.iter().all(Member::runs_oxkeeper) {
            evidence.changes = check::list_changes(config, None, knows_ports);
        }
        let state = self.shadow(voters, evidence);
        let state = state.map_err(|error| describe_failure("the shadow", &error))?;
        let before = evidence.members.clone();
        evidence.members = self.step(SURVEY, move || Ok(survey.query(&before)))?;
        Ok(state)
    }

    /// Runs the shadow. A signal ends only this step, so that its state is still compared.
    fn shadow(
        &mut self,
        voters: VotingMembers,
        evidence: &mut Evidence,
    ) -> Result<Option<RebuiltState>, CallerError> {
        let (planned, stop) = (evidence.planned, self.stop.child_token());
        ProgressIndicator::show("connecting").print_line(&format!(
            "shadowing the ensemble for {} s; press Ctrl-C to get the report earlier",
            planned.as_secs()
        ));
        let timer = stop.clone();
        self.runtime.spawn(async move {
            tokio::time::sleep(planned).await;
            timer.cancel();
        });
        let (report, ended) = run_with_limit(self.memory_limit, move || {
            Ok(background_runtime()?.block_on(shadow::follow(voters, None, stop)))
        })?;
        let was_following = report.stats.was_following;
        evidence.shadow = Some(report).filter(|report| report.stats.has_synchronized());
        evidence.was_interrupted = self.stop.is_cancelled();
        self.stop = self.runtime.block_on(async { stop_on_signal() })?;
        let failure = match ended {
            Ok(Some(state)) if was_following => return Ok(Some(state)),
            Ok(_) => Finding::new(
                "the trial ended while the shadow was not synchronized with a leader",
                "run the trial for longer, and check its output for connection errors",
            ),
            Err(error) if self.is_config && is_rejection(&error) => {
                evidence.rejection = Some(Finding::new(
                    format!(
                        "Oxkeeper cannot join the quorum with the member's credentials: {error}"
                    ),
                    "correct the member's ssl.quorum key store and trust store, or its JAAS file",
                ));
                return Ok(None);
            }
            Err(error) => describe_failure("the shadow", &error),
        };
        evidence.failures.push(failure);
        Ok(None)
    }

    /// Runs `task` until it ends, exceeds the memory budget, or is interrupted.
    fn step<T: Send + 'static>(
        &self,
        name: &'static str,
        task: impl FnOnce() -> Result<T, CallerError> + Send + 'static,
    ) -> Result<T, Finding> {
        let progress = ProgressIndicator::show(name);
        progress.set_message(format!("running {name}"));
        let limit = self.memory_limit;
        let running = self
            .runtime
            .spawn_blocking(move || run_with_limit(limit, task));
        let Some(ended) = self
            .runtime
            .block_on(self.stop.run_until_cancelled(running))
        else {
            return Err(Finding::new(
                format!("{name} was interrupted"),
                "run the trial again",
            ));
        };
        let ended = ended.unwrap_or_else(|error| Err(error.into()));
        ended.map_err(|error| describe_failure(name, &error))
    }

    fn tls(&self) -> Option<ox_tls::TlsClient> {
        self.client.as_ref()?.words.tls.clone()
    }

    fn describe_standalone(&self) -> Finding {
        Finding::new(
            format!(
                "{} is a standalone server, which cannot be shadowed",
                self.target
            ),
            "test its writes with 'oxkeeper trial replay'",
        )
    }
}

fn is_rejection(error: &CallerError) -> bool {
    error
        .downcast_ref()
        .is_some_and(NoLeaderError::has_rejected_credentials)
}

fn describe_failure(step: &str, error: &CallerError) -> Finding {
    Finding::new(format!("{step} failed: {error}"), RUN_AGAIN)
}
