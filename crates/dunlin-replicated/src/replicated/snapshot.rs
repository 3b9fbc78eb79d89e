//! The format of a snapshot.
//!
//! Within the Raft host's framing come the time, each client's last output, and the program's state, cut into
//! pieces. The state is written while it is being encoded, so its encoding is never in memory as a whole.
//! Loading it does need that.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use dunlin_rafthost::clients::{Clients, Last};
use dunlin_rafthost::image::{CHUNK_LEN, Decoder, Encoder, ImageError, Position};
use dunlin_rafthost::machine::Image;
use dunlin_rafthttp::raftpb::LogIndex;
use prost::Message;

use super::Replicated;
use crate::codec::{self, Fingerprint};
use crate::state_machine::StateMachine;

/// A record. Its numbers differ from the registry's, so neither loads the other's snapshots.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "8, 9, 10")]
    content: Option<Content>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Content {
    #[prost(fixed64, tag = "8")]
    Time(u64),
    #[prost(message, tag = "9")]
    Client(StoredClient),
    #[prost(bytes = "vec", tag = "10")]
    Piece(Vec<u8>),
}

#[derive(Clone, PartialEq, Message)]
struct StoredClient {
    #[prost(uint64, tag = "1")]
    client: u64,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", optional, tag = "4")]
    output: Option<Bytes>,
}

/// A copy of the replicated state at one index.
#[derive(Debug)]
pub struct Snapshot<S> {
    copy: Replicated<S>,
    /// What the state looked like when it was measured.
    measured: OnceLock<Fingerprint>,
}

impl<S: StateMachine> Snapshot<S> {
    pub(super) const fn of(copy: Replicated<S>) -> Self {
        Self { copy, measured: OnceLock::new() }
    }

    fn clients(&self) -> impl Iterator<Item = Content> {
        self.copy.clients.iter().map(|(client, Last { sequence, index, outcome })| {
            Content::Client(StoredClient {
                client,
                sequence: *sequence,
                index: *index,
                output: outcome.clone(),
            })
        })
    }
}

impl<S: StateMachine> Image for Snapshot<S> {
    fn applied(&self) -> LogIndex {
        self.copy.applied
    }

    fn encoded_len(&self) -> io::Result<u64> {
        let measured = caught(|| Fingerprint::of(&self.copy.state)).map_err(unserializable)?;
        let state_len = self.measured.get_or_init(|| measured).len;
        self.copy.snapshot_len.store(state_len, Ordering::Relaxed);
        Ok(state_len + self.clients().map(|client| client.encoded_len() as u64).sum::<u64>())
    }

    fn write(&self, output: &mut impl Write) -> io::Result<()> {
        let encoder = Encoder::new(Position { applied: self.copy.applied, revision: 0 }, &self.copy.roster);
        let mut records = Records { encoder, output, piece: Vec::new(), state: Fingerprint::default() };
        records.put(Content::Time(self.copy.time_us))?;
        self.clients().try_for_each(|client| records.put(client))?;
        caught(|| codec::write(&self.copy.state, &mut records)).map_err(unserializable)?;
        records.flush()?;
        if self.measured.get().is_some_and(|measured| *measured != records.state) {
            return Err(unserializable(
                "its clone has changed, so clones must share a lock, a cell or an atomic",
            ));
        }
        records.output.write_all(&records.encoder.finish())
    }

    fn verify(input: &mut impl Read) -> Result<(), ImageError> {
        read::<S>(input).map(drop)
    }
}

/// Runs the program's serde code, whose panic must not go unreported with the thread that takes snapshots.
fn caught<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("its serde code panicked".to_owned()))
}

fn unserializable(reason: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot serialize the state: {reason}"))
}

/// Writes records. The bytes that are written to it become the pieces of the state.
struct Records<'a, W> {
    encoder: Encoder,
    output: &'a mut W,
    piece: Vec<u8>,
    /// All pieces so far.
    state: Fingerprint,
}

impl<W: Write> Records<'_, W> {
    fn put(&mut self, content: Content) -> io::Result<()> {
        self.encoder.put(&Record { content: Some(content) });
        self.encoder.take_chunk().map_or(Ok(()), |chunk| self.output.write_all(&chunk))
    }
}

impl<W: Write> Write for Records<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == CHUNK_LEN {
            self.flush()?;
        }
        self.piece.write(bytes.get(..CHUNK_LEN - self.piece.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::take(&mut self.piece);
        self.state.add(&piece);
        self.put(Content::Piece(piece))
    }
}

pub(super) fn read<S: StateMachine>(input: &mut impl Read) -> Result<Replicated<S>, ImageError> {
    let mut decoder = Decoder::default();
    let mut time_us = 0;
    let mut clients = Clients::default();
    let mut encoded = Vec::new();
    while let Some(Record { content }) = decoder.read(input)? {
        match content.ok_or_else(|| decoder.invalid())? {
            Content::Time(time) => time_us = time,
            Content::Client(StoredClient { client, sequence, index, output }) => {
                clients.insert(client, Last { sequence, index, outcome: output });
            }
            Content::Piece(piece) => encoded.extend(piece),
        }
    }

    Ok(Replicated {
        state: caught(|| codec::decode(&encoded)).map_err(|reason| ImageError::State { reason })?,
        applied: decoder.position().applied,
        time_us,
        roster: decoder.roster().clone(),
        clients,
        snapshot_len: Arc::new((encoded.len() as u64).into()),
    })
}

pub(super) fn check(input: &mut impl Read) -> Result<LogIndex, ImageError> {
    let mut decoder = Decoder::default();
    while decoder.read::<()>(input)?.is_some() {}
    Ok(decoder.position().applied)
}
