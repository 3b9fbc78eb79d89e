//! Links that other nodes have dialed.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_cluster_proto::frame::{Answer, Batch, Frame, FrameMessage, Hello, Parting};
use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_net::LogLimit;
use dunlin_registry::nodes::ProtocolMismatch;
use dunlin_registry::relay::RelayedRegistry;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::ask::respond;
use super::exchange::{Batches, End, Introduction};
use super::framed;
use super::generated::link_server::{Link, LinkServer};
use super::group::KnownGroup;
use super::sender::{BatchStream, FrameSender};
use super::sequence::Sequence;
use crate::bridge::LocalNode;
use crate::core::{Receipt, Replay};
use crate::error::SendError;
use crate::host::{LinkHandler, settled};
use crate::limits::{HELLO_TIMEOUT, MESSAGE_LEN_MAX, RESPONSE_DELAY};
use crate::net::Io;

/// A link that another node has dialed. It carries that node's sessions.
#[derive(Debug)]
pub struct IncomingLink {
    node: NodeId,
    name: String,
    sequence: Arc<Sequence>,
    is_bridged: bool,
    /// The last call named in a [`Hurry`](dunlin_cluster_proto::frame::Hurry). The queue's lock synchronizes
    /// it with responses.
    hurried: AtomicU64,
}

impl IncomingLink {
    /// A link from the node with this ID and name.
    pub(crate) fn new(node: NodeId, name: String, sequence: Arc<Sequence>) -> Self {
        Self { node, name, is_bridged: false, sequence, hurried: AtomicU64::new(0) }
    }

    /// A link from a gate that speaks another protocol.
    pub(crate) fn bridged(node: NodeId, name: String, sequence: Arc<Sequence>) -> Self {
        Self { is_bridged: true, ..Self::new(node, name, sequence) }
    }

    /// Whether the other node speaks another protocol, which a [bridge](crate::bridge) translates.
    #[must_use]
    pub const fn is_bridged(&self) -> bool {
        self.is_bridged
    }

    /// ID of the node that dialed.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.node
    }

    /// Name of the node that dialed.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The approximate size of the send queue in bytes.
    #[must_use]
    pub fn queued_len(&self) -> usize {
        self.sequence.sender().queued_len()
    }

    /// Whether the link is currently connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        !self.sequence.sender().is_closed()
    }

    /// Sends a frame, in order. Between connections, the frame is buffered for the next one. If a push is
    /// rejected with [`SendError::Overloaded`], its sessions receive a
    /// [`Gap`](dunlin_cluster_proto::frame::Gap).
    ///
    /// # Errors
    ///
    /// [`SendError`]; [`SendError::Unreachable`] once the link has ended.
    pub fn send(&self, frame: impl Into<Frame>) -> Result<(), SendError> {
        self.sequence.send(frame.into(), || false)
    }

    /// Sends the response to a [patient](dunlin_cluster_proto::frame::Call::is_patient) call. A busy link
    /// delays it for batching, unless the node has asked for it.
    ///
    /// # Errors
    ///
    /// Same as [`send`](Self::send).
    pub fn send_patient(&self, response: Answer) -> Result<(), SendError> {
        let id = response.id;
        self.sequence.send(response.into(), || id > self.hurried.load(Ordering::Relaxed))
    }

    /// Notifies the node that this one is shutting down gracefully, and waits until it has received all
    /// frames. Later pushes are rejected.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the frames are still sent while there is a link.
    pub async fn part(&self) {
        // A bridged gate acknowledges nothing.
        if !self.is_bridged {
            // A link that has ended counts as lost at the other end.
            self.send(Parting {}).ok();
            self.sequence.settled().await;
        }
    }
}

/// The reason for rejecting a link that is meant for a previous process at this address.
pub(super) const OTHER_NODE: &str = "the link is for another node";

/// All links that other nodes have dialed.
pub(crate) struct IncomingLinks {
    me: Hello,
    group: KnownGroup,
    pub(crate) node: LocalNode,
    pub(super) registry: RelayedRegistry,
    by_node: Mutex<HashMap<NodeId, NodeLinks>>,
    /// Signaled for each new link.
    opened: watch::Sender<()>,
    rejection_log: LogLimit,
}

/// One node's connections. Only the latest is active.
struct NodeLinks {
    /// Ends the current connection.
    stop: CancellationToken,
    /// Held by the current connection, so the next one can't start until it ends.
    current: Arc<tokio::sync::Mutex<Option<Accepted>>>,
    /// Number of connections so far.
    count: u64,
}

/// A link with the state that outlives its connections.
struct Accepted {
    link: Arc<IncomingLink>,
    end: End,
    /// For the host, the link ends when this is dropped.
    handler: Option<Box<dyn LinkHandler>>,
}

/// Grants the right to run a node's connection.
struct ConnectionGuard {
    node: NodeId,
    /// The connection's per-node sequence number.
    number: u64,
    /// Canceled by the node's next connection, and when this node stops.
    stop: CancellationToken,
    current: OwnedMutexGuard<Option<Accepted>>,
}

impl IncomingLinks {
    pub(crate) fn new(me: Hello, group: KnownGroup, node: LocalNode, registry: RelayedRegistry) -> Arc<Self> {
        let (by_node, opened, rejection_log) = Default::default();
        Arc::new(Self { me, group, node, registry, by_node, opened, rejection_log })
    }

    /// Whether another node belongs to this cluster. One whose record has just expired keeps its link.
    pub(super) async fn is_member(&self, node: NodeId) -> bool {
        self.has_link_from(node) || self.node.membership.lists(node).await
    }

    /// Whether a node has a link to this one, or may still resume its last one.
    pub(crate) fn has_link_from(&self, node: NodeId) -> bool {
        self.by_node.lock().contains_key(&node)
    }

    /// Returns a receiver that is notified of each new link.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.opened.subscribe()
    }

    /// Cancels a node's current connection, and waits for it to end.
    async fn take_over(&self, node: NodeId) -> ConnectionGuard {
        let (current, stop, number) = {
            let mut by_node = self.by_node.lock();
            let links = by_node.entry(node).or_insert_with(|| NodeLinks {
                stop: CancellationToken::new(),
                current: Arc::default(),
                count: 0,
            });
            links.stop.cancel();
            links.stop = self.node.stop.child_token();
            links.count += 1;
            (links.current.clone(), links.stop.clone(), links.count)
        };
        ConnectionGuard { node, number, stop, current: current.lock_owned().await }
    }

    /// Resumes the node's link on a new connection if possible, and begins a new link otherwise.
    async fn attach(
        &self,
        guard: &mut ConnectionGuard,
        introduction: &Introduction,
        sender: &Arc<FrameSender>,
    ) {
        if let Some(Accepted { end, .. }) = guard.current.as_ref() {
            if end.sequence.resume(introduction.position, sender, Some(end.receipt.ack())) {
                return;
            }
            self.end_link(guard.node, guard.current.take()).await;
        }

        let id = fastrand::u64(1..);
        let receipt = Receipt::new(id);
        sender.append(receipt.ack());
        let sequence = Sequence::new(id, Replay::All, sender.clone());
        let link = Arc::new(IncomingLink::new(guard.node, introduction.hello.name.clone(), sequence.clone()));
        let end = End { node: guard.node, sequence, receipt, is_opener: false };
        *guard.current = Some(Accepted { link, end, handler: None });
    }

    /// Ends a link, and with it the sessions of its node.
    async fn end_link(&self, node: NodeId, accepted: Option<Accepted>) {
        if let Some(Accepted { end, mut handler, .. }) = accepted {
            end.sequence.end();
            // The host must see this link end before the next one begins on the current runtime.
            if let Some(handler) = &mut handler {
                handler.handle_reconnect();
            }
        }
        self.node.forget(node);
        settled(&*self.node.host).await;
    }

    /// Ends a closed connection's link, unless its node reconnects in time.
    async fn forget(&self, node: NodeId, number: u64) {
        self.node.stop.run_until_cancelled(sleep(self.node.config.timing.comeback)).await;
        let current = match self.by_node.lock().get(&node) {
            Some(links) if links.count == number => links.current.clone(),
            _ => return,
        };

        // Hold the lock, so that a concurrent new link only begins after the host has forgotten the node.
        let Ok(mut current) = current.try_lock_owned() else { return };
        self.end_link(node, current.take()).await;
        let mut by_node = self.by_node.lock();
        if by_node.get(&node).is_some_and(|links| links.count == number) {
            by_node.remove(&node);
        }
    }

    /// Serves a link without gRPC until it ends.
    pub(crate) async fn serve(self: Arc<Self>, io: Box<dyn Io>) {
        let (stream, writer) = framed::split(io);
        match self.accept(stream).await {
            Ok(batches) => writer.send(batches).await,
            Err(status) => writer.reject(status.message()).await,
        }
    }

    /// Accepts a link from its incoming batches, and returns the outgoing ones.
    async fn accept(self: Arc<Self>, mut stream: Batches) -> Result<BatchStream, Status> {
        let first = timeout(HELLO_TIMEOUT, stream.try_next())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for `Hello`"))?
            .map_err(Status::from_error)?;
        let first = first.ok_or_else(|| Status::cancelled("the link has ended"))?;
        let introduction = Introduction::of(first)
            .ok_or_else(|| Status::invalid_argument("the link does not begin with `Hello` and a position"))?;
        // Check before the takeover: a rejected connection must not end the current one.
        self.check(&introduction.hello).await?;
        let mut guard = self.take_over(NodeId(introduction.hello.node)).await;
        let sender = Arc::new(FrameSender::default());
        sender.append(Hello { group: self.group.get(), ..self.me.clone() }.into());
        self.attach(&mut guard, &introduction, &sender).await;
        self.node.tasks.spawn(run(self.clone(), stream, introduction.early, guard));
        Ok(sender.timed_batches(self.node.started_at, RESPONSE_DELAY))
    }

    /// Checks that a node may open a link with this one.
    async fn check(&self, hello: &Hello) -> Result<(), Status> {
        if hello.cluster != self.me.cluster {
            let why = format!("this node belongs to the cluster `{}`", self.me.cluster);
            return Err(Status::permission_denied(why));
        }
        if hello.protocol != self.me.protocol {
            let mismatch = ProtocolMismatch { node: hello.name.clone(), protocol: hello.protocol };
            return Err(Status::permission_denied(mismatch.to_string()));
        }
        if !self.group.matches(hello.group, &hello.name, &hello.url) {
            let why = format!("`{}` uses the registry of another Raft group", self.me.name);
            return Err(Status::permission_denied(why));
        }
        if hello.to != 0 && hello.to != self.me.node {
            return Err(Status::failed_precondition(OTHER_NODE));
        }

        if !self.is_member(NodeId(hello.node)).await {
            if self.rejection_log.admit().is_some() {
                let hint = "it uses a copy of the database, or will register again after its lease expired";
                tracing::warn!(
                    node = hello.name,
                    url = hello.url,
                    hint,
                    "rejected a link from a node that is not in the registry"
                );
            }
            return Err(Status::permission_denied(format!(
                "the registry of `{}` does not list this node. If that lasts, this node uses a copy of that \
                 registry, such as a dump or a branch of its database",
                self.me.name
            )));
        }
        Ok(())
    }
}

/// The gRPC service for the node's port.
pub(crate) fn service(links: Arc<IncomingLinks>) -> LinkServer<impl Link> {
    LinkServer::new(Service(links))
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX)
}

struct Service(Arc<IncomingLinks>);

#[tonic::async_trait]
impl Link for Service {
    type OpenStream = Pin<Box<dyn Stream<Item = Result<Batch, Status>> + Send>>;

    async fn open(&self, request: Request<Streaming<Batch>>) -> Result<Response<Self::OpenStream>, Status> {
        let batches = self.0.clone().accept(request.into_inner().err_into().boxed()).await?;
        Ok(Response::new(Box::pin(batches.map(Ok))))
    }

    async fn ask(&self, request: Request<Batch>) -> Result<Response<Batch>, Status> {
        respond(&self.0, request.into_inner()).await.map(Response::new)
    }
}

/// Handles the frames of a connection until it ends.
async fn run(links: Arc<IncomingLinks>, stream: Batches, early: Vec<Frame>, mut guard: ConnectionGuard) {
    let Some(Accepted { link, end, handler: kept }) = &mut *guard.current else { return };
    tracing::info!(node = %link.name, "a node opened a link");
    if let Some(handler) = kept {
        handler.handle_reconnect();
    }
    let mut handler = kept.take().unwrap_or_else(|| links.node.host.accept(link.clone()));
    links.opened.send_replace(());

    let handle = |frame: Frame| match &frame.message {
        Some(FrameMessage::Hurry(hurry)) => {
            link.hurried.fetch_max(hurry.call, Ordering::Relaxed);
            link.sequence.sender().hurry();
        }
        _ => handler.handle_frame(frame),
    };
    let ended = guard.stop.run_until_cancelled(end.exchange_frames(&links.node, early, stream, handle)).await;
    let reason = ended.map_or_else(
        || "the node opened another link, or this node is stopping".to_owned(),
        |end| chain(&end),
    );

    link.sequence.sender().close();
    *kept = if link.sequence.can_resume() { Some(handler) } else { None };
    // The next connection may run on a different runtime.
    settled(&*links.node.host).await;

    tracing::info!(node = %link.name, reason, "an incoming link ended");
    drop(guard.current);
    links.forget(guard.node, guard.number).await;
}
