//! Performs the core's outputs: queues them for clients, peers and the log.

use std::sync::Arc;

use ox_metrics::CompletedRequest;
use ox_proto::{OpCode, Zxid};
use ox_replica::{CoreEvent, CoreOutput, EventCache, Evictor, ServerMode};
use ox_session::ClientId;
use ox_zab::{DiskRequest, QuarantinePolicy};

use super::CoreTask;
use crate::clients::client::ClientHandle;
use crate::clients::table::{OpenConnections, slot_index};
use crate::clock::ms_from_micros;
use crate::context::ServerContext;
use crate::pipeline::delivery::{deliver_events, deliver_responses, split_responses};
use crate::pipeline::reporter::RoleCircumstances;
use crate::pipeline::response_counter::ResponseCounter;

impl CoreTask {
    /// Dispatches the outputs of the core.
    pub(super) fn dispatch_outputs(&mut self) {
        let context = Arc::clone(&self.context);
        let now = context.clock.elapsed_micros();
        self.write_audit_entries();
        if let Some(events) = self.core.take_events() {
            self.report_events(events, now);
        }
        let mut count = ResponseCounter::new(&context.metrics);
        let memory = &context.clients.memory;
        let mut copies = EventCache::new(memory);
        let mut next_eviction_bytes = 0;
        let mut logged = None;
        while let Some(output) = self.core.poll_output() {
            self.latency.on_output(&output);
            match output {
                CoreOutput::Append(batch) => {
                    let batch = Arc::new(batch);
                    logged = batch.last().map(|(zxid, _)| zxid);
                    let bytes = batch.last().map_or(0, |(_, payload)| payload.len());
                    context.storage.log_progress.on_queued(bytes);
                    self.log.push(Arc::clone(&batch));
                    self.latency.on_proposed(&batch);
                }
                CoreOutput::Send {
                    client: id,
                    frames,
                    answers: responses,
                } => {
                    if let Some(client) = &self.clients[slot_index(id)] {
                        if responses.is_empty() {
                            deliver_events(&context.metrics, client, frames, now, &mut copies);
                            if memory.has_event_overflow()
                                && memory.usage().output > next_eviction_bytes
                            {
                                next_eviction_bytes = Evictor::relieve_overflow(
                                    memory,
                                    &mut OpenConnections(&context.clients.table),
                                );
                            }
                        } else {
                            for (responses, frame) in split_responses(frames, responses) {
                                self.latency.on_response(client, responses, frame, now);
                                if client.is_unlogged() {
                                    self.reporter
                                        .on_response_to_unlogged(client, responses, frame);
                                }
                            }
                            deliver_responses(
                                client,
                                frames,
                                responses,
                                now,
                                &mut count,
                                |outbox| {
                                    outbox.write_responses(memory, |out, _| {
                                        out.extend_from_slice(frames)
                                    })
                                },
                            );
                            context.throttles.release_request_slots(responses.len());
                        }
                        schedule_client_wakeup(&mut self.to_wake, id);
                    }
                }
                CoreOutput::SendShared {
                    client: id,
                    frame,
                    answer,
                    splice,
                } => {
                    if let Some(client) = &self.clients[slot_index(id)] {
                        self.latency.on_response(client, &answer, frame, now);
                        let responses = [(answer, frame.len())];
                        deliver_responses(client, frame, &responses, now, &mut count, |outbox| {
                            outbox.push_shared_response(memory, frame, splice);
                        });
                        context.throttles.release_request_slots(1);
                        schedule_client_wakeup(&mut self.to_wake, id);
                    }
                }
                CoreOutput::Established {
                    client: id,
                    session,
                    timeout_ms,
                    created,
                    frame,
                } => {
                    if let Some(client) = &self.clients[slot_index(id)] {
                        self.context.metrics.packets_sent.add(1);
                        if created.is_some() {
                            count.record_new_session(now - client.connect_time());
                        }
                        client.write_to_send_queue(memory, |out, stats| {
                            out.extend_from_slice(frame);
                            stats.record_sent(1);
                            if let Some(zxid) = created {
                                stats.record_completed(connect_request_stats(client, zxid, now));
                            }
                        });
                        self.reporter.on_established(
                            client,
                            session,
                            timeout_ms,
                            created.is_some(),
                        );
                        client.set_session(session, timeout_ms);
                        schedule_client_wakeup(&mut self.to_wake, id);
                    }
                }
                CoreOutput::Pause { client: id, reason } => {
                    if let Some(client) = &self.clients[slot_index(id)] {
                        client.set_pause_reason(reason);
                        schedule_client_wakeup(&mut self.to_wake, id);
                    }
                }
                CoreOutput::Confirmed { client, at_ms } => {
                    if let Some(client) = &self.clients[slot_index(client)] {
                        client.on_confirmed(at_ms);
                    }
                }
                CoreOutput::Aborted { client } => {
                    if let Some(client) = &self.clients[slot_index(client)] {
                        client.mark_aborted();
                    }
                }
                CoreOutput::Close { client: id } => {
                    if let Some(client) = &self.clients[slot_index(id)] {
                        client.close();
                        schedule_client_wakeup(&mut self.to_wake, id);
                    }
                }
                CoreOutput::Release { client } => {
                    if let Some(client) = self.clients[slot_index(client)].take() {
                        // Release the throttle slots of requests that will never get a response.
                        context
                            .throttles
                            .release_request_slots(client.outstanding_requests());
                    }
                    context.clients.table.release_id(client);
                }
                CoreOutput::Mode { mode, epoch } => {
                    if let Some(quorum) = &mut self.quorum {
                        quorum.set_following(mode == Some(ServerMode::Follower));
                    }
                    set_mode(&self.context, mode, epoch);
                    self.admission.on_role_change();
                    // Connections that were kept across a leader change resume their reads.
                    let clients = self.clients.iter().flatten();
                    self.to_wake.extend(clients.map(|client| client.id));
                }
                CoreOutput::Disk(request) => {
                    self.is_replacing_tree |=
                        *request == DiskRequest::Install(QuarantinePolicy::All);
                    self.log.push_disk_request(*request);
                }
                CoreOutput::State { link, begin, image } => {
                    if let Some(quorum) = &self.quorum {
                        quorum.send_snapshot(link, &begin, *image);
                    }
                }
                CoreOutput::Network(output) => {
                    if let Some(quorum) = &mut self.quorum {
                        quorum.execute_network_action(output);
                    }
                }
            }
        }
        drop(copies);
        if next_eviction_bytes > 0 {
            Evictor::relieve_overflow(memory, &mut OpenConnections(&context.clients.table));
        }
        count.flush_to_metrics();
        // Send each peer's packets from this iteration in one write.
        if let Some(quorum) = &mut self.quorum {
            quorum.flush();
        }
        let log_rate = context.storage.log_progress.bytes_per_ms();
        self.admission.on_outputs(&self.core, logged, log_rate);
        self.latency.on_iteration_end();
    }

    /// Must be called before the outputs that close or release the events' connections.
    #[cold]
    fn report_events(&mut self, events: Vec<CoreEvent>, now: i64) {
        let circumstances = RoleCircumstances {
            quorum: self.quorum.as_ref(),
            transfer: self.transfer.as_ref().map(|transfer| transfer.trigger),
        };
        for event in events {
            if let CoreEvent::MultiReadRejected { client, ops } = event
                && let Some(client) = &self.clients[slot_index(client)]
            {
                let log = &self.context.diagnostics.multi_read_log;
                log.record_rejection(&self.context, client, ops);
            }
            self.reporter
                .on_core_event(event, &self.clients, circumstances, now);
        }
    }

    /// Passes pending audit entries to the audit log. This must be called while the clients that
    /// the entries refer to are still registered.
    fn write_audit_entries(&mut self) {
        let Some(audit) = &self.context.security.audit else {
            return;
        };
        let entries = self.core.take_audit_entries().into_iter();
        audit.record_client_operations(entries.map(|audited| {
            let by = audited.by.as_ref();
            let client = by.and_then(|by| self.clients[slot_index(by.client)].as_ref());
            (audited, client.map(|client| client.address.ip()))
        }));
    }
}

/// Starts or stops serving clients. The caller holds the database lock.
fn set_mode(context: &ServerContext, mode: Option<ServerMode>, epoch: u32) {
    let mut status = context.status.lock();
    status.mode = mode;
    status.serves =
        mode.is_some() && (mode != Some(ServerMode::Leader) || leader_serves_clients(context));
    status.since = context.clock.elapsed_micros();
    status.epoch = epoch;
    drop(status);
    context.status.notify_mode_change();
    context.metrics.proposal_size.reset();
    if mode.is_some_and(|mode| mode != ServerMode::Standalone) {
        context.metrics.on_role_started();
    }
    match mode {
        Some(ServerMode::ReadOnly) => {
            tracing::info!("Read-only server started: there is no leader")
        }
        // The core reports this as an event.
        Some(_) => {}
        None => tracing::info!("not serving clients: there is no leader"),
    }
}

fn leader_serves_clients(context: &ServerContext) -> bool {
    let ensemble = context.config.ensemble.as_ref();
    ensemble.is_none_or(|own| own.settings.leader.serves_clients)
}

/// Schedules a wake-up of the client's connection task, coalescing consecutive wake-ups for the
/// same client.
fn schedule_client_wakeup(pending_wakeups: &mut Vec<ClientId>, client: ClientId) {
    if pending_wakeups.last() != Some(&client) {
        pending_wakeups.push(client);
    }
}

/// Returns the statistics entry for the connect request of a connection.
fn connect_request_stats(client: &ClientHandle, zxid: Zxid, now: i64) -> CompletedRequest {
    CompletedRequest {
        op: OpCode::CreateSession,
        cxid: 0,
        zxid,
        at_ms: ms_from_micros(now),
        latency_ms: ms_from_micros(now - client.connect_time()),
    }
}
