//! The servers of one test. A standalone server is treated as an ensemble of one.
//!
//! Invariant: a command returns only when the ensemble has settled, so tests never need to sleep:
//! servers with a quorum serve under one leader, and the others have noticed that they have none.
//! Pausing a server and closing connections do not wait for that, so a pause can be shorter than
//! `syncLimit`.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use ox_proto::{ServerId, SessionId};

use crate::channel::MemberRequest;
use crate::command::ControlCommand;
use crate::cut_off::CutOffList;
use crate::error::fail_with_message;
use crate::fault_point::Fault;
use crate::member::{MemberProcess, MemberState, sleep_before_next_poll};
use crate::network::RelayNetwork;
use crate::next_session::NextSession;
use crate::port::reserve_port;
use crate::scratch_dir::ScratchDir;
use crate::sessions::SessionFaults;
use crate::settings::TestServerSettings;

pub(super) struct TestEnsemble {
    members: Vec<MemberProcess>,
    network: RelayNetwork,
    /// Whether this process runs just one member of a larger ensemble. The other members are
    /// managed externally and may start later.
    has_other_peers: bool,
    /// The temporary directory. It is declared after `members` so that the servers are stopped
    /// before the directory is removed on drop.
    dir: ScratchDir,
}

impl TestEnsemble {
    pub(super) async fn start(settings: &TestServerSettings) -> io::Result<Self> {
        let mut ensemble = Self {
            members: Vec::new(),
            network: RelayNetwork::new(settings.servers)?,
            has_other_peers: settings.has_explicit_peers(),
            dir: ScratchDir::new()?,
        };
        for id in 1..=settings.servers {
            ensemble.add_member(id, settings).await?;
        }
        ensemble.wait_until_settled().await?;
        Ok(ensemble)
    }

    async fn add_member(&mut self, id: usize, settings: &TestServerSettings) -> io::Result<()> {
        let mut lines = Vec::new();
        if 1 < settings.servers {
            for other in 1..=settings.servers {
                lines.push(self.network.start_relays(id, other).await?);
            }
        }
        let home = self.dir.path().join(id.to_string());
        let client = reserve_port(settings.client_port)?;
        settings.write_server_config(&home, id, client.address, &lines)?;
        if id == 1 {
            settings.validate_config(&home)?;
        }
        let mut member =
            MemberProcess::new(id, self.dir.path(), home, client, &settings.properties)?;
        member.start().await?;
        self.members.push(member);
        Ok(())
    }

    pub(super) fn connect_string(&self) -> String {
        let addresses = self
            .members
            .iter()
            .map(|member| member.client_address().to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Executes a command and returns the response text.
    pub(super) async fn execute_command(&mut self, command: ControlCommand) -> io::Result<String> {
        let changes_quorum = matches!(
            command,
            ControlCommand::Stop(_)
                | ControlCommand::Kill(_)
                | ControlCommand::Restart(_)
                | ControlCommand::Partition(_)
                | ControlCommand::Resume(_)
        );
        match command {
            ControlCommand::Stop(id) => self.members[id - 1].stop().await?,
            ControlCommand::Kill(id) => self.members[id - 1].kill(),
            ControlCommand::Restart(id) => self.members[id - 1].start().await?,
            ControlCommand::Partition(side) => self.network.set_partition(side),
            ControlCommand::Log(id) => return Ok(self.members[id - 1].log_path()),
            ControlCommand::Leader => return Ok(self.wait_for_leader().await?.to_string()),
            ControlCommand::Pause(id) => self.members[id - 1].pause().await?,
            ControlCommand::Resume(id) => self.resume(id).await?,
            ControlCommand::DisconnectAll(id) => {
                let member = &mut self.members[id - 1];
                member.call(MemberRequest::DisconnectAll).await?;
            }
            ControlCommand::Expire(session) => {
                let serving = self.wait_for_serving_members().await?;
                self.faults(session).expire(&serving).await?;
            }
            ControlCommand::Disconnect(session) => self.faults(session).disconnect().await?,
            ControlCommand::CutOff(session) => self.faults(session).cut_off().await?,
            ControlCommand::Restore(session) => self.faults(session).restore()?,
            ControlCommand::FailAt(session, point, prefix) => {
                self.faults(session)
                    .set_trigger(Some(point), &prefix)
                    .await?;
            }
            ControlCommand::Fired(session) => {
                return Ok(self
                    .wait_for_fault_effect(session)
                    .await?
                    .unwrap_or_default());
            }
        }
        if changes_quorum {
            self.wait_until_settled().await?;
        }
        Ok(String::new())
    }

    /// Returns the operation on which the session's fault fired, once an expiry is complete.
    pub(super) async fn wait_for_fault_effect(
        &mut self,
        session: SessionId,
    ) -> io::Result<Option<String>> {
        let trigger = self.faults(session).trigger()?;
        let fault = trigger.point.map(|point| point.fault);
        if trigger.fired.is_some() && fault == Some(Fault::Expire) {
            let serving = self.wait_for_serving_members().await?;
            self.faults(session).wait_until_expired(&serving).await?;
        }
        Ok(trigger.fired)
    }

    pub(super) async fn list_ephemerals(&mut self, session: SessionId) -> io::Result<String> {
        let leader = self.wait_for_leader().await?;
        let paths = self.members[leader - 1].call(MemberRequest::ListEphemerals(session));
        Ok(paths.await?.as_str().unwrap_or_default().to_owned())
    }

    /// Expires the sessions that exist now.
    pub(super) async fn expire_all_sessions(&mut self) -> io::Result<()> {
        let serving = self.wait_for_serving_members().await?;
        let mut sessions = BTreeSet::new();
        for id in &serving {
            let listed = self.members[id - 1]
                .call(MemberRequest::ListSessions)
                .await?;
            sessions.extend(serde_json::from_value::<Vec<i64>>(listed)?);
        }
        for session in sessions {
            // A client that an earlier expiry has released may have closed its session.
            let _ = self.faults(SessionId(session)).expire(&serving).await;
        }
        Ok(())
    }

    pub(super) fn kill_members(&mut self) {
        self.members.iter_mut().for_each(MemberProcess::kill);
    }

    pub(super) fn faults(&mut self, session: SessionId) -> SessionFaults<'_> {
        SessionFaults {
            members: &mut self.members,
            cut_off: CutOffList::new(self.dir.path()),
            scratch_dir: self.dir.path(),
            session,
        }
    }

    pub(super) fn next_session(&self) -> NextSession<'_> {
        NextSession {
            scratch_dir: self.dir.path(),
        }
    }

    /// Resumes a server. A follower that its leader has dropped still reports its old role at first,
    /// so the leader has to confirm it.
    async fn resume(&mut self, id: usize) -> io::Result<()> {
        self.members[id - 1].resume().await?;
        let (has_learner, started) = (
            MemberRequest::HasLearner(ServerId(id as i64)),
            Instant::now(),
        );
        loop {
            let states = self.wait_until_settled().await?;
            let is_following = states.contains(&(id, MemberState::Following));
            let Some(leader) = find_leader(&states).filter(|_| is_following) else {
                return Ok(());
            };
            if self.members[leader - 1].call(has_learner).await? == true {
                return Ok(());
            }
            let describe = || format!("server {id} has not rejoined leader {leader}");
            sleep_before_next_poll(started, describe).await?;
        }
    }

    async fn wait_for_serving_members(&mut self) -> io::Result<Vec<usize>> {
        let mut states = self.wait_until_settled().await?;
        states.retain(|(_, state)| matches!(state, MemberState::Leading | MemberState::Following));
        Ok(states.into_iter().map(|(id, _)| id).collect())
    }

    async fn wait_for_leader(&mut self) -> io::Result<usize> {
        match find_leader(&self.wait_until_settled().await?) {
            Some(id) => Ok(id),
            None => {
                fail_with_message("there is no leader: too few servers are running and connected")
            }
        }
    }

    async fn wait_until_settled(&mut self) -> io::Result<Vec<(usize, MemberState)>> {
        let started = Instant::now();
        loop {
            let states = self.query_member_states().await?;
            // Servers are polled sequentially, so a follower of the old leader and the new leader
            // can look settled in one poll, but not in two.
            if self.is_settled(&states) && states == self.query_member_states().await? {
                return Ok(states);
            }
            let describe = || {
                let each = states
                    .iter()
                    .map(|(id, state)| format!("server {id} is {state}"));
                format!(
                    "the ensemble has not settled: {}",
                    each.collect::<Vec<_>>().join(", ")
                )
            };
            sleep_before_next_poll(started, describe).await?;
        }
    }

    async fn query_member_states(&mut self) -> io::Result<Vec<(usize, MemberState)>> {
        let mut states = Vec::new();
        for member in &mut self.members {
            states.push((member.id, member.query_state().await?));
        }
        Ok(states)
    }

    fn is_settled(&self, states: &[(usize, MemberState)]) -> bool {
        let running = || {
            states
                .iter()
                .filter(|(_, state)| !matches!(state, MemberState::Stopped | MemberState::Paused))
        };
        if self.has_other_peers {
            return running().all(|(_, state)| *state != MemberState::Unresponsive);
        }
        running().all(|&(id, state)| {
            let reached =
                || running().filter(|(other, _)| self.network.can_communicate(id, *other));
            if 2 * reached().count() <= states.len() {
                return state == MemberState::WithoutLeader;
            }
            let leaders = reached().filter(|(_, state)| *state == MemberState::Leading);
            leaders.count() == 1 && matches!(state, MemberState::Leading | MemberState::Following)
        })
    }
}

fn find_leader(states: &[(usize, MemberState)]) -> Option<usize> {
    let mut states = states.iter();
    states.find_map(|&(id, state)| (state == MemberState::Leading).then_some(id))
}
