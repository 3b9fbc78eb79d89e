//! Dials other nodes, and dials them again when a link ends. A new link continues the one before, or the host is notified of the loss.

use std::sync::Arc;

use dunlin_files::chain;
use dunlin_net::Backoff;
use dunlin_registry::nodes::NodeState;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::exchange::{Batches, Cause, LinkEnd, exchange_frames, introduction};
use super::framed::{self, FRAMED_FEATURE};
use super::generated::link_client::LinkClient;
use super::group::KnownGroup;
use super::peer::Peer;
use super::sender::{BatchStream, FrameSender};
use crate::bridge::LocalNode;
use crate::core::Receipt;
use crate::frame::{Alive, Frame, Hello, Position, Said};
use crate::host::{Host, Loss, settled};
use crate::limits::{
    CALL_HOLD_TIME, FRAME_SESSIONS_MAX, HELLO_TIMEOUT, MESSAGE_LEN_MAX, REDIAL_PAUSE_MAX, REDIAL_PAUSE_MIN,
};

/// What all links need that this node dials.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) me: Hello,
    pub(crate) group: KnownGroup,
    pub(crate) node: LocalNode,
}

/// Why a link could not be opened.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("the node has no address")]
    NoAddress,
    #[error("cannot connect to the node")]
    Dial(#[source] Cause),
    #[error("the node does not answer in time")]
    TimedOut,
    #[error("the node refused the link")]
    Refused(#[source] Cause),
    #[error("a proxy or another program has answered, so the next attempts use gRPC")]
    NotFramed(#[source] Cause),
    #[error("the node did not send its name and ID")]
    NoHello,
    #[error("the node uses the registry of another Raft group")]
    OtherGroup,
    #[error("another node is at this address")]
    OtherNode,
}

/// A link whose other end has introduced itself.
struct Opened {
    sender: Arc<FrameSender>,
    stream: Batches,
    /// ID of the sequence of replayed frames; 0 if the node has a version without them.
    sequence: u64,
    /// The rest of the first batch.
    early: Vec<Frame>,
}

/// The links to one node, one after another.
struct Links<'a> {
    dialer: &'a Dialer,
    peer: &'a Arc<Peer>,
    receipt: Receipt,
    /// Time until which a new link may continue the one that has ended.
    resumable_until: Option<Instant>,
}

/// Keeps a link to a node until the node has left the registry or this node stops.
pub(crate) async fn keep_connected(dialer: &Dialer, peer: &Arc<Peer>) {
    let links = Links { dialer, peer, receipt: Receipt::default(), resumable_until: None };
    dialer.node.stop.run_until_cancelled(links.keep()).await;
    settled(&*dialer.node.host).await;
    peer.end();
    dialer.node.host.unlinked(peer);
}

/// The pauses before a node is dialed again.
#[must_use]
pub fn redial_backoff() -> Backoff {
    Backoff::new(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX)
}

impl Links<'_> {
    async fn keep(mut self) {
        let (dialer, peer, mut backoff) = (self.dialer, self.peer, redial_backoff());
        let mut has_proxy = false;
        while !peer.is_gone() {
            let is_framed = !has_proxy && peer.record().can(FRAMED_FEATURE);
            let opening = timeout(
                HELLO_TIMEOUT * dialer.node.config.timing.slowness(),
                open(dialer, peer, self.receipt.position(), is_framed),
            );
            let Some(opened) = self.or_give_up(opening).await else { continue };
            match opened.unwrap_or(Err(LinkError::TimedOut)) {
                Ok(opened) => {
                    self.run(opened).await;
                    backoff.reset();
                }
                Err(error) => {
                    has_proxy |= matches!(error, LinkError::NotFramed(_));
                    log_failure(peer, &error);
                }
            }
            self.or_give_up(sleep(backoff.pause(fastrand::f64()))).await;
        }
        if self.resumable_until.is_some() {
            self.give_up(Loss::Sessions).await;
        }
    }

    /// Waits for `work`. If the time for a new link ends first, the last link counts as lost, and `work` is dropped.
    async fn or_give_up<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let Some(deadline) = self.resumable_until else { return Some(work.await) };
        let result = timeout_at(deadline, work).await.ok();
        if result.is_none() {
            self.give_up(Loss::Sessions).await;
        }
        result
    }

    /// The next link asks for a new sequence, for which the node ends its copies of this node's sessions.
    async fn give_up(&mut self, loss: Loss) {
        (self.receipt, self.resumable_until) = (Receipt::default(), None);
        self.peer.set_lost();
        let (host, peer) = (self.dialer.node.host.clone(), self.peer.clone());
        self.dialer.node.host.defer(Box::new(move || host.lost(&peer, loss)));
        settled(&*self.dialer.node.host).await;
    }

    /// Handles the frames of a link until it ends.
    async fn run(&mut self, Opened { sender, mut stream, sequence, early }: Opened) {
        let (peer, host, timing) = (self.peer, &*self.dialer.node.host, self.dialer.node.config.timing);
        self.begin(sequence).await;
        // Before the list of sessions is made: a session that ends from now on is reported on this link, so the other node misses no end.
        peer.begin(sender.clone());
        send_alive(host, peer, &sender);
        host.linked(peer);
        peer.set_up();
        let name = peer.record().name.clone();
        tracing::info!(node = %name, "opened the link to the node");
        for frame in early {
            self.handle_frame(&sender, frame);
        }
        let end = tokio::select! {
            end = exchange_frames(&self.dialer.node, &sender, &mut stream, |frame| self.handle_frame(&sender, frame)) => end,
            // Other nodes take over its rooms and keys, so its sessions have to leave it, as they leave a node that is cut off.
            () = peer.gone_for(timing.silence_max + timing.comeback) => LinkEnd::Unregistered,
        };
        // Answers that have arrived count.
        settled(host).await;
        peer.end();
        host.unlinked(peer);
        // The record of a node that stops in order is in one of these states before its links end.
        if matches!(peer.record().state(), NodeState::Draining | NodeState::Down)
            || self.receipt.is_complete()
        {
            tracing::info!(node = %name, "the node stopped, and its link ended");
        } else {
            tracing::warn!(node = %name, error = chain(&end), "the link to the node ended");
        }
        if self.receipt.is_complete() {
            self.give_up(Loss::Stopped).await;
        } else {
            self.resumable_until = Some(Instant::now() + timing.comeback);
        }
    }

    /// Notifies the host unless the new link continues the one before.
    async fn begin(&mut self, sequence: u64) {
        let is_in_time = self.resumable_until.take().is_some();
        if sequence != 0 && sequence == self.receipt.position().sequence {
            return;
        }
        if self.peer.links() > 0 {
            self.give_up(if sequence == 0 && is_in_time { Loss::Frames } else { Loss::Sessions }).await;
        }
        self.receipt = Receipt::new(sequence);
    }

    fn handle_frame(&mut self, sender: &FrameSender, frame: Frame) {
        // If the queue is full, the next frame causes another attempt.
        if self.receipt.handle_frame(&frame) && sender.send(self.receipt.position().into()).is_ok() {
            self.receipt.handle_acked();
        }
        if matches!(frame.said, Some(Said::Ping(_) | Said::Pong(_) | Said::Parting(_)) | None) {
            return;
        }
        let (host, peer) = (self.dialer.node.host.clone(), self.peer.clone());
        self.dialer.node.host.defer(Box::new(move || match frame.said {
            Some(Said::Answer(answer)) => peer.handle_answer(answer),
            _ => host.handle_peer_frame(&peer, frame),
        }));
    }
}

/// Logs why there is no link: a new cause as a warning, and repetitions at `debug`, because a node is dialed every second.
fn log_failure(peer: &Peer, error: &LinkError) {
    let (node, error) = (&peer.record().name, chain(error));
    if peer.set_cause(&error) {
        tracing::warn!(node, error, "there is no link to the node");
    } else {
        tracing::debug!(node, error, "there is no link to the node");
    }
}

/// Opens a link that continues at `position` if the node can do that.
async fn open(
    dialer: &Dialer,
    peer: &Peer,
    position: Position,
    is_framed: bool,
) -> Result<Opened, LinkError> {
    let sender = Arc::new(FrameSender::default());
    sender.append(Hello { to: peer.node_id().0, group: dialer.group.get(), ..dialer.me.clone() }.into());
    sender.append(position.into());
    let batches = sender.clone().timed_batches(dialer.node.started_at, CALL_HOLD_TIME);
    let mut stream = connect(&dialer.node, peer, batches, is_framed).await?;
    let first = match stream.try_next().await {
        Ok(first) => first.unwrap_or_default(),
        Err(cause) if is_framed && framed::is_other_protocol(&cause) => {
            return Err(LinkError::NotFramed(cause));
        }
        Err(cause) => return Err(LinkError::Refused(cause)),
    };
    if let Some(reason) = framed::refusal(&first) {
        return Err(LinkError::Refused(reason.into()));
    }
    let (hello, position, early) = introduction(first).ok_or(LinkError::NoHello)?;
    if !dialer.group.matches(hello.group, &hello.name, &hello.url) {
        return Err(LinkError::OtherGroup);
    }
    if peer.node_id() != hello.node {
        return Err(LinkError::OtherNode);
    }
    Ok(Opened { sender, stream, sequence: position.map_or(0, |position| position.sequence), early })
}

/// Connects to a node. Sends `batches`, and returns those of the node.
async fn connect(
    node: &LocalNode,
    peer: &Peer,
    batches: BatchStream,
    is_framed: bool,
) -> Result<Batches, LinkError> {
    let record = peer.record();
    let url = record.urls.first().ok_or(LinkError::NoAddress)?;
    if is_framed {
        let io = node.connector.dial(url).await.map_err(|error| LinkError::Dial(error.into()))?;
        let (stream, writer) = framed::split(io);
        tokio::spawn(writer.send(batches));
        return Ok(stream);
    }
    let channel = node.connector.channel(url).await.map_err(|error| LinkError::Dial(error.into()))?;
    let mut client = LinkClient::new(channel)
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX);
    let response = client.open(batches).await.map_err(|status| LinkError::Refused(status.into()))?;
    Ok(response.into_inner().err_into().boxed())
}

/// Sends the list of sessions that are alive, as the first frames of a link.
pub(crate) fn send_alive(host: &dyn Host, peer: &Peer, sender: &FrameSender) {
    let sessions = host.alive(peer);
    let mut chunks = sessions.chunks(FRAME_SESSIONS_MAX).peekable();
    loop {
        let sessions = chunks.next().map(<[u64]>::to_vec).unwrap_or_default();
        let is_last = chunks.peek().is_none();
        // If the link has ended already, the next one gets a new list.
        sender.send(Alive { sessions, is_last }.into()).ok();
        if is_last {
            return;
        }
    }
}
