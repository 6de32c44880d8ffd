//! Response bodies, sent in chunks. A large body holds a semaphore permit until it has been sent.

use std::fmt;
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

/// The parts of a text of unknown length. Each is built when the previous one has been sent.
type TextSteps = Box<dyn Iterator<Item = io::Result<String>> + Send + Sync>;

/// The content of a response.
pub(crate) enum ResponseContent {
    Text(String),
    /// A file to stream, with the semaphore permit that limits concurrent downloads.
    File(File, OwnedSemaphorePermit),
    Steps(TextSteps),
}

impl fmt::Debug for ResponseContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => text.fmt(f),
            Self::File(file, _) => file.fmt(f),
            Self::Steps(_) => f.write_str("Steps"),
        }
    }
}

pub(crate) struct ResponseBody {
    source: BodySource,
    /// The number of bytes left to send, if it is known.
    length: Option<u64>,
    permit: Option<OwnedSemaphorePermit>,
}

enum BodySource {
    Text(Bytes),
    File(mpsc::Receiver<io::Result<Bytes>>),
    Steps {
        steps: TextSteps,
        /// Whether other tasks have had a turn since the last step.
        has_yielded: bool,
    },
}

impl ResponseBody {
    pub(super) fn from_short_text(text: impl Into<Bytes>) -> Self {
        let text = text.into();
        Self {
            length: Some(text.len() as u64),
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
            ResponseContent::Steps(steps) => return Some(Self::from_steps(steps)),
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

    fn from_steps(steps: TextSteps) -> Self {
        Self {
            source: BodySource::Steps {
                steps,
                has_yielded: true,
            },
            length: None,
            permit: None,
        }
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
            length: Some(length),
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
        if self.is_end_stream() {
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
            BodySource::Steps { steps, has_yielded } => {
                *has_yielded = !*has_yielded;
                if *has_yielded {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                let frame = |text: String| Frame::data(text.into());
                return Poll::Ready(steps.next().map(|step| step.map(frame)));
            }
        };
        self.length = self
            .length
            .map(|length| length.saturating_sub(chunk.len() as u64));
        if self.is_end_stream() {
            self.permit = None;
        }
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.length == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}
