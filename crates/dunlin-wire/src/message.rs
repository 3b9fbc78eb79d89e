//! Messages, the inner layer: the content of a data packet.
//!
//! Independent of services, dictionaries and serializers: a route is a name or a code, and a payload is
//! bytes. Byte layout: `docs/protocol/message.md` in the repository. Next: [`crate::dictionary`], which maps
//! names to codes.
//!
//! Invariants: decoding only allocates for a CESU-8 route name; an encoder that fails leaves its output
//! unchanged.

use std::borrow::Cow;

use crate::limits::ROUTE_LEN_MAX;
use crate::text::TextError;

mod decode;
mod encode;
mod padded_id;
#[cfg(test)]
mod tests;

pub(crate) use decode::split_id;
pub use decode::{decode_incoming, decode_message};
pub(crate) use encode::append_id;
pub use encode::{data_packet_len, encode_data_frame, encode_data_packet, encode_message};

const FLAG_ROUTE_CODE: u8 = 0x01;
const FLAG_COMPRESSED: u8 = 0x10;
const FLAG_ERROR: u8 = 0x20;
const KIND_SHIFT: u8 = 1;
const KIND_MASK: u8 = 0x07;

const KIND_REQUEST: u8 = 0;
const KIND_NOTIFY: u8 = 1;
const KIND_RESPONSE: u8 = 2;
const KIND_PUSH: u8 = 3;

/// The route of a message, as a name or as its code in the connection's dictionary.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Route<'a> {
    /// The name, up to 255 bytes. It can be empty.
    Name(Cow<'a, str>),
    /// The code of a name in the connection's dictionary.
    Code(u16),
}

impl Route<'_> {
    /// Converts the route into one that owns its name.
    #[must_use]
    pub fn into_owned(self) -> Route<'static> {
        match self {
            Self::Name(name) => Route::Name(Cow::Owned(name.into_owned())),
            Self::Code(code) => Route::Code(code),
        }
    }
}

impl<'a> From<&'a str> for Route<'a> {
    fn from(name: &'a str) -> Self {
        Self::Name(Cow::Borrowed(name))
    }
}

impl From<u16> for Route<'_> {
    fn from(code: u16) -> Self {
        Self::Code(code)
    }
}

/// A route whose name hasn't been decoded. This is enough for a lookup, which doesn't need valid text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RouteBytes<'a> {
    /// The name: up to 255 bytes of UTF-8, CESU-8 or invalid text.
    Name(&'a [u8]),
    /// The code of a name in the connection's dictionary.
    Code(u16),
}

/// Type, ID and route of a message: everything except the payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MessageHead<'a> {
    /// A client request, which expects a response.
    Request {
        /// The ID that the response echoes. Clients reuse IDs. One with redundant bytes decodes to a number
        /// above 2⁶³, which encodes to those bytes again.
        id: u64,
        /// Route of the handler.
        route: Route<'a>,
    },
    /// A client notification, which has no response.
    Notify {
        /// Route of the handler.
        route: Route<'a>,
    },
    /// The server's response to a request.
    Response {
        /// The request's ID.
        id: u64,
        /// Whether the payload is an error. Only for clients that support this flag.
        is_error: bool,
    },
    /// An unsolicited message from the server.
    Push {
        /// The route that the client dispatches on.
        route: Route<'a>,
    },
}

/// A decoded message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message<'a> {
    /// Type, ID and route.
    pub head: MessageHead<'a>,
    /// Whether the payload is a zlib stream, or gzip from some clients; see [`crate::inflate`].
    pub is_compressed: bool,
    /// Serialized or raw body; may be empty.
    pub payload: &'a [u8],
}

/// A request or notification as its server decodes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incoming<'a> {
    /// The ID that the response echoes; `None` for a notification.
    pub id: Option<u64>,
    /// Route of the handler.
    pub route: RouteBytes<'a>,
    /// Whether the payload is a zlib stream, or gzip from some clients; see [`crate::inflate`].
    pub is_compressed: bool,
    /// Serialized or raw body; may be empty.
    pub payload: &'a [u8],
}

/// Why a message cannot be decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The message is shorter than two bytes.
    #[error("message of {message_len} bytes is too short")]
    TooShort {
        /// Length of the message.
        message_len: usize,
    },
    /// The three type bits are not those of a request, notification, response or push.
    #[error("unknown message type {kind}")]
    UnknownKind {
        /// The three type bits, 4 to 7.
        kind: u8,
    },
    /// A client sent a response or push, which only servers send.
    #[error("response or push from a client")]
    FromServer,
    /// The message ends inside the id.
    #[error("message ends inside its id")]
    IdTruncated,
    /// The ID has more than 64 bits.
    #[error("message id is over 64 bits")]
    IdTooLong,
    /// The ID has redundant bytes and over 32 bits, or is one of the numbers that stand for IDs with
    /// redundant bytes. A response could not repeat it.
    #[error("message id is in an unsupported range")]
    IdUnsupported,
    /// The message ends before the end of its route.
    #[error("message ends inside its route")]
    RouteTruncated,
    /// The route name is neither UTF-8 nor CESU-8.
    #[error("route name is not valid text")]
    RouteNotText {
        /// The text decoder's error.
        #[source]
        source: TextError,
    },
    /// The route name is too long to encode.
    #[error("route name of {route_len} bytes is over the limit of {ROUTE_LEN_MAX}")]
    RouteTooLong {
        /// Length of the name in bytes.
        route_len: usize,
    },
}

/// Why a data packet cannot be encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The route name is too long.
    #[error("route name of {route_len} bytes is over the limit of {ROUTE_LEN_MAX}")]
    RouteTooLong {
        /// Length of the name in bytes.
        route_len: usize,
    },
    /// The message is longer than a packet body may be.
    #[error("message of {body_len} bytes is over the limit of {body_len_max}")]
    BodyTooLong {
        /// Length of the message.
        body_len: usize,
        /// The receiver's limit, or the packet format's.
        body_len_max: usize,
    },
}
