//! The transport handle, which `builder.rs` creates.

use std::sync::Arc;
use std::time::Instant;

use http::{Request, Response};
use hyper::body::Incoming;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::builder::Builder;
use crate::core::{
    Channel, ChannelState, ClusterId, GroupId, LeaderStats, MemberId, PeerUrls, ProbeStatus,
    ServerStatsReport, UrlError,
};
use crate::limits::STOP_TIMEOUT;
use crate::net::describe::MemberClient;
use crate::net::link::Link;
use crate::net::metrics::PeerTraffic;
use crate::net::server::{ResponseBody, respond};
use crate::net::snapshot::{self, Snapshot};
use crate::net::tls::Identity;
use crate::node::{Critical, Node, Progress};
use crate::raftpb::{LogIndex, Message, Term};

/// Sends Raft messages to peers and passes theirs to Raft. Clones share the same transport.
///
/// No method waits for a peer except [`stop`](Self::stop), which waits for at most a second, and
/// [`send_snapshot`](Self::send_snapshot).
#[derive(Debug, Clone)]
pub struct Transport {
    node: Arc<Node>,
}

impl Transport {
    pub(crate) const fn new(node: Arc<Node>) -> Self {
        Self { node }
    }

    /// Returns a builder for the transport of the member `id`.
    #[must_use]
    pub fn builder(id: MemberId, cluster_id: ClusterId) -> Builder {
        Builder::new(id, cluster_id)
    }

    /// Accepts peer connections until `shutdown` completes or the transport stops, and then closes the open
    /// ones.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the listener. Existing connections stay open until the transport stops.
    pub async fn serve(&self, listener: TcpListener, shutdown: impl Future<Output = ()>) {
        crate::net::serve::serve(self.node.clone(), listener, shutdown).await;
    }

    /// Handles one peer request, for applications that serve other requests on the same port. Route every
    /// request whose path starts with `/raft` here. The caller must authenticate the sender.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the request without a response.
    pub async fn respond(&self, request: Request<Incoming>) -> Response<ResponseBody> {
        respond(self.node.clone(), Identity::Trusted, request).await
    }

    /// Sets this node's current term and last log index. Messages that are inconsistent with them are
    /// rejected, such as one whose commit index is far past the end of the log. Call this before you
    /// [`send`](Self::send) messages that contain the new values. Until the first call, no index is rejected
    /// as too far ahead, and this node's term counts as 0, so a term above
    /// [`TERM_JUMP_MAX`](crate::limits::TERM_JUMP_MAX) is rejected.
    pub fn set_progress(&self, term: Term, last_index: LogIndex) {
        *self.node.progress.lock() = Progress { term, last_index };
    }

    /// Sets the Raft group's ID once it is known. From then on, peers that advertise a different ID are
    /// rejected. Open streams are not closed.
    pub fn set_group(&self, group: GroupId) {
        self.node.set_group(group);
    }

    /// Returns the Raft group's ID, if known.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.node.group()
    }

    /// Queues messages for their recipients, preserving the order for each one. Never blocks: if a queue is
    /// full, the message is dropped and reported to Raft.
    pub fn send(&self, messages: impl IntoIterator<Item = Message>) {
        let now = Instant::now();
        for message in messages {
            self.node.send(now, message);
        }
    }

    /// Sends a snapshot and its database on a dedicated connection, and reports the result to Raft.
    ///
    /// Returns whether the peer received it. The result is also `false` if the member is unknown.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future aborts the transfer and reports nothing.
    pub async fn send_snapshot(&self, snapshot: Snapshot) -> bool {
        match self.node.peer(MemberId(snapshot.message.to)) {
            Some(link) => snapshot::send(link, snapshot).await,
            None => false,
        }
    }

    /// Adds a peer. If the ID is already a peer, nothing changes.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first URL that is not valid.
    pub fn add_peer<'a>(
        &self,
        id: MemberId,
        urls: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), UrlError> {
        let urls = self.urls_of(id, urls)?;
        self.node.add_peer(id, urls);
        Ok(())
    }

    /// Adds a remote: a node that is not a member yet and only receives posted messages.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first URL that is not valid.
    pub fn add_remote<'a>(
        &self,
        id: MemberId,
        urls: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), UrlError> {
        let urls = self.checked(urls)?;
        self.node.add_remote(id, urls);
        Ok(())
    }

    /// Replaces the URLs of a peer. An unknown ID is ignored.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first URL that is not valid.
    pub fn update_peer<'a>(
        &self,
        id: MemberId,
        urls: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), UrlError> {
        let urls = self.urls_of(id, urls)?;
        if let Some(link) = self.node.peer(id) {
            link.set_urls(urls);
        }
        Ok(())
    }

    /// Returns the peer's pinned URLs if it has any, and `urls` otherwise.
    fn urls_of<'a>(
        &self,
        id: MemberId,
        urls: impl IntoIterator<Item = &'a str>,
    ) -> Result<PeerUrls, UrlError> {
        let Some(pinned) = self.node.config.pinned_urls.get(&id) else { return self.checked(urls) };
        self.node.check_scheme(pinned)?;
        Ok(pinned.clone())
    }

    fn checked<'a>(&self, urls: impl IntoIterator<Item = &'a str>) -> Result<PeerUrls, UrlError> {
        let urls = PeerUrls::new(urls)?;
        self.node.check_scheme(&urls)?;
        Ok(urls)
    }

    /// Removes a peer and stops its tasks and streams. An unknown ID is ignored.
    pub fn remove_peer(&self, id: MemberId) {
        let removed = self.node.directory.write().remove_peer(id);
        if let Some(link) = removed {
            link.stop();
            self.node.leader_stats.lock().remove_follower(id);
        }
    }

    /// Removes all peers.
    pub fn remove_all_peers(&self) {
        let removed = self.node.directory.write().take_peers();
        for link in removed {
            link.stop();
            self.node.leader_stats.lock().remove_follower(link.id);
        }
    }

    /// Returns when the peer became active, or `None` if it is inactive or unknown. A peer stays active as
    /// long as at least one of its channels works.
    #[must_use]
    pub fn active_since(&self, id: MemberId) -> Option<Instant> {
        self.node.peer(id).and_then(|link| link.peer.lock().status().active_since())
    }

    /// Returns the number of active peers.
    #[must_use]
    pub fn active_peers(&self) -> usize {
        let directory = self.node.directory.read();
        directory.peers().filter(|link| link.peer.lock().status().active_since().is_some()).count()
    }

    /// Returns a peer's traffic counters, or `None` if the peer is unknown.
    #[must_use]
    pub fn traffic(&self, id: MemberId) -> Option<PeerTraffic> {
        self.node.peer(id).map(|link| link.traffic.totals())
    }

    /// Returns a peer's probe results: whether it responds, the smoothed round-trip time and the clock skew.
    /// Returns `None` until the first probe completes.
    #[must_use]
    pub fn probed(&self, id: MemberId) -> Option<ProbeStatus> {
        self.node.peer(id)?.probed()
    }

    /// Returns the time of each peer's latest successful probe, omitting peers that have never responded.
    /// Peers are probed every few seconds.
    #[must_use]
    pub fn last_probe_responses(&self) -> Vec<(MemberId, Instant)> {
        self.node
            .directory
            .read()
            .peers()
            .filter_map(|link| Some((link.id, link.probe_response_at()?)))
            .collect()
    }

    /// Returns the latest known contact with each peer: its last successful probe or the time it became
    /// active, whichever is later. Probes are seconds apart, so on their own they would miss a peer that has
    /// just started.
    #[must_use]
    pub fn last_contacts(&self) -> Vec<(MemberId, Instant)> {
        let directory = self.node.directory.read();
        let contacts = directory.peers().filter_map(|link| {
            let active_since = link.peer.lock().status().active_since();
            Some((link.id, link.probe_response_at().max(active_since)?))
        });
        contacts.collect()
    }

    /// Returns the peers that have streamed or posted a Raft message since they were added, which only a
    /// running member does.
    #[must_use]
    pub fn received_from(&self) -> Vec<MemberId> {
        let directory = self.node.directory.read();
        let senders = directory.peers().filter(|link| link.traffic.totals().received_bytes > 0);
        senders.map(|link| link.id).collect()
    }

    /// Returns the nodes that aren't peers, but were added as remotes or have announced their URLs.
    #[must_use]
    pub fn remotes(&self) -> Vec<(MemberId, Vec<String>)> {
        self.node.directory.read().remotes().map(|link| (link.id, link.urls())).collect()
    }

    /// Creates a client that asks a member for its description, with this transport's TLS settings.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first invalid URL.
    pub fn member_client<'a>(
        &self,
        id: MemberId,
        urls: impl IntoIterator<Item = &'a str>,
    ) -> Result<MemberClient, UrlError> {
        let urls = match self.node.config.pinned_urls.get(&id) {
            Some(pinned) => pinned.clone(),
            None => PeerUrls::new(urls)?,
        };
        self.node.check_scheme(&urls)?;
        Ok(MemberClient::new(self.node.clone(), id, urls))
    }

    /// Returns the state of each channel used with a peer: when it became active, or when and why it failed.
    #[must_use]
    pub fn channels(&self, id: MemberId) -> Vec<(Channel, ChannelState)> {
        let Some(link) = self.node.peer(id) else { return Vec::new() };
        let peer = link.peer.lock();
        peer.status().channels().map(|(channel, state)| (channel, state.clone())).collect()
    }

    /// Returns statistics on the appends that this node has sent and received, in etcd's format.
    #[must_use]
    pub fn server_stats(&self) -> ServerStatsReport {
        self.node.server_stats.lock().report(Instant::now())
    }

    /// Returns statistics on this node's followers, in etcd's format.
    #[must_use]
    pub fn leader_stats(&self) -> LeaderStats {
        self.node.leader_stats.lock().clone()
    }

    /// Drops all messages to and from a peer, to simulate a network failure in tests.
    pub fn cut(&self, id: MemberId) {
        if let Some(link) = self.node.peer(id) {
            link.peer.lock().pause();
        }
    }

    /// Ends the failure that [`cut`](Self::cut) simulates.
    pub fn restore(&self, id: MemberId) {
        if let Some(link) = self.node.peer(id) {
            link.peer.lock().resume();
        }
    }

    /// Watches for a fatal condition that requires this node to stop. The value is `None` until one occurs.
    #[must_use]
    pub fn critical(&self) -> watch::Receiver<Option<Critical>> {
        self.node.critical.subscribe()
    }

    /// Stops all tasks and waits up to a second for them to finish.
    ///
    /// # Cancel safety
    ///
    /// The tasks stop even if the future is dropped.
    pub async fn stop(&self) {
        let links = self.end();
        let ended = async {
            for link in &links {
                link.tasks.wait().await;
            }
        };
        if timeout(STOP_TIMEOUT, ended).await.is_err() {
            tracing::warn!("timed out waiting for the Raft transport's tasks to stop");
        }
    }

    /// Stops all tasks without waiting for them.
    pub fn abort(&self) {
        self.end();
    }

    fn end(&self) -> Vec<Arc<Link>> {
        self.node.stop.cancel();
        let links = self.node.directory.write().take_all();
        for link in &links {
            link.stop();
        }
        links
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::Transport;
    use crate::core::StreamKind;
    use crate::raft::{ProcessError, Raft, SnapshotStatus};
    use crate::raftpb::{Entry, Message, MessageType};
    use crate::{ClusterId, MemberId};

    struct IgnoringRaft;

    impl Raft for IgnoringRaft {
        async fn process(&self, _: Message) -> Result<(), ProcessError> {
            Ok(())
        }

        fn is_id_removed(&self, _: MemberId) -> bool {
            false
        }

        fn report_unreachable(&self, _: MemberId) {}

        fn report_snapshot(&self, _: MemberId, _: SnapshotStatus) {}
    }

    #[tokio::test]
    async fn a_message_received_while_the_transport_stops_is_not_a_failure_of_the_peer() {
        let builder = Transport::builder(MemberId(1), ClusterId(7)).plain_text();
        let transport = builder.start(IgnoringRaft).unwrap();
        transport.add_peer(MemberId(2), ["http://127.0.0.1:1"]).unwrap();
        let link = transport.node.peer(MemberId(2)).unwrap();
        let proposal = || Message {
            msg_type: MessageType::Prop.into(),
            from: 2,
            to: 1,
            entries: vec![Entry::default()],
            ..Message::default()
        };
        transport.node.handle_streamed(Instant::now(), &link, Message { from: 3, ..proposal() });
        assert_eq!(link.traffic.totals().received_failures, 1, "a message of an unknown sender is a failure");
        transport.stop().await;
        transport.node.handle_streamed(Instant::now(), &link, proposal());
        assert_eq!(link.traffic.totals().received_failures, 1);
    }

    #[tokio::test]
    async fn a_peer_that_connects_is_in_contact_before_its_next_probe() {
        let builder = Transport::builder(MemberId(1), ClusterId(7)).plain_text();
        let (transport, id) = (builder.start(IgnoringRaft).unwrap(), MemberId(2));
        transport.add_peer(id, ["http://127.0.0.1:1"]).unwrap();
        assert!(transport.last_contacts().is_empty());
        transport.node.peer(id).unwrap().record_reader_status(StreamKind::Message, Ok(()));
        assert_eq!(transport.last_contacts(), [(id, transport.active_since(id).unwrap())]);
        assert!(transport.last_probe_responses().is_empty());
        transport.stop().await;
    }
}
