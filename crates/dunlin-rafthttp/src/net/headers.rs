//! Builds the headers that identify a node, and interprets peers' responses. See section "Headers" of
//! `crates/dunlin-rafthttp/docs/protocol.md`.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};

use dunlin_http::RequestBody;

use crate::core::{
    CLUSTER_ID, CLUSTER_MISMATCH_BODY, GROUP, GROUP_MISMATCH_BODY, INCOMPATIBLE_VERSION_BODY,
    MIN_CLUSTER_VERSION, MemberId, SERVER_VERSION, StreamKind, UnsupportedStream, VersionError, check_group,
    check_stream_support, server_version,
};
use crate::node::Node;

const SERVER_FROM: HeaderName = HeaderName::from_static("x-server-from");
pub(crate) const RAFT_TO: HeaderName = HeaderName::from_static("x-raft-to");
pub(crate) const PEER_URLS: HeaderName = HeaderName::from_static("x-peerurls");

pub(crate) const PIPELINE_PATH: &str = "/raft";
pub(crate) const STREAM_PATH: &str = "/raft/stream/";
pub(crate) const SNAPSHOT_PATH: &str = "/raft/snapshot";
pub(crate) const PROBING_PATH: &str = "/raft/probing";
pub(crate) const MEMBER_PATH: &str = "/raft/member";

fn value(text: &str) -> HeaderValue {
    // IDs, versions and validated URLs contain visible ASCII only.
    HeaderValue::from_str(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// Adds the headers that identify this node.
fn identify(node: &Node, headers: &mut HeaderMap) {
    headers.insert(SERVER_FROM, value(&node.config.id.to_string()));
    headers.insert(SERVER_VERSION, value(&node.config.local.versions.server.to_string()));
    headers.insert(MIN_CLUSTER_VERSION, value(&node.config.local.versions.min_cluster.to_string()));
    headers.insert(CLUSTER_ID, value(&node.config.local.cluster.to_string()));
    announce_group(node, headers);
    if let Some(urls) = &node.config.urls {
        headers.insert(PEER_URLS, value(&urls.to_string()));
    }
}

fn announce_group(node: &Node, headers: &mut HeaderMap) {
    if let Some(group) = node.group() {
        headers.insert(GROUP, value(&group.to_string()));
    }
}

fn at(url: &Uri, path: &str) -> Uri {
    let mut parts = url.clone().into_parts();
    parts.path_and_query = path.parse().ok();
    // The URL is validated and `path` is one of the paths above, so this cannot fail.
    Uri::from_parts(parts).unwrap_or_default()
}

/// Builds the `POST` request for a message or a snapshot.
pub(crate) fn post(
    node: &Node,
    url: &Uri,
    path: &str,
    content_type: &'static str,
    body: RequestBody,
) -> Request<RequestBody> {
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = at(url, path);
    identify(node, request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    request
}

/// Builds a probe, which asks whether a peer is available.
pub(crate) fn probe(url: &Uri) -> Request<RequestBody> {
    let mut request = Request::new(RequestBody::empty());
    *request.uri_mut() = at(url, PROBING_PATH);
    request
}

/// Builds the request for a member's description.
pub(crate) fn describe(node: &Node, url: &Uri) -> Request<RequestBody> {
    let mut request = Request::new(RequestBody::empty());
    *request.uri_mut() = at(url, MEMBER_PATH);
    identify(node, request.headers_mut());
    request
}

/// Builds the request that opens a stream from the peer `to`.
pub(crate) fn stream(node: &Node, url: &Uri, kind: StreamKind, to: MemberId) -> Request<RequestBody> {
    let mut request = Request::new(RequestBody::empty());
    *request.uri_mut() = at(url, &format!("{STREAM_PATH}{kind}/{}", node.config.id));
    identify(node, request.headers_mut());
    request.headers_mut().insert(RAFT_TO, value(&to.to_string()));
    request
}

/// Returns the text of a header, or `None` if it is missing or not visible ASCII.
pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns the request's claimed sender, if any.
pub(crate) fn sender(headers: &HeaderMap) -> Option<MemberId> {
    text(headers, &SERVER_FROM)?.parse().ok()
}

/// Adds the cluster and group IDs to a response. Only called if the versions and the cluster match.
pub(crate) fn add_cluster<B>(node: &Node, response: &mut Response<B>) {
    response.headers_mut().insert(CLUSTER_ID, value(&node.config.local.cluster.to_string()));
    announce_group(node, response.headers_mut());
}

pub(crate) fn add_version<B>(node: &Node, response: &mut Response<B>) {
    response.headers_mut().insert(SERVER_VERSION, value(&node.config.local.versions.server.to_string()));
}

/// Why a peer rejected this node's request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum PeerRejection {
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error("the peer's version is incompatible with this node's")]
    IncompatibleVersion,
    #[error("the peer belongs to another cluster")]
    ClusterIdMismatch,
    #[error("the peer is a member of another Raft group")]
    GroupMismatch,
    #[error("the peer does not know this member yet")]
    NotFound,
    #[error("the peer does not support the stream")]
    UnsupportedStream(#[source] UnsupportedStream),
    #[error("the peer announced an invalid version")]
    Version(#[source] VersionError),
    #[error("the peer responded with status {0}")]
    Status(StatusCode),
}

/// Interprets the response to a `POST`. `body` is the beginning of the response body.
pub(crate) fn post_result(status: StatusCode, body: &[u8]) -> Result<(), PeerRejection> {
    match status {
        StatusCode::NO_CONTENT => Ok(()),
        StatusCode::FORBIDDEN | StatusCode::GONE => Err(PeerRejection::Removed),
        StatusCode::PRECONDITION_FAILED => Err(mismatch(status, body)),
        status => Err(PeerRejection::Status(status)),
    }
}

/// Interprets the response to a stream request.
pub(crate) fn stream_result(
    node: &Node,
    kind: StreamKind,
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<(), PeerRejection> {
    // Check the group first, because a member of another group doesn't know this member and would respond
    // with an error.
    if let Err(error) = check_group(node.group(), headers) {
        node.rejected_group(None, text(headers, &PEER_URLS).unwrap_or_default(), error);
        return Err(PeerRejection::GroupMismatch);
    }

    // A peer that sends no version is treated as etcd before 2.1, which has no streams, so the status doesn't
    // matter.
    let remote = server_version(headers).map_err(PeerRejection::Version)?;
    let local = &node.config.local.versions.server;
    check_stream_support(local, &remote, kind).map_err(PeerRejection::UnsupportedStream)?;

    match status {
        StatusCode::OK => Ok(()),
        StatusCode::GONE => Err(PeerRejection::Removed),
        StatusCode::NOT_FOUND => Err(PeerRejection::NotFound),
        StatusCode::PRECONDITION_FAILED => Err(mismatch(status, body)),
        status => Err(PeerRejection::Status(status)),
    }
}

pub(crate) fn mismatch(status: StatusCode, body: &[u8]) -> PeerRejection {
    let text = body.strip_suffix(b"\n").unwrap_or(body);
    if text == INCOMPATIBLE_VERSION_BODY.as_bytes() {
        PeerRejection::IncompatibleVersion
    } else if text == CLUSTER_MISMATCH_BODY.as_bytes() {
        PeerRejection::ClusterIdMismatch
    } else if text == GROUP_MISMATCH_BODY.as_bytes() {
        PeerRejection::GroupMismatch
    } else {
        PeerRejection::Status(status)
    }
}
