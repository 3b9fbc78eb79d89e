//! Routes calls to the nodes that serve them, and fails over if one is unreachable.
//!
//! `calls/order.rs` keeps calls in order during a key lookup or a failover. On the receiving node,
//! `calls/remote_calls.rs` runs them in order. `calls/session_calls.rs` takes a handler's call to its gate,
//! and `calls/bridged_calls.rs` runs a Go handler's there.

pub(super) mod bridged_calls;
mod order;
pub(super) mod remote_calls;
pub(super) mod session_calls;

use std::sync::Arc;

use dunlin_cluster::{Lost, SendError, frame};
use dunlin_directory::CallKey;
use dunlin_ids::NodeId;

use self::order::{Position, Stage};
use super::keys::Keys;
use super::mesh::delivery::Delivery;
use super::mesh::dispatch::KeyedCall;
use super::mesh::forward::{Choice, count_forwarded, is_idempotent, lost, overloaded, unreached};
use super::mesh::own::{self, Sent};
use super::mesh::target::Target;
use super::mesh::{Mesh, convert};
use super::rooms::{self, Rooms};
use crate::context::{AppContext, OwnCall};
use crate::error::Result;
use crate::service::codegen::{RouteFn, route_fn};
use crate::service::{Call, Reply, Router, service_name};
use crate::session::{SessionId, user_changed};

pub(super) struct Calls {
    pub(super) mesh: Arc<Mesh>,
    pub(super) keys: Arc<Keys>,
    pub(super) rooms: Arc<Rooms>,
}

impl Calls {
    /// Wraps local routes so that calls go to another node if a key, a callback or a room's location says so.
    pub(crate) fn distribute(self: &Arc<Self>, router: Router) -> Router {
        let router = router.with_functions(|info, here| {
            let dispatch = self.mesh.dispatch.get(service_name(&info.name)).filter(|_| !info.is_room)?;
            dispatch.is_for_all_nodes().then(|| self.handler(Some(here)))
        });
        self.rooms.distribute(router)
    }

    /// Returns a route's handler. `here` handles the local calls, if this node is among the service's nodes.
    pub(super) fn handler(self: &Arc<Self>, here: Option<Arc<dyn RouteFn>>) -> Arc<dyn RouteFn> {
        let calls = self.clone();
        route_fn(move |call| {
            let calls = calls.clone();
            let here = here.clone();
            async move {
                if here.is_none() {
                    count_forwarded(&call);
                }
                Delivery::of(&call).check(calls.dispatch(call, here).await)
            }
        })
    }

    /// Runs a call on one of its service's nodes. `here` is the local handler, if this node is one of them.
    ///
    /// A forwarded call is sent on the first poll, so a session's calls arrive in order. If a key has to be
    /// looked up first, `calls/order.rs` preserves the order.
    async fn dispatch(&self, call: Call, here: Option<Arc<dyn RouteFn>>) -> Result<Reply> {
        let mut is_counted = here.is_none();
        let mut avoided = Vec::new();
        let mut is_retry = false;
        let kept = self.keys.kept_key(&call);
        let user = call.session().uid();
        let mut position = Position::new(call.session(), service_name(call.route()));
        loop {
            let choice = Choice { avoided: &avoided, is_here: here.is_some() };
            let (target, key) = match kept {
                Some(key) => {
                    position.wait_for_lookups().await;
                    self.keys.target_by_key(&call, key, choice, || position.set(Stage::Lookup)).await?
                }
                None => (self.mesh.target(&call, choice)?, None),
            };
            // An earlier call on an interrupted link may still be rerouted. Don't overtake it.
            if position.wait_if_overtaking(target.node(&self.mesh)).await {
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
                    drop(position);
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
            let mut answering = match self.mesh.send_with(&call, &peer, fields)? {
                Ok(answering) => answering,
                // The link just closed and nothing was sent, so any call can safely go elsewhere.
                Err(SendError::Unreachable) => {
                    avoided.push(peer.node_id());
                    continue;
                }
                Err(_) => return Err(overloaded()),
            };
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

    /// Calls a route on one of the nodes that serve it, failing over if a node is unreachable. If the link is
    /// lost after sending, only an idempotent call is retried, and only once.
    pub(crate) async fn call(&self, app: &Arc<AppContext>, call: &OwnCall<'_>) -> Result<Reply> {
        if rooms::has_rooms(&self.mesh, service_name(call.route)) {
            return self.rooms.call_own_room(app, call).await;
        }
        let mut avoided = Vec::new();
        let mut is_retry = false;
        loop {
            let (target, key) = self.target_of_key(app, call, &avoided).await?;
            let peer = match target {
                Target::Here if !self.keys.pin(key, SessionId::NONE) => continue,
                Target::Here => return app.call_here(call).await,
                Target::Peer(peer) => peer,
            };
            let frame = frame::Call { key: key.map_or(0, CallKey::number), ..own::frame_of(call) };
            match own::send(&peer, frame, call.deadline()).await {
                Sent::Answered(result) => match (result?, key) {
                    // The node no longer keeps the key and didn't run the call.
                    (reply, Some(key)) if reply.host().is_some() => self.keys.forget(key),
                    (reply, _) => return Ok(reply),
                },
                Sent::Unreachable => avoided.push(peer.node_id()),
                Sent::Lost if !is_retry && is_idempotent(&peer, call.route) => {
                    is_retry = true;
                    avoided.push(peer.node_id());
                }
                Sent::Lost => return Err(lost()),
            }
        }
    }

    /// Returns the node that keeps the call's key, and the key. Falls back to the node that the policy picks.
    async fn target_of_key(
        &self,
        app: &AppContext,
        call: &OwnCall<'_>,
        avoided: &[NodeId],
    ) -> Result<(Target, Option<CallKey>)> {
        let selected = self.mesh.target_of(app, call, avoided)?;
        let Some(key) = call.key.filter(|_| self.keys.are_kept()) else { return Ok((selected, None)) };
        let key = CallKey::new(service_name(call.route), key);
        let keeper = self.keys.keeper(key, selected.node(&self.mesh)).await;
        let is_keeper =
            |target: &Target| Some(target.node(&self.mesh)) == keeper && target.takes_calls(avoided);
        let target = self.mesh.targets(app, call.route).into_iter().find(is_keeper);
        Ok(target.map_or((selected, None), |target| (target, Some(key))))
    }
}
