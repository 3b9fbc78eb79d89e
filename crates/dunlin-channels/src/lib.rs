//! Publish/subscribe channels with history and presence. Clients subscribe by name, and either receive every
//! message (*item*) or are notified that they missed some.
//!
//! ```
//! use std::time::Duration;
//!
//! use dunlin::{App, Event, Msg};
//! use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
//!
//! #[derive(serde::Serialize, Event)]
//! #[event("onLine")]
//! struct Line(String);
//!
//! let app = App::new()
//!     .channels("chat", ChannelRules::users().history(100, Duration::from_secs(3_600)).presence())
//!     .route("Chat.say", |channels: Channels, Msg(text): Msg<String>| async move { channels.publish("chat:pond", &Line(text)).await });
//! # drop(app);
//! ```
//!
//! The channel `chat:pond` is the room `pond` of the service `$channel:chat`, and presence is its
//! synchronized state. This crate uses only the public interface of `dunlin`. See `docs/channels.md` in the
//! repository for the guide, and `docs/protocol/channels.md` for the protocol.
//!
//! - Public API: `rules.rs`, `setup.rs`, `channels.rs`, `event.rs`, `item.rs`, `position.rs`, `failures.rs`.
//! - Logic without I/O or clocks: `history.rs`, `entry.rs`, `pages.rs`, `members.rs`, `info.rs`,
//!   `bookmarks.rs`, `traces.rs`, `token.rs`.
//! - The room: `channel.rs` has its routes, and `payloads.rs` their payloads. To follow a subscription, read
//!   `channel/subscribing.rs`. `name.rs` and `patterns.rs` check names, and `rejection.rs` has the errors.
//! - Per-node state: `shared.rs`, `open.rs`, `stalls.rs`. Limits: `limits.rs`.
//! - Cluster-wide operations: `removal.rs` removes a user from a channel, and `erasure.rs` erases items.
//!   `lasting.rs` records removals in the revocation log, and `catch_up.rs` applies that log.
//! - Databases: `store.rs` is the trait, `stored.rs` calls it, `follower.rs` polls for new items, and
//!   `orders.rs` runs queued commands.

/// Compiles the guide's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/channels.md")]
mod guide {}

/// Compiles the typed clients guide here, because its example uses a channel.
#[cfg(all(doctest, feature = "schema"))]
#[doc = include_str!("../../../docs/types.md")]
mod types_guide {}

mod bookmarks;
mod catch_up;
mod channel;
mod channels;
mod entry;
mod erasure;
mod event;
mod failures;
mod follower;
mod history;
mod info;
mod item;
mod lasting;
mod limits;
mod members;
mod name;
mod open;
mod orders;
mod pages;
mod patterns;
mod payloads;
mod position;
mod rejection;
mod removal;
mod rules;
mod setup;
mod shared;
mod stalls;
mod store;
mod stored;
mod token;
mod traces;

pub use self::channels::{Channels, MembersPage, Removed};
pub use self::erasure::Erase;
pub use self::event::ChannelEvent;
pub use self::failures::ChannelFailure;
pub use self::item::{Body, Item, Published};
pub use self::limits::{ITEM_LEN_MAX, KEY_LEN_MAX, PAGE_COUNT_MAX, PAGE_LEN_MAX, STORE_TIMEOUT};
pub use self::name::{NamespaceError, SERVICE_PREFIX, check_namespace, split_name};
pub use self::pages::HistoryPage;
pub use self::patterns::PatternError;
pub use self::position::{Position, PositionError};
pub use self::rules::{ChannelRules, Grant};
pub use self::setup::WithChannels;
pub use self::store::{
    Appended, Backlog, Changes, ChannelLocked, Erased, HistoryStore, Order, StoreError, StoreFuture,
    StoredPage, StoredRemoval,
};
