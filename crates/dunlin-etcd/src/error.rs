//! Errors when a client is made.

/// Why a client could not be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EtcdError {
    /// The URL of a member is invalid.
    #[error("`{url}` is not a valid URL for an etcd member")]
    Url {
        /// The URL, without a user, password or query.
        url: String,
        /// The cause.
        source: tonic::transport::Error,
    },
    /// No URL was given.
    #[error("no etcd members are configured")]
    Nobody,
    /// The prefix is empty, so that all keys of the cluster would belong to the registry.
    #[error("the etcd key prefix is empty")]
    PrefixEmpty,
    /// A file with a password or a certificate cannot be used.
    #[error(transparent)]
    File(#[from] dunlin_files::FileError),
    /// The certificates or the private key are invalid, or do not belong together.
    #[error("invalid TLS certificates")]
    Certificates(#[from] rustls::Error),
    /// TLS cannot be set up with the given configuration.
    #[cfg(feature = "tls")]
    #[error("cannot set up TLS")]
    Tls {
        /// The cause.
        source: tonic::transport::Error,
    },
}
