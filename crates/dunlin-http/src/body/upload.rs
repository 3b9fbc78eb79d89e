//! The request body that hyper reads. The exchange can watch its progress, pause it and stop it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use super::length::Length;
use super::request::{BoxBody, Kind, Replay};
use crate::error::UploadError;

/// Supplies the body for each attempt of a request.
pub(crate) enum Source {
    Empty,
    Bytes(Bytes),
    /// Shared with the attempt, so that an unread body is still available for the next one.
    Stream(Arc<Mutex<Stream>>),
    Replay(Replay),
}

pub(crate) struct Stream {
    body: BoxBody,
    is_read: bool,
}

impl Source {
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::Empty => Self::Empty,
            Kind::Bytes(bytes) => Self::Bytes(bytes),
            Kind::Stream(body) => Self::Stream(Arc::new(Mutex::new(Stream { body, is_read: false }))),
            Kind::Replay(make) => Self::Replay(make),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    /// Whether another attempt could send the whole body.
    pub(crate) fn can_be_sent_again(&self) -> bool {
        match self {
            Self::Empty | Self::Bytes(_) | Self::Replay(_) => true,
            Self::Stream(stream) => !stream.lock().is_read,
        }
    }

    /// Creates the body for one attempt. `announced` is the request's `Content-Length`.
    pub(crate) fn attempt(&self, announced: Option<u64>, progress: Option<&Arc<Progress>>) -> Upload {
        let payload = match self {
            Self::Empty => return Upload(None),
            Self::Bytes(bytes) => Payload::Bytes(Some(bytes.clone())),
            Self::Stream(stream) => Payload::Stream(stream.clone()),
            Self::Replay(make) => {
                Payload::Stream(Arc::new(Mutex::new(Stream { body: make(), is_read: false })))
            }
        };
        // If the request has no `Content-Length`, hyper adds one from the known length of the body.
        let announced = announced.or_else(|| payload.exact_len());
        let outgoing = Outgoing { payload, length: Length::new(announced), progress: progress.cloned() };
        // hyper never polls a body that has already ended.
        if outgoing.is_at_end() {
            outgoing.end();
        }
        Upload(Some(Box::new(outgoing)))
    }
}

/// An attempt's upload progress, shared with the exchange.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    flags: AtomicU8,
    body: AtomicWaker,
    exchange: AtomicWaker,
}

const ENDED: u8 = 1;
const PAUSED: u8 = 2;
const STOPPED: u8 = 4;

impl Progress {
    /// Starts tracking a new body. A paused body waits for [`Progress::allow`].
    pub(crate) fn new(is_paused: bool) -> Self {
        Self { flags: AtomicU8::new(if is_paused { PAUSED } else { 0 }), ..Self::default() }
    }

    /// Resumes a paused body.
    pub(crate) fn allow(&self) {
        self.flags.fetch_and(!PAUSED, Ordering::AcqRel);
        self.body.wake();
    }

    /// Makes the body fail, so that nothing more of it is sent.
    pub(crate) fn stop(&self) {
        self.flags.fetch_or(STOPPED, Ordering::AcqRel);
        self.body.wake();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.is(ENDED)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is(PAUSED)
    }

    /// Registers the exchange to be woken when the body ends.
    pub(crate) fn watch(&self, cx: &Context<'_>) {
        self.exchange.register(cx.waker());
    }

    fn end(&self) {
        self.flags.fetch_or(ENDED, Ordering::AcqRel);
        self.exchange.wake();
    }

    fn is(&self, flag: u8) -> bool {
        self.flags.load(Ordering::Acquire) & flag != 0
    }

    /// Stays pending while the body is paused, and fails if it was stopped.
    fn poll_released(&self, cx: &Context<'_>) -> Poll<Result<(), Stopped>> {
        if !self.is(PAUSED | STOPPED) {
            return Poll::Ready(Ok(()));
        }
        self.body.register(cx.waker());
        if self.is(STOPPED) {
            return Poll::Ready(Err(Stopped));
        }
        if self.is(PAUSED) { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

/// Reported when the response is complete and the rest of the request is not sent.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the response was complete before the end of the request")]
pub(crate) struct Stopped;

/// The body that hyper reads during one attempt. It is boxed because most requests have no body, and this
/// type is moved often.
pub(crate) struct Upload(Option<Box<Outgoing>>);

struct Outgoing {
    payload: Payload,
    /// Only used for streams. The length of an in-memory body has already been checked.
    length: Length,
    progress: Option<Arc<Progress>>,
}

enum Payload {
    Bytes(Option<Bytes>),
    Stream(Arc<Mutex<Stream>>),
}

impl Outgoing {
    fn is_at_end(&self) -> bool {
        self.payload.is_at_end() && !self.length.is_open()
    }

    fn end(&self) {
        if let Some(progress) = &self.progress {
            progress.end();
        }
    }
}

impl Payload {
    fn exact_len(&self) -> Option<u64> {
        match self {
            Self::Bytes(_) => None,
            Self::Stream(stream) => stream.lock().body.size_hint().exact(),
        }
    }

    fn is_at_end(&self) -> bool {
        match self {
            Self::Bytes(bytes) => bytes.is_none(),
            Self::Stream(stream) => stream.lock().body.is_end_stream(),
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UploadError>>> {
        let Some(this) = self.0.as_deref_mut() else { return Poll::Ready(None) };
        if let Some(progress) = &this.progress {
            match progress.poll_released(cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(stopped)) => return Poll::Ready(Some(Err(UploadError(stopped.into())))),
                Poll::Pending => return Poll::Pending,
            }
            // A body that is always ready would otherwise not notice that it was stopped.
            progress.body.register(cx.waker());
        }

        let (polled, is_last) = match &mut this.payload {
            Payload::Bytes(bytes) => (Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))), true),
            Payload::Stream(stream) => {
                let mut stream = stream.lock();
                stream.is_read = true;
                let polled = this.length.poll_frame(&mut stream.body, cx);
                let is_at_end = stream.body.is_end_stream() && !this.length.is_open();
                let is_last = matches!(polled, Poll::Ready(None)) || is_at_end;
                (polled, is_last)
            }
        };

        if is_last && polled.is_ready() {
            this.end();
        }
        polled.map_err(UploadError)
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|outgoing| outgoing.is_at_end())
    }

    fn size_hint(&self) -> SizeHint {
        match self.0.as_ref().map(|outgoing| &outgoing.payload) {
            None | Some(Payload::Bytes(None)) => SizeHint::with_exact(0),
            Some(Payload::Bytes(Some(bytes))) => SizeHint::with_exact(bytes.len() as u64),
            Some(Payload::Stream(stream)) => stream.lock().body.size_hint(),
        }
    }
}
