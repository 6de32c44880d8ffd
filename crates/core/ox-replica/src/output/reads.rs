//! Queues the responses to the reads that the core serves, which may share large values and child
//! lists with other readers.

use std::ops::Range;

use ox_session::ClientId;

use super::{OutputQueue, QueuedOutput};
use crate::protocol::request::ResponseInfo;
use crate::reads::sharing::{Sharing, SharingOutcome, Splice};

/// How much more output the driver can hold.
#[derive(Clone, Copy, Debug)]
pub struct OutputRoom {
    /// The number of bytes that responses to reads may add.
    pub bytes: usize,
    /// How far one client's responses may exceed their estimates once those bytes are used up.
    pub tolerated_growth: usize,
}

impl Default for OutputRoom {
    fn default() -> Self {
        Self {
            bytes: usize::MAX,
            tolerated_growth: 0,
        }
    }
}

/// A response at the end of the queue's buffer, which has yet to be queued or discarded.
pub(crate) struct ReadResponse {
    frame: Range<usize>,
    /// The shared part, whose offset is relative to the frame.
    splice: Option<Splice>,
    copied_bytes: usize,
}

impl ReadResponse {
    /// Returns the memory that the response needs in addition to any existing copy.
    pub(crate) fn new_bytes(&self) -> usize {
        self.frame.len() + self.copied_bytes
    }
}

impl OutputQueue {
    #[inline]
    pub(crate) fn build_read_response(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>, Option<&mut Sharing>),
    ) -> ReadResponse {
        let mut sharing = Sharing::without_waits();
        let is_held = self.held.is_some();
        let frame = self.write(|out| write(out, (!is_held).then_some(&mut sharing)));
        let splice = match sharing.outcome {
            // A response whose watch has been refused has no body.
            Some(SharingOutcome::Spliced(mut splice)) if splice.offset <= frame.end => {
                splice.extend_frame(&mut self.bytes, frame.start);
                splice.offset -= frame.start;
                Some(splice)
            }
            _ => None,
        };
        ReadResponse {
            frame,
            splice,
            copied_bytes: sharing.copied_bytes,
        }
    }

    /// Returns the encoded response, without its shared part.
    pub(crate) fn frame_of(&self, response: &ReadResponse) -> &[u8] {
        &self.bytes[response.frame.clone()]
    }

    pub(crate) fn discard_read_response(&mut self, response: ReadResponse) {
        self.bytes.truncate(response.frame.start);
    }

    #[inline]
    pub(crate) fn push_read_response(
        &mut self,
        client: ClientId,
        answer: ResponseInfo,
        response: ReadResponse,
    ) {
        let ReadResponse { frame, splice, .. } = response;
        if let Some(held) = &mut self.held {
            held.push(client, Some(answer), |out| {
                out.extend_from_slice(&self.bytes[frame.clone()]);
            });
            self.bytes.truncate(frame.start);
        } else if let Some(splice) = splice {
            self.push(QueuedOutput::SendShared {
                client,
                frame,
                answer,
                splice,
            });
        } else {
            self.push_written_response(client, answer, frame);
        }
    }
}
