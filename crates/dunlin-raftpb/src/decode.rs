//! Bounded decoding of peer input. A first pass counts elements, and a second runs `prost`'s decoder.
//!
//! The decoder that `prost` derives allocates for each element without any limit, and a two-byte element on
//! the wire can take fifty bytes in memory. The first pass therefore checks the counts. It allocates nothing,
//! skips payloads, and only descends into nested messages that contain something to count. A [`Shape`]
//! describes those, and also bounds the recursion depth. The pass uses `prost`'s own parsing functions, so
//! both passes reject the same malformed input.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::limits::{GROUP_DEPTH_MAX, RaftLimits};
use crate::{
    ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, DecodeError, Entry, HardState, Message, Snapshot,
    SnapshotMetadata,
};
use sealed::{Counted, Part, Shape, Shaped};

/// A message type that [`decode`] and [`encode`](super::encode) accept.
pub trait Raftpb: prost::Message + Default + Shaped {}

impl<T: prost::Message + Default + Shaped> Raftpb for T {}

/// Decodes all of `bytes` as one value, copying out the payloads. See sections "Messages", "Dialects" and
/// "Limits".
///
/// ```
/// use dunlin_raftpb::{Message, MessageType, RaftLimits, decode};
///
/// // A response to a request for a vote, from a writer that omits zeros.
/// let vote: Message = decode(&[0x08, 6, 0x10, 1, 0x18, 3, 0x20, 2], &RaftLimits::DEFAULT)?;
/// assert_eq!(vote.msg_type(), Ok(MessageType::VoteResp));
/// assert_eq!((vote.from, vote.to, vote.term, vote.reject), (3, 1, 2, false));
/// # Ok::<(), dunlin_raftpb::DecodeError>(())
/// ```
///
/// # Errors
///
/// Returns [`DecodeError`] if the input is malformed or exceeds a limit. Limits are checked before anything
/// is allocated.
pub fn decode<T: Raftpb>(bytes: &[u8], limits: &RaftLimits) -> Result<T, DecodeError> {
    let message_len = bytes.len();
    let message_len_max = limits.message_len_max;
    if message_len > message_len_max {
        return Err(DecodeError::TooLong { message_len, message_len_max });
    }
    Counter { limits, entries: 0, members: 0 }.walk(T::SHAPE, bytes)?;
    Ok(T::decode(bytes)?)
}

/// The first pass's running counts. When a field occurs more than once its lists are concatenated, so the
/// counts include every occurrence.
struct Counter<'l> {
    limits: &'l RaftLimits,
    entries: usize,
    members: usize,
}

impl Counter<'_> {
    /// Walks through the fields of one message and recurses into nested ones. Shapes nest at most four levels
    /// deep.
    fn walk(&mut self, shape: &Shape, mut rest: &[u8]) -> Result<(), DecodeError> {
        let mut group_depth = 0;

        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest)?;
            match wire_type {
                WireType::StartGroup => {
                    group_depth += 1;
                    if group_depth > GROUP_DEPTH_MAX {
                        return Err(DecodeError::GroupsTooDeep);
                    }
                }
                // `prost` checks that the end tag matches the innermost open group.
                WireType::EndGroup if group_depth > 0 => group_depth -= 1,
                _ => {
                    let field_and_rest = rest;
                    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
                    let (field, _) = field_and_rest.split_at(field_and_rest.len() - rest.len());
                    if group_depth == 0 {
                        self.count_field(shape, number, wire_type, field)?;
                    }
                }
            }
        }

        Ok(())
    }

    /// Counts the elements in one field of a message. A field with a wrong wire type is ignored here and
    /// rejected by `prost`.
    fn count_field(
        &mut self,
        shape: &Shape,
        number: u32,
        wire_type: WireType,
        mut field: &[u8],
    ) -> Result<(), DecodeError> {
        let Some((_, part)) = shape.0.iter().find(|(known, _)| *known == number) else { return Ok(()) };
        if wire_type == WireType::Varint && matches!(part, Part::Members) {
            return self.count(Counted::Members, 1);
        }
        if wire_type != WireType::LengthDelimited {
            return Ok(());
        }

        // `skip_field` has checked the length, so the rest of the field is its content.
        decode_varint(&mut field)?;
        match part {
            Part::Nested(shape) => self.walk(shape, field),
            Part::Counted(counted, shape) => {
                self.count(*counted, 1)?;
                self.walk(shape, field)
            }
            // In a packed list, the last byte of each number has its high bit clear.
            Part::Members => {
                self.count(Counted::Members, field.iter().filter(|byte| byte.is_ascii()).count())
            }
        }
    }

    fn count(&mut self, counted: Counted, more: usize) -> Result<(), DecodeError> {
        let count = match counted {
            Counted::Entries => &mut self.entries,
            Counted::Members => &mut self.members,
        };
        *count += more;
        let (max, over) = counted.limit(self.limits);
        if *count > max { Err(over) } else { Ok(()) }
    }
}

impl Shaped for Message {
    const SHAPE: &'static Shape =
        &Shape(&[(7, Part::Counted(Counted::Entries, Entry::SHAPE)), (9, Part::Nested(Snapshot::SHAPE))]);
}

impl Shaped for Entry {
    const SHAPE: &'static Shape = &Shape(&[]);
}

impl Shaped for Snapshot {
    const SHAPE: &'static Shape = &Shape(&[(2, Part::Nested(SnapshotMetadata::SHAPE))]);
}

impl Shaped for SnapshotMetadata {
    const SHAPE: &'static Shape = &Shape(&[(1, Part::Nested(ConfState::SHAPE))]);
}

impl Shaped for ConfState {
    const SHAPE: &'static Shape =
        &Shape(&[(1, Part::Members), (2, Part::Members), (3, Part::Members), (4, Part::Members)]);
}

impl Shaped for HardState {
    const SHAPE: &'static Shape = &Shape(&[]);
}

impl Shaped for ConfChange {
    const SHAPE: &'static Shape = &Shape(&[]);
}

impl Shaped for ConfChangeSingle {
    const SHAPE: &'static Shape = &Shape(&[]);
}

impl Shaped for ConfChangeV2 {
    const SHAPE: &'static Shape = &Shape(&[(2, Part::Counted(Counted::Members, ConfChangeSingle::SHAPE))]);
}

mod sealed {
    //! What the first pass needs to know about a type. The module is private so that other crates cannot
    //! implement the traits.

    use super::DecodeError;
    use crate::limits::RaftLimits;

    /// A type whose elements can be counted.
    pub trait Shaped {
        /// The fields to count.
        const SHAPE: &'static Shape;
    }

    /// A type's fields that contain elements to count, by field number. All other fields are skipped.
    #[derive(Debug)]
    pub struct Shape(pub(super) &'static [(u32, Part)]);

    /// The content of a field.
    #[derive(Debug)]
    pub(super) enum Part {
        /// A nested message that is not repeated.
        Nested(&'static Shape),
        /// A repeated message. Each occurrence counts.
        Counted(Counted, &'static Shape),
        /// Repeated member IDs, packed or unpacked.
        Members,
    }

    /// The kind of element that is counted.
    #[derive(Debug, Clone, Copy)]
    pub(super) enum Counted {
        Entries,
        Members,
    }

    impl Counted {
        /// Returns the limit, and the error to report if it is exceeded.
        pub(super) fn limit(self, limits: &RaftLimits) -> (usize, DecodeError) {
            let RaftLimits { entries_max, members_max, .. } = *limits;
            match self {
                Self::Entries => (entries_max, DecodeError::TooManyEntries { entries_max }),
                Self::Members => (members_max, DecodeError::TooManyMembers { members_max }),
            }
        }
    }
}
