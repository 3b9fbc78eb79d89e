//! Explains failed TLS handshakes between nodes, and logs each cause with backoff.
//!
//! Invariant: the log keeps one entry per hint, however many peers connect.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use dunlin_net::retry_pause;
use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, InvalidMessage};
use tokio::time::Instant;

/// Bounds for the pause between two lines with the same cause. Peers redial several times a second.
const PAUSE_MIN: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// Finds the TLS error in an error's chain of sources.
pub(crate) fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // `io::Error::source` skips the error that it wraps.
    let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    wrapped.and_then(|inner| inner.downcast_ref::<rustls::Error>()).or_else(|| tls_error(error.source()?))
}

/// Returns the likely cause and fix, if a TLS misconfiguration explains the error.
pub(crate) fn tls_hint(error: &(dyn Error + 'static)) -> Option<&'static str> {
    match tls_error(error)? {
        // A different CA with the same name shows up as a bad signature.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => Some("this node's CA did not sign the peer's certificate; use the same CA on all nodes"),
        rustls::Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::DecryptError | AlertDescription::BadCertificate,
        ) => Some("the peer rejected this node's certificate; use the same CA and TLS name on all nodes"),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            Some("the peer is not using TLS; set `cluster.tls` on all nodes or on none")
        }
        _ => None,
    }
}

/// Logs the cluster port's failed handshakes.
#[derive(Default)]
pub(super) struct FailureLog(Mutex<BTreeMap<Option<&'static str>, Repeats>>);

#[derive(Clone, Copy)]
struct Repeats {
    next_line_at: Instant,
    lines: u32,
    left_out: u64,
}

impl FailureLog {
    pub(super) fn log(&self, error: &io::Error, from: Option<SocketAddr>) {
        let hint = tls_hint(error);
        let from = from.map(tracing::field::display);
        if let Some(left_out) = self.admit(hint, Instant::now()) {
            tracing::warn!(from, %error, hint, left_out, "TLS handshake failed on the cluster port");
        }
    }

    /// Returns how many lines were suppressed since the last one, or `None` to suppress this one too.
    fn admit(&self, hint: Option<&'static str>, now: Instant) -> Option<u64> {
        let mut causes = self.0.lock();
        let repeats = causes.entry(hint).or_insert(Repeats { next_line_at: now, lines: 0, left_out: 0 });
        if now < repeats.next_line_at {
            repeats.left_out += 1;
            return None;
        }
        // After a long quiet period, this is a new incident.
        if now > repeats.next_line_at + PAUSE_MAX {
            repeats.lines = 0;
        }
        repeats.next_line_at = now + retry_pause(PAUSE_MIN, PAUSE_MAX, repeats.lines);
        repeats.lines = repeats.lines.saturating_add(1);
        Some(std::mem::take(&mut repeats.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_cause_is_logged_with_backoff_and_hides_no_other_cause() {
        let (log, began) = (FailureLog::default(), Instant::now());
        let admit = |hint, second: u64| log.admit(hint, began + Duration::from_secs(second));
        let lines: Vec<_> = (0..300).filter_map(|second| Some((second, admit(None, second)?))).collect();
        assert_eq!(lines, [(0, 0), (30, 29), (90, 59), (210, 119)]);
        assert_eq!(admit(Some("wrong CA"), 300), Some(0));
        assert_eq!((admit(None, 3_000), admit(None, 3_030)), (Some(89), Some(0)));
    }
}
