//! Sessions: the server's view of one client, as handlers, groups and hooks see it.
//!
//! [`Session`] is a cheap handle that stays valid after its connection closes. The agent in `edge/` owns the
//! socket.
//!
//! - Start with `handle.rs` and its folder.
//! - Sending: `outgoing.rs` encodes a push for many clients, and `outbox.rs` is the bounded send queue.
//! - Clusters: `home.rs` locates the client, `copies.rs` tracks the other nodes, and `replication.rs` sends
//!   them the login, `shared_values.rs` and `claims.rs`.
//! - `calls.rs` calls routes as the session, and `losses.rs` acts for a client that can't read notices.
//!   `switches.rs` detects that a failed entry has left such a client in no room.
//! - `proof.rs` decides whether a client may continue its session.
//! - Lookup: `by_uid.rs` and `by_id.rs` for this node, and `users.rs` for the whole cluster.

mod attributes;
mod budget;
mod by_id;
mod by_uid;
mod calls;
mod claims;
mod close;
#[cfg(feature = "cluster")]
mod copies;
#[cfg(feature = "cluster")]
mod frames;
mod handle;
mod home;
mod id;
mod losses;
pub(crate) mod outbox;
mod outgoing;
pub(crate) mod proof;
#[cfg(feature = "cluster")]
mod replication;
pub(crate) mod revocations;
mod shared_values;
mod switches;
mod users;

#[cfg(feature = "cluster")]
pub(crate) use self::{
    copies::{Copies, CopyState},
    replication::{Replica, Source},
};
pub(crate) use by_id::OpenSessions;
pub use by_uid::Sessions;
pub(crate) use calls::Caller;
pub use claims::Claims;
pub use close::CloseReason;
pub use dunlin_ids::SessionId;
pub use handle::{BindError, Session, SessionClosed, Transport};
pub(crate) use handle::{
    ClientId, Endpoint, EntryTurn, Occasion, PendingSeat, SessionLogin, SessionSeed, sent_before_logout,
    user_changed,
};
pub(crate) use home::{Addressee, Home, REMOTE_SESSIONS_MAX, RemoteGate, SessionChange};
pub(crate) use id::SessionIds;
pub use losses::{ClientLoss, LostSeat, Recovery};
pub(crate) use outbox::{Outbox, Queued, QueuedKind};
pub use outbox::{Pushed, SendQueue, WhenFull};
pub use outgoing::PushError;
pub(crate) use outgoing::{Outgoing, PushContent};
pub use shared_values::ShareError;
pub(crate) use switches::EntryAttempt;
pub(crate) use users::{ReachedUser, UserAction, ask_directory, has_directory};
pub use users::{Rechecked, Users};
