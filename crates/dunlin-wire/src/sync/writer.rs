//! The state of one serialization: open containers, and the limits of depth and length. `serialize` and `containers` drive it.

use std::fmt::Display;

use super::buffer::Buffer;
use super::encoded::SerializeError;
use super::keys;
use super::limits::{DEPTH_MAX, ENCODED_LEN_MAX};

pub(super) type Written = Result<(), Failure>;

/// A boxed error, so that the result of each field fits in a register.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct Failure(pub(super) Box<SerializeError>);

impl From<SerializeError> for Failure {
    #[cold]
    fn from(error: SerializeError) -> Self {
        Self(Box::new(error))
    }
}

impl serde::ser::Error for Failure {
    fn custom<T: Display>(message: T) -> Self {
        SerializeError::Custom(message.to_string()).into()
    }
}

/// A value while it is serialized.
#[derive(Debug)]
pub(super) struct Writer<'a> {
    pub(super) buffer: Buffer<'a>,
    /// Number of open containers.
    depth: usize,
    /// Rank of the last key of a map if it was written in its final form, else 0.
    pub(super) key_rank: u64,
    /// Hashes of lists of fields that have no name twice, so that each kind of struct is checked once.
    checked_shapes: [u64; 32],
}

impl<'a> Writer<'a> {
    pub(super) const fn new(buffer: Buffer<'a>) -> Self {
        Self { buffer, depth: 0, key_rank: 0, checked_shapes: [0; 32] }
    }

    /// Fails if the value is past its limit. Every loop and recursion calls it.
    #[inline(always)]
    pub(super) fn check_len(&self) -> Result<(), Failure> {
        if self.buffer.len() > ENCODED_LEN_MAX { Err(SerializeError::TooLong.into()) } else { Ok(()) }
    }

    /// Starts a container, and returns the offset of its content.
    #[inline(always)]
    pub(super) fn open(&mut self, tag: u8) -> Result<usize, Failure> {
        if self.depth == DEPTH_MAX {
            return Err(SerializeError::TooDeep.into());
        }
        self.buffer.word(tag, 0);
        self.check_len()?;
        self.depth += 1;
        Ok(self.buffer.len())
    }

    /// Ends the container whose content starts at `start`.
    #[inline(always)]
    pub(super) fn close(&mut self, start: usize) {
        self.depth -= 1;
        // A length beyond 32 bits is past the limit, and its value is dropped.
        let len = (self.buffer.len() - start) as u32;
        self.buffer.set(start - size_of::<u32>(), len.to_le_bytes());
    }

    /// Removes repeated fields of the struct at `start`. `shape` is a hash of its names.
    #[inline(always)]
    pub(super) fn remove_repeated_fields(&mut self, start: usize, shape: u64) {
        let slot = shape as usize % self.checked_shapes.len();
        let Some(checked) = self.checked_shapes.get_mut(slot).filter(|checked| **checked != shape) else {
            return;
        };
        if self.buffer.detached(|buffer| keys::has_repeated_field(buffer, start)) {
            self.buffer.detached(|buffer| keys::sort(buffer, start));
        } else {
            *checked = shape;
        }
    }
}
