//! Compressed payloads: zlib as in pitaya, and gzip from some clients.
//!
//! Invariant: the output buffer never exceeds the limit by more than one byte, regardless of the input.

use std::io::Read;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::limits::DEFLATE_LEN_MIN;

#[cfg(test)]
mod tests;

/// First two bytes of gzip. No zlib stream begins with them, because its first byte would be an unknown
/// compression method.
const GZIP_MAGIC: [u8; 2] = [0x1F, 0x8B];

/// The estimated compression ratio, used to size the initial buffer.
const GROWTH_GUESS: usize = 4;

/// Why a payload cannot be decompressed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InflateError {
    /// The decompressed payload exceeds the limit.
    #[error("decompressed payload exceeds the limit of {len_max} bytes")]
    TooLong {
        /// The limit in bytes.
        len_max: usize,
    },
    /// The payload is not a zlib or gzip stream, or its checksum is wrong.
    #[error("invalid zlib or gzip stream")]
    Corrupt,
    /// The compressed stream is incomplete.
    #[error("incomplete compressed stream")]
    Truncated,
    /// The stream has trailing bytes. They are rejected so that all receivers decode the same payload.
    #[error("{trailing_len} bytes follow the compressed stream")]
    TrailingBytes {
        /// Number of bytes after the stream.
        trailing_len: usize,
    },
}

/// Decompresses a zlib or gzip payload.
///
/// # Errors
///
/// [`InflateError`] if the result exceeds `len_max`, or the stream is invalid, incomplete or followed by
/// other bytes.
pub fn inflate(body: &[u8], len_max: usize) -> Result<Vec<u8>, InflateError> {
    if body.starts_with(&GZIP_MAGIC) { inflate_gzip(body, len_max) } else { inflate_zlib(body, len_max) }
}

fn inflate_zlib(body: &[u8], len_max: usize) -> Result<Vec<u8>, InflateError> {
    let mut stream = Decompress::new(true);
    let mut out = Output::new(body.len(), len_max);
    let mut rest = body;
    loop {
        let in_before = stream.total_in();
        let out_before = stream.total_out();
        let status = stream
            .decompress(rest, out.room(), FlushDecompress::None)
            .map_err(|_corrupt| InflateError::Corrupt)?;

        let taken = advanced(in_before, stream.total_in());
        rest = rest.get(taken..).unwrap_or_default();
        let written = advanced(out_before, stream.total_out());
        out.advance(written)?;

        match status {
            Status::StreamEnd => break,
            Status::Ok | Status::BufError if taken == 0 && written == 0 => {
                return Err(InflateError::Truncated);
            }
            Status::Ok | Status::BufError => {}
        }
    }
    out.finish(rest)
}

fn inflate_gzip(body: &[u8], len_max: usize) -> Result<Vec<u8>, InflateError> {
    let mut stream = flate2::bufread::GzDecoder::new(body);
    let mut out = Output::new(body.len(), len_max);
    loop {
        match stream.read(out.room()) {
            Ok(0) => break,
            Ok(written) => out.advance(written)?,
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Err(InflateError::Truncated);
            }
            Err(_) => return Err(InflateError::Corrupt),
        }
    }
    let rest = stream.into_inner();
    out.finish(rest)
}

fn advanced(before: u64, after: u64) -> usize {
    usize::try_from(after.saturating_sub(before)).unwrap_or(usize::MAX)
}

/// The decompressed bytes so far. The buffer may be one byte longer than the limit, to detect a payload that
/// exceeds it.
struct Output {
    bytes: Vec<u8>,
    filled: usize,
    len_max: usize,
}

impl Output {
    fn new(body_len: usize, len_max: usize) -> Self {
        let guess = body_len.saturating_mul(GROWTH_GUESS);
        Self { bytes: vec![0; guess.min(len_max).saturating_add(1)], filled: 0, len_max }
    }

    /// Free part of the buffer. Never empty, because `advance` fails when the last byte is filled.
    fn room(&mut self) -> &mut [u8] {
        if self.filled == self.bytes.len() {
            let doubled = self.bytes.len().saturating_mul(2);
            let len = doubled.min(self.len_max.saturating_add(1));
            self.bytes.reserve_exact(len - self.filled);
            self.bytes.resize(len, 0);
        }
        self.bytes.get_mut(self.filled..).unwrap_or_default()
    }

    fn advance(&mut self, written: usize) -> Result<(), InflateError> {
        self.filled += written;
        debug_assert!(self.bytes.len() <= self.len_max.saturating_add(1), "the buffer exceeds the limit");
        if self.filled > self.len_max {
            return Err(InflateError::TooLong { len_max: self.len_max });
        }
        Ok(())
    }

    fn finish(mut self, rest: &[u8]) -> Result<Vec<u8>, InflateError> {
        if !rest.is_empty() {
            let trailing_len = rest.len();
            return Err(InflateError::TrailingBytes { trailing_len });
        }
        self.bytes.truncate(self.filled);
        Ok(self.bytes)
    }
}

/// Compresses a payload with zlib. `None` if that does not make it smaller, or it is too short.
#[must_use]
pub fn deflate_if_smaller(body: &[u8]) -> Option<Vec<u8>> {
    if body.len() < DEFLATE_LEN_MIN {
        return None;
    }
    let mut stream = Compress::new(Compression::default(), true);
    // One byte shorter than the payload, so that a longer result does not fit.
    let mut out = vec![0; body.len() - 1];
    let status = stream.compress(body, &mut out, FlushCompress::Finish).ok()?;
    if status != Status::StreamEnd {
        return None;
    }
    out.truncate(usize::try_from(stream.total_out()).ok()?);
    out.shrink_to_fit();
    Some(out)
}
