//! Checks a streamed request body against its `Content-Length`.
//!
//! hyper stops reading a body after the declared number of bytes, so it would silently truncate a longer one.
//! To catch that, the frame that reaches the declared length is held back until the body ends.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body as _, Frame};

use super::request::BoxBody;
use crate::error::BoxError;

type Polled = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// A mismatch between a body and its `Content-Length`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WrongLength {
    /// The body is longer than declared.
    #[error("the body is longer than its Content-Length of {announced} bytes")]
    Longer {
        /// The declared length.
        announced: u64,
    },
    /// The body is shorter than declared.
    #[error("the body ended {missing} bytes before its Content-Length of {announced}")]
    Shorter {
        /// The declared length.
        announced: u64,
        /// Number of missing bytes.
        missing: u64,
    },
}

/// Tracks a body's length against the declared one.
#[derive(Debug, Default)]
pub(super) struct Length {
    /// `None` if the request has no `Content-Length`.
    announced: Option<u64>,
    received: u64,
    /// The frame that reaches the declared length, held back until the body ends.
    last: Option<Frame<Bytes>>,
    /// Trailers after that frame.
    trailers: Option<Frame<Bytes>>,
}

impl Length {
    pub(super) fn new(announced: Option<u64>) -> Self {
        Self { announced, ..Self::default() }
    }

    /// Whether polling must continue after the inner body ends, to yield a held frame or report missing
    /// bytes.
    pub(super) fn is_open(&self) -> bool {
        self.last.is_some()
            || self.trailers.is_some()
            || self.announced.is_some_and(|announced| self.received < announced)
    }

    /// Polls for the next frame. Fails if the body doesn't match the declared length.
    pub(super) fn poll_frame(&mut self, body: &mut BoxBody, cx: &mut Context<'_>) -> Polled {
        let Some(announced) = self.announced else { return Pin::new(body).poll_frame(cx) };
        if self.last.is_none()
            && let Some(trailers) = self.trailers.take()
        {
            return Poll::Ready(Some(Ok(trailers)));
        }

        while !body.is_end_stream() {
            let Some(frame) = ready!(Pin::new(&mut *body).poll_frame(cx)).transpose()? else { break };
            let Some(data) = frame.data_ref() else {
                if self.last.is_none() {
                    return Poll::Ready(Some(Ok(frame)));
                }
                self.trailers = Some(frame);
                break;
            };

            self.received = self.received.saturating_add(data.len() as u64);
            if self.received > announced {
                return Poll::Ready(Some(Err(WrongLength::Longer { announced }.into())));
            }
            if data.is_empty() && self.last.is_some() {
                continue;
            }
            if self.received < announced {
                return Poll::Ready(Some(Ok(frame)));
            }
            self.last = Some(frame);
        }

        let missing = announced - self.received;
        if missing > 0 {
            return Poll::Ready(Some(Err(WrongLength::Shorter { announced, missing }.into())));
        }
        Poll::Ready(self.last.take().map(Ok))
    }
}
