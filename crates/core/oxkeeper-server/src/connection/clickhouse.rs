//! The first packets that only ClickHouse and its tools send: extended handshakes and ClickHouse
//! Keeper's four-letter words.

use std::sync::Arc;

use ox_clickhouse_codec::{Codec, CodecError, Handshake};
use ox_config::KeeperCommand;
use ox_jute::{Jute as _, decode, end_frame, start_frame};
use ox_proto::{ConnectRequest, ConnectResponse};

use super::{ClientConnection, CloseReason, new_protocol_state};
use crate::clickhouse;

impl ClientConnection {
    /// Returns the Keeper command that the client has sent, if the extensions are enabled.
    pub(super) fn keeper_command(&self) -> Option<KeeperCommand> {
        self.context.clickhouse.as_ref()?;
        KeeperCommand::from_bytes(*self.protocol.partial_packet().first_chunk()?)
    }

    /// Queues the response to a Keeper command. Does nothing on other connections.
    pub(super) async fn serve_keeper_command(&mut self) {
        let (Some(extensions), Some(command)) = (&self.context.clickhouse, self.keeper_command())
        else {
            return;
        };
        self.context.metrics.packets_received.add(1);
        self.client.with_stats(|stats| stats.record_received(1));
        let address = self.client.address;
        let response =
            clickhouse::execute_command(&self.context, extensions, &self.core, address, command)
                .await;
        self.queue_text(&response);
    }

    /// Reads an extended handshake and installs its codec. Returns `None`, without consuming any
    /// input, if the handshake is a standard one.
    pub(super) async fn read_clickhouse_handshake(
        &mut self,
    ) -> Result<Option<ConnectRequest>, CloseReason> {
        let extensions = self.context.clickhouse.is_some();
        loop {
            let received = self.protocol.partial_packet();
            match Handshake::detect(received, extensions) {
                Handshake::Incomplete => self.buffer_early_requests().await?,
                Handshake::Standard => return Ok(None),
                Handshake::Extended { consumed, .. } if consumed < received.len() => {
                    return Err(CloseReason::Client(CodecError::EarlyRequest.to_string()));
                }
                Handshake::Extended {
                    encoding, request, ..
                } => {
                    let request = decode(&request).map_err(|error| {
                        CloseReason::Client(format!("malformed connect request: {error}"))
                    })?;
                    // Replacing the state discards the buffered request.
                    let ids = Arc::clone(self.protocol.identities());
                    self.protocol = new_protocol_state(&self.context, ids);
                    self.protocol.mark_as_clickhouse();
                    self.socket.set_codec(Codec::new(encoding));
                    return Ok(Some(request));
                }
                Handshake::Refused(refusal) => {
                    // From the version in this response, ClickHouse reports which setting failed.
                    self.client
                        .write_to_send_queue(&self.context.clients.memory, |out, _| {
                            let start = start_frame(out);
                            ConnectResponse::session_rejected(Some(false)).encode(out);
                            end_frame(out, start);
                        });
                    self.flush_within(ox_replica::FlowLimits::DEFAULT.linger())
                        .await?;
                    return Err(CloseReason::Client(format!("handshake refused: {refusal}")));
                }
            }
        }
    }
}
