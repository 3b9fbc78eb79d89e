//! Handles requests from peers. See section "Endpoints" of `crates/dunlin-rafthttp/docs/protocol.md`.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use bytes::{Bytes, BytesMut};
use http::header::{ALLOW, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming as RequestBytes;
use tokio::time::timeout;

use super::headers;
use super::outgoing::Outgoing;
use super::snapshot::Incoming;
use super::tls::Identity;
use crate::codec::{SnapshotDecoder, SnapshotError, SnapshotEvent};
use crate::core::{
    Admission, AdmitError, GROUP_MISMATCH_BODY, MemberId, PeerUrls, ProbeResponse, StreamKind,
    check_compatible, check_group,
};
use crate::node::{Node, Rejection};
use crate::raft::ProcessError;
use crate::raftpb::{self, Message, MessageType};

/// The body of a response.
pub type ResponseBody = UnsyncBoxBody<Bytes, std::convert::Infallible>;
type PeerResponse = Response<ResponseBody>;

/// Handles one request.
pub(crate) async fn respond(
    node: Arc<Node>,
    identity: Identity,
    request: Request<RequestBytes>,
) -> PeerResponse {
    let path = request.uri().path();
    if path != headers::PROBING_PATH && !is_authenticated(&identity, &request) {
        return error_response(StatusCode::UNAUTHORIZED, "the certificate is not that of this member");
    }

    match path {
        headers::PROBING_PATH => handle_probe(),
        headers::MEMBER_PATH => handle_describe(&node, &request),
        headers::PIPELINE_PATH => handle_post(&node, request, handle_message).await,
        headers::SNAPSHOT_PATH => handle_post(&node, request, handle_snapshot).await,
        _ => match path.strip_prefix(headers::STREAM_PATH).map(str::to_owned) {
            Some(rest) => {
                let mut response = handle_stream(&node, &request, &rest);
                headers::add_version(&node, &mut response);
                response
            }
            None => error_response(StatusCode::NOT_FOUND, "404 page not found"),
        },
    }
}

/// Whether the client certificate is valid for the request's claimed sender.
fn is_authenticated(identity: &Identity, request: &Request<RequestBytes>) -> bool {
    if matches!(identity, Identity::Trusted) {
        return true;
    }

    let Some(sender) = headers::sender(request.headers()) else { return false };
    if !identity.may_be(sender) {
        return false;
    }

    // A stream's path ends with the member whose messages it carries, and only that member may read them.
    let Some(rest) = request.uri().path().strip_prefix(headers::STREAM_PATH) else { return true };
    let reader = rest.rsplit('/').next().and_then(|id| id.parse::<MemberId>().ok());
    reader == Some(sender)
}

fn error_response(status: StatusCode, text: &str) -> PeerResponse {
    let mut response = Response::new(Full::from(format!("{text}\n")).boxed_unsync());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn wrong_method(allowed: &'static str) -> PeerResponse {
    let mut response = error_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

fn no_content() -> PeerResponse {
    let mut response = Response::new(Empty::new().boxed_unsync());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

fn handle_probe() -> PeerResponse {
    let encoded = ProbeResponse { is_ok: true, now: SystemTime::now() }.encode();
    let Ok(encoded) = encoded else {
        return error_response(StatusCode::INTERNAL_SERVER_ERROR, "the clock of this node is out of range");
    };
    let mut response = Response::new(Full::from(encoded).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Describes this member, also to one of another group, which may be asking to find that out.
fn handle_describe(node: &Node, request: &Request<RequestBytes>) -> PeerResponse {
    let Some(description) = node.raft.describe_member() else {
        return error_response(StatusCode::NOT_FOUND, "404 page not found");
    };
    if request.method() != Method::GET {
        return wrong_method("GET");
    }
    match check_compatible(&node.config.local, request.headers()) {
        Ok(()) => Response::new(Full::from(description).boxed_unsync()),
        Err(incompatible) => error_response(StatusCode::PRECONDITION_FAILED, incompatible.body()),
    }
}

/// Returns a rejection if the two nodes' versions, clusters or groups don't match. It does not reveal this
/// node's cluster.
fn mismatch(node: &Node, headers: &http::HeaderMap) -> Option<PeerResponse> {
    if let Err(incompatible) = check_compatible(&node.config.local, headers) {
        return Some(error_response(StatusCode::PRECONDITION_FAILED, incompatible.body()));
    }
    let other = check_group(node.group(), headers).err()?;
    let urls = headers::text(headers, &headers::PEER_URLS).unwrap_or_default();
    node.rejected_group(headers::sender(headers), urls, other);
    Some(error_response(StatusCode::PRECONDITION_FAILED, GROUP_MISMATCH_BODY))
}

/// Adds the sender as a remote if it is not a known peer. A new member may make contact before this node
/// applies the change that adds it. Until then, its advertised URLs let Raft respond.
fn add_announced_remote(node: &Arc<Node>, headers: &http::HeaderMap) {
    let Some(from) = headers::sender(headers) else { return };
    let Some(urls) = headers::text(headers, &headers::PEER_URLS) else { return };
    match PeerUrls::from_header(urls) {
        Ok(urls) => node.add_announced_remote(from, urls),
        Err(error) => tracing::debug!(%from, %error, "an unknown node announced invalid URLs"),
    }
}

/// Checks that a `POST` comes from a compatible node of this cluster, and passes its body to `handle_body`.
async fn handle_post<F, Fut>(node: &Arc<Node>, request: Request<RequestBytes>, handle_body: F) -> PeerResponse
where
    F: FnOnce(Arc<Node>, MemberId, RequestBytes) -> Fut,
    Fut: Future<Output = PeerResponse>,
{
    if request.method() != Method::POST {
        return wrong_method("POST");
    }
    if let Some(rejection) = mismatch(node, request.headers()) {
        return rejection;
    }
    let Some(sender) = headers::sender(request.headers()) else {
        return error_response(StatusCode::BAD_REQUEST, "the request does not say which member it is from");
    };

    add_announced_remote(node, request.headers());
    let mut response = handle_body(node.clone(), sender, request.into_body()).await;
    headers::add_cluster(node, &mut response);
    response
}

/// Returns the next bytes of a request body, or an error if reading fails, times out or yields trailers.
async fn next_piece(node: &Node, body: &mut RequestBytes) -> Option<Result<Bytes, ()>> {
    match timeout(node.config.socket_timeout, body.frame()).await {
        Ok(None) => None,
        Ok(Some(Ok(frame))) => Some(frame.into_data().map_err(drop)),
        Ok(Some(Err(_))) | Err(_) => Some(Err(())),
    }
}

async fn handle_message(node: Arc<Node>, sender: MemberId, mut body: RequestBytes) -> PeerResponse {
    let len_max = node.config.limits.message_len_max;
    let mut bytes = BytesMut::new();
    while let Some(piece) = next_piece(&node, &mut body).await {
        let Ok(piece) = piece else {
            return error_response(StatusCode::BAD_REQUEST, "error reading raft message");
        };
        if piece.len() > len_max - bytes.len() {
            return error_response(StatusCode::BAD_REQUEST, "error reading raft message");
        }
        bytes.extend_from_slice(&piece);
    }

    let Ok(message) = raftpb::decode::<Message>(&bytes, &node.config.limits) else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling raft message");
    };
    if let Some(link) = node.peer(sender) {
        link.traffic.received(bytes.len());
    }
    let len = bytes.len();
    drop(bytes);

    match node.handle_posted(sender, message, len).await {
        Ok(()) => no_content(),
        Err(Rejection::NotAdmitted(rejection)) => reject_message(&node, sender, &rejection),
        Err(Rejection::Raft(error)) => not_processed(error, "error processing raft message"),
    }
}

fn not_processed(error: ProcessError, failure: &str) -> PeerResponse {
    match error {
        ProcessError::Removed => error_response(StatusCode::FORBIDDEN, &error.to_string()),
        ProcessError::Stopped | ProcessError::Overloaded => {
            tracing::debug!(%error, "raft rejected a message");
            error_response(StatusCode::INTERNAL_SERVER_ERROR, failure)
        }
    }
}

fn reject_message(node: &Node, sender: MemberId, rejection: &AdmitError) -> PeerResponse {
    node.log_admit_error(sender, rejection);
    if let Some(link) = node.peer(sender) {
        link.traffic.not_received();
    }
    error_response(rejection.status(), &rejection.to_string())
}

async fn handle_snapshot(node: Arc<Node>, sender: MemberId, body: RequestBytes) -> PeerResponse {
    let link = node.peer(sender);
    let begin = Instant::now();
    if let Some(link) = &link {
        link.traffic.snapshots_received.begin();
    }
    let received = receive_snapshot(&node, sender, body).await;
    if let Some(link) = &link {
        link.traffic.snapshots_received.end(begin.elapsed(), received.is_ok());
    }

    match received {
        Ok(Some(message)) => match node.deliver(sender, message).await {
            Ok(()) => no_content(),
            Err(error) => not_processed(error, "failed to process raft message"),
        },
        Ok(None) => no_content(),
        Err(NotReceived::Head(error)) => {
            error_response(StatusCode::BAD_REQUEST, &format!("failed to decode raft message ({error})"))
        }
        Err(NotReceived::Message(rejection)) => reject_message(&node, sender, &rejection),
        Err(NotReceived::WrongType) => error_response(StatusCode::BAD_REQUEST, "wrong raft message type"),
        Err(NotReceived::Save(what)) => {
            error_response(StatusCode::INTERNAL_SERVER_ERROR, &format!("failed to save KV snapshot ({what})"))
        }
    }
}

/// Why a snapshot could not be received.
enum NotReceived {
    Head(SnapshotError),
    WrongType,
    Message(AdmitError),
    Save(&'static str),
}

/// Receives a snapshot with its database. Returns `None` if Raft does not need the snapshot; the database is
/// then discarded.
async fn receive_snapshot(
    node: &Node,
    sender: MemberId,
    mut body: RequestBytes,
) -> Result<Option<Message>, NotReceived> {
    let mut decoder = SnapshotDecoder::new(node.config.limits);
    let mut saving: Option<(Message, Incoming)> = None;
    while let Some(piece) = next_piece(node, &mut body).await {
        let piece = piece.map_err(|()| NotReceived::Save("the body was cut short"))?;
        let mut input = &piece[..];
        while let Some(event) = decoder.decode(&mut input).map_err(NotReceived::Head)? {
            match (event, &mut saving) {
                (SnapshotEvent::Head(mut message), _) => {
                    if !message.is(MessageType::Snap) {
                        return Err(NotReceived::WrongType);
                    }
                    // The length is used for append messages only.
                    let admission = node.admit(sender, Instant::now(), &mut message, 0);
                    if admission.map_err(NotReceived::Message)? == Admission::Deliver {
                        let incoming = begin(node, &message).await?;
                        saving = Some((message, incoming));
                    }
                }
                (SnapshotEvent::Body(bytes), Some((_, incoming))) => {
                    incoming.write(bytes).await.map_err(|error| save_failed(&error))?;
                }
                (SnapshotEvent::Body(_), None) => {}
            }
        }
    }

    decoder.handle_end().map_err(NotReceived::Head)?;
    let Some((message, incoming)) = saving else { return Ok(None) };
    incoming.finish().await.map_err(|error| save_failed(&error))?;
    Ok(Some(message))
}

/// Creates the file for a snapshot's database.
async fn begin(node: &Node, message: &Message) -> Result<Incoming, NotReceived> {
    let Some(dir) = &node.config.snapshot_dir else {
        return Err(NotReceived::Save("this node does not accept databases"));
    };
    let incoming = Incoming::begin(dir, message.snapshot.metadata.index).await;
    incoming.map_err(|error| save_failed(&error))
}

fn save_failed(error: &std::io::Error) -> NotReceived {
    tracing::error!(%error, "cannot save a received snapshot");
    NotReceived::Save("it could not be written")
}

fn handle_stream(node: &Arc<Node>, request: &Request<RequestBytes>, rest: &str) -> PeerResponse {
    if request.method() != Method::GET {
        return wrong_method("GET");
    }
    if let Some(rejection) = mismatch(node, request.headers()) {
        return rejection;
    }
    let mut response = open_stream(node, request.headers(), rest);
    headers::add_cluster(node, &mut response);
    response
}

/// Responds with the stream of this node's messages to the requesting peer. `rest` is `<kind>/<peer>`.
fn open_stream(node: &Arc<Node>, request: &http::HeaderMap, rest: &str) -> PeerResponse {
    let (kind, from) = match rest.split_once('/') {
        Some(("message", from)) => (StreamKind::Message, from),
        Some(("msgapp", from)) => (StreamKind::MsgApp, from),
        _ => return error_response(StatusCode::NOT_FOUND, "invalid path"),
    };
    let Ok(from) = from.parse::<MemberId>() else {
        return error_response(StatusCode::NOT_FOUND, "invalid from");
    };

    if node.raft.is_id_removed(from) {
        return error_response(StatusCode::GONE, "removed member");
    }
    let Some(link) = node.peer(from) else {
        add_announced_remote(node, request);
        return error_response(StatusCode::NOT_FOUND, "error sender not found");
    };
    if headers::text(request, &headers::RAFT_TO) != Some(node.config.id.to_string().as_str()) {
        return error_response(StatusCode::PRECONDITION_FAILED, "to field mismatch");
    }

    link.record_announced_urls(headers::text(request, &headers::PEER_URLS).unwrap_or_default());
    tracing::debug!(peer = %from, %kind, "the peer opened its stream");
    Response::new(Outgoing::attach(&link, kind).boxed_unsync())
}
