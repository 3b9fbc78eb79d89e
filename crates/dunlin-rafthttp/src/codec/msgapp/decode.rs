//! [`MsgAppDecoder`]: decodes appends and link heartbeats.

use super::{APPEND, LINK_HEARTBEAT, MESSAGE, MsgAppError, Place, StreamEnds};
use crate::codec::StreamEvent;
use crate::codec::gather::Gather;
use crate::limits::RaftLimits;
use crate::raftpb::{self, Entry, Message};

/// An incremental decoder for the msgapp stream. Each connection needs its own, since the log position is per
/// connection. See section "The msgapp stream".
///
/// ```
/// use dunlin_rafthttp::{MsgAppDecoder, RaftLimits, StreamEnds, StreamEvent};
///
/// let mut decoder = MsgAppDecoder::new(StreamEnds { from: 1, to: 2 }, RaftLimits::DEFAULT);
/// let mut input: &[u8] = &[0, 9];
/// assert_eq!(decoder.decode(&mut input), Ok(Some(StreamEvent::LinkHeartbeat)));
/// assert!(decoder.decode(&mut input).is_err()); // No item begins with 9.
/// ```
#[derive(Debug)]
pub struct MsgAppDecoder {
    ends: StreamEnds,
    limits: RaftLimits,
    pub(super) place: Place,
    gather: Gather,
    step: MsgAppStep,
    batch: Batch,
}

/// The part that the decoder expects next.
#[derive(Debug, Clone, Copy)]
enum MsgAppStep {
    FirstByte,
    EntryCount,
    EntryLen,
    Entry { entry_len: usize },
    Commit,
    MessageLen,
    Message { message_len: usize },
}

/// The entries received so far of a short-form append.
#[derive(Debug, Default)]
struct Batch {
    /// Number of entries that are still missing.
    missing: usize,
    /// Total length in bytes of the entries received or declared so far.
    entries_len: usize,
    entries: Vec<Entry>,
    /// Position after all entries.
    place_after: Place,
}

impl Batch {
    const fn next_step(&self) -> MsgAppStep {
        if self.missing == 0 { MsgAppStep::Commit } else { MsgAppStep::EntryLen }
    }
}

impl MsgAppDecoder {
    /// Creates a decoder for a new stream.
    #[must_use]
    pub fn new(ends: StreamEnds, limits: RaftLimits) -> Self {
        Self {
            ends,
            limits,
            place: Place::default(),
            gather: Gather::default(),
            step: MsgAppStep::FirstByte,
            batch: Batch::default(),
        }
    }

    /// Decodes the next append or link heartbeat and advances `input` past it. Returns `None` if it consumed
    /// all of `input` and needs more. Full messages are returned regardless of their type.
    ///
    /// # Errors
    ///
    /// Returns [`MsgAppError`] if the peer violated the protocol or a limit. The rest of the stream can't be
    /// parsed, so discard the decoder and close the connection.
    pub fn decode(&mut self, input: &mut &[u8]) -> Result<Option<StreamEvent>, MsgAppError> {
        loop {
            self.step = match self.step {
                MsgAppStep::FirstByte => {
                    let Some((&first_byte, rest)) = input.split_first() else { return Ok(None) };
                    *input = rest;
                    match first_byte {
                        LINK_HEARTBEAT => return Ok(Some(StreamEvent::LinkHeartbeat)),
                        APPEND => MsgAppStep::EntryCount,
                        MESSAGE => MsgAppStep::MessageLen,
                        _ => return Err(MsgAppError::UnknownItem { first_byte }),
                    }
                }
                MsgAppStep::EntryCount => {
                    let Some(entries) = self.gather.take_u64(input) else { return Ok(None) };
                    self.begin_batch(entries)?
                }
                MsgAppStep::EntryLen => {
                    let Some(entry_len) = self.gather.take_u64(input) else { return Ok(None) };
                    self.begin_entry(entry_len)?
                }
                MsgAppStep::Entry { entry_len } => {
                    let Some(bytes) = self.gather.take(input, entry_len) else { return Ok(None) };
                    self.end_entry(&bytes)?
                }
                MsgAppStep::Commit => {
                    let Some(commit) = self.gather.take_u64(input) else { return Ok(None) };
                    return Ok(Some(self.end_batch(commit)));
                }
                MsgAppStep::MessageLen => {
                    let Some(message_len) = self.gather.take_u64(input) else { return Ok(None) };
                    self.begin_message(message_len)?
                }
                MsgAppStep::Message { message_len } => {
                    let Some(bytes) = self.gather.take(input, message_len) else { return Ok(None) };
                    return self.end_message(&bytes).map(Some);
                }
            }
        }
    }

    /// Returns how many bytes of a partial number, entry or message are buffered. This is 0 between items,
    /// and excludes complete entries waiting for the rest of their append.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.gather.len()
    }

    /// Returns whether the stream is at an item boundary, where it can end without losing data.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        matches!(self.step, MsgAppStep::FirstByte)
    }

    fn begin_batch(&mut self, entries: u64) -> Result<MsgAppStep, MsgAppError> {
        let entries_max = self.limits.entries_max;
        let missing = match usize::try_from(entries) {
            Ok(count) if count <= entries_max => count,
            _ => return Err(MsgAppError::TooManyEntries { entries, entries_max }),
        };
        let index = self.place.index;
        let place_after = self.place.plus(entries).ok_or(MsgAppError::IndexOverflow { index, entries })?;
        // Grow the list as entries arrive, so that each one costs the sender at least eight bytes.
        self.batch = Batch { missing, entries_len: 0, entries: Vec::new(), place_after };
        Ok(self.batch.next_step())
    }

    fn begin_entry(&mut self, entry_len: u64) -> Result<MsgAppStep, MsgAppError> {
        let entries_len_max = self.limits.message_len_max;
        let entries_len = entry_len.saturating_add(self.batch.entries_len as u64);
        let total_len = match usize::try_from(entries_len) {
            Ok(len) if len <= entries_len_max => len,
            _ => return Err(MsgAppError::EntriesTooLong { entries_len, entries_len_max }),
        };

        let entry_len = total_len - self.batch.entries_len;
        self.batch.entries_len = total_len;
        Ok(MsgAppStep::Entry { entry_len })
    }

    fn end_entry(&mut self, bytes: &[u8]) -> Result<MsgAppStep, MsgAppError> {
        let position = self.batch.entries.len();
        let entry =
            raftpb::decode(bytes, &self.limits).map_err(|source| MsgAppError::Entry { position, source })?;
        self.batch.entries.push(entry);
        self.batch.missing -= 1;
        Ok(self.batch.next_step())
    }

    fn end_batch(&mut self, commit: u64) -> StreamEvent {
        let batch = std::mem::take(&mut self.batch);
        let message = Message { entries: batch.entries, ..self.place.message(self.ends, commit) };
        self.place = batch.place_after;
        self.step = MsgAppStep::FirstByte;
        StreamEvent::Message(message)
    }

    fn begin_message(&self, message_len: u64) -> Result<MsgAppStep, MsgAppError> {
        let message_len_max = self.limits.message_len_max;
        match usize::try_from(message_len) {
            Ok(message_len) if message_len <= message_len_max => Ok(MsgAppStep::Message { message_len }),
            _ => Err(MsgAppError::MessageTooLong { message_len, message_len_max }),
        }
    }

    fn end_message(&mut self, bytes: &[u8]) -> Result<StreamEvent, MsgAppError> {
        let message: Message =
            raftpb::decode(bytes, &self.limits).map_err(|source| MsgAppError::Message { source })?;
        self.place = Place::after(&message);
        self.step = MsgAppStep::FirstByte;
        Ok(message.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_entries_take_no_memory_before_they_arrive() {
        let mut decoder = MsgAppDecoder::new(StreamEnds { from: 1, to: 2 }, RaftLimits::DEFAULT);
        let begun = [&[APPEND], &200_000_u64.to_be_bytes()[..], &(1_u64 << 20).to_be_bytes()].concat();
        assert_eq!(decoder.decode(&mut begun.as_slice()), Ok(None));
        assert_eq!((decoder.batch.entries.capacity(), decoder.buffered_len()), (0, 0));
        assert!(!decoder.is_idle());
    }
}
