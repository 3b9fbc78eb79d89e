//! A shard's connection table. Slots are reused, and a generation number distinguishes their occupants.

use std::collections::VecDeque;

use dunlin_wire::Millis;

use super::super::agent::Agent;
use super::super::socket::Permit;
use super::super::wheel::Tick;
use super::super::{SlotKey, Token};
use super::unsent::Unsent;
use crate::context::AppContext;
use crate::session::Session;

/// A connection and its agent, or a session that waits for its client to reconnect.
pub(super) struct Slot<C> {
    /// `None` while the session waits for its client to reconnect.
    pub(super) conn: Option<C>,
    /// The connection's generation in socket events. It changes with each new connection of the session,
    /// while the slot's key stays the same.
    conn_generation: u32,
    pub(super) agent: Agent,
    /// Unwritten output. While there is any, the connection is blocked and isn't read.
    pub(super) unsent: Option<Box<Unsent>>,
    /// Counts the connection against the limits until it is dropped.
    pub(super) permit: Option<Permit>,
    /// Whether the connection is in the read queue or the churn queue.
    pub(super) is_read_queued: bool,
    pub(super) is_write_queued: bool,
    /// Input was announced while the connection could not be read.
    pub(super) has_unread_input: bool,
    /// The peer has closed its side. No event announces that again.
    pub(super) is_read_closed: bool,
    /// Whether the write side was shut down.
    pub(super) is_write_closed: bool,
}

impl<C> Slot<C> {
    /// Whether the socket may be read. A blocked socket may not, so that a client that isn't reading can't
    /// cause more output.
    pub(super) fn can_read(&self, app: &AppContext) -> bool {
        // A client may close its side after its request. Reading that would cut off the response.
        let is_lingering = self.agent.is_closing() && !self.agent.is_sending_response();
        is_lingering || (self.unsent.is_none() && self.agent.accepts_input(app))
    }

    /// Whether the connection is established, and neither closing nor detaching.
    pub(super) fn is_established(&self) -> bool {
        self.agent.is_opened() && !self.agent.is_closing() && !self.agent.is_detached()
    }

    /// Returns the time at which a blocked connection times out, or `None` if it isn't blocked.
    pub(super) fn write_deadline(&self, write_timeout_ms: u64) -> Option<Millis> {
        let unsent = self.unsent.as_ref()?;
        Some(unsent.progress_at.plus(self.agent.stall_timeout_ms(write_timeout_ms)))
    }

    /// Adds the connection to a read queue, unless it's already queued.
    pub(super) fn queue_read(&mut self, key: SlotKey, read_queue: &mut VecDeque<SlotKey>) {
        if !std::mem::replace(&mut self.is_read_queued, true) {
            read_queue.push_back(key);
        }
    }

    /// Adds a connection with unsent output to the write queue, unless it's already queued.
    pub(super) fn queue_write(&mut self, key: SlotKey, write_queue: &mut VecDeque<SlotKey>) {
        if self.unsent.is_some() && !std::mem::replace(&mut self.is_write_queued, true) {
            write_queue.push_back(key);
        }
    }

    /// Returns the key that identifies the current connection in socket events.
    pub(super) fn conn_key(&self, key: SlotKey) -> SlotKey {
        SlotKey { index: key.index, generation: self.conn_generation }
    }

    pub(super) fn new(conn: C, permit: Option<Permit>, agent: Agent) -> Self {
        Self { conn: Some(conn), permit, ..Self::without_conn(agent) }
    }

    /// Creates a slot for a session without a connection.
    pub(super) fn without_conn(agent: Agent) -> Self {
        Self {
            conn: None,
            conn_generation: 0,
            agent,
            unsent: None,
            permit: None,
            is_read_queued: false,
            is_write_queued: false,
            has_unread_input: false,
            is_read_closed: false,
            is_write_closed: false,
        }
    }
}

struct Entry<C> {
    generation: u32,
    /// The tick of the slot's valid timer wheel entry, or 0 for none. Other entries are stale. It survives
    /// slot reuse, so that many short-lived connections share one entry.
    timer: Tick,
    state: State<C>,
}

enum State<C> {
    Occupied(Slot<C>),
    Vacant { next: Option<u32> },
}

/// The last generation is reserved for listeners.
fn next_generation(generation: u32) -> u32 {
    (generation + 1) % u32::MAX
}

pub(super) struct Table<C> {
    entries: Vec<Entry<C>>,
    free: Option<u32>,
    len: usize,
}

impl<C> Table<C> {
    pub(super) fn new() -> Self {
        Self { entries: Vec::new(), free: None, len: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn insert(&mut self, mut slot: Slot<C>) -> SlotKey {
        self.len += 1;
        if let Some(index) = self.free
            && let Some(entry) = self.entries.get_mut(index as usize)
            && let State::Vacant { next } = entry.state
        {
            self.free = next;
            slot.conn_generation = entry.generation;
            entry.state = State::Occupied(slot);
            return SlotKey { index, generation: entry.generation };
        }
        let index = u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
        self.entries.push(Entry { generation: 0, timer: 0, state: State::Occupied(slot) });
        SlotKey { index, generation: 0 }
    }

    /// Finds a token's session. Slots are reused and the token comes from the client, so the ID must match.
    pub(super) fn owner_of(&mut self, token: &Token) -> Option<&mut Slot<C>> {
        self.get_mut(token.slot).filter(|slot| slot.agent.session().map(Session::id) == Some(token.session))
    }

    pub(super) fn get_mut(&mut self, key: SlotKey) -> Option<&mut Slot<C>> {
        match self.entries.get_mut(key.index as usize) {
            Some(Entry { generation, state: State::Occupied(slot), .. }) if *generation == key.generation => {
                Some(slot)
            }
            _ => None,
        }
    }

    /// Returns the slot that an event refers to, or `None` if the event is stale.
    pub(super) fn slot_of(&self, conn_key: SlotKey) -> Option<SlotKey> {
        match self.entries.get(conn_key.index as usize)? {
            Entry { generation, state: State::Occupied(slot), .. }
                if slot.conn_generation == conn_key.generation =>
            {
                Some(SlotKey { index: conn_key.index, generation: *generation })
            }
            _ => None,
        }
    }

    /// Advances the slot's connection generation, which makes the previous connection's events stale.
    pub(super) fn next_conn(&mut self, key: SlotKey) -> Option<&mut Slot<C>> {
        let slot = self.get_mut(key)?;
        slot.conn_generation = next_generation(slot.conn_generation);
        Some(slot)
    }

    /// Returns the tick of the slot's timer wheel entry, which is 0 if there is none.
    pub(super) fn timer_mut(&mut self, index: u32) -> Option<&mut Tick> {
        self.entries.get_mut(index as usize).map(|entry| &mut entry.timer)
    }

    /// Returns the key of the slot at `index`, if it's occupied.
    pub(super) fn key_at(&self, index: u32) -> Option<SlotKey> {
        match self.entries.get(index as usize)? {
            Entry { generation, state: State::Occupied(_), .. } => {
                Some(SlotKey { index, generation: *generation })
            }
            Entry { state: State::Vacant { .. }, .. } => None,
        }
    }

    pub(super) fn remove(&mut self, key: SlotKey) -> Option<Slot<C>> {
        self.get_mut(key)?;
        let entry = self.entries.get_mut(key.index as usize)?;
        let vacant = State::Vacant { next: self.free };
        let State::Occupied(slot) = std::mem::replace(&mut entry.state, vacant) else { return None };
        entry.generation = next_generation(slot.conn_generation);
        self.free = Some(key.index);
        self.len -= 1;
        Some(slot)
    }

    pub(super) fn keys(&self) -> Vec<SlotKey> {
        let indices = 0..u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
        indices.filter_map(|index| self.key_at(index)).collect()
    }
}
