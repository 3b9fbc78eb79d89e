//! Counts request outcomes and records a latency histogram.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;

/// The histogram's upper bound in microseconds: one hour.
const TIME_MAX_US: u64 = 3_600_000_000;

/// Maximum number of distinct error codes. Any others share one counter.
const CODES_MAX: usize = 32;

/// The result of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A response; `len` is the length of its body.
    Responded { len: usize },
    /// An error response.
    Rejected { code: u32 },
    /// The request timed out.
    TimedOut,
    /// The connection ended before the response.
    Disconnected,
    /// The connection had ended before the request was sent; `len` is the length of its body.
    Unsent { len: usize },
}

/// The counts for a run, or for a subset of its clients.
#[derive(Debug, Clone)]
pub(super) struct Counts {
    /// Sent requests or notifications.
    pub(super) sent: u64,
    /// Responses to them, including errors.
    pub(super) responses: u64,
    /// Responses that arrived during the measurement, regardless of when their requests were sent.
    pub(super) responses_in_time: u64,
    pub(super) errors: BTreeMap<u32, u64>,
    /// Errors beyond the limit on distinct codes.
    pub(super) other_errors: u64,
    /// Lost requests, including those sent during warm-up.
    pub(super) timed_out: u64,
    pub(super) disconnected: u64,
    /// Scheduled requests that were not sent because too many were in flight.
    pub(super) unsent: u64,
    /// Scheduled requests that were not sent because the connection had ended.
    pub(super) unsent_disconnected: u64,
    /// Clients that disconnected before the run ended.
    pub(super) dropped: u64,
    pub(super) pushes: u64,
    pub(super) bytes_out: u64,
    pub(super) bytes_in: u64,
    pub(super) times_us: Histogram<u64>,
}

impl Counts {
    /// Creates zeroed counts.
    ///
    /// # Errors
    ///
    /// Never fails, because the histogram's bounds are valid.
    pub(super) fn new() -> Result<Self, hdrhistogram::CreationError> {
        Ok(Self {
            sent: 0,
            responses: 0,
            responses_in_time: 0,
            errors: BTreeMap::new(),
            other_errors: 0,
            timed_out: 0,
            disconnected: 0,
            unsent: 0,
            unsent_disconnected: 0,
            dropped: 0,
            pushes: 0,
            bytes_out: 0,
            bytes_in: 0,
            times_us: Histogram::new_with_bounds(1, TIME_MAX_US, 3)?,
        })
    }

    /// Counts a sent request.
    pub(super) fn send(&mut self, body_len: usize) {
        self.sent += 1;
        self.bytes_out += count(body_len);
    }

    /// Records a request's outcome, `took` after it was due. Warm-up requests count only if they are lost.
    pub(super) fn end(&mut self, outcome: Outcome, took: Duration, is_measured: bool) {
        match outcome {
            Outcome::TimedOut => self.timed_out += 1,
            Outcome::Disconnected => self.disconnected += 1,
            Outcome::Unsent { len } => {
                self.unsent_disconnected += 1;
                if is_measured {
                    self.sent -= 1;
                    self.bytes_out -= count(len);
                }
            }
            Outcome::Responded { .. } | Outcome::Rejected { .. } if !is_measured => {}
            Outcome::Responded { len } => {
                self.bytes_in += count(len);
                self.count_response(took);
            }
            Outcome::Rejected { code } => {
                if self.errors.len() < CODES_MAX || self.errors.contains_key(&code) {
                    *self.errors.entry(code).or_default() += 1;
                } else {
                    self.other_errors += 1;
                }
                self.count_response(took);
            }
        }
    }

    fn count_response(&mut self, took: Duration) {
        self.responses += 1;
        self.times_us.saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
    }

    /// Counts a push.
    pub(super) fn push(&mut self, len: usize) {
        self.pushes += 1;
        self.bytes_in += count(len);
    }

    /// The number of requests without a response.
    pub(super) fn lost(&self) -> u64 {
        self.timed_out + self.disconnected
    }

    /// Adds other counts to these.
    pub(super) fn add(&mut self, other: &Self) {
        self.sent += other.sent;
        self.responses += other.responses;
        self.responses_in_time += other.responses_in_time;
        self.other_errors += other.other_errors;
        self.timed_out += other.timed_out;
        self.disconnected += other.disconnected;
        self.unsent += other.unsent;
        self.unsent_disconnected += other.unsent_disconnected;
        self.dropped += other.dropped;
        self.pushes += other.pushes;
        self.bytes_out += other.bytes_out;
        self.bytes_in += other.bytes_in;
        for (code, errors) in &other.errors {
            *self.errors.entry(*code).or_default() += errors;
        }
        // This cannot fail, since the bounds are the same.
        self.times_us.add(&other.times_us).unwrap_or_default();
    }
}

fn count(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn only_losses_of_the_warm_up_are_counted() {
        let mut counts = Counts::new().unwrap();
        counts.end(Outcome::Responded { len: 3 }, MS, false);
        counts.end(Outcome::Rejected { code: 404 }, MS, false);
        assert_eq!((counts.responses, counts.bytes_in, counts.times_us.len()), (0, 0, 0));
        counts.end(Outcome::TimedOut, MS, false);
        counts.end(Outcome::Disconnected, MS, true);
        assert_eq!(counts.lost(), 2);
    }

    #[test]
    fn a_request_without_a_connection_is_neither_sent_nor_lost() {
        let mut counts = Counts::new().unwrap();
        counts.send(7);
        counts.end(Outcome::Unsent { len: 7 }, MS, true);
        counts.end(Outcome::Unsent { len: 7 }, MS, false);
        assert_eq!((counts.sent, counts.bytes_out, counts.lost(), counts.unsent_disconnected), (0, 0, 0, 2));
    }

    #[test]
    fn counts_can_be_added() {
        let mut all = Counts::new().unwrap();
        for code in [404, 503] {
            let mut one = Counts::new().unwrap();
            one.send(7);
            one.end(Outcome::Responded { len: 2 }, MS, true);
            one.end(Outcome::Rejected { code }, 3 * MS, true);
            one.push(5);
            all.add(&one);
        }
        assert_eq!((all.sent, all.responses, all.pushes), (2, 4, 2));
        assert_eq!((all.bytes_out, all.bytes_in), (14, 14));
        assert_eq!(all.errors, BTreeMap::from([(404, 1), (503, 1)]));
        assert_eq!((all.times_us.len(), all.times_us.min(), all.times_us.max() / 10), (4, 1000, 300));
    }

    #[test]
    fn the_number_of_error_codes_is_bounded() {
        let mut counts = Counts::new().unwrap();
        for code in 0..1000 {
            counts.end(Outcome::Rejected { code }, MS, true);
        }
        assert_eq!((counts.errors.len(), counts.other_errors), (CODES_MAX, 968));
    }
}
