//! A client that performs the handshake with rustls, and then encrypts any record.

use std::sync::{Arc, LazyLock};

use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::crypto::cipher::{
    InboundOpaqueMessage, MessageDecrypter, MessageEncrypter, OutboundPlainMessage,
};
use rustls::crypto::ring::ALL_CIPHER_SUITES;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::kernel::KernelConnection;
use rustls::unbuffered::{ConnectionState, UnbufferedStatus};
use rustls::{
    ClientConfig, ExtractedSecrets, ProtocolVersion, RootCertStore, ServerConfig, SignatureAlgorithm,
    SupportedCipherSuite as Suite, Tls12CipherSuite, Tls13CipherSuite,
};

use crate::ciphers;
use crate::model::{HANDSHAKE, RECORDS_MAX, Record};
use crate::records::first_record_len;
use crate::server::Server;

/// The settings of both sides for each of the three ciphers in TLS 1.3 and TLS 1.2.
static CONFIGS: LazyLock<Vec<(Arc<ClientConfig>, Arc<ServerConfig>)>> = LazyLock::new(|| {
    let is_usable = |suite: &Suite| suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA);
    ALL_CIPHER_SUITES.iter().copied().filter(is_usable).map(with_short_lived_keys).map(configs).collect()
});

pub struct Client {
    schedule: KernelConnection<ClientConnectionData>,
    encrypter: Box<dyn MessageEncrypter>,
    decrypter: Box<dyn MessageDecrypter>,
    sent: u64,
    /// Records of the server's current key.
    pub received: u64,
}

impl Client {
    pub fn connect(choice: u8) -> (Self, Server) {
        let (client, server) = CONFIGS[usize::from(choice) % CONFIGS.len()].clone();
        let mut server = Server::new(server);
        let mut conn = UnbufferedClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();

        let (mut input, mut buffer, mut is_open) = (Vec::new(), [0; 1024], false);
        while !is_open {
            input.extend(server.output());
            let UnbufferedStatus { discard, state } = conn.process_tls_records(&mut input);
            match state.unwrap() {
                ConnectionState::EncodeTlsData(mut record) => {
                    let len = record.encode(&mut buffer).unwrap();
                    server.read(&buffer[..len]);
                }
                ConnectionState::TransmitTlsData(records) => records.done(),
                _ => is_open = true,
            }
            input.drain(..discard);
        }

        assert!(input.is_empty() && !server.stream.is_handshaking());
        let (ExtractedSecrets { tx: (sent, tx), rx: (received, rx) }, schedule) =
            conn.dangerous_into_kernel_connection().unwrap();
        let encrypter = ciphers::encrypter(schedule.negotiated_cipher_suite(), tx).unwrap();
        let decrypter = ciphers::decrypter(schedule.negotiated_cipher_suite(), rx).unwrap();
        (Self { schedule, encrypter, decrypter, sent, received }, server)
    }

    pub fn is_tls13(&self) -> bool {
        self.schedule.protocol_version() == ProtocolVersion::TLSv1_3
    }

    pub fn encrypt(&mut self, kind: u8, payload: &[u8]) -> Vec<u8> {
        let (typ, payload) = (kind.into(), payload.into());
        let message = OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload };
        self.sent += 1;
        self.encrypter.encrypt(message, self.sent - 1).unwrap().encode()
    }

    pub fn update_key(&mut self) {
        let (sent, secrets) = self.schedule.update_tx_secret().unwrap();
        self.encrypter = ciphers::encrypter(self.schedule.negotiated_cipher_suite(), secrets).unwrap();
        self.sent = sent;
    }

    /// Decrypts the server's records, and follows its key updates.
    pub fn decrypt(&mut self, mut bytes: &mut [u8]) -> Vec<Record> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let record = bytes.split_off_mut(..first_record_len(bytes).unwrap()).unwrap();
            let record =
                InboundOpaqueMessage::new(record[0].into(), ProtocolVersion::TLSv1_2, &mut record[5..]);
            let plain = self.decrypter.decrypt(record, self.received).unwrap();
            self.received += 1;
            assert!(self.received <= RECORDS_MAX);
            if u8::from(plain.typ) == HANDSHAKE {
                let (received, secrets) = self.schedule.update_rx_secret().unwrap();
                self.decrypter =
                    ciphers::decrypter(self.schedule.negotiated_cipher_suite(), secrets).unwrap();
                self.received = received;
            }
            records.push((plain.typ.into(), plain.payload.to_vec()));
        }
        records
    }
}

fn with_short_lived_keys(suite: Suite) -> Suite {
    let common =
        |common: &CipherSuiteCommon| CipherSuiteCommon { confidentiality_limit: RECORDS_MAX, ..*common };
    match suite {
        Suite::Tls13(suite) => {
            Suite::Tls13(Box::leak(Box::new(Tls13CipherSuite { common: common(&suite.common), ..*suite })))
        }
        Suite::Tls12(suite) => {
            Suite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common: common(&suite.common), ..*suite })))
        }
    }
}

fn configs(suite: Suite) -> (Arc<ClientConfig>, Arc<ServerConfig>) {
    let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (certificate, key) = (signed.cert.der(), signed.signing_key.serialize_der().try_into().unwrap());
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let ring = rustls::crypto::ring::default_provider();
    let provider = Arc::new(CryptoProvider { cipher_suites: vec![suite], ..ring });
    let server =
        ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[suite.version()]);
    let mut server =
        server.unwrap().with_no_client_auth().with_single_cert(vec![certificate.clone()], key).unwrap();
    server.enable_secret_extraction = true;
    // Without sessions to resume, a run does not depend on earlier ones.
    server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});

    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let client = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[suite.version()]);
    let mut client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    client.enable_secret_extraction = true;
    (Arc::new(client), Arc::new(server))
}
