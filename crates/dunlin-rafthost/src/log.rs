//! A Raft member's on-disk log: entries, hard state and snapshot marks.
//!
//! Calls block. Each batch is written with one sync and is durable when the call returns. The only Raft rule
//! the log knows is which entries a new entry or snapshot mark replaces. See `docs/design/003-log-on-disk.md`
//! for the rationale and byte layout.
//!
//! - `log/types.rs`: identity, configuration, batches and recovered state. `log/error.rs`: errors and kinds
//!   of corruption.
//! - `log/recover.rs`: reads a log and repairs its tail after a crash. `log/replay.rs`: rebuilds the state
//!   from frames.
//! - `log/state.rs`: the in-memory state used to validate batches. `log/segment.rs`, `log/name.rs`: the
//!   files.
//! - `log/frame.rs`: checksummed framing. `log/payload.rs`: frame contents.
//! - `log/disk.rs`: the file operations, on a file system or in memory.
//!
//! Invariants: once [`Log::append`] acknowledges data, every later [`Log::open`] returns either that data or
//! an error naming the corrupt file; batches are recovered atomically; a failed sync is never retried.

mod disk;
mod error;
mod frame;
mod name;
mod payload;
mod recover;
mod replay;
mod segment;
mod state;
#[cfg(test)]
mod tests;
mod types;

use std::collections::VecDeque;
use std::io;

pub use disk::{DirectoryError, Disk, Fate, FsDisk, MemDisk, Unsynced, create_dir_durably};
pub use error::{BatchError, Damage, LogError, Step};
pub use types::{Batch, Identity, LogConfig, Recovered};

use dunlin_rafthttp::raftpb::{LogIndex, Term};
use frame::{encode_frame, encode_segment_header};
use name::SegmentName;
use payload::{Start, encode};
use recover::{Found, recover};
use segment::Segment;
use state::{Effect, LogState};

/// Maximum size of an encoded batch, in bytes. Bounds the memory needed to read a segment.
pub const BATCH_LEN_MAX: usize = 256 << 20;

/// Buffer capacity retained between batches, in bytes, so one large batch doesn't pin its memory permanently.
const KEPT_LEN_MAX: usize = 1 << 20;

/// The log of one member.
///
/// ```
/// use dunlin_rafthttp::raftpb::{Entry, HardState};
/// use dunlin_rafthost::log::{Batch, Identity, Log, LogConfig, MemDisk};
///
/// let (disk, identity) = (MemDisk::default(), Identity { cluster_id: 1, member_id: 2 });
/// let (mut log, recovered) = Log::open(disk.clone(), identity, LogConfig::default())?;
/// assert!(recovered.entries.is_empty());
/// let entries = [Entry { index: 1, term: 1, ..Entry::default() }];
/// let hard_state = Some(HardState { term: 1, vote: 2, commit: 0 });
/// log.append(Batch { entries: &entries, hard_state, ..Batch::default() })?;
/// drop(log);
///
/// let (_, recovered) = Log::open(disk, identity, LogConfig::default())?;
/// assert_eq!(recovered.entries, entries);
/// # Ok::<(), dunlin_rafthost::log::LogError>(())
/// ```
#[derive(Debug)]
pub struct Log<D> {
    disk: D,
    identity: Identity,
    config: LogConfig,
    state: LogState,
    /// Segments in order, never empty. Frames are appended to the last one.
    segments: VecDeque<Segment>,
    is_poisoned: bool,
    payload: Vec<u8>,
    frame: Vec<u8>,
}

impl<D: Disk> Log<D> {
    /// Opens the log, creating it if the disk is empty, and returns its contents. A torn write left at the
    /// end by a crash is truncated.
    ///
    /// # Errors
    ///
    /// [`LogError::OtherIdentity`] if the log belongs to another member; [`LogError::Damaged`] if it is
    /// corrupt; [`LogError::Full`] if there is no space to create the log or rewrite its last frame;
    /// [`LogError::Disk`] if the disk fails.
    pub fn open(mut disk: D, identity: Identity, config: LogConfig) -> Result<(Self, Recovered), LogError> {
        let Found { recovered, segments } = recover(&mut disk, identity)?;
        let state = LogState::from_recovered(&recovered);
        let payload = Vec::new();
        let frame = Vec::new();
        let mut log = Self { disk, identity, config, state, segments, is_poisoned: false, payload, frame };
        if log.segments.is_empty() {
            log.cut(Batch::default(), Effect { drops_all: false, first_index: 1 })?;
        }
        Ok((log, recovered))
    }

    /// Reads the log's identity. Returns `None` if there is no log or a crash interrupted its creation.
    ///
    /// # Errors
    ///
    /// [`LogError::Damaged`] if the first frame is corrupt; [`LogError::Disk`] if the disk fails.
    pub fn identity(disk: &D) -> Result<Option<Identity>, LogError> {
        recover::identity(disk)
    }

    /// Writes a batch, which is durable when this returns. An empty batch is not written.
    ///
    /// # Errors
    ///
    /// [`LogError::Full`] if the disk is full, in which case the call can be retried. [`LogError::Batch`] if
    /// the batch is inconsistent with the log. Both leave the log unchanged. [`LogError::Disk`] if the disk
    /// fails, after which every call returns [`LogError::Poisoned`] and the member must stop.
    pub fn append(&mut self, batch: Batch<'_>) -> Result<(), LogError> {
        self.check_poisoned()?;
        if batch.is_empty() {
            return Ok(());
        }
        let effect = self.state.check(&batch).map_err(LogError::Batch)?;
        let is_cut = self.segments.back().is_none_or(|tail| tail.len() >= self.config.segment_len);
        if is_cut {
            self.cut(batch, effect)?;
        } else {
            self.extend(batch, effect)?;
        }
        self.state.apply(&batch, effect);
        self.payload.shrink_to(KEPT_LEN_MAX);
        self.frame.shrink_to(KEPT_LEN_MAX);
        Ok(())
    }

    /// Removes the oldest segments whose entries are all at or below `index` and covered by the current
    /// snapshot mark. Returns how many were removed.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`] if the disk fails, after which every call returns [`LogError::Poisoned`] and the
    /// member must stop.
    pub fn compact(&mut self, index: LogIndex) -> Result<usize, LogError> {
        let mut removed_count = 0;
        while self.remove_oldest(index)? {
            removed_count += 1;
        }
        Ok(removed_count)
    }

    /// Does one step of [`compact`](Self::compact), and returns whether it has removed a segment.
    pub(crate) fn remove_oldest(&mut self, index: LogIndex) -> Result<bool, LogError> {
        self.check_poisoned()?;
        let covered = index.min(self.state.mark.index);
        let oldest = self.segments.front().filter(|_| self.segments.len() > 1);
        let Some(segment) = oldest.filter(|segment| segment.last_index <= covered) else { return Ok(false) };

        // Sync each removal before the next, so a crash never leaves a gap.
        let file = segment.name.to_string();
        self.removed(&file)?;
        self.segments.pop_front();
        Ok(true)
    }

    /// Whether the entry at `index` has this term. Terms are known for the snapshot mark and the entries
    /// after it.
    #[must_use]
    pub fn has_entry(&self, index: LogIndex, term: Term) -> bool {
        self.state.term(index) == Some(term)
    }

    /// Total length of the segments in bytes.
    #[must_use]
    pub(crate) fn len_bytes(&self) -> u64 {
        self.segments.iter().map(Segment::len).sum()
    }

    /// Number of segments.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Index of the last entry, or of the snapshot mark if no entry follows it.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.state.last_index
    }

    /// Appends a frame to the last segment.
    fn extend(&mut self, batch: Batch<'_>, effect: Effect) -> Result<(), LogError> {
        self.encode_payload(&batch, effect, None)?;
        let Some(tail) = self.segments.back_mut() else { return Err(LogError::Poisoned) };
        let place = tail.end();
        self.frame.clear();
        encode_frame(&self.payload, place, &mut self.frame);
        let file = tail.name.to_string();
        if let Err(source) = self.disk.append(&file, &self.frame) {
            return Err(self.undo_append(file, place.offset as u64, source));
        }
        if let Err(source) = self.disk.sync(&file) {
            return Err(self.poison(Step::Sync, &file, source));
        }
        tail.grow(place.offset + self.frame.len());
        tail.last_index = tail.last_index.max(last_index(&batch));
        Ok(())
    }

    /// Creates a segment and writes its first frame. The segment is valid once its contents and then its name
    /// have been synced.
    fn cut(&mut self, batch: Batch<'_>, effect: Effect) -> Result<(), LogError> {
        let start = Start {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            hard_state: self.state.hard_state,
            snapshot: self.state.mark.clone(),
        };
        self.encode_payload(&batch, effect, Some(&start))?;

        let sequence = self.segments.back().map_or(0, |tail| tail.name.sequence.saturating_add(1));
        let mut segment = Segment::new(SegmentName { sequence, first_index: effect.first_index });
        self.frame.clear();
        encode_segment_header(segment.name, &mut self.frame);
        encode_frame(&self.payload, segment.end(), &mut self.frame);

        self.create_durably(segment.name.to_string())?;

        segment.grow(self.frame.len());
        segment.last_index = last_index(&batch);
        self.segments.push_back(segment);
        Ok(())
    }

    /// Creates a file with the encoded frame, and syncs both it and its name.
    fn create_durably(&mut self, file: String) -> Result<(), LogError> {
        match self.disk.create(&file) {
            Ok(()) => {}
            Err(source) if disk::is_full(&source) => return Err(LogError::Full { file, source }),
            Err(source) => return Err(self.poison(Step::Create, &file, source)),
        }
        if let Err(source) = self.disk.append(&file, &self.frame) {
            return Err(self.undo_create(file, source));
        }

        if let Err(source) = self.disk.sync(&file) {
            return Err(self.poison(Step::Sync, &file, source));
        }
        if let Err(source) = self.disk.sync_directory() {
            return Err(self.poison(Step::SyncDirectory, &file, source));
        }
        Ok(())
    }

    fn encode_payload(
        &mut self,
        batch: &Batch<'_>,
        effect: Effect,
        start: Option<&Start>,
    ) -> Result<(), LogError> {
        self.payload.clear();
        encode(batch, effect.drops_all, start, &mut self.payload);
        let len = self.payload.len();
        let len_max = BATCH_LEN_MAX;
        if len > len_max {
            self.payload = Vec::new();
            return Err(LogError::Batch(BatchError::TooLong { len, len_max }));
        }
        Ok(())
    }

    /// Handles a failed append. On a full disk, the incomplete frame is truncated.
    fn undo_append(&mut self, file: String, len: u64, source: io::Error) -> LogError {
        if !disk::is_full(&source) {
            return self.poison(Step::Append, &file, source);
        }
        if let Err(source) = self.disk.truncate(&file, len) {
            return self.poison(Step::Truncate, &file, source);
        }
        // Otherwise the next frame could be mixed with remnants of this one.
        if let Err(source) = self.disk.sync(&file) {
            return self.poison(Step::Sync, &file, source);
        }
        LogError::Full { file, source }
    }

    /// Handles a failed append to a new segment. On a full disk, the segment is removed.
    fn undo_create(&mut self, file: String, source: io::Error) -> LogError {
        if !disk::is_full(&source) {
            return self.poison(Step::Append, &file, source);
        }
        match self.removed(&file) {
            Ok(()) => LogError::Full { file, source },
            Err(error) => error,
        }
    }

    fn removed(&mut self, file: &str) -> Result<(), LogError> {
        if let Err(source) = self.disk.remove(file) {
            return Err(self.poison(Step::Remove, file, source));
        }
        if let Err(source) = self.disk.sync_directory() {
            return Err(self.poison(Step::SyncDirectory, file, source));
        }
        Ok(())
    }

    fn check_poisoned(&self) -> Result<(), LogError> {
        if self.is_poisoned { Err(LogError::Poisoned) } else { Ok(()) }
    }

    fn poison(&mut self, step: Step, file: &str, source: io::Error) -> LogError {
        self.is_poisoned = true;
        LogError::Disk { step, file: file.to_owned(), source }
    }
}

fn last_index(batch: &Batch<'_>) -> u64 {
    batch.entries.last().map_or(0, |entry| entry.index)
}
