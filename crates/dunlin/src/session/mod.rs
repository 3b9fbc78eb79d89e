//! Sessions: the logical life of one client on this node, as handlers, groups and hooks see it.
//!
//! [`Session`] is a cheap handle that stays valid after its connection has ended. The agent in `edge/` has the connection.
//!
//! - `handle.rs` and its folder: the handle. `outbox.rs`: the bounded send queue.
//! - `home.rs`: where the client is connected, and how a session of another gate is reached. `copies.rs`: copies of a session on other nodes.
//! - `shared_values.rs`: values that go with a session to other nodes. `claims.rs`: the claims of its login, which do so too.
//! - `outgoing.rs`: one push, encoded for many clients.
//! - `by_uid.rs`: the sessions of this node by uid. `users.rs`: users of the whole cluster, for handlers.

mod attributes;
mod by_uid;
mod claims;
mod close;
#[cfg(feature = "cluster")]
mod copies;
#[cfg(feature = "cluster")]
mod downgrade;
#[cfg(feature = "cluster")]
mod frames;
mod handle;
mod home;
mod id;
pub(crate) mod outbox;
mod outgoing;
mod shared_values;
mod users;

pub use by_uid::Sessions;
pub use claims::Claims;
pub use close::CloseReason;
#[cfg(feature = "cluster")]
pub(crate) use copies::{Copies, CopyState};
#[cfg(feature = "cluster")]
pub(crate) use downgrade::downgrade_shared;
pub use dunlin_ids::SessionId;
#[cfg(feature = "cluster")]
pub(crate) use frames::{altered, token_bytes, token_of};
pub use handle::{BindError, Session, SessionClosed, Transport};
pub(crate) use handle::{ClientId, Endpoint, Occasion, SessionLogin, SessionSeed};
pub(crate) use home::{Home, REMOTE_SESSIONS_MAX, RemoteGate, SessionChange};
pub(crate) use id::SessionIds;
#[cfg(feature = "cluster")]
pub(crate) use outbox::{Outbox, Queued, QueuedKind};
pub use outbox::{Pushed, SendQueue, WhenFull};
pub use outgoing::PushError;
pub(crate) use outgoing::{Outgoing, PushContent};
pub use shared_values::ShareError;
pub use users::Users;
pub(crate) use users::{ReachedUser, UserAction};
