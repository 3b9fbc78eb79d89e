//! A client's send queue, bounded by bytes and packets, with an overflow policy.
//!
//! It knows nothing of sockets, clocks or locks. The session guards it with a mutex, and the shard drains it.
//!
//! One *large* packet, of more than half the byte limit, doesn't count against that limit. So a client that
//! keeps up receives any packet that the protocol allows, along with the small ones around it.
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
    /// Maximum queued bytes. Default 1 MiB. Those that the socket hasn't accepted yet count for up to half of
    /// it. Until they do, one message of more than half of it is queued without being counted.
    pub bytes_max: u32,
    /// Maximum number of queued packets, which bounds the overhead of tiny ones. Default 16,384.
    pub packets_max: u32,
    /// What happens to a push when the queue is full.
    pub when_full: WhenFull,
}

impl SendQueue {
    /// Whether a message of this length may wait beside the byte limit.
    pub(crate) const fn is_large(&self, len: usize) -> bool {
        len > self.half() as usize
    }

    const fn half(&self) -> u32 {
        self.bytes_max / 2
    }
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
pub(crate) enum Rejected {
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
    Response,
    /// A push. Newer ones with the same key may replace it.
    Push { key: Option<u64> },
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The oldest packet. It is stored inline, so that a broadcast to idle clients doesn't allocate per
    /// client.
    first: Option<Queued>,
    /// The remaining packets, if any. Boxed, because most queues never hold a second packet.
    rest: Option<Box<Rest>>,
    bytes: u32,
    /// Bytes ahead of this queue that count against its limit.
    unsent: u32,
}

#[derive(Debug, Default)]
struct Rest {
    packets: VecDeque<Queued>,
    /// The length of the longest packet. Once that is removed, only packets that are added later count.
    longest: u32,
}

impl Rest {
    fn note_added(&mut self, len: u32) {
        self.longest = self.longest.max(len);
    }

    fn note_removed(&mut self, len: u32) {
        if len == self.longest {
            self.longest = 0;
        }
    }
}

impl Outbox {
    /// Returns an empty queue for packets that will follow this one's. The byte limit applies to both.
    pub(crate) fn follower(&self, limits: &SendQueue) -> Self {
        let counted = self.total_bytes() - self.uncounted(self.longest(), limits);
        Self { unsent: u32::try_from(counted).unwrap_or(u32::MAX), ..Self::default() }
    }

    pub(crate) fn push(
        &mut self,
        packet: Bytes,
        key: Option<u64>,
        limits: &SendQueue,
    ) -> Result<Pushed, Rejected> {
        let len = packet_len(&packet);
        let queued = Queued { packet, kind: QueuedKind::Push { key } };
        if self.has_room(len, limits) {
            self.append(queued, len);
            return Ok(Pushed::Queued);
        }
        match limits.when_full {
            WhenFull::Disconnect => Err(Rejected::Disconnect),
            WhenFull::DropNewest => Err(Rejected::Full),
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
    ) -> Result<Pushed, Rejected> {
        let queued = Queued { packet: packet.clone(), kind: QueuedKind::Push { key } };
        let len = packet_len(&packet);
        match self.coalesce(queued, len, limits) {
            Ok(pushed) => Ok(pushed),
            Err(_) => self.push(packet, key, limits),
        }
    }

    /// Drops all pushes, and returns their number.
    pub(crate) fn drop_pushes(&mut self) -> u32 {
        self.keep(|kind| kind == QueuedKind::Response)
    }

    pub(crate) fn drop_responses(&mut self) {
        self.keep(|kind| kind != QueuedKind::Response);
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
    pub(crate) fn queue_response(&mut self, packet: Bytes, limits: &SendQueue) -> Result<(), Rejected> {
        let len = packet_len(&packet);
        if !self.has_bytes_for(len, limits) {
            return Err(Rejected::Disconnect);
        }
        self.append(Queued { packet, kind: QueuedKind::Response }, len);
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<Queued> {
        let first = self.first.take()?;
        self.bytes -= packet_len(&first.packet);
        debug_assert!(self.bytes == 0 || self.rest.is_some(), "{} bytes of no packet", self.bytes);
        if let Some(rest) = self.rest.as_mut() {
            self.first = rest.packets.pop_front();
            rest.note_removed(self.first.as_ref().map_or(0, |next| packet_len(&next.packet)));
            if rest.packets.is_empty() {
                self.rest = None;
            }
        }
        Some(first)
    }

    /// Records what the shard has taken and the socket hasn't accepted yet. It counts for at most half the
    /// limit, which leaves room behind a large packet. The shard takes no more until all of it is written.
    pub(crate) fn set_unsent(&mut self, unsent: usize, limits: &SendQueue) {
        self.unsent = u32::try_from(unsent).unwrap_or(u32::MAX).min(limits.half());
    }

    pub(crate) fn append_all(&mut self, mut other: Self) {
        while let Some(queued) = other.pop() {
            let len = packet_len(&queued.packet);
            self.append(queued, len);
        }
    }

    /// The packets, oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Queued> {
        self.first.iter().chain(self.rest.iter().flat_map(|rest| &rest.packets))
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
        usize::from(self.first.is_some()) + self.rest.as_ref().map_or(0, |rest| rest.packets.len())
    }

    /// Size of all packets, including the unsent bytes that count against the limit.
    pub(crate) fn total_bytes(&self) -> u64 {
        u64::from(self.bytes) + u64::from(self.unsent)
    }

    fn has_room(&self, len: u32, limits: &SendQueue) -> bool {
        self.has_bytes_for(len, limits) && self.len() < limits.packets_max as usize
    }

    #[inline]
    fn has_bytes_for(&self, len: u32, limits: &SendQueue) -> bool {
        let total = self.total_bytes() + u64::from(len);
        total <= u64::from(limits.bytes_max) || self.fits(total, self.longest().max(len), limits)
    }

    /// Whether the queue can hold `total` bytes, of which `longest` are one packet.
    fn fits(&self, total: u64, longest: u32, limits: &SendQueue) -> bool {
        total - self.uncounted(longest, limits) <= u64::from(limits.bytes_max)
    }

    /// Returns how much of the longest packet doesn't count. A client gets that allowance only while its
    /// socket keeps up, so one that reads nothing can't collect several large packets.
    fn uncounted(&self, longest: u32, limits: &SendQueue) -> u64 {
        let is_allowed = limits.is_large(longest as usize) && self.unsent < limits.half();
        if is_allowed { longest.into() } else { 0 }
    }

    fn longest(&self) -> u32 {
        let first = self.first.as_ref().map_or(0, |first| packet_len(&first.packet));
        first.max(self.rest.as_ref().map_or(0, |rest| rest.longest))
    }

    fn append(&mut self, queued: Queued, len: u32) {
        self.bytes += len;
        if self.first.is_none() {
            self.first = Some(queued);
        } else {
            let rest = self.rest.get_or_insert_default();
            rest.packets.push_back(queued);
            rest.note_added(len);
        }
    }

    #[cold]
    fn displace(&mut self, queued: Queued, len: u32, limits: &SendQueue) -> Result<Pushed, Rejected> {
        if !self.fits(u64::from(self.unsent) + u64::from(len), len, limits) {
            return Err(Rejected::Full);
        }
        let mut dropped = 0;
        while !self.has_room(len, limits) {
            if !self.drop_oldest_push() {
                return Err(if dropped == 0 { Rejected::Full } else { Rejected::FullAfterDrops { dropped } });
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
        let index = rest.packets.iter().position(is_push);
        let Some(old) = index.and_then(|index| rest.packets.remove(index)) else { return false };
        rest.note_removed(packet_len(&old.packet));
        if rest.packets.is_empty() {
            self.rest = None;
        }
        self.bytes -= packet_len(&old.packet);
        true
    }

    #[cold]
    fn coalesce(&mut self, queued: Queued, len: u32, limits: &SendQueue) -> Result<Pushed, Rejected> {
        let QueuedKind::Push { key: Some(key) } = queued.kind else { return Err(Rejected::Full) };
        let has_key = |old: &Queued| old.kind == QueuedKind::Push { key: Some(key) };
        let Some(old) = self.iter().rfind(|old| has_key(old)) else { return Err(Rejected::Full) };
        let old_len = packet_len(&old.packet);
        let total = self.total_bytes() - u64::from(old_len) + u64::from(len);
        let longest = if old_len == self.longest() { len } else { self.longest().max(len) };
        if !self.fits(total, longest, limits) {
            return Err(Rejected::Full);
        }

        if let Some(rest) = &mut self.rest
            && let Some(old) = rest.packets.iter_mut().rfind(|old| has_key(old))
        {
            *old = queued;
            rest.note_removed(old_len);
            rest.note_added(len);
        } else {
            self.first = Some(queued);
        }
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
mod tests;
