//! Key loading errors. They never include key material.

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
    /// A key file exceeds the size limit.
    #[error("{} is too long: the limit for a key file is {FILE_LEN_MAX} bytes", path.display())]
    TooLong {
        /// The path.
        path: PathBuf,
    },
    /// A file contains no usable key. The error doesn't quote the file.
    #[error(
        "{} contains neither a PEM public key nor a key set (JWKS); for a shared secret, write it as the \
         only line of a file or as JWT_SECRET in a .env file, and set `algorithms` to HS256 alone",
        path.display()
    )]
    NoKey {
        /// The path.
        path: PathBuf,
    },
    /// A file contains something other than public keys.
    #[error("expected public keys in {}, found {found}", path.display())]
    Unsuitable {
        /// The path.
        path: PathBuf,
        /// A description of the content that doesn't quote it.
        found: &'static str,
    },
    /// A file is malformed PEM, is not text, or doesn't clearly state a secret.
    #[error(transparent)]
    Malformed(#[from] FileError),
    /// A file starts like JSON, but has a syntax error.
    #[error("{} is not valid JSON: syntax error in line {line}, column {column}", path.display())]
    Json {
        /// The path.
        path: PathBuf,
        /// The line, starting at 1.
        line: usize,
        /// The column, starting at 1.
        column: usize,
    },
    /// None of the keys works with an accepted algorithm.
    #[error("the keys in {} are for {found}, and none of these is an accepted algorithm", path.display())]
    OtherAlgorithms {
        /// The path.
        path: PathBuf,
        /// The algorithms that the keys support.
        found: String,
    },
    /// There is no signature key, or there are too many keys.
    #[error(
        "{} contains no signing key (`use` is `sig` or absent), or more than {KEYS_MAX} keys",
        path.display()
    )]
    NoneFits {
        /// The path.
        path: PathBuf,
    },
    /// A PEM or JSON key was passed as a shared secret.
    #[error("expected a shared secret, found a key in PEM or JSON; such keys need a file or a URL")]
    PublicKeyAsSecret,
    /// A shared secret is short enough to be guessed.
    #[error("the shared secret in {} is shorter than {SECRET_LEN_MIN} bytes", path.display())]
    SecretTooShort {
        /// The path.
        path: PathBuf,
    },
    /// The key URL is unusable. The error omits the URL, because it may contain a password.
    #[error("the JWKS URL {fault}")]
    Url {
        /// What is wrong with the URL.
        fault: &'static str,
    },
    /// Keys come from a URL, but no issuer is required.
    #[error(
        "a key URL needs an issuer, because a provider may sign its other customers' tokens with the same \
         keys; set `issuers = [\"https://…\"]` (`Builder::issuer` in Rust) to the `iss` of your tokens"
    )]
    NoIssuer,
    /// The file passed to [`Builder::authority`](crate::Builder::authority) is unusable.
    #[error("cannot load the CA certificate for the JWKS URL")]
    Authority(#[source] FileError),
    /// Fetching keys from a URL requires a running tokio runtime.
    #[error("a JWKS URL must be set up within a tokio runtime")]
    NoRuntime,
}
