//! Response bodies, sent in chunks. A large body holds a semaphore permit until it has been sent.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::spawn_blocking;

/// The size of each response chunk, in bytes. A text body longer than this counts against the
/// memory budget for large responses.
const CHUNK_SIZE: usize = 64 << 10;

/// The content of a response.
#[derive(Debug)]
pub(crate) enum ResponseContent {
    Text(String),
    /// A file to stream, with the semaphore permit that limits concurrent downloads.
    File(File, OwnedSemaphorePermit),
}

pub(crate) struct ResponseBody {
    source: BodySource,
    /// The number of bytes left to send.
    length: u64,
    permit: Option<OwnedSemaphorePermit>,
}

enum BodySource {
    Text(Bytes),
    File(mpsc::Receiver<io::Result<Bytes>>),
}

impl ResponseBody {
    pub(super) fn from_short_text(text: impl Into<Bytes>) -> Self {
        let text = text.into();
        Self {
            length: text.len() as u64,
            source: BodySource::Text(text),
            permit: None,
        }
    }

    /// Creates a response body. Returns `None` if the body is large and does not fit in the memory
    /// `budget`, a semaphore with one permit per KiB.
    pub(super) fn new(
        content: ResponseContent,
        budget: &Arc<Semaphore>,
        capacity: u32,
    ) -> Option<Self> {
        let text = match content {
            ResponseContent::Text(text) => text,
            ResponseContent::File(file, permit) => return Some(Self::from_file(file, permit)),
        };
        let permit = if text.len() <= CHUNK_SIZE {
            None
        } else {
            let size = u32::try_from(text.len() >> 10)
                .unwrap_or(capacity)
                .min(capacity);
            Some(Arc::clone(budget).try_acquire_many_owned(size).ok()?)
        };
        Some(Self {
            permit,
            ..Self::from_short_text(text)
        })
    }

    /// Streams a file from a blocking thread that reads one chunk ahead.
    fn from_file(mut file: File, permit: OwnedSemaphorePermit) -> Self {
        let length = file.metadata().map_or(0, |found| found.len());
        let (chunks, source) = mpsc::channel(1);
        spawn_blocking(move || {
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_SIZE);
                let read = (&mut file).take(CHUNK_SIZE as u64).read_to_end(&mut chunk);
                let has_more = matches!(read, Ok(1..));
                // The receiver is dropped if the client disconnects.
                if chunks.blocking_send(read.map(|_| chunk.into())).is_err() || !has_more {
                    return;
                }
            }
        });
        Self {
            source: BodySource::File(source),
            length,
            permit: Some(permit),
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.length == 0 {
            return Poll::Ready(None);
        }
        let chunk = match &mut self.source {
            BodySource::Text(source) => source.split_to(source.len().min(CHUNK_SIZE)),
            BodySource::File(source) => match ready!(source.poll_recv(cx)) {
                Some(Ok(chunk)) if !chunk.is_empty() => chunk,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                // Fail, so that the client does not mistake a truncated file for a complete one.
                Some(Ok(_)) | None => {
                    return Poll::Ready(Some(Err(ErrorKind::UnexpectedEof.into())));
                }
            },
        };
        self.length = self.length.saturating_sub(chunk.len() as u64);
        if self.length == 0 {
            self.permit = None;
        }
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.length == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.length)
    }
}
