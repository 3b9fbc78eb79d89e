//! Posts single messages: those for which no stream is open, and snapshots that fit into a message.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use dunlin_files::chain;
use dunlin_http::RequestBody;
use http::Request;

use super::headers::{self, PIPELINE_PATH, PeerRejection};
use super::link::Link;
use super::reader::read_body_prefix;
use crate::core::Channel;
use crate::logged::Logged;
use crate::raftpb::{self, Message, MessageType};

/// Why a `POST` failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
    #[error("the request failed")]
    Http(#[source] dunlin_http::Error),
    #[error("the peer rejected the message")]
    Rejected(#[source] PeerRejection),
    #[error("request timed out")]
    Timeout,
}

/// Runs a pipeline worker, which posts queued messages one at a time until the peer is stopped.
pub(crate) async fn run(link: Arc<Link>) {
    let stop = link.stop.clone();
    let working = async {
        loop {
            let next = link.peer.lock().poll_pipeline();
            match next {
                Some(message) => send(&link, message).await,
                None => link.posts.notified().await,
            }
        }
    };
    stop.run_until_cancelled(working).await;
}

async fn send(link: &Link, message: Message) {
    let begin = Instant::now();
    let result = post(link, &message).await;

    if message.is(MessageType::App) && !link.is_remote() {
        let mut stats = link.node.leader_stats.lock();
        match &result {
            Ok(()) => stats.handle_successes(link.id, 1, begin.elapsed()),
            Err(_) => stats.handle_failure(link.id),
        }
    }

    match result {
        Ok(()) => link.record_post(Channel::Pipeline, &message, Ok(())),
        Err(error) => {
            if let PostError::Rejected(PeerRejection::Removed) = error {
                link.node.handle_own_removal(link.id);
            }
            let reason = chain(&error);
            tracing::debug!(peer = %Logged(link.id), reason, "cannot post a Raft message");
            link.record_post(Channel::Pipeline, &message, Err(&reason));
        }
    }
}

async fn post(link: &Link, message: &Message) -> Result<(), PostError> {
    let url = link.url();
    let mut body = BytesMut::with_capacity(raftpb::encoded_len(message));
    raftpb::encode(message, &mut body);
    let body_len = body.len();
    let body = RequestBody::from(body.freeze());
    let request = headers::post(&link.node, &url, PIPELINE_PATH, "application/protobuf", body);

    let limit = link.node.config.post_timeout;
    let result = match message.is(MessageType::Snap) {
        // A large snapshot takes a long time, so only each write and the response have a timeout.
        true => exchange(&link.clients.snapshots, request, limit).await,
        false => within(limit, exchange(&link.clients.pipeline, request, limit)).await,
    };

    match &result {
        Ok(()) => link.traffic.sent(body_len),
        Err(_) => link.url_failed(&url),
    }
    result
}

/// Posts a request and interprets the response. `limit` applies to the response's body.
pub(crate) async fn exchange(
    client: &dunlin_http::Transport,
    request: Request<RequestBody>,
    limit: Duration,
) -> Result<(), PostError> {
    let response = client.round_trip(request).await.map_err(PostError::Http)?;
    let status = response.status();
    let reading = async {
        let text = read_body_prefix(response.into_body()).await;
        headers::post_result(status, &text).map_err(PostError::Rejected)
    };
    within(limit, reading).await
}

pub(crate) async fn within(
    limit: Duration,
    exchange: impl Future<Output = Result<(), PostError>>,
) -> Result<(), PostError> {
    tokio::time::timeout(limit, exchange).await.unwrap_or(Err(PostError::Timeout))
}
