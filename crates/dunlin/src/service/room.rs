//! Rooms: one value of a service for each key. A room is opened by its first call and ends after it has been unused for a
//! time. Its handlers run one at a time.
//!
//! - `room/state.rs`, `room/session_rooms.rs`, `room/schedule.rs`: state machines without IO, clock or randomness, for
//!   the lifecycle of a room, the rooms of a session, and scheduled calls. `room/limits.rs` has all limits.
//! - `room/reservations.rs`: the reserved seats of a room. `room/succession.rs`: which member a later session of its user replaces.
//! - `room/call.rs`: finds the room of a call. `room/job.rs`: the call in the mailbox of the room. `room/refusal.rs`:
//!   errors for refused calls.
//! - `room/actor.rs`: the task of a room. `room/table.rs`: the rooms of a service. `room/meter.rs`: metrics.
//! - `room/handle.rs`: [`Room`]. `room/arguments.rs`: arguments of handlers and hooks. `room/event.rs`: events for
//!   clients.
//! - `room/host.rs`: the interface for the directory of a cluster, which decides where rooms run. `room/stay.rs`: rooms of a session on any node.
//! - `room/lobby.rs`: lists of rooms for the application. `room/lists.rs`: copies of these lists on this node. `room/seats.rs`: reserves seats.
//! - `room/packed.rs`: a room on its way to another node or in a store. `room/codec.rs`: writes and reads it, and converts earlier versions.
//! - `room/store.rs`: the interface of stores. `room/file_store.rs`: a store in files. `room/storage.rs`: the store as rooms use it, with time limits.
//!   `room/saves.rs`: the state machine that decides when a room is saved.
//! - `room/mount.rs`: adds a service to the application. `room/rooms.rs`: calls from other services. `room/stopping.rs`: rooms that a stop has lost.
//!
//! A room is a serial service that the framework starts and stops: `serial.rs` has its mailbox, `ticks.rs` its ticks.

mod actor;
mod arguments;
mod call;
mod codec;
mod event;
mod file_store;
mod handle;
mod host;
mod job;
mod limits;
mod lists;
mod lobby;
mod meter;
mod mount;
mod packed;
pub(crate) mod refusal;
mod reservations;
mod rooms;
mod saves;
mod schedule;
mod seats;
mod session_rooms;
mod state;
mod stay;
mod stopping;
mod storage;
mod store;
mod succession;
mod table;
#[cfg(test)]
mod tests;

pub use arguments::{FromLeaver, FromRoom, RoomArgument};
pub(crate) use call::RoomAddress;
pub(super) use call::due_call;
pub use call::{RoomTarget, in_room, room_key};
pub use codec::EarlierRoom;
pub use event::{RoomEnded, RoomLeft, RoomLost};
pub use file_store::{FileStore, FileStoreError};
pub use handle::Room;
pub(crate) use handle::with_session_rooms;
pub(crate) use host::{HostsRooms, OnStopped, RoomHosts};
pub(crate) use job::EnteredRoom;
pub use lobby::{ListedRoom, RoomList};
pub use mount::{Leaver, LeftHook, RoomHook, RoomMount, RoomService};
pub use rooms::{RoomRef, Rooms};
pub use state::Left;
pub(crate) use stay::{RemoteRoom, Stay};
pub(crate) use storage::Storage;
pub use store::{RoomStore, RoomStoreError, SaveId};
