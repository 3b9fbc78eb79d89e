//! Reads files that operators provide: certificates, private keys and other secrets.
//!
//! - `text.rs`: text, whichever editor wrote it.
//! - `secret.rs`: names, quotes and comments around a secret.
//! - `pem.rs`: sections of PEM files.
//! - `credentials.rs`: a certificate chain with its private key, checked against each other.
//! - `certificate.rs`: validity, kind of key and issuer of one certificate.
//! - `der.rs`: the encoding of certificates.
//! - `authorities.rs`: certificates of trusted authorities.
//! - `used.rs`: when certificates in use expire.
//! - `from_files.rs`: values that are read again when their files change. `renewed.rs`: those that are checked when they are used.
//! - `replace.rs`: writes a file with secrets, and keeps who may read it.
//! - `error.rs`: why a file cannot be used.
//!
//! Invariant: no error, warning or `Debug` output contains a byte of a file, since any file may hold a secret.

mod authorities;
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
mod used;

pub use authorities::trust;
pub use certificate::{
    Validity, common_name, is_signed_by, key_of_version_1, may_be_signed_by, unsupported_key, validity,
};
pub use credentials::{CertificateWarning, Credentials, certificates, private_key};
pub use error::{FileError, Reason, chain};
pub use from_files::{FromFiles, LOOK_INTERVAL};
pub use pem::{Section, sections};
pub use renewed::Renewed;
pub use replace::replace_secret;
pub use secret::{
    literal_secret, only_secret_line, secret_assignment, secret_lines, secret_value, warn_if_misread,
};
pub use text::{FILE_LEN_MAX, decode_text, env_assignment, read_text, trimmed};
pub use used::UsedCertificate;
