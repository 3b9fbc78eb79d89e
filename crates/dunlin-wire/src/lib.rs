//! Codecs and state machines for the client protocol of nano, pomelo and pitaya, and for WebSocket (RFC
//! 6455). Sans-IO: bytes and timestamps in, values out.
//!
//! Nothing here opens a socket, reads a clock, uses random numbers or starts a task. The caller owns the
//! connection. It passes in received bytes and the current [`Millis`], and gets back packets, events and
//! bytes to send.
//!
//! ```text
//! bytes ─ ws ─▶ packet ─▶ server / client (states, heartbeat) ─▶ message ─▶ route, payload
//! ```
//!
//! - [`packet`]: the outer layer, with a four-byte header and a body. Start here.
//! - [`message`]: the content of a data packet: a request, notification, response or push.
//! - [`handshake`], [`kick`]: the JSON bodies of the other packets.
//! - [`server`], [`client`]: both ends of a connection as state machines.
//! - [`resume`]: counters and buffers for resuming a session on a new connection.
//! - [`gather`]: invitations and probes that lead a client to its room's gate.
//! - [`sync`]: snapshots and patches of synchronized room state.
//! - [`login`]: manual logins, and logins that expire.
//! - [`api`]: the client's application API version, and whether the server supports it.
//! - [`text`], [`compress`], [`dictionary`]: text, payload and route encodings, including those of nano,
//!   pomelo and pitaya clients.
//! - [`proxy`]: the PROXY protocol, in which a load balancer sends the address of a client.
//! - [`forwarded`]: the HTTP headers in which a load balancer sends that address.
//! - [`ws`]: WebSocket framing and the HTTP upgrade.
//! - [`limits`], [`time`]: limits and their rationale, and the clock type.
//!
//! Invariants: peer input never causes a panic; every length is checked against its limit before allocating;
//! the same bytes yield the same packets, however they are split; an encoder that returns an error leaves its
//! output unchanged.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

pub mod api;
mod append;
pub mod client;
pub mod compress;
pub mod dictionary;
pub mod forwarded;
pub mod gather;
pub mod handshake;
pub mod kick;
pub mod limits;
pub mod login;
pub mod member;
pub mod message;
pub mod packet;
pub mod proxy;
pub mod resume;
pub mod server;
pub mod sync;
pub mod text;
pub mod time;
pub mod ws;

pub use client::{ClientConfig, ClientError, ClientEvent, ClientProtocol, ClientState, ErrorBody, SendError};
pub use compress::{InflateError, deflate_if_smaller, inflate};
pub use dictionary::{DictionaryError, RouteDictionary};
pub use forwarded::forwarded_client;
pub use handshake::{
    CAP_AWAY, CAP_ERROR, CAP_RENEW, CAP_RESUME, CAP_UTF8, CAP_ZLIB, ClientAbilities, ClientKind, ClientSys,
    EncodedSys, HandshakeError, HandshakeRequest, HandshakeResponse, ServerSys,
};
pub use kick::{
    AwayKind, KickReason, encode_away, encode_kick, encode_kick_code, encode_recheck, encode_relogin,
    parse_away, parse_kick,
};
pub use limits::{
    INFLATED_LEN_MAX_DEFAULT, KICK_REASON_LEN_MAX, PACKET_BODY_LEN_IN_DEFAULT, PACKET_BODY_LEN_MAX,
    PACKET_HEADER_LEN, ROUTE_LEN_MAX,
};
pub use message::{
    EncodeError, Incoming, Message, MessageError, MessageHead, Route, RouteBytes, data_packet_len,
    decode_incoming, decode_message, encode_data_frame, encode_data_packet, encode_message,
};
pub use packet::{
    ACK_PACKET, HEARTBEAT_PACKET, Packet, PacketDecoder, PacketError, PacketKind, encode_packet,
    packet_header,
};
pub use proxy::{PROXY_HEADER_LEN_MAX, ProxyDecoder, ProxyError, ProxyHeader};
pub use server::{Liveness, ProtocolError, ServerEvent, ServerProtocol, ServerState};
pub use text::{TextError, escape_non_bmp, fold_cesu8, parse_json, repair_json};
pub use time::Millis;
