//! An HTTP client transport with the semantics of Go's `net/http.Transport`, built on hyper.
#![doc = ""]
#![doc = include_str!("../README.md")]

/// Compiles the guide's examples as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/http-transport.md")]
mod guide {}

mod body;
mod client_conn;
mod config;
mod conn;
pub mod dial;
mod error;
mod key;
pub mod layer;
pub mod limits;
mod pool;
mod round_trip;
mod stats;
pub mod trace;
mod transport;
mod upgrade;
mod userinfo;

pub use body::{RequestBody, ResponseBody};
pub use client_conn::{ClientConn, ConnState, Reserved};
pub use config::{Http2AtLimit, Http2Ping, MaxIdlePerHost, OnCancelDial, Protocol, Protocols, ReuseOrder};
pub use conn::ConnInfo;
pub use dial::proxies::{Proxies, ProxyError};
pub use error::{BoxError, Error, ErrorKind, InvalidRequest, LimitKind, TimeoutKind};
pub use key::{ConnKey, Scheme};
pub use round_trip::{BoxRoundTripper, RoundTripper};
pub use rustls;
pub use stats::{CloseCause, ClosedBy, ConnStats, PoolStats};
pub use transport::{Builder, CancelOn, Transport};
pub use upgrade::{Upgraded, upgrade};
