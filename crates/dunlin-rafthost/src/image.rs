//! The format of snapshots and backups.
//!
//! An image is a sequence of protobuf records, each with a four-byte little-endian length prefix: a header,
//! the [`Roster`], the state machine's own records, and a trailer with a checksum of everything before it.
//! A record has one field. Numbers 1, 5, 6 and 7 belong to this module, and all others to the state machine.

use std::io::{self, Read};

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use crate::roster::{Claim, Directory, Member, Roster};

/// Format version of images that this version reads and writes.
const VERSION: u32 = 1;

/// Size of a record's length prefix, in bytes.
pub const PREFIX_LEN: usize = 4;

/// Maximum record size in bytes. Fits a registry key with its value and properties, or a cached response.
const RECORD_LEN_MAX: usize = 2 * 1024 * 1024;

/// Approximate size of an encoded chunk, in bytes.
pub const CHUNK_LEN: usize = 64 * 1024;

/// A record of an image. Its content is `None` if it belongs to the state machine.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "1, 5, 6, 7")]
    content: Option<Content>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Content {
    #[prost(message, tag = "1")]
    Head(Head),
    #[prost(message, tag = "5")]
    Member(Member),
    #[prost(uint64, tag = "6")]
    Removed(u64),
    #[prost(message, tag = "7")]
    End(End),
}

#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    applied: u64,
    #[prost(uint64, tag = "3")]
    revision: u64,
    // These are header fields rather than separate records, because older versions skip unknown fields but
    // fail on unknown records.
    #[prost(fixed64, tag = "4")]
    group: u64,
    #[prost(message, repeated, tag = "5")]
    directories: Vec<Directory>,
}

#[derive(Clone, PartialEq, Message)]
struct End {
    // Fixed-length fields, because some bits of a varint have no meaning and could change unnoticed.
    #[prost(fixed64, tag = "1")]
    records: u64,
    #[prost(fixed32, tag = "2")]
    checksum: u32,
}

/// Why an image could not be read. No part of it is used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    /// An I/O error.
    #[error("cannot read the snapshot")]
    Read(#[source] io::Error),
    /// The image is incomplete.
    #[error("the snapshot is truncated after {records} records")]
    CutShort {
        /// Number of complete records.
        records: u64,
    },
    /// A record is too long.
    #[error("snapshot record {position} is {record_len} bytes, over the limit of {RECORD_LEN_MAX}")]
    RecordTooLong {
        /// Position of the record.
        position: u64,
        /// Length of the record in bytes.
        record_len: u32,
    },
    /// A record is malformed, or not allowed at its position.
    #[error("snapshot record {position} is invalid")]
    Record {
        /// Position of the record.
        position: u64,
    },
    /// The image has a newer format.
    #[error("the snapshot has format version {version}, but this program supports only {VERSION}")]
    Version {
        /// Format version of the image.
        version: u32,
    },
    /// The image's contents don't match its checksum.
    #[error("snapshot checksum mismatch")]
    Checksum,
    /// The input has trailing data after the image.
    #[error("unexpected data after the end of the snapshot")]
    Trailing,
    /// The image is intact, but the state machine can't represent its contents.
    #[error("this program can't read the state in the snapshot: {reason}")]
    State {
        /// What it can't read.
        reason: String,
    },
    /// The state machine's storage failed.
    #[error("cannot open the store: {reason}")]
    Store {
        /// The store's own error.
        reason: String,
    },
    /// The state machine's storage has lost entries that it had made durable.
    #[error("the store ends at entry {found}, although it had synced entry {synced}")]
    StoreBehind {
        /// Its last entry.
        found: u64,
        /// The last entry according to the image.
        synced: u64,
    },
}

/// The point in a state machine's history that an image shows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// Last applied index.
    pub applied: u64,
    /// The state machine's own version number, or 0 if it has none.
    pub revision: u64,
}

/// Encodes an image, record by record.
#[derive(Debug)]
pub struct Encoder {
    chunk: BytesMut,
    hasher: crc32fast::Hasher,
    records: u64,
}

impl Encoder {
    /// Begins an image with its header and its roster.
    #[must_use]
    pub fn new(Position { applied, revision }: Position, roster: &Roster) -> Self {
        let Claim { group, directories } = roster.known_identities();
        let head = Content::Head(Head { version: VERSION, applied, revision, group, directories });
        let members = roster.members().cloned().map(Content::Member);
        let removed = roster.removed_members().map(Content::Removed);

        let mut encoder = Self { chunk: BytesMut::new(), hasher: crc32fast::Hasher::new(), records: 0 };
        for content in std::iter::once(head).chain(members).chain(removed) {
            encoder.put(&Record { content: Some(content) });
        }
        encoder
    }

    /// Adds a record.
    pub fn put(&mut self, record: &impl Message) {
        let begin = self.chunk.len();
        let len = record.encoded_len();
        debug_assert!(len <= RECORD_LEN_MAX, "a record of {len} bytes could not be read back");
        self.chunk.put_u32_le(u32::try_from(len).unwrap_or(u32::MAX));
        self.chunk.reserve(len);
        record.encode_raw(&mut self.chunk);
        self.hasher.update(self.chunk.get(begin..).unwrap_or_default());
        self.records += 1;
    }

    /// Takes the bytes so far, once they fill a chunk.
    pub fn take_chunk(&mut self) -> Option<Bytes> {
        (self.chunk.len() >= CHUNK_LEN).then(|| std::mem::take(&mut self.chunk).freeze())
    }

    /// Adds the trailer, and returns the last chunk.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        let end = End { records: self.records, checksum: self.hasher.clone().finalize() };
        self.put(&Record { content: Some(Content::End(end)) });
        self.chunk.freeze()
    }
}

/// Checks the records of an image in order, and collects those that aren't the state machine's.
#[derive(Debug, Clone, Default)]
pub struct Decoder {
    hasher: crc32fast::Hasher,
    records: u64,
    is_over: bool,
    position: Position,
    roster: Roster,
}

impl Decoder {
    /// Returns the length of the next record, without its prefix.
    ///
    /// # Errors
    ///
    /// [`ImageError::RecordTooLong`].
    pub fn record_len(&self, prefix: [u8; PREFIX_LEN]) -> Result<usize, ImageError> {
        let record_len = u32::from_le_bytes(prefix);
        let short = usize::try_from(record_len).ok().filter(|len| *len <= RECORD_LEN_MAX);
        short.ok_or(ImageError::RecordTooLong { position: self.records, record_len })
    }

    /// Handles the next record. Returns whether it belongs to the state machine.
    ///
    /// # Errors
    ///
    /// [`ImageError`] if the record is malformed or misplaced, or is a trailer that doesn't match.
    pub fn handle_record(&mut self, prefix: [u8; PREFIX_LEN], record: &[u8]) -> Result<bool, ImageError> {
        let position = self.records;
        let checksum = self.hasher.clone().finalize();
        self.hasher.update(&prefix);
        self.hasher.update(record);
        self.records += 1;
        match Record::decode(record).map_err(|_| self.invalid())?.content {
            Some(Content::Head(head)) if position == 0 => self.take_head(head)?,
            _ if position == 0 => return Err(self.invalid()),
            Some(Content::Head(_)) => return Err(self.invalid()),
            Some(Content::Member(member)) => self.roster.restore_member(member),
            Some(Content::Removed(id)) => self.roster.restore_removed(id),
            Some(Content::End(end)) if end == (End { records: position, checksum }) => self.is_over = true,
            Some(Content::End(_)) => return Err(ImageError::Checksum),
            None => return Ok(true),
        }
        Ok(false)
    }

    fn take_head(&mut self, head: Head) -> Result<(), ImageError> {
        let Head { version, applied, revision, group, directories } = head;
        if version != VERSION {
            return Err(ImageError::Version { version });
        }
        self.position = Position { applied, revision };
        self.roster = Roster::with_identities(Claim { group, directories });
        Ok(())
    }

    /// The error for an invalid last record.
    #[must_use]
    pub const fn invalid(&self) -> ImageError {
        ImageError::Record { position: self.records.saturating_sub(1) }
    }

    /// The error for an image that ends here.
    #[must_use]
    pub const fn cut_short(&self) -> ImageError {
        ImageError::CutShort { records: self.records }
    }

    /// Whether the trailer has confirmed all records.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.is_over
    }

    /// The position in the header.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The members and identities so far.
    #[must_use]
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Reads the state machine's next record, or returns `None` at the end of the image. Nothing is verified
    /// before then.
    ///
    /// # Errors
    ///
    /// [`ImageError`] for the first problem found.
    pub fn read<R: Message + Default>(&mut self, input: &mut impl Read) -> Result<Option<R>, ImageError> {
        while !self.is_over {
            let mut prefix = [0; PREFIX_LEN];
            self.fill(input, &mut prefix)?;
            let mut record = vec![0; self.record_len(prefix)?];
            self.fill(input, &mut record)?;
            if self.handle_record(prefix, &record)? {
                return R::decode(&record[..]).map(Some).map_err(|_| self.invalid());
            }
        }
        Ok(None)
    }

    fn fill(&self, input: &mut impl Read, buffer: &mut [u8]) -> Result<(), ImageError> {
        input.read_exact(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.cut_short(),
            _ => ImageError::Read(error),
        })
    }
}

/// Reads only an image's roster, which comes first. The rest of the image is not checked.
pub(crate) fn read_roster(input: &mut impl Read) -> Result<Roster, ImageError> {
    let mut decoder = Decoder::default();
    decoder.read::<()>(input)?;
    Ok(decoder.roster)
}
