//! Extracts the packets from one direction of a TCP or WebSocket connection. Pure.
//!
//! The decoder is passive: after undecodable bytes it stops reporting, but the connection continues.

use std::mem;
use std::net::IpAddr;

use dunlin_wire::gather::{GATE_KIND, GateDecoder};
use dunlin_wire::resume::AckDecoder;
use dunlin_wire::ws::{
    HEAD_LEN_MAX, Role, WsDecoder, WsEvent, WsLimits, code, parse_request, parse_response,
};
use dunlin_wire::{PACKET_BODY_LEN_MAX, PacketDecoder, PacketKind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    /// From the client.
    Up,
    /// To the client.
    Down,
}

/// An item decoded from the stream.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Packet(PacketKind, Vec<u8>),
    /// The sender closes its WebSocket normally.
    Goodbye,
    /// The sender closes its WebSocket because its page is unloaded, or because its server stops.
    GoingAway,
    /// An HTTP request names a host that another site could have pointed to this machine.
    ForeignHost,
}

#[derive(Debug)]
pub(crate) struct Packets {
    direction: Direction,
    framing: Framing,
    packets: PacketDecoder,
    acks: AckDecoder,
    greeting: Greeting,
}

/// The packet with the gate's ID, which precedes the handshake on a connection that began as a probe.
#[derive(Debug, Default)]
struct Greeting {
    has_begun: bool,
    /// Present while the packet is incomplete.
    decoder: Option<GateDecoder>,
}

impl Greeting {
    /// Returns the bytes that are not part of the packet, or `None` if it is malformed.
    fn skip<'a>(&mut self, mut input: &'a [u8]) -> Option<&'a [u8]> {
        if let Some(&first) = input.first()
            && !mem::replace(&mut self.has_begun, true)
        {
            self.decoder = if first == GATE_KIND { Some(GateDecoder::default()) } else { None };
        }
        if let Some(decoder) = &mut self.decoder
            && decoder.decode(&mut input).ok()?.is_some()
        {
            self.decoder = None;
        }
        Some(input)
    }
}

#[derive(Debug)]
enum Framing {
    /// Buffers bytes until the transport can be detected.
    Unknown(Vec<u8>),
    Tcp,
    WebSocket(WsDecoder),
    Other,
}

impl Packets {
    pub(crate) fn new(direction: Direction) -> Self {
        let framing = Framing::Unknown(Vec::new());
        let greeting = Greeting::default();
        Self { direction, framing, packets: PacketDecoder::new(), acks: AckDecoder::default(), greeting }
    }

    /// Consumes more bytes, and returns the items that they complete.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Vec<Found> {
        let mut found = Vec::new();
        if self.decode(bytes.to_vec(), &mut found).is_none() {
            self.framing = Framing::Other;
        }
        found
    }

    fn decode(&mut self, mut bytes: Vec<u8>, found: &mut Vec<Found>) -> Option<()> {
        let Self { direction, framing, packets, acks, greeting } = self;
        match framing {
            Framing::Unknown(head) => {
                head.append(&mut bytes);
                let Some((next, len)) = transport(*direction, head, found) else { return Some(()) };
                let rest = head.split_off(len);
                *framing = next;
                self.decode(rest, found)
            }
            Framing::Tcp => split(packets, acks, &bytes, found),
            Framing::WebSocket(frames) => {
                let role = if *direction == Direction::Up { Role::Server } else { Role::Client };
                let mut input = &mut bytes[..];
                let mut limits = WsLimits::DEFAULT;
                limits.message_len_max = u64::MAX;
                while let Some(event) = frames.decode(&mut input, role, &limits).ok()? {
                    match event {
                        WsEvent::Data { bytes, .. } => split(packets, acks, greeting.skip(bytes)?, found)?,
                        WsEvent::Close(Some(frame)) if frame.code == code::NORMAL => {
                            found.push(Found::Goodbye);
                        }
                        WsEvent::Close(Some(frame)) if frame.code == code::GOING_AWAY => {
                            found.push(Found::GoingAway);
                        }
                        _ => {}
                    }
                }
                Some(())
            }
            Framing::Other => None,
        }
    }
}

/// The transport and the length of its HTTP head; `None` while the head is incomplete.
fn transport(direction: Direction, head: &[u8], found: &mut Vec<Found>) -> Option<(Framing, usize)> {
    if PacketKind::try_from(*head.first()?).is_ok() {
        return Some((Framing::Tcp, 0));
    }

    let parsed = match direction {
        Direction::Down => parse_response(head).map(|head| head.map(|(head, len)| (head.status == 101, len))),
        Direction::Up => parse_request(head).map(|head| {
            let (head, len) = head?;
            if head.host.is_some_and(is_foreign) {
                found.push(Found::ForeignHost);
            }
            Some((head.is_upgrade, len))
        }),
    };

    match parsed {
        Ok(Some((true, len))) => Some((Framing::WebSocket(WsDecoder::new()), len)),
        Ok(None) if head.len() <= HEAD_LEN_MAX => None,
        _ => Some((Framing::Other, 0)),
    }
}

/// IP addresses are allowed, since an emulator uses its own address for this machine.
fn is_foreign(host: &str) -> bool {
    let name = host.split(':').next().unwrap_or_default();
    !host.starts_with('[') && name != "localhost" && name.parse::<IpAddr>().is_err()
}

fn split(
    packets: &mut PacketDecoder,
    acks: &mut AckDecoder,
    mut input: &[u8],
    found: &mut Vec<Found>,
) -> Option<()> {
    while !input.is_empty() {
        if acks.is_next(packets, input) {
            acks.decode(&mut input).ok()?;
        } else if let Some(packet) = packets.decode(&mut input, PACKET_BODY_LEN_MAX).ok()? {
            found.push(Found::Packet(packet.kind, packet.body.into_owned()));
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use dunlin_wire::gather::encode_gate;
    use dunlin_wire::ws::encode_binary;

    use super::*;

    /// A handshake, an acknowledgement of 300 packets, and a data packet.
    const STREAM: &[u8] = b"\x01\0\0\x02{}\x06\0\0\x02\xac\x02\x04\0\0\x01x";

    fn upgrade(host: &str) -> Vec<u8> {
        format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n").into()
    }

    #[test]
    fn packets_are_found_in_both_transports_however_the_bytes_are_split() {
        let mut framed = upgrade("localhost:3250");
        encode_binary(&mut framed, STREAM, Some([1, 2, 3, 4]));
        for bytes in [STREAM, &framed] {
            for len in 1..=bytes.len() {
                let mut packets = Packets::new(Direction::Up);
                let found: Vec<_> = bytes.chunks(len).flat_map(|chunk| packets.feed(chunk)).collect();
                let handshake = Found::Packet(PacketKind::Handshake, b"{}".into());
                assert_eq!(found, [handshake, Found::Packet(PacketKind::Data, b"x".into())], "{len}");
            }
        }
    }

    #[test]
    fn packets_are_found_on_a_connection_that_began_as_a_probe() {
        let mut bytes = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n".to_vec();
        let mut greeting = Vec::new();
        encode_gate("1f", &mut greeting);
        encode_binary(&mut bytes, &greeting, None);
        encode_binary(&mut bytes, STREAM, None);
        for len in 1..=bytes.len() {
            let mut packets = Packets::new(Direction::Down);
            let found: Vec<_> = bytes.chunks(len).flat_map(|chunk| packets.feed(chunk)).collect();
            let handshake = Found::Packet(PacketKind::Handshake, b"{}".into());
            assert_eq!(found, [handshake, Found::Packet(PacketKind::Data, b"x".into())], "{len}");
        }
    }

    #[test]
    fn only_names_other_than_localhost_are_foreign() {
        let found = |host| Packets::new(Direction::Up).feed(&upgrade(host));
        assert_eq!(found("rebound.example:3250"), [Found::ForeignHost]);
        for host in ["localhost", "127.0.0.1:3250", "[::1]:3250", "10.0.2.2:3250"] {
            assert_eq!(found(host), [], "{host}");
        }
    }

    #[test]
    fn nothing_is_reported_after_bytes_of_another_protocol() {
        let mut packets = Packets::new(Direction::Up);
        assert_eq!(packets.feed(b"\x16\x03\x01\x02\x00"), []);
        assert_eq!(packets.feed(STREAM), []);
    }
}
