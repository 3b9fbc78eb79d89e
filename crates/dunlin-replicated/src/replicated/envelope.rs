//! The format of a log entry: a program's command, and the fields that the Raft host defines.

use bytes::Bytes;
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::limits::COMMAND_LEN_MAX;
use dunlin_rafthost::machine::Decoded;
use dunlin_rafthttp::raftpb::LogIndex;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;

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
    /// Omitted in format 1. A later format sets it, so that this version stops instead of misreading the
    /// entry.
    #[prost(uint32, optional, tag = "11")]
    pub format: Option<u32>,
    /// The leader adds its time, in microseconds since 1970.
    #[prost(fixed64, tag = "14")]
    pub time_us: u64,
}

/// An envelope whose command is decoded.
#[derive(Debug)]
pub struct Opened<C> {
    /// The client and its sequence number.
    pub(super) number: (u64, u64),
    pub(super) time_us: u64,
    pub(super) command: Option<C>,
}

impl Envelope {
    /// Encodes a command, and checks that it decodes. Attributes such as `skip_serializing` can prevent that,
    /// and the command would then stop every member.
    ///
    /// # Errors
    ///
    /// The reason why the command can't be stored.
    pub fn encode_command<C: Serialize + DeserializeOwned>(command: &C) -> Result<Bytes, String> {
        let encoded = codec::encode(command, COMMAND_LEN_MAX)?;
        codec::decode::<C>(&encoded).map_err(|reason| format!("it would not decode: {reason}"))?;
        Ok(encoded.into())
    }

    /// Returns the data of the entry for a numbered command.
    #[must_use]
    pub fn seal((client, sequence): (u64, u64), request: u64, command: Option<Bytes>) -> Bytes {
        Self { client, sequence, request, command, ..Self::default() }.encode_to_vec().into()
    }

    pub(super) fn open<C: Serialize + DeserializeOwned>(
        index: LogIndex,
        data: &Bytes,
    ) -> Result<Decoded<Opened<C>>, ApplyError> {
        let envelope = Self::decode(data.clone()).map_err(|source| ApplyError::Command { index, source })?;
        let Self { client, sequence, request, command, format, time_us } = envelope;
        let unreadable = |reason| ApplyError::Unreadable { index, reason };
        if let Some(format) = format {
            return Err(unreadable(format!(
                "it has format {format}, from a newer version of dunlin-replicated"
            )));
        }
        let command = command.map(|command| codec::decode(&command)).transpose().map_err(unreadable)?;
        let is_empty = command.is_none();
        Ok(Decoded { command: Opened { number: (client, sequence), time_us, command }, request, is_empty })
    }
}
