//! Serves channels to existing clients: the browser's `EventSource` and Pusher's libraries.
//!
//! ```
//! use dunlin::App;
//! use dunlin_channels::{ChannelRules, WithChannels as _};
//! use dunlin_entrances::{Pusher, Sse};
//!
//! let app = App::new().channels("news", ChannelRules::anyone());
//! let app = Sse::new("/events").add_to(app);
//! let app = Pusher::new("shop", "shop-key", "the secret of the shop").add_to(app)?;
//! # drop(app);
//! # Ok::<(), dunlin_entrances::SetupError>(())
//! ```
//!
//! Both protocols are served on the client port, behind the `sse` and `pusher` features. With `dunlin-node`,
//! you enable them in the settings instead. See `docs/sse.md` and `docs/coming-from-pusher.md` in the
//! repository.
//!
//! An *entrance* (protocol adapter) is a state machine driven by a connection's agent. It acts as a channel
//! client, as described in `docs/protocol/channels.md`.
//!
//! - `sse.rs`, `pusher.rs`: the settings, and the list of each protocol's files.
//! - `feed.rs`: one subscription, which recovers from its position. `pushes.rs`: messages from channels.
//! - `http.rs`: headers and responses.
#![cfg(any(feature = "pusher", feature = "sse"))]

mod feed;
mod http;
#[cfg(feature = "pusher")]
mod pusher;
mod pushes;
#[cfg(feature = "sse")]
mod sse;

/// Why a [`Pusher`] webhook can't be set up.
#[cfg(feature = "pusher")]
pub use dunlin_bridge::SetupError;

#[cfg(feature = "pusher")]
pub use self::pusher::{Pusher, PusherLimits};
#[cfg(feature = "sse")]
pub use self::sse::Sse;
