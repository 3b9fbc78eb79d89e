//! The TLS record layer after the handshake: application data, alerts and key updates (RFC 8446, 4.6.3 and 5;
//! RFC 5246, 6.2).
//!
//! rustls encrypts, decrypts and derives keys. This type stores only the keys, because a rustls connection is
//! several times as large (`docs/design/005-tls-records.md`). It owns no socket and no buffer.
//!
//! Invariants: a key never encrypts two records with the same number, or more records than its suite allows;
//! input causes no output, except one key update before the next application data and one rejection of a
//! renegotiation; after [`Records::decrypt`] fails, the caller passes no more input.

use rustls::crypto::cipher::{
    InboundOpaqueMessage, MessageDecrypter, MessageEncrypter, OutboundPlainMessage,
};
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{
    AlertDescription, ContentType, Error, ExtractedSecrets, InvalidMessage, PeerMisbehaved, ProtocolVersion,
};

use super::ciphers;

/// Type, version and length.
const HEADER_LEN: usize = 5;
/// The maximum plaintext per record.
const PLAINTEXT_LEN_MAX: usize = 16 * 1024;
/// The maximum record size, including the header and encryption overhead.
const RECORD_LEN_MAX: usize = HEADER_LEN + PLAINTEXT_LEN_MAX + 2048;
/// The limit on consecutive records without application data. They use CPU, but no rate limit counts them.
const WITHOUT_DATA_MAX: u8 = 32;
const WARNING: u8 = 1;
const FATAL: u8 = 2;
/// The `KeyUpdate` message. Its last byte is 1 if the sender asks for an update in return.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
const KEY_UPDATE_REQUEST: [u8; 5] = [24, 0, 0, 1, 1];
/// Type of the message that starts a renegotiation in TLS 1.2.
const CLIENT_HELLO: u8 = 1;

/// The keys and record numbers of both directions.
pub(super) struct Records {
    /// Derives the next keys.
    schedule: KernelConnection<ServerConnectionData>,
    decrypter: Box<dyn MessageDecrypter>,
    encrypter: Box<dyn MessageEncrypter>,
    /// Records that were decrypted with the current key.
    received: u64,
    /// Records that were encrypted with the current key.
    sent: u64,
    /// The first bytes of a handshake message that is split over records.
    fragment: Vec<u8>,
    /// Whether the client has requested a key update. One update satisfies any number of requests.
    is_update_requested: bool,
    renegotiation: Renegotiation,
    /// Records since the last one with application data.
    without_data: u8,
}

/// As in rustls, a client's first request receives a warning, and a second one closes the connection.
#[derive(PartialEq)]
enum Renegotiation {
    NotRequested,
    Requested,
    Rejected,
}

#[derive(Debug, Default)]
pub(super) struct Decrypted {
    /// Length of the plaintext, which is now at the start of the buffer.
    pub(super) plaintext_len: usize,
    /// The length of the complete records. The bytes after them are unchanged.
    pub(super) records_len: usize,
    /// Why the input ends after the plaintext. A clean close is the `CloseNotify` alert.
    pub(super) end: Option<Error>,
}

impl Records {
    pub(super) fn new(
        secrets: ExtractedSecrets,
        schedule: KernelConnection<ServerConnectionData>,
    ) -> Result<Self, Error> {
        let ExtractedSecrets { tx: (sent, tx), rx: (received, rx) } = secrets;
        let suite = schedule.negotiated_cipher_suite();
        Ok(Self {
            schedule,
            decrypter: ciphers::decrypter(suite, rx)?,
            encrypter: ciphers::encrypter(suite, tx)?,
            received,
            sent,
            fragment: Vec::new(),
            is_update_requested: false,
            renegotiation: Renegotiation::NotRequested,
            without_data: 0,
        })
    }

    /// Decrypts the complete records at the start of `buffer` in place.
    pub(super) fn decrypt(&mut self, buffer: &mut [u8]) -> Decrypted {
        let mut done = Decrypted::default();
        done.end = self.decrypt_into(buffer, &mut done).err();
        done
    }

    /// Encrypts `plaintext` and appends it as application data records.
    pub(super) fn encrypt(&mut self, plaintext: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
        for part in plaintext.chunks(PLAINTEXT_LEN_MAX) {
            if self.is_update_requested || self.is_key_exhausted() {
                self.update_own_key(out)?;
            }
            self.append(ContentType::ApplicationData, part, out)?;
        }
        Ok(())
    }

    /// Appends the `NoRenegotiation` warning, if the client is waiting for it.
    pub(super) fn reject_renegotiation(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        if self.renegotiation != Renegotiation::Requested || self.is_key_exhausted() {
            return Ok(());
        }
        self.renegotiation = Renegotiation::Rejected;
        self.append(ContentType::Alert, &[WARNING, AlertDescription::NoRenegotiation.into()], out)
    }

    /// Appends the final record: the alert for the client's error, or `CloseNotify`.
    pub(super) fn encrypt_alert(&mut self, error: Option<&Error>, out: &mut Vec<u8>) -> Result<(), Error> {
        let (level, description) = match error {
            None | Some(Error::AlertReceived(AlertDescription::CloseNotify)) => {
                (WARNING, AlertDescription::CloseNotify)
            }
            Some(Error::AlertReceived(_)) => return Ok(()),
            Some(Error::DecryptError) => (FATAL, AlertDescription::BadRecordMac),
            Some(Error::PeerSentOversizedRecord) => (FATAL, AlertDescription::RecordOverflow),
            Some(Error::InvalidMessage(InvalidMessage::InvalidKeyUpdate)) => {
                (FATAL, AlertDescription::IllegalParameter)
            }
            Some(_) => (FATAL, AlertDescription::UnexpectedMessage),
        };
        self.append(ContentType::Alert, &[level, description.into()], out)
    }

    fn decrypt_into(&mut self, buffer: &mut [u8], done: &mut Decrypted) -> Result<(), Error> {
        let base = buffer.as_ptr().addr();
        while let Some(rest) = buffer.get_mut(done.records_len..)
            && let Some(len) = first_record_len(rest)
        {
            if len > RECORD_LEN_MAX {
                return Err(Error::PeerSentOversizedRecord);
            }

            let Some(record) = rest.get_mut(..len) else { break };
            let data = self.handle_record(record)?;
            if !data.is_empty() {
                // Records are decrypted in place, so move the plaintext next to that of the previous ones.
                let start = data.as_ptr().addr() - base;
                let data_len = data.len();
                buffer.copy_within(start..start + data_len, done.plaintext_len);
                done.plaintext_len += data_len;
            }
            done.records_len += len;
        }
        Ok(())
    }

    /// Decrypts a complete record in place, and returns its application data.
    fn handle_record<'a>(&mut self, record: &'a mut [u8]) -> Result<&'a [u8], Error> {
        let Some((&mut [kind, major, minor, ..], payload)) = record.split_first_chunk_mut::<HEADER_LEN>()
        else {
            return Ok(&[]);
        };

        let kind = ContentType::from(kind);
        let version = u16::from_be_bytes([major, minor]).into();
        // The TLS 1.3 cipher assumes this type without checking it.
        if self.is_tls13() && kind != ContentType::ApplicationData {
            return Err(unexpected(kind));
        }

        let plain =
            self.decrypter.decrypt(InboundOpaqueMessage::new(kind, version, payload), self.received)?;
        self.received += 1;

        match (plain.typ, plain.payload) {
            (ContentType::Handshake, part @ [_, ..]) if self.is_tls13() => self.handle_key_update(part)?,
            (ContentType::Handshake, part @ [_, ..]) => self.handle_client_hello(part)?,
            _ if !self.fragment.is_empty() => {
                return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
            }
            (ContentType::ApplicationData, []) => {}
            (ContentType::ApplicationData, data) => {
                self.without_data = 0;
                return Ok(data);
            }
            (ContentType::Alert, &[level, description]) => self.check_alert(level, description.into())?,
            (kind, _) => return Err(unexpected(kind)),
        }

        if self.without_data == WITHOUT_DATA_MAX {
            return Err(PeerMisbehaved::TooManyEmptyFragments.into());
        }
        self.without_data += 1;
        Ok(&[])
    }

    /// Handles part of a TLS 1.3 handshake message. Only a key update that ends with its record is valid.
    fn handle_key_update(&mut self, part: &[u8]) -> Result<(), Error> {
        let message = [&std::mem::take(&mut self.fragment), part].concat();
        if message == KEY_UPDATE || message == KEY_UPDATE_REQUEST {
            let (received, secrets) = self.schedule.update_rx_secret()?;
            self.decrypter = ciphers::decrypter(self.schedule.negotiated_cipher_suite(), secrets)?;
            self.received = received;
            self.is_update_requested |= message == KEY_UPDATE_REQUEST;
        } else if KEY_UPDATE.starts_with(&message) {
            self.fragment = message;
        } else if let [24, 0, 0, 1, _] = message[..] {
            return Err(InvalidMessage::InvalidKeyUpdate.into());
        } else {
            return Err(unexpected(ContentType::Handshake));
        }
        Ok(())
    }

    /// Handles part of a TLS 1.2 handshake message. Only one `ClientHello` is valid; its content is ignored.
    fn handle_client_hello(&mut self, part: &[u8]) -> Result<(), Error> {
        if self.renegotiation != Renegotiation::NotRequested {
            return Err(PeerMisbehaved::TooManyRenegotiationRequests.into());
        }

        let message = [&std::mem::take(&mut self.fragment), part].concat();
        let len = match message[..] {
            [CLIENT_HELLO, 0, high, low, ..] => 4 + usize::from(u16::from_be_bytes([high, low])),
            [CLIENT_HELLO, ..] if message.len() < 4 => 4,
            _ => return Err(unexpected(ContentType::Handshake)),
        };
        if !(message.len()..=PLAINTEXT_LEN_MAX).contains(&len) {
            return Err(unexpected(ContentType::Handshake));
        }

        if message.len() == len {
            self.renegotiation = Renegotiation::Requested;
        } else {
            self.fragment = message;
        }
        Ok(())
    }

    /// Fails if this alert closes the connection.
    fn check_alert(&self, level: u8, description: AlertDescription) -> Result<(), Error> {
        let is_ignored = match description {
            AlertDescription::CloseNotify => false,
            AlertDescription::UserCanceled => level == WARNING,
            _ => level == WARNING && !self.is_tls13(),
        };
        if is_ignored { Ok(()) } else { Err(Error::AlertReceived(description)) }
    }

    fn update_own_key(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        if !self.is_tls13() {
            return Err(Error::General("the key is exhausted, and TLS 1.2 cannot replace it".to_owned()));
        }
        let (sent, secrets) = self.schedule.update_tx_secret()?;
        let encrypter = ciphers::encrypter(self.schedule.negotiated_cipher_suite(), secrets)?;
        self.append(ContentType::Handshake, &KEY_UPDATE, out)?;
        self.encrypter = encrypter;
        self.sent = sent;
        self.is_update_requested = false;
        Ok(())
    }

    fn append(&mut self, typ: ContentType, plaintext: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
        // TLS 1.3 records carry this version too.
        let message =
            OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload: plaintext.into() };
        let record = self.encrypter.encrypt(message, self.sent)?.encode();
        self.sent += 1;
        if out.is_empty() {
            *out = record;
        } else {
            out.extend_from_slice(&record);
        }
        Ok(())
    }

    /// Whether the key has only one record left, which is reserved for the key update or the final alert.
    fn is_key_exhausted(&self) -> bool {
        self.sent + 1 >= ciphers::records_max(self.schedule.negotiated_cipher_suite())
    }

    fn is_tls13(&self) -> bool {
        self.schedule.protocol_version() == ProtocolVersion::TLSv1_3
    }
}

/// Returns the first record's length including its header, or `None` if the header is incomplete.
pub(super) fn first_record_len(bytes: &[u8]) -> Option<usize> {
    let &[.., high, low] = bytes.first_chunk::<HEADER_LEN>()?;
    Some(HEADER_LEN + usize::from(u16::from_be_bytes([high, low])))
}

fn unexpected(got_type: ContentType) -> Error {
    Error::InappropriateMessage { expect_types: vec![ContentType::ApplicationData], got_type }
}
