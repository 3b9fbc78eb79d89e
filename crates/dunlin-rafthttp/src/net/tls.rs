//! Authenticates peers with mutual TLS, binding the name in a certificate to a member ID.

use std::sync::Arc;

use dunlin_http::dial::{Connection, DialContext};
use dunlin_http::{BoxError, Builder};
use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use webpki::EndEntityCert;

use crate::core::MemberId;
use crate::limits::TLS_HANDSHAKE_TIMEOUT;

/// Returns the name that a member's certificate must contain.
type NameOf = Arc<dyn Fn(MemberId) -> String + Send + Sync>;

/// Mutual TLS between members. Each side checks that the other's certificate contains the expected name,
/// which the function passed to [`PeerTls::new`] derives from the member ID. The member's address does not
/// matter.
#[derive(Clone)]
pub struct PeerTls {
    current: Arc<RwLock<Configs>>,
    name_of: NameOf,
}

/// The configurations for new connections.
#[derive(Clone)]
struct Configs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl PeerTls {
    /// `client` must present a certificate and `server` must require one (`WebPkiClientVerifier`). Both must
    /// trust only the certificate authority of this cluster, because every certificate that it signs can
    /// authenticate as a member.
    #[must_use]
    pub fn new(
        client: Arc<ClientConfig>,
        server: Arc<ServerConfig>,
        name_of: impl Fn(MemberId) -> String + Send + Sync + 'static,
    ) -> Self {
        let current = Arc::new(RwLock::new(Configs { client, server }));
        Self { current, name_of: Arc::new(name_of) }
    }

    /// Replaces the configurations for new connections, in this value and all its clones. Open connections
    /// keep theirs. Use it when certificates are renewed.
    pub fn replace(&self, client: Arc<ClientConfig>, server: Arc<ServerConfig>) {
        *self.current.write() = Configs { client, server };
    }

    fn current(&self) -> Configs {
        self.current.read().clone()
    }

    /// Configures an HTTP client so that it connects only to servers that authenticate as the member `id`.
    pub(crate) fn apply(&self, builder: Builder, id: MemberId) -> Builder {
        let tls = self.clone();
        let name = (self.name_of)(id);
        builder.dial_tls(move |cx: DialContext| {
            let client = tls.current().client;
            let name = name.clone();
            async move {
                let stream = TcpStream::connect((cx.target.host.as_str(), cx.target.port)).await?;
                stream.set_nodelay(true)?;
                let local = stream.local_addr().ok();
                let remote = stream.peer_addr().ok();
                let name = ServerName::try_from(name)?;
                let stream = TlsConnector::from(client).connect(name, stream).await?;
                Ok::<_, BoxError>(Connection::new(stream).with_addrs(local, remote))
            }
        })
    }

    /// Accepts a TLS connection and returns it with the identity of the client.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<(TlsStream<TcpStream>, Identity), BoxError> {
        let accepting = TlsAcceptor::from(self.current().server).accept(stream);
        let stream = timeout(TLS_HANDSHAKE_TIMEOUT, accepting).await??;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = certificates.first().map(|certificate| certificate.clone().into_owned());
        let identity = Identity::Proven { certificate, name_of: self.name_of.clone() };
        Ok((stream, identity))
    }
}

impl std::fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerTls").finish_non_exhaustive()
    }
}

/// The members that the other side of a connection may act as.
#[derive(Clone, Default)]
pub(crate) enum Identity {
    /// Any member: the connection does not use TLS and the network is trusted.
    #[default]
    Trusted,
    /// The members whose names are in the certificate.
    Proven { certificate: Option<CertificateDer<'static>>, name_of: NameOf },
}

impl Identity {
    /// Whether the other side may act as the member `id`.
    pub(crate) fn may_be(&self, id: MemberId) -> bool {
        match self {
            Self::Trusted => true,
            Self::Proven { certificate, name_of } => {
                let Some(certificate) = certificate else { return false };
                let Ok(name) = ServerName::try_from(name_of(id)) else { return false };
                let certificate = EndEntityCert::try_from(certificate);
                certificate
                    .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(&name).is_ok())
            }
        }
    }
}
