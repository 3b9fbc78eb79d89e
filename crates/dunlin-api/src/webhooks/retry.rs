//! The retry policy for requests that an application didn't accept. The caller supplies the time.
//!
//! While an application is down, the same events are retried indefinitely. If it rejects an event but accepts
//! an empty request, the event is eventually dropped, because it would block all later ones.
//!
//! | response | reaction |
//! |---|---|
//! | no connection, 408, 429, 503, or `retry-after` | retry. Honor `retry-after` unless the node is stopping |
//! | 413 | halve the size of all further requests, or suspect a request's only event |
//! | 400, 403, 422 | send events one by one after three attempts, and suspect one after 10 s |
//! | any other status, or no response | the same, but after 5 minutes |
//!
//! A wrong secret or URL fails the empty request too, so it loses nothing.

use std::time::Duration;

use http::StatusCode;

/// How many times a batch may fail before its events are sent one by one.
const FAILURES_MAX: u32 = 3;
/// How long to retry an event that the application calls invalid, and one that it fails on. In the second
/// case its database may be down.
const INVALID_PATIENCE: Duration = Duration::from_secs(10);
pub(super) const FAILED_PATIENCE: Duration = Duration::from_secs(300);

/// Why a request was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Connecting failed, or the application asked for a later retry. The events aren't the cause.
    Unavailable,
    /// Status 413.
    TooLong,
    /// Validation or a firewall rejected the request.
    Invalid,
    /// Any other status, or no response.
    Failed,
}

impl Cause {
    pub(super) const fn of(status: StatusCode, has_retry_after: bool) -> Self {
        match status.as_u16() {
            408 | 429 | 503 => Self::Unavailable,
            _ if has_retry_after => Self::Unavailable,
            413 => Self::TooLong,
            400 | 403 | 422 => Self::Invalid,
            _ => Self::Failed,
        }
    }
}

/// The next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Retry the request after a delay.
    Retry,
    /// Send smaller requests from now on.
    Shorten,
    /// Send the request's events one by one.
    Split,
    /// Drop the request's only event if the application accepts an empty request and then rejects the event
    /// again.
    Suspect,
}

impl Step {
    /// The step for deferrable events. No grace period is needed, because a suspect event isn't dropped yet.
    pub(super) const fn without_patience(cause: Cause, events: usize) -> Self {
        match (cause, events) {
            (Cause::Unavailable, _) => Self::Retry,
            (_, 0 | 1) => Self::Suspect,
            (Cause::TooLong, _) => Self::Shorten,
            (Cause::Invalid | Cause::Failed, _) => Self::Split,
        }
    }
}

/// The failures of one request, since the application was last unavailable.
#[derive(Debug, Default)]
pub(super) struct Failures {
    count: u32,
    since: Option<Duration>,
}

impl Failures {
    /// Handles a failure of a request with this number of events.
    pub(super) fn handle(&mut self, now: Duration, cause: Cause, events: usize) -> Step {
        let patience = match cause {
            Cause::Unavailable => {
                *self = Self::default();
                return Step::Retry;
            }
            Cause::TooLong => Duration::ZERO,
            Cause::Invalid => INVALID_PATIENCE,
            Cause::Failed => FAILED_PATIENCE,
        };
        self.count = self.count.saturating_add(1);
        let since = *self.since.get_or_insert(now);
        match events {
            1 if now >= since + patience => Step::Suspect,
            2.. if cause == Cause::TooLong => Step::Shorten,
            2.. if self.count >= FAILURES_MAX => Step::Split,
            _ => Step::Retry,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps after failures at these times in seconds.
    fn steps<const N: usize>(events: usize, failures: [(u64, u16); N]) -> [Step; N] {
        let mut state = Failures::default();
        failures.map(|(seconds, status)| {
            let cause = Cause::of(StatusCode::from_u16(status).unwrap(), false);
            state.handle(Duration::from_secs(seconds), cause, events)
        })
    }

    #[test]
    fn request_with_several_events_becomes_smaller_unless_the_application_is_unavailable() {
        use Step::{Retry, Shorten, Split};
        assert_eq!(steps(9, [(0, 413)]), [Shorten]);
        assert_eq!(steps(9, [(0, 500), (1, 500), (3, 500)]), [Retry, Retry, Split]);
        assert_eq!(steps(9, [(0, 503), (1, 429), (3, 503), (9_999, 503)]), [Retry; 4]);
    }

    #[test]
    fn single_event_is_suspected_after_a_time_that_depends_on_the_status() {
        use Step::{Retry, Suspect};
        assert_eq!(steps(1, [(0, 413)]), [Suspect]);
        assert_eq!(steps(1, [(5, 422), (14, 422), (15, 422)]), [Retry, Retry, Suspect]);
        assert_eq!(steps(1, [(0, 500), (299, 502), (300, 500)]), [Retry, Retry, Suspect]);
        assert_eq!(steps(1, [(0, 500), (299, 503), (300, 500), (9_999, 503)]), [Retry; 4]);
    }
}
