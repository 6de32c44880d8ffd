//! Passes a connection's outbox to its socket.
//!
//! A client that keeps up has only a tail, which is sent without a lock. A backlog is sent under the
//! outbox's lock, so that an eviction frees all of it at once.

use std::io::{self, ErrorKind, IoSlice};

use ox_replica::ConnectionDriver as _;

use super::{ClientConnection, CloseReason};
use crate::pipeline::latency;

/// How much of a very large response is sent before other connections get their turn.
const MAX_BYTES_PER_SEND: usize = 2 << 20;

/// How much is sent under one acquisition of the lock, for which the core may be waiting. Dividing a
/// value of the default maximum size would cost a tenth more CPU time.
const MAX_BYTES_PER_WRITE: usize = (1 << 20) + (64 << 10);

impl ClientConnection {
    /// Sends as much queued output as the socket accepts, and returns the number of bytes.
    #[inline]
    pub(super) fn send(&mut self) -> io::Result<usize> {
        if self.loses_output() {
            self.client.with_outbox(std::mem::take);
        }
        if self.has_unsent_output && !self.socket.may_be_writable() {
            return Ok(0);
        }
        let mut count = 0;
        self.has_unsent_output = loop {
            if let Some(tail) = self.client.with_outbox(|outbox| outbox.take_tail()) {
                let sent = self.send_bytes(tail.bytes())?;
                count += sent;
                let has_remainder = sent < tail.bytes().len();
                if has_remainder {
                    let memory = &self.context.clients.memory;
                    self.client
                        .with_outbox(|outbox| outbox.put_back(memory, tail, sent));
                }
                break has_remainder;
            }
            match self.send_backlog()? {
                Some(sent) => count += sent,
                None => break true,
            }
            if count >= MAX_BYTES_PER_SEND {
                break true;
            }
        };
        self.client.add_sent_bytes(count);
        self.socket.flush()?;
        latency::on_response_sent(&self.client, &self.context.metrics, self.context.clock);
        Ok(count)
    }

    #[inline]
    fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut sent = 0;
        while sent < bytes.len()
            && let Some(count) = unless_blocked(self.socket.send(&[IoSlice::new(&bytes[sent..])]))?
        {
            sent += count;
        }
        Ok(sent)
    }

    #[inline(never)]
    fn send_backlog(&mut self) -> io::Result<Option<usize>> {
        unless_blocked(self.client.with_outbox(|outbox| {
            outbox.send_backlog(MAX_BYTES_PER_WRITE, |parts| self.socket.send(parts))
        }))
    }

    pub(super) async fn flush(&mut self) -> Result<(), CloseReason> {
        loop {
            self.send()?;
            if !self.is_writing() {
                return Ok(());
            }
            self.socket.writable().await?;
        }
    }
}

#[inline]
fn unless_blocked(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        result => result.map(Some),
    }
}
