//! A serialized value: the immutable bytes that a room keeps and compares. `layout` describes them.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::buffer::with_buffer;
use super::edit;
use super::limits::{DEPTH_MAX, ENCODED_LEN_MAX};
use super::serialize::Slot;

/// Why a value cannot be synchronized.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SerializeError {
    /// The value nests deeper than [`DEPTH_MAX`].
    #[error("value nests deeper than {DEPTH_MAX} levels")]
    TooDeep,
    /// The value is longer than [`ENCODED_LEN_MAX`].
    #[error("value is longer than {ENCODED_LEN_MAX} bytes")]
    TooLong,
    /// A map has a key that is `null` in JSON.
    #[error("map key is `None`, `()` or a number that is not finite")]
    InvalidKey,
    /// Two keys of a map, or two fields of a struct, have this name in JSON. A client would see only one.
    #[error("two keys are both `{0:.40}` as text: make them differ, or send a list of pairs")]
    RepeatedKey(String),
    /// An `i128` or a `u128` has a value that no client can read.
    #[error("integer has more than 64 bits: send it as a string or a float")]
    WideInteger,
    /// The value's implementation of `Serialize` failed with this message.
    #[error("{0}")]
    Custom(String),
}

/// One part's serialized value. Clones share the bytes. Values compare by their bytes, which don't depend on
/// the iteration order of maps and hash sets.
#[derive(Clone, PartialEq, Eq)]
pub struct Encoded(Arc<[u8]>);

impl Encoded {
    /// Serializes `value`. `previous` is an older value of the same part, which is reused if nothing has
    /// changed.
    ///
    /// # Errors
    /// The value exceeds a limit, has no JSON representation, or its `Serialize` failed. Serialization stops
    /// at that point.
    pub fn new<T: Serialize + ?Sized>(value: &T, previous: Option<&Self>) -> Result<Self, SerializeError> {
        with_buffer(|mut buffer| {
            buffer.len =
                value.serialize(Slot::<false>::new(buffer.bytes, 0, 0)).map_err(|failure| *failure.0)?;
            let bytes = buffer.since(0).ok_or(SerializeError::TooLong)?;
            Ok(previous
                .filter(|previous| previous.bytes() == bytes)
                .cloned()
                .unwrap_or_else(|| Self(bytes.into())))
        })
    }

    /// Returns this value with some entries or elements changed, without serializing the others. The value
    /// must consist of maps and lists, not of structs.
    ///
    /// An edit is a map from a key or an index to one of these:
    ///
    /// - a scalar, or a list of one value, which sets that entry or element;
    /// - an empty list, which removes the entry, or the element and all after it;
    /// - another edit, for the map or list that is there.
    ///
    /// A list's edit may also have the key `runs`, which first rearranges the list. It lists a start and a
    /// count for each run of old elements to keep, in their new order. A start of `null` makes room for new
    /// elements, which the edit must set. The edit's indexes then refer to the new list.
    ///
    /// # Errors
    /// The edit doesn't apply to this value, or it can't be serialized, or the result is too long.
    pub fn edited<T: Serialize + ?Sized>(&self, edit: &T) -> Result<Self, SerializeError> {
        with_buffer(|buffer| {
            let len = edit.serialize(Slot::<false>::new(buffer.bytes, 0, 0)).map_err(|failure| *failure.0)?;

            // The buffer has room for two values.
            let (first_half, rest) = buffer.bytes.split_at_mut(ENCODED_LEN_MAX);
            let edit = first_half.get(..len).ok_or(SerializeError::TooLong)?;
            let bytes = edit::apply(self.bytes(), edit, rest.split_at_mut(ENCODED_LEN_MAX).0)?;
            Ok(if bytes == self.bytes() { self.clone() } else { Self(bytes.into()) })
        })
    }

    /// An ID that clones share. It is unique for as long as any of them is alive.
    #[must_use]
    pub fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// The size in memory, which is an upper bound for the value's snapshot.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Omits the content, which may be private to a member.
impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoded").field("byte_len", &self.byte_len()).finish()
    }
}
