//! Tests the stream against a rustls client, over an in-memory socket that splits input and limits output.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;

use proptest::prelude::*;
use rustls::crypto::cipher::{
    InboundOpaqueMessage, MessageDecrypter, MessageEncrypter, OutboundPlainMessage,
};
use rustls::crypto::ring::{ALL_CIPHER_SUITES, cipher_suite};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::{
    AlertDescription, ClientConfig, ClientConnection, ContentType, Error, ExtractedSecrets, ProtocolVersion,
    RootCertStore, ServerConfig, SupportedCipherSuite as Suite, Tls12CipherSuite, Tls13CipherSuite,
};
use rustls_pki_types::PrivateKeyDer;

use super::{TlsStream, ciphers};

const BUFFER_LEN: usize = 64 * 1024;
const DATA: ContentType = ContentType::ApplicationData;

fn tls13() -> Suite {
    cipher_suite::TLS13_AES_128_GCM_SHA256
}

fn tls12() -> Suite {
    cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
}

/// The suites that work with the certificate of the tests.
fn suites() -> Vec<Suite> {
    let is_usable = |suite: &Suite| suite.usable_for_signature_algorithm(rustls::SignatureAlgorithm::ECDSA);
    ALL_CIPHER_SUITES.iter().copied().filter(is_usable).collect()
}

#[derive(Default)]
struct Socket {
    input: VecDeque<u8>,
    output: Vec<u8>,
    /// Bytes that writes still accept; `None` for no limit.
    room: Option<usize>,
    reads: usize,
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reads += 1;
        self.input.make_contiguous();
        if self.input.is_empty() { Err(ErrorKind::WouldBlock.into()) } else { self.input.read(buffer) }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(self.room.unwrap_or(usize::MAX));
        self.room = self.room.map(|room| room - len);
        self.output.extend_from_slice(&bytes[..len]);
        if len == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(len) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Server(TlsStream<Socket>);

impl Server {
    /// Reads new input as the event loop does. Returns the plaintext, and the result that ended the input.
    fn receive(&mut self, bytes: &[u8]) -> (Vec<u8>, Option<Result<(), ErrorKind>>) {
        self.0.socket.input.extend(bytes);
        let (mut plaintext, mut buffer) = (Vec::new(), vec![0; BUFFER_LEN]);
        loop {
            match self.0.read(&mut buffer) {
                Ok(0) => return (plaintext, Some(Ok(()))),
                Ok(len) => plaintext.extend_from_slice(&buffer[..len]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return (plaintext, None),
                Err(error) => return (plaintext, Some(Err(error.kind()))),
            }
            if !self.0.has_more_input() {
                return (plaintext, None);
            }
        }
    }

    fn output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.0.socket.output)
    }
}

struct Pair {
    client: ClientConnection,
    server: Server,
}

impl Pair {
    /// Both sides before the handshake. The client's records have at most `record_len_max` bytes.
    fn new(suite: Suite, record_len_max: Option<usize>) -> Self {
        let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(signed.signing_key.serialize_der()).unwrap();
        let provider =
            Arc::new(CryptoProvider { cipher_suites: vec![suite], ..dunlin_files::crypto_provider() });
        let server = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[suite.version()]);
        let mut server = server
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![signed.cert.der().clone()], key)
            .unwrap();
        server.enable_secret_extraction = true;
        let mut roots = RootCertStore::empty();
        roots.add(signed.cert.der().clone()).unwrap();
        let client = ClientConfig::builder_with_provider(Arc::new(dunlin_files::crypto_provider()))
            .with_safe_default_protocol_versions();
        let mut client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
        (client.enable_secret_extraction, client.max_fragment_size) = (true, record_len_max);
        let mut client = ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap()).unwrap();
        client.set_buffer_limit(None);
        Self { client, server: Server(TlsStream::new(Socket::default(), Arc::new(server)).unwrap()) }
    }

    fn open(suite: Suite) -> Self {
        let mut pair = Self::new(suite, None);
        while pair.client.wants_write() {
            assert_eq!(pair.send(b""), (Vec::new(), None));
            pair.client_receives().unwrap();
        }
        assert!(!pair.server.0.is_handshaking() && !pair.client.is_handshaking());
        pair
    }

    /// The client's next records, with this plaintext.
    fn records(&mut self, plaintext: &[u8]) -> Vec<u8> {
        self.client.writer().write_all(plaintext).unwrap();
        let mut records = Vec::new();
        while self.client.wants_write() {
            self.client.write_tls(&mut records).unwrap();
        }
        records
    }

    fn send(&mut self, plaintext: &[u8]) -> (Vec<u8>, Option<Result<(), ErrorKind>>) {
        let records = self.records(plaintext);
        self.server.receive(&records)
    }

    fn client_receives(&mut self) -> Result<Vec<u8>, Error> {
        let (output, mut plaintext) = (self.server.output(), Vec::new());
        let mut rest = &output[..];
        while !rest.is_empty() {
            assert_ne!(self.client.read_tls(&mut rest).unwrap(), 0, "records follow the last alert");
            self.client.process_new_packets()?;
            self.client.reader().read_to_end(&mut plaintext).ok();
        }
        Ok(plaintext)
    }

    fn is_client_closed(&mut self) -> bool {
        self.client.process_new_packets().unwrap().peer_has_closed()
    }
}

/// A client that encrypts any record.
struct RawClient {
    encrypter: Box<dyn MessageEncrypter>,
    sent: u64,
    decrypter: Box<dyn MessageDecrypter>,
    received: u64,
}

impl RawClient {
    fn open(suite: Suite) -> (Self, Server) {
        let Pair { client, server } = Pair::open(suite);
        let ExtractedSecrets { tx: (sent, tx), rx: (received, rx) } =
            client.dangerous_extract_secrets().unwrap();
        let encrypter = ciphers::encrypter(suite, tx).unwrap();
        (Self { encrypter, sent, decrypter: ciphers::decrypter(suite, rx).unwrap(), received }, server)
    }

    /// Level and description of the alert that is the whole output of the server.
    fn alert(&mut self, server: &mut Server) -> (u8, AlertDescription) {
        let mut output = server.output();
        let record = InboundOpaqueMessage::new(output[0].into(), ProtocolVersion::TLSv1_2, &mut output[5..]);
        let plain = self.decrypter.decrypt(record, self.received).unwrap();
        self.received += 1;
        assert_eq!(plain.typ, ContentType::Alert);
        (plain.payload[0], plain.payload[1].into())
    }

    fn records(&mut self, records: &[(ContentType, &[u8])]) -> Vec<u8> {
        let encrypt = |&(typ, plaintext): &(ContentType, &[u8])| {
            self.sent += 1;
            let message =
                OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload: plaintext.into() };
            self.encrypter.encrypt(message, self.sent - 1).unwrap().encode()
        };
        records.iter().flat_map(encrypt).collect()
    }
}

fn pattern(len: usize) -> Vec<u8> {
    (0..=250).cycle().take(len).collect()
}

fn count_records(mut bytes: &[u8]) -> usize {
    std::iter::from_fn(|| bytes.split_off(..super::records::first_record_len(bytes)?)).count()
}

/// The suite with keys that encrypt only so many records.
fn with_records_max(suite: Suite, confidentiality_limit: u64) -> Suite {
    let common = |common: &CipherSuiteCommon| CipherSuiteCommon { confidentiality_limit, ..*common };
    match suite {
        Suite::Tls13(suite) => {
            Suite::Tls13(Box::leak(Box::new(Tls13CipherSuite { common: common(&suite.common), ..*suite })))
        }
        Suite::Tls12(suite) => {
            Suite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common: common(&suite.common), ..*suite })))
        }
    }
}

const INVALID: Option<Result<(), ErrorKind>> = Some(Err(ErrorKind::InvalidData));

#[test]
fn message_takes_one_read_of_the_socket_with_every_suite() {
    assert_eq!(suites().len(), 6);
    for suite in suites() {
        let mut pair = Pair::open(suite);
        let reads = pair.server.0.socket.reads;
        assert_eq!(pair.send(b"ping"), (b"ping".to_vec(), None));
        assert_eq!(pair.server.0.socket.reads - reads, 1);
        assert_eq!(pair.server.0.write(b"pong").unwrap(), 4);
        assert_eq!(pair.client_receives().unwrap(), b"pong");
    }
}

#[test]
fn input_longer_than_the_buffer_is_read_without_another_event_and_leaves_no_buffer() {
    let (mut pair, sent) = (Pair::open(tls13()), pattern(5 * BUFFER_LEN));
    assert!(pair.send(&sent) == (sent, None));
    assert_eq!(pair.server.0.capacity(), 0);
}

#[test]
fn read_without_a_buffer_loses_no_input() {
    let mut pair = Pair::open(tls13());
    let records = pair.records(b"ping");
    assert_eq!(pair.server.receive(&records[..9]), (Vec::new(), None));
    assert_eq!(pair.server.0.read(&mut []).unwrap(), 0);
    assert_eq!(pair.server.receive(&records[9..]), (b"ping".to_vec(), None));
}

#[test]
fn full_socket_stops_writes_and_gets_the_rest_in_order() {
    let (mut pair, sent) = (Pair::open(tls13()), pattern(200_000));
    pair.server.0.socket.room = Some(10);
    let mut written = pair.server.0.write(&sent).unwrap();
    assert_eq!(written, 64 * 1024);
    assert_eq!(pair.server.0.write(&sent[written..]).unwrap_err().kind(), ErrorKind::WouldBlock);
    assert!(!pair.server.0.flush().unwrap());
    while written < sent.len() || pair.server.0.has_unsent() {
        pair.server.0.socket.room = Some(7_001);
        assert!(pair.server.0.flush().unwrap());
        if written < sent.len() {
            written += pair.server.0.write(&sent[written..]).unwrap_or(0);
        }
    }
    assert!(pair.client_receives().unwrap() == sent);
    assert_eq!(pair.server.0.capacity(), 0);
}

#[test]
fn requests_for_key_updates_get_one_update_before_the_next_data() {
    let mut pair = Pair::open(tls13());
    for _ in 0..3 {
        pair.client.refresh_traffic_keys().unwrap();
        assert_eq!(pair.send(b"ping"), (b"ping".to_vec(), None));
        assert_eq!(pair.server.output(), b"");
    }
    for records in [2, 1] {
        pair.server.0.write(b"pong").unwrap();
        assert_eq!(count_records(&pair.server.0.socket.output), records);
        assert_eq!(pair.client_receives().unwrap(), b"pong");
    }
}

#[test]
fn key_update_may_be_split_over_records() {
    let (mut client, mut server) = RawClient::open(tls13());
    let records = client.records(&[(ContentType::Handshake, &[24, 0]), (ContentType::Handshake, &[0, 1, 1])]);
    assert_eq!(server.receive(&records), (Vec::new(), None));
    server.0.write(b"pong").unwrap();
    assert_eq!(count_records(&server.output()), 2);
    assert_eq!(server.receive(&client.records(&[(DATA, b"previous key")])), (Vec::new(), INVALID));
}

#[test]
fn key_update_with_an_unknown_value_is_an_illegal_parameter() {
    let (mut client, mut server) = RawClient::open(tls13());
    let records = client.records(&[(ContentType::Handshake, &[24, 0, 0, 1, 2])]);
    assert_eq!(server.receive(&records), (Vec::new(), INVALID));
    assert_eq!(client.alert(&mut server), (2, AlertDescription::IllegalParameter));
}

#[test]
fn first_renegotiation_gets_a_warning_and_a_second_ends_the_connection() {
    for part_len in [1, 5, 7] {
        let (mut client, mut server) = RawClient::open(tls12());
        let hello = [1, 0, 0, 3, 3, 3, 0].chunks(part_len).map(|part| (ContentType::Handshake, part));
        let records: Vec<_> = hello.chain([(DATA, &b"ping"[..])]).collect();
        assert_eq!(server.receive(&client.records(&records)), (b"ping".to_vec(), None));
        assert_eq!(client.alert(&mut server), (1, AlertDescription::NoRenegotiation));
        assert_eq!(server.receive(&client.records(&records)), (Vec::new(), INVALID));
        assert_eq!(client.alert(&mut server), (2, AlertDescription::UnexpectedMessage));
    }
}

#[test]
fn key_is_replaced_at_the_limit_of_its_suite() {
    let mut pair = Pair::open(with_records_max(tls13(), 8));
    (0..70).for_each(|byte| assert_eq!(pair.server.0.write(&[byte]).unwrap(), 1));
    // The first key has also encrypted the tickets.
    assert_eq!(count_records(&pair.server.0.socket.output), 80);
    assert_eq!(pair.client_receives().unwrap(), pattern(70));
}

#[test]
fn tls12_stops_writing_at_the_limit_of_its_suite() {
    let mut pair = Pair::open(with_records_max(tls12(), 8));
    // The key has encrypted the end of the handshake, and one record is left for an alert.
    assert_eq!((0..20).filter(|&byte| pair.server.0.write(&[byte]).is_ok()).count(), 6);
    assert_eq!(pair.client_receives().unwrap(), pattern(6));
}

#[test]
fn close_notify_ends_the_input_after_its_data_and_gets_a_response() {
    for suite in [tls12(), tls13()] {
        let mut pair = Pair::open(suite);
        pair.client.writer().write_all(b"last").unwrap();
        pair.client.send_close_notify();
        let records = [pair.records(b""), b"ignored".to_vec()].concat();
        assert_eq!(pair.server.receive(&records), (b"last".to_vec(), Some(Ok(()))));
        pair.client_receives().unwrap();
        assert!(pair.is_client_closed());
    }
}

#[test]
fn close_is_the_last_record_and_input_is_still_read() {
    let mut pair = Pair::open(tls13());
    pair.server.0.close(None);
    pair.server.0.close(None);
    assert!(pair.server.0.write(b"late").is_err());
    assert_eq!(count_records(&pair.server.0.socket.output), 1);
    assert_eq!(pair.send(b"ping"), (b"ping".to_vec(), None));
    pair.client_receives().unwrap();
    assert!(pair.is_client_closed());
}

#[test]
fn changed_repeated_or_oversized_record_gets_its_alert_after_the_data_before_it() {
    type Change = fn(&[u8], &mut Vec<u8>);
    let cases: [(Change, _); 3] = [
        (|_, record| record[20] ^= 1, AlertDescription::BadRecordMac),
        (|first, record| *record = first.to_vec(), AlertDescription::BadRecordMac),
        (|_, record| *record = vec![23, 3, 3, 0x48, 1], AlertDescription::RecordOverflow),
    ];
    for suite in [tls12(), tls13()] {
        for (change, alert) in cases {
            let mut pair = Pair::open(suite);
            let (first, mut second) = (pair.records(b"good"), pair.records(b"evil"));
            let third = pair.records(b"more");
            change(&first, &mut second);
            assert_eq!(pair.server.receive(&[first, second].concat()), (b"good".to_vec(), INVALID));
            assert_eq!(pair.client_receives(), Err(Error::AlertReceived(alert)));
            assert_eq!(pair.server.receive(&third).0, b"");
        }
    }
}

#[test]
fn record_with_another_type_in_its_header_is_rejected() {
    for suite in [tls12(), tls13()] {
        let mut pair = Pair::open(suite);
        let mut record = pair.records(b"ping");
        record[0] = ContentType::Alert.into();
        assert_eq!(pair.server.receive(&record), (Vec::new(), INVALID));
    }
}

#[test]
fn only_harmless_records_may_come_between_data() {
    use ContentType::{Alert, ChangeCipherSpec, Handshake};
    // The record, and whether TLS 1.2 and TLS 1.3 continue after it.
    let cases: [((_, &[u8]), _); 12] = [
        ((DATA, b""), [true, true]),
        ((Alert, &[1, 90]), [true, true]),
        ((Alert, &[1, 100]), [true, false]),
        ((Alert, &[2, 40]), [false, false]),
        ((Alert, &[1, 90, 1]), [false, false]),
        ((ChangeCipherSpec, &[1]), [false, false]),
        ((Handshake, b""), [false, false]),
        ((Handshake, &[1, 0, 0, 0]), [true, false]),
        ((Handshake, &[24, 0]), [false, false]),
        ((Handshake, &[24, 0, 0, 1, 2]), [false, false]),
        ((Handshake, &[24, 0, 0, 1, 0, 24]), [false, false]),
        ((DATA, &[0; 16 * 1024 + 1]), [false, false]),
    ];
    for (index, (record, continues)) in cases.into_iter().enumerate() {
        for (suite, continues) in [tls12(), tls13()].into_iter().zip(continues) {
            let (mut client, mut server) = RawClient::open(suite);
            let received = server.receive(&client.records(&[(DATA, b"a"), record, (DATA, b"b")]));
            let expected = if continues { (b"ab".to_vec(), None) } else { (b"a".to_vec(), INVALID) };
            assert_eq!(received, expected, "case {index} with {suite:?}");
        }
    }
}

#[test]
fn too_many_records_without_data_end_the_connection() {
    let mut pair = Pair::open(tls13());
    for (updates, expected) in
        [(32, (b"ping".to_vec(), None)), (32, (b"ping".to_vec(), None)), (33, (Vec::new(), INVALID))]
    {
        (0..updates).for_each(|_| pair.client.refresh_traffic_keys().unwrap());
        assert_eq!(pair.send(b"ping"), expected);
    }
    let (mut client, mut server) = RawClient::open(tls12());
    assert_eq!(server.receive(&client.records(&[(DATA, &[][..]); 33])), (Vec::new(), INVALID));
}

#[test]
fn another_protocol_gets_an_alert_at_once() {
    let mut pair = Pair::new(tls13(), None);
    assert_eq!(pair.server.receive(b"GET / HTTP/1.1\r\n"), (Vec::new(), INVALID));
    assert_eq!(pair.server.output()[0], u8::from(ContentType::Alert));
}

#[test]
fn plaintext_on_a_tls_port_is_reported_as_such() {
    let (mut pair, mut buffer) = (Pair::new(tls13(), None), vec![0; BUFFER_LEN]);
    pair.server.0.socket.input.extend(b"GET / HTTP/1.1\r\n");
    let error = pair.server.0.read(&mut buffer).unwrap_err();
    assert!(error.to_string().starts_with("plaintext on a TLS port"), "{error}");
}

#[test]
fn handshake_message_in_tiny_records_is_bounded() {
    let mut pair = Pair::new(tls13(), None);
    assert_eq!(pair.server.receive(&[22, 3, 1, 0, 4, 1, 0, 0xff, 0xff]).1, None);
    let records = [22, 3, 1, 0, 1, 0].repeat(1000);
    assert_eq!((1..20).find(|_| pair.server.receive(&records).1 == INVALID), Some(11));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The first data follows the end of the client's handshake without a pause.
    #[test]
    fn plaintext_is_the_same_however_records_and_reads_are_split(
        suite in prop::sample::select(suites()),
        record_len_max in prop::option::of(32_usize..300),
        piece_len in prop_oneof![1_usize..8, 8_usize..3000, Just(usize::MAX)],
        len in 1_usize..20_000,
    ) {
        let (mut pair, mut received) = (Pair::new(suite, record_len_max), Vec::new());
        let mut records = pair.records(&pattern(len));
        while !records.is_empty() {
            for piece in records.chunks(piece_len) {
                let (plaintext, end) = pair.server.receive(piece);
                prop_assert_eq!(end, None);
                received.extend(plaintext);
            }
            pair.client_receives().unwrap();
            records = pair.records(b"");
        }
        prop_assert!(received == pattern(len));
        prop_assert_eq!(pair.server.0.capacity(), 0);
    }

    #[test]
    fn changed_bytes_cause_no_panic_and_no_other_plaintext(
        suite in prop::sample::select(suites()),
        changes in prop::collection::vec((0_usize..3, any::<prop::sample::Index>(), any::<u8>()), 1..4),
        piece_len in 1_usize..500,
    ) {
        let (mut pair, mut received) = (Pair::new(suite, Some(64)), Vec::new());
        pair.client.writer().write_all(&pattern(200)).unwrap();
        for flight in 0..3 {
            let mut records = pair.records(b"");
            for (_, at, byte) in changes.iter().filter(|change| change.0 == flight) {
                if !records.is_empty() {
                    *at.get_mut(&mut records) = *byte;
                }
            }
            records.chunks(piece_len).for_each(|piece| received.extend(pair.server.receive(piece).0));
            if pair.client_receives().is_err() {
                break;
            }
        }
        prop_assert!(pattern(200).starts_with(&received));
    }
}
