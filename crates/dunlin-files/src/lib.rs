//! Reads files that operators provide: certificates, private keys and other secrets. Configures TLS.
//!
//! - `text.rs`: decodes text, regardless of which editor wrote it.
//! - `secret.rs`: the two forms of a secret file. `secret/env_file.rs` reads `.env` files, and
//!   `secret/reference.rs` detects references to a secret that is stored elsewhere.
//! - `pem.rs`: sections of PEM files.
//! - `credentials.rs`: a certificate chain with its private key, checked against each other.
//! - `certificate.rs`: a certificate's validity period, key type and issuer.
//! - `der.rs`: reads DER, the certificate encoding.
//! - `tls.rs`: the TLS configurations of clients and servers. `tls/roots.rs`: the CAs that they trust.
//! - `used.rs`: when certificates in use expire.
//! - `from_files.rs`: values that are reloaded when their files change. `renewed.rs`: values that check for
//!   changes on use.
//! - `replace.rs`: rewrites a secret file, preserving its permissions.
//! - `error.rs`: why a file cannot be used.
//!
//! Invariant: errors, warnings and `Debug` output never contain file contents, since any file may hold a
//! secret.

mod certificate;
mod credentials;
mod der;
mod error;
mod from_files;
mod pem;
mod renewed;
mod replace;
mod secret;
mod text;
mod tls;
mod used;

pub use certificate::{
    Validity, common_name, is_signed_by, key_of_version_1, may_be_signed_by, unsupported_key, validity,
};
pub use credentials::{CertificateWarning, Credentials, certificates};
pub use error::{FileError, Reason, chain};
pub use from_files::{FromFiles, LOOK_INTERVAL};
pub use pem::{Section, sections};
pub use renewed::Renewed;
pub use replace::replace_secret;
pub use secret::{EnvFile, SecretFault, is_reference, secret_in, secret_lines, secrets_in};
pub use text::{FILE_LEN_MAX, decode_text, read_text, trimmed};
pub use tls::{Roots, TlsClientBuilder, TlsServerBuilder, crypto_provider};
pub use used::UsedCertificate;
