//! Reads the first packet of a connection: a connect request, a four-letter word or the start of a
//! control request.

use ox_config::four_letter_word::FourLetterCommand;
use ox_proto::ConnectRequest;
use tokio::time::timeout;

use super::four_letter_words::{self, CommandResponse, SteppedResponse};
use super::{ClientConnection, CloseReason, close_reason};

/// The unsent bytes that the socket may hold during a stepped response. A full send buffer takes megabytes
/// of reading to become writable, so a slow reader would seem stalled.
const MAX_UNSENT_BYTES: u32 = 128 << 10;

/// What a client has sent first.
pub(super) enum FirstPacket {
    Connect(ConnectRequest),
    FourLetterWord(CommandResponse),
    /// A control request or a ClickHouse Keeper command, which may take longer than the time limit for
    /// the first packet.
    OtherCommand,
}

impl ClientConnection {
    /// Reads the first packet, and executes it if it is a four-letter word.
    pub(super) async fn read_first_packet(&mut self) -> Result<FirstPacket, CloseReason> {
        while self.protocol.partial_packet().len() < 4 {
            self.buffer_early_requests().await?;
        }
        if let Some(first) = self.protocol.partial_packet().first_chunk::<4>()
            && let Some(word) = FourLetterCommand::from_bytes(*first)
        {
            let response = self.run_four_letter_word(word).await;
            return Ok(FirstPacket::FourLetterWord(response));
        }
        if self.is_control_connection() || self.keeper_command().is_some() {
            return Ok(FirstPacket::OtherCommand);
        }
        if let Some(request) = self.read_clickhouse_handshake().await? {
            self.context.metrics.packets_received.add(1);
            return Ok(FirstPacket::Connect(request));
        }
        loop {
            let request = self.protocol.connect_request();
            if let Some(request) = request.map_err(|fault| close_reason(&fault, &self.client))? {
                self.context.metrics.packets_received.add(1);
                return Ok(FirstPacket::Connect(request));
            }
            self.buffer_early_requests().await?;
        }
    }

    async fn run_four_letter_word(
        &mut self,
        four_letter_command: FourLetterCommand,
    ) -> CommandResponse {
        self.context.metrics.packets_received.add(1);
        self.client.with_stats(|stats| stats.record_received(1));
        let argument = match four_letter_command {
            FourLetterCommand::Stmk => self.read_argument().await,
            _ => None,
        };
        four_letter_words::execute_command(
            &self.context,
            &self.core,
            &self.client,
            four_letter_command,
            argument,
        )
        .await
    }

    /// Sends a four-letter word's response, except for its last step, which is only queued.
    pub(super) async fn respond(&mut self, response: CommandResponse) -> Result<(), CloseReason> {
        let text = match response {
            CommandResponse::Text(text) => text,
            CommandResponse::Stepped(response) => self.send_steps(response).await?,
        };
        self.queue_text(&text);
        Ok(())
    }

    /// Builds each step once the socket has accepted the previous one. Returns the unsent remainder.
    async fn send_steps(&mut self, mut response: SteppedResponse) -> Result<String, CloseReason> {
        let time_limit = self.context.config.limits.sessionless_timeout;
        self.socket.limit_unsent_bytes(MAX_UNSENT_BYTES);
        let output = &mut response.output;
        loop {
            let step = response.report.step(&self.context, output);
            if !step.map_err(|error| CloseReason::Client(error.to_string()))? {
                return Ok(response.output.text + &response.end);
            }
            self.queue_text(&std::mem::take(&mut output.text));
            let Ok(flushed) = timeout(time_limit, self.flush()).await else {
                let reason = "timed out waiting for the client to read a four-letter word's output";
                return Err(CloseReason::Client(reason.into()));
            };
            flushed?;
            tokio::task::yield_now().await;
        }
    }

    pub(super) fn queue_text(&self, text: &str) {
        self.client
            .write_to_send_queue(&self.context.clients.memory, |out, _| {
                out.extend_from_slice(text.as_bytes())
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
