//! A gRPC client for one member. It knows etcd's messages, but not the registry.

use futures_util::StreamExt as _;
use futures_util::stream::{once, pending};
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::limits::MESSAGE_LEN_MAX;
use crate::messages::{
    AuthenticateRequest, AuthenticateResponse, DeleteRangeRequest, DeleteRangeResponse, HeaderResponse,
    LeaseGrantRequest, LeaseRequest, LeaseResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    StatusRequest, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use crate::store;

/// A client for one member. Clones share the connection.
#[derive(Debug, Clone)]
pub struct Etcd {
    grpc: Grpc<Channel>,
    metadata: MetadataMap,
}

impl Etcd {
    /// Creates a client on the given channel.
    #[must_use]
    pub fn new(channel: Channel) -> Self {
        let grpc = Grpc::new(channel).max_decoding_message_size(MESSAGE_LEN_MAX);
        Self { grpc, metadata: MetadataMap::new() }
    }

    /// Adds metadata to every request.
    #[must_use]
    pub(crate) fn with_metadata(mut self, metadata: MetadataMap) -> Self {
        self.metadata = metadata;
        self
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().clone_from(&self.metadata);
        request
    }

    async fn ready(&mut self) -> Result<(), Status> {
        self.grpc.ready().await.map_err(|error| Status::from_error(error.into()))
    }

    async fn unary<Q, A>(&mut self, path: &'static str, message: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ready().await?;
        let request = self.request(message);
        let path = PathAndQuery::from_static(path);
        let response = self.grpc.unary(request, path, ProstCodec::<Q, A>::default()).await?;
        Ok(response.into_inner())
    }

    /// Reads keys.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the read.
    pub async fn range(&mut self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.unary("/etcdserverpb.KV/Range", request).await
    }

    /// Reads keys, but returns only the header that identifies the store.
    pub(crate) async fn store(&mut self, request: RangeRequest) -> Result<store::HeaderResponse, Status> {
        self.unary("/etcdserverpb.KV/Range", request).await
    }

    /// Puts a key.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the request, which may still be executed.
    pub async fn put(&mut self, request: PutRequest) -> Result<PutResponse, Status> {
        self.unary("/etcdserverpb.KV/Put", request).await
    }

    /// Deletes keys.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Like [`put`](Self::put).
    pub(crate) async fn delete_range(
        &mut self,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        self.unary("/etcdserverpb.KV/DeleteRange", request).await
    }

    /// Executes a transaction.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Like [`put`](Self::put).
    pub async fn txn(&mut self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.unary("/etcdserverpb.KV/Txn", request).await
    }

    /// Grants a lease.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Like [`put`](Self::put).
    pub(crate) async fn lease_grant(&mut self, request: LeaseGrantRequest) -> Result<LeaseResponse, Status> {
        self.unary("/etcdserverpb.Lease/LeaseGrant", request).await
    }

    /// Revokes a lease.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Like [`put`](Self::put).
    pub(crate) async fn lease_revoke(&mut self, request: LeaseRequest) -> Result<HeaderResponse, Status> {
        self.unary("/etcdserverpb.Lease/LeaseRevoke", request).await
    }

    /// Renews a lease once. An unknown lease reports a remaining TTL of 0.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Like [`put`](Self::put).
    pub(crate) async fn lease_keep_alive(&mut self, message: LeaseRequest) -> Result<LeaseResponse, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
        let codec = ProstCodec::<LeaseRequest, LeaseResponse>::default();
        let request = self.request(once(std::future::ready(message)));
        let mut responses = self.grpc.streaming(request, path, codec).await?.into_inner();
        responses.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))
    }

    /// Watches keys. The first response confirms the start of the watch.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future or the stream ends the watch.
    pub async fn watch(&mut self, create: WatchCreateRequest) -> Result<Streaming<WatchResponse>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
        let create = WatchRequest { create_request: Some(create) };
        // Keep the request stream open, since closing it would end the watch.
        let requests = once(std::future::ready(create)).chain(pending());
        let request = self.request(requests);
        Ok(self.grpc.streaming(request, path, codec).await?.into_inner())
    }

    /// Logs in as a user.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses the token.
    pub(crate) async fn authenticate(
        &mut self,
        request: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Status> {
        self.unary("/etcdserverpb.Auth/Authenticate", request).await
    }

    /// Fetches the member's status.
    ///
    /// # Errors
    ///
    /// The gRPC status if the request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn status(&mut self) -> Result<StatusResponse, Status> {
        self.unary("/etcdserverpb.Maintenance/Status", StatusRequest {}).await
    }
}
