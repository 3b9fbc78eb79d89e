//! [`MsgAppEncoder`]: encodes each message in its shortest form.

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{APPEND, LINK_HEARTBEAT, MESSAGE, Place, StreamEnds};
use crate::codec::{EncodeError, Output, check_lens, check_message, put_len, put_message};
use crate::limits::RaftLimits;
use crate::raftpb::{self, Entry, Message, MessageType};

/// Field number of an entry's data.
const ENTRY_DATA_TAG: u32 = 4;

/// Encodes a msgapp stream. Each connection needs its own encoder, since the log position is per connection.
/// See section "The msgapp stream".
///
/// ```
/// use bytes::BytesMut;
/// use dunlin_rafthttp::raftpb::{Message, MessageType};
/// use dunlin_rafthttp::{MsgAppEncoder, RaftLimits, StreamEnds};
///
/// let mut encoder = MsgAppEncoder::new(StreamEnds { from: 1, to: 2 }, RaftLimits::DEFAULT);
/// let append = Message { msg_type: MessageType::App.into(), from: 1, to: 2, term: 3, log_term: 3, index: 7, ..Message::default() };
/// let mut out = BytesMut::new();
/// encoder.encode(&append, &mut out)?; // A whole message: the stream has no position yet.
/// out.clear();
/// encoder.encode(&append, &mut out)?; // Continues the last one: no entries, commit 0.
/// assert_eq!(out[..], [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
/// # Ok::<(), dunlin_rafthttp::EncodeError>(())
/// ```
#[derive(Debug)]
pub struct MsgAppEncoder {
    ends: StreamEnds,
    limits: RaftLimits,
    pub(super) place: Place,
}

impl MsgAppEncoder {
    /// Creates an encoder for a new stream.
    #[must_use]
    pub fn new(ends: StreamEnds, limits: RaftLimits) -> Self {
        Self { ends, limits, place: Place::default() }
    }

    /// Encodes an append or a link heartbeat.
    ///
    /// The short form is used if the append continues the last one and has no content that the short form
    /// would lose. etcd does not check the latter; peers decode both forms.
    ///
    /// # Errors
    ///
    /// Returns [`EncodeError`] if the message has any other type or exceeds a limit, leaving `out` and the
    /// encoder unchanged.
    pub fn encode(&mut self, message: &Message, out: &mut impl Output) -> Result<(), EncodeError> {
        if message.is_link_heartbeat() {
            out.buffer().put_u8(LINK_HEARTBEAT);
            return Ok(());
        }
        if !message.is(MessageType::App) {
            return Err(EncodeError::NotAppend { msg_type: message.msg_type });
        }

        self.place = match self.place_after_short(message) {
            Some(place) => {
                self.encode_short(message, out)?;
                place
            }
            None => {
                self.encode_whole(message, out.buffer())?;
                Place::after(message)
            }
        };
        Ok(())
    }

    /// Returns the position after this append, or `None` if it can't use the short form.
    fn place_after_short(&self, message: &Message) -> Option<Place> {
        let short = self.place.message(self.ends, message.commit);
        let is_lossless = is_equal_but_for_entries(message, &short);
        if is_lossless { self.place.plus(message.entries.len() as u64) } else { None }
    }

    fn encode_short(&self, message: &Message, out: &mut impl Output) -> Result<(), EncodeError> {
        let entries = &message.entries;
        let entries_len = entries.iter().map(raftpb::encoded_len).sum();
        check_lens(entries_len, self.limits.message_len_max, entries.len(), &self.limits)?;
        let buffer = out.buffer();
        buffer.put_u8(APPEND);
        put_len(entries.len(), buffer);
        for entry in entries {
            put_len(raftpb::encoded_len(entry), out.buffer());
            encode_entry(entry, out);
        }
        out.buffer().put_u64(message.commit);
        Ok(())
    }

    fn encode_whole(&self, message: &Message, out: &mut BytesMut) -> Result<(), EncodeError> {
        let message_len = check_message(message, self.limits.message_len_max, &self.limits)?;
        out.put_u8(MESSAGE);
        put_message(message, message_len, out);
        Ok(())
    }
}

/// Encodes an entry. The output decides whether to copy or share its data.
fn encode_entry(entry: &Entry, out: &mut impl Output) {
    // The data is the last field, so it can follow the encoding of an entry without data.
    raftpb::encode(&Entry { data: Bytes::new(), ..*entry }, out.buffer());
    if !entry.data.is_empty() {
        encode_key(ENTRY_DATA_TAG, WireType::LengthDelimited, out.buffer());
        encode_varint(entry.data.len() as u64, out.buffer());
        out.put_data(&entry.data);
    }
}

/// Compares all fields except the entries.
fn is_equal_but_for_entries(message: &Message, bare: &Message) -> bool {
    let Message {
        msg_type,
        to,
        from,
        term,
        log_term,
        index,
        entries: _,
        commit,
        snapshot,
        reject,
        reject_hint,
        context,
    } = message;

    (*msg_type, *to, *from) == (bare.msg_type, bare.to, bare.from)
        && (*term, *log_term, *index, *commit) == (bare.term, bare.log_term, bare.index, bare.commit)
        && (*reject, *reject_hint, context) == (bare.reject, bare.reject_hint, &bare.context)
        && *snapshot == bare.snapshot
}
