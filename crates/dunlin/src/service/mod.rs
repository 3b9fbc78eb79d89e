//! Services, typed handlers, and everything between a client's call and its handler.
//!
//! `router.rs` finds a [`Call`]'s route (`entry.rs`), and the call passes through the layers (`layer.rs`) to
//! the route's function. That function extracts the arguments (`extract.rs`, `payload.rs`), awaits the
//! handler and builds the response (`output.rs`). Both `#[service]` methods and closures (`closure.rs`)
//! become such functions. `shared.rs` runs `&self` services and `serial.rs` runs `&mut self` services; rooms
//! have their own module. `lifecycle.rs` starts and stops services, `losses.rs` counts what a shutdown lost,
//! `types.rs` collects schemas, and `any_value.rs` erases the application's types.
//! `origin.rs` says where a call comes from, and `pipeline.rs` transforms payloads on the client's gate.
//!
//! This module knows nothing about connections. Their owners poll the calls and enforce deadlines, using
//! `call_order.rs` and `room_order.rs` to order a session's calls, and `wait.rs` to limit queueing time.

mod abort;
mod announcement;
mod any_value;
mod blocking;
mod call;
mod call_order;
mod catch_all;
mod channel_names;
mod clearance;
mod closure;
mod entry;
mod extract;
mod from_fn;
mod hooks;
mod layer;
mod lifecycle;
mod losses;
mod meter;
mod mount;
mod origin;
mod output;
mod pace;
mod parts;
mod payload;
mod pipeline;
#[cfg(feature = "schema")]
mod probe;
#[cfg(feature = "protobuf")]
mod proto;
mod push_filter;
mod rate_limit;
mod room_order;
mod router;
mod serial;
mod set;
mod shared;
mod start;
mod strand;
mod suspensions;
mod tasks;
mod ticks;
mod trace;
#[cfg(feature = "schema")]
mod types;
mod wait;

pub mod codegen;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::pin::Pin;

pub(crate) use abort::{Abort, Expiry, watch_layers};
pub(crate) use announcement::Announcement;
pub(crate) use any_value::AnyValue;
pub(crate) use blocking::{Code, Run, SeenRun, ThreadNote, attribute_run, running_session};
pub(crate) use call::ReplyTo;
pub use call::{Call, CallFuture, CallKind, Handler, Reply};
#[cfg(feature = "cluster")]
pub(crate) use call_order::stream::note_forwarded;
pub(crate) use call_order::stream::{Flow, Stream, watch_forwarding};
pub(crate) use call_order::{CallOrder, CallQueue, Load, Patience, QueuedCall};
pub(crate) use channel_names::implied_order;
pub(crate) use clearance::Clearance;
pub use closure::{HandlerFn, NotifyFn, RouteOptions};
pub(crate) use entry::{RouteEntry, is_ack_route, service_name};
pub use entry::{RouteInfo, RouteKind};
pub use extract::{Extract, FromApp, Route, State, Uid};
pub use from_fn::{FromFn, FromFnLayer, Next, from_fn};
pub(crate) use hooks::Hooks;
pub use layer::CallService;
pub(crate) use lifecycle::{Component, Lifecycle};
pub use lifecycle::{Stage, StartError};
pub(crate) use losses::Losses;
pub use meter::{MeterLayer, Metered};
pub(crate) use mount::RouteOwner;
pub use mount::{Mount, RouteSpec, Service};
pub use origin::CallOrigin;
pub(crate) use origin::{CallingRoom, is_within_entry, within_entry};
pub use output::{NotifyOutput, RequestOutput};
pub(crate) use output::{handler_error, is_application_name};
#[cfg(test)]
pub(crate) use pace::tests::Quick;
pub use parts::{AppParts, Needs};
pub use payload::{IntoReply, Msg, Raw};
pub(crate) use pipeline::Pipeline;
#[cfg(feature = "protobuf")]
pub use proto::Proto;
pub(crate) use push_filter::PushFilters;
pub use push_filter::{PushFilter, filter_fn};
pub use rate_limit::{RateLimit, RateLimited};
pub(crate) use room_order::CallRole;
pub use room_order::RoomOrder;
pub(crate) use router::{Router, RoutesByCode};
pub(crate) use serial::{Job, Jobs, Mailbox, run_limited};
pub use serial::{SerialHook, SerialMount};
pub use set::{BuildError, ServiceSet};
pub use shared::{SharedHook, SharedMount};
pub(crate) use start::{RouteFn, Started, Starters, route_fn};
pub(crate) use strand::{PerRoomCall, Strand};
pub(crate) use tasks::{Tasks, TasksEnded, are_stacks_charged, contain, panic_text};
pub(crate) use ticks::{BeatChoice, EndedTick, TickOwner, Ticks, following, hand_over_timers};
pub(crate) use trace::carried_span;
pub use trace::{TraceLayer, Traced, traceparent};
#[cfg(feature = "schema")]
pub use types::Types;
#[cfg(feature = "schema")]
pub(crate) use types::{ErrorType, Type};
pub(crate) use wait::{MailboxWait, Wait, expired, millis};

#[doc(hidden)] // Hidden because only `dunlin-scripts` works on a state outside of dunlin's codec.
pub use crate::room::without_stalling;
pub use crate::room::{
    AdmitFn, Deferred, Drain, EarlierRoom, ExternalRooms, ExternalUsage, FileStore, FileStoreError,
    FromLeaver, FromMember, FromRoom, Leaver, Left, LeftHook, ListedRoom, MemberHook, NewRoom, Opener,
    OpeningCharge, ReadPurpose, Room, RoomArgument, RoomEnded, RoomHook, RoomLeft, RoomList, RoomLost,
    RoomMount, RoomOpened, RoomRef, RoomRequest, RoomRoute, RoomService, RoomStore, RoomStoreError,
    RoomTarget, Rooms, SaveId, SerializableRoom, Strike, UserSeat,
};

/// A boxed future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
