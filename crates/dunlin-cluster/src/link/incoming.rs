//! Links that other nodes have dialed.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_ids::NodeId;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::exchange::{Batches, exchange_frames, introduction};
use super::framed;
use super::generated::link_server::{Link, LinkServer};
use super::group::KnownGroup;
use super::sender::{BatchStream, FrameSender};
use super::sequence::Sequence;
use crate::bridge::LocalNode;
use crate::error::SendError;
use crate::frame::{Answer, Batch, Frame, Hello, Parting, Position, Said};
use crate::host::settled;
use crate::limits::{ANSWER_HOLD_TIME, HELLO_TIMEOUT, MESSAGE_LEN_MAX};
use crate::net::Io;

/// A link that another node has dialed. It is about sessions of that node.
#[derive(Debug)]
pub struct IncomingLink {
    node: NodeId,
    name: String,
    sender: Arc<FrameSender>,
    /// `None` for nodes of earlier versions and of other protocols.
    sequence: Option<Arc<Sequence>>,
    /// The last call in a [`Hurry`](crate::frame::Hurry). The lock of the queue orders it with the answers.
    hurried: AtomicU64,
}

impl IncomingLink {
    /// A link from the node with this ID and name.
    pub(crate) fn new(node: NodeId, name: String, sender: Arc<FrameSender>) -> Self {
        Self { node, name, sender, sequence: None, hurried: AtomicU64::new(0) }
    }

    /// ID of the node that dialed.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.node
    }

    /// ID of the node that dialed, as a number.
    #[deprecated(note = "use `node_id`")]
    #[must_use]
    pub const fn node(&self) -> u64 {
        self.node.0
    }

    /// Name of the node that dialed.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Approximate bytes that wait in the send queue.
    #[must_use]
    pub fn queued_len(&self) -> usize {
        self.sender.queued_len()
    }

    /// Whether the next link may continue this one. Not so with nodes of earlier versions and of other protocols.
    #[must_use]
    pub const fn is_resumable(&self) -> bool {
        self.sequence.is_some()
    }

    /// Sends a frame after all earlier ones. A [replayed](Frame::is_replayed) frame is also accepted after the end of the link, as long as the next one may
    /// continue it. The sessions of a push that is refused as [`SendError::Overloaded`] get a [`Gap`](crate::frame::Gap).
    ///
    /// # Errors
    ///
    /// [`SendError`]; [`SendError::Unreachable`] once the link has ended.
    pub fn send(&self, frame: impl Into<Frame>) -> Result<(), SendError> {
        let frame = frame.into();
        match &self.sequence {
            Some(sequence) if frame.is_replayed() => sequence.send(frame),
            _ => self.sender.send(frame),
        }
    }

    /// Sends the answer to a [patient](crate::frame::Call::is_patient) call. On a busy link it waits for other
    /// frames, unless the node has asked for it.
    ///
    /// # Errors
    ///
    /// As [`send`](Self::send).
    pub fn send_patient(&self, answer: Answer) -> Result<(), SendError> {
        let id = answer.id;
        self.sender.send_as(answer.into(), || id > self.hurried.load(Ordering::Relaxed))
    }

    /// Notifies the node that this one stops in order, and waits until it has all replayed frames. Later ones are refused.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the frames are still sent while there is a link.
    pub async fn part(&self) {
        if let Some(sequence) = &self.sequence {
            // A sequence that has ended counts as lost at the other end.
            sequence.send(Parting {}.into()).ok();
            sequence.settled().await;
        }
    }
}

/// All links that other nodes have dialed.
pub(crate) struct IncomingLinks {
    me: Hello,
    group: KnownGroup,
    node: LocalNode,
    by_node: Mutex<HashMap<NodeId, NodeLinks>>,
    /// Notifies of each new link.
    opened: watch::Sender<()>,
}

/// The links of one node, of which only the last one counts.
struct NodeLinks {
    /// Ends the current link.
    stop: CancellationToken,
    /// Locked by the current link, so that the next one starts after its end. It has the sequence that the next one may continue.
    current: Arc<tokio::sync::Mutex<Option<Arc<Sequence>>>>,
    /// Number of links so far.
    count: u64,
}

/// The right to run a link of a node.
struct Turn {
    node: NodeId,
    /// Number of the link among those of its node.
    number: u64,
    /// Cancelled by the next link of the node, and when this node stops.
    stop: CancellationToken,
    current: OwnedMutexGuard<Option<Arc<Sequence>>>,
}

impl IncomingLinks {
    pub(crate) fn new(me: Hello, group: KnownGroup, node: LocalNode) -> Arc<Self> {
        Arc::new(Self { me, group, node, by_node: Mutex::default(), opened: watch::Sender::default() })
    }

    /// Whether a node has a link to this one, or may still continue its last one.
    pub(crate) fn has_link_from(&self, node: NodeId) -> bool {
        self.by_node().contains_key(&node)
    }

    /// Notifies of each new link.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.opened.subscribe()
    }

    fn by_node(&self) -> MutexGuard<'_, HashMap<NodeId, NodeLinks>> {
        self.by_node.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the current link of a node, and waits for its end.
    async fn take_turn(&self, node: NodeId) -> Turn {
        let (current, stop, number) = {
            let mut by_node = self.by_node();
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
        Turn { node, number, stop, current: current.lock_owned().await }
    }

    /// The sequence for a new link: the current one if it can continue at `position`, or else a new one.
    async fn sequence(
        &self,
        turn: &mut Turn,
        position: Position,
        sender: &Arc<FrameSender>,
    ) -> Arc<Sequence> {
        match turn.current.take() {
            Some(sequence) if sequence.resume(position, sender) => {
                return turn.current.insert(sequence).clone();
            }
            Some(lost) => {
                lost.end();
                self.node.forget(turn.node);
                settled(&*self.node.host).await;
            }
            None => {}
        }
        turn.current.insert(Arc::new(Sequence::begin(sender))).clone()
    }

    /// Forgets the node of a link that has ended, unless it comes back in time.
    async fn forget(&self, node: NodeId, number: u64) {
        self.node.stop.run_until_cancelled(sleep(self.node.config.timing.comeback)).await;
        let is_last = |links: &&NodeLinks| links.count == number;
        let current = self.by_node().get(&node).filter(is_last).map(|links| links.current.clone());
        // With the lock, so that a link which comes at this moment begins when the host has forgotten the node.
        let Some(mut current) = current.and_then(|current| current.try_lock_owned().ok()) else { return };
        if let Some(sequence) = current.take() {
            sequence.end();
        }
        self.node.forget(node);
        settled(&*self.node.host).await;
        let mut by_node = self.by_node();
        if by_node.get(&node).filter(is_last).is_some() {
            by_node.remove(&node);
        }
    }

    /// Serves a link without gRPC until it ends.
    pub(crate) async fn serve(self: Arc<Self>, io: Box<dyn Io>) {
        let (stream, writer) = framed::split(io);
        match self.accept(stream).await {
            Ok(batches) => writer.send(batches).await,
            Err(status) => writer.refuse(status.message()).await,
        }
    }

    /// Begins a link with the batches of another node, and returns those for that node.
    async fn accept(self: Arc<Self>, mut stream: Batches) -> Result<BatchStream, Status> {
        let first = timeout(HELLO_TIMEOUT, stream.try_next())
            .await
            .map_err(|_| Status::deadline_exceeded("no `Hello` in time"))?
            .map_err(Status::from_error)?;
        let first = first.ok_or_else(|| Status::cancelled("the link has ended"))?;
        let (hello, position, early) =
            introduction(first).ok_or_else(|| Status::invalid_argument("the first frame is not `Hello`"))?;
        // Before the turn: a refused link must not end the current one.
        self.check(&hello)?;
        let node = NodeId(hello.node);
        let mut turn = self.take_turn(node).await;
        let sender = Arc::new(FrameSender::default());
        sender.append(Hello { group: self.group.get(), ..self.me.clone() }.into());
        let sequence = match position {
            Some(position) => Some(self.sequence(&mut turn, position, &sender).await),
            None => None,
        };
        let link = Arc::new(IncomingLink { sequence, ..IncomingLink::new(node, hello.name, sender.clone()) });
        self.node.tasks.spawn(run(self.clone(), link, stream, early, turn));
        Ok(sender.timed_batches(self.node.started_at, ANSWER_HOLD_TIME))
    }

    /// Checks that a node may open a link with this one.
    fn check(&self, hello: &Hello) -> Result<(), Status> {
        if hello.cluster != self.me.cluster {
            let why = format!("this node belongs to the cluster `{}`", self.me.cluster);
            return Err(Status::permission_denied(why));
        }
        if !self.group.matches(hello.group, &hello.name, &hello.url) {
            let why = format!("`{}` uses the registry of another Raft group", self.me.name);
            return Err(Status::permission_denied(why));
        }
        if hello.to != 0 && hello.to != self.me.node {
            return Err(Status::failed_precondition("the link is for another node"));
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
        answer(&self.0.node, request.into_inner()).await.map(Response::new)
    }
}

/// Answers a request without a link.
async fn answer(node: &LocalNode, request: Batch) -> Result<Batch, Status> {
    let call = request.frames.into_iter().next().and_then(|frame| frame.said);
    let Some(Said::Call(call)) = call else {
        return Err(Status::invalid_argument("the frame is not `Call`"));
    };
    let (id, timeout_ms) = (call.id, call.timeout_ms);
    let answering = timeout(Duration::from_millis(timeout_ms.into()), node.host.answer(call));
    let outcome = answering.await.map_err(|_| Status::deadline_exceeded("the request took too long"))?;
    Ok(Batch { frames: vec![Answer { id, outcome: Some(outcome) }.into()] })
}

/// Handles the frames of a link until it ends.
async fn run(
    links: Arc<IncomingLinks>,
    link: Arc<IncomingLink>,
    mut stream: Batches,
    early: Vec<Frame>,
    turn: Turn,
) {
    tracing::info!(node = %link.name, "a node opened a link");
    let mut handler = links.node.host.accept(link.clone());
    links.opened.send_replace(());
    let mut handle = |frame: Frame| match (&frame.said, &link.sequence) {
        (Some(Said::Position(position)), Some(sequence)) => sequence.handle_ack(*position),
        (Some(Said::Hurry(hurry)), _) => {
            link.hurried.fetch_max(hurry.call, Ordering::Relaxed);
            link.sender.hurry();
        }
        (Some(Said::Ping(_)), _) => {}
        _ => handler.handle_frame(frame),
    };
    early.into_iter().for_each(&mut handle);
    let exchanging = exchange_frames(&links.node, &link.sender, &mut stream, handle);
    let end = turn.stop.run_until_cancelled(exchanging).await;
    let reason =
        end.map_or_else(|| "the node opened another link, or this node stops".to_owned(), |end| chain(&end));
    link.sender.close();
    drop(stream);
    drop(handler);
    // The next link may have another runtime.
    settled(&*links.node.host).await;
    drop(turn.current);
    tracing::info!(node = %link.name, reason, "the link of a node ended");
    links.forget(turn.node, turn.number).await;
}
