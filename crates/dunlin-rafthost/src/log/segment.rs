//! In-memory state for a segment file.

use super::frame::{FramePosition, SEGMENT_HEADER_LEN, seed};
use super::name::SegmentName;
use dunlin_rafthttp::raftpb::LogIndex;

/// A segment with at least one complete frame, or whose first frame is being read or written.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) name: SegmentName,
    /// Seed for the header checksums.
    seed: u32,
    /// Length of the complete frames, including the segment header.
    len: usize,
    /// Offset of the last frame. For the first frame it is 0, since the segment header was written with it.
    last_frame: usize,
    /// Number of frames, modulo 2^32 as in the frame headers.
    pub(super) frame_count: u32,
    /// Highest entry index in the segment, even if that entry was later replaced, or 0 if there are no
    /// entries.
    pub(super) last_index: LogIndex,
}

impl Segment {
    /// Creates a segment with no frames.
    pub(super) fn new(name: SegmentName) -> Self {
        Self { name, seed: seed(name), len: SEGMENT_HEADER_LEN, last_frame: 0, frame_count: 0, last_index: 0 }
    }

    /// Length of the complete frames in bytes, including the segment header.
    pub(super) fn len(&self) -> u64 {
        self.len as u64
    }

    /// Position of the next frame.
    pub(super) fn end(&self) -> FramePosition {
        FramePosition { seed: self.seed, offset: self.len, number: self.frame_count }
    }

    /// Bytes of the last frame; `file` is the content of the segment.
    pub(super) fn last_frame<'a>(&self, file: &'a [u8]) -> &'a [u8] {
        file.get(self.last_frame..self.len).unwrap_or_default()
    }

    /// Adds a frame that ends at `end`.
    pub(super) fn grow(&mut self, end: usize) {
        self.last_frame = if self.frame_count == 0 { 0 } else { self.len };
        self.len = end;
        self.frame_count = self.frame_count.wrapping_add(1);
    }
}
