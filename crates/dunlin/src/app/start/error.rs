//! [`StartError`], with a variant for each step of the startup that can fail.

use std::io;
use std::sync::Arc;

use crate::edge::TlsError;
use crate::service::{BuildError, StartError as ServiceError};

/// Why an application failed to start.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The application has already been started.
    #[error("the application was already started")]
    Again,
    /// The routes are invalid.
    #[error("invalid routes")]
    Routes(#[from] BuildError),
    /// The route dictionary is invalid.
    #[error("invalid route dictionary")]
    Dictionary(#[from] dunlin_wire::DictionaryError),
    /// The settings that another crate has added, such as those of channels, are invalid.
    #[error(transparent)]
    Extension(Arc<dyn std::error::Error + Send + Sync>),
    /// A service failed to start.
    #[error("a service failed to start")]
    Service(#[from] Arc<ServiceError>),
    /// An address could not be bound.
    #[error("could not listen on `{addr}`")]
    Bind {
        /// The address.
        addr: String,
        /// The operating system's error.
        #[source]
        source: Arc<io::Error>,
    },
    /// A proxy address or network is invalid.
    #[error("invalid proxy address or network `{range}`; use a form like 10.0.0.7 or 10.0.0.0/8")]
    ProxyRange {
        /// The invalid value.
        range: String,
    },
    /// A header of [`App::page_header`](crate::App::page_header) is invalid.
    #[error("invalid header `{name}` for pages: {problem}")]
    PageHeader {
        /// The header's name.
        name: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// Logins read cookies, and every origin is allowed.
    #[error(
        "logins use cookies and every origin is allowed, so any website could connect as its visitor; list \
         your own, as in `gate.origin = OriginPolicy::List(vec![\"https://game.example\".into()])`"
    )]
    CookiesFromAnyOrigin,
    /// TLS files are missing or invalid.
    #[error("could not set up TLS")]
    Tls(#[from] Arc<TlsError>),
    /// The node could not join its cluster.
    #[cfg(feature = "cluster")]
    #[error("could not join the cluster")]
    Cluster(#[source] dunlin_links::StartError),
    /// The node is part of a cluster, but its room store isn't shared with the other nodes.
    #[cfg(feature = "cluster")]
    #[error(
        "the room store supports only one node, but this node is in a cluster: use a store that all nodes \
         share"
    )]
    RoomStoreNotShared,
    /// The system ran out of threads or file descriptors for a shard.
    #[error("could not start a shard")]
    Shard(#[source] Arc<io::Error>),
    /// The system ran out of file descriptors for the room threads.
    #[error("could not start the room threads")]
    RoomThreads(#[source] Arc<io::Error>),
    /// The system ran out of threads or file descriptors for the link threads or the blocked-thread watchdog.
    #[error("could not start a node thread")]
    Thread(#[source] Arc<io::Error>),
}

impl PartialEq for StartError {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}
