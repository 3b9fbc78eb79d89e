//! Encodes one round's pushes. Each diff is computed once, and members with identical pushes share one.

use std::borrow::Cow;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_wire::sync::{Encoded, FAILED_PART, Head, PUSH_LEN_MAX, PushKind, encode_part};
use smallvec::SmallVec;

use super::small_map::SmallMap;

/// The initial capacity of an operation, with which a small game's patch doesn't reallocate.
const PATCH_CAPACITY: usize = 512;
/// Enough for the head of a patch.
const HEAD_CAPACITY: usize = 16;

/// How a room identifies itself in its pushes.
#[derive(Debug, Clone)]
pub(super) struct Stream {
    /// Distinguishes the room from the client's other rooms, and from previous rooms with the same key.
    pub(super) id: [u8; 4],
    pub(super) service: Arc<str>,
    pub(super) key: Arc<str>,
    pub(super) parts: Vec<Cow<'static, str>>,
}

#[derive(Debug)]
pub(super) struct Push<M> {
    pub(super) body: Bytes,
    pub(super) members: Vec<M>,
}

/// The result of adding a member to a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Added {
    /// The member receives a push of this length.
    Push(usize),
    /// Its values equal its bases.
    Unchanged,
    /// Its push would be too long.
    TooLong,
}

/// What an operation does: it turns one value of a part into another.
#[derive(PartialEq, Eq, Hash)]
struct Change {
    part: usize,
    /// 0 in a snapshot.
    base_id: usize,
    value_id: usize,
}

/// The result of diffing a [`Change`].
struct Diff {
    /// The operation's index, or `None` if both values are equal.
    operation: Option<usize>,
    /// Kept so that its ID stays unique.
    _value: Encoded,
}

/// What distinguishes the pushes of one round.
#[derive(PartialEq, Eq, Hash)]
struct Content {
    /// A patch's time since the previous push, or `None` for a snapshot.
    distance: Option<NonZeroU64>,
    operations: SmallVec<usize, 4>,
}

pub(super) struct Pushes<'a, M> {
    stream: &'a Stream,
    time: u64,
    member_count: usize,
    /// The distinct operations on whole parts, each with the name of its part.
    operations: SmallVec<Bytes, 1>,
    by_bytes: SmallMap<Bytes, usize>,
    by_change: SmallMap<Change, Diff>,
    /// The push for each content; `None` if it is too long.
    by_content: SmallMap<Content, Option<usize>>,
    pushes: Vec<Push<M>>,
}

impl<'a, M: Clone> Pushes<'a, M> {
    pub(super) fn new(stream: &'a Stream, time: u64, member_count: usize) -> Self {
        Self {
            stream,
            time,
            member_count,
            operations: SmallVec::new(),
            by_bytes: SmallMap::new(),
            by_change: SmallMap::new(),
            by_content: SmallMap::new(),
            pushes: Vec::new(),
        }
    }

    /// Adds the push that turns a member's `bases` into `values`, or a snapshot if it has no bases. `last` is
    /// the time of the member's previous push.
    pub(super) fn add(&mut self, member: &M, last: u64, bases: &[Encoded], values: &[Encoded]) -> Added {
        let distance = if bases.is_empty() { None } else { NonZeroU64::new(self.time - last) };
        let mut content = Content { distance, operations: SmallVec::new() };
        for (part, value) in values.iter().enumerate() {
            if let Some(operation) = self.operation(part, bases.get(part), value) {
                content.operations.push(operation);
            }
        }

        if content.operations.is_empty() { Added::Unchanged } else { self.add_content(member, content) }
    }

    /// Adds a *probe*: a push without parts, which tells the client the time and reveals a lost push.
    pub(super) fn add_probe(&mut self, member: &M, last: u64) {
        self.add_content(
            member,
            Content { distance: NonZeroU64::new(self.time - last), operations: SmallVec::new() },
        );
    }

    pub(super) fn snapshot_len(&mut self, values: &[Encoded]) -> usize {
        let operations =
            values.iter().enumerate().filter_map(|(part, value)| self.operation(part, None, value));
        let operations: Vec<usize> = operations.collect();
        self.encode(None, &operations).len()
    }

    pub(super) fn finish(self) -> Vec<Push<M>> {
        self.pushes
    }

    /// Returns the index of the operation that turns `base` into `value`, or `None` if they are equal.
    #[inline]
    fn operation(&mut self, part: usize, base: Option<&Encoded>, value: &Encoded) -> Option<usize> {
        let change = Change { part, base_id: base.map_or(0, Encoded::id), value_id: value.id() };
        if change.base_id == change.value_id {
            return None;
        }
        if let Some(diff) = self.by_change.get(&change) {
            return diff.operation;
        }

        let operation = self.diff(part, base, value);
        self.by_change.insert(change, Diff { operation, _value: value.clone() });
        operation
    }

    /// Encodes an operation. Different changes that have the same bytes share an index.
    #[inline(never)]
    fn diff(&mut self, part: usize, base: Option<&Encoded>, value: &Encoded) -> Option<usize> {
        let name = self.stream.parts.get(part).map_or(FAILED_PART, |name| name);
        let mut bytes = Vec::with_capacity(value.byte_len().min(PATCH_CAPACITY));
        if !encode_part(name, base, value, &mut bytes) {
            return None;
        }

        let bytes = Bytes::from(bytes);
        if let Some(index) = self.by_bytes.get(&bytes) {
            return Some(*index);
        }
        let index = self.operations.len();
        self.operations.push(bytes.clone());
        self.by_bytes.insert(bytes, index);
        Some(index)
    }

    #[inline]
    fn add_content(&mut self, member: &M, content: Content) -> Added {
        let index = match self.by_content.get(&content) {
            Some(index) => *index,
            None => self.add_push(content),
        };

        let Some(push) = index.and_then(|index| self.pushes.get_mut(index)) else { return Added::TooLong };
        push.members.push(member.clone());
        Added::Push(push.body.len())
    }

    /// Encodes the push for a new content. Returns its index, or `None` if it is too long.
    #[inline(never)]
    fn add_push(&mut self, content: Content) -> Option<usize> {
        let body = self.encode(content.distance, &content.operations);
        if body.len() > PUSH_LEN_MAX {
            self.by_content.insert(content, None);
            return None;
        }

        // The first push usually goes to everyone.
        let index = self.pushes.len();
        let members = Vec::with_capacity(if index == 0 { self.member_count } else { 1 });
        self.pushes.push(Push { body: body.into(), members });
        self.by_content.insert(content, Some(index));
        Some(index)
    }

    fn encode(&self, distance: Option<NonZeroU64>, operations: &[usize]) -> Vec<u8> {
        let Stream { id, service, key, .. } = self.stream;
        let kind =
            distance.map_or(PushKind::Snapshot { service, key }, |distance| PushKind::Patch { distance });
        let operations = operations.iter().filter_map(|index| self.operations.get(*index));
        let mut body = Vec::with_capacity(HEAD_CAPACITY + operations.clone().map(Bytes::len).sum::<usize>());
        Head { stream: *id, time: self.time, kind }.encode(&mut body);
        for operation in operations {
            body.extend_from_slice(operation);
        }
        body
    }
}
