//! The state machine of a run: the registry's store, or a program's own on `dunlin-replicated`.
//!
//! Clients and checkers speak in the registry's commands and outcomes. `machine/library.rs` translates them.

use std::path::Path;

use bytes::Bytes;
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::machine::{Image as _, Machine as _};
use dunlin_rafthost::roster::Roster;
use dunlin_rafthttp::raftpb::Entry;
use dunlin_registry::store::{Command, ImageError, KeyRange, KeyValue, LeaseStatus, Store};
use dunlin_registry::{AppliedEntry, apply_entry};
use dunlin_replicated::internals::Replicated;
use prost::Message as _;

mod library;

use library::Cells;

/// Which state machine a run has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The registry's store.
    Registry,
    /// A program's own, on `dunlin-replicated`. It has no leases, locks or watches.
    Library,
}

impl Subject {
    /// Every fifth seed runs the library.
    #[must_use]
    pub const fn of_seed(seed: u64) -> Self {
        if seed % 5 == 4 { Self::Library } else { Self::Registry }
    }
}

/// The state of a member.
#[derive(Debug, Clone)]
pub(crate) enum Machine {
    Registry(Store),
    Library(Replicated<Cells>),
}

/// A snapshot that isn't on the disk yet.
#[derive(Debug)]
pub(crate) struct Image {
    pub(crate) applied: u64,
    pub(crate) database: Bytes,
}

impl Machine {
    pub(crate) fn new(subject: Subject) -> Self {
        match subject {
            Subject::Registry => Self::Registry(Store::new()),
            Subject::Library => Self::Library(Replicated::default()),
        }
    }

    pub(crate) fn from_image(subject: Subject, mut database: &[u8]) -> Result<Self, ImageError> {
        match subject {
            Subject::Registry => Store::from_image(&mut database).map(Self::Registry),
            Subject::Library => Replicated::open(Path::new(""), Some(&mut database)).map(Self::Library),
        }
    }

    pub(crate) fn image(&self) -> Image {
        let mut database = Vec::new();
        let written = match self {
            Self::Registry(store) => store.image().write(&mut database),
            Self::Library(replicated) => {
                replicated.clone().image().expect("a clone isn't busy").write(&mut database)
            }
        };
        written.expect("both states can be encoded");
        Image { applied: self.applied(), database: database.into() }
    }

    /// Equal machines have the same one.
    pub(crate) fn checksum(&self) -> u32 {
        crc32fast::hash(&self.image().database)
    }

    /// The store, if this is the registry.
    pub(crate) const fn registry(&self) -> Option<&Store> {
        match self {
            Self::Registry(store) => Some(store),
            Self::Library(_) => None,
        }
    }

    pub(crate) fn leases(&self) -> impl Iterator<Item = LeaseStatus> {
        self.registry().into_iter().flat_map(Store::leases)
    }

    pub(crate) fn roster(&self) -> &Roster {
        match self {
            Self::Registry(store) => store.as_ref(),
            Self::Library(replicated) => replicated.as_ref(),
        }
    }

    pub(crate) fn applied(&self) -> u64 {
        match self {
            Self::Registry(store) => store.applied(),
            Self::Library(replicated) => replicated.applied(),
        }
    }

    /// Number of commands that have changed a key.
    pub(crate) const fn revision(&self) -> u64 {
        match self {
            Self::Registry(store) => store.revision(),
            Self::Library(replicated) => replicated.state().revision,
        }
    }

    pub(crate) fn range(&self, range: &KeyRange) -> Vec<KeyValue> {
        match self {
            Self::Registry(store) => store.range(range, 0).entries,
            Self::Library(replicated) => replicated.state().get(&range.start).into_iter().collect(),
        }
    }

    pub(crate) const fn limit_clients(&mut self, limit: usize) {
        match self {
            Self::Registry(store) => store.limit_clients(limit),
            Self::Library(replicated) => replicated.limit_clients(limit),
        }
    }

    /// Returns the data of a command's entry.
    pub(crate) fn encode(&self, command: &Command) -> Bytes {
        match self {
            Self::Registry(_) => command.encode_to_vec().into(),
            Self::Library(_) => library::encode(command),
        }
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<AppliedEntry, ApplyError> {
        match self {
            Self::Registry(store) => apply_entry(store, entry),
            Self::Library(replicated) => library::apply(replicated, entry),
        }
    }
}
