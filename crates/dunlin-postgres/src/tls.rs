//! A rustls connector for the driver, with libpq's `sslmode` checks and channel binding.

mod stream;
mod verifier;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{Credentials, TlsClientBuilder, read_text};
use futures_util::future::BoxFuture;
use ring::digest::{self, Algorithm, SHA256, SHA384, SHA512};
use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

pub(crate) use self::stream::{Closer, Stream};
use self::verifier::Verifier;
use crate::error::UrlError;

/// Maps the DER identifiers of certificate signature algorithms to their channel binding hashes (RFC 5929):
/// RSA, then ECDSA.
static BINDING_HASHES: [(&[u8], &Algorithm); 6] = [
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0b", &SHA256),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0c", &SHA384),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0d", &SHA512),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02", &SHA256),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03", &SHA384),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04", &SHA512),
];

/// How strictly the server's certificate is verified. Each level includes the previous ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    #[default]
    Nothing,
    Authority,
    Name,
}

#[derive(Default)]
pub(crate) struct TlsSettings {
    pub(crate) check: Check,
    /// `None` uses the system's and the public CAs.
    pub(crate) authorities: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    /// `None` if the key is in the certificate file.
    pub(crate) key: Option<PathBuf>,
    pub(crate) needs_1_3: bool,
    pub(crate) excludes_1_3: bool,
}

impl TlsSettings {
    /// Prisma puts the CA in `sslcert`. Returns whether that is the case here, meaning neither that file nor
    /// another supplies a key.
    pub(crate) fn take_authority_of_prisma(&mut self) -> Result<bool, UrlError> {
        let (Some(path), None, None) = (&self.certificate, &self.key, &self.authorities) else {
            return Ok(false);
        };
        if read_text(path)?.contains("PRIVATE KEY") {
            return Ok(false);
        }
        self.authorities = self.certificate.take();
        self.check = self.check.max(Check::Authority);
        Ok(true)
    }
}

#[derive(Clone)]
pub(crate) struct Tls {
    connector: TlsConnector,
}

impl Tls {
    pub(crate) fn new(settings: &TlsSettings) -> Result<Self, UrlError> {
        let builder = TlsClientBuilder::with_verifier(Arc::new(Verifier::new(settings)?));
        let builder = match (settings.needs_1_3, settings.excludes_1_3) {
            (false, false) => builder,
            (true, false) => builder.only_version(&TLS13),
            (false, true) => builder.only_version(&TLS12),
            (true, true) => {
                return Err(UrlError::Tls("ssl_min_protocol_version is above ssl_max_protocol_version"));
            }
        };

        let identity = match (&settings.certificate, &settings.key) {
            (None, None) => None,
            (None, Some(_)) => return Err(UrlError::Tls("sslkey needs sslcert")),
            (Some(certificate), key) => {
                Some(Credentials::read(certificate, key.as_ref().unwrap_or(certificate), SystemTime::now())?)
            }
        };

        let mut config =
            builder.build_with(identity.as_ref()).map_err(|error| UrlError::Part(error.into()))?;
        // Servers require it for `sslnegotiation=direct`.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(Self { connector: Arc::new(config).into() })
    }

    pub(crate) fn handshake(&self, host: &str, closer: Closer) -> Handshake {
        Handshake { connector: self.connector.clone(), host: host.to_owned(), closer }
    }
}

impl MakeTlsConnect<Socket> for Tls {
    type Stream = Encrypted<Socket>;
    type TlsConnect = Handshake;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Handshake> {
        Ok(self.handshake(host, Closer::Client))
    }
}

/// Starts TLS on one connection.
pub(crate) struct Handshake {
    connector: TlsConnector,
    /// Empty for a Unix socket, which has no TLS.
    host: String,
    closer: Closer,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for Handshake {
    type Stream = Encrypted<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted<S>>>;

    fn connect(self, socket: S) -> Self::Future {
        Box::pin(async move {
            let name = ServerName::try_from(self.host)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            let socket = Box::new(self.connector.connect(name, socket).await?);
            Ok(Stream { socket, closer: self.closer })
        })
    }
}

type Encrypted<S> = Stream<Box<tokio_rustls::client::TlsStream<S>>>;

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for Encrypted<S> {
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.socket.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = certificate.and_then(|certificate| {
            let has = |id: &[u8]| certificate.windows(id.len()).any(|bytes| bytes == id);
            let (_, algorithm) = BINDING_HASHES.iter().find(|(id, _)| has(id))?;
            Some(digest::digest(algorithm, certificate).as_ref().to_vec())
        });
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}
