//! Forwards client calls from this gate to other nodes, and handles the frames that those nodes send back.

use std::collections::HashSet;
use std::sync::Arc;

use dunlin_cluster::core::Policy;
use dunlin_cluster::frame::{self, Close, Frame, Push, Said};
use dunlin_cluster::{Lost, Peer, PendingAnswer, SendError};
use dunlin_directory::CallKey;
use dunlin_ids::NodeId;

use super::convert;
use super::delivery::Delivery;
use super::dispatch::{Dispatch, KeyedCall};
use super::reroutes::Position;
use super::target::{Target, takes_calls};
use crate::cluster::subsystem::Sender;
use crate::cluster::{ClusterHost, downgrade, keys};
use crate::error::{Error, Result};
use crate::group::deliver;
use crate::service::codegen::{RouteFn, route_fn};
use crate::service::{Call, CallKind, Reply, service_name, traceparent};
use crate::session::{CloseReason, CopyState, Outgoing, Session, SessionId, Source};

/// Returns the handler for routes that only other nodes serve.
pub(in crate::cluster) fn forward_fn(host: &Arc<ClusterHost>) -> Arc<dyn RouteFn> {
    let host = Arc::downgrade(host);
    route_fn(move |call| {
        let host = host.upgrade();
        async move {
            match host {
                Some(host) => {
                    count_forwarded(&call);
                    Delivery::of(&call).check(host.dispatch(call, None).await)
                }
                None => Err(Error::unavailable("the node is stopping")),
            }
        }
    })
}

/// Wraps a local route whose calls a key or a callback spreads over all nodes. `here` handles the local ones.
pub(in crate::cluster) fn distribute_fn(host: &Arc<ClusterHost>, here: Arc<dyn RouteFn>) -> Arc<dyn RouteFn> {
    let host = Arc::downgrade(host);
    route_fn(move |call| {
        let (host, here) = (host.upgrade(), here.clone());
        async move {
            match host.filter(|host| host.links().is_some()) {
                Some(host) => Delivery::of(&call).check(host.dispatch(call, Some(here)).await),
                None => here.call(call).await,
            }
        }
    })
}

pub(in crate::cluster) fn count_forwarded(call: &Call) {
    call.session().app().stats.forwarded_out.add(1);
}

/// Constraints on which nodes may handle a call.
#[derive(Clone, Copy)]
pub(in crate::cluster) struct Choice<'a> {
    /// Nodes that were unreachable, plus at most one whose link was lost after sending.
    pub(in crate::cluster) avoided: &'a [NodeId],
    /// Whether this node also runs the service.
    pub(in crate::cluster) is_here: bool,
}

impl ClusterHost {
    /// Returns the call's hash key, if the service dispatches by key or by user.
    fn key(&self, service: &str, call: &Call) -> Option<Vec<u8>> {
        match self.dispatch.get(service)? {
            Dispatch::Key(key) => Some(key(call)),
            Dispatch::Policy(Policy::Hash) => {
                let session = call.session();
                let uid = session.uid().map(|uid| uid.as_bytes().to_vec());
                Some(uid.unwrap_or_else(|| session.id().get().to_be_bytes().to_vec()))
            }
            Dispatch::Policy(_) | Dispatch::Choice(_) => None,
        }
    }

    /// Runs a call on one of its service's nodes. `here` is the local handler, if this node is one of them.
    ///
    /// A forwarded call is sent on the first poll, so a session's calls arrive in order. If a key has to be
    /// looked up first, `keys/order.rs` preserves the order.
    async fn dispatch(self: Arc<Self>, call: Call, here: Option<Arc<dyn RouteFn>>) -> Result<Reply> {
        let mut is_counted = here.is_none();
        let (mut avoided, mut is_retry) = (Vec::new(), false);
        let (kept, mut ticket) = (self.keys.kept_key(&self, &call), None);
        let (mut position, user) = (Position::of(&call), call.session().uid());
        loop {
            let choice = Choice { avoided: &avoided, is_here: here.is_some() };
            let (target, key) = match kept {
                Some(key) => keys::target_by_key(&self, &call, key, choice, &mut ticket).await?,
                None => (self.target(&call, choice.avoided, choice.is_here)?, None),
            };
            // An earlier call on an interrupted link may still be rerouted. Don't overtake it.
            if position.is_blocked(target.node(&self)) {
                // That call may need the ticket to look up its key again, so keeping it could deadlock.
                ticket = None;
                position.wait().await;
                continue;
            }
            // Later calls don't wait while this one is delayed or retried.
            if user.is_some() && call.session().uid().is_some_and(|uid| Some(uid) != user) {
                return Err(user_changed());
            }
            let peer = match (target, &here) {
                (Target::Peer(peer), _) => peer,
                // This node lost the key after the lookup. `pin` evicts it from the cache, so look again.
                (Target::Here, Some(_)) if !self.keys.pin(key, call.session().id()) => continue,
                (Target::Here, Some(here)) => {
                    // Let later calls proceed now, instead of after the handler returns.
                    drop((ticket, position));
                    if key.is_some() && call.session().is_closed() {
                        // The session closed before the key was pinned, so nothing else would unpin it.
                        self.keys.end_session(call.session().id());
                    }
                    let _keyed = KeyedCall::begin(call.session());
                    return here.clone().call(call).await;
                }
                (Target::Here, None) => return Err(unreached()),
            };
            if !std::mem::replace(&mut is_counted, true) {
                count_forwarded(&call);
            }
            let fields = frame::Call { key: key.map_or(0, CallKey::number), ..frame::Call::default() };
            // Read this before sending, so that `handle_sent` notices if the link is replaced meanwhile.
            let generation = peer.generation();
            let mut answering = match self.send_with(&call, &peer, fields)? {
                Ok(answering) => answering,
                // The link just closed and nothing was sent, so any call can safely go elsewhere.
                Err(SendError::Unreachable) => {
                    avoided.push(peer.node_id());
                    continue;
                }
                Err(_) => return Err(overloaded()),
            };
            ticket = None;
            position.handle_sent(&peer, generation);
            match (&mut answering).await {
                Ok(outcome) => match (convert::result(outcome)?, key) {
                    // The node no longer keeps the key and didn't run the call. Look the key up again.
                    (reply, Some(key)) if reply.host().is_some() => self.keys.forget(key),
                    (reply, _) => return Ok(reply),
                },
                Err(Lost) if answering.is_unsent() => avoided.push(peer.node_id()),
                // The call may have run. Retry it only if it's idempotent, and only once.
                Err(Lost) if !is_retry && is_idempotent(&peer, call.route()) => {
                    is_retry = true;
                    avoided.push(peer.node_id());
                }
                Err(Lost) => return Err(lost()),
            }
        }
    }

    /// Sends a call, along with any session state that the peer lacks. With `takes_address`, the response may
    /// be a redirect to the room's host.
    pub(in crate::cluster) fn send(
        &self,
        call: &Call,
        peer: &Arc<Peer>,
        takes_address: bool,
    ) -> Result<Result<PendingAnswer, SendError>> {
        self.send_with(call, peer, frame::Call { takes_address, ..frame::Call::default() })
    }

    /// Same as `send`, but takes the frame's remaining fields from `fields`.
    fn send_with(
        &self,
        call: &Call,
        peer: &Arc<Peer>,
        fields: frame::Call,
    ) -> Result<Result<PendingAnswer, SendError>> {
        let session = call.session();
        let (timeout, logouts) = (session.app().gate.request_timeout, Some(session.logouts()));
        let sent = session.send_to(peer, |copy, client| {
            if copy == CopyState::Missing {
                self.copied.add(session, peer.node_id());
            }
            peer.call(frame::Call {
                id: 0,
                session: session.id().get(),
                route: call.route().to_owned(),
                body: call.body().clone(),
                timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
                client,
                is_notify: call.kind() == CallKind::Notify,
                is_patient: call.kind() == CallKind::Notify && !session.is_remote(),
                trace: traceparent(),
                waited_ms: call.wait.ms,
                is_followed: call.is_followed,
                logouts,
                ..fields
            })
        });
        sent.map_err(|_| Error::new(Error::CLOSED, "the session is closed"))
    }

    /// Selects the node for a call. `is_here` means that this node also runs the service.
    pub(in crate::cluster) fn target(
        &self,
        call: &Call,
        avoided: &[NodeId],
        is_here: bool,
    ) -> Result<Target> {
        let service = service_name(call.route());
        let links = self.links().ok_or_else(|| Error::unavailable("the node is starting"))?;
        let peers = links.peers_with(service);
        if peers.is_empty() && !is_here {
            return Err(self.missing_service(service));
        }
        let session = call.session();
        let is_usable = |peer: &&Arc<Peer>| takes_calls(peer, avoided);
        let find = |node: NodeId| peers.iter().find(|peer| peer.node_id() == node).filter(is_usable).cloned();
        let target = |node: NodeId| {
            if is_here && node == self.id() { Some(Target::Here) } else { find(node).map(Target::Peer) }
        };
        let policy = match self.dispatch.get(service) {
            Some(Dispatch::Choice(choice)) => {
                let mut records: Vec<_> = peers.iter().filter(is_usable).map(|peer| peer.record()).collect();
                records.extend(self.record().filter(|_| is_here));
                // Sort, so that the callback sees the same list on every gate.
                records.sort_unstable_by_key(|record| record.id);
                return choice(call, &records).map(NodeId).and_then(target).ok_or_else(unreached);
            }
            Some(Dispatch::Key(_)) => Policy::Hash,
            Some(Dispatch::Policy(policy)) => *policy,
            None => Policy::default(),
        };
        let bound = session.bound(service);
        // Fast path: most calls go to the same node as the previous one.
        if policy == Policy::Sticky
            && let Some(peer) = bound.and_then(find)
        {
            return Ok(Target::Peer(peer));
        }
        let others = peers.iter().filter(is_usable).cloned().map(Target::Peer);
        let (usable, key) =
            (others.chain(is_here.then_some(Target::Here)).collect(), self.key(service, call));
        let target = Target::choose(self, usable, policy, bound, key.as_deref()).ok_or_else(unreached)?;
        if let Target::Peer(peer) = &target
            && bound != Some(peer.node_id())
            && policy != Policy::LeastLoaded
        {
            session.bind_service(service, peer.node_id());
        }
        Ok(target)
    }

    /// Handles a frame, other than a response, from a link that this node opened.
    pub(in crate::cluster) fn handle_frame_of(&self, peer: &Arc<Peer>, frame: Frame) {
        match frame.said {
            Some(Said::Push(push)) => self.handle_push(peer.node_id(), &push),
            Some(Said::Close(close)) => {
                let Close { session, is_kick, reason } = close;
                if let Some(session) = self.session(SessionId::of(session)) {
                    let reason = if is_kick {
                        CloseReason::Kicked { reason }
                    } else {
                        convert::reason_of_text(&reason)
                    };
                    // The session may already be closed.
                    session.end(reason).ok();
                }
            }
            Some(Said::Altered(change)) => {
                let Some(session) = self.copied.get(SessionId::of(change.session)) else { return };
                let source = Source::Copy(peer.node_id());
                match &change.client {
                    Some(client) => _ = session.merge(client, source),
                    None => downgrade::apply_change(&session, &change, source, false),
                }
            }
            Some(said) => self.handle_feature_frame(Sender::Peer(peer), said),
            None => {}
        }
    }

    fn handle_push(&self, from: NodeId, push: &Push) {
        let Some(app) = self.app.upgrade() else { return };
        let ids: Vec<SessionId> = push.sessions.iter().copied().map(SessionId::of).collect();
        let mut sessions = self.copied.get_all(&ids);
        if sessions.len() < ids.len() {
            // A push to a user may target a session that no other node has a copy of.
            let known: HashSet<SessionId> = sessions.iter().map(Session::id).collect();
            let others = ids.iter().filter(|id| !known.contains(id));
            sessions.extend(others.filter_map(|id| self.session(*id)));
        }
        let is_dropped = |id| self.subsystems().any(|subsystem| subsystem.drops_pushes(self, id, from));
        sessions.retain(|session| !session.is_remote() || !is_dropped(session.id()));
        self.rooms.leaves.exclude_leavers(push, &mut sessions);
        if push.route == dunlin_wire::gather::INVITED_ROUTE {
            sessions.retain(Session::can_gather);
        }
        // These sessions have closed in the meantime, or were filtered out above.
        let missing = ids.len() - sessions.len();
        let mut outgoing = Outgoing::relayed(&app, convert::content(push));
        let refused = match deliver(&app, &sessions, &mut outgoing, |_| true) {
            Ok(delivery) => delivery.refused,
            Err(error) => {
                tracing::warn!(%error, route = %push.route, "dropped a push from another node");
                sessions.len()
            }
        };
        tracing::trace!(route = %push.route, missing, refused, "sent a push of another node");
    }
}

pub(in crate::cluster) fn unreached() -> Error {
    Error::unavailable("no node that serves this route can be reached").undelivered()
}

pub(in crate::cluster) fn lost() -> Error {
    Error::unavailable("the connection to the node was lost before it responded").undelivered()
}

pub(super) fn user_changed() -> Error {
    Error::conflict("the user changed while the call was waiting")
}

pub(in crate::cluster) fn overloaded() -> Error {
    Error::overloaded("too many messages are queued for the node").undelivered()
}

pub(in crate::cluster) fn is_idempotent(peer: &Peer, route: &str) -> bool {
    peer.record().idempotent_routes.iter().any(|name| name == route)
}
