//! Picks the node for a client's call, and sends the call there.

use std::sync::Arc;

use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use dunlin_links::core::Policy;
use dunlin_links::{Peer, PendingResponse, SendError};

use super::dispatch::Dispatch;
use super::target::{Target, takes_calls};
use super::{Mesh, convert};
use crate::error::{Error, Result};
use crate::service::{
    Call, CallKind, CallOrigin, is_application_name, note_forwarded, service_name, traceparent,
};
use crate::session::{CopyState, sent_before_logout};

pub(in crate::cluster) fn count_forwarded(call: &Call) {
    call.session().app().stats.forwarded_out.add(1);
    // A layer may make a call of its own while it delays the client's.
    if call.origin() != CallOrigin::Handler {
        note_forwarded();
    }
}

/// Constraints on which nodes may handle a call.
#[derive(Clone, Copy, Default)]
pub(in crate::cluster) struct Choice<'a> {
    /// Nodes that were unreachable, plus at most one whose link was lost after sending.
    pub(in crate::cluster) avoided: &'a [NodeId],
    /// Whether this node also runs the service.
    pub(in crate::cluster) is_here: bool,
}

impl Choice<'_> {
    /// Returns `node` as a target if it runs the service, is reachable and accepts calls.
    pub(in crate::cluster) fn find(self, mesh: &Mesh, peers: &[Arc<Peer>], node: NodeId) -> Option<Target> {
        if self.is_here && node == mesh.id() {
            return Some(Target::Here);
        }
        let peer = peers.iter().find(|peer| peer.node_id() == node)?;
        if takes_calls(peer, self.avoided) { Some(Target::Peer(peer.clone())) } else { None }
    }
}

impl Mesh {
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

    /// Sends a call, along with any session state that the peer lacks. The response may be a
    /// redirect to the room's host.
    pub(in crate::cluster) fn send(
        &self,
        call: &Call,
        peer: &Arc<Peer>,
    ) -> Result<Result<PendingResponse, SendError>> {
        self.send_with(call, peer, frame::Call::default())
    }

    /// Same as `send`, but takes the frame's remaining fields from `fields`.
    pub(in crate::cluster) fn send_with(
        &self,
        call: &Call,
        peer: &Arc<Peer>,
        fields: frame::Call,
    ) -> Result<Result<PendingResponse, SendError>> {
        let session = call.session();
        let timeout = session.app().gate.request_timeout;
        let logouts = fields.logouts.or_else(|| Some(session.logouts()));
        let yields_to_next_user = call.origin() != CallOrigin::Handler && session.yields_to_next_user();
        // A login may have overtaken the call in a layer, or while it was looking for its room.
        if call.origin() == CallOrigin::Handler {
            session.uid_of_call()?;
        }
        if call.origin() == CallOrigin::Client
            && session.precedes_imposed_logout()
            && is_application_name(call.route())
        {
            return Err(sent_before_logout());
        }

        let sent = session.send_to(peer, |copy, client| {
            if copy == CopyState::Missing {
                self.copied.add(&session.without_call(), peer.node_id());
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
                waited_ms: call.wait.plus(fields.waited_ms).ms,
                is_followed: call.is_followed(),
                stay: call.stay().map(convert::stay_frame).map(Box::new),
                logouts,
                yields_to_next_user,
                is_from_handler: call.origin() == CallOrigin::Handler,
                calling_room: call.calling_room.as_deref().map(convert::calling_room_frame).map(Box::new),
                ..fields
            })
        });
        sent.map_err(|_| Error::new(Error::CLOSED, "the session is closed"))
    }

    /// Selects the node for a call.
    pub(in crate::cluster) fn target(&self, call: &Call, choice: Choice<'_>) -> Result<Target> {
        let service = service_name(call.route());
        let Choice { avoided, is_here } = choice;
        let peers = self.links.peers_with(service);
        if peers.is_empty() && !is_here {
            return Err(self.missing_service(service));
        }

        let session = call.session();
        let is_usable = |peer: &&Arc<Peer>| takes_calls(peer, avoided);
        let target = |node: NodeId| choice.find(self, &peers, node);
        let policy = match self.dispatch.get(service) {
            Some(Dispatch::Choice(choice)) => {
                let mut records: Vec<_> = peers.iter().filter(is_usable).map(|peer| peer.record()).collect();
                if is_here {
                    records.push(self.record.clone());
                }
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
            && let Some(Target::Peer(peer)) = bound.and_then(target)
        {
            return Ok(Target::Peer(peer));
        }

        let others = peers.iter().filter(is_usable).cloned().map(Target::Peer);
        let here = if is_here { Some(Target::Here) } else { None };
        let usable = others.chain(here).collect();
        let key = self.key(service, call);
        let target = Target::choose(self, usable, policy, bound, key.as_deref()).ok_or_else(unreached)?;

        if let Target::Peer(peer) = &target
            && bound != Some(peer.node_id())
            && policy != Policy::LeastLoaded
        {
            session.bind_service(service, peer.node_id());
        }
        Ok(target)
    }
}

pub(in crate::cluster) fn unreached() -> Error {
    Error::unavailable("no node that serves this route can be reached").undelivered()
}

pub(in crate::cluster) fn lost() -> Error {
    Error::unavailable("the connection to the node was lost before it responded").undelivered()
}

pub(in crate::cluster) fn overloaded() -> Error {
    Error::overloaded("too many messages are queued for the node").undelivered()
}

pub(in crate::cluster) fn is_idempotent(peer: &Peer, route: &str) -> bool {
    peer.record().idempotent_routes.iter().any(|name| name == route)
}
