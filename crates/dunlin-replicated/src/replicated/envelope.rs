//! The format of a log entry: a program's command or a member's note, and the fields that the Raft host
//! defines.
//!
//! Releases before 0.2.0 see a note as an entry without a command.

use bytes::Bytes;
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::limits::COMMAND_LEN_MAX;
use dunlin_rafthost::machine::Decoded;
use dunlin_rafthttp::raftpb::LogIndex;
use prost::Message;
use rapidhash::v3::rapidhash_v3;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Outcome;
use crate::audit::Vote;
use crate::codec::{self, Digest, Format, RoundTrip, Shape};
use crate::versions::Reply;

const UNEQUAL: &str = "it would decode as an unequal value, as it does if a `#[serde(skip)]` field is set";

/// How an unreadable command gets into the log, although every member is asked first.
const OTHER_BUILD: &str = "another build proposed it before this one started, or while this member was down or \
    silent; run a build that reads it, and the member continues";

/// The data of a log entry.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Envelope {
    /// ID of the client.
    #[prost(uint64, tag = "1")]
    pub client: u64,
    /// The client's sequence number for this command.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Lets the proposing member recognize the command.
    #[prost(fixed64, tag = "9")]
    pub request: u64,
    /// The program's command; `None` has no effect.
    #[prost(bytes = "bytes", optional, tag = "10")]
    pub command: Option<Bytes>,
    /// The command's format, which is omitted for format 1. A version stops at one that it doesn't know.
    #[prost(uint32, optional, tag = "11")]
    pub format: Option<u32>,
    /// The command's features that the group hadn't accepted before.
    #[prost(fixed64, repeated, tag = "12")]
    pub features: Vec<u64>,
    /// The leader adds its time, in microseconds since 1970.
    #[prost(fixed64, tag = "14")]
    pub time_us: u64,
    /// What a member tells the others, instead of a command.
    #[prost(oneof = "Note", tags = "3, 4, 5, 6, 7")]
    pub note: Option<Note>,
}

/// See [`crate::versions`] for the first three, and [`crate::audit`] for the others.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Note {
    #[prost(message, tag = "3")]
    Announcement(Announcement),
    #[prost(message, tag = "4")]
    Probe(Probe),
    #[prost(message, tag = "5")]
    Reply(Reply),
    #[prost(message, tag = "6")]
    Check(()),
    #[prost(message, tag = "7")]
    Vote(Vote),
}

/// A member has started, or wants another check.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Announcement {
    #[prost(uint64, tag = "1")]
    pub(crate) member: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) build: u64,
}

/// Asks the other builds whether they can read a command.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Probe {
    /// The build that asks.
    #[prost(fixed64, tag = "1")]
    pub(crate) build: u64,
    /// Identifies the command in replies.
    #[prost(fixed64, tag = "2")]
    pub(crate) key: u64,
    #[prost(bytes = "bytes", tag = "3")]
    command: Bytes,
    #[prost(uint32, optional, tag = "4")]
    format: Option<u32>,
}

impl Probe {
    /// Returns why this program can't read the command, if it can't.
    pub(crate) fn rejection<C: Serialize + DeserializeOwned>(&self) -> Option<String> {
        Format::of_number(self.format).and_then(|format| codec::decode::<C>(&self.command, format)).err()
    }
}

/// A command as it is stored.
#[derive(Debug, Clone)]
pub(crate) struct Encoded {
    pub(crate) bytes: Bytes,
    pub(crate) format: Format,
}

/// A command that is ready for the log.
#[derive(Debug, Clone)]
pub struct Proposed {
    encoded: Encoded,
    pub(crate) shape: Shape,
}

impl Proposed {
    /// Encodes a command, and checks that it decodes unchanged. `takes_binary` tells whether all members know
    /// format 2.
    ///
    /// # Errors
    ///
    /// The reason why the command can't be stored.
    pub fn new<C: PartialEq + Serialize + DeserializeOwned>(
        command: &C,
        takes_binary: impl FnOnce() -> bool,
    ) -> Result<Self, String> {
        let digest = Digest::of_command(command)?;
        let wanted = if digest.has_bytes() && takes_binary() { Format::Binary } else { Format::Plain };
        let RoundTrip { bytes, format, decoded } =
            codec::encode_exactly(command, &digest, wanted, COMMAND_LEN_MAX)?;

        // serde shows a skipped field to no serializer. A command with a NaN doesn't even equal itself.
        if decoded.ne(command) && command.eq(command) {
            return Err(UNEQUAL.to_owned());
        }
        Ok(Self { encoded: Encoded { bytes: bytes.into(), format }, shape: digest.into_shape() })
    }

    /// Returns the entry for this command, without a client.
    #[must_use]
    pub fn envelope(&self) -> Envelope {
        let Encoded { bytes, format } = self.encoded.clone();
        Envelope { command: Some(bytes), format: format.number(), ..Envelope::default() }
    }

    pub(crate) fn probe(&self, build: u64) -> Note {
        let Encoded { bytes, format } = self.encoded.clone();
        Note::Probe(Probe { build, key: self.key(), command: bytes, format: format.number() })
    }

    /// Identifies the command in probes.
    pub(crate) fn key(&self) -> u64 {
        rapidhash_v3(&self.encoded.bytes) ^ self.encoded.format as u64
    }
}

/// An envelope whose command is decoded.
#[derive(Debug)]
pub struct Opened<C, O> {
    /// The client and its sequence number.
    pub(super) number: (u64, u64),
    pub(super) time_us: u64,
    pub(super) command: Option<(C, Encoded)>,
    pub(super) features: Vec<u64>,
    pub(super) note: Option<Note>,
    /// Set once the command has been prepared.
    pub(super) outcome: Option<Outcome<O>>,
}

impl Envelope {
    pub(crate) fn of_note(note: Note) -> Self {
        Self { note: Some(note), ..Self::default() }
    }

    /// Returns the data of the entry, with a client's number and a request.
    #[must_use]
    pub fn seal(self, (client, sequence): (u64, u64), request: u64) -> Bytes {
        Self { client, sequence, request, ..self }.encode_to_vec().into()
    }

    pub(super) fn open<C: Serialize + DeserializeOwned, O>(
        index: LogIndex,
        data: &Bytes,
    ) -> Result<Decoded<Opened<C, O>>, ApplyError> {
        let envelope = Self::decode(data.clone()).map_err(|source| ApplyError::Command { index, source })?;
        let Self { client, sequence, request, command, format, features, time_us, note } = envelope;

        let unreadable =
            |reason| ApplyError::Unreadable { index, reason: format!("{OTHER_BUILD}: {reason}") };
        let format = Format::of_number(format).map_err(unreadable)?;
        let decode = |bytes: Bytes| Ok((codec::decode(&bytes, format)?, Encoded { bytes, format }));
        let command = command.map(decode).transpose().map_err(unreadable)?;

        let is_empty = command.is_none();
        let opened = Opened { number: (client, sequence), time_us, command, features, note, outcome: None };
        Ok(Decoded { command: opened, request, is_empty })
    }
}
