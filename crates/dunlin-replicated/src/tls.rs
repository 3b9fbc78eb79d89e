//! Sets up mutual TLS from PEM files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{Credentials, trust};
use dunlin_rafthttp::PeerTls;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// A member's PEM files, and the name in the certificates of all members.
#[derive(Debug, Clone)]
pub(crate) struct TlsFiles {
    pub(crate) authority: PathBuf,
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) name: String,
}

impl TlsFiles {
    pub(crate) fn read(self) -> Result<PeerTls, Box<dyn std::error::Error>> {
        let Self { authority, certificate, key, name } = self;
        let server_name = ServerName::try_from(name.as_str())
            .map_err(|_| format!("`{name}` is not a valid name for certificates"))?;
        let mut roots = RootCertStore::empty();
        trust(&mut roots, &authority)?;
        let roots = Arc::new(roots);
        let Credentials { chain, key, .. } = Credentials::read(&certificate, &key, SystemTime::now())?;

        let provider = Arc::new(dunlin_files::crypto_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;

        // Otherwise, only the other members would learn what is wrong with this certificate.
        let (own, intermediates) = chain.split_first().ok_or("the certificate file is empty")?;
        let unusable = |usage, error| {
            format!(
                "the other members would reject {} for {usage} authentication: {error}",
                certificate.display()
            )
        };
        WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()?
            .verify_server_cert(own, intermediates, &server_name, &[], UnixTime::now())
            .map_err(|error| unusable("server", error))?;
        verifier
            .verify_client_cert(own, intermediates, UnixTime::now())
            .map_err(|error| unusable("client", error))?;

        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        Ok(PeerTls::new(Arc::new(client), Arc::new(server), move |_| name.clone()))
    }
}
