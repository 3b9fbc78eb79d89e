//! Frames that resume a link on a new connection, report gaps, or end the link.

use prost::Message;

/// A position in the frames that one end of a link sends. It follows [`Hello`](super::Hello) on each
/// connection, and later ones acknowledge frames.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Position {
    /// Random ID of the link; 0 asks for a new one.
    #[prost(fixed64, tag = "1")]
    pub sequence: u64,
    /// The number of frames before this position.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// Marks a gap at this point in the push streams of the receiver's sessions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Gap {
    /// IDs of the sessions.
    #[prost(fixed64, repeated, tag = "1")]
    pub sessions: Vec<u64>,
    /// Whether the node has lost its state for the sessions. Otherwise only pushes are missing.
    #[prost(bool, tag = "2")]
    pub is_state_lost: bool,
    /// The node that has caused the gap; 0 for the sender. Set by a gate whose sessions have moved to the
    /// receiver.
    #[prost(fixed64, tag = "3")]
    pub from: u64,
}

/// The sender is shutting down gracefully. No pushes follow, so the receiver hasn't missed any.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Parting {}

/// The sender has begun to shut down. Sent with every ping, because the registry may be down.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Draining {}
