//! Calls other nodes' admin ports with the shared token, to fetch their state and sessions and to disconnect
//! users.

use std::path::Path;
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{Request, StatusCode};
use dunlin::NodeId;
use dunlin_files::{Roots, TlsClientBuilder};
use dunlin_http::{RequestBody, Transport};
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use http_body_util::{BodyExt as _, Limited};
use rustls_pki_types::pem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::access::Token;
use crate::error::AdminError;
use crate::limits::{OTHER_LEN_MAX, OTHER_TIMEOUT, OTHERS_AT_ONCE_MAX};

/// A client for other nodes' admin ports.
pub(crate) struct OtherNodes {
    transport: Transport,
    token: Option<Token>,
}

/// The failure reason for an unreachable node.
const UNREACHED: &str = "the node cannot be reached";

/// The failure reason for a timeout.
const LATE: &str = "the node did not respond in time";

/// Whether this failure reason means that the node may be dead.
pub(crate) fn is_unreached(silence: &str) -> bool {
    [UNREACHED, LATE].contains(&silence)
}

/// The result of a request to a node.
pub(crate) enum NodeResponse<T> {
    /// The response.
    Received(T),
    /// The reason there is no response.
    Failed(&'static str),
}

impl OtherNodes {
    /// Creates a client that trusts this CA, or by default the public CAs and the system's.
    ///
    /// # Errors
    ///
    /// [`AdminError::Authority`].
    pub(crate) fn new(token: Option<Token>, authority: Option<&Path>) -> Result<Self, AdminError> {
        let roots = authority.map(read_roots).transpose()?.unwrap_or_default();
        let tls = Arc::new(TlsClientBuilder::trusting(&roots).build());
        let builder = Transport::builder().tls(tls).max_conns_per_host(2).dial_timeout(Some(OTHER_TIMEOUT));
        Ok(Self { transport: builder.build(), token })
    }

    /// Requests a path from several nodes concurrently. Each request times out after [`OTHER_TIMEOUT`].
    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        nodes: Vec<(NodeId, String)>,
        path: &str,
    ) -> Vec<(NodeId, NodeResponse<T>)> {
        let asking = nodes.into_iter().map(|(id, url)| async move {
            let url = format!("{}{path}", url.trim_end_matches('/'));
            let request = Request::get(url).body(RequestBody::empty()).ok();
            (id, self.respond(request).await)
        });
        iter(asking).buffer_unordered(OTHERS_AT_ONCE_MAX).collect().await
    }

    /// Asks a node to run an action.
    pub(crate) async fn request_action<T: DeserializeOwned>(
        &self,
        url: &str,
        action: &str,
        about: &impl Serialize,
    ) -> NodeResponse<T> {
        let body = serde_json::to_vec(about).unwrap_or_default();
        let request = Request::post(format!("{}/admin/api/do/{action}", url.trim_end_matches('/')))
            .header(CONTENT_TYPE, "application/json")
            .header(dunlin_port::CHANGE_HEADER, "1")
            .body(RequestBody::from(body))
            .ok();
        self.respond(request).await
    }

    async fn respond<T: DeserializeOwned>(&self, request: Option<Request<RequestBody>>) -> NodeResponse<T> {
        match timeout(OTHER_TIMEOUT, self.send(request)).await {
            Ok(Some(Ok(there))) => NodeResponse::Received(there),
            Ok(Some(Err(StatusCode::UNAUTHORIZED))) => {
                NodeResponse::Failed("the node uses a different admin token")
            }
            Ok(Some(Err(_))) => NodeResponse::Failed("the node rejected the request"),
            Ok(None) => NodeResponse::Failed(UNREACHED),
            Err(_) => NodeResponse::Failed(LATE),
        }
    }

    async fn send<T: DeserializeOwned>(
        &self,
        request: Option<Request<RequestBody>>,
    ) -> Option<Result<T, StatusCode>> {
        let mut request = request?;
        if let Some(token) = &self.token {
            request.headers_mut().insert(AUTHORIZATION, token.bearer().parse().ok()?);
        }
        let response = self.transport.round_trip(request).await.ok()?;
        if !response.status().is_success() {
            return Some(Err(response.status()));
        }
        let body = Limited::new(response.into_body(), OTHER_LEN_MAX).collect().await.ok()?;
        serde_json::from_slice(&body.to_bytes()).ok().map(Ok)
    }
}

fn read_roots(path: &Path) -> Result<Roots, AdminError> {
    Roots::only_supported(path).map_err(|error| match error.into_io() {
        Ok((path, source)) => AdminError::Authority { path, source: Arc::new(pem::Error::Io(source)) },
        Err(error) => AdminError::File(error),
    })
}
