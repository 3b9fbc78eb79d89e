//! The replay buffer: data packets that were sent and that the other side may not have.

use std::collections::{VecDeque, vec_deque};

use super::AckError;

/// What a kept packet takes beside its bytes, so that many small packets are bounded as well.
const KEPT_COST: usize = 48;

/// Packets by which a full buffer grows at least.
const GROWTH_MIN: usize = 4;

/// The data packets that one side has sent: their number, and those that it may have to send again.
///
/// `P` is a whole packet. A gate shares the packets of a broadcast between its clients.
#[derive(Debug, Clone)]
pub struct SentPackets<P> {
    /// `None` for an empty buffer without capacity, which most sessions of an idle crowd have.
    #[expect(clippy::box_collection, reason = "a pointer is smaller, and there are very many sessions")]
    kept: Option<Box<VecDeque<Kept<P>>>>,
    kept_len: usize,
    sent: u64,
    acked: u64,
    /// Number of the newest packet that was dropped although it may not be lost; 0 for none.
    missing: u64,
}

/// A packet in the buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept<P> {
    /// Its number.
    pub number: u64,
    /// Whether it may be dropped when the buffer is full.
    pub is_droppable: bool,
    /// The whole packet.
    pub packet: P,
}

/// The state of [`SentPackets`], with which another process continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentState<P> {
    /// Packets sent so far.
    pub sent: u64,
    /// Packets that the other side has acknowledged.
    pub acked: u64,
    /// Number of the newest packet that was dropped although it may not be lost; 0 for none.
    pub missing: u64,
    /// The packets in the buffer, in order.
    pub kept: Vec<Kept<P>>,
}

/// Counts for a client that returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Replay {
    /// The count at which the client continues.
    pub sent: u64,
    /// Packets that the client will never get.
    pub lost: u64,
    /// Packets that are sent again.
    pub replayed: u64,
}

/// Why packets cannot be sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The other side counts packets that were never sent, or fewer than it has acknowledged.
    #[error("invalid count of {received} received packets: {acked} of {sent} were acknowledged")]
    Invalid {
        /// The count.
        received: u64,
        /// Packets that were acknowledged.
        acked: u64,
        /// Packets that were sent.
        sent: u64,
    },
    /// Packets that may not be lost did not fit the buffer.
    #[error("the replay buffer overflowed and dropped required packets")]
    Overflow,
}

impl<P> Default for SentPackets<P> {
    fn default() -> Self {
        Self { kept: None, kept_len: 0, sent: 0, acked: 0, missing: 0 }
    }
}

impl<P: AsRef<[u8]>> SentPackets<P> {
    /// Continues with the state of another process. `None` if the state is inconsistent.
    #[must_use]
    pub fn from_state(state: SentState<P>) -> Option<Self> {
        let SentState { sent, acked, missing, kept } = state;
        let mut last = acked;
        let is_next = |kept: &Kept<P>| std::mem::replace(&mut last, kept.number) < kept.number;
        let is_valid = kept.iter().all(is_next) && last <= sent && missing <= sent;
        let kept_len = kept.iter().map(|kept| cost(&kept.packet)).sum();
        let kept = (!kept.is_empty()).then(|| Box::new(kept.into()));
        is_valid.then_some(Self { kept, kept_len, sent, acked, missing })
    }

    /// The state for another process.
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

    /// What the kept packets take, in bytes.
    #[must_use]
    pub const fn kept_len(&self) -> usize {
        self.kept_len
    }

    /// Counts a packet that is being sent, and keeps it. Beyond `len_max` bytes the oldest droppable packets are dropped, and then others, after
    /// which the session cannot be resumed until the other side has acknowledged them.
    pub fn record(&mut self, packet: P, is_droppable: bool, len_max: usize) {
        self.sent += 1;
        self.kept_len += cost(&packet);
        let kept = self.kept.get_or_insert_default();
        if kept.len() == kept.capacity() {
            // Doubling would leave up to half of the memory of a busy client unused.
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

    /// Takes the other side's acknowledgement.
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

    /// What a side gets that returns after `received` packets; `None` when it does not know how many those are. Changes nothing, so that an answer
    /// which is lost can be given again.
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

    /// Continues after a return, once the other side has the answer of [`Self::replay_after`]: what is left in the buffer is numbered anew, without
    /// holes, and is to be sent again.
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

    /// Frees the capacity that the buffer does not need, because nothing is sent for a while.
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
