//! Decoding of received bytes to the packets that the load needs.
//!
//! The functions keep no state: the caller keeps incomplete input.

use crate::dialect::{
    COLYSEUS_JOIN, COLYSEUS_MESSAGE, COLYSEUS_PATCH, COLYSEUS_STATE, Dialect, OPCODE_BINARY_FIN,
    OPCODE_PING_FIN, OPCODE_TEXT_FIN, SHORT_TEXT, Transport, kind,
};

/// A packet from the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inbound<'a> {
    /// The response to the handshake.
    Handshake(&'a [u8]),
    /// A heartbeat, which needs a response.
    Heartbeat,
    /// The response to a request; from a raw peer the request itself.
    Reply {
        /// Id of the request.
        id: u64,
        /// Body of the response.
        body: &'a [u8],
    },
    /// A push with any route.
    Push(&'a [u8]),
    /// An acknowledgement from a server that can resume sessions, the greeting of socket.io, a Pusher channel's reset, or a comment in a stream. The load ignores them.
    Received,
    /// A returned control packet of a raw peer.
    Steered,
}

/// The server violated the protocol, or closed the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Broken(pub &'static str);

/// Removes one packet from the front of `input`; `None` when it is incomplete.
///
/// # Errors
///
/// [`Broken`] for malformed bytes, and for a packet that ends the connection.
pub fn next_packet<'a>(dialect: Dialect, input: &mut &'a [u8]) -> Result<Option<Inbound<'a>>, Broken> {
    let packet = match dialect.transport {
        Transport::Tcp => next_on_stream(input),
        Transport::Ws => next_frame(input, OPCODE_BINARY_FIN)?,
        Transport::Centrifugo => return Ok(next_frame(input, OPCODE_TEXT_FIN)?.map(understand_centrifugo)),
        Transport::SocketIo => {
            return next_frame(input, OPCODE_TEXT_FIN)?.map(understand_socket_io).transpose();
        }
        Transport::Colyseus | Transport::Pusher if input.starts_with(&[OPCODE_PING_FIN, 0]) => {
            *input = &input[2..];
            return Ok(Some(Inbound::Heartbeat));
        }
        Transport::Colyseus => {
            return next_frame(input, OPCODE_BINARY_FIN)?.map(understand_colyseus).transpose();
        }
        Transport::Pusher => return Ok(next_frame(input, OPCODE_TEXT_FIN)?.map(understand_pusher)),
        Transport::Events | Transport::CentrifugoEvents => return Ok(next_event(input)),
    };

    // Old clients require this.
    if packet.is_some_and(|packet| packet_len(packet) != Some(packet.len())) {
        return Err(Broken("a frame that does not hold exactly one packet"));
    }
    packet.map(understand).transpose()
}

fn next_on_stream<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = packet_len(input)?;
    let (packet, rest) = input.split_at_checked(len)?;
    *input = rest;
    Some(packet)
}

fn packet_len(bytes: &[u8]) -> Option<usize> {
    let [_, high, mid, low, ..] = *bytes else { return None };
    Some(4 + ((usize::from(high) << 16) | (usize::from(mid) << 8) | usize::from(low)))
}

/// Parses an unmasked frame, whose first byte must be `expected`.
fn next_frame<'a>(input: &mut &'a [u8], expected: u8) -> Result<Option<&'a [u8]>, Broken> {
    let [opcode, short_len, ..] = **input else { return Ok(None) };
    let (header_len, payload_len): (usize, usize) = match short_len {
        126 => match **input {
            [_, _, high, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
            _ => return Ok(None),
        },
        127 => match input.get(2..10).and_then(|len| <[u8; 8]>::try_from(len).ok()) {
            Some(len) => (10, usize::try_from(u64::from_be_bytes(len)).unwrap_or(usize::MAX)),
            None => return Ok(None),
        },
        0..=125 => (2, usize::from(short_len)),
        _ => return Err(Broken("a masked frame from a server")),
    };

    let Some(payload) = input.get(header_len..header_len.saturating_add(payload_len)) else {
        return Ok(None);
    };
    *input = input.get(header_len + payload_len..).unwrap_or_default();

    match opcode {
        0x88 => Err(Broken("a close frame")),
        _ if opcode == expected => Ok(Some(payload)),
        _ => Err(Broken("a frame other than a whole message of the expected type")),
    }
}

/// Reads a message of Centrifugo. One push may have several lines. The load sends the commands 1 and 2, and gets nothing else meanwhile.
fn understand_centrifugo(text: &[u8]) -> Inbound<'_> {
    if text.starts_with(br#"{"id":1,"connect":"#) {
        Inbound::Handshake(text)
    } else if text.starts_with(br#"{"id":2,"#) {
        Inbound::Reply { id: 2, body: text }
    } else {
        Inbound::Push(text)
    }
}

fn contains(text: &[u8], part: &str) -> bool {
    str::from_utf8(text).is_ok_and(|text| text.contains(part))
}

fn understand_pusher(text: &[u8]) -> Inbound<'_> {
    if text.contains(&b'#') {
        Inbound::Push(text)
    } else if contains(text, "pusher:connection_established") {
        Inbound::Handshake(text)
    } else if contains(text, "dunlin:reset") {
        // Each run starts a new server, whose first subscribers all receive one. The items' numbers show losses.
        Inbound::Received
    } else {
        Inbound::Reply { id: 0, body: text }
    }
}

/// Removes one event from a stream. The sizes of chunks, which Centrifugo sends between events, stay in its text.
fn next_event<'a>(input: &mut &'a [u8]) -> Option<Inbound<'a>> {
    let event;
    (event, *input) = input.split_at(input.windows(2).position(|end| end == b"\n\n")? + 2);
    Some(if event.contains(&b'#') {
        Inbound::Push(event)
    } else if contains(event, "$open") || contains(event, r#""subs":"#) {
        Inbound::Handshake(event)
    } else {
        Inbound::Received
    })
}

/// Reads a message of socket.io. Bodies include the id or the name of the event.
fn understand_socket_io(text: &[u8]) -> Result<Inbound<'_>, Broken> {
    match text {
        [b'0', ..] => Ok(Inbound::Received),
        b"2" => Ok(Inbound::Heartbeat),
        [b'4', b'0', body @ ..] => Ok(Inbound::Handshake(body)),
        [b'4', b'2', body @ ..] => Ok(Inbound::Push(body)),
        [b'4', b'3', body @ ..] => Ok(Inbound::Reply { id: 0, body }),
        _ => Err(Broken("an unexpected message of socket.io")),
    }
}

/// Reads a message of Colyseus. The peer responds with messages of the type `answer`, which have no id.
fn understand_colyseus(message: &[u8]) -> Result<Inbound<'_>, Broken> {
    match message {
        [COLYSEUS_JOIN, body @ ..] => Ok(Inbound::Handshake(body)),
        [COLYSEUS_STATE | COLYSEUS_PATCH, body @ ..] => Ok(Inbound::Push(body)),
        [COLYSEUS_MESSAGE, len, rest @ ..] => match rest.split_at_checked(usize::from(len ^ SHORT_TEXT)) {
            Some((b"answer", body)) => Ok(Inbound::Reply { id: 0, body }),
            Some((_, body)) => Ok(Inbound::Push(body)),
            None => Err(Broken("a message of Colyseus without a type")),
        },
        _ => Err(Broken("an unexpected message of Colyseus")),
    }
}

fn understand(packet: &[u8]) -> Result<Inbound<'_>, Broken> {
    let (Some(kind), Some(body)) = (packet.first(), packet.get(4..)) else {
        return Err(Broken("a short packet"));
    };
    match *kind {
        kind::HANDSHAKE => Ok(Inbound::Handshake(body)),
        kind::HEARTBEAT => Ok(Inbound::Heartbeat),
        kind::DATA => understand_message(body).ok_or(Broken("a message that cannot be read")),
        kind::RECEIVED => Ok(Inbound::Received),
        kind::RAW_JOIN | kind::RAW_BURST => Ok(Inbound::Steered),
        _ => Err(Broken("an unexpected packet")),
    }
}

/// Reads a returned request of a raw peer as a response.
fn understand_message(body: &[u8]) -> Option<Inbound<'_>> {
    let (flag, rest) = body.split_first()?;
    match flag {
        0x00 => {
            let (id, rest) = take_id(rest)?;
            Some(Inbound::Reply { id, body: skip_route(rest)? })
        }
        0x04 => {
            let (id, body) = take_id(rest)?;
            Some(Inbound::Reply { id, body })
        }
        0x06 => Some(Inbound::Push(skip_route(rest)?)),
        _ => None,
    }
}

fn take_id(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut id = 0u64;
    for (index, byte) in bytes.iter().take(9).enumerate() {
        id |= u64::from(byte & 0x7f) << (index * 7);
        if byte & 0x80 == 0 {
            return Some((id, bytes.get(index + 1..)?));
        }
    }
    None
}

fn skip_route(bytes: &[u8]) -> Option<&[u8]> {
    let (len, rest) = bytes.split_first()?;
    rest.get(usize::from(*len)..)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WS: Dialect = Dialect { transport: Transport::Ws, is_raw: false };
    const TCP: Dialect = Dialect { transport: Transport::Tcp, is_raw: false };

    #[test]
    fn a_response_cut_anywhere_waits_for_the_rest() {
        let bytes = b"\x04\x00\x00\x05\x04\xac\x02ok";
        for cut in 0..bytes.len() {
            assert_eq!(next_packet(TCP, &mut &bytes[..cut]), Ok(None));
        }
        let mut input = &bytes[..];
        assert_eq!(next_packet(TCP, &mut input), Ok(Some(Inbound::Reply { id: 300, body: b"ok" })));
        assert!(input.is_empty());
    }

    #[test]
    fn pings_responses_and_pushes_of_other_protocols_are_distinguished() {
        let read = |transport, mut bytes: &'static [u8]| {
            let dialect = Dialect { transport, is_raw: false };
            std::iter::from_fn(|| next_packet(dialect, &mut bytes).unwrap()).collect::<Vec<_>>()
        };
        let expected = [Inbound::Heartbeat, Inbound::Reply { id: 0, body: b"a" }, Inbound::Push(b"b")];
        assert_eq!(read(Transport::SocketIo, b"\x81\x012\x81\x0343a\x81\x0342b\x81"), expected);
        let colyseus = b"\x89\0\x82\x09\x0d\xa6answera\x82\x09\x0d\xa6onMoveb\x89";
        assert_eq!(read(Transport::Colyseus, colyseus), expected);
    }

    #[test]
    fn two_packets_in_one_frame_break_the_connection() {
        let mut frame = vec![0x82, 8];
        frame.extend_from_slice(b"\x03\x00\x00\x00\x03\x00\x00\x00");
        assert!(next_packet(WS, &mut &frame[..]).is_err());
        let mut frame = &[0x82, 4, 3, 0, 0, 0][..];
        assert_eq!(next_packet(WS, &mut frame), Ok(Some(Inbound::Heartbeat)));
    }
}
