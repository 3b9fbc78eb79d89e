//! Reads a log from disk. Returns the complete frames, truncates a torn frame at the end, and reports any
//! other corruption with its file and offset.
//!
//! Invariants: the disk isn't modified until the whole log has been read successfully; everything returned is
//! durable.

use std::collections::VecDeque;

use prost::Message as _;
use tracing::warn;

use super::disk::{Disk, is_full};
use super::error::{Damage, LogError, Step};
use super::frame::{self, FRAME_HEADER_LEN, FrameContent, FramePosition, SEGMENT_HEADER_LEN};
use super::name::{ENDING, SegmentName};
use super::payload::{Payload, Start};
use super::replay::Replay;
use super::segment::Segment;
use super::types::{Identity, Recovered};

/// The log as found on disk. Has no segments if there is no log or its first frame is incomplete.
pub(super) struct Found {
    pub(super) recovered: Recovered,
    pub(super) segments: VecDeque<Segment>,
}

/// Reads the log, and truncates an incomplete frame at its end.
pub(super) fn recover(disk: &mut impl Disk, identity: Identity) -> Result<Found, LogError> {
    let names = segment_names(disk)?;
    let mut reader =
        Reader { identity, replay: None, segments: VecDeque::new(), torn: None, last_frame: Vec::new() };
    for name in &names {
        let is_last = names.last() == Some(name);
        reader.read(*name, &read(disk, *name)?, is_last)?;
    }

    let Reader { replay, segments, torn, last_frame, .. } = reader;
    if let (Some(replay), Some(first)) = (&replay, segments.front()) {
        replay.check_whole().map_err(|what| LogError::damaged(first.name, 0, what))?;
    }

    let cut = torn.map(|torn| truncate_torn(disk, torn)).transpose()?.flatten();
    if let Some(last) = segments.back() {
        sync_last_frame(disk, last, &last_frame)?;
    }
    if let Some(last) = names.last() {
        let step = Step::SyncDirectory;
        let file = last.to_string();
        disk.sync_directory().map_err(|source| LogError::Disk { step, file, source })?;
    }

    let recovered = match replay {
        Some(Replay { hard_state, mark: snapshot, entries, .. }) => {
            Recovered { hard_state, snapshot, entries, cut }
        }
        None => Recovered { cut, ..Recovered::default() },
    };
    Ok(Found { recovered, segments })
}

/// Identity of the log on a disk; `None` if there is no log, or its first frame is incomplete.
pub(super) fn identity(disk: &impl Disk) -> Result<Option<Identity>, LogError> {
    let names = segment_names(disk)?;
    let Some(name) = names.first() else { return Ok(None) };
    let file = read(disk, *name)?;
    let mut segment = Segment::new(*name);
    let is_last = names.len() == 1;
    let start = match next_payload(&file, &mut segment, is_last)? {
        Next::Payload(payload, offset) => {
            payload.start.ok_or_else(|| LogError::damaged(*name, offset, Damage::NoStart))?
        }
        Next::End | Next::Torn => return explain_no_frame(*name, None).map(|()| None),
    };
    Ok(Some(start.identity()))
}

/// Returns the segment names as a sorted, contiguous sequence.
fn segment_names(disk: &impl Disk) -> Result<Vec<SegmentName>, LogError> {
    let files = disk.list().map_err(|source| LogError::Disk {
        step: Step::List,
        file: "the directory".to_owned(),
        source,
    })?;

    let mut names = Vec::new();
    for file in files.into_iter().filter(|file| file.ends_with(ENDING)) {
        match SegmentName::parse(&file) {
            Some(name) => names.push(name),
            None => return Err(LogError::Damaged { file, offset: 0, what: Damage::Name }),
        }
    }

    names.sort_unstable();
    for (name, next) in names.iter().zip(names.iter().skip(1)) {
        if name.sequence == next.sequence {
            return Err(LogError::damaged(*next, 0, Damage::DuplicateSegment));
        }
        let sequence = name.sequence.saturating_add(1);
        if sequence != next.sequence {
            return Err(LogError::damaged(*next, 0, Damage::MissingSegment { sequence }));
        }
    }
    Ok(names)
}

fn read(disk: &impl Disk, name: SegmentName) -> Result<Vec<u8>, LogError> {
    let file = name.to_string();
    disk.read(&file).map_err(|source| LogError::Disk { step: Step::Read, file, source })
}

/// The last segment, if it ends with an incomplete frame.
#[derive(Clone, Copy)]
struct Torn {
    name: SegmentName,
    /// Length of the complete frames; 0 if even the first one is incomplete.
    whole_len: u64,
    len: u64,
    /// Whether only preallocated zeros follow.
    is_empty: bool,
}

/// Truncates a torn final frame without syncing. Returns the number of bytes removed, unless they were all
/// zeros.
fn truncate_torn(disk: &mut impl Disk, torn: Torn) -> Result<Option<u64>, LogError> {
    let Torn { name, whole_len, len, is_empty } = torn;
    let file = name.to_string();
    let cut = (!is_empty).then_some(len - whole_len);
    if let Some(cut) = cut {
        warn!(file, offset = whole_len, cut, "the log ends with an incomplete write; truncating it");
    }
    let (step, done) = if whole_len > 0 {
        (Step::Truncate, disk.truncate(&file, whole_len))
    } else {
        (Step::Remove, disk.remove(&file))
    };
    done.map_err(|source| LogError::Disk { step, file, source })?;
    Ok(cut)
}

/// Makes the last frame durable. A process that was killed, or that stopped after a failed sync, may have
/// left a frame that is readable but not synced. The frame is rewritten because the OS may consider the data
/// clean after a failed sync. All previous frames were synced before this one was started.
fn sync_last_frame(disk: &mut impl Disk, segment: &Segment, last_frame: &[u8]) -> Result<(), LogError> {
    let file = segment.name.to_string();
    let failed = |step, source| LogError::Disk { step, file: file.clone(), source };
    let offset = segment.len() - last_frame.len() as u64;
    match disk.rewrite(&file, offset, last_frame) {
        Ok(()) => {}
        // Copy-on-write file systems need free space even to overwrite data.
        Err(source) if is_full(&source) => return Err(LogError::Full { file, source }),
        Err(source) => return Err(failed(Step::Rewrite, source)),
    }
    disk.sync(&file).map_err(|source| failed(Step::Sync, source))
}

/// Reads the segments one after another.
struct Reader {
    identity: Identity,
    replay: Option<Replay>,
    segments: VecDeque<Segment>,
    torn: Option<Torn>,
    /// Bytes of the last complete frame, with the segment header if it is the first one.
    last_frame: Vec<u8>,
}

impl Reader {
    fn read(&mut self, name: SegmentName, file: &[u8], is_last: bool) -> Result<(), LogError> {
        let mut segment = Segment::new(name);
        let is_torn = loop {
            match next_payload(file, &mut segment, is_last)? {
                Next::Payload(payload, offset) => {
                    let is_first = offset == SEGMENT_HEADER_LEN;
                    if is_first {
                        self.start(name, payload.start.as_ref(), offset)?;
                    }
                    let last_index = self.apply(*payload, is_first);
                    let last_index = last_index.map_err(|what| LogError::damaged(name, offset, what))?;
                    segment.last_index = segment.last_index.max(last_index);
                }
                Next::End => break false,
                Next::Torn => break true,
            }
        };

        let torn = |whole_len: usize| Torn {
            name,
            whole_len: whole_len as u64,
            len: file.len() as u64,
            is_empty: file.get(whole_len..).is_none_or(frame::is_zero),
        };
        if segment.frame_count == 0 {
            explain_no_frame(name, self.segments.back())?;
            self.torn = Some(torn(0));
            return Ok(());
        }

        if is_torn {
            self.torn = Some(torn(segment.end().offset));
        }
        self.last_frame = segment.last_frame(file).to_vec();
        self.segments.push_back(segment);
        Ok(())
    }

    /// Handles the state in the first frame of a segment.
    fn start(&mut self, name: SegmentName, start: Option<&Start>, offset: usize) -> Result<(), LogError> {
        let start = start.ok_or_else(|| LogError::damaged(name, offset, Damage::NoStart))?;
        let expected = self.identity;
        let found = start.identity();
        if found != expected {
            return Err(LogError::OtherIdentity { expected, found });
        }
        match &self.replay {
            Some(replay) if replay.agrees_with(start) => Ok(()),
            Some(_) => Err(LogError::damaged(name, offset, Damage::StartDiffers)),
            None => {
                let replay = Replay::new(start, name.first_index);
                self.replay = Some(replay.map_err(|what| LogError::damaged(name, offset, what))?);
                Ok(())
            }
        }
    }

    fn apply(&mut self, payload: Payload, is_first: bool) -> Result<u64, Damage> {
        if !is_first && payload.start.is_some() {
            return Err(Damage::StartInside);
        }
        let replay = self.replay.as_mut().ok_or(Damage::NoStart)?;
        replay.apply(payload)
    }
}

/// Checks that a crash can explain a final segment with no complete frame. The segment must have been
/// mid-creation, so the preceding segments must still exist.
fn explain_no_frame(name: SegmentName, before: Option<&Segment>) -> Result<(), LogError> {
    if name.sequence > 0 && before.is_none() {
        return Err(LogError::damaged(name, 0, Damage::NoFirstFrame));
    }
    Ok(())
}

/// The next part of a segment.
enum Next {
    /// Content and offset of a complete frame.
    Payload(Box<Payload>, usize),
    /// End of the segment, after at least one frame.
    End,
    /// An incomplete frame.
    Torn,
}

/// Reads a segment's next frame and advances past it. An incomplete frame is an error unless a crash explains
/// it.
fn next_payload(file: &[u8], segment: &mut Segment, is_last: bool) -> Result<Next, LogError> {
    let name = segment.name;
    let damaged = |offset, what| LogError::damaged(name, offset, what);
    let position = segment.end();
    let follower = |offset| FramePosition { offset, number: position.number.wrapping_add(1), ..position };
    if segment.frame_count == 0 {
        match frame::read_segment_header(file, name) {
            FrameContent::Frame { .. } => {}
            FrameContent::Torn { rest } => {
                return torn(file, name, 0, FramePosition { offset: rest, ..position }, is_last);
            }
            FrameContent::End => return torn(file, name, 0, position, is_last),
            FrameContent::Damaged(what) => return Err(damaged(0, what)),
        }
    }

    match frame::read_frame(file, position) {
        FrameContent::Frame { marked, end } => {
            let payload = frame::without_marks(marked, position.offset + FRAME_HEADER_LEN);
            let payload =
                Payload::decode(payload.as_slice()).map_err(|_| damaged(position.offset, Damage::Payload))?;
            segment.grow(end);
            Ok(Next::Payload(Box::new(payload), position.offset))
        }
        FrameContent::End if segment.frame_count > 0 => Ok(Next::End),
        FrameContent::End => torn(file, name, position.offset, position, is_last),
        FrameContent::Torn { rest } => torn(file, name, position.offset, follower(rest), is_last),
        FrameContent::Damaged(what) => Err(damaged(position.offset, what)),
    }
}

/// Accepts a torn frame only at the end of the last segment with no frame after it, since a frame is only
/// started once the previous one is synced.
fn torn(
    file: &[u8],
    name: SegmentName,
    offset: usize,
    follower: FramePosition,
    is_last: bool,
) -> Result<Next, LogError> {
    if !is_last {
        return Err(LogError::damaged(name, offset, Damage::TornInside));
    }
    if let Some((at, number)) = frame::find_header(file, follower) {
        let what = Damage::FrameFollows { number, offset: at as u64 };
        return Err(LogError::damaged(name, offset, what));
    }
    Ok(Next::Torn)
}
