//! The table of `docs/design/005-tls-records.md`, for whole records without encryption.

pub const PLAINTEXT_LEN_MAX: usize = 16 * 1024;
/// Records of one key of the server: so few that a script reaches the limit.
pub const RECORDS_MAX: u64 = 8;

const ALERT: u8 = 21;
pub const HANDSHAKE: u8 = 22;
pub const DATA: u8 = 23;

const WARNING: u8 = 1;
const FATAL: u8 = 2;
const CLOSE_NOTIFY: u8 = 0;
const UNEXPECTED_MESSAGE: u8 = 10;
pub const BAD_RECORD_MAC: u8 = 20;
const RECORD_OVERFLOW: u8 = 22;
const ILLEGAL_PARAMETER: u8 = 47;
const USER_CANCELED: u8 = 90;
const NO_RENEGOTIATION: u8 = 100;

/// Type and plaintext.
pub type Record = (u8, Vec<u8>);

/// How the client's input has ended.
#[derive(Debug, PartialEq)]
pub enum End {
    Closed,
    Failed,
}

#[derive(Default)]
pub struct Model {
    /// The data that the server has to read.
    pub plaintext: Vec<u8>,
    pub end: Option<End>,
    /// The records that the server has to send.
    pub output: Vec<Record>,
    /// Valid key updates of the client.
    pub client_updates: usize,
    is_tls13: bool,
    /// Records of the server's current key.
    sent: u64,
    /// An incomplete handshake message.
    message: Vec<u8>,
    without_data: usize,
    is_update_requested: bool,
    has_seen_hello: bool,
    is_write_closed: bool,
}

impl Model {
    pub fn new(is_tls13: bool, sent: u64) -> Self {
        Self { is_tls13, sent, ..Self::default() }
    }

    pub fn handle_record(&mut self, mut kind: u8, mut payload: &[u8]) {
        if self.end.is_some() {
            return;
        }
        if payload.len() > PLAINTEXT_LEN_MAX {
            return self.fail(RECORD_OVERFLOW);
        }

        // In TLS 1.3 the type is the last byte before the padding of zeros.
        while let (true, 0, [rest @ .., last]) = (self.is_tls13, kind, payload) {
            (kind, payload) = (*last, rest);
        }

        self.without_data = if kind == DATA && !payload.is_empty() { 0 } else { self.without_data + 1 };
        match (kind, payload) {
            (HANDSHAKE, [_, ..]) => self.handle_handshake(payload),
            _ if !self.message.is_empty() => self.fail(UNEXPECTED_MESSAGE),
            (DATA, _) => self.plaintext.extend_from_slice(payload),
            (ALERT, [_, CLOSE_NOTIFY]) => {
                self.close();
                self.end = Some(End::Closed);
            }
            (ALERT, &[WARNING, description]) if description == USER_CANCELED || !self.is_tls13 => {}
            (ALERT, [_, _]) => (self.end, self.is_write_closed) = (Some(End::Failed), true),
            _ => self.fail(UNEXPECTED_MESSAGE),
        }

        if self.without_data > 32 {
            self.fail(UNEXPECTED_MESSAGE);
        }
    }

    /// Returns the length that the server has to accept.
    pub fn write(&mut self, bytes: &[u8]) -> Option<usize> {
        for part in bytes.chunks(PLAINTEXT_LEN_MAX) {
            if self.is_tls13 && (self.is_update_requested || self.sent == RECORDS_MAX - 1) {
                self.send(HANDSHAKE, &[24, 0, 0, 1, 0]);
                (self.sent, self.is_update_requested) = (0, false);
            }
            if self.sent == RECORDS_MAX - 1 {
                return None;
            }
            self.send(DATA, part);
        }
        (!self.is_write_closed).then_some(bytes.len())
    }

    pub fn close(&mut self) {
        self.send(ALERT, &[WARNING, CLOSE_NOTIFY]);
        self.is_write_closed = true;
    }

    pub fn fail(&mut self, description: u8) {
        self.send(ALERT, &[FATAL, description]);
        self.is_write_closed = true;
        self.end.get_or_insert(End::Failed);
    }

    fn handle_handshake(&mut self, part: &[u8]) {
        let message = [&std::mem::take(&mut self.message), part].concat();
        match (self.is_tls13, &message[..]) {
            _ if self.has_seen_hello => self.fail(UNEXPECTED_MESSAGE),
            (true, [24] | [24, 0] | [24, 0, 0] | [24, 0, 0, 1]) | (false, [1] | [1, _] | [1, _, _]) => {
                self.message = message;
            }
            (true, [24, 0, 0, 1, 2..=255]) => self.fail(ILLEGAL_PARAMETER),
            (true, &[24, 0, 0, 1, request]) => {
                self.client_updates += 1;
                self.is_update_requested |= request == 1;
            }
            (false, &[1, high, middle, low, ..]) => {
                match 4 + u32::from_be_bytes([0, high, middle, low]) as usize {
                    len if len > PLAINTEXT_LEN_MAX || len < message.len() => self.fail(UNEXPECTED_MESSAGE),
                    len if len > message.len() => self.message = message,
                    _ => {
                        self.has_seen_hello = true;
                        if self.sent < RECORDS_MAX - 1 {
                            self.send(ALERT, &[WARNING, NO_RENEGOTIATION]);
                        }
                    }
                }
            }
            _ => self.fail(UNEXPECTED_MESSAGE),
        }
    }

    fn send(&mut self, kind: u8, payload: &[u8]) {
        if !self.is_write_closed {
            self.output.push((kind, payload.to_vec()));
            self.sent += 1;
        }
    }
}
