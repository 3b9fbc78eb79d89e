//! dunlin is a realtime server framework for games, chat and live feeds. Clients connect over WebSocket or
//! TCP, call your services, and receive *pushes* (messages from the server). In a cluster, rooms and sessions
//! migrate live to other nodes during a deployment, so clients keep their seats and miss no messages.
//!
//! # A chat server
//!
//! dunlin creates one `Chat` value per room and runs its calls one at a time, so you need no locks.
//!
//! ```no_run
//! use std::collections::BTreeSet;
//!
//! use dunlin::{App, Event, Msg, Result, Room, Session, Uid, service};
//! use serde::{Deserialize, Serialize};
//!
//! /// The payload of `Chat.join`.
//! #[derive(Serialize, Deserialize)]
//! struct Join {
//!     room: String,
//!     name: String,
//! }
//!
//! /// A line of the chat, pushed to all members of the room.
//! #[derive(Serialize, Deserialize, Event)]
//! #[event("onLine")]
//! struct Line {
//!     from: String,
//!     text: String,
//! }
//!
//! /// One chat room. It continues on another node when its own node stops.
//! #[derive(Default, Serialize, Deserialize)]
//! struct Chat {}
//!
//! #[service(room)]
//! impl Chat {
//!     /// Route `Chat.join`: logs in, enters the room that the payload names, and returns its members.
//!     #[request(enter = room)]
//!     async fn join(
//!         &mut self,
//!         room: Room,
//!         session: Session,
//!         Msg(join): Msg<Join>,
//!     ) -> Result<BTreeSet<String>> {
//!         session.bind(join.name).await?;
//!         let members = room.members().into_iter().chain([session]);
//!         Ok(members.filter_map(|member| member.uid()).map(|name| name.to_string()).collect())
//!     }
//!
//!     /// Route `Chat.say`: sends a line to all members of the caller's room.
//!     #[notify]
//!     async fn say(&mut self, room: Room, Uid(from): Uid, Msg(text): Msg<String>) -> Result<()> {
//!         room.broadcast(&Line { from: from.to_string(), text })?;
//!         Ok(())
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), dunlin::ServeError> {
//!     App::new()
//!         .rooms::<Chat>()
//!         .serve("127.0.0.1:3250")
//!         .await
//! }
//! ```
//!
//! Call it from a browser with `dunlin.js`. Existing nano, pomelo and pitaya clients can connect too.
//!
//! ```js
//! const client = connect("ws://127.0.0.1:3250/");
//! client.on("onLine", ({ from, text }) => console.log(`${from}: ${text}`));
//! // Joins now, and again if the session or the room is lost.
//! client.stay("Chat.join", { room: "pond", name: "ann" }, (members) => {
//!   client.notify("Chat.say", `hello, ${members.join(" and ")}`);
//! });
//! ```
//!
//! To run the same service on several nodes, use `App::cluster`. In production, `dunlin_node::run(app)` adds
//! settings, logs and metrics. For the guides, start with `docs/getting-started.md` in the repository.
//!
//! # Handler arguments
//!
//! A handler can take any of these *extractors*, in any order. Only one of them may read the payload.
//!
//! | argument | provides |
//! |---|---|
//! | [`Msg<T>`](Msg) | the payload, decoded by the service's serializer (JSON by default) |
//! | [`Raw`] | the payload as bytes |
//! | `Proto<T>` | the payload as a protobuf message |
//! | [`Session`] | the calling client: push to it, kick it, store values or set timers |
//! | [`Uid`] | the logged-in user's ID. Other clients are rejected with code 401 |
//! | [`State<T>`](State) | shared state that you registered with [`App::state`] |
//! | [`Groups`], [`Users`] | broadcasts to groups, and pushes to users by ID |
//! | [`Room`] | the current room, in a room service |
//! | [`Rooms`], [`Cluster`] | calls to rooms and services on any node |
//! | [`Timers`] | the application's timers |
//! | [`Route`] | the route's name |
//!
//! Take `Option<Uid>` to accept clients that haven't logged in, or `Result<Msg<T>>` to handle a malformed
//! payload yourself. To write your own extractor, implement [`service::Extract`].
//!
//! # Features
//!
//! | feature | default | enables |
//! |---|---|---|
//! | `cluster` | yes | clusters: `App::cluster`, `TestCluster`, and the Raft-based registry |
//! | `nano` | yes | Go nano nodes in the cluster |
//! | `protobuf` | yes | `Proto<T>` and protobuf events |
//! | `otel` | no | OpenTelemetry traces across nodes |
//! | `schema` | no | `App::api_document`, which describes routes, events and state for generated clients |
//!
//! A single-node server needs none of them. `default-features = false` drops Raft, gRPC and the HTTP server,
//! about a third of all crates.
//!
//! # Code map
//!
//! The modules form layers. From the top: `app/` (the builder and the running node), `cluster/` (other
//! nodes), `edge/` (client connections), `room/` and `login/`, and then `service/`, `session/`, `group/` and
//! `context/`. See `ARCHITECTURE.md` in the repository for the rules.

#![cfg_attr(
    not(feature = "cluster"),
    expect(dead_code, unused_imports, reason = "only the cluster uses them")
)]

/// Compiles the examples in these pages as doctests. They need all default features.
#[cfg(all(doctest, feature = "cluster", feature = "protobuf"))]
#[doc = include_str!("../../../README.md")]
#[doc = include_str!("../../../docs/getting-started.md")]
#[doc = include_str!("../../../docs/game.md")]
#[doc = include_str!("../../../docs/services.md")]
#[doc = include_str!("../../../docs/sessions.md")]
#[doc = include_str!("../../../docs/security.md")]
#[doc = include_str!("../../../docs/testing.md")]
#[doc = include_str!("../../../docs/rooms.md")]
#[doc = include_str!("../../../docs/stored-rooms.md")]
#[doc = include_str!("../../../docs/state.md")]
#[doc = include_str!("../../../docs/prediction.md")]
#[doc = include_str!("../../../docs/clusters.md")]
#[doc = include_str!("../../../docs/gates.md")]
#[doc = include_str!("../../../docs/failures.md")]
#[doc = include_str!("../../../docs/coming-from-nano.md")]
#[doc = include_str!("../../../docs/coming-from-pitaya.md")]
#[doc = include_str!("../../../docs/zh-CN/coming-from-nano.md")]
#[doc = include_str!("../../../README.zh-CN.md")]
mod pages {}

// The macros generate `::dunlin` paths, even inside this crate.
extern crate self as dunlin;

mod adapter;
mod app;
mod capacity;
#[cfg(feature = "cluster")]
mod cluster;
mod context;
mod edge;
mod error;
mod event;
mod group;
#[cfg(test)]
mod growth;
#[doc(hidden)] // Hidden because only dunlin's own crates use it.
pub mod internal;
mod login;
mod opaque_cell;
mod ordered_set;
mod reach;
mod room;
pub mod serializer;
pub mod service;
mod session;
mod sorted_names;
mod striped_map;
mod timer;

/// Re-exported because [`RoomStore`] and [`Raw`] use [`Bytes`](bytes::Bytes).
pub use bytes;
/// Re-exported because a node exports only what is recorded with this version of the crate. Another one, such as
/// the newest from `cargo add metrics`, has its own recorder.
pub use metrics;

#[cfg(feature = "schema")]
pub use app::ApiDocument;
#[cfg(feature = "cluster")]
pub use app::TestCluster;
pub use app::{
    App, CallError, ConnectError, ExpectError, LocalClient, LocalEnd, Node, Push, ServeError, StartError,
    StopSignals, Stopped,
};
pub use context::{
    Admission, Admitted, CallOptions, Cluster, GateConfig, GateStats, NodeAnswer, NotReady, Refusal, Resume,
    Resumed, UpgradeHeaders,
};
pub use dunlin_client::{
    ChannelItem, ChannelPosition, Erasure, ItemPage, Members, Received, StayEnd, SubscribeOptions,
    Subscription, SubscriptionError, SubscriptionEvent, SyncError, Synced,
};
pub use dunlin_cluster_proto::logins::LoginToken;
pub use dunlin_cluster_proto::rooms::RoomToken;
pub use dunlin_files::CertificateWarning;
#[cfg(feature = "cluster")]
pub use dunlin_ids::NodeId;
#[cfg(feature = "cluster")]
pub use dunlin_links::core::Policy;
#[cfg(feature = "cluster")]
pub use dunlin_links::{ClusterConfig, Timing, TlsConfig, VoterConfig};
pub use dunlin_macros::{ApiError, Event, service};
#[cfg(feature = "cluster")]
pub use dunlin_registry::nodes::{FaultKind, NodeFault, NodeRecord, NodeRole, NodeState, NodeTable};
pub use dunlin_wire::ws::{OriginPolicy, WsLimits};
pub use dunlin_wire::{ClientConfig, ClientSys, HandshakeRequest};
pub use edge::{ContentEncoding, Listen, TlsError, TlsFiles};
pub use error::{ApiError, Error, Result, ResultExt};
pub use event::{Event, SessionGap};
pub use group::{BroadcastError, Delivery, Group, GroupError, Groups, LocalGroup};
pub use login::Logins;
pub use room::{Confirmation, History, Input, InputBatch, Inputs, Moment};
pub use room::{
    Deferred, EarlierRoom, FailingRoom, FileStore, FileStoreError, Hold, Left, ListedRoom, Room,
    RoomCondition, RoomEnded, RoomHolder, RoomLeft, RoomList, RoomLost, RoomOpened, RoomRef, RoomStore,
    RoomStoreError, Rooms, SaveId, TimedSave, UnreadableRoom, UserRoom, Utilization,
};
pub use serializer::{Id64, Json, Protobuf, Serializer};
#[cfg(feature = "protobuf")]
pub use service::Proto;
pub use service::{Msg, Raw, Route, RouteOptions, State, Uid};
pub use session::{
    BindError, Claims, ClientLoss, CloseReason, LostSeat, PushError, Pushed, Rechecked, Recovery, SendQueue,
    Session, SessionClosed, SessionId, Sessions, ShareError, Transport, Users, WhenFull,
};
pub use timer::{Timer, TimerError, Timers};
