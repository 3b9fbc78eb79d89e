//! Drives one connection's TLS handshake through rustls: consumes bytes, and produces records and the keys.
//!
//! rustls is fed one record at a time, so it never decrypts past the handshake. Read next: `records.rs`.

use std::sync::Arc;

use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{Error, InvalidMessage, ServerConfig};

use super::records::{Records, first_record_len};

/// The buffer limit for an incomplete handshake message and its record headers. Any certificate chain fits.
const INPUT_LEN_MAX: usize = 64 * 1024;

/// A handshake in progress.
pub(super) struct Handshake {
    conn: UnbufferedServerConnection,
    /// Records of an incomplete message, then an incomplete record.
    input: Vec<u8>,
    /// Length of the complete records in `input`, which rustls has seen.
    seen_len: usize,
}

impl Handshake {
    pub(super) fn new(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Ok(Self { conn: UnbufferedServerConnection::new(config)?, input: Vec::new(), seen_len: 0 })
    }

    /// Handles the client's bytes and appends the response, or an alert on error, to `out`. Once the
    /// handshake is complete, returns how many trailing bytes of `bytes` follow it.
    pub(super) fn handle_bytes(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<Option<usize>, Error> {
        self.input.reserve_exact(bytes.len());
        self.input.extend_from_slice(bytes);
        while let Some(len) = self.input.get(self.seen_len..).and_then(first_record_len)
            && self.seen_len + len <= self.input.len()
        {
            self.seen_len = self.advance(self.seen_len + len, out)?;
            if !self.conn.is_handshaking() {
                return Ok(Some(self.input.len() - self.seen_len));
            }
        }
        // Pass the incomplete record too, so that rustls can reject another protocol by its header.
        self.advance(self.input.len(), out)?;
        if self.input.len() > INPUT_LEN_MAX {
            return Err(InvalidMessage::HandshakePayloadTooLarge.into());
        }
        Ok(None)
    }

    /// Takes the keys of a complete handshake, and frees the rest.
    pub(super) fn finish(self) -> Result<Records, Error> {
        let (secrets, schedule) = self.conn.dangerous_into_kernel_connection()?;
        Records::new(secrets, schedule)
    }

    /// Lets rustls handle the first `len` bytes of the input. Returns how many of them it still needs.
    fn advance(&mut self, mut len: usize, out: &mut Vec<u8>) -> Result<usize, Error> {
        loop {
            let input = self.input.get_mut(..len).unwrap_or_default();
            let UnbufferedStatus { discard, state } = self.conn.process_tls_records(input);
            let is_waiting = match state {
                Ok(ConnectionState::EncodeTlsData(record)) => {
                    append(record, out);
                    false
                }
                Ok(ConnectionState::TransmitTlsData(records)) => {
                    records.done();
                    false
                }
                Ok(_) => true,
                Err(error) => {
                    self.append_alert(out);
                    return Err(error);
                }
            };

            self.input.drain(..discard);
            len -= discard;
            if is_waiting {
                return Ok(len);
            }
        }
    }

    /// Appends what rustls has queued after an error. It returns that before it looks at any input.
    fn append_alert(&mut self, out: &mut Vec<u8>) {
        while self.conn.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(record)) = self.conn.process_tls_records(&mut []).state
        {
            append(record, out);
        }
    }
}

fn append(mut record: EncodeTlsData<'_, ServerConnectionData>, out: &mut Vec<u8>) {
    let start = out.len();
    // rustls reports the record's length only through this error.
    while let Err(EncodeError::InsufficientSize(size)) = record.encode(out.split_at_mut(start).1) {
        out.resize(start + size.required_size, 0);
    }
}
