//! The store's serialized form, used for snapshot databases and backups.
//!
//! An image is a sequence of records, each with a four-byte little-endian length prefix: a header, the
//! contents in a fixed order, and a trailer with a checksum of everything before it. Equal stores produce
//! identical images, so the checksum shows whether two members agree at an index. `image/check.rs` verifies
//! an image as it arrives.

mod check;

use std::io::{self, Read};

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

pub use self::check::{ImageCheck, ImageSummary};
use super::client::{Clients, Last, Remembered};
use super::command::{Answered, KeyValue};
use super::history::History;
use super::identity::{Claim, Directory, Identities};
use super::lease::LeaseStatus;
use super::members::Member;
use super::refusal::Refusal;
use super::{LeaseId, Revision, Store, StoreError};

/// Format version of images that this version reads and writes.
const VERSION: u32 = 1;

/// Maximum record size in bytes. Fits a key with its value and properties, or a cached response.
const RECORD_LEN_MAX: usize = 2 * 1024 * 1024;

/// Approximate size of an encoded chunk, in bytes.
const CHUNK_LEN: usize = 64 * 1024;

/// A record of an image.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "1, 2, 3, 4, 5, 6, 7")]
    content: Option<Content>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Content {
    #[prost(message, tag = "1")]
    Head(Head),
    #[prost(message, tag = "2")]
    Key(KeyValue),
    #[prost(message, tag = "3")]
    Lease(StoredLease),
    #[prost(message, tag = "4")]
    Client(StoredClient),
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
    revision: Revision,
    // These are header fields rather than separate records, because older versions skip unknown fields but
    // fail on unknown records.
    #[prost(fixed64, tag = "4")]
    group: u64,
    #[prost(message, repeated, tag = "5")]
    directories: Vec<Directory>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredLease {
    #[prost(uint64, tag = "1")]
    lease: u64,
    #[prost(uint64, tag = "2")]
    ttl_ms: u64,
    #[prost(uint64, tag = "3")]
    renewed_at: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StoredClient {
    #[prost(uint64, tag = "1")]
    client: u64,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(oneof = "StoredOutcome", tags = "4, 5, 6")]
    outcome: Option<StoredOutcome>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum StoredOutcome {
    #[prost(message, tag = "4")]
    Answered(Answered),
    #[prost(uint64, tag = "5")]
    Gone(u64),
    #[prost(message, tag = "6")]
    Refused(Refusal),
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
}

/// State of a store at an index. Creating it is cheap, and the store can change while the image is read.
#[derive(Debug)]
pub struct Image {
    store: Store,
}

impl Store {
    /// Returns an image of the current state.
    #[must_use]
    pub fn image(&self) -> Image {
        let store = Self {
            applied: self.applied,
            revision: self.revision,
            keys: self.keys.clone(),
            leases: self.leases.clone(),
            clients: self.clients.clone(),
            members: self.members.clone(),
            identities: self.identities.clone(),
            // Events are not part of the image, and would otherwise stay in memory until it is written.
            history: History::after(self.revision),
            len_max: self.len_max,
        };
        Image { store }
    }

    /// Reads a store from an image. The history is not part of it, so watches from earlier revisions have to
    /// start over.
    ///
    /// # Errors
    ///
    /// [`ImageError`] for the first problem found.
    pub fn from_image(input: &mut impl Read) -> Result<Self, ImageError> {
        Self::read_image(input, |_| true)
    }

    /// Checks an image without keeping its keys, which make up most of it. Returns its last applied index.
    pub(crate) fn check_image(input: &mut impl Read) -> Result<u64, ImageError> {
        let store = Self::read_image(input, |content| !matches!(content, Content::Key(_)))?;
        Ok(store.applied)
    }

    fn read_image(input: &mut impl Read, is_kept: impl Fn(&Content) -> bool) -> Result<Self, ImageError> {
        let mut reader = Reader { input, hasher: crc32fast::Hasher::new(), records: 0 };
        let mut store = Self::from_head(&mut reader)?;
        loop {
            let position = reader.records;
            let (content, checksum) = reader.next()?;
            if !is_kept(&content) {
                continue;
            }
            if let Content::End(end) = content {
                let is_whole = end.records == position && end.checksum == checksum;
                return if is_whole { Ok(store) } else { Err(ImageError::Checksum) };
            }
            store.restore(content).ok_or(ImageError::Record { position })?;
        }
    }

    /// Reads only the members and identities, which come first. The rest of the image is not checked.
    pub(crate) fn members_from_image(input: &mut impl Read) -> Result<Self, ImageError> {
        let mut reader = Reader { input, hasher: crc32fast::Hasher::new(), records: 0 };
        let mut store = Self::from_head(&mut reader)?;
        loop {
            match reader.next()?.0 {
                Content::Member(member) => store.members.restore(member),
                Content::Removed(id) => store.members.restore_removed(id.into()),
                _ => return Ok(store),
            }
        }
    }

    /// Creates an empty store at the positions given in the header.
    fn from_head(reader: &mut Reader<'_, impl Read>) -> Result<Self, ImageError> {
        let (first, _) = reader.next()?;
        let Content::Head(head) = first else { return Err(ImageError::Record { position: 0 }) };
        if head.version != VERSION {
            return Err(ImageError::Version { version: head.version });
        }
        Ok(Self {
            applied: head.applied,
            revision: head.revision,
            history: History::after(head.revision),
            identities: Identities::restore(head.group, head.directories),
            ..Self::new()
        })
    }

    fn restore(&mut self, content: Content) -> Option<()> {
        match content {
            Content::Key(entry) => {
                self.leases.attach(LeaseId(entry.lease), &entry.key);
                self.keys.restore(entry);
            }
            Content::Lease(StoredLease { lease, ttl_ms, renewed_at }) => {
                self.leases.restore(LeaseStatus { lease, ttl_ms, renewed_at });
            }
            Content::Client(stored) => restore_client(&mut self.clients, stored)?,
            Content::Member(member) => self.members.restore(member),
            Content::Removed(id) => self.members.restore_removed(id.into()),
            Content::Head(_) | Content::End(_) => return None,
        }
        Some(())
    }

    /// All records except the header and trailer. Leases precede their keys.
    fn contents(&self) -> impl Iterator<Item = Content> + '_ {
        let members = self.members.iter().cloned().map(Content::Member);
        let removed = self.members.removed().map(|id| Content::Removed(id.0));
        let lease = |LeaseStatus { lease, ttl_ms, renewed_at }| {
            Content::Lease(StoredLease { lease, ttl_ms, renewed_at })
        };
        let clients = self.clients.iter().map(|(client, last)| Content::Client(store_client(client, last)));
        let keys = self.keys.iter().map(Content::Key);
        members.chain(removed).chain(self.leases.iter().map(lease)).chain(clients).chain(keys)
    }
}

impl Image {
    /// Last applied index in the image.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.store.applied
    }

    /// Approximate length of the encoded image in bytes.
    pub(crate) fn bytes_len(&self) -> u64 {
        let len = |content| Record { content: Some(content) }.encoded_len() as u64 + 4;
        self.store.contents().map(len).sum()
    }

    /// Encodes the image in chunks.
    pub fn chunks(&self) -> impl Iterator<Item = Bytes> + '_ {
        let Store { applied, revision, .. } = self.store;
        let Claim { group, directories } = self.store.known_identities();
        let head = Content::Head(Head { version: VERSION, applied, revision, group, directories });
        let mut contents = std::iter::once(head).chain(self.store.contents()).fuse();
        let mut hasher = crc32fast::Hasher::new();
        let mut records = 0;
        let mut is_over = false;
        std::iter::from_fn(move || {
            let mut chunk = BytesMut::new();
            while chunk.len() < CHUNK_LEN && !is_over {
                let content = contents.next().unwrap_or_else(|| {
                    is_over = true;
                    Content::End(End { records, checksum: hasher.clone().finalize() })
                });
                let begin = chunk.len();
                put(content, &mut chunk);
                hasher.update(chunk.get(begin..).unwrap_or_default());
                records += 1;
            }
            (!chunk.is_empty()).then(|| chunk.freeze())
        })
    }

    /// Checksum of the encoded image. Equal stores have the same one.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        self.chunks().for_each(|chunk| hasher.update(&chunk));
        hasher.finalize()
    }
}

fn put(content: Content, out: &mut BytesMut) {
    let record = Record { content: Some(content) };
    let len = record.encoded_len();
    // A record's fields are limited to far less than `u32::MAX` bytes.
    out.put_u32_le(u32::try_from(len).unwrap_or(u32::MAX));
    out.reserve(len);
    record.encode_raw(out);
}

struct Reader<'a, R> {
    input: &'a mut R,
    hasher: crc32fast::Hasher,
    records: u64,
}

impl<R: Read> Reader<'_, R> {
    /// Reads the next record. Also returns the checksum of all records before it.
    fn next(&mut self) -> Result<(Content, u32), ImageError> {
        let checksum = self.hasher.clone().finalize();
        let mut len = [0; 4];
        self.fill(&mut len)?;
        let record_len = u32::from_le_bytes(len);
        let position = self.records;
        let short = usize::try_from(record_len).ok().filter(|len| *len <= RECORD_LEN_MAX);
        let mut record = vec![0; short.ok_or(ImageError::RecordTooLong { position, record_len })?];
        self.fill(&mut record)?;
        self.records += 1;
        let record = Record::decode(&record[..]).map_err(|_| ImageError::Record { position })?;
        Ok((record.content.ok_or(ImageError::Record { position })?, checksum))
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), ImageError> {
        self.input.read_exact(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => ImageError::CutShort { records: self.records },
            _ => ImageError::Read(error),
        })?;
        self.hasher.update(buffer);
        Ok(())
    }
}

fn store_client(client: u64, last: &Last) -> StoredClient {
    let outcome = match &last.outcome {
        Remembered::Answered(answered) => StoredOutcome::Answered(answered.clone()),
        Remembered::Gone { revision } => StoredOutcome::Gone(*revision),
        Remembered::Refused(error) => StoredOutcome::Refused(Refusal::of(error)),
    };
    StoredClient { client, sequence: last.sequence, index: last.index, outcome: Some(outcome) }
}

fn restore_client(clients: &mut Clients, stored: StoredClient) -> Option<()> {
    let StoredClient { client, sequence, index, outcome } = stored;
    let outcome = match outcome? {
        StoredOutcome::Answered(answered) => Remembered::Answered(answered),
        StoredOutcome::Gone(revision) => Remembered::Gone { revision },
        StoredOutcome::Refused(error) => Remembered::Refused(StoreError::try_from(error).ok()?),
    };
    clients.insert(client, Last { sequence, index, outcome });
    Some(())
}
