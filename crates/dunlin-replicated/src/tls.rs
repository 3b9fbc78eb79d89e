//! Sets up mutual TLS from PEM files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{Credentials, Roots, TlsClientBuilder, TlsServerBuilder};
use dunlin_rafthttp::PeerTls;
use rustls::pki_types::ServerName;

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
        let roots = Roots::only(&authority)?;
        let own = Credentials::read(&certificate, &key, SystemTime::now())?;

        // Otherwise, only the other members would learn what is wrong with this certificate.
        let unusable = |usage, error| {
            format!(
                "the other members would reject {} for {usage} authentication: {error}",
                certificate.display()
            )
        };
        roots.verify_server(&own.chain, &server_name).map_err(|error| unusable("server", error))?;
        roots.verify_client(&own.chain).map_err(|error| unusable("client", error))?;

        let server = TlsServerBuilder::requiring_certificates(&roots).build_with(&own)?;
        let client = TlsClientBuilder::trusting(&roots).build_with(Some(&own))?;
        Ok(PeerTls::new(Arc::new(client), Arc::new(server), move |_| name.clone()))
    }
}
