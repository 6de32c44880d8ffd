//! Injects faults into a client's session, whichever member it is connected to.
//!
//! Invariant: a fault that cannot take effect is an error, so that a test never passes without it.

use std::io;
use std::path::Path;
use std::time::Instant;

use ox_proto::SessionId;

use crate::channel::MemberRequest;
use crate::cut_off::CutOffList;
use crate::error::fail_with_message;
use crate::fault_point::FaultPoint;
use crate::member::{MemberProcess, sleep_before_next_poll};
use crate::trigger_file::{Progress, Trigger, TriggerFile};

pub(super) struct SessionFaults<'a> {
    pub(super) members: &'a mut [MemberProcess],
    pub(super) cut_off: CutOffList,
    pub(super) scratch_dir: &'a Path,
    pub(super) session: SessionId,
}

impl SessionFaults<'_> {
    pub(super) async fn disconnect(&mut self) -> io::Result<()> {
        let session = self.session;
        // Find the connections first, or a client that moves to the next member would lose two.
        let mut connected = Vec::new();
        for member in self.members.iter_mut().filter(|member| member.is_running()) {
            if member.call(MemberRequest::IsConnected(session)).await? == true {
                connected.push(member);
            }
        }
        if !connected.is_empty() {
            for member in connected {
                member.call(MemberRequest::Disconnect(session)).await?;
            }
            return Ok(());
        }
        if let Some(paused) = self.members.iter().find(|member| member.is_paused()) {
            return fail_with_message(format!(
                "session {session} is not connected to a running server, and server {} is paused",
                paused.id
            ));
        }
        self.check_exists().await
    }

    pub(super) async fn cut_off(&mut self) -> io::Result<()> {
        self.check_exists().await?;
        self.refuse_connections().await
    }

    pub(super) fn restore(&self) -> io::Result<()> {
        if !self.cut_off.contains(self.session) {
            return fail_with_message(format!("session {} is not cut off", self.session));
        }
        self.cut_off.remove(self.session)
    }

    /// Begins to count the session's requests, for a fault at `point`.
    pub(super) async fn set_trigger(
        &mut self,
        point: Option<FaultPoint>,
        path_prefix: &str,
    ) -> io::Result<()> {
        self.check_exists().await?;
        TriggerFile::create(self.scratch_dir, self.session, point, path_prefix)
    }

    pub(super) fn stop_trigger(&self) -> io::Result<()> {
        self.open_trigger()?.0.append(Progress::Stopped)
    }

    pub(super) fn trigger(&self) -> io::Result<Trigger> {
        Ok(self.open_trigger()?.1)
    }

    fn open_trigger(&self) -> io::Result<(TriggerFile, Trigger)> {
        match TriggerFile::open(self.scratch_dir, self.session)? {
            Some(opened) => Ok(opened),
            None => fail_with_message(format!("no fault was set for session {}", self.session)),
        }
    }

    /// Waits while a connection has reached the chosen request, but has not been closed yet.
    pub(super) async fn wait_for_fault_in_progress(&mut self) -> io::Result<()> {
        let (session, started) = (self.session, Instant::now());
        while self.trigger()?.is_firing()
            && self.ask_all(MemberRequest::IsConnected(session)).await?
        {
            let describe = || format!("the fault of session {session} has not fired");
            sleep_before_next_poll(started, describe).await?;
        }
        Ok(())
    }

    /// Waits until the members in `serving` have closed the session, and can tell its client so.
    pub(super) async fn wait_until_expired(&mut self, serving: &[usize]) -> io::Result<()> {
        self.check_can_expire(serving)?;
        let (session, started) = (self.session, Instant::now());
        for id in serving {
            let member = &mut self.members[id - 1];
            while member.call(MemberRequest::HasSession(session)).await? == true
                || self.cut_off.contains(session)
            {
                let describe = || format!("server {id} has not closed session {session}");
                sleep_before_next_poll(started, describe).await?;
            }
        }
        Ok(())
    }

    /// Closes the session, and waits until the members in `serving` have applied that.
    pub(super) async fn expire(&mut self, serving: &[usize]) -> io::Result<()> {
        let session = self.session;
        self.check_can_expire(serving)?;
        // A client that reconnects at once would take its session back before it is closed.
        let was_cut_off = self.cut_off.contains(session);
        let closed = match self.refuse_connections().await {
            Ok(()) => self.close(serving).await,
            Err(error) => Err(error),
        };
        if !was_cut_off {
            self.cut_off.remove(session)?;
        }
        let (has_applied, started) = (MemberRequest::HasApplied(closed?), Instant::now());
        for id in serving {
            while self.members[id - 1].call(has_applied).await? != true {
                let describe = || format!("server {id} has not closed session {session}");
                sleep_before_next_poll(started, describe).await?;
            }
        }
        Ok(())
    }

    /// Closes the session, and returns the zxid. Each member is tried, because only one knows a local
    /// session, and a leader with `leaderServes=no` cannot close any.
    async fn close(&mut self, serving: &[usize]) -> io::Result<i64> {
        let session = self.session;
        let mut failures = Vec::new();
        for id in serving {
            let response = self.members[id - 1].call(MemberRequest::CloseSession(session));
            match response.await.map(|zxid| zxid.as_i64()) {
                Ok(Some(zxid)) => return Ok(zxid),
                Ok(None) => {}
                Err(error) => failures.push(error.to_string()),
            }
        }
        if failures.is_empty() {
            return self.fail_as_unknown();
        }
        self.check_exists().await?;
        let failures = failures.join("; ");
        fail_with_message(format!("cannot expire session {session}: {failures}"))
    }

    fn check_can_expire(&self, serving: &[usize]) -> io::Result<()> {
        let session = self.session;
        if serving.is_empty() {
            return fail_with_message(format!(
                "cannot expire session {session}: no server is serving; resume, restart or heal first"
            ));
        }
        Ok(())
    }

    async fn refuse_connections(&mut self) -> io::Result<()> {
        self.cut_off.insert(self.session)?;
        let disconnect = MemberRequest::Disconnect(self.session);
        for member in &mut *self.members {
            member.defer_if_paused(disconnect);
        }
        self.ask_all(disconnect).await.map(drop)
    }

    pub(super) async fn check_exists(&mut self) -> io::Result<()> {
        let session = self.session;
        if !self.members.iter().any(MemberProcess::is_running) {
            return fail_with_message(format!(
                "cannot find session {session}: every server is stopped or paused"
            ));
        }
        if self.ask_all(MemberRequest::HasSession(session)).await? {
            return Ok(());
        }
        self.fail_as_unknown()
    }

    fn fail_as_unknown<T>(&self) -> io::Result<T> {
        fail_with_message(format!("session {} does not exist", self.session))
    }

    /// Sends a request to every running member, and returns whether any responded with `true`.
    async fn ask_all(&mut self, request: MemberRequest) -> io::Result<bool> {
        let mut any = false;
        for member in self.members.iter_mut().filter(|member| member.is_running()) {
            any |= member.call(request).await? == true;
        }
        Ok(any)
    }
}
