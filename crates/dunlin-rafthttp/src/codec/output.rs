//! Encoder output: either a single buffer, or chunks that share large payloads instead of copying them.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::limits::SHARED_DATA_LEN_MIN;

/// A sink for encoded bytes.
pub trait Output {
    /// Returns the buffer at the end of the output. Encoders only append to it.
    fn buffer(&mut self) -> &mut BytesMut;

    /// Appends data, which the output may share instead of copying.
    fn put_data(&mut self, data: &Bytes);
}

impl Output for BytesMut {
    fn buffer(&mut self) -> &mut BytesMut {
        self
    }

    fn put_data(&mut self, data: &Bytes) {
        self.extend_from_slice(data);
    }
}

/// Chunked output. Small writes are coalesced into one buffer, while a payload of at least
/// [`SHARED_DATA_LEN_MIN`] bytes becomes its own chunk.
#[derive(Debug, Default)]
pub struct Pieces {
    done: VecDeque<Bytes>,
    last: BytesMut,
}

impl Pieces {
    /// Creates an empty output with room for `capacity` bytes, not counting shared payloads.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self { done: VecDeque::new(), last: BytesMut::with_capacity(capacity) }
    }

    /// Takes the first chunk, which is never empty.
    pub fn pop(&mut self) -> Option<Bytes> {
        if let Some(first) = self.done.pop_front() {
            return Some(first);
        }
        if self.last.is_empty() { None } else { Some(self.last.split().freeze()) }
    }
}

impl Output for Pieces {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.last
    }

    fn put_data(&mut self, data: &Bytes) {
        if data.len() < SHARED_DATA_LEN_MIN {
            self.last.extend_from_slice(data);
            return;
        }
        if !self.last.is_empty() {
            self.done.push_back(self.last.split().freeze());
        }
        self.done.push_back(data.clone());
    }
}
