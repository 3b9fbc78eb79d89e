//! TLS over a nonblocking socket: moves bytes between the socket and the handshake or the record layer.
//!
//! Records are read into the caller's buffer and decrypted in place.
//!
//! Invariants: a connection buffers at most one incomplete input record and one write's records, and owns no
//! buffer otherwise; plaintext that precedes an error is returned before the error; an alert is the last
//! record.

use std::io::{self, Read, Write};
use std::mem;
use std::sync::Arc;

use rustls::{AlertDescription, Error, InvalidMessage, ServerConfig};

use super::handshake::Handshake;
use super::records::{Decrypted, Records};

/// The most plaintext that one write encrypts. The records are buffered if the socket doesn't accept them.
const WRITE_LEN_MAX: usize = 64 * 1024;

/// The server's side of a TLS connection.
pub(crate) struct TlsStream<S> {
    pub(crate) socket: S,
    stage: Stage,
    /// The start of an incomplete record.
    partial: Vec<u8>,
    /// Records that the socket has not accepted.
    unsent: Vec<u8>,
    /// The end of the input, which the next read returns.
    end: Option<Box<Error>>,
    /// The last read of the socket filled the buffer.
    is_buffer_filled: bool,
    /// Whether the final record has been encrypted.
    is_write_closed: bool,
}

enum Stage {
    Handshake(Box<Handshake>),
    Open(Box<Records>),
    /// The end of the input was returned.
    Over,
}

impl<S: Read + Write> TlsStream<S> {
    pub(crate) fn new(socket: S, config: Arc<ServerConfig>) -> io::Result<Self> {
        let handshake = Handshake::new(config).map_err(io::Error::other)?;
        Ok(Self {
            socket,
            stage: Stage::Handshake(Box::new(handshake)),
            partial: Vec::new(),
            unsent: Vec::new(),
            end: None,
            is_buffer_filled: false,
            is_write_closed: false,
        })
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        matches!(self.stage, Stage::Handshake(_))
    }

    /// Whether the next read may have a result without more input from the peer.
    pub(crate) fn has_more_input(&self) -> bool {
        self.is_buffer_filled || self.end.is_some()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Bytes that are allocated for input and output.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.partial.capacity() + self.unsent.capacity()
    }

    /// Reads the socket until it yields plaintext. That takes one read, unless a record is incomplete or
    /// carries no data. The buffer must fit an 18 KiB record.
    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(end) = self.end.take() {
                return self.finish(*end);
            }
            let partial_len = self.partial.len();
            if matches!(self.stage, Stage::Over) || buffer.len() <= partial_len {
                return Ok(0);
            }

            // Leave space at the front for the incomplete record, which is copied only if more bytes arrive.
            let (front, room) = buffer.split_at_mut(partial_len);
            let len = self.socket.read(room)?;
            if len == 0 {
                return Ok(0);
            }
            self.is_buffer_filled = len == room.len();

            front.copy_from_slice(&mem::take(&mut self.partial));
            let plaintext_len = match self.handle_input(buffer.split_at_mut(partial_len + len).0) {
                Ok(len) => len,
                Err(error) => return self.finish(error),
            };

            // Input can cause output. Return the plaintext even if writing that output fails.
            let flushed = self.flush();
            if plaintext_len > 0 {
                return Ok(plaintext_len);
            }
            flushed?;
        }
    }

    /// Encrypts and sends a prefix of `bytes`, unless previous records are still waiting for the socket.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        if self.has_unsent() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let (Stage::Open(records), false) = (&mut self.stage, self.is_write_closed) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        let bytes = bytes.get(..WRITE_LEN_MAX).unwrap_or(bytes);
        records.encrypt(bytes, &mut self.unsent).map_err(io::Error::other)?;
        self.flush()?;
        Ok(bytes.len())
    }

    /// Sends as much of the buffered records as fits. Returns whether any bytes were sent.
    pub(crate) fn flush(&mut self) -> io::Result<bool> {
        let kept_len = self.unsent.len();
        while self.has_unsent() {
            match self.socket.write(&self.unsent) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(len) if len == self.unsent.len() => self.unsent = Vec::new(),
                Ok(len) => drop(self.unsent.drain(..len)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.unsent.len() < kept_len)
    }

    /// Sends the final record: the alert for the client's error, or `CloseNotify`.
    pub(crate) fn close(&mut self, error: Option<&Error>) {
        // The connection ends anyway, so output that cannot be sent now is dropped.
        if let (Stage::Open(records), false) = (&mut self.stage, self.is_write_closed) {
            records.encrypt_alert(error, &mut self.unsent).ok();
        }
        self.is_write_closed = true;
        self.flush().ok();
    }

    /// Decrypts the input in place, and returns the plaintext's length.
    fn handle_input(&mut self, mut input: &mut [u8]) -> Result<usize, Error> {
        if let Stage::Handshake(handshake) = &mut self.stage {
            let Some(rest_len) = handshake.handle_bytes(input, &mut self.unsent)? else { return Ok(0) };
            if let Stage::Handshake(handshake) = mem::replace(&mut self.stage, Stage::Over) {
                self.stage = Stage::Open(Box::new(handshake.finish()?));
            }
            input.copy_within(input.len() - rest_len.., 0);
            input = input.split_at_mut(rest_len).0;
        }
        let Stage::Open(records) = &mut self.stage else { return Ok(0) };
        let Decrypted { plaintext_len, records_len, end } = records.decrypt(input);
        let rejected =
            if self.is_write_closed { Ok(()) } else { records.reject_renegotiation(&mut self.unsent) };
        match end.or(rejected.err()) {
            Some(end) => self.end = Some(Box::new(end)),
            None => self.partial = input.split_at(records_len).1.to_vec(),
        }
        Ok(plaintext_len)
    }

    /// Ends the connection, and returns the result of its last read.
    fn finish(&mut self, end: Error) -> io::Result<usize> {
        self.close(Some(&end));
        let is_open = matches!(mem::replace(&mut self.stage, Stage::Over), Stage::Open(_));
        match end {
            Error::AlertReceived(AlertDescription::CloseNotify) if is_open => Ok(0),
            Error::InvalidMessage(InvalidMessage::InvalidContentType) if !is_open => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "plaintext on a TLS port; connect with TLS, such as wss://",
            )),
            error => Err(io::Error::new(io::ErrorKind::InvalidData, error)),
        }
    }
}
