//! Asks an admin port on this machine whether its nodes are ready: the client side of `/readyz`, for health checks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use dunlin::TlsFiles;
use dunlin_files::{FileError, certificates};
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
use crate::limits::BODY_LEN_MAX;

/// Why no ready node was found at an admin port.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProbeError {
    /// The address of the port cannot be resolved.
    #[error("cannot resolve the admin port's address, {addr}")]
    Address {
        /// The configured address.
        addr: String,
        /// The cause; missing if the name has no address that a URL can contain.
        source: Option<std::io::Error>,
    },
    /// The certificate of the port cannot be read.
    #[error("cannot read the admin port's certificate")]
    Certificate(#[from] FileError),
    /// The port does not answer.
    #[error("no response from {url}")]
    NoAnswer {
        /// The requested URL.
        url: String,
        /// The cause.
        source: dunlin_http::Error,
    },
    /// The port did not answer in time.
    #[error("no response from {url} within {timeout:?}")]
    TimedOut {
        /// The requested URL.
        url: String,
        /// The time limit.
        timeout: Duration,
    },
    /// The port answers that a node is not ready.
    #[error("not ready: {reason}")]
    NotReady {
        /// The reason that the port gives.
        reason: String,
    },
}

impl AdminConfig {
    /// Asks the port of this configuration, which another process on this machine serves, whether its nodes are ready for clients. No token is needed.
    ///
    /// Over TLS exactly the certificate of the configuration is accepted, whatever names it has.
    ///
    /// # Errors
    ///
    /// [`ProbeError`] unless all nodes of that process are ready.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: nothing is changed.
    pub async fn probe(&self, time_max: Duration) -> Result<(), ProbeError> {
        let addr = connectable(self.resolve().await?);
        let (scheme, transport) = match &self.tls {
            Some(files) => ("https", Transport::builder().tls(Arc::new(pinned(files)?))),
            None => ("http", Transport::builder()),
        };
        let url = format!("{scheme}://{addr}/readyz");
        let transport = transport.build();
        let request = Request::get(&url).body(RequestBody::empty());
        let request = request.map_err(|_| ProbeError::Address { addr: self.listen.clone(), source: None })?;
        let asking = async {
            let response = transport.round_trip(request).await?;
            let is_ready = response.status().is_success();
            let body = Limited::new(response.into_body(), BODY_LEN_MAX).collect().await;
            Ok((is_ready, body.map(|body| body.to_bytes()).unwrap_or_default()))
        };
        match timeout(time_max, asking).await {
            Ok(Ok((true, _))) => Ok(()),
            Ok(Ok((false, body))) => {
                Err(ProbeError::NotReady { reason: String::from_utf8_lossy(&body).trim().to_owned() })
            }
            Ok(Err(source)) => Err(ProbeError::NoAnswer { url, source }),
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
    let provider = rustls::crypto::ring::default_provider();
    let algorithms = provider.signature_verification_algorithms;
    let versions =
        ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let versions = versions.expect("ring supports the default versions of TLS");
    let verifier = Arc::new(Pinned { certificate, algorithms });
    Ok(versions.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Verifies that a server has one known certificate and its private key.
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
