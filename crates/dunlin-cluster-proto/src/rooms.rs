//! Room placement: each of a service's keys has one room in the cluster.
//!
//! A room runs on its **host**. The key's **owner** tracks the host; if there is no room, it picks a host and
//! asks it to open one. Owners hold nothing that hosts don't also know, so after a view change the hosts
//! report their rooms to the new owners.
//!
//! ```text
//!                 Find                      Open
//! any node ───────────────────▶ owner ─────────────────▶ host
//!          ◀─────────────────── Found ◀───────────────── Opened, Hosted
//! ```
//!
//! - `rooms/finder.rs`: a node's lookups. `rooms/owner.rs`: the keys it owns. `rooms/host.rs`: the rooms it
//!   hosts.
//! - `rooms/mover.rs`: moves between hosts. `rooms/pieces.rs`: flow control for their states.
//! - `rooms/lease.rs`: when strict rooms may run. `rooms/ended.rs`: recently ended rooms.
//! - `rooms/directory.rs`: combines these roles. `rooms/message.rs`: their messages. `rooms/output.rs`:
//!   actions for the caller.
//! - `rooms/absence.rs`: a node's rooms after the cluster continued without it. `rooms/unfit.rs`: hosts to
//!   avoid. `rooms/rollback.rs`: the host list after a registry rollback.
//! - `rooms/lists.rs`: room lists, which are independent of the directory.
//! - `rooms/frame.rs`: the messages' bytes. `rooms/convert.rs`: converts between the two.
//!
//! Invariants: if two rooms share a key, the one with the smaller token ends, even if the other has already
//! ended; an owner opens a room only once every host has reported for the partition or left both the registry
//! and the view; an entry outlives a broken link, and is removed when the room ends or its host is neither
//! listed nor absent; a lookup resolves to an open room; a moving room continues on just one of its two
//! hosts.

mod absence;
#[cfg(feature = "frames")]
mod convert;
mod directory;
mod ended;
mod finder;
#[cfg(feature = "frames")]
pub(crate) mod frame;
mod host;
mod lease;
pub mod limits;
mod lists;
mod message;
mod mover;
mod output;
mod owner;
mod pieces;
mod rollback;
mod unfit;

#[cfg(feature = "frames")]
pub use convert::{token_bytes, token_of};
pub use directory::RoomDirectory;
pub use lists::{ListMessage, Listed, ListedRoom, RoomChange, RoomList, RoomLists};
pub use message::{
    Carried, Carry, Find, FindMode, Found, HostOffer, Hosted, HostedRoom, Hosts, OpenError, PieceAck,
    RoomError, RoomId, RoomKey, RoomMessage,
};
pub use output::RoomOutput;
pub use unfit::Unfit;

pub use crate::directory::token::RoomToken;
