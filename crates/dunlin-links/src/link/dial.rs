//! Dials other nodes, and redials when a connection ends. Either the new connection resumes the link, or the
//! host is notified of its loss.

use std::error::Error;
use std::io;
use std::iter::successors;
use std::sync::Arc;

use dunlin_cluster_proto::frame::{Alive, Frame, FrameMessage, Hello, Position};
use dunlin_files::chain;
use dunlin_net::Backoff;
use dunlin_registry::nodes::NodeState;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::exchange::{Batches, Cause, End, Introduction, LinkEnd};
use super::framed;
use super::generated::link_client::LinkClient;
use super::group::KnownGroup;
use super::incoming::OTHER_NODE;
use super::peer::Peer;
use super::sender::{BatchStream, FrameSender};
use super::sequence::Sequence;
use crate::bridge::LocalNode;
use crate::core::{DialFailure, Receipt, Replay};
use crate::host::{Host, Loss, settled};
use crate::limits::{
    CALL_DELAY, FRAME_SESSIONS_MAX, MESSAGE_LEN_MAX, NEXT_ADDRESS_DELAY, REDIAL_PAUSE_MAX, REDIAL_PAUSE_MIN,
    RESUME_PAUSE,
};
use crate::net::Io;
use crate::tls::{tls_error, tls_hint};

/// State shared by all outgoing links.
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
    #[error("the node did not respond in time")]
    TimedOut,
    #[error("the node rejected the link")]
    Rejected(#[source] Cause),
    #[error("the connection failed before the node responded")]
    Broken(#[source] Cause),
    #[error("the connection was closed before the node responded")]
    Closed,
    #[error("a proxy or another program responded; retrying with gRPC")]
    NotFramed(#[source] Cause),
    #[error("the node did not send its name and ID")]
    NoHello,
    #[error("the node uses the registry of another Raft group")]
    OtherGroup,
    #[error("another node is at this address")]
    OtherNode,
}

impl LinkError {
    /// Classifies a failure to read the node's first batch.
    fn from_read(cause: Cause, is_framed: bool) -> Self {
        // With TLS 1.3, a client learns only at its first read that its certificate was rejected.
        if is_framed && tls_error(&*cause).is_none() && framed::is_other_protocol(&cause) {
            return Self::NotFramed(cause);
        }
        // A status that the node sent has no source, unlike one that tonic builds from a transport error.
        if cause.is::<tonic::Status>() && cause.source().is_none() {
            Self::Rejected(cause)
        } else {
            Self::Broken(cause)
        }
    }
}

/// A node's addresses, as indexes into its URLs.
#[derive(Default)]
struct Addresses {
    /// Cycles through the URLs, and sticks to one that has worked.
    current: usize,
    /// The one that the last link used. Any other may be a private address that leads elsewhere from here.
    own: usize,
    /// Whether the current attempt has found that the node isn't at `own` anymore.
    is_vacated: bool,
}

impl Addresses {
    fn handle_error(&mut self, index: usize, error: &(dyn Error + 'static)) {
        let is_refused = successors(Some(error), |&cause| cause.source())
            .filter_map(<dyn Error>::downcast_ref::<io::Error>)
            .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused);
        self.is_vacated |= is_refused && index == self.own;
    }

    /// What a failed attempt shows about the node, if anything.
    fn failure(&self, error: &LinkError) -> Option<DialFailure> {
        match error {
            _ if self.is_vacated => Some(DialFailure::Refused),
            LinkError::OtherNode if self.current == self.own => Some(DialFailure::Refused),
            LinkError::Dial(_) | LinkError::TimedOut => Some(DialFailure::Unreachable),
            _ => None,
        }
    }
}

/// A connection whose other end has introduced itself.
struct Opened {
    sender: Arc<FrameSender>,
    stream: Batches,
    introduction: Introduction,
}

/// The successive links to one node.
struct Links<'a> {
    dialer: &'a Dialer,
    peer: &'a Arc<Peer>,
    /// The current link, unless it has ended.
    link: Option<End>,
    /// Set between two connections: when the link counts as lost.
    lost_at: Option<Instant>,
}

/// Maintains a link to a node until it leaves the registry or this node stops.
pub(crate) async fn keep_connected(dialer: &Dialer, peer: &Arc<Peer>) {
    let mut links = Links { dialer, peer, link: None, lost_at: None };
    dialer.node.stop.run_until_cancelled(links.keep()).await;
    settled(&*dialer.node.host).await;
    links.end_link();
}

/// Returns the backoff for redialing a node.
#[must_use]
pub fn redial_backoff() -> Backoff {
    Backoff::new(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX)
}

impl Links<'_> {
    async fn keep(&mut self) {
        let dialer = self.dialer;
        let peer = self.peer;
        let mut backoff = redial_backoff();
        let mut has_proxy = false;
        let mut addresses = Addresses::default();
        while !peer.is_gone() {
            addresses.is_vacated = false;
            let is_framed = !has_proxy;
            let position = match &self.link {
                Some(link) if link.sequence.can_resume() => Some(link.receipt.position()),
                _ => None,
            };
            let opening =
                timeout(dialer.node.waits.hello, open(dialer, peer, position, is_framed, &mut addresses));
            let Some(opened) = self.or_give_up(opening).await else { continue };
            match opened.unwrap_or(Err(LinkError::TimedOut)) {
                Ok(opened) => {
                    addresses.own = addresses.current;
                    self.run(opened).await;
                    backoff.reset();
                }
                Err(error) => {
                    if let Some(failure) = addresses.failure(&error) {
                        dialer.node.membership.handle_dial_failure(peer.node_id(), failure);
                    }

                    has_proxy |= matches!(error, LinkError::NotFramed(_));
                    // A private address may belong to another machine here, so a connection proves nothing.
                    addresses.current += usize::from(self.link.is_none());
                    addresses.current %= peer.record().urls.len().max(1);
                    let is_last = addresses.current == 0;
                    let may_be_other_machine =
                        matches!(error, LinkError::Rejected(_) | LinkError::Broken(_) | LinkError::OtherNode);
                    if is_last || !may_be_other_machine {
                        log_failure(peer, &error);
                    }
                }
            }
            // A backoff would miss the end of an outage that is just shorter than `comeback`.
            let pause = if self.link.is_some() { RESUME_PAUSE } else { backoff.pause(fastrand::f64()) };
            self.or_give_up(sleep(pause)).await;
        }
        if self.lost_at.is_some() {
            self.give_up(Loss::Sessions).await;
        }
    }

    /// Waits for `work`. If the reconnect deadline passes first, the link is lost and `work` is dropped.
    async fn or_give_up<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let Some(deadline) = self.lost_at else { return Some(work.await) };
        let result = timeout_at(deadline, work).await.ok();
        if result.is_none() {
            self.give_up(Loss::Sessions).await;
        }
        result
    }

    /// Fails the pending calls. The next connection asks for a new link, for which the other node ends its
    /// copies of this node's sessions.
    fn end_link(&mut self) {
        if self.link.take().is_some() {
            self.peer.end();
            self.dialer.node.host.unlinked(self.peer);
        }
    }

    async fn give_up(&mut self, loss: Loss) {
        self.end_link();
        self.lost_at = None;
        // The host runs deferred work later, and its other threads look at the peer in the meantime.
        self.peer.set_stop_unreported(loss == Loss::Stopped);
        self.peer.set_lost();
        let host = self.dialer.node.host.clone();
        let peer = self.peer.clone();
        self.dialer.node.host.defer(Box::new(move || host.lost(&peer, loss)));
        settled(&*self.dialer.node.host).await;
        self.peer.set_stop_unreported(false);
    }

    /// Handles the frames of a connection until it ends.
    async fn run(&mut self, Opened { sender, stream, introduction }: Opened) {
        let local = &self.dialer.node;
        let peer = self.peer;
        let name = self.peer.record().name.clone();

        let Introduction { position, early, .. } = introduction;
        if self.link.as_ref().is_none_or(|link| link.sequence.id != position.sequence) {
            self.begin(position.sequence, sender.clone()).await;
        } else if !peer.resume(position, &sender) {
            return self.give_up(Loss::Sessions).await;
        }

        let Some(link) = &mut self.link else { return };
        tracing::info!(node = %name, "opened the link to the node");
        let timing = local.config.timing;
        let end = tokio::select! {
            end = link.exchange_frames(local, early, stream, |frame| handle_frame(local, peer, frame)) => end,
            // Other nodes take over its rooms and keys, so its sessions must leave it, as if it were
            // partitioned.
            () = peer.gone_for(timing.silence_max + timing.comeback) => LinkEnd::Unregistered,
        };

        let has_stopped = link.receipt.is_complete();
        let can_resume = link.sequence.can_resume();
        self.lost_at = Some(Instant::now() + timing.comeback);
        peer.interrupt();
        // Deliver the responses that have already arrived.
        settled(&*local.host).await;

        // In a graceful shutdown, a node's record enters one of these states before its links end.
        if has_stopped || matches!(peer.record().state(), NodeState::Draining | NodeState::Down) {
            tracing::info!(node = %name, "the node stopped, and its link ended");
        } else {
            tracing::warn!(node = %name, error = chain(&end), "the link to the node ended");
        }

        if has_stopped {
            self.give_up(Loss::Stopped).await;
        } else if !can_resume {
            // The loss is reported later, once the other end has noticed the outage too.
            self.end_link();
        }
    }

    /// Begins a new link.
    async fn begin(&mut self, id: u64, sender: Arc<FrameSender>) {
        let peer = self.peer;
        let host = &*self.dialer.node.host;
        if peer.generation() > 0 {
            self.give_up(Loss::Sessions).await;
        }

        let sequence = Sequence::new(id, Replay::All, sender);
        let receipt = Receipt::new(id);
        self.link = Some(End { node: peer.node_id(), sequence: sequence.clone(), receipt, is_opener: true });

        // Begin before listing the sessions. Any session that ends from now on is reported on this link, so
        // the other node can't miss it.
        peer.begin(sequence);
        send_alive(host, peer);
        host.linked(peer);
        peer.set_up();
    }
}

fn handle_frame(local: &LocalNode, peer: &Arc<Peer>, frame: Frame) {
    let host = local.host.clone();
    let peer = peer.clone();
    local.host.defer(Box::new(move || match frame.message {
        Some(FrameMessage::Answer(response)) => peer.handle_response(response),
        _ => host.handle_peer_frame(&peer, frame),
    }));
}

/// Logs a dial failure. A new cause is a warning, and a repeated one is logged at `debug`, because a node is
/// dialed every second.
fn log_failure(peer: &Peer, error: &LinkError) {
    let node = &peer.record().name;
    let hint = tls_hint(error);
    let error = chain(error);
    if peer.set_cause(&error) {
        tracing::warn!(node, error, hint, "cannot open a link to the node");
    } else {
        tracing::debug!(node, error, "cannot open a link to the node");
    }
}

/// Opens a connection. Given a `position`, resumes that link if the node can.
async fn open(
    dialer: &Dialer,
    peer: &Peer,
    position: Option<Position>,
    is_framed: bool,
    addresses: &mut Addresses,
) -> Result<Opened, LinkError> {
    let sender = Arc::new(FrameSender::default());
    sender.append(Hello { to: peer.node_id().0, group: dialer.group.get(), ..dialer.me.clone() }.into());
    sender.append(FrameMessage::Received(position.unwrap_or_default()).into());

    let batches = sender.clone().timed_batches(dialer.node.started_at, CALL_DELAY);
    let mut stream = connect(&dialer.node, peer, batches, is_framed, addresses).await?;
    let first = match stream.try_next().await {
        Ok(first) => first.ok_or(LinkError::Closed)?,
        Err(cause) => return Err(LinkError::from_read(cause, is_framed)),
    };

    match framed::rejection(&first) {
        Some(OTHER_NODE) => return Err(LinkError::OtherNode),
        Some(reason) => return Err(LinkError::Rejected(reason.into())),
        None => {}
    }

    let introduction = Introduction::of(first).ok_or(LinkError::NoHello)?;
    let hello = &introduction.hello;
    if !dialer.group.matches(hello.group, &hello.name, &hello.url) {
        return Err(LinkError::OtherGroup);
    }
    if peer.node_id() != hello.node {
        return Err(LinkError::OtherNode);
    }
    Ok(Opened { sender, stream, introduction })
}

/// Connects to a node, sends `batches`, and returns the incoming batches.
async fn connect(
    node: &LocalNode,
    peer: &Peer,
    batches: BatchStream,
    is_framed: bool,
    addresses: &mut Addresses,
) -> Result<Batches, LinkError> {
    let record = peer.record();
    let url = record.urls.iter().cycle().nth(addresses.current).ok_or(LinkError::NoAddress)?;
    if is_framed {
        let io =
            dial(node, peer, &record.urls, addresses).await.map_err(|error| LinkError::Dial(error.into()))?;
        let (stream, writer) = framed::split(io);
        tokio::spawn(writer.send(batches));
        return Ok(stream);
    }

    let channel = match node.connector.channel(url).await {
        Ok(channel) => channel,
        Err(error) => {
            addresses.handle_error(addresses.current, &error);
            return Err(LinkError::Dial(error.into()));
        }
    };

    let mut client = LinkClient::new(channel)
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX);
    let response = client.open(batches).await.map_err(|status| LinkError::from_read(status.into(), false))?;
    Ok(response.into_inner().err_into().boxed())
}

/// Connects to the first URL that accepts, starting at the current one, which is then set to the winner.
///
/// Attempts overlap. An address that drops packets must not hold up the next one, and while a link is
/// interrupted, TCP would retransmit a lost SYN only after a second.
async fn dial(
    node: &LocalNode,
    peer: &Peer,
    urls: &[String],
    addresses: &mut Addresses,
) -> io::Result<Box<dyn Io>> {
    let mut attempts = FuturesUnordered::new();
    // An interrupted link resumes at the same address.
    let count = if peer.has_link() { 1 } else { urls.len() };
    let mut order = urls.iter().enumerate().cycle().skip(addresses.current).take(count).cycle();

    let mut started = 0;
    loop {
        let (index, url) = order.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
        attempts.push(async move { (index, node.connector.dial(url).await) });
        started += 1;

        let patience = match started < count {
            true => NEXT_ADDRESS_DELAY,
            false if peer.has_link() => node.config.timing.comeback / 10,
            false => node.waits.hello,
        };
        while let Ok(Some((index, result))) = timeout(patience.max(RESUME_PAUSE), attempts.next()).await {
            if let Err(error) = &result {
                addresses.handle_error(index, error);
            }
            match result {
                Ok(io) => {
                    addresses.current = index;
                    return Ok(io);
                }
                Err(_) if started < count => break,
                Err(error) if count == 1 || attempts.is_empty() => return Err(error),
                Err(_) => {}
            }
        }
    }
}

/// Sends the list of live sessions as a link's first frames.
pub(crate) fn send_alive(host: &dyn Host, peer: &Peer) {
    let sessions = host.alive(peer);
    let mut chunks = sessions.chunks(FRAME_SESSIONS_MAX).peekable();
    loop {
        let sessions = chunks.next().map(<[u64]>::to_vec).unwrap_or_default();
        let is_last = chunks.peek().is_none();
        // If the link has ended already, the next one gets a new list.
        peer.send(Alive { sessions, is_last }).ok();
        if is_last {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_connection_is_not_reported_as_a_rejection() {
        let reset = || Cause::from(io::Error::from(io::ErrorKind::ConnectionReset));
        assert!(matches!(LinkError::from_read(reset(), true), LinkError::Broken(_)));
        let status = tonic::Status::from_error(reset());
        assert!(matches!(LinkError::from_read(status.into(), false), LinkError::Broken(_)));
        let status = tonic::Status::permission_denied("another cluster");
        assert!(matches!(LinkError::from_read(status.into(), false), LinkError::Rejected(_)));
    }

    #[test]
    fn only_a_refusal_at_the_address_of_the_last_link_counts() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let mut addresses = Addresses { own: 1, ..Addresses::default() };
        addresses.handle_error(0, &refused);
        assert_eq!(addresses.failure(&LinkError::TimedOut), Some(DialFailure::Unreachable));
        assert_eq!(addresses.failure(&LinkError::OtherNode), None);

        addresses.handle_error(1, &refused);
        assert_eq!(addresses.failure(&LinkError::TimedOut), Some(DialFailure::Refused));
    }

    #[test]
    fn a_rejected_certificate_is_not_reported_as_a_proxy() {
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::UnknownCA);
        let error = LinkError::from_read(io::Error::new(io::ErrorKind::InvalidData, alert).into(), true);
        assert!(matches!(error, LinkError::Broken(_)));
        assert!(tls_hint(&error).is_some());
    }
}
