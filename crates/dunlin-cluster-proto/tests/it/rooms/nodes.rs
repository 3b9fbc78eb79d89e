//! A simulated node with its rooms.

use std::collections::{BTreeMap, VecDeque};

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::rooms::{RoomDirectory, RoomId, RoomKey, RoomMessage, RoomToken};
use dunlin_ids::NodeId;
use fastrand::Rng;

use crate::network::News;
use crate::registry::Reader;

/// How long a stalled node looks alive to the others.
const PATIENCE_MS: u64 = 1_500;
/// How long a duplicate room may exist after a stall, while the others rediscover the node and its rooms.
const AWAY_MS: u64 = 10_000;

/// A node of the cluster.
pub(crate) struct Node {
    pub(crate) directory: RoomDirectory,
    pub(crate) reader: Reader,
    pub(crate) rooms: BTreeMap<RoomKey, Room>,
    /// Incoming rooms that are being read.
    pub(crate) reading: Vec<Reading>,
    /// Rooms that were read, with their call counts.
    pub(crate) read: BTreeMap<RoomId, u64>,
    /// The start and end of its stall.
    stall: Option<(u64, u64)>,
    /// Events that arrived during the stall.
    pub(crate) inbox: VecDeque<News<RoomMessage>>,
    away_until: u64,
    /// When it ends its rooms, if it is stopping.
    pub(crate) stops_at: Option<u64>,
}

/// A room on its host.
#[derive(Debug)]
pub(crate) struct Room {
    pub(crate) token: RoomToken,
    pub(crate) phase: Phase,
    /// Whether a call has reached it. Ticks begin then.
    pub(crate) is_used: bool,
    /// Whether it is on its way to another node.
    pub(crate) is_moving: bool,
    /// Number of calls it has handled, across all nodes.
    pub(crate) calls: u64,
}

/// An incoming room that hasn't been read yet.
pub(crate) struct Reading {
    pub(crate) at: u64,
    pub(crate) room: RoomId,
    pub(crate) calls: u64,
}

/// A room's current phase and when it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Opens(u64),
    Stays(u64),
    Ends(u64),
    /// It has stopped, and may resume on another node.
    Stopped,
}

impl Node {
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            directory: RoomDirectory::new(id),
            reader: Reader::default(),
            rooms: BTreeMap::new(),
            reading: Vec::new(),
            read: BTreeMap::new(),
            stall: None,
            inbox: VecDeque::new(),
            away_until: 0,
            stops_at: None,
        }
    }

    pub(crate) fn stall(&mut self, now: u64, ms: u64) {
        self.stall.get_or_insert((now, now + ms));
        self.set_away(now + ms);
    }

    /// The node may miss what the others decide until this time.
    pub(crate) fn set_away(&mut self, until: u64) {
        self.away_until = self.away_until.max(until + AWAY_MS);
    }

    pub(crate) const fn is_away(&self, now: u64) -> bool {
        now < self.away_until
    }

    pub(crate) fn is_stalled(&self, now: u64) -> bool {
        self.stall.is_some_and(|(_, until)| now < until)
    }

    /// Whether its links work.
    pub(crate) fn responds(&self, now: u64) -> bool {
        !self.stall.is_some_and(|(since, until)| now < until && now > since + PATIENCE_MS)
    }

    /// Advances the rooms of a node that is not stalled. Returns the number of rooms that are left.
    pub(crate) fn advance(&mut self, now: u64, rng: &mut Rng) -> usize {
        self.stall = None;
        let time = Time::from_millis(now);
        let stops = self.stops_at.is_some_and(|at| at <= now);
        let mut gone = Vec::new();
        for (key, room) in &mut self.rooms {
            let id = RoomId { key: key.clone(), token: room.token };
            match room.phase {
                Phase::Opens(at) if at <= now => {
                    // It ends if no call arrives.
                    room.phase = Phase::Stays(now + 3_000);
                    self.directory.handle_opened(time, &id, Ok(()));
                }
                Phase::Stays(at) if at <= now || stops => room.phase = Phase::Ends(now + rng.u64(0..300)),
                Phase::Ends(at) if at <= now => gone.push(id),
                // A node that stops moves its rooms.
                Phase::Stays(_) if self.stops_at.is_some() && room.is_used && !room.is_moving => {
                    room.is_moving = true;
                    self.directory.move_room(time, id, None);
                }
                _ => {}
            }
        }
        for Reading { room, calls, .. } in self.reading.extract_if(.., |reading| reading.at <= now) {
            let is_read = rng.u8(..) > 10;
            if is_read {
                self.read.insert(room.clone(), calls);
            }
            self.directory.handle_read(time, &room, is_read);
        }
        for id in gone {
            self.rooms.remove(&id.key);
            self.directory.handle_ended(time, &id);
        }
        self.rooms.len()
    }

    /// Starts opening a room.
    pub(crate) fn open(&mut self, id: &RoomId, ready_at: u64) -> Result<(), String> {
        let room = Room {
            token: id.token,
            phase: Phase::Opens(ready_at),
            is_used: false,
            is_moving: false,
            calls: 0,
        };
        match self.rooms.insert(id.key.clone(), room) {
            Some(earlier) => Err(format!("{id:?} is opened on the node of {earlier:?}")),
            None => Ok(()),
        }
    }

    /// Starts ending a room.
    pub(crate) fn end(&mut self, id: &RoomId, at: u64) {
        if let Some(room) = self.rooms.get_mut(&id.key).filter(|room| room.token == id.token)
            && matches!(room.phase, Phase::Opens(_) | Phase::Stays(_))
        {
            room.phase = Phase::Ends(at);
        }
    }
}
