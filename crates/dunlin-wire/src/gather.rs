//! Gathering: a room invites its members to its own gate, and their clients probe for that gate behind the
//! load balancer. This module defines the messages for both ends. Rules: `docs/protocol/resume.md` in the
//! repository.
//!
//! Invariant: a peer's hint is only accepted in the exact format of [`hint`], so a client cannot use one to
//! smuggle text to other clients.

use serde::{Deserialize, Serialize};

use crate::limits::PACKET_HEADER_LEN;
use crate::packet::body_len;

/// The first byte of the packet that carries a gate's ID. It is only sent on connections with
/// [`GATE_PARAMETER`], as their first packet.
pub const GATE_KIND: u8 = 7;

/// Query parameter of a WebSocket upgrade that asks for the gate's ID. Its value is a [`hint`].
pub const GATE_PARAMETER: &str = "dunlin_gate";

/// Route of the push with an [`Invitation`].
pub const INVITED_ROUTE: &str = "$session.invited";

/// Route of the request with an [`Invitation`], whose response is a [`MayMove`].
pub const MAY_MOVE_ROUTE: &str = "$session.may_move";

/// Number of hexadecimal digits after the dot of a hint.
const DIGITS_LEN: usize = 8;

/// Maximum body length of packet 7. An ID needs about 30 bytes; the rest is reserved for future fields.
const BODY_LEN_MAX: usize = 1024;

/// Asks a member to resume its session on the room's node. Always JSON, regardless of the serializer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Invitation {
    /// Name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
    /// Opaque ID of the room's node.
    pub gate: String,
    /// The [`hint`] for the first probe.
    pub hint: String,
    /// Number of probes after which the client pauses its search.
    pub tries: u32,
    /// Opaque fingerprint of that node's route dictionary.
    pub dictionary: String,
    /// That gate's direct address, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
}

/// The response to [`MAY_MOVE_ROUTE`]. Always JSON, regardless of the serializer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MayMove {
    /// Whether the session would resume on the invited gate without losing anything.
    pub may_move: bool,
}

impl MayMove {
    /// Creates a response.
    #[must_use]
    pub const fn new(may_move: bool) -> Self {
        Self { may_move }
    }
}

/// The hint for a gate with these random digits. A balancer that hashes it always selects the same gate.
#[must_use]
pub fn hint(gate: &str, digits: u32) -> String {
    format!("{gate}.{digits:08x}")
}

/// The gate that a hint names. `None` unless the text has the exact form of [`hint`].
#[must_use]
pub fn gate_of_hint(hint: &str) -> Option<&str> {
    let (gate, digits) = hint.split_once('.')?;
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_hint = !gate.is_empty() && digits.len() == DIGITS_LEN && digits.bytes().all(is_digit);
    if is_hint { Some(gate) } else { None }
}

/// The value of [`GATE_PARAMETER`] in a path with a query. It is not decoded or validated.
#[must_use]
pub fn hint_in(path: &str) -> Option<&str> {
    let (_, query) = path.split_once('?')?;
    query.split('&').find_map(|pair| pair.strip_prefix(GATE_PARAMETER)?.strip_prefix('='))
}

/// Appends a whole packet 7.
pub fn encode_gate(gate: &str, out: &mut Vec<u8>) {
    let body = serde_json::json!({ "gate": gate }).to_string();
    let [_, high, mid, low] = u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes();
    out.extend_from_slice(&[GATE_KIND, high, mid, low]);
    out.extend_from_slice(body.as_bytes());
}

/// Why the first bytes of a connection are not a valid packet 7.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GateError {
    /// The server sent a different kind of packet.
    #[error("packet type {kind} instead of the gate's ID")]
    OtherKind {
        /// First byte of the packet.
        kind: u8,
    },
    /// The body exceeds the limit.
    #[error("packet with the gate's ID has {body_len} bytes, over the limit of {BODY_LEN_MAX}")]
    BodyTooLong {
        /// Length in the header.
        body_len: usize,
    },
    /// The body is not a JSON object with `gate`.
    #[error("malformed packet with the gate's ID")]
    Body {
        /// The JSON parser's error.
        #[source]
        source: serde_json::Error,
    },
}

/// Decodes packet 7 from bytes that arrive in chunks of any size.
#[derive(Debug, Default)]
pub struct GateDecoder {
    partial: Vec<u8>,
}

#[derive(Deserialize)]
struct GateBody {
    gate: String,
}

impl GateDecoder {
    /// Whether `input` starts or continues packet 7. Only valid between other packets.
    pub(crate) fn is_next(&self, input: &[u8]) -> bool {
        input.first().is_some_and(|&first| first == GATE_KIND || !self.partial.is_empty())
    }

    /// Takes the packet from the front of `input`, advances `input`, and returns the gate's ID. `None` if all
    /// of `input` was consumed and the packet is still incomplete.
    ///
    /// # Errors
    ///
    /// [`GateError`] if the bytes are not such a packet. The connection must be closed.
    pub fn decode(&mut self, input: &mut &[u8]) -> Result<Option<String>, GateError> {
        while let Some((&byte, rest)) = input.split_first() {
            if self.partial.is_empty() && byte != GATE_KIND {
                return Err(GateError::OtherKind { kind: byte });
            }
            *input = rest;
            self.partial.push(byte);

            let Some((header, body)) = self.partial.split_first_chunk::<PACKET_HEADER_LEN>() else {
                continue;
            };
            let body_len = body_len(*header);
            if body_len > BODY_LEN_MAX {
                return Err(GateError::BodyTooLong { body_len });
            }

            if body.len() == body_len {
                let parsed = serde_json::from_slice::<GateBody>(body);
                self.partial = Vec::new();
                return parsed.map(|body| Some(body.gate)).map_err(|source| GateError::Body { source });
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClientConfig, ClientEvent, ClientProtocol, Millis, PacketDecoder, PacketKind, encode_packet,
    };

    fn packet() -> Vec<u8> {
        let mut packet = Vec::new();
        encode_gate("17", &mut packet);
        packet
    }

    #[test]
    fn only_the_exact_form_is_a_hint() {
        assert_eq!((&*hint("17", 0xab), gate_of_hint("17.000000ab")), ("17.000000ab", Some("17")));
        for text in ["17", "17.", ".000000ab", "17.000000AB", "17.00000ab", "17.000000abc", "17.+00000ab"] {
            assert_eq!(gate_of_hint(text), None, "{text}");
        }
    }

    #[test]
    fn the_parameter_is_found_among_others_by_its_whole_name() {
        assert_eq!(hint_in("/play?a=1&dunlin_gate=17.x&b"), Some("17.x"));
        for path in ["/dunlin_gate=1", "/?my_dunlin_gate=1", "/?dunlin_gates=1", "/?a=dunlin_gate=1"] {
            assert_eq!(hint_in(path), None, "{path}");
        }
    }

    #[test]
    fn packet_7_is_decoded_from_any_split_and_leaves_later_bytes() {
        let bytes = [packet(), vec![3]].concat();
        assert_eq!(bytes, b"\x07\0\0\x0d{\"gate\":\"17\"}\x03");
        for at in 0..bytes.len() - 1 {
            let (mut decoder, (mut first, mut second)) = (GateDecoder::default(), bytes.split_at(at));
            assert_eq!(decoder.decode(&mut first).unwrap(), None);
            assert_eq!((decoder.decode(&mut second).unwrap().as_deref(), second), (Some("17"), &[3][..]));
        }
    }

    #[test]
    fn other_bytes_are_errors_and_packet_7_is_no_packet_of_clients() {
        let cases: [&[u8]; 4] = [b"\x03\0\0\0", b"\x07\x01\0\0", b"\x07\0\0\0", b"\x07\0\0\x02{}"];
        for mut bytes in cases {
            assert!(GateDecoder::default().decode(&mut bytes).is_err());
        }
        assert!(PacketDecoder::new().decode(&mut &packet()[..], 1024).is_err());
    }

    #[test]
    fn a_resumable_client_accepts_packet_7_only_before_the_handshake_response() {
        let mut client = ClientProtocol::resumable(ClientConfig::default(), 1, Millis::ZERO).unwrap();
        let (mut bytes, body) = (packet(), br#"{"code":200,"sys":{"resume":{"token":"t","gate":"17"}}}"#);
        encode_packet(PacketKind::Handshake, body, &mut bytes).unwrap();
        for byte in bytes {
            client.handle_bytes(Millis::ZERO, &[byte]).unwrap();
        }
        assert!(matches!(client.poll_event(), Some(ClientEvent::Connected { .. })));
        assert_eq!(client.session_gate(), Some("17"));
        assert!(client.handle_bytes(Millis::ZERO, &packet()).is_err());
    }
}
