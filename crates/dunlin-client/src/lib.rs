//! An async client for dunlin, nano and pomelo servers over WebSocket, TCP and TLS.
#![doc = ""]
#![doc = include_str!("../README.md")]

//! ## Source files
//!
//! - Public API: `client.rs` (the handle), `builder.rs` (settings), `push.rs` (pushes by route), `stay.rs`
//!   (rooms), `sync.rs` (their state), `channel.rs` (channels), `state.rs`, `reconnect.rs` (retry policy),
//!   `error.rs`.
//! - Connecting: `connect.rs`, with `url.rs`, `dial.rs` (all addresses of a name), `tls.rs` or `no_tls.rs`,
//!   `credentials.rs` (values obtained for each connection) and `rejection.rs` (which rejections are
//!   temporary).
//! - Running: `driver.rs` is the task of a client. It runs one `connection.rs` after another, each over a
//!   `link.rs` (the byte stream). `session.rs` is the state kept between connections. `command.rs` and
//!   `client_shared.rs` connect the task with the handles.
//! - `gather.rs` finds the gate of a room that gathers its members, and `capacity.rs` waits for full servers.
//! - `renewal.rs` renews logins, `login.rs` notices another user, and `users.rs` ends the previous one's calls.
//! - `deadline.rs` handles process pauses, and `limits.rs` defines all limits.

/// Compiles the guide's examples as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/rust-client.md")]
mod guide {}

mod builder;
mod capacity;
mod channel;
mod client;
mod client_shared;
mod command;
mod connect;
mod connection;
mod credentials;
mod deadline;
mod dial;
mod driver;
mod error;
mod gather;
mod limits;
mod link;
mod login;
mod outdated;
mod push;
mod reconnect;
mod rejection;
mod renewal;
mod session;
mod state;
mod stay;
mod sync;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "no_tls.rs"]
mod tls;
mod url;
mod users;

pub use builder::ClientBuilder;
pub use channel::{
    ChannelItem, ChannelPosition, ChannelPositionError, Erasure, ItemPage, Members, Received,
    SubscribeOptions, Subscription, SubscriptionError, SubscriptionEvent,
};
pub use client::Client;
pub use error::{ConnectError, NotifyError, ProtocolFault, RequestError, ServerError};
pub use push::{Push, Pushes};
pub use reconnect::Reconnect;
pub use renewal::RenewError;
pub use state::{CloseReason, State, StateWatch};
pub use stay::{Stay, StayEnd};
pub use sync::{SyncError, Synced};
pub use url::UrlError;
