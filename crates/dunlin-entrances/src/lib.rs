//! Channels for clients that exist already: a browser's `EventSource`, and the libraries of Pusher.
//!
//! ```
//! use dunlin::App;
//! use dunlin_channels::{ChannelRules, WithChannels as _};
//! use dunlin_entrances::{Pusher, Sse};
//!
//! let app = App::new().channels("news", ChannelRules::anyone());
//! let app = Sse::new("/events").add_to(app);
//! let app = Pusher::new("shop", "shop-key", "the secret").add_to(app)?;
//! # drop(app);
//! # Ok::<(), dunlin_entrances::SetupError>(())
//! ```
//!
//! Both are served on the clients' port, and each has a feature: `sse` and `pusher`. With `dunlin-node`,
//! settings do the same. The guides are `docs/sse.md` and `docs/coming-from-pusher.md` in the repository.
//!
//! An *entrance* is a state machine that the agent of a connection drives. It is the client of its channels,
//! as `docs/protocol/channels.md` describes one.
//!
//! - `sse.rs`, `pusher.rs`: the settings, and the list of each protocol's files.
//! - `feed.rs`: one subscription, which recovers by its position. `pushes.rs`: what channels send.
//! - `http.rs`: headers and responses.
#![cfg(any(feature = "pusher", feature = "sse"))]

mod feed;
mod http;
#[cfg(feature = "pusher")]
mod pusher;
mod pushes;
#[cfg(feature = "sse")]
mod sse;

/// Why the webhook of [`Pusher`] cannot be used.
#[cfg(feature = "pusher")]
pub use dunlin_bridge::SetupError;

#[cfg(feature = "pusher")]
pub use self::pusher::{Pusher, PusherLimits};
#[cfg(feature = "sse")]
pub use self::sse::Sse;
