//! Sends requests to an admin port on this machine, and asks it whether its nodes are ready: the client side
//! of `/readyz`, for health checks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::request::Builder;
use axum::http::{Request, Response};
use dunlin::TlsFiles;
use dunlin_files::{FileError, TlsClientBuilder, certificates, crypto_provider};
use dunlin_http::{RequestBody, Transport};
use dunlin_net::connectable;
use http_body_util::{BodyExt as _, Limited};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::AdminConfig;
use crate::limits::RESPONSE_LEN_MAX;

/// An error from a readiness probe, or from another request to a local admin port.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProbeError {
    /// The port's address cannot be resolved.
    #[error("cannot resolve the admin port's address, {addr}")]
    Address {
        /// The configured address.
        addr: String,
        /// The cause, or `None` if the name resolves to no address that is usable in a URL.
        source: Option<std::io::Error>,
    },
    /// The port's certificate cannot be read.
    #[error("cannot read the admin port's certificate")]
    Certificate(#[from] FileError),
    /// The port does not respond.
    #[error("no response from {url}")]
    NoResponse {
        /// The requested URL.
        url: String,
        /// The cause.
        source: dunlin_http::Error,
    },
    /// The request timed out.
    #[error("no response from {url} within {timeout:?}")]
    TimedOut {
        /// The requested URL.
        url: String,
        /// The timeout.
        timeout: Duration,
    },
    /// The port reports that a node is not ready.
    #[error("not ready: {reason}")]
    NotReady {
        /// The reported reason.
        reason: String,
    },
    /// The port rejects the request.
    #[error("the admin port responds with {status}: {reason}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The reported reason.
        reason: String,
    },
    /// The response is cut off, or isn't the expected JSON.
    #[error("cannot read the admin port's response")]
    InvalidResponse(#[source] serde_json::Error),
}

impl AdminConfig {
    /// Asks the configured port, served by another local process, whether its nodes are ready for clients. No
    /// token is needed.
    ///
    /// Over TLS, the configured certificate is pinned and its names are ignored.
    ///
    /// # Errors
    ///
    /// [`ProbeError`] unless all nodes in that process are ready.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the probe has no side effects.
    pub async fn probe(&self, time_max: Duration) -> Result<(), ProbeError> {
        let response = self.send("/readyz", Request::builder(), RequestBody::empty(), time_max).await?;
        if response.status().is_success() {
            return Ok(());
        }
        Err(ProbeError::NotReady { reason: String::from_utf8_lossy(response.body()).trim().to_owned() })
    }

    /// Sends a request to the configured port. A response's body is empty if it can't be read.
    pub(crate) async fn send(
        &self,
        path: &str,
        request: Builder,
        body: RequestBody,
        time_max: Duration,
    ) -> Result<Response<Bytes>, ProbeError> {
        let addr = connectable(self.resolve().await?);
        let (scheme, transport) = match &self.tls {
            Some(files) => ("https", Transport::builder().tls(Arc::new(pinned(files)?))),
            None => ("http", Transport::builder()),
        };
        let url = format!("{scheme}://{addr}{path}");
        let transport = transport.build();
        let request = request.uri(&url).body(body);
        let request = request.map_err(|_| ProbeError::Address { addr: self.listen.clone(), source: None })?;

        let asking = async {
            let (head, body) = transport.round_trip(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_LEN_MAX).collect().await;
            Ok(Response::from_parts(head, body.map(|body| body.to_bytes()).unwrap_or_default()))
        };
        match timeout(time_max, asking).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(source)) => Err(ProbeError::NoResponse { url, source }),
            Err(_) => Err(ProbeError::TimedOut { url, timeout: time_max }),
        }
    }

    async fn resolve(&self) -> Result<SocketAddr, ProbeError> {
        let error = |source| ProbeError::Address { addr: self.listen.clone(), source };
        let mut found = lookup_host(&self.listen).await.map_err(|source| error(Some(source)))?;
        found.next().ok_or_else(|| error(None))
    }
}

/// A client that accepts only the certificate in these files.
fn pinned(files: &TlsFiles) -> Result<ClientConfig, FileError> {
    let certificate = certificates(&files.certificate)?.into_iter().next();
    let algorithms = crypto_provider().signature_verification_algorithms;
    Ok(TlsClientBuilder::with_verifier(Arc::new(Pinned { certificate, algorithms })).build())
}

/// Verifies that a server presents the pinned certificate and holds its private key.
#[derive(Debug)]
struct Pinned {
    certificate: Option<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.certificate.as_ref() == Some(end_entity) {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
