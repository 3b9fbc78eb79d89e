//! Output that is waiting for its connection's next turn, or for room in the socket.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf as _, Bytes};
use dunlin_wire::Millis;

use super::super::net::Conn;

/// Bytes written per connection and turn. A fast client's socket would accept megabytes while others wait.
pub(super) const WRITE_LEN_MAX: usize = 128 * 1024;

#[derive(Debug)]
pub(super) struct Unsent {
    parts: VecDeque<Bytes>,
    len: usize,
    /// When the socket last accepted bytes.
    pub(super) progress_at: Millis,
}

impl Unsent {
    pub(super) fn new(now: Millis, parts: impl Iterator<Item = Bytes>) -> Self {
        let mut unsent = Self { parts: VecDeque::new(), len: 0, progress_at: now };
        unsent.extend(parts);
        unsent
    }

    pub(super) fn extend(&mut self, parts: impl Iterator<Item = Bytes>) {
        for part in parts.filter(|part| !part.is_empty()) {
            self.len += part.len();
            self.parts.push_back(part);
        }
    }

    /// Returns the length in bytes.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Writes up to `len_max` bytes, or until the socket is full. Returns the number of bytes written.
    pub(super) fn write_to(&mut self, conn: &mut impl Conn, len_max: usize) -> io::Result<usize> {
        let mut total = 0;
        while total < len_max
            && let Some(part) = self.parts.front_mut()
        {
            let piece = front(part, len_max - total);
            let wanted = piece.len();
            let written = write_all_now(conn, piece)?;
            part.advance(written);
            total += written;

            if part.is_empty() {
                self.parts.pop_front();
            }
            if written < wanted {
                break;
            }
        }

        self.len -= total;
        Ok(total)
    }
}

pub(super) fn front(bytes: &[u8], len_max: usize) -> &[u8] {
    bytes.get(..len_max).unwrap_or(bytes)
}

/// Writes until all is written or the socket is full. Returns the number of bytes written.
#[inline]
pub(super) fn write_all_now(conn: &mut impl Conn, bytes: &[u8]) -> io::Result<usize> {
    let mut written = 0;
    while let Some(rest) = bytes.get(written..)
        && !rest.is_empty()
    {
        match conn.write(rest) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(len) => written += len,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(written)
}
