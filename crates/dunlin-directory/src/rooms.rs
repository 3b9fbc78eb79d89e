//! Where the rooms of a cluster run: each key of a service has one room.
//!
//! A room runs on its **host**. The **owner** of its key knows the host; when there is no room, it chooses a host and has the room opened there. Hosts know
//! everything that owners know: after a change of the view they report their rooms to the new owners.
//!
//! ```text
//!                 Find                      Open
//! any node ───────────────────▶ owner ─────────────────▶ host
//!          ◀─────────────────── Found ◀───────────────── Opened, Hosted
//! ```
//!
//! - `rooms/finder.rs`: the searches of a node. `rooms/owner.rs`: the keys of which a node is the owner. `rooms/host.rs`: the rooms of a node.
//! - `rooms/mover.rs`: rooms on their way to another host. `rooms/lease.rs`: when strict rooms may run. `rooms/ended.rs`: the rooms that have ended last.
//! - `rooms/directory.rs`: a node, which is all of these. `rooms/message.rs`: their messages. `rooms/output.rs`: what the user of the node has to do.
//! - `rooms/absence.rs`: the rooms of a node that the others have continued without. `rooms/unfit.rs`: hosts
//!   to avoid. `rooms/rollback.rs`: the hosts after the registry has gone back.
//! - `rooms/lists.rs`: lists of rooms, which are independent of the directory.
//!
//! Invariants: of two rooms with one key, the one with the smaller token ends, also if the other one has
//! ended; an owner opens a room after all hosts have reported their rooms of its partition, or have left the
//! registry and the view; an entry outlives a broken link, and ends with the room or when its host is neither
//! listed nor absent; a search ends at an open room; of two hosts between which a room moves, one goes on
//! with it.

mod absence;
mod directory;
mod ended;
mod finder;
mod host;
mod lease;
mod lists;
mod message;
mod mover;
mod output;
mod owner;
mod rollback;
mod unfit;

pub use directory::RoomDirectory;
pub use lists::{ListMessage, Listed, ListedRoom, RoomChange, RoomList, RoomLists};
pub use message::{
    Carried, Carry, Find, FindMode, Found, HostOffer, Hosted, HostedRoom, Hosts, OpenError, RoomError,
    RoomId, RoomKey, RoomMessage,
};
pub use output::RoomOutput;
pub use unfit::Unfit;
