//! A connection's output buffer. Short parts are copied into it, and long ones are shared by reference.
//!
//! A route dictionary, page or push can be hundreds of kilobytes and go to thousands of recipients. Each
//! recipient then costs a reference instead of a copy.

use bytes::Bytes;

/// Parts of at least this length are shared. Copying a shorter one is faster than another system call.
const SHARED_LEN_MIN: usize = 32 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Output {
    /// Everything that is not shared. Encoders append to it.
    pub(crate) bytes: Vec<u8>,
    /// Shared parts, each with the position in `bytes` before which it is sent.
    shared: Vec<(usize, Bytes)>,
}

impl Output {
    pub(crate) fn put(&mut self, part: &Bytes) {
        self.encode(|bytes, put| put(bytes, part));
    }

    /// Runs an encoder. It appends to the buffer, and passes parts that may be shared to its second argument.
    pub(crate) fn encode(
        &mut self,
        encoder: impl FnOnce(&mut Vec<u8>, &mut dyn FnMut(&mut Vec<u8>, &Bytes)),
    ) {
        let Self { bytes, shared } = self;
        encoder(bytes, &mut |bytes, part| {
            if part.len() < SHARED_LEN_MIN {
                bytes.extend_from_slice(part);
            } else {
                shared.push((bytes.len(), part.clone()));
            }
        });
    }

    pub(crate) fn append(&mut self, other: Self) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&other.bytes);
        self.shared.extend(other.shared.into_iter().map(|(at, part)| (start + at, part)));
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + if self.has_shared() { self.shared_len() } else { 0 }
    }

    #[cold]
    fn shared_len(&self) -> usize {
        self.shared.iter().map(|(_, part)| part.len()).sum()
    }

    pub(super) const fn has_shared(&self) -> bool {
        !self.shared.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.shared.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.shared.clear();
    }

    /// Returns the bytes before the first shared part, which is nearly always everything.
    pub(super) fn front(&self) -> &[u8] {
        let end = self.shared.first().map_or(self.bytes.len(), |(at, _)| *at);
        self.bytes.get(..end).unwrap_or_default()
    }

    /// Returns what remains after `written` bytes of the [front](Self::front), in order. Copies unshared
    /// bytes.
    pub(super) fn rest(&self, written: usize) -> impl Iterator<Item = Bytes> {
        let ends = self.shared.iter().map(|(at, part)| (*at, part.clone()));
        let mut start = written;
        ends.chain([(self.bytes.len(), Bytes::new())]).flat_map(move |(end, part)| {
            let own = self.bytes.get(std::mem::replace(&mut start, end)..end).unwrap_or_default();
            [Bytes::copy_from_slice(own), part]
        })
    }
}

impl From<Vec<u8>> for Output {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, shared: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_parts_are_shared_and_everything_stays_in_order() {
        let (long, short) = (Bytes::from(vec![b'l'; SHARED_LEN_MIN]), Bytes::from_static(b"short"));
        let mut body = Output::from(b"a".to_vec());
        body.put(&long);
        body.put(&short);
        let mut output = Output::from(b"head ".to_vec());
        output.append(body);
        output.put(&long);
        assert_eq!((output.front(), output.len()), (&b"head a"[..], 11 + 2 * long.len()));
        let rest: Vec<Bytes> = output.rest(2).filter(|part| !part.is_empty()).collect();
        assert_eq!(rest, [&b"ad a"[..], &long, b"short", &long]);
        assert!(rest.iter().filter(|part| part.as_ptr() == long.as_ptr()).count() == 2, "copied");
    }
}
