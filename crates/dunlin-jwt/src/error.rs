//! Why keys cannot be loaded, without any part of them.

use std::io;
use std::path::PathBuf;

use dunlin_files::FileError;

use crate::keys::{FILE_LEN_MAX, KEYS_MAX, SECRET_LEN_MIN};

/// Why keys cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A file or folder cannot be read.
    #[error("cannot read keys from {}", path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file is longer than the limit.
    #[error("{} is too long: a file of keys may have {FILE_LEN_MAX} bytes", path.display())]
    TooLong {
        /// The path.
        path: PathBuf,
    },
    /// A file has no usable key. The error does not show its content.
    #[error(
        "{} has neither a public key in PEM nor a key set; for a shared secret, write it as the only line of a file and set `algorithms` to HS256 alone",
        path.display()
    )]
    NoKey {
        /// The path.
        path: PathBuf,
    },
    /// A file has something other than public keys.
    #[error("expected public keys in {}, found {found}", path.display())]
    Unsuitable {
        /// The path.
        path: PathBuf,
        /// A description of the content that quotes nothing of it.
        found: &'static str,
    },
    /// A file is malformed PEM or not text.
    #[error(transparent)]
    Malformed(#[from] FileError),
    /// A file that begins as JSON is not JSON.
    #[error("{} is not valid JSON: syntax error in line {line}, column {column}", path.display())]
    Json {
        /// The path.
        path: PathBuf,
        /// The line, from 1 on.
        line: usize,
        /// The column, from 1 on.
        column: usize,
    },
    /// All keys are for algorithms that are not accepted.
    #[error("the keys in {} are for {found}, and none of these is an accepted algorithm", path.display())]
    OtherAlgorithms {
        /// The path.
        path: PathBuf,
        /// The algorithms that the keys are for.
        found: String,
    },
    /// There is no key for signatures, or there are too many keys.
    #[error("{} has no key for signatures (`use` is `sig` or absent), or more than {KEYS_MAX} keys", path.display())]
    NoneFits {
        /// The path.
        path: PathBuf,
    },
    /// The value of a shared secret is a key in PEM or JSON.
    #[error("expected a shared secret, found a key in PEM or JSON; such keys need a file or a URL")]
    PublicKeyAsSecret,
    /// A file has a shared secret that could be guessed.
    #[error("the shared secret in {} is shorter than {SECRET_LEN_MIN} bytes", path.display())]
    SecretTooShort {
        /// The path.
        path: PathBuf,
    },
    /// The URL of the keys cannot be used. The error does not show it, since it may contain a password.
    #[error("the URL of the keys {fault}")]
    Url {
        /// What is wrong with the URL.
        fault: &'static str,
    },
    /// The file of [`Builder::authority`](crate::Builder::authority) cannot be used.
    #[error("cannot use the authority for the URL of the keys")]
    Authority(#[source] FileError),
    /// No runtime is running on which keys could be fetched.
    #[error("keys at a URL must be set up within a tokio runtime")]
    NoRuntime,
}
