//! The game's only message, and the forms in which it travels.

use bytes::Bytes;
use dunlin::{App, Event};
use prost::Message;
use serde::{Deserialize, Serialize};

/// A gate escapes this character in JSON for a nano client, and must leave it alone in any other payload.
const SIGNATURE: &str = "🐦";

/// Only the game's routes use the cipher, because other clients share the gates.
const CIPHERED_PREFIXES: [&str; 4] = ["Master.", "Scene.", "Camp.", Note::ROUTE];

/// Why the server pushes a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Topic {
    /// The client only has to read it.
    Gossip = 0,
    /// "You are in", from an entering handler that is still running.
    Welcome = 1,
    /// The call with which a task or timer seats the client has succeeded.
    Seated = 2,
    RoomRollCall = 3,
    GroupRollCall = 4,
}

/// The payload of every call, response and push.
#[derive(Clone, Message, Serialize, Deserialize, Event)]
#[event("onNote", protobuf)]
pub(super) struct Note {
    #[prost(enumeration = "Topic", tag = "1")]
    pub(super) topic: i32,
    /// The client's index in its cast.
    #[prost(uint32, tag = "2")]
    pub(super) client: u32,
    /// The number of a client's trip or of a roll call, from 1. It's 0 when the hook seats a client.
    #[prost(uint64, tag = "3")]
    pub(super) number: u64,
    #[prost(string, tag = "4")]
    pub(super) room: String,
    #[prost(string, tag = "5")]
    signature: String,
}

#[derive(Serialize, Event)]
#[event("onNote")]
pub(super) struct JsonNote(pub(super) Note);

impl Note {
    pub(super) fn new(client: usize, number: u64, room: &str) -> Self {
        let signature = SIGNATURE.to_owned();
        Self { topic: Topic::Gossip.into(), client: client as u32, number, room: room.to_owned(), signature }
    }

    pub(super) fn about(&self, topic: Topic) -> Self {
        Self { topic: topic.into(), ..self.clone() }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) has_cipher: bool,
    pub(super) is_protobuf: bool,
}

impl Dialect {
    pub(super) fn add_to(self, app: App) -> App {
        if !self.has_cipher {
            return app;
        }

        let is_ciphered = |route: &str| CIPHERED_PREFIXES.iter().any(|prefix| route.starts_with(prefix));
        app.inbound(move |_, route, body| Ok(if is_ciphered(route) { self.decrypt(&body) } else { body }))
            .outbound(move |_, route, body| if is_ciphered(route) { self.encrypt(&body) } else { body })
    }

    pub(super) fn encode(self, note: &Note) -> Bytes {
        if self.is_protobuf {
            note.encode_to_vec().into()
        } else {
            serde_json::to_vec(note).expect("a note is valid JSON").into()
        }
    }

    /// The error is the body as text. nano's protocol has no error flag, so that is how a call fails.
    pub(super) fn decode(self, body: &[u8]) -> Result<Note, String> {
        let note = if self.is_protobuf { Note::decode(body).ok() } else { serde_json::from_slice(body).ok() };
        match note {
            Some(note) if note.signature == SIGNATURE => Ok(note),
            _ => Err(String::from_utf8_lossy(body).into_owned()),
        }
    }

    /// Unlike XOR, this doesn't cancel out if a payload passes it twice.
    pub(super) fn encrypt(self, body: &[u8]) -> Bytes {
        body.iter().map(|byte| byte.wrapping_add(self.shift())).collect()
    }

    pub(super) fn decrypt(self, body: &[u8]) -> Bytes {
        body.iter().map(|byte| byte.wrapping_sub(self.shift())).collect()
    }

    const fn shift(self) -> u8 {
        if self.has_cipher { 0x95 } else { 0 }
    }
}
