//! Tests of a whole application through its public API only, with one file per subject.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::wrong_self_convention,
    reason = "a test that meets what it rules out fails"
)]

mod api;
mod api_versions;
mod blockade;
mod blocked_shards;
mod clients;
#[cfg(feature = "cluster")]
mod cluster;
mod crowds;
mod development;
#[cfg(feature = "schema")]
mod document;
mod faults;
mod groups;
mod health;
#[cfg(feature = "cluster")]
mod large_messages;
mod lifecycle;
mod logins;
mod logs;
mod macros;
mod order;
mod pages;
mod proxies;
mod proxy_headers;
#[cfg(feature = "cluster")]
mod request_ids;
mod responses;
mod restarts;
mod resuming;
mod rooms;
#[cfg(all(feature = "cluster", feature = "protobuf"))]
mod serializers;
mod server_calls;
#[cfg(all(feature = "cluster", feature = "protobuf"))]
mod setups;
mod slow_clients;
mod sockets;
mod stopping;
mod support;
mod sync;
mod synced_clients;
mod tls;
mod users;
mod variants;
