//! Classifies an attempt that received no response, and decides whether its request may be retried.

use http::Request;
use hyper::client::conn::TrySendError;

use super::prepared::PreparedRequest;
use crate::body::Upload;
use crate::conn::{Lease, Mark};
use crate::error::{Error, ErrorKind, TimeoutKind, is_task_gone};
use crate::stats::CloseCause;

/// An attempt that received no response.
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Whether the request may be retried.
    pub(crate) may_retry: bool,
    /// Whether an HTTP/2 server rejected the stream, in which case the same connection could serve the next
    /// attempt.
    pub(crate) is_refused: bool,
}

/// The reason that no response headers arrived.
pub(super) enum NoHeader {
    /// hyper failed. `is_unsent` means that it had not started sending the request. Only HTTP/2 uses the
    /// flag, since the meter tracks how much of an HTTP/1 request was written.
    Failed { error: hyper::Error, is_unsent: bool },
    /// The wait timed out or was canceled.
    Ended(Error),
}

impl From<hyper::Error> for NoHeader {
    fn from(error: hyper::Error) -> Self {
        Self::Failed { error, is_unsent: false }
    }
}

impl From<TrySendError<Request<Upload>>> for NoHeader {
    fn from(mut error: TrySendError<Request<Upload>>) -> Self {
        let is_unsent = error.take_message().is_some();
        Self::Failed { error: error.into_error(), is_unsent }
    }
}

/// Decides whether to retry, following Go's rules, and returns the connection to the pool.
pub(super) fn fail(
    mut lease: Lease,
    prepared: &PreparedRequest<'_>,
    mark: Mark,
    can_repeat: bool,
    no_header: NoHeader,
) -> Failure {
    let (conn, is_reused) = (lease.conn.clone(), lease.reuse.is_reused);
    let is_http1 = conn.is_http1();
    let is_orphaned = matches!(&no_header, NoHeader::Failed { error, .. } if is_task_gone(error));
    let (error, is_unsent, is_refused) = match no_header {
        NoHeader::Ended(error) => (error, false, false),
        NoHeader::Failed { error, is_unsent } => {
            let is_refused = is_unprocessed(&error);
            let error = match (conn.cause(), conn.meter.take_write_error()) {
                (Some(cause), _) if cause != CloseCause::Timeout => Error::from_close(cause),
                (_, Some(write_error)) if !error.is_parse() && !error.is_user() => {
                    Error::from_write(write_error)
                }
                _ => Error::from_hyper(error),
            };
            (error, is_unsent, is_refused)
        }
    };
    let has_sent = if is_http1 { conn.meter.has_sent_since(mark) } else { !is_unsent };
    let is_lost = error.kind() == ErrorKind::ClosedByPeer;
    let is_silent = !conn.meter.has_received_since(mark);
    let is_unanswered = if is_http1 { is_silent } else { is_orphaned };
    let is_harmless = is_refused || is_reused && (!has_sent || (prepared.is_idempotent && is_unanswered));
    if is_orphaned || (is_silent && error.kind() == ErrorKind::Timeout(TimeoutKind::ResponseHeader)) {
        // The failure isn't limited to this stream, so retire the connection even if it is HTTP/2.
        lease.end_with_this();
    }
    let cause = match error.kind() {
        ErrorKind::Timeout(_) => CloseCause::Timeout,
        ErrorKind::Cancelled => CloseCause::Cancelled,
        ErrorKind::ClosedByPeer => CloseCause::Peer,
        _ => CloseCause::Exchange,
    };
    // The error is reported in any case.
    lease.release(Err(cause)).ok();
    // The attempt may have consumed a previously unread body stream.
    let is_whole = can_repeat && prepared.body.can_be_sent_again();
    Failure {
        error: error.to(&conn.info.key).having_sent(has_sent),
        may_retry: is_whole && is_lost && is_harmless,
        is_refused,
    }
}

/// Whether an HTTP/2 server left the request unprocessed: either it rejected the stream, or the stream ID is
/// above the last one in its GOAWAY. Lower streams receive a response instead of this error.
fn is_unprocessed(error: &hyper::Error) -> bool {
    let mut source = std::error::Error::source(error);
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            let is_after_goaway =
                error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR);
            return is_after_goaway || error.reason() == Some(h2::Reason::REFUSED_STREAM);
        }
        source = error.source();
    }
    false
}
