//! Received packets: their count, and when to acknowledge them.

/// This many unacknowledged bytes trigger an immediate acknowledgment. It is half of a gate's per-client
/// buffer, leaving the other half for packets in flight.
const UNACKED_LEN_MAX: u32 = 64 * 1024;

/// This many unacknowledged packets trigger an immediate acknowledgment. Acknowledging every few packets
/// would add 10% or more to their cost.
const UNACKED_MAX: u32 = 256;

/// Counts the data packets that one side has received.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReceivedPackets {
    count: u64,
    unacked: u32,
    unacked_len: u32,
}

const _: () = assert!(size_of::<ReceivedPackets>() <= 16);

impl ReceivedPackets {
    /// Continues from `count` after a resumption.
    #[must_use]
    pub const fn from_count(count: u64) -> Self {
        Self { count, unacked: 0, unacked_len: 0 }
    }

    /// Packets received so far.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Whether any received packets are unacknowledged.
    #[must_use]
    const fn has_unacked(&self) -> bool {
        self.unacked > 0
    }

    /// Counts a handled packet. Returns `true` if an acknowledgment is due now.
    #[inline]
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "greater lengths are replaced by the greatest")]
    pub const fn receive(&mut self, packet_len: usize) -> bool {
        self.count += 1;
        self.unacked = self.unacked.saturating_add(1);
        // A packet's length fits in 24 bits.
        let packet_len = if packet_len < u32::MAX as usize { packet_len as u32 } else { u32::MAX };
        self.unacked_len = self.unacked_len.saturating_add(packet_len);
        self.unacked_len >= UNACKED_LEN_MAX || self.unacked >= UNACKED_MAX
    }

    /// Returns the count if it has changed since the last call, and marks it as acknowledged.
    pub const fn take_ack(&mut self) -> Option<u64> {
        if !self.has_unacked() {
            return None;
        }
        self.unacked = 0;
        self.unacked_len = 0;
        Some(self.count)
    }
}
