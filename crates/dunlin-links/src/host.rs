//! The interface between links and the sessions and services of a node.

use std::future::ready;
use std::sync::Arc;

use dunlin_cluster_proto::frame::{Call, Frame, Outcome, Refusal};
use dunlin_registry::nodes::{NodeFault, RoomVersion};
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::core::IsolationRule;
use crate::link::{IncomingLink, Peer};

/// Owns a node's sessions and services, and handles the frames from its links. Methods must not block or
/// wait.
pub trait Host: Send + Sync + 'static {
    /// Called when another node opens a link. The returned handler receives its frames once and in order,
    /// across any number of connections, and is dropped when the link ends.
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler>;

    /// Called when a node's last link has ended, and the node either didn't reconnect in time or couldn't
    /// resume the link. Its sessions have ended on this node.
    fn forget(&self, node: u64);

    /// Called when this node stops dialing a peer, because the peer has left the registry or this node is
    /// shutting down.
    fn leave(&self, peer: &Peer);

    /// Returns this node's live sessions among those known to a peer. Called when a link to it begins.
    fn alive(&self, peer: &Peer) -> Vec<u64>;

    /// Called when a link to a peer has begun and the [`alive`](Self::alive) list has been sent.
    fn linked(&self, peer: &Peer) {
        let _ = peer;
    }

    /// Called when the link to a peer ends. An outage shorter than `comeback` does not end it.
    fn unlinked(&self, peer: &Peer) {
        let _ = peer;
    }

    /// Reports that the last link to a peer won't be resumed. Called before the next link begins, and before
    /// [`leave`](Self::leave) unless this node is shutting down. It is called again if a link begins later,
    /// because the peer has dropped its frames in the meantime.
    fn lost(&self, peer: &Peer, loss: Loss) {
        let _ = (peer, loss);
    }

    /// Responds to a request that an operator tool sent without a link.
    fn respond(&self, call: Call) -> BoxFuture<'static, Outcome> {
        let message = format!("the node does not know the request `{}`", call.route);
        let rejection =
            Refusal { code: 404, message, details: String::new(), is_from_application: Some(false) };
        Box::pin(ready(Outcome::Refusal(rejection)))
    }

    /// When the node counts as [isolated](crate::Cluster::isolation). Called once, before any other method.
    fn isolation_rule(&self) -> IsolationRule {
        IsolationRule::LostHalf
    }

    /// Whether all threads that serve clients are blocked. Called once a second.
    fn is_blocked(&self) -> bool {
        false
    }

    /// Names a few of the slow rooms that hold up the others. Called once a second.
    fn slow_rooms(&self) -> Vec<String> {
        Vec::new()
    }

    /// Checks the stores that the node's services need, and returns a fault for each one that fails. Called
    /// during startup, and then once a second. The previous result applies until the future completes.
    fn check_stores(&self) -> BoxFuture<'_, Vec<NodeFault>> {
        Box::pin(ready(Vec::new()))
    }

    /// Returns the services whose rooms have a version above 1, with `writes` set for those that have open
    /// rooms. Called during startup, and then once a second.
    fn room_versions(&self) -> Vec<RoomVersion> {
        Vec::new()
    }

    /// Returns a fault if this node can't read rooms that the running nodes can. Called while the node is
    /// joining; the join waits for the future to complete.
    fn check_rooms(&self) -> BoxFuture<'_, Option<NodeFault>> {
        Box::pin(ready(None))
    }

    /// Returns the version of the node's list of login owners; 0 if it has none. The node publishes it in the
    /// registry while it cannot reach other nodes.
    fn login_view(&self) -> u64 {
        0
    }

    /// Handles a frame from a peer other than a call's response, such as a push.
    fn handle_peer_frame(&self, peer: &Arc<Peer>, frame: Frame);

    /// Returns the runtime for the next connection to or from another node. Defaults to the one that started
    /// the node.
    fn runtime(&self) -> Option<Handle> {
        None
    }

    /// Runs a link's work: delivering responses, and calling [`handle_peer_frame`](Self::handle_peer_frame),
    /// [`lost`](Self::lost) and [`forget`](Self::forget). By default it runs immediately. A host may run it
    /// later, outside the link's runtime, where blocking can't delay heartbeats. Work from one runtime must
    /// start in order, including relative to the frames that the runtime passed to a [`LinkHandler`].
    fn defer(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// Waits until the host has picked up all work that this task has deferred.
pub(crate) async fn settled(host: &dyn Host) {
    let (sender, mut done) = oneshot::channel::<()>();
    host.defer(Box::new(move || drop(sender)));
    if done.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
        done.await.ok();
    }
}

/// Describes what was lost when the link to a peer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// Frames may be missing, and the peer has ended its copies of this node's sessions, or will before the
    /// next link begins.
    Sessions,
    /// The peer shut down gracefully, and all of its frames have arrived.
    Stopped,
}

/// Handles the frames of one link that another node has opened.
pub trait LinkHandler: Send {
    /// Handles the next frame: a call or a session update.
    fn handle_frame(&mut self, frame: Frame);

    /// Called once the link's previous connection has ended and its deferred work has started. Further
    /// frames, or the end of the link, are delivered on the current [runtime](Host::runtime).
    fn handle_reconnect(&mut self) {}
}
