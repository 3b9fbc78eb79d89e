//! A client's send queue, bounded by bytes and packets, with an overflow policy.
//!
//! It knows nothing of sockets, clocks or locks. The session guards it with a mutex, and the shard drains it.
//!
//! Invariants: `bytes` is the total length of the queued packets; a queue with at most one packet doesn't
//! allocate; an overflow drops only pushes, never a response.

use std::collections::VecDeque;

use bytes::Bytes;

/// The limits and overflow policy of a client's send queue.
///
/// ```
/// use dunlin::{App, WhenFull};
///
/// let app = App::new()
///     .configure(|gate| gate.send_queue.when_full = WhenFull::DropOldest);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SendQueue {
    /// Maximum queued bytes, including those that the socket hasn't accepted yet. Default 1 MiB.
    pub bytes_max: u32,
    /// Maximum number of queued packets, which bounds the overhead of tiny ones. Default 16,384.
    pub packets_max: u32,
    /// What happens to a push when the queue is full.
    pub when_full: WhenFull,
}

impl Default for SendQueue {
    fn default() -> Self {
        // A queue entry takes about 64 bytes, so this many take about as much memory as `bytes_max` allows.
        Self { bytes_max: 1 << 20, packets_max: 16_384, when_full: WhenFull::Disconnect }
    }
}

/// What happens to a push when the client's send queue is full.
#[doc(alias = "OverflowPolicy", alias = "Backpressure")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum WhenFull {
    /// The push is rejected, and the client is disconnected for reading too slowly.
    #[default]
    Disconnect,
    /// The oldest queued pushes are dropped until the new one fits.
    DropOldest,
    /// The new push is rejected, and the client stays connected.
    DropNewest,
    /// The new push replaces a queued one with the same coalescing key. If there is none, it is rejected.
    Coalesce,
}

/// How a push was added to the client's send queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pushed {
    /// The push is queued for the connection's next write.
    Queued,
    /// The push is queued, and older ones were dropped to make room ([`WhenFull::DropOldest`]).
    Displaced {
        /// Number of dropped pushes.
        dropped: u32,
    },
    /// The push replaced an older one with the same key ([`WhenFull::Coalesce`]).
    Coalesced,
}

/// Why a packet was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The queue is full and the policy keeps the client.
    Full,
    /// Older pushes were dropped, but the queued responses still leave no room for the packet.
    FullAfterDrops { dropped: u32 },
    /// The queue is full, and the policy disconnects the client.
    Disconnect,
}

/// A queued packet with its header, without WebSocket framing.
#[derive(Debug, Clone)]
pub(crate) struct Queued {
    pub(crate) packet: Bytes,
    pub(crate) kind: QueuedKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueuedKind {
    /// A response. An overflow never drops it.
    Answer,
    /// A push. Newer ones with the same key may replace it.
    Push { key: Option<u64> },
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The oldest packet. It is stored inline, so that a broadcast to idle clients doesn't allocate per
    /// client.
    first: Option<Queued>,
    /// The remaining packets, if any. Boxed, because most queues never hold a second packet.
    #[expect(clippy::box_collection, reason = "a pointer is smaller, and there are very many sessions")]
    rest: Option<Box<VecDeque<Queued>>>,
    bytes: u32,
    /// Bytes that the shard has taken from the queue and the socket has not accepted yet.
    unsent: u32,
}

impl Outbox {
    pub(crate) fn push(
        &mut self,
        packet: Bytes,
        key: Option<u64>,
        limits: &SendQueue,
    ) -> Result<Pushed, Refused> {
        let len = packet_len(&packet);
        let queued = Queued { packet, kind: QueuedKind::Push { key } };
        if self.has_room(len, limits) {
            self.append(queued, len);
            return Ok(Pushed::Queued);
        }
        match limits.when_full {
            WhenFull::Disconnect => Err(Refused::Disconnect),
            WhenFull::DropNewest => Err(Refused::Full),
            WhenFull::DropOldest => self.displace(queued, len, limits),
            WhenFull::Coalesce => self.coalesce(queued, len, limits),
        }
    }

    /// Queues a push for a detached session. Coalesces by key even if the queue isn't full.
    pub(crate) fn push_newest(
        &mut self,
        packet: Bytes,
        key: Option<u64>,
        limits: &SendQueue,
    ) -> Result<Pushed, Refused> {
        let queued = Queued { packet: packet.clone(), kind: QueuedKind::Push { key } };
        let len = packet_len(&packet);
        match self.coalesce(queued, len, limits) {
            Ok(pushed) => Ok(pushed),
            Err(_) => self.push(packet, key, limits),
        }
    }

    /// Drops all pushes, and returns their number.
    pub(crate) fn drop_pushes(&mut self) -> u32 {
        self.keep(|kind| kind == QueuedKind::Answer)
    }

    pub(crate) fn drop_answers(&mut self) {
        self.keep(|kind| kind != QueuedKind::Answer);
    }

    fn keep(&mut self, is_kept: impl Fn(QueuedKind) -> bool) -> u32 {
        let mut dropped = 0;
        for _ in 0..self.len() {
            let Some(queued) = self.pop() else { break };
            if is_kept(queued.kind) {
                let len = packet_len(&queued.packet);
                self.append(queued, len);
            } else {
                dropped += 1;
            }
        }
        dropped
    }

    /// Queues a response. Open requests are already limited, so only the byte limit applies. Beyond it, the
    /// client must be disconnected under every policy, because a response must never be lost silently.
    pub(crate) fn answer(&mut self, packet: Bytes, limits: &SendQueue) -> Result<(), Refused> {
        let len = packet_len(&packet);
        if self.total_bytes().saturating_add(u64::from(len)) > u64::from(limits.bytes_max) {
            return Err(Refused::Disconnect);
        }
        self.append(Queued { packet, kind: QueuedKind::Answer }, len);
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<Queued> {
        let first = self.first.take()?;
        self.bytes -= packet_len(&first.packet);
        debug_assert!(self.bytes == 0 || self.rest.is_some(), "{} bytes of no packet", self.bytes);
        if let Some(rest) = self.rest.as_mut() {
            self.first = rest.pop_front();
            if rest.is_empty() {
                self.rest = None;
            }
        }
        Some(first)
    }

    pub(crate) fn set_unsent(&mut self, unsent: usize) {
        self.unsent = u32::try_from(unsent).unwrap_or(u32::MAX);
    }

    pub(crate) fn append_all(&mut self, mut other: Self) {
        while let Some(queued) = other.pop() {
            let len = packet_len(&queued.packet);
            self.append(queued, len);
        }
    }

    /// The packets, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Queued> {
        self.first.iter().chain(self.rest.iter().flat_map(|rest| rest.iter()))
    }

    pub(crate) fn clear(&mut self) {
        self.first = None;
        self.rest = None;
        self.bytes = 0;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.as_ref().map_or(0, |rest| rest.len())
    }

    /// Size of all packets, including bytes that the socket has not accepted yet.
    pub(crate) fn total_bytes(&self) -> u64 {
        u64::from(self.bytes) + u64::from(self.unsent)
    }

    fn has_room(&self, len: u32, limits: &SendQueue) -> bool {
        self.total_bytes() + u64::from(len) <= u64::from(limits.bytes_max)
            && self.len() < limits.packets_max as usize
    }

    fn append(&mut self, queued: Queued, len: u32) {
        self.bytes += len;
        if self.first.is_none() {
            self.first = Some(queued);
        } else {
            self.rest.get_or_insert_default().push_back(queued);
        }
    }

    #[cold]
    fn displace(&mut self, queued: Queued, len: u32, limits: &SendQueue) -> Result<Pushed, Refused> {
        if u64::from(self.unsent) + u64::from(len) > u64::from(limits.bytes_max) {
            return Err(Refused::Full);
        }
        let mut dropped = 0;
        while !self.has_room(len, limits) {
            if !self.drop_oldest_push() {
                return Err(if dropped == 0 { Refused::Full } else { Refused::FullAfterDrops { dropped } });
            }
            dropped += 1;
        }
        self.append(queued, len);
        Ok(Pushed::Displaced { dropped })
    }

    /// Drops the oldest push. Returns `false` if there is none.
    fn drop_oldest_push(&mut self) -> bool {
        let is_push = |queued: &Queued| matches!(queued.kind, QueuedKind::Push { .. });
        if self.first.as_ref().is_some_and(is_push) {
            return self.pop().is_some();
        }
        let Some(rest) = self.rest.as_mut() else { return false };
        let Some(old) = rest.iter().position(is_push).and_then(|at| rest.remove(at)) else { return false };
        if rest.is_empty() {
            self.rest = None;
        }
        self.bytes -= packet_len(&old.packet);
        true
    }

    #[cold]
    fn coalesce(&mut self, queued: Queued, len: u32, limits: &SendQueue) -> Result<Pushed, Refused> {
        let QueuedKind::Push { key: Some(key) } = queued.kind else { return Err(Refused::Full) };
        let room = u64::from(limits.bytes_max).saturating_sub(self.total_bytes());
        let same_key = |old: &&mut Queued| old.kind == QueuedKind::Push { key: Some(key) };
        let rest = self.rest.iter_mut().flat_map(|rest| rest.iter_mut().rev());
        let Some(old) = rest.chain(self.first.as_mut()).find(same_key) else { return Err(Refused::Full) };
        let old_len = packet_len(&old.packet);
        if u64::from(len) > room + u64::from(old_len) {
            return Err(Refused::Full);
        }
        *old = queued;
        self.bytes = self.bytes - old_len + len;
        Ok(Pushed::Coalesced)
    }
}

/// Rebuilds the queue of a session that has moved here.
impl FromIterator<Queued> for Outbox {
    fn from_iter<T: IntoIterator<Item = Queued>>(packets: T) -> Self {
        let mut outbox = Self::default();
        for queued in packets {
            let len = packet_len(&queued.packet);
            outbox.append(queued, len);
        }
        outbox
    }
}

/// The codec limits packets to 16 MiB, so the length always fits.
fn packet_len(packet: &Bytes) -> u32 {
    u32::try_from(packet.len()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn limits(when_full: WhenFull) -> SendQueue {
        SendQueue { bytes_max: 10, packets_max: 3, when_full }
    }

    fn packet(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn drain(outbox: &mut Outbox) -> Vec<String> {
        std::iter::from_fn(|| outbox.pop()).map(|q| String::from_utf8(q.packet.to_vec()).unwrap()).collect()
    }

    #[test]
    fn full_by_count_or_by_bytes_refuses_and_disconnects_by_default() {
        let limits = limits(WhenFull::Disconnect);
        let mut outbox = Outbox::default();
        for text in ["a", "b", "c"] {
            assert_eq!(outbox.push(packet(text), None, &limits), Ok(Pushed::Queued));
        }
        assert_eq!(outbox.push(packet("d"), None, &limits), Err(Refused::Disconnect));
        let mut outbox = Outbox::default();
        outbox.push(packet("0123456789"), None, &limits).unwrap();
        assert_eq!(outbox.push(packet("d"), None, &limits), Err(Refused::Disconnect));
    }

    #[test]
    fn bytes_that_the_socket_has_not_accepted_count_against_the_limit() {
        let limits = limits(WhenFull::DropNewest);
        let mut outbox = Outbox::default();
        outbox.set_unsent(10);
        assert_eq!(outbox.push(packet("d"), None, &limits), Err(Refused::Full));
    }

    #[test]
    fn drop_oldest_keeps_answers() {
        let limits = limits(WhenFull::DropOldest);
        let mut outbox = Outbox::default();
        outbox.answer(packet("answer"), &limits).unwrap();
        outbox.push(packet("b"), None, &limits).unwrap();
        outbox.push(packet("c"), None, &limits).unwrap();
        assert_eq!(outbox.push(packet("d"), None, &limits), Ok(Pushed::Displaced { dropped: 1 }));
        assert_eq!(drain(&mut outbox), ["answer", "c", "d"]);
    }

    #[test]
    fn coalescing_replaces_the_same_key_in_place_and_refuses_other_keys() {
        let limits = limits(WhenFull::Coalesce);
        let mut outbox = Outbox::default();
        outbox.push(packet("x1"), Some(1), &limits).unwrap();
        outbox.push(packet("y1"), Some(2), &limits).unwrap();
        outbox.push(packet("z"), None, &limits).unwrap();
        assert_eq!(outbox.push(packet("x2"), Some(1), &limits), Ok(Pushed::Coalesced));
        assert_eq!(outbox.push(packet("w"), Some(3), &limits), Err(Refused::Full));
        assert_eq!(drain(&mut outbox), ["x2", "y1", "z"]);
    }

    #[test]
    fn push_newest_replaces_the_same_key_before_the_queue_is_full() {
        let limits = SendQueue { bytes_max: 100, packets_max: 10, when_full: WhenFull::Coalesce };
        let mut outbox = Outbox::default();
        for (text, key) in [("x1", Some(1)), ("y1", Some(2)), ("a", None), ("x2", Some(1)), ("b", None)] {
            outbox.push_newest(packet(text), key, &limits).unwrap();
        }
        assert_eq!(drain(&mut outbox), ["x2", "y1", "a", "b"]);
    }

    #[test]
    fn dropping_pushes_or_answers_keeps_the_order_and_the_bytes_of_the_rest() {
        let limits = SendQueue::default();
        let mut outbox = Outbox::default();
        for text in ["1", "2", "3"] {
            outbox.push(packet(text), None, &limits).unwrap();
            outbox.answer(packet("answer"), &limits).unwrap();
        }
        assert_eq!((outbox.drop_pushes(), outbox.len(), outbox.total_bytes()), (3, 3, 18));
        outbox.push(packet("4"), None, &limits).unwrap();
        outbox.drop_answers();
        assert_eq!((outbox.total_bytes(), drain(&mut outbox)), (1, vec!["4".to_owned()]));
    }

    #[test]
    fn pushes_dropped_for_one_that_does_not_fit_beside_answers_are_counted() {
        let limits = limits(WhenFull::DropOldest);
        let mut outbox = Outbox::default();
        outbox.answer(packet("1234567"), &limits).unwrap();
        outbox.push(packet("a"), None, &limits).unwrap();
        outbox.push(packet("b"), None, &limits).unwrap();
        assert_eq!(outbox.push(packet("cdef"), None, &limits), Err(Refused::FullAfterDrops { dropped: 2 }));
        assert_eq!(drain(&mut outbox), ["1234567"]);
    }

    #[test]
    fn an_answer_over_the_byte_limit_disconnects_the_client_under_every_policy() {
        for policy in [WhenFull::DropNewest, WhenFull::DropOldest, WhenFull::Coalesce, WhenFull::Disconnect] {
            let mut outbox = Outbox::default();
            assert_eq!(outbox.answer(packet("0123456789x"), &limits(policy)), Err(Refused::Disconnect));
        }
    }

    proptest! {
        #[test]
        fn no_sequence_of_pushes_exceeds_the_limits(
            policy in prop_oneof![
                Just(WhenFull::Disconnect), Just(WhenFull::DropOldest),
                Just(WhenFull::DropNewest), Just(WhenFull::Coalesce)
            ],
            steps in proptest::collection::vec((0_usize..14, 0_u64..3, any::<bool>()), 0..60),
        ) {
            let limits = limits(policy);
            let mut outbox = Outbox::default();
            for (len, key, pop) in steps {
                if pop {
                    outbox.pop();
                }
                outbox.push(Bytes::from(vec![0; len]), Some(key), &limits).ok();
                prop_assert!(outbox.total_bytes() <= u64::from(limits.bytes_max));
                prop_assert!(outbox.len() <= limits.packets_max as usize);
            }
            while outbox.pop().is_some() {}
            prop_assert_eq!(outbox.total_bytes(), 0);
        }
    }
}
