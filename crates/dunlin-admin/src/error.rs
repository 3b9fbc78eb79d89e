//! Errors of the admin port.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use dunlin_files::FileError;

/// Why the admin port cannot start.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// Other machines can connect to the port, and it has no token.
    #[error("other machines can connect to the admin port on {addr}: set a token, or listen on loopback")]
    Open {
        /// Address of the port.
        addr: SocketAddr,
    },
    /// The address cannot be used.
    #[error("the admin port cannot listen on {addr}")]
    Bind {
        /// The address.
        addr: String,
        /// The cause.
        source: Arc<io::Error>,
    },
    /// The file of the token cannot be read.
    #[error("cannot read the admin token from {}", path.display())]
    TokenFile {
        /// Its location.
        path: PathBuf,
        /// The cause.
        source: Arc<io::Error>,
    },
    /// The token has characters that are invalid in an HTTP header.
    #[error("the admin token must be one line of printable ASCII characters")]
    TokenInvalid,
    /// The token is too short.
    #[error("the admin token has {len} characters; the minimum is {}", crate::limits::TOKEN_LEN_MIN)]
    TokenTooShort {
        /// Its length in characters.
        len: usize,
    },
    /// The certificate of the port cannot be used.
    #[error("cannot use the admin port's certificate")]
    Tls(#[from] Arc<dunlin::TlsError>),
    /// The authority for other nodes' admin ports cannot be read.
    #[error("cannot read the CA certificate for other nodes' admin ports from {}", path.display())]
    Authority {
        /// Its location.
        path: PathBuf,
        /// The cause.
        source: Arc<rustls_pki_types::pem::Error>,
    },
    /// The content of a file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// The process has another global recorder of metrics.
    #[error("the process already has another metrics recorder")]
    Recorder,
}
