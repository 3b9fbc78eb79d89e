//! Reads a push's integers and strings, and defines its decoding errors.

use super::format::UINT_END;
use super::limits::{DEPTH_MAX, REPEATED_NAME_LEN_MAX, STATE_SIZE_MAX};
use crate::message::{MessageError, split_id};

/// Why a client rejects a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PushError {
    /// The input ends inside the head or a part.
    #[error("push is truncated")]
    Truncated,
    /// A uint has more than 64 bits, or more than 53 where it is not a value.
    #[error("push contains an integer that is out of range")]
    IntegerRange,
    /// A string or name is not UTF-8.
    #[error("push contains a string that is not UTF-8")]
    InvalidText(#[source] std::str::Utf8Error),
    /// A value has an unknown type tag.
    #[error("push contains a value of the unknown type {0}")]
    UnknownType(u8),
    /// A key is of an unknown kind, or references a name that the part has not defined.
    #[error("push contains an invalid key")]
    InvalidKey,
    /// A key references a name that is longer than [`REPEATED_NAME_LEN_MAX`].
    #[error("push repeats a name of more than {REPEATED_NAME_LEN_MAX} bytes by its number")]
    LongNameRepeated,
    /// An object would have a duplicate key, or the push has a duplicate part.
    #[error("push contains a key or a part twice")]
    Duplicate,
    /// An op does not match the part, position or type of its target value.
    #[error("push does not apply to the current state")]
    Mismatch,
    /// A part would nest deeper than [`DEPTH_MAX`].
    #[error("push nests deeper than {DEPTH_MAX} levels")]
    TooDeep,
    /// The state would be larger than [`STATE_SIZE_MAX`].
    #[error("push makes the state larger than {STATE_SIZE_MAX} values and bytes")]
    TooLarge,
}

/// The unread bytes of a push.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(super) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], PushError> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(PushError::Truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    /// The operand of an integer value, which may use all 64 bits.
    pub(super) fn wide_uint(&mut self) -> Result<u64, PushError> {
        let (uint, rest) = split_id(self.rest).map_err(|error| match error {
            MessageError::IdTruncated => PushError::Truncated,
            _ => PushError::IntegerRange,
        })?;
        self.rest = rest;
        Ok(uint)
    }

    pub(super) fn uint(&mut self) -> Result<u64, PushError> {
        let uint = self.wide_uint()?;
        if uint < UINT_END { Ok(uint) } else { Err(PushError::IntegerRange) }
    }

    pub(super) fn text(&mut self) -> Result<&'a str, PushError> {
        let len = self.uint()?;
        self.text_of(len)
    }

    pub(super) fn text_of(&mut self, len: u64) -> Result<&'a str, PushError> {
        let split = usize::try_from(len).ok().and_then(|len| self.rest.split_at_checked(len));
        let (bytes, rest) = split.ok_or(PushError::Truncated)?;
        self.rest = rest;
        str::from_utf8(bytes).map_err(PushError::InvalidText)
    }
}
