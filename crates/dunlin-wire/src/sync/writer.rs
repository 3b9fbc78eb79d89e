//! Writes an open container, enforcing the depth and length limits. `containers` drives it.

use std::fmt::Display;

use serde::Serialize;

use super::buffer::Buffer;
use super::encoded::SerializeError;
use super::keys;
use super::limits::{DEPTH_MAX, ENCODED_LEN_MAX};
use super::serialize::Slot;

/// A value's end offset.
pub(super) type Written = Result<usize, Failure>;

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

/// A container being serialized. Children take their position by value and return their end, so that it stays
/// in a register.
#[derive(Debug)]
pub(super) struct Writer<'a> {
    pub(super) buffer: Buffer<'a>,
    /// The number of open containers, including this one.
    pub(super) depth: u8,
    /// Offset of the content.
    pub(super) start: usize,
}

impl<'a> Writer<'a> {
    /// Starts a container inside `depth` others.
    #[inline(always)]
    pub(super) fn open(mut buffer: Buffer<'a>, depth: u8, tag: u8) -> Result<Self, Failure> {
        if usize::from(depth) >= DEPTH_MAX || buffer.len > ENCODED_LEN_MAX {
            return Err(past_limit(buffer.len));
        }
        buffer.array([tag]);
        buffer.len += size_of::<u32>();
        Ok(Self { start: buffer.len, buffer, depth: depth + 1 })
    }

    /// Fails if the value exceeds its limit. Every loop calls it.
    #[inline(always)]
    pub(super) fn check_len(&self) -> Result<(), Failure> {
        if self.buffer.len > ENCODED_LEN_MAX { Err(past_limit(self.buffer.len)) } else { Ok(()) }
    }

    /// Appends a key or a value.
    #[inline(always)]
    pub(super) fn child<const IS_KEY: bool>(
        &mut self,
        child: &(impl Serialize + ?Sized),
    ) -> Result<(), Failure> {
        self.buffer.len =
            child.serialize(Slot::<IS_KEY>::new(self.buffer.bytes, self.buffer.len, self.depth))?;
        Ok(())
    }

    /// Closes the container, and returns its end offset.
    #[inline(always)]
    pub(super) fn close(&mut self) -> usize {
        self.buffer.close(self.start)
    }

    /// Closes a struct, and fails if it has duplicate fields. `shape` is a hash of its field names, so that
    /// each shape is checked once.
    #[inline(always)]
    pub(super) fn close_record(&mut self, shape: u64) -> Written {
        if *self.buffer.shape_slot(shape) == shape.to_le_bytes() {
            Ok(self.close())
        } else {
            close_unchecked(Buffer { bytes: self.buffer.bytes, len: self.buffer.len }, self.start, shape)
        }
    }
}

#[cold]
#[inline(never)]
fn past_limit(len: usize) -> Failure {
    if len > ENCODED_LEN_MAX { SerializeError::TooLong } else { SerializeError::TooDeep }.into()
}

#[cold]
#[inline(never)]
fn close_unchecked(mut buffer: Buffer<'_>, start: usize, shape: u64) -> Written {
    keys::check_fields(buffer.since(start).ok_or(SerializeError::TooLong)?)?;
    *buffer.shape_slot(shape) = shape.to_le_bytes();
    Ok(buffer.close(start))
}
