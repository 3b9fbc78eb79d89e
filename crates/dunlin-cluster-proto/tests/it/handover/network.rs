//! Links between nodes, ordered in each direction. Frames are delayed, sometimes duplicated, and lost if
//! their link breaks.

use std::collections::{BTreeMap, VecDeque};

use dunlin_cluster_proto::handover::Epoch;
use dunlin_cluster_proto::handover::event::Announcement;
use dunlin_ids::NodeId;
use fastrand::Rng;

use super::gate::{State, Token};

/// A packet for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Packet {
    /// A push, with its node and its number there.
    Push(NodeId, u32),
    /// The notice that pushes may be missing.
    Gap,
    /// The response to a message, possibly an error.
    Response(u32),
}

/// One direction between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Way {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
}

/// A gate asks for the session of a client that has connected to it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claim {
    pub(crate) id: u64,
    pub(crate) session: usize,
    pub(crate) connection: u32,
    pub(crate) token: Token,
}

#[derive(Debug, Clone)]
pub(crate) enum Frame {
    Claim(Claim),
    Claimed { id: u64, response: ClaimResponse },
    Installed { session: usize, epoch: Epoch },
    Push { session: usize, packet: Packet },
    Late { session: usize, packet: Packet },
    Done { session: usize, nodes: Vec<NodeId> },
    Confirmation { session: usize, node: NodeId, epoch: Epoch },
    Unreached { session: usize, node: NodeId },
    Revoke { session: usize, epoch: Epoch },
    Rehome { session: usize, epoch: Epoch, announcement: Announcement },
}

#[derive(Debug, Clone)]
pub(crate) enum ClaimResponse {
    Granted {
        epoch: Epoch,
        state: Box<State>,
    },
    Moved(NodeId),
    Busy,
    /// The client gets another session.
    Rejected,
}

/// An event at a node.
#[derive(Debug)]
pub(crate) enum Event {
    Frame {
        way: Way,
        frame: Frame,
    },
    /// The receiving node has lost its link to the sender.
    LinkLost(Way),
    LinkBack(Way),
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    /// In-flight frames with their arrival times. Each of two nodes opens a link; the flag marks the
    /// sender's.
    ways: BTreeMap<(Way, bool), VecDeque<(u64, Frame)>>,
    /// Disconnected node pairs, keyed by either direction, with their reconnect times.
    lost: BTreeMap<Way, u64>,
}

impl Way {
    pub(crate) const fn back(self) -> Self {
        Self { from: self.to, to: self.from }
    }
}

impl Network {
    pub(crate) fn is_up(&self, way: Way) -> bool {
        !self.lost.contains_key(&way.min(way.back()))
    }

    pub(crate) fn send(&mut self, way: Way, frame: Frame, now: u64, rng: &mut Rng) {
        if !self.is_up(way) {
            return;
        }
        let is_opener = matches!(
            frame,
            Frame::Claim(_) | Frame::Installed { .. } | Frame::Rehome { .. } | Frame::Unreached { .. }
        );
        let way = self.ways.entry((way, is_opener)).or_default();
        let latency_ms = if rng.u8(..) < 30 { rng.u64(0..400) } else { rng.u64(0..20) };
        let due = way.back().map_or(0, |(due, _)| *due).max(now + latency_ms);
        // Packets and confirmations have no number: a link delivers them once.
        let is_packet = matches!(frame, Frame::Push { .. } | Frame::Late { .. } | Frame::Confirmation { .. });
        if !is_packet && rng.u8(..) < 40 {
            way.push_back((due, frame.clone()));
        }
        way.push_back((due, frame));
    }

    /// Breaks the link between two nodes temporarily.
    pub(crate) fn lose(&mut self, way: Way, until: u64) -> Vec<Event> {
        if self.lost.insert(way.min(way.back()), until).is_some() {
            return Vec::new();
        }
        let ways = [way, way.back()];
        self.ways.retain(|(way, _), _| !ways.contains(way));
        ways.map(Event::LinkLost).into()
    }

    /// The next event that is due.
    pub(crate) fn next(&mut self, now: u64) -> Option<Vec<Event>> {
        let back = self.lost.iter().find(|(_, until)| **until <= now).map(|(way, _)| *way);
        if let Some(way) = back {
            self.lost.remove(&way);
            return Some([way, way.back()].map(Event::LinkBack).into());
        }
        let is_due = |frames: &VecDeque<(u64, Frame)>| frames.front().is_some_and(|(due, _)| *due <= now);
        let ((way, _), frames) = self.ways.iter_mut().find(|(_, frames)| is_due(frames))?;
        let (_, frame) = frames.pop_front()?;
        Some(vec![Event::Frame { way: *way, frame }])
    }
}
