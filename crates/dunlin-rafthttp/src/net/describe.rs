//! Asks a member for its description, outside of Raft. This endpoint is an addition to etcd's protocol.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_http::BoxError;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use parking_lot::Mutex;

use super::headers;
use super::link::Clients;
use super::pipeline::PostError;
use crate::core::{MemberId, PeerUrls};
use crate::limits::DESCRIPTION_LEN_MAX;
use crate::node::Node;

/// A client for one member, which needn't be a peer. Its requests don't count as Raft traffic on either side.
#[derive(Debug)]
pub struct MemberClient {
    id: MemberId,
    node: Arc<Node>,
    urls: Mutex<PeerUrls>,
    client: dunlin_http::Transport,
}

/// Why a member's description was not received.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DescribeError(BoxError);

impl MemberClient {
    pub(crate) fn new(node: Arc<Node>, id: MemberId, urls: PeerUrls) -> Self {
        let client = Clients::new(&node.config, id).pipeline;
        Self { id, node, urls: Mutex::new(urls), client }
    }

    /// ID of the member.
    #[must_use]
    pub const fn id(&self) -> MemberId {
        self.id
    }

    /// Returns what the member's [`Raft::describe_member`](crate::Raft::describe_member) does. That is `None`
    /// for etcd.
    ///
    /// # Errors
    ///
    /// [`DescribeError`] if the member is unreachable, belongs to another cluster, or doesn't respond within
    /// [`post_timeout`](crate::Builder::post_timeout). The next call then uses its next URL.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn describe(&self) -> Result<Option<Bytes>, DescribeError> {
        let url = self.urls.lock().picked().clone();
        // Move on first, because a caller with a shorter timeout would otherwise never get past a silent URL.
        let mut next = self.urls.lock().clone();
        next.handle_unreachable(&url);
        let working = std::mem::replace(&mut *self.urls.lock(), next);

        let asked = tokio::time::timeout(self.node.config.post_timeout, self.ask(&url)).await;
        let description = asked.unwrap_or_else(|_| Err(PostError::Timeout.into())).map_err(DescribeError)?;
        *self.urls.lock() = working;
        Ok(description)
    }

    async fn ask(&self, url: &Uri) -> Result<Option<Bytes>, BoxError> {
        let response = self.client.round_trip(headers::describe(&self.node, url)).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), DESCRIPTION_LEN_MAX).collect().await?.to_bytes();
        match status {
            StatusCode::OK => Ok(Some(body)),
            StatusCode::NOT_FOUND => Ok(None),
            _ => Err(headers::mismatch(status, &body).into()),
        }
    }
}
