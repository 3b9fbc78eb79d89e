//! Actions for the caller of a [`RoomDirectory`](super::RoomDirectory).

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::message::{Found, RoomId, RoomMessage};
use crate::directory::token::RoomToken;

/// An action that the directory asks its caller to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoomOutput {
    /// Send a message to another node, preserving order.
    Send {
        /// The destination.
        to: NodeId,
        /// The message.
        message: RoomMessage,
    },
    /// A lookup completed.
    Found {
        /// The lookup's ID.
        search: u64,
        /// The result.
        found: Found,
    },
    /// Open a room on this node, then call [`handle_opened`](super::RoomDirectory::handle_opened). Ticks
    /// start with the room's first call, so a room that opens too late does nothing.
    Open(RoomId),
    /// End a local room because a newer one has or may have had its key, then call
    /// [`handle_ended`](super::RoomDirectory::handle_ended).
    End(RoomId),
    /// A strict room may resume: its owner confirmed it after a lapsed lease or a move.
    Confirmed(RoomId),
    /// Stop a room between two calls, and then call [`handle_stopped`](super::RoomDirectory::handle_stopped).
    /// Later calls wait for `Moved` or `Kept`.
    Stop(RoomId),
    /// A room has moved to another host: drop it, let its members follow it, and then call
    /// [`handle_ended`](super::RoomDirectory::handle_ended).
    Moved {
        /// The room on this node.
        room: RoomId,
        /// The new host.
        host: NodeId,
        /// Its token there.
        token: RoomToken,
    },
    /// A room didn't move. Resume it if it was stopped.
    Kept(RoomId),
    /// Read and retain an incoming room's state, then call
    /// [`handle_read`](super::RoomDirectory::handle_read).
    Read {
        /// The room on this node.
        room: RoomId,
        /// Its state.
        state: Bytes,
    },
    /// Start a room that was read, then call [`handle_begun`](super::RoomDirectory::handle_begun).
    Begin(RoomId),
    /// Drop a room that was read, because another host has it.
    Discard(RoomId),
}
