//! Connection tables: lookup by ID without hashing, and a queue ordered by idle time.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Instant;

use slab::Slab;

use super::Conn;

/// Identifies a connection from the start of its dial until its socket closes. IDs increase and are never
/// reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnId {
    number: u64,
    slot: usize,
}

impl ConnId {
    /// The ID of an unpooled connection.
    pub(crate) const ALONE: Self = Self { number: 0, slot: 0 };

    /// The connection's sequence number, starting at 1.
    pub(crate) const fn number(self) -> u64 {
        self.number
    }
}

/// The number alone is unique.
impl Hash for ConnId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.number);
    }
}

/// Connections by ID.
#[derive(Debug, Default)]
pub(super) struct Conns {
    slots: Slab<(u64, Conn)>,
    last: u64,
}

impl Conns {
    pub(super) fn insert(&mut self, conn: Conn) -> ConnId {
        self.last += 1;
        ConnId { number: self.last, slot: self.slots.insert((self.last, conn)) }
    }

    pub(super) fn get(&self, id: ConnId) -> Option<&Conn> {
        let (number, conn) = self.slots.get(id.slot)?;
        if *number == id.number { Some(conn) } else { None }
    }

    pub(super) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        let (number, conn) = self.slots.get_mut(id.slot)?;
        if *number == id.number { Some(conn) } else { None }
    }

    pub(super) fn remove(&mut self, id: ConnId) {
        if self.get(id).is_some() {
            self.slots.remove(id.slot);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Conn> {
        self.slots.iter().map(|(_, (_, conn))| conn)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (ConnId, &mut Conn)> {
        self.slots.iter_mut().map(|(slot, (number, conn))| (ConnId { number: *number, slot }, conn))
    }

    fn is_idle_since(&self, id: ConnId, since: Instant) -> bool {
        self.get(id).is_some_and(|conn| conn.idle_since == Some(since))
    }
}

/// A side table keyed by connection ID.
#[derive(Debug)]
pub(crate) struct ById<T>(Vec<Option<(u64, T)>>);

impl<T> Default for ById<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> ById<T> {
    pub(crate) fn insert(&mut self, id: ConnId, value: T) {
        if self.0.len() <= id.slot {
            self.0.resize_with(id.slot + 1, || None);
        }
        if let Some(place) = self.0.get_mut(id.slot) {
            *place = Some((id.number, value));
        }
    }

    pub(crate) fn get(&self, id: ConnId) -> Option<&T> {
        let (number, value) = self.0.get(id.slot)?.as_ref()?;
        if *number == id.number { Some(value) } else { None }
    }

    pub(crate) fn get_mut(&mut self, id: ConnId) -> Option<&mut T> {
        let (number, value) = self.0.get_mut(id.slot)?.as_mut()?;
        if *number == id.number { Some(value) } else { None }
    }

    pub(crate) fn remove(&mut self, id: ConnId) -> Option<T> {
        let place = self.0.get_mut(id.slot)?;
        let taken = place.take_if(|(number, _)| *number == id.number);
        taken.map(|(_, value)| value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flatten().map(|(_, value)| value)
    }
}

/// Idle connections, longest idle first. Removal is lazy: stale entries stay in the queue and are skipped, so
/// taking the newest connection costs nothing here. They are purged before they become the majority.
#[derive(Debug, Default)]
pub(super) struct IdleQueue {
    entries: VecDeque<(Instant, ConnId)>,
    idle: usize,
}

/// Number of stale entries that is always tolerated.
const STALE_MAX: usize = 32;

impl IdleQueue {
    /// Adds a connection that became idle. Its `idle_since` must already be set in `conns`.
    pub(super) fn push(&mut self, now: Instant, id: ConnId, conns: &Conns) {
        if self.entries.len() > 2 * self.idle + STALE_MAX {
            self.entries.retain(|(since, id)| conns.is_idle_since(*id, *since));
        }
        self.entries.push_back((now, id));
        self.idle += 1;
    }

    /// Records that a connection is no longer idle. Its `idle_since` must already be cleared in `conns`.
    pub(super) fn remove_one(&mut self, conns: &Conns) {
        self.idle = self.idle.saturating_sub(1);
        while let Some((since, id)) = self.entries.front()
            && !conns.is_idle_since(*id, *since)
        {
            self.entries.pop_front();
        }
    }

    /// Returns the connection that has been idle the longest.
    pub(super) fn first(&self) -> Option<(Instant, ConnId)> {
        self.entries.front().copied()
    }

    /// All idle connections in order.
    pub(super) fn ids(&self, conns: &Conns) -> Vec<ConnId> {
        let idle = self.entries.iter().filter(|(since, id)| conns.is_idle_since(*id, *since));
        idle.map(|(_, id)| *id).collect()
    }

    pub(super) const fn len(&self) -> usize {
        self.idle
    }
}
