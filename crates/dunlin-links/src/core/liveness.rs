//! Ping scheduling and the idle timeout of a link.

use std::time::{Duration, Instant};

/// Tracks when the other end of a link was last active.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Liveness {
    received_at: Instant,
    silence_max: Duration,
}

impl Liveness {
    /// Starts tracking a new link.
    pub(crate) const fn new(now: Instant, silence_max: Duration) -> Self {
        Self { received_at: now, silence_max }
    }

    /// Records that frames have arrived.
    pub(crate) fn handle_received(&mut self, now: Instant) {
        self.received_at = self.received_at.max(now);
    }

    /// When the link times out unless more frames arrive.
    pub(crate) fn expires_at(&self) -> Instant {
        self.received_at + self.silence_max
    }
}

/// Time until the next multiple of `heartbeat` in a node's uptime, so that one wake-up pings all links.
pub(crate) fn until_next_ping(uptime: Duration, heartbeat: Duration) -> Duration {
    let passed = uptime.as_nanos().checked_rem(heartbeat.as_nanos()).unwrap_or_default();
    heartbeat.saturating_sub(Duration::from_nanos(u64::try_from(passed).unwrap_or_default()))
}

/// How long the accepting end waits for the opener's next ping before it pings on its own. The margin covers
/// jitter, and is small compared with the second heartbeat that `silence_max` must allow.
pub(crate) fn until_fallback_ping(heartbeat: Duration) -> Duration {
    heartbeat.saturating_add(heartbeat / 5)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_ping_is_at_a_multiple_of_the_heartbeat_and_never_now() {
        let ms = Duration::from_millis;
        for (uptime, pause) in [(0, 500), (1, 499), (499, 1), (500, 500), (12_345, 155)] {
            assert_eq!(until_next_ping(ms(uptime), ms(500)), ms(pause));
        }
    }

    #[test]
    fn each_frame_extends_the_life_of_a_link() {
        let begin = Instant::now();
        let second = Duration::from_secs(1);
        let mut liveness = Liveness::new(begin, second * 2);
        assert_eq!(liveness.expires_at(), begin + second * 2);
        liveness.handle_received(begin + second);
        assert_eq!(liveness.expires_at(), begin + second * 3);
        liveness.handle_received(begin);
        assert_eq!(liveness.expires_at(), begin + second * 3, "an earlier time changes nothing");
    }
}
