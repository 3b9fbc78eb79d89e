//! Uses the versions and cluster ID in a peer's headers to decide whether two nodes are compatible, and which
//! streams they both support.
//!
//! Only major and minor are compared; patch, pre-release and build are parsed and ignored. The rules are in
//! the section "Who talks to whom" of `crates/dunlin-rafthttp/docs/protocol.md` in the repository. A header
//! that does not parse makes the peer incompatible; etcd closes the connection in that case.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use http::HeaderMap;
use http::header::HeaderName;
use semver::Version;

use super::{ClusterId, StreamKind};
use crate::limits::VERSION_LEN_MAX;

#[cfg(test)]
mod tests;

/// The header that carries the sender's version.
pub(crate) const SERVER_VERSION: HeaderName = HeaderName::from_static("x-server-version");

/// The header that carries the oldest version the sender is compatible with.
pub(crate) const MIN_CLUSTER_VERSION: HeaderName = HeaderName::from_static("x-min-cluster-version");

/// The header that carries the sender's cluster ID.
pub(crate) const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// The response body for a node with an incompatible version. Peers match on this text, ignoring the trailing
/// newline.
pub(crate) const INCOMPATIBLE_VERSION_BODY: &str = "incompatible version";

/// The response body for a node in another cluster. Peers match on this text, ignoring the trailing newline.
pub(crate) const CLUSTER_MISMATCH_BODY: &str = "cluster ID mismatch";

/// The minor versions that support both streams, by major version: all releases of etcd that had them.
const STREAM_MINORS: [(u64, std::ops::RangeInclusive<u64>); 2] = [(2, 1..=3), (3, 0..=8)];

/// The version that a node advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerVersion(Version);

impl ServerVersion {
    /// The default advertised version. This crate's own version wouldn't work, because a newer peer looks it
    /// up in a table of etcd minor versions, and some peers require 3.0. 3.5 is the latest etcd that this
    /// crate was tested with.
    pub const ANNOUNCED_DEFAULT: Self = Self(Version::new(3, 5, 0));

    /// The default minimum compatible version, which every etcd since 3.0 advertises.
    pub const MIN_CLUSTER_DEFAULT: Self = Self(Version::new(3, 0, 0));

    /// The version assumed for a peer that advertises none. etcd didn't send the header before 2.1.
    const UNANNOUNCED: Self = Self(Version::new(2, 0, 0));

    /// Compares two versions by major and minor.
    #[must_use]
    pub fn cmp_minor(&self, other: &Self) -> Ordering {
        (self.0.major, self.0.minor).cmp(&(other.0.major, other.0.minor))
    }

    /// Returns whether this version of etcd supports the stream. Newer peers only dial streams that the
    /// advertised version supports.
    #[must_use]
    pub fn has_stream(&self, kind: StreamKind) -> bool {
        match kind {
            StreamKind::MsgApp | StreamKind::Message => STREAM_MINORS
                .iter()
                .any(|(major, minors)| *major == self.0.major && minors.contains(&self.0.minor)),
        }
    }
}

/// Why a version in a header was rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VersionError {
    /// The text is longer than [`VERSION_LEN_MAX`] and was not parsed.
    #[error("version of {version_len} bytes is over the limit of {VERSION_LEN_MAX}")]
    TooLong {
        /// The length of the text in bytes.
        version_len: usize,
    },
    /// The text is not a semantic version.
    #[error("the version does not parse as a semantic version")]
    Syntax {
        /// The parser's error.
        source: semver::Error,
    },
    /// The header contains characters outside visible ASCII.
    #[error("the version contains characters other than visible ASCII")]
    Text {
        /// The string conversion error.
        source: http::header::ToStrError,
    },
}

impl FromStr for ServerVersion {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let version_len = text.len();
        if version_len > VERSION_LEN_MAX {
            return Err(VersionError::TooLong { version_len });
        }
        text.parse().map(Self).map_err(|source| VersionError::Syntax { source })
    }
}

impl fmt::Display for ServerVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The versions that a node sends in every request and stream response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The version of the node.
    pub server: ServerVersion,
    /// The oldest version that the node is compatible with.
    pub min_cluster: ServerVersion,
}

impl Default for Versions {
    fn default() -> Self {
        Self { server: ServerVersion::ANNOUNCED_DEFAULT, min_cluster: ServerVersion::MIN_CLUSTER_DEFAULT }
    }
}

/// Returns the version in `X-Server-Version`, or 2.0.0 if the header is missing.
///
/// # Errors
///
/// Returns [`VersionError`] if the header is not a valid version.
pub(crate) fn server_version(headers: &HeaderMap) -> Result<ServerVersion, VersionError> {
    read(headers, &SERVER_VERSION)
}

/// Returns the version in `X-Min-Cluster-Version`, or 2.0.0 if the header is missing.
///
/// # Errors
///
/// Returns [`VersionError`] if the header is not a valid version.
pub(super) fn min_cluster_version(headers: &HeaderMap) -> Result<ServerVersion, VersionError> {
    read(headers, &MIN_CLUSTER_VERSION)
}

fn read(headers: &HeaderMap, name: &HeaderName) -> Result<ServerVersion, VersionError> {
    // An empty header counts as missing, as in etcd.
    match headers.get(name) {
        Some(value) if !value.is_empty() => {
            value.to_str().map_err(|source| VersionError::Text { source })?.parse()
        }
        _ => Ok(ServerVersion::UNANNOUNCED),
    }
}

/// The identity of this node against which peers are checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocalNode {
    /// The versions that this node advertises.
    pub versions: Versions,
    /// The cluster of this node.
    pub cluster: ClusterId,
}

/// Why a peer is incompatible. The response has status 412 and the body [`Incompatible::body`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Incompatible {
    /// The peer is older than the oldest version that this node is compatible with.
    #[error("peer version {remote} is older than {min_cluster}, the oldest compatible version")]
    TooOld {
        /// The version of the peer.
        remote: ServerVersion,
        /// The oldest version that this node is compatible with.
        min_cluster: ServerVersion,
    },
    /// The oldest version that the peer is compatible with is newer than this node.
    #[error("peer requires version {remote_min_cluster} or newer, but this node runs {local}")]
    TooNew {
        /// The oldest version that the peer is compatible with.
        remote_min_cluster: ServerVersion,
        /// The version of this node.
        local: ServerVersion,
    },
    /// One of the two version headers is invalid.
    #[error("peer sent an invalid version in {header}")]
    Malformed {
        /// The name of the header.
        header: HeaderName,
        /// Why the version was rejected.
        source: VersionError,
    },
    /// The peer is in another cluster or did not send a cluster ID.
    #[error("peer is not in the cluster {local}")]
    OtherCluster {
        /// The cluster of this node.
        local: ClusterId,
    },
}

impl Incompatible {
    /// Returns the response body without the trailing newline. Peers match on its two possible values.
    #[must_use]
    pub(crate) const fn body(&self) -> &'static str {
        match self {
            Self::TooOld { .. } | Self::TooNew { .. } | Self::Malformed { .. } => INCOMPATIBLE_VERSION_BODY,
            Self::OtherCluster { .. } => CLUSTER_MISMATCH_BODY,
        }
    }
}

/// Checks whether the sender of these headers is compatible with this node. Only the method is checked before
/// it.
///
/// # Errors
///
/// Returns [`Incompatible`] with the first mismatch.
pub(crate) fn check_compatible(local: &LocalNode, remote_headers: &HeaderMap) -> Result<(), Incompatible> {
    let malformed = |header| move |source| Incompatible::Malformed { header, source };
    let Versions { server, min_cluster } = &local.versions;
    let remote = server_version(remote_headers).map_err(malformed(SERVER_VERSION))?;
    if remote.cmp_minor(min_cluster).is_lt() {
        return Err(Incompatible::TooOld { remote, min_cluster: min_cluster.clone() });
    }
    let remote_min_cluster = min_cluster_version(remote_headers).map_err(malformed(MIN_CLUSTER_VERSION))?;
    if remote_min_cluster.cmp_minor(server).is_gt() {
        return Err(Incompatible::TooNew { remote_min_cluster, local: server.clone() });
    }
    // Compare the text rather than the number, because etcd treats an ID with leading zeros as a different
    // cluster.
    let is_ours = remote_headers
        .get(CLUSTER_ID)
        .is_some_and(|value| value.as_bytes() == local.cluster.to_string().as_bytes());
    if is_ours { Ok(()) } else { Err(Incompatible::OtherCluster { local: local.cluster }) }
}

/// An older peer does not support a stream. The transport stops using the URL that responded, but keeps the
/// peer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("peer version {remote} does not support the {kind} stream")]
pub struct UnsupportedStream {
    /// The version of the peer.
    pub remote: ServerVersion,
    /// The stream that was dialed.
    pub kind: StreamKind,
}

/// Checks whether a peer that advertised `remote` supports the dialed stream. The dialer calls this before it
/// looks at the response status. A peer at least as new as this node supports all of this node's streams.
///
/// # Errors
///
/// Returns [`UnsupportedStream`] if it does not.
pub(crate) fn check_stream_support(
    local: &ServerVersion,
    remote: &ServerVersion,
    kind: StreamKind,
) -> Result<(), UnsupportedStream> {
    if remote.cmp_minor(local).is_lt() && !remote.has_stream(kind) {
        return Err(UnsupportedStream { remote: remote.clone(), kind });
    }
    Ok(())
}
