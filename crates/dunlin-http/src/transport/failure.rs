//! Classifies an attempt that received no response, and decides whether its request may be retried.

use http::Request;
use hyper::client::conn::TrySendError;

use super::prepared::PreparedRequest;
use crate::body::Upload;
use crate::conn::{Conn, Lease, Mark};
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

impl NoHeader {
    const fn hyper_error(&self) -> Option<&hyper::Error> {
        match self {
            Self::Failed { error, .. } => Some(error),
            Self::Ended(_) => None,
        }
    }

    /// Returns the error for the caller. The connection often knows a more specific cause than hyper does.
    fn into_error(self, conn: &Conn) -> Error {
        let error = match self {
            Self::Ended(error) => return error,
            Self::Failed { error, .. } => error,
        };

        match (conn.cause(), conn.meter.take_write_error()) {
            (Some(cause), _) if cause != CloseCause::Timeout => Error::from_close(cause),
            (_, Some(write_error)) if !error.is_parse() && !error.is_user() => Error::from_write(write_error),
            _ => Error::from_hyper(error),
        }
    }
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
    is_retryable: bool,
    no_header: NoHeader,
) -> Failure {
    let conn = lease.conn.clone();
    let is_unsent = matches!(no_header, NoHeader::Failed { is_unsent: true, .. });
    let is_refused = no_header.hyper_error().is_some_and(is_unprocessed);
    let has_lost_task = no_header.hyper_error().is_some_and(is_task_gone);
    let error = no_header.into_error(&conn);

    // A retry is safe if the server can't have processed the request. It's also safe for an idempotent
    // request that may have raced with the server closing an idle connection.
    let has_sent = if conn.is_http1() { conn.meter.has_sent_since(mark) } else { !is_unsent };
    let is_silent = !conn.meter.has_received_since(mark);
    let has_no_response = if conn.is_http1() { is_silent } else { has_lost_task };
    let is_safe =
        is_refused || (lease.history.is_reused && (!has_sent || (prepared.is_idempotent && has_no_response)));

    if has_lost_task || (is_silent && error.kind() == ErrorKind::Timeout(TimeoutKind::ResponseHeader)) {
        // The failure isn't limited to this stream, so retire the connection even if it is HTTP/2.
        lease.forbid_reuse();
    }
    // The error is reported in any case.
    lease.release(Err(close_cause(&error))).ok();

    // The attempt may have consumed a previously unread body stream.
    let is_intact = is_retryable && prepared.body.can_be_sent_again();
    let may_retry = is_intact && is_safe && error.kind() == ErrorKind::ClosedByPeer;
    Failure { error: error.with_target(&conn.info.key).with_sent_bytes(has_sent), may_retry, is_refused }
}

fn close_cause(error: &Error) -> CloseCause {
    match error.kind() {
        ErrorKind::Timeout(_) => CloseCause::Timeout,
        ErrorKind::Cancelled => CloseCause::Cancelled,
        ErrorKind::ClosedByPeer => CloseCause::Peer,
        _ => CloseCause::Exchange,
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
