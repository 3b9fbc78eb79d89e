//! The format of a snapshot or a backup.
//!
//! Within the Raft host's framing come a header, each client's last output, and the program's state, cut into
//! pieces. The state is written while it is being encoded. A member's own snapshot of a state on disk has no
//! pieces.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, Bytes};
use dunlin_rafthost::clients::Last;
use dunlin_rafthost::image::{CHUNK_LEN, Decoder, Encoder, ImageError, Position};
use dunlin_rafthost::machine::Image;
use dunlin_rafthttp::raftpb::LogIndex;
use prost::Message;

use super::Ledger;
use crate::backend::{Frozen, Location, Stored};
use crate::codec::{CHANGED, Digest, Format};
use crate::versions::Versions;

/// A record. Its numbers differ from the registry's, so neither loads the other's snapshots.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "8, 9, 10")]
    content: Option<Content>,
    /// It shares the record of the time, because releases before 0.2.0 skip unknown fields but not records.
    #[prost(message, optional, tag = "11")]
    header: Option<Header>,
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
struct Header {
    #[prost(uint32, optional, tag = "1")]
    format: Option<u32>,
    #[prost(fixed64, optional, tag = "2")]
    checksum: Option<u64>,
    #[prost(message, optional, tag = "3")]
    location: Option<Location>,
    #[prost(btree_map = "uint64, fixed64", tag = "4")]
    builds: BTreeMap<u64, u64>,
    #[prost(fixed64, repeated, tag = "5")]
    accepted: Vec<u64>,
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
pub struct Snapshot<F> {
    ledger: Ledger,
    /// An error is reported when the snapshot is written.
    state: Result<State<F>, String>,
    /// The digest of a state in memory.
    digest: OnceLock<Digest>,
}

/// What a snapshot has of the program's state.
pub(super) enum State<F> {
    Frozen(F),
    OnDisk(Location),
}

impl<F: Frozen> Snapshot<F> {
    pub(super) const fn new(ledger: Ledger, state: Result<State<F>, String>) -> Self {
        Self { ledger, state, digest: OnceLock::new() }
    }

    fn state(&self) -> io::Result<&State<F>> {
        self.state.as_ref().map_err(unsaved)
    }

    fn location(&self) -> io::Result<Option<Location>> {
        Ok(match self.state()? {
            State::Frozen(frozen) => {
                frozen.store_applied().map(|applied| Location { generation: 0, applied })
            }
            State::OnDisk(location) => Some(*location),
        })
    }

    /// Each record of a state on disk has its own digest instead.
    fn digest(&self) -> io::Result<Option<&Digest>> {
        let (State::Frozen(frozen), None) = (self.state()?, self.location()?) else { return Ok(None) };
        if self.digest.get().is_none() {
            self.digest.set(frozen.digest().map_err(unsaved)?).ok();
        }
        Ok(self.digest.get())
    }

    fn format(&self) -> Format {
        let has_bytes = self.digest.get().is_none_or(Digest::has_bytes);
        let is_binary =
            has_bytes && self.ledger.takes_binary() && !self.ledger.local.is_plain.load(Ordering::Relaxed);
        let format = if is_binary { Format::Binary } else { Format::Plain };
        self.digest.get().map_or(format, |digest| format.for_value(digest))
    }

    fn header(&self) -> io::Result<Header> {
        let checksum = self.digest()?.map(Digest::content);
        let Versions { builds, accepted } = Versions::clone(&self.ledger.versions);
        let accepted = accepted.into_iter().collect();
        Ok(Header { format: self.format().number(), checksum, location: self.location()?, builds, accepted })
    }

    fn clients(&self) -> impl Iterator<Item = Content> {
        self.ledger.clients.iter().map(|(client, Last { sequence, index, outcome })| {
            Content::Client(StoredClient {
                client,
                sequence: *sequence,
                index: *index,
                output: outcome.clone(),
            })
        })
    }
}

impl<F: Frozen> Image for Snapshot<F> {
    fn applied(&self) -> LogIndex {
        self.ledger.applied
    }

    fn encoded_len(&self) -> io::Result<u64> {
        let state_len = self.digest()?.map_or(0, Digest::len);
        self.ledger.local.state_len.store(state_len, Ordering::Relaxed);
        Ok(state_len + self.clients().map(|client| client.encoded_len() as u64).sum::<u64>())
    }

    fn write(&self, output: &mut impl Write) -> io::Result<()> {
        let position = Position { applied: self.ledger.applied, revision: 0 };
        let mut encoder = Encoder::new(position, &self.ledger.roster);
        encoder
            .put(&Record { content: Some(Content::Time(self.ledger.time_us)), header: Some(self.header()?) });

        let mut records = Records { encoder, output, piece: Vec::new() };
        self.clients().try_for_each(|client| records.put(client))?;
        if let State::Frozen(frozen) = self.state()? {
            frozen.write(self.format(), &mut records).map_err(unsaved)?;
            records.flush()?;
        }
        records.output.write_all(&records.encoder.finish())
    }

    fn verify(&self, input: &mut impl Read) -> Result<(), ImageError> {
        let verify = |stored: Stored<'_>| match (self.digest.get(), stored.contents) {
            (Some(digest), Some(written)) => match F::verify(digest, stored.format, written) {
                Err(reason) if self.ledger.local.is_restored && reason.starts_with(CHANGED) => {
                    tracing::warn!(reason, "the restored state is not exactly the old one");
                    Ok(())
                }
                verified => verified.map_err(|reason| ImageError::State { reason }),
            },
            _ => Ok(()),
        };
        read(input, verify).map(drop)
    }

    fn simplify(&self) -> bool {
        self.format().is_binary() && !self.ledger.local.is_plain.swap(true, Ordering::Relaxed)
    }
}

impl<F> fmt::Debug for Snapshot<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("applied", &self.ledger.applied).finish_non_exhaustive()
    }
}

fn unsaved(reason: impl fmt::Display) -> io::Error {
    io::Error::other(format!("cannot save the state: {reason}"))
}

/// Writes records. The bytes that are written to it become the pieces of the state.
struct Records<'a, W> {
    encoder: Encoder,
    output: &'a mut W,
    piece: Vec<u8>,
}

impl<W: Write> Records<'_, W> {
    fn put(&mut self, content: Content) -> io::Result<()> {
        self.encoder.put(&Record { content: Some(content), header: None });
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
        let piece = std::mem::replace(&mut self.piece, Vec::with_capacity(CHUNK_LEN));
        self.put(Content::Piece(piece))
    }
}

/// Reads a whole snapshot, and lets `open` read what it has of the state.
pub(super) fn read<T>(
    input: &mut impl Read,
    open: impl FnOnce(Stored<'_>) -> Result<T, ImageError>,
) -> Result<(Ledger, T), ImageError> {
    let mut decoder = Decoder::default();
    let mut ledger = Ledger::default();
    let mut header = Header::default();
    let first_piece = loop {
        let Some(record) = decoder.read::<Record>(input)? else { break None };
        match record.content.ok_or_else(|| decoder.invalid())? {
            Content::Time(time_us) => {
                ledger.time_us = time_us;
                header = record.header.unwrap_or_default();
            }
            Content::Client(StoredClient { client, sequence, index, output }) => {
                ledger.clients.insert(client, Last { sequence, index, outcome: output });
            }
            Content::Piece(piece) => break Some(piece),
        }
    };

    let Header { format, checksum, location, builds, accepted } = header;
    ledger.applied = decoder.position().applied;
    ledger.roster = decoder.roster().clone();
    ledger.versions = Arc::new(Versions { builds, accepted: accepted.into_iter().collect() });

    let has_pieces = first_piece.is_some();
    let mut pieces =
        Pieces { decoder, input, piece: first_piece.unwrap_or_default().into(), len: 0, failure: None };
    let opened =
        Format::of_number(format).map_err(|reason| ImageError::State { reason }).and_then(|format| {
            let contents = has_pieces.then_some(&mut pieces as &mut dyn Read);
            open(Stored { index: ledger.applied, format, checksum, location, contents })
        });

    // Damage anywhere in the file is the real cause of any other failure.
    io::copy(&mut pieces, &mut io::sink()).ok();
    if let Some(failure) = pieces.failure {
        return Err(failure);
    }
    if location.is_none() {
        ledger.local.state_len.store(pieces.len, Ordering::Relaxed);
    }
    Ok((ledger, opened?))
}

/// Reads the pieces of a state as one stream.
struct Pieces<'a, R> {
    decoder: Decoder,
    input: &'a mut R,
    /// The unread part of the current piece.
    piece: Bytes,
    /// Bytes that have been read.
    len: u64,
    failure: Option<ImageError>,
}

impl<R: Read> Read for Pieces<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && self.failure.is_none() {
            match self.decoder.read(self.input) {
                Ok(None) => return Ok(0),
                Ok(Some(Record { content: Some(Content::Piece(piece)), .. })) => self.piece = piece.into(),
                Ok(Some(_)) => self.failure = Some(self.decoder.invalid()),
                Err(error) => self.failure = Some(error),
            }
        }
        if self.failure.is_some() {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let len = (&mut self.piece).reader().read(buffer)?;
        self.len += len as u64;
        Ok(len)
    }
}

pub(super) fn check(input: &mut impl Read) -> Result<LogIndex, ImageError> {
    let mut decoder = Decoder::default();
    while decoder.read::<()>(input)?.is_some() {}
    Ok(decoder.position().applied)
}
