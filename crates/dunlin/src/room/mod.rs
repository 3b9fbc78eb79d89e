//! Rooms: one instance of a service per key. A room opens on its first call, runs one handler at a time, and
//! ends after an idle timeout.
//!
//! Each group imports only the groups listed before it, which `cargo xtask tidy` checks:
//!
//! 1. `limits.rs`: every limit, with its reason.
//! 2. `state/`: rules and data without IO: lifecycle, seats, schedule, stored format, events and errors.
//! 3. `store/`: the [`RoomStore`] trait, the file store, and the timeouts and leases around any store.
//! 4. `utilization/`: the rule that decides when the node is full, and its measurements.
//! 5. `handle/`: [`Room`], with the node's room tables and each session's memberships.
//! 6. `inputs/`: numbered inputs from members that predict the state.
//! 7. `sync/`: synchronized state, sent to members as snapshots and patches.
//! 8. `actor/`: the room's task, which performs the effects of `state/life.rs`.
//! 9. `call/`: routes a call to its room, and opens the room if necessary.
//! 10. `rooms/`: [`Rooms`], which lets other services call rooms, list them and reserve seats.
//! 11. `mount.rs`: adds a room service to the application.
//!
//! A room is a serial service that the framework starts and stops. Its mailbox is in `service/serial.rs`, and
//! its ticks are in `service/ticks.rs`.

#![cfg_attr(not(feature = "cluster"), expect(dead_code, reason = "only a cluster moves and checks rooms"))]

mod actor;
mod call;
mod handle;
mod inputs;
mod large;
mod limits;
mod mount;
mod rooms;
mod state;
mod store;
mod sync;
mod utilization;

#[cfg(feature = "cluster")]
pub(crate) use self::{
    actor::entry::EnteredRoom,
    call::abandoned::GiveUpSeats,
    call::sync_routes::synced_room,
    handle::membership::{Membership, RemoteRoom},
    handle::node::pauses::Pauses,
    handle::node::{LocalService, OnStopped, checks::StoreFailure, run_decoding, strikes::SharedStrikes},
    large::is_large,
    limits::KEY_LEN_MAX,
    rooms::of_user::RoomsOfUser,
    state::samples::{Mismatch, Sample, Source},
    state::strikes::StrikeRecord,
    state::{followers::FollowerCounts, followers::Followers, rejection},
    utilization::{FULL, Monitor, Pressure, Reserve},
};
pub use actor::draining::{Drain, ExternalRooms};
pub use actor::mounted::Leaver;
pub use actor::room_of_part;
pub use call::arguments::{FromLeaver, FromMember, FromRoom, RoomArgument};
pub use call::charges::OpeningCharge;
pub(crate) use call::client_handles::built_in_route;
pub use call::closures::{RoomRequest, RoomRoute};
pub use call::key_field::KeyField;
#[cfg(feature = "cluster")]
pub(crate) use call::leaving::{VACATE_ROUTE, is_unseated, serve_vacate};
pub use call::outside::{AdmitFn, Deferred, admit, copy_call, deferral};
#[cfg(feature = "cluster")]
pub(crate) use call::posted::SETTLE_RETRY_PAUSE;
pub(crate) use call::posted::{SETTLE_ROUTE, await_posted};
pub(crate) use call::waking::start_waking;
pub use call::{RoomTarget, in_room};
pub use handle::Room;
pub(crate) use handle::membership::with_session_rooms;
pub use handle::node::failing::{FailingRoom, RoomCondition};
pub use handle::node::unreadable::UnreadableRoom;
pub(crate) use handle::node::{LocalServices, cluster::RoomCluster};
pub(crate) use handle::{RoomAddress, due_call, own_room, own_room_digest};
pub use inputs::{Confirmation, History, Input, InputBatch, Inputs, Moment};
pub use large::without_stalling;
pub(crate) use limits::ROOMS_MAX_DEFAULT;
pub use mount::{LeftHook, MemberHook, RoomHook, RoomMount, RoomService, SerializableRoom};
pub use rooms::lobby::{ListedRoom, RoomList};
pub use rooms::of_user::UserRoom;
pub use rooms::seats::{NewRoom, UserSeat};
pub use rooms::{RoomRef, Rooms};
pub use state::Left;
pub use state::codec::{EarlierRoom, ReadPurpose};
pub use state::event::{RoomEnded, RoomLeft, RoomLost, RoomOpened};
pub use state::openings::Opener;
pub use state::strikes::Strike;
pub use store::files::{FileStore, FileStoreError};
pub use store::holds::{Hold, RoomHolder};
pub use store::seats::SEATS_PREFIX;
pub(crate) use store::storage::Storage;
pub use store::{RoomStore, RoomStoreError, SaveId, TimedSave};
pub(crate) use store::{api_journal, revocations};
pub use sync::{EncodeFn, PartKey, PartValue, VersionFn, encode_value, hash_version};
pub(crate) use utilization::{DeclaredLimits, Interval};
pub use utilization::{ExternalUsage, Utilization};
