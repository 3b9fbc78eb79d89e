//! The store's serialized form, used for snapshot databases and backups.
//!
//! [`dunlin_rafthost::image`] defines the framing. The store's records follow in a fixed order, so equal stores
//! produce identical images, and the checksum shows whether two members agree at an index. `image/check.rs`
//! verifies an image as it arrives.

mod check;

use std::io::Read;

use bytes::Bytes;
pub use dunlin_rafthost::image::ImageError;
use dunlin_rafthost::image::{Decoder, Encoder, PREFIX_LEN, Position};
use prost::Message;

pub use self::check::{ImageCheck, ImageSummary};
use super::client::{Clients, Last, Remembered};
use super::command::{Answered, KeyValue};
use super::history::History;
use super::lease::LeaseStatus;
use super::rejection::Refusal;
use super::{LeaseId, Store, StoreError};

/// One of the store's records in an image.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "2, 3, 4")]
    content: Option<Content>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Content {
    #[prost(message, tag = "2")]
    Key(KeyValue),
    #[prost(message, tag = "3")]
    Lease(StoredLease),
    #[prost(message, tag = "4")]
    Client(StoredClient),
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
            roster: self.roster.clone(),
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
        Self::read_parts(input, |_| true)
    }

    /// Checks an image without keeping its keys, which make up most of it. Returns its last applied index.
    pub(crate) fn check_image(input: &mut impl Read) -> Result<u64, ImageError> {
        let store = Self::read_parts(input, |content| !matches!(content, Content::Key(_)))?;
        Ok(store.applied)
    }

    fn read_parts(input: &mut impl Read, is_kept: impl Fn(&Content) -> bool) -> Result<Self, ImageError> {
        let mut decoder = Decoder::default();
        let mut store = Self::new();
        while let Some(Record { content }) = decoder.read(input)? {
            let content = content.ok_or_else(|| decoder.invalid())?;
            if is_kept(&content) {
                store.restore(content).ok_or_else(|| decoder.invalid())?;
            }
        }
        let Position { applied, revision } = decoder.position();
        Ok(Self {
            applied,
            revision,
            history: History::after(revision),
            roster: decoder.roster().clone(),
            ..store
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
        }
        Some(())
    }

    /// The store's own records. Leases precede their keys.
    fn contents(&self) -> impl Iterator<Item = Content> + '_ {
        let lease = |LeaseStatus { lease, ttl_ms, renewed_at }| {
            Content::Lease(StoredLease { lease, ttl_ms, renewed_at })
        };
        let clients = self.clients.iter().map(|(client, last)| Content::Client(store_client(client, last)));
        let keys = self.keys.iter().map(Content::Key);
        self.leases.iter().map(lease).chain(clients).chain(keys)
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
        let len = |content| Record { content: Some(content) }.encoded_len() as u64 + PREFIX_LEN as u64;
        self.store.contents().map(len).sum()
    }

    /// Encodes the image in chunks.
    pub fn chunks(&self) -> impl Iterator<Item = Bytes> + '_ {
        let Store { applied, revision, .. } = self.store;
        let mut encoder = Some(Encoder::new(Position { applied, revision }, &self.store.roster));
        let mut contents = self.store.contents();
        std::iter::from_fn(move || {
            let open = encoder.as_mut()?;
            for content in &mut contents {
                open.put(&Record { content: Some(content) });
                if let Some(chunk) = open.take_chunk() {
                    return Some(chunk);
                }
            }
            encoder.take().map(Encoder::finish)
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

fn store_client(client: u64, last: &Last) -> StoredClient {
    let outcome = match &last.outcome {
        Remembered::Succeeded(executed) => StoredOutcome::Answered(executed.clone()),
        Remembered::Gone { revision } => StoredOutcome::Gone(*revision),
        Remembered::Rejected(error) => StoredOutcome::Refused(Refusal::of(error)),
    };
    StoredClient { client, sequence: last.sequence, index: last.index, outcome: Some(outcome) }
}

fn restore_client(clients: &mut Clients, stored: StoredClient) -> Option<()> {
    let StoredClient { client, sequence, index, outcome } = stored;
    let outcome = match outcome? {
        StoredOutcome::Answered(executed) => Remembered::Succeeded(executed),
        StoredOutcome::Gone(revision) => Remembered::Gone { revision },
        StoredOutcome::Refused(error) => Remembered::Rejected(StoreError::try_from(error).ok()?),
    };
    clients.insert(client, Last { sequence, index, outcome });
    Some(())
}
