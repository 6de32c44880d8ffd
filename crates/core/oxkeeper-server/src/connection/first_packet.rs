//! Reads the first packet of a connection: a connect request, a four-letter word or the start of a
//! control request.

use ox_config::four_letter_word::FourLetterCommand;
use ox_proto::ConnectRequest;

use super::{ClientConnection, CloseReason, close_reason, four_letter_words};

impl ClientConnection {
    /// Reads the connect request. If the client sent a four-letter word instead, queues the
    /// response and returns `None`. Also returns `None` for a control connection and for a
    /// ClickHouse Keeper command, which may take longer than the time limit for the first packet.
    pub(super) async fn read_first_packet(
        &mut self,
    ) -> Result<Option<ConnectRequest>, CloseReason> {
        while self.protocol.partial_packet().len() < 4 {
            self.buffer_early_requests().await?;
        }
        if let Some(first) = self.protocol.partial_packet().first_chunk::<4>()
            && let Some(word) = FourLetterCommand::from_bytes(*first)
        {
            self.run_four_letter_word(word).await;
            return Ok(None);
        }
        if self.is_control_connection() || self.keeper_command().is_some() {
            return Ok(None);
        }
        if let Some(request) = self.read_clickhouse_handshake().await? {
            self.context.metrics.packets_received.add(1);
            return Ok(Some(request));
        }
        loop {
            let request = self.protocol.connect_request();
            if let Some(request) = request.map_err(|fault| close_reason(&fault, &self.client))? {
                self.context.metrics.packets_received.add(1);
                return Ok(Some(request));
            }
            self.buffer_early_requests().await?;
        }
    }

    async fn run_four_letter_word(&mut self, four_letter_command: FourLetterCommand) {
        self.context.metrics.packets_received.add(1);
        self.client.with_stats(|stats| stats.record_received(1));
        let argument = match four_letter_command {
            FourLetterCommand::Stmk => self.read_argument().await,
            _ => None,
        };
        let response = four_letter_words::execute_command(
            &self.context,
            &self.core,
            &self.client,
            four_letter_command,
            argument,
        )
        .await;
        self.client
            .write_to_send_queue(&self.context.clients.memory, |out, _| {
                out.extend_from_slice(response.as_bytes())
            });
    }

    /// Reads the eight-byte trace mask that follows the `stmk` command.
    async fn read_argument(&mut self) -> Option<i64> {
        while self.protocol.partial_packet().len() < 12 {
            self.buffer_early_requests().await.ok()?;
        }
        let bytes = self.protocol.partial_packet()[4..].first_chunk::<8>()?;
        Some(i64::from_be_bytes(*bytes))
    }
}
