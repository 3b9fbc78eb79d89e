//! Per-connection message rate limit: a leaky bucket, plus how long the client has been over its rate.
//!
//! It does no IO and reads no clock. The caller passes the turn's time in milliseconds, and the bucket counts
//! in nanoseconds to avoid division. The agent stops reading until [`FloodMeter::resume_at`], and disconnects
//! the client on [`FloodVerdict::Flooding`].
//!
//! Invariant: in any period, at most the burst plus the rate's allowance, plus one, is accepted.

use dunlin_wire::Millis;

const NANOS_PER_MS: u64 = 1_000_000;
/// How long a connection may exceed its rate continuously. It's long enough for a client to send what it
/// queued while offline.
const FLOOD_MS: u64 = 10_000;
/// Staying within the rate for this long resets the flood timer.
const BREAK_MS: u64 = 1_000;
/// The unit of `over_since` and `paused_until`. At this resolution, a `u32` lasts thirteen years.
const STEP_MS: u64 = 100;

/// The rate limit that all connections share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FloodLimit {
    /// The cost of one message.
    message_ns: u64,
    /// The bucket's capacity.
    full_ns: u64,
}

impl FloodLimit {
    /// Allows `per_second` messages per second after an initial `burst`. `None` means unlimited.
    pub(crate) fn new(per_second: Option<u32>, burst: u32) -> Self {
        let message_ns = per_second.map_or(0, |rate| 1_000_000_000 / u64::from(rate.max(1)));
        Self { message_ns, full_ns: message_ns.saturating_mul(u64::from(burst.max(1))) }
    }
}

/// One connection's bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FloodMeter {
    /// When the bucket will have drained, in nanoseconds.
    empty_at_ns: u64,
    /// When the connection began to exceed its rate, in steps.
    over_since: u32,
    /// When the last pause ends, in steps.
    paused_until: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FloodVerdict {
    /// The connection is within its rate.
    Allowed,
    /// This message is accepted. The next one may be read at this time.
    PauseUntil(Millis),
    /// The connection has been over its rate for too long.
    Flooding,
}

impl FloodMeter {
    /// Returns the time at which the next message may be read.
    pub(super) fn resume_at(&self, limit: &FloodLimit) -> Millis {
        Millis(self.room_at_ns(limit).div_ceil(NANOS_PER_MS))
    }

    #[inline]
    pub(super) fn count(&mut self, now: Millis, limit: &FloodLimit) -> FloodVerdict {
        let now_ns = now.0.saturating_mul(NANOS_PER_MS);
        self.empty_at_ns = self.empty_at_ns.max(now_ns).saturating_add(limit.message_ns);
        if self.room_at_ns(limit) <= now_ns {
            FloodVerdict::Allowed
        } else {
            self.pause(now, self.resume_at(limit))
        }
    }

    /// Returns the time at which the bucket has room for another message, in nanoseconds.
    fn room_at_ns(&self, limit: &FloodLimit) -> u64 {
        self.empty_at_ns.saturating_add(limit.message_ns).saturating_sub(limit.full_ns)
    }

    #[cold]
    fn pause(&mut self, now: Millis, until: Millis) -> FloodVerdict {
        let this = step(now);
        let last = self.paused_until;
        if last == 0 || this.saturating_sub(last) > step(Millis(BREAK_MS)) {
            self.over_since = this;
        }
        // Zero means that there was no pause.
        self.paused_until = step(until).max(1);
        let is_flood = this.saturating_sub(self.over_since) >= step(Millis(FLOOD_MS));
        if is_flood { FloodVerdict::Flooding } else { FloodVerdict::PauseUntil(until) }
    }
}

fn step(at: Millis) -> u32 {
    u32::try_from(at.0 / STEP_MS).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Sends as many messages as the limit accepts, checked every `step_ms`. Returns their number, and when
    /// the client was disconnected.
    fn spoken(limit: &FloodLimit, step_ms: u64, time_ms: u64) -> (u64, Option<u64>) {
        let (mut flood, mut through, mut resume_at) = (FloodMeter::default(), 0, Millis(0));
        for now in (0..time_ms).step_by(usize::try_from(step_ms).unwrap()).map(Millis) {
            while now >= resume_at {
                match flood.count(now, limit) {
                    FloodVerdict::Allowed => through += 1,
                    FloodVerdict::PauseUntil(until) => (through, resume_at) = (through + 1, until),
                    FloodVerdict::Flooding => return (through, Some(now.0)),
                }
            }
        }
        (through, None)
    }

    #[test]
    fn a_flood_is_limited_to_the_rate_and_disconnected_after_ten_seconds() {
        let limit = FloodLimit::new(Some(1000), 2000);
        let (through, ended) = spoken(&limit, 100, 60_000);
        assert!((11_900..=12_100).contains(&through), "{through} messages in ten seconds");
        assert_eq!(ended, Some(10_000));
    }

    #[test]
    fn a_small_burst_does_not_hide_a_flood_behind_a_coarse_clock() {
        let limit = FloodLimit::new(Some(1000), 10);
        assert_eq!(spoken(&limit, 100, 60_000).1, Some(10_000));
    }

    #[test]
    fn bursts_with_breaks_are_never_disconnected() {
        let limit = FloodLimit::new(Some(100), 200);
        let mut flood = FloodMeter::default();
        for round in 0..20_u64 {
            let now = Millis(round * 3_200);
            for n in 0..200 {
                let spoken = flood.count(now, &limit);
                assert_ne!(spoken, FloodVerdict::Flooding);
                assert_eq!(spoken == FloodVerdict::Allowed, n < 199, "message {n} of round {round}");
            }
        }
    }

    #[test]
    fn a_client_within_its_rate_is_never_paused() {
        let limit = FloodLimit::new(Some(1000), 2000);
        let mut flood = FloodMeter::default();
        let spoken = (0..100_000).map(|ms| flood.count(Millis(ms), &limit));
        assert!(spoken.into_iter().all(|spoken| spoken == FloodVerdict::Allowed));
    }

    #[test]
    fn without_a_limit_nothing_is_ever_paused() {
        let limit = FloodLimit::new(None, 0);
        let mut flood = FloodMeter::default();
        assert!((0..100_000).all(|_| flood.count(Millis(5), &limit) == FloodVerdict::Allowed));
    }

    proptest! {
        /// For any times of messages, at most the burst and the rate are accepted.
        #[test]
        fn no_schedule_of_messages_gets_more_than_burst_and_rate(
            rate in 1_u32..5_000, burst in 1_u32..5_000, gaps in prop::collection::vec(0_u64..200, 1..400),
        ) {
            let limit = FloodLimit::new(Some(rate), burst);
            let (mut flood, mut now, mut resume_at, mut through) = (FloodMeter::default(), 0, Millis(0), 0_u64);
            for gap in gaps {
                now += gap;
                for _ in 0..100 {
                    if Millis(now) < resume_at {
                        break;
                    }
                    through += 1;
                    match flood.count(Millis(now), &limit) {
                        FloodVerdict::Allowed => {}
                        FloodVerdict::PauseUntil(until) => resume_at = until,
                        FloodVerdict::Flooding => return Ok(()),
                    }
                }
                let given = now * u64::from(rate) / 1000 + u64::from(burst);
                // The cost of a message is a whole number of nanoseconds, which allows slightly more than the
                // rate.
                prop_assert!(through <= given + given / 100_000 + 1, "{through} of {given} after {now} ms");
            }
        }
    }
}
