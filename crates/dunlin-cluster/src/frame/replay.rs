//! Frames with which a new link continues the one before, or reports what is missing.

use prost::Message;

/// A place in the sequence of [replayed](super::Frame::is_replayed) frames that one node sends to a node that dials it. A sequence outlives single links.
///
/// Both ends send it directly behind [`Hello`](super::Hello): the dialing node the place that it has reached, the other one the place from which it
/// continues. Later ones of the dialing node acknowledge frames.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Position {
    /// Random ID of the sequence; 0 asks for a new one.
    #[prost(fixed64, tag = "1")]
    pub sequence: u64,
    /// Number of frames before this place.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// Sessions of the receiver have missed something at this place among their pushes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Gap {
    /// IDs of the sessions.
    #[prost(fixed64, repeated, tag = "1")]
    pub sessions: Vec<u64>,
    /// Whether the node has lost what it kept for the sessions. Otherwise only pushes are missing.
    #[prost(bool, tag = "2")]
    pub is_state_lost: bool,
    /// The node that has caused the gap; 0 for the sender. Set by a gate whose sessions have moved to the receiver.
    #[prost(fixed64, tag = "3")]
    pub from: u64,
}

/// The sender stops in order. This is the last frame of its sequence, so the receiver has missed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Parting {}
