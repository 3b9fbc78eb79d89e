//! A client connection's settings.

use serde_json::Value;

use crate::handshake::{CAP_AWAY, CAP_ERROR, CAP_UTF8, CAP_ZLIB, ClientSys};
use crate::limits::{
    CLIENT_TIMEOUT_MS_DEFAULT, IN_FLIGHT_MAX_DEFAULT, PACKET_BODY_LEN_MAX, UNSENT_LEN_MAX_DEFAULT,
};
use crate::member::{CAP_MEMBER, CAP_STAY};

/// Client settings. The default is a dunlin client with all of this crate's capabilities.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientConfig {
    /// Type, version and capabilities for the handshake. Only list capabilities that this crate implements.
    pub sys: ClientSys,
    /// Application data for the handshake.
    pub user: Value,
    /// Maximum length of a packet body from the server.
    pub body_len_max: usize,
    /// Maximum length of a packet body to the server. A lower limit in the server's handshake applies too.
    pub body_len_out_max: usize,
    /// Maximum length of a decompressed payload.
    pub inflated_len_max: usize,
    /// Timeout for the server's handshake.
    pub handshake_timeout_ms: u64,
    /// The default request timeout. [`ClientProtocol`](crate::ClientProtocol) itself takes each request's
    /// timeout as an argument.
    pub request_timeout_ms: u64,
    /// Maximum number of in-flight requests.
    pub in_flight_max: usize,
    /// Maximum number of bytes queued for sending.
    pub unsent_len_max: usize,
}

impl Default for ClientConfig {
    fn default() -> Self {
        let sys = ClientSys {
            kind: Some("dunlin-rust".to_owned()),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            caps: [CAP_AWAY, CAP_ERROR, CAP_MEMBER, CAP_STAY, CAP_UTF8, CAP_ZLIB].map(str::to_owned).to_vec(),
            ..ClientSys::default()
        };
        Self {
            sys,
            user: Value::Null,
            body_len_max: PACKET_BODY_LEN_MAX,
            body_len_out_max: PACKET_BODY_LEN_MAX,
            inflated_len_max: PACKET_BODY_LEN_MAX,
            handshake_timeout_ms: CLIENT_TIMEOUT_MS_DEFAULT,
            request_timeout_ms: CLIENT_TIMEOUT_MS_DEFAULT,
            in_flight_max: IN_FLIGHT_MAX_DEFAULT,
            unsent_len_max: UNSENT_LEN_MAX_DEFAULT,
        }
    }
}
