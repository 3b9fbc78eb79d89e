//! The timeouts that decide whether a node is alive, derived from [`Timing`] in one place.

use std::time::Duration;

use crate::config::Timing;
use crate::limits::{FITNESS_INTERVAL, HELLO_TIMEOUT, LINKS_PATIENCE, STOP_TIMEOUT};

/// Timeouts derived from a [`Timing`]. Defaults are in parentheses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waits {
    /// See [`Timing::slowness`].
    pub slowness: u32,
    /// How long a node relies on a renewal of its record (4 s). The rest of the TTL allows for clock drift.
    pub lease: Duration,
    /// How much longer the running handler of a strict room may take (0.5 s).
    pub lease_overrun: Duration,
    /// How long a node that is back in the registry may still learn that its rooms were replaced (3 s).
    pub doubt: Duration,
    /// How long a running node gets to restore its record, after an outage or a restore of the registry (6
    /// s).
    pub missing_host: Duration,
    /// How long after it was last seen a node may return with its in-memory rooms (5 s). A node that loses
    /// contact with the registry and most nodes for that long is isolated.
    pub absence: Duration,
    /// How long the cluster may need to replace an owner that is frozen or cut off (10 s).
    pub replacement: Duration,
    /// How long a node waits for others to respond, replace it as an owner, or take its next room (2 s).
    pub progress: Duration,
    /// How long a connection is silent before this node abandons it (2 s).
    pub(crate) silence: Duration,
    /// The delay between a node's last connection closing and the liveness probe (0.2 s).
    pub(crate) question: Duration,
    /// The minimum time that the node is given to respond (0.5 s).
    pub(crate) response: Duration,
    /// The delay between its last connection closing and its earliest removal (1 s).
    pub(crate) removal: Duration,
    /// The delay from the same moment until the node itself assumes that it may have been removed (0.75 s).
    pub(crate) exposure: Duration,
    /// How long a registry request may take before a node looks for a relay (1 s).
    pub(crate) registry: Duration,
    /// How long a node waits for the record of one that connects to it (1 s).
    pub(crate) record: Duration,
    /// How long that node waits for the response (3 s).
    pub(crate) hello: Duration,
    /// The shortest link outage that counts as a fault (5 s). A crashed node has left the registry by then.
    pub(crate) outage: Duration,
    /// How long the record of a stopped node may remain, even if a new leader restarts its lease (15 s).
    pub(crate) expiry: Duration,
    /// The timeout for registry requests during shutdown (2 s).
    pub(crate) stop_step: Duration,
}

impl Timing {
    /// Returns the timeouts derived from these settings.
    #[must_use]
    pub fn waits(&self) -> Waits {
        // The cap keeps every sum within the range of a clock.
        let year = Duration::from_secs(365 * 24 * 3_600);
        let ttl = self.lease_ttl.min(year);
        let comeback = self.comeback.min(year);

        let slowness = self.slowness();
        let scaled = |ms| Duration::from_millis(ms) * slowness;
        let question = scaled(200);
        let response = scaled(500);
        let removal = comeback.max(question + response);

        let waits = Waits {
            slowness,
            lease: ttl * 4 / 5,
            lease_overrun: ttl / 10,
            doubt: scaled(3_000),
            missing_host: ttl * 6 / 5,
            absence: ttl,
            // An owner that keeps its lease must report its fault and then mark it, before the list changes.
            replacement: ttl + LINKS_PATIENCE + 2 * FITNESS_INTERVAL + scaled(1_000),
            progress: scaled(2_000),
            silence: self.silence_max.min(year),
            question,
            response,
            removal,
            exposure: removal * 3 / 4,
            registry: scaled(1_000).min(ttl / 5),
            record: scaled(1_000),
            hello: HELLO_TIMEOUT * slowness,
            outage: ttl,
            expiry: ttl * 3,
            stop_step: STOP_TIMEOUT * slowness,
        };
        waits.assert_relations(ttl, comeback);
        waits
    }
}

impl Waits {
    fn assert_relations(&self, ttl: Duration, comeback: Duration) {
        assert!(
            self.lease + self.lease_overrun <= ttl,
            "a strict room stops before its host's record expires"
        );
        assert!(self.missing_host >= ttl, "a running host rewrites its record before its rooms are replaced");
        assert!(self.absence >= ttl, "an in-memory room is not replaced before its host's lease has ended");
        assert!(
            self.replacement > self.outage + LINKS_PATIENCE,
            "a shutdown outlasts a frozen or unfit owner"
        );
        assert!(self.removal >= comeback, "a break that a link survives removes no node");
        assert!(self.exposure < self.removal, "a node is in doubt before it can be removed");
        assert!(self.record < self.hello, "a rejected node learns the reason");
        assert!(self.outage >= ttl, "a crashed node makes no other node unfit");
        // A renewal is due after a third of the TTL, and is retried after a tenth.
        let relayed_renewal = ttl / 3 + self.registry * 5 / 4 + ttl / 10;
        assert!(relayed_renewal <= self.lease, "a node finds a relay before its strict rooms pause");
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_relations_hold_for_any_timing(nanos: [u64; 3], shifts: [u8; 3]) {
            let time = |index: usize| Duration::from_nanos(nanos[index] >> (shifts[index] % 64));
            let (silence_max, comeback, lease_ttl) = (time(0), time(1), time(2));
            let waits = Timing { silence_max, comeback, lease_ttl, ..Timing::default() }.waits();
            prop_assert!(waits.lease <= lease_ttl);
        }
    }
}
