//! Connects dunlin to web apps: the server API, HTTP services, webhooks, Server-Sent Events and Pusher.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Code map
//!
//! Each feature has one folder: `server/`, `http_services/`, `webhooks/`, `sse/` and `pusher/`. Webhooks use
//! the endpoints of HTTP services, and Pusher uses the queue of webhooks. The features also share:
//!
//! - `lenient.rs`: JSON as web frameworks write it. `base64.rs`: other payloads.
//! - `adapter/`: the channel client inside Server-Sent Events and Pusher.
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
#[cfg(feature = "webhooks")]
mod webhooks;

#[cfg(feature = "http-services")]
pub use self::http_services::{
    Exchange, HttpService, HttpServices, IDLE_TIMEOUT_DEFAULT, REQUESTS_MAX_DEFAULT, RESPONSE_MAX_DEFAULT,
    SecretError, SetupError, TIMEOUT_DEFAULT, WAITING_MAX_DEFAULT, new_secret, observe_exchanges,
};
#[cfg(feature = "pusher")]
pub use self::pusher::{Pusher, PusherLimits};
#[cfg(feature = "server")]
pub use self::server::{
    Api, ApiConfig, ApiError, CALLS_PER_SECOND_MAX_DEFAULT, KeysError, ServerApi, add_key, document,
};
#[cfg(feature = "sse")]
pub use self::sse::Sse;
#[cfg(feature = "webhooks")]
pub use self::webhooks::{CHANNEL_EVENTS, SESSION_LOGOUT, SESSION_MOVED, WEBHOOK_EVENTS, Webhook, Webhooks};
