//! WebSocket (RFC 6455): frames for both roles, the HTTP upgrade, the Origin check and the closing handshake.
//!
//! Independent of sockets, time, random numbers and the content of messages. The owner of a connection
//!
//! 1. collects bytes until [`parse_request`] returns a request head (a client: [`parse_response`]), checks it
//!    with [`RequestHead::check_upgrade`] and an [`OriginPolicy`], and responds with [`encode_accept`] or
//!    [`encode_rejection`];
//! 2. feeds received bytes to a [`WsDecoder`], responds to pings, and consumes the payloads of data messages;
//! 3. encodes messages with [`encode_binary`] and similar functions into its own buffer; a client chooses the
//!    masking keys;
//! 4. keeps a [`CloseState`], which determines when to send a Close frame and when to close the connection.
//!
//! Extensions and subprotocols are not supported.
//!
//! Invariants: payloads are unmasked in place and never buffered, so message length does not affect memory
//! use; a decoder holds no buffer between messages; the same bytes yield the same messages, however they are
//! split.
//!
//! Files: `decode.rs`, `encode.rs`, `header.rs` (frame headers), `mask.rs`, `utf8.rs` (incremental check of
//! text), `close.rs`, `upgrade/` (HTTP), `origin.rs`, `error.rs`, `limits.rs`.

mod close;
mod decode;
mod encode;
mod error;
mod header;
mod limits;
mod mask;
mod origin;
mod upgrade;
mod utf8;

#[cfg(test)]
mod tests;

pub use close::{CloseFrame, CloseState, CloseStep, code, is_sendable_code};
pub use decode::{Control, DataKind, WsDecoder, WsEvent};
pub use encode::{
    FrameHeader, encode_binary, encode_close, encode_ping, encode_pong, encode_text, frame_header, frame_len,
};
pub use error::WsError;
pub use header::{Opcode, Role};
pub(crate) use limits::FRAME_HEADER_LEN_MAX;
pub use limits::{HEAD_LEN_MAX, HEADER_COUNT_MAX, WsLimits};
pub use mask::apply_mask;
pub use origin::OriginPolicy;
pub use upgrade::request::{HttpError, RequestHead, UpgradeError, header_values, parse_request};
pub use upgrade::response::{ResponseError, ResponseHead, parse_response};
pub use upgrade::{
    UpgradeRequest, UpgradeRequestError, encode_accept, encode_rejection, encode_request, websocket_key,
};
