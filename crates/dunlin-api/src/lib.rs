//! Connects dunlin to web apps: the server API, HTTP services, webhooks, Server-Sent Events and Pusher.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Code map
//!
//! Each feature has one folder: `server/`, `http_services/`, `webhooks/`, `sse/` and `pusher/`. Webhooks use
//! the endpoints of HTTP services, and Pusher uses the queue of webhooks. The features also share:
//!
//! - `values/`: durations, sizes, lists and secrets in settings.
//! - `lenient.rs`: JSON as web frameworks write it. `base64.rs`: other payloads.
//! - `adapter/`: the channel client inside Server-Sent Events and Pusher.
//!
//! A folder's `settings.rs` is compiled even without its feature. That way, every node recognizes all
//! settings, and can name the feature that one of them needs. `config/` in `dunlin-node` reads the settings
//! from `dunlin.toml`, and applies them.
#![cfg_attr(
    not(all(feature = "pusher", feature = "server", feature = "sse")),
    allow(dead_code, reason = "features share code, so only a build with all of them shows what is unused")
)]

#[cfg(any(feature = "pusher", feature = "sse"))]
mod adapter;
#[cfg(any(feature = "http-services", feature = "server"))]
mod base64;
#[cfg(feature = "http-services")]
mod http_services;
#[cfg(any(feature = "http-services", feature = "server"))]
mod lenient;
#[cfg(feature = "pusher")]
mod pusher;
#[cfg(feature = "server")]
mod server;
#[cfg(feature = "sse")]
mod sse;
pub mod values;
#[cfg(feature = "webhooks")]
mod webhooks;

#[cfg(not(feature = "http-services"))]
mod http_services {
    pub(crate) mod settings;
}
#[cfg(not(feature = "pusher"))]
mod pusher {
    pub(crate) mod settings;
}
#[cfg(not(feature = "server"))]
mod server {
    pub(crate) mod settings;
}
#[cfg(not(feature = "sse"))]
mod sse {
    pub(crate) mod settings;
}
#[cfg(not(feature = "webhooks"))]
mod webhooks {
    pub(crate) mod settings;
}

pub use self::http_services::settings::{HttpService, Login};
#[cfg(feature = "http-services")]
pub use self::http_services::{
    Exchange, HttpServices, SecretError, SetupError, login_through, new_secret, observe_exchanges,
};
pub use self::pusher::settings::{Pusher, PusherLimits};
pub use self::server::settings::{ApiConfig, ApiTls};
#[cfg(feature = "server")]
pub use self::server::{Api, ApiError, KeysError, ServerApi, add_key};
pub use self::sse::settings::Sse;
#[cfg(feature = "webhooks")]
pub use self::webhooks::Webhooks;
pub use self::webhooks::settings::Webhook;
