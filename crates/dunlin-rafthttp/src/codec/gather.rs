//! Reassembles a part of known length from arbitrarily fragmented input.

use std::borrow::Cow;

use crate::limits::GATHERED_LEN_START;

/// Buffers an incomplete part. It holds no memory between parts.
#[derive(Debug, Default)]
pub(super) struct Gather {
    buffered: Vec<u8>,
}

impl Gather {
    /// Consumes a part of `len` bytes from the front of `input`. The result borrows from `input` if the whole
    /// part is there, and is reassembled otherwise. Returns `None` if `input` runs out, in which case the
    /// next call must pass the same `len`. The caller must check `len` against its limit before the first
    /// call.
    pub(super) fn take<'a>(&mut self, input: &mut &'a [u8], len: usize) -> Option<Cow<'a, [u8]>> {
        if self.buffered.is_empty()
            && let Some((whole, rest)) = input.split_at_checked(len)
        {
            *input = rest;
            return Some(Cow::Borrowed(whole));
        }
        self.buffer(input, len);
        if self.buffered.len() < len {
            return None;
        }
        Some(Cow::Owned(std::mem::take(&mut self.buffered)))
    }

    /// Consumes an eight-byte big-endian integer.
    pub(super) fn take_u64(&mut self, input: &mut &[u8]) -> Option<u64> {
        let bytes = self.take(input, size_of::<u64>())?;
        bytes.first_chunk().copied().map(u64::from_be_bytes)
    }

    /// Returns how many bytes of an incomplete part are buffered.
    pub(super) fn len(&self) -> usize {
        self.buffered.len()
    }

    fn buffer(&mut self, input: &mut &[u8], len: usize) {
        let missing_len = len.saturating_sub(self.buffered.len());
        let (taken, rest) = input.split_at(missing_len.min(input.len()));
        let wanted = self.buffered.len() + taken.len();
        if wanted > self.buffered.capacity() {
            // Doubling keeps the copying linear. The buffer grows with the data received, not with the
            // declared length.
            let capacity = (self.buffered.capacity() * 2).max(GATHERED_LEN_START);
            let capacity = capacity.max(wanted).min(len);
            self.buffered.reserve_exact(capacity - self.buffered.len());
        }
        self.buffered.extend_from_slice(taken);
        *input = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_piece_is_borrowed_and_a_split_one_is_copied() {
        let mut gather = Gather::default();
        let mut input: &[u8] = b"abcd";
        assert!(matches!(gather.take(&mut input, 3), Some(Cow::Borrowed(b"abc"))));
        assert!(gather.take(&mut input, 3).is_none());
        assert_eq!((input, gather.len()), (b"".as_slice(), 1));
        let mut input: &[u8] = b"efg";
        assert_eq!(gather.take(&mut input, 3).as_deref(), Some(b"def".as_slice()));
        assert_eq!((input, gather.len()), (b"g".as_slice(), 0));
        assert_eq!(gather.buffered.capacity(), 0);
    }

    #[test]
    fn an_empty_piece_needs_no_input() {
        assert_eq!(Gather::default().take(&mut b"".as_slice(), 0).as_deref(), Some(b"".as_slice()));
    }

    #[test]
    fn an_announced_length_takes_no_memory() {
        let mut gather = Gather::default();
        assert!(gather.take(&mut b"".as_slice(), 1 << 30).is_none());
        assert_eq!(gather.buffered.capacity(), 0);
        assert!(gather.take(&mut b"a".as_slice(), 1 << 30).is_none());
        assert_eq!(gather.buffered.capacity(), GATHERED_LEN_START);
        assert!(gather.take(&mut [7; 1000].as_slice(), 1 << 30).is_none());
        assert!(gather.buffered.capacity() <= 2 * 1001);
    }

    #[test]
    fn the_buffer_does_not_exceed_the_announced_length() {
        let mut gather = Gather::default();
        for _ in 0..99 {
            assert!(gather.take(&mut b"a".as_slice(), 100).is_none());
        }
        assert_eq!(gather.buffered.capacity(), 100);
        assert!(gather.take(&mut b"a".as_slice(), 100).is_some());
    }
}
