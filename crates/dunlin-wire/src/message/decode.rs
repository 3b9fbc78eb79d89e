//! Decoding of messages: flag byte, ID, route, payload.

use super::padded_id::split_request_id;
use super::{
    FLAG_COMPRESSED, FLAG_ERROR, FLAG_ROUTE_CODE, Incoming, KIND_MASK, KIND_NOTIFY, KIND_PUSH, KIND_REQUEST,
    KIND_RESPONSE, KIND_SHIFT, Message, MessageError, MessageHead, Route, RouteBytes,
};
use crate::text::fold_cesu8;

/// Decodes the body of a data packet.
///
/// Like all known servers and clients, this ignores bits 6 and 7 of the flag byte, and flags that don't apply
/// to the type (an error outside a response, a route code in a response). An ID may have an overlong encoding
/// of up to ten bytes. A response may have an empty payload.
///
/// # Errors
///
/// [`MessageError`] if the message is invalid.
#[inline]
pub fn decode_message(body: &[u8]) -> Result<Message<'_>, MessageError> {
    let [flag, rest @ ..] = body else {
        return Err(MessageError::TooShort { message_len: 0 });
    };
    if rest.is_empty() {
        return Err(MessageError::TooShort { message_len: 1 });
    }

    let has_code = flag & FLAG_ROUTE_CODE != 0;
    let (head, payload) = match (flag >> KIND_SHIFT) & KIND_MASK {
        KIND_REQUEST => {
            let (id, rest) = split_request_id(rest)?;
            let (route, payload) = split_route(rest, has_code)?;
            (MessageHead::Request { id, route: route.read()? }, payload)
        }
        KIND_NOTIFY => {
            let (route, payload) = split_route(rest, has_code)?;
            (MessageHead::Notify { route: route.read()? }, payload)
        }
        KIND_RESPONSE => {
            let (id, payload) = split_request_id(rest)?;
            let is_error = flag & FLAG_ERROR != 0;
            (MessageHead::Response { id, is_error }, payload)
        }
        KIND_PUSH => {
            let (route, payload) = split_route(rest, has_code)?;
            (MessageHead::Push { route: route.read()? }, payload)
        }
        kind => return Err(MessageError::UnknownKind { kind }),
    };
    Ok(Message { head, is_compressed: flag & FLAG_COMPRESSED != 0, payload })
}

/// Decodes the body of a data packet on the server's side: only requests and notifications, with an undecoded
/// route name.
///
/// # Errors
///
/// [`MessageError`] if the message is invalid, or is one that only servers send. An invalid route name is not
/// an error.
#[inline]
pub fn decode_incoming(body: &[u8]) -> Result<Incoming<'_>, MessageError> {
    let [flag, rest @ ..] = body else {
        return Err(MessageError::TooShort { message_len: 0 });
    };
    if rest.is_empty() {
        return Err(MessageError::TooShort { message_len: 1 });
    }
    let (id, rest) = match (flag >> KIND_SHIFT) & KIND_MASK {
        KIND_REQUEST => split_request_id(rest).map(|(id, rest)| (Some(id), rest))?,
        KIND_NOTIFY => (None, rest),
        KIND_RESPONSE | KIND_PUSH => return Err(MessageError::FromServer),
        kind => return Err(MessageError::UnknownKind { kind }),
    };
    let (route, payload) = split_route(rest, flag & FLAG_ROUTE_CODE != 0)?;
    Ok(Incoming { id, route, is_compressed: flag & FLAG_COMPRESSED != 0, payload })
}

/// Splits off an ID in LEB128: seven bits per byte, low bits first; the high bit is set if another byte
/// follows.
#[inline]
pub(crate) fn split_id(bytes: &[u8]) -> Result<(u64, &[u8]), MessageError> {
    let mut id = 0;
    let mut shift = 0;
    let mut rest = bytes;
    while let [byte, tail @ ..] = rest {
        // The tenth byte has room for bit 64 only.
        if shift == 63 && *byte > 1 {
            return Err(MessageError::IdTooLong);
        }
        id |= u64::from(byte & 0x7f) << shift;
        rest = tail;
        if byte & 0x80 == 0 {
            return Ok((id, rest));
        }
        shift += 7;
    }
    Err(MessageError::IdTruncated)
}

#[inline]
fn split_route(bytes: &[u8], has_code: bool) -> Result<(RouteBytes<'_>, &[u8]), MessageError> {
    if has_code {
        let (code, payload) = bytes.split_first_chunk().ok_or(MessageError::RouteTruncated)?;
        return Ok((RouteBytes::Code(u16::from_be_bytes(*code)), payload));
    }
    let (len, rest) = bytes.split_first().ok_or(MessageError::RouteTruncated)?;
    let (name, payload) = rest.split_at_checked(usize::from(*len)).ok_or(MessageError::RouteTruncated)?;
    Ok((RouteBytes::Name(name), payload))
}

impl<'a> RouteBytes<'a> {
    /// Decodes the route name.
    ///
    /// # Errors
    ///
    /// [`MessageError::RouteNotText`] if the name is neither UTF-8 nor CESU-8.
    #[inline]
    pub fn read(self) -> Result<Route<'a>, MessageError> {
        match self {
            Self::Name(name) => match fold_cesu8(name) {
                Ok(name) => Ok(Route::Name(name)),
                Err(source) => Err(MessageError::RouteNotText { source }),
            },
            Self::Code(code) => Ok(Route::Code(code)),
        }
    }
}
