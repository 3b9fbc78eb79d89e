//! The head of a push: which room sent it, when, and what it builds on.

use std::num::NonZeroU64;

use super::format::{append_text, append_uint};
use super::reader::{PushError, Reader};

/// The start of every `$patch` push. Its parts follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head<'a> {
    /// The room's random ID, which a client uses to route patches.
    pub stream: [u8; 4],
    /// The room's clock in milliseconds. It must increase with each push to a member, and stay below 2⁵³.
    pub time: u64,
    /// Snapshot or patch.
    pub kind: PushKind<'a>,
}

/// What a push builds on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushKind<'a> {
    /// The push contains all parts, and replaces the client's state.
    Snapshot {
        /// Name of the room's service.
        service: &'a str,
        /// The room's key.
        key: &'a str,
    },
    /// The push contains the changes since the previous push to this member.
    Patch {
        /// Milliseconds since that push.
        distance: NonZeroU64,
    },
}

impl<'a> Head<'a> {
    /// Appends the head.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.stream);
        append_uint(self.time, out);
        match self.kind {
            PushKind::Snapshot { service, key } => {
                append_uint(0, out);
                append_text(service.as_bytes(), out);
                append_text(key.as_bytes(), out);
            }
            PushKind::Patch { distance } => append_uint(distance.get(), out),
        }
    }

    /// Splits a push into its head and the bytes of its parts.
    ///
    /// # Errors
    /// The head is truncated or malformed.
    pub fn decode(push: &'a [u8]) -> Result<(Self, &'a [u8]), PushError> {
        let mut reader = Reader::new(push);
        let stream = reader.array()?;
        let time = reader.uint()?;
        let kind = match NonZeroU64::new(reader.uint()?) {
            Some(distance) => PushKind::Patch { distance },
            None => PushKind::Snapshot { service: reader.text()?, key: reader.text()? },
        };
        Ok((Self { stream, time, kind }, reader.rest()))
    }
}
