//! The handle of a transport. `builder.rs` creates it.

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
use crate::net::link::Link;
use crate::net::metrics::PeerTraffic;
use crate::net::server::{AnswerBody, answer};
use crate::net::snapshot::{self, Snapshot};
use crate::net::tls::Identity;
use crate::node::{Critical, Node, View};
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

    /// Accepts connections of peers until `shutdown` is ready or the transport is stopped. Open connections end at the same time.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the listener. Open connections end with the transport.
    pub async fn serve(&self, listener: TcpListener, shutdown: impl Future<Output = ()>) {
        crate::net::serve::serve(self.node.clone(), listener, shutdown).await;
    }

    /// Answers one request of a peer, for programs that serve other requests on the same port. The program passes on all requests whose
    /// path begins with `/raft`, and must authenticate the sender itself.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the request without a response.
    pub async fn answer(&self, request: Request<Incoming>) -> Response<AnswerBody> {
        answer(self.node.clone(), Identity::Trusted, request).await
    }

    /// Sets the current term and the last index of the log of this node. Messages that contradict them are refused, for example a commit
    /// index that is far beyond the log. Call it before [`send`](Self::send) for messages that contain the new values. Until the first
    /// call, no term or index is refused as too far ahead.
    pub fn set_progress(&self, term: Term, last_index: LogIndex) {
        *self.node.view.lock() = View { term, last_index };
    }

    /// Sets the ID of the Raft group when it becomes known. From then on, peers that announce another ID are refused. Open streams are
    /// not closed.
    pub fn set_group(&self, group: GroupId) {
        self.node.set_group(group);
    }

    /// The ID of the Raft group, if it is known.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.node.group()
    }

    /// Queues messages for the members that they are addressed to, in order for each member. It never waits: if a queue is full, the
    /// message is dropped and reported to Raft.
    pub fn send(&self, messages: impl IntoIterator<Item = Message>) {
        let now = Instant::now();
        for message in messages {
            self.node.send(now, message);
        }
    }

    /// Sends a snapshot with its database on a connection of its own, and reports the result to Raft.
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
    /// [`UrlError`] for the first URL that is not valid.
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
    /// [`UrlError`] for the first URL that is not valid.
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
    /// [`UrlError`] for the first URL that is not valid.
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

    /// The URLs to use for a peer: the pinned ones of the configuration if there are any, otherwise `urls`.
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

    /// Removes a peer and ends its tasks and streams. An unknown ID is ignored.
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

    /// The time since which at least one channel of a peer works without interruption, or `None` if the peer is inactive or unknown.
    #[must_use]
    pub fn active_since(&self, id: MemberId) -> Option<Instant> {
        self.node.peer(id).and_then(|link| link.peer.lock().status().active_since())
    }

    /// The number of active peers.
    #[must_use]
    pub fn active_peers(&self) -> usize {
        let directory = self.node.directory.read();
        directory.peers().filter(|link| link.peer.lock().status().active_since().is_some()).count()
    }

    /// The traffic with a peer, or `None` if it is unknown.
    #[must_use]
    pub fn traffic(&self, id: MemberId) -> Option<PeerTraffic> {
        self.node.peer(id).map(|link| link.traffic.totals())
    }

    /// The state of a peer according to its probes: whether it answers, the smoothed round-trip time and the difference of its clock.
    /// `None` before the first probe has ended.
    #[must_use]
    pub fn probed(&self, id: MemberId) -> Option<ProbeStatus> {
        self.node.peer(id)?.probed()
    }

    /// The time of the latest successful probe of each peer. Peers are probed every few seconds. A peer that never answered is left out.
    #[must_use]
    pub fn last_probe_answers(&self) -> Vec<(MemberId, Instant)> {
        self.node
            .directory
            .read()
            .peers()
            .filter_map(|link| Some((link.id, link.probe_answered_at()?)))
            .collect()
    }

    /// The latest known contact with each peer: its last successful probe, or the time it became active if
    /// that is later. Probes are seconds apart, so they alone miss a peer that has just started.
    #[must_use]
    pub fn last_contacts(&self) -> Vec<(MemberId, Instant)> {
        let directory = self.node.directory.read();
        let contacts = directory.peers().filter_map(|link| {
            let active_since = link.peer.lock().status().active_since();
            Some((link.id, link.probe_answered_at().max(active_since)?))
        });
        contacts.collect()
    }

    /// The time of the latest successful probe of each peer.
    #[deprecated(note = "renamed to `last_probe_answers`")]
    #[must_use]
    pub fn heard(&self) -> Vec<(MemberId, Instant)> {
        self.last_probe_answers()
    }

    /// The peers that have sent a message on a Raft stream or in a post since they were added. Only a running member does.
    #[must_use]
    pub fn received_from(&self) -> Vec<MemberId> {
        let directory = self.node.directory.read();
        let senders = directory.peers().filter(|link| link.traffic.totals().received_bytes > 0);
        senders.map(|link| link.id).collect()
    }

    /// The state of each channel of a peer that was used: since when it works, or since when and why it does not.
    #[must_use]
    pub fn channels(&self, id: MemberId) -> Vec<(Channel, ChannelState)> {
        let Some(link) = self.node.peer(id) else { return Vec::new() };
        let peer = link.peer.lock();
        peer.status().channels().map(|(channel, state)| (channel, state.clone())).collect()
    }

    /// Statistics on append messages that this node sent and received, in the format of etcd.
    #[must_use]
    pub fn server_stats(&self) -> ServerStatsReport {
        self.node.server_stats.lock().report(Instant::now())
    }

    /// Statistics on the followers of this node, in the format of etcd.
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

    /// Ends the failure that [`cut`](Self::cut) simulates.
    #[deprecated(note = "renamed to `restore`")]
    pub fn mend(&self, id: MemberId) {
        self.restore(id);
    }

    /// A receiver of the condition that requires this node to stop, or `None` while there is none.
    #[must_use]
    pub fn critical(&self) -> watch::Receiver<Option<Critical>> {
        self.node.critical.subscribe()
    }

    /// Stops all tasks and waits for them, for at most a second.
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
        transport.node.received(Instant::now(), &link, Message { from: 3, ..proposal() });
        assert_eq!(link.traffic.totals().received_failures, 1, "a message of an unknown sender is a failure");
        transport.stop().await;
        transport.node.received(Instant::now(), &link, proposal());
        assert_eq!(link.traffic.totals().received_failures, 1);
    }

    #[tokio::test]
    async fn a_peer_that_connects_is_in_contact_before_its_next_probe() {
        let builder = Transport::builder(MemberId(1), ClusterId(7)).plain_text();
        let (transport, id) = (builder.start(IgnoringRaft).unwrap(), MemberId(2));
        transport.add_peer(id, ["http://127.0.0.1:1"]).unwrap();
        assert!(transport.last_contacts().is_empty());
        transport.node.peer(id).unwrap().reading(StreamKind::Message, Ok(()));
        assert_eq!(transport.last_contacts(), [(id, transport.active_since(id).unwrap())]);
        assert!(transport.last_probe_answers().is_empty());
        transport.stop().await;
    }
}
