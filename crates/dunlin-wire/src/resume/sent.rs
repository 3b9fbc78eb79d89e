//! The replay buffer: sent data packets that the peer may not have received.

use std::collections::{VecDeque, vec_deque};

use super::AckError;

/// The overhead per buffered packet, so that the limit also bounds many small packets.
const KEPT_COST: usize = 48;

/// A full buffer grows by at least this many packets.
const GROWTH_MIN: usize = 4;

/// Counts the data packets that one side has sent, and buffers those that it may need to resend.
///
/// `P` is a whole packet. A gate shares the packets of a broadcast between its clients.
#[derive(Debug, Clone)]
pub struct SentPackets<P> {
    /// `None` if the buffer is empty and unallocated, as it is for most idle sessions.
    #[expect(clippy::box_collection, reason = "a pointer is smaller, and there are very many sessions")]
    kept: Option<Box<VecDeque<Kept<P>>>>,
    kept_len: usize,
    sent: u64,
    acked: u64,
    /// The sequence number of the latest non-droppable packet that was evicted; 0 for none.
    missing: u64,
}

/// A packet in the buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept<P> {
    /// The packet's sequence number.
    pub number: u64,
    /// Whether it may be dropped when the buffer is full.
    pub is_droppable: bool,
    /// The whole packet.
    pub packet: P,
}

/// The state of [`SentPackets`], for transfer to another process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentState<P> {
    /// Packets sent so far.
    pub sent: u64,
    /// Packets that the other side has acknowledged.
    pub acked: u64,
    /// The sequence number of the latest non-droppable packet that was evicted; 0 for none.
    pub missing: u64,
    /// The packets in the buffer, in order.
    pub kept: Vec<Kept<P>>,
}

/// Packet counts for a resuming client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Replay {
    /// The count at which the client continues.
    pub sent: u64,
    /// Packets that the client will never receive.
    pub lost: u64,
    /// Packets that are replayed.
    pub replayed: u64,
}

/// Why packets cannot be replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The peer's count includes packets that were never sent, or is lower than what it has acknowledged.
    #[error("invalid count of {received} received packets: {acked} of {sent} were acknowledged")]
    Invalid {
        /// The count.
        received: u64,
        /// Packets that were acknowledged.
        acked: u64,
        /// Packets that were sent.
        sent: u64,
    },
    /// Non-droppable packets did not fit in the buffer.
    #[error("the replay buffer overflowed and dropped required packets")]
    Overflow,
}

impl<P> Default for SentPackets<P> {
    fn default() -> Self {
        Self { kept: None, kept_len: 0, sent: 0, acked: 0, missing: 0 }
    }
}

impl<P: AsRef<[u8]>> SentPackets<P> {
    /// Restores the state from another process. Returns `None` if it is inconsistent.
    #[must_use]
    pub fn from_state(state: SentState<P>) -> Option<Self> {
        let SentState { sent, acked, missing, kept } = state;
        let mut last = acked;
        let is_next = |kept: &Kept<P>| std::mem::replace(&mut last, kept.number) < kept.number;
        let is_valid = kept.iter().all(is_next) && last <= sent && missing <= sent;
        if !is_valid {
            return None;
        }

        let kept_len = kept.iter().map(|kept| cost(&kept.packet)).sum();
        let kept = if kept.is_empty() { None } else { Some(Box::new(kept.into())) };
        Some(Self { kept, kept_len, sent, acked, missing })
    }

    /// Exports the state for another process.
    #[must_use]
    pub fn to_state(&self) -> SentState<P>
    where
        P: Clone,
    {
        let Self { sent, acked, missing, .. } = *self;
        SentState { sent, acked, missing, kept: self.buffer().cloned().collect() }
    }

    /// Packets sent so far.
    #[must_use]
    pub const fn sent(&self) -> u64 {
        self.sent
    }

    /// The memory used by the buffered packets, in bytes.
    #[must_use]
    pub const fn kept_len(&self) -> usize {
        self.kept_len
    }

    /// Counts and buffers an outgoing packet. Above `len_max` bytes, the oldest droppable packets are evicted
    /// first. If others must be evicted too, the session cannot resume until the peer has acknowledged them.
    pub fn record(&mut self, packet: P, is_droppable: bool, len_max: usize) {
        self.sent += 1;
        self.kept_len += cost(&packet);
        let kept = self.kept.get_or_insert_default();
        if kept.len() == kept.capacity() {
            // Doubling would waste up to half of a busy client's buffer.
            kept.reserve_exact((kept.len() / 4).max(GROWTH_MIN));
        }
        kept.push_back(Kept { number: self.sent, is_droppable, packet });
        while self.kept_len > len_max {
            let at = kept.iter().position(|kept| kept.is_droppable).unwrap_or_default();
            let Some(dropped) = kept.remove(at) else { break };
            self.kept_len -= cost(&dropped.packet);
            if !dropped.is_droppable {
                self.missing = dropped.number;
            }
        }
    }

    /// Handles the peer's acknowledgment.
    ///
    /// # Errors
    ///
    /// [`AckError`] when it is below an earlier one or above what was sent.
    pub fn handle_ack(&mut self, count: u64) -> Result<(), AckError> {
        if count < self.acked {
            return Err(AckError::Backwards { count, acked: self.acked });
        }
        if count > self.sent {
            return Err(AckError::AboveSent { count, sent: self.sent });
        }
        self.forget_until(count);
        self.acked = count;
        Ok(())
    }

    /// Computes the replay for a peer that resumes after `received` packets (`None` if it doesn't know its
    /// count). This has no side effects, so a lost response can be recomputed.
    ///
    /// # Errors
    ///
    /// [`ReplayError`] when the session cannot continue.
    pub fn replay_after(&self, received: Option<u64>) -> Result<Replay, ReplayError> {
        let Some(received) = received else {
            return Ok(Replay { sent: self.sent, lost: self.sent - self.acked, replayed: 0 });
        };
        if received < self.acked || received > self.sent {
            return Err(ReplayError::Invalid { received, acked: self.acked, sent: self.sent });
        }
        if received < self.missing {
            return Err(ReplayError::Overflow);
        }
        let replayed = self.buffer().rev().take_while(|kept| kept.number > received).count() as u64;
        Ok(Replay { sent: self.sent - replayed, lost: self.sent - received - replayed, replayed })
    }

    /// Commits a resumption once the peer has received the result of [`Self::replay_after`]. The remaining
    /// packets are renumbered without gaps, and must be resent.
    pub fn resume_after(&mut self, received: Option<u64>) {
        self.forget_until(received.unwrap_or(self.sent));
        self.acked = self.sent - self.buffer().len() as u64;
        for (number, kept) in (self.acked + 1..).zip(self.kept.iter_mut().flat_map(|kept| kept.iter_mut())) {
            kept.number = number;
        }
        self.missing = 0;
    }

    /// The packets in the buffer, in order.
    pub fn kept(&self) -> impl ExactSizeIterator<Item = &P> {
        self.buffer().map(|kept| &kept.packet)
    }

    /// Frees spare capacity, for when nothing will be sent for a while.
    pub fn shrink_to_fit(&mut self) {
        match &mut self.kept {
            Some(kept) if !kept.is_empty() => kept.shrink_to_fit(),
            kept => *kept = None,
        }
    }

    fn buffer(&self) -> vec_deque::Iter<'_, Kept<P>> {
        self.kept.as_deref().map(VecDeque::iter).unwrap_or_default()
    }

    fn forget_until(&mut self, count: u64) {
        if let Some(kept) = &mut self.kept {
            while kept.front().is_some_and(|kept| kept.number <= count) {
                self.kept_len -= kept.pop_front().map_or(0, |kept| cost(&kept.packet));
            }
            if kept.is_empty() {
                // A client that becomes idle keeps no buffer.
                self.kept = None;
            }
        }
        if self.missing <= count {
            self.missing = 0;
        }
    }
}

fn cost(packet: &impl AsRef<[u8]>) -> usize {
    packet.as_ref().len() + KEPT_COST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_has_little_unused_capacity_and_none_once_all_is_acknowledged() {
        let mut sent = SentPackets::default();
        for len in 1..=1000 {
            sent.record("packet", true, usize::MAX);
            let capacity = sent.kept.as_ref().unwrap().capacity();
            assert!(capacity <= len + len / 4 + GROWTH_MIN, "capacity {capacity} for {len} packets");
        }
        sent.handle_ack(1000).unwrap();
        assert!(sent.kept.is_none());
    }
}
