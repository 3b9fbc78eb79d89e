//! Routes calls to the nodes that serve them, and fails over if one is unreachable.
//!
//! `crates/dunlin/docs/cluster.md` has the path of a forwarded call. This file has its first steps, *route*
//! and *send*. `calls/order.rs` keeps a service's calls in order if they go to different nodes. On the
//! receiving node, `calls/remote_calls.rs` runs them in order, with the exceptions that
//! `calls/ordered_routes.rs` announces. `calls/session_calls.rs` takes a handler's call to its gate, and
//! `calls/bridged_calls.rs` runs a Go handler's there.

pub(super) mod bridged_calls;
mod order;
pub(super) mod ordered_routes;
pub(super) mod remote_calls;
pub(super) mod session_calls;

use std::sync::Arc;

use dunlin_cluster_proto::frame;
use dunlin_cluster_proto::keys::CallKey;
use dunlin_ids::NodeId;
use dunlin_links::{Lost, Peer, PendingResponse, SendError};

use self::order::{Destination, Login, Position, Stage};
use super::keys::Keys;
use super::mesh::delivery::notify;
use super::mesh::dispatch::{Dispatch, KeyedCall};
use super::mesh::forward::{Choice, count_forwarded, is_idempotent, lost, overloaded, unreached};
use super::mesh::own::{self, Sent};
use super::mesh::target::Target;
use super::mesh::{Mesh, convert};
use super::rooms::{self, DistributedRooms};
use crate::context::{AppContext, OwnCall};
use crate::error::Result;
use crate::event::SessionGap;
use crate::service::codegen::{RouteFn, route_fn};
use crate::service::{Call, CallKind, CallOrigin, Reply, Router, millis, service_name};
use crate::session::{SessionId, user_changed};

pub(super) struct Calls {
    pub(super) mesh: Arc<Mesh>,
    pub(super) keys: Arc<Keys>,
    pub(super) rooms: Arc<DistributedRooms>,
}

/// A service whose calls the gate streams, so that only their receiver keeps them in order.
#[derive(Clone)]
struct Streamed {
    service: Arc<str>,
    /// Whether the session's user may decide a call's node.
    depends_on_user: bool,
}

/// The nodes that have failed one call.
#[derive(Default)]
struct Failover {
    avoided: Vec<NodeId>,
    /// Whether one of them may have run it.
    is_retry: bool,
}

impl Failover {
    /// Nothing was sent, so any call can safely go elsewhere.
    fn handle_unsent(&mut self, peer: &Peer) {
        self.avoided.push(peer.node_id());
    }

    /// The call may have run, so it fails unless it's idempotent. Even then it's retried only once.
    fn handle_lost(&mut self, peer: &Peer, route: &str) -> Result<()> {
        if self.is_retry || !is_idempotent(peer, route) {
            return Err(lost());
        }

        self.is_retry = true;
        self.avoided.push(peer.node_id());
        Ok(())
    }
}

/// Makes the checks of a backend's queue for a call that may have waited here instead. Returns that wait in
/// milliseconds. `user` is the one from before.
fn end_hold(
    call: &Call,
    position: &mut Position<'_>,
    user: Option<&Arc<str>>,
    is_ordered: bool,
) -> Result<u32> {
    let session = call.session();
    // Only an earlier call can log in ahead of an ordered one, unless another gate has taken the session.
    let may_be_overtaken = !is_ordered || session.is_remote();
    if may_be_overtaken && user.is_some() && session.uid().is_some_and(|uid| Some(&uid) != user) {
        return Err(user_changed());
    }
    if is_ordered && position.is_displaced() {
        return Err(user_changed());
    }
    let Some(time) = position.take_held_time() else { return Ok(0) };

    call.record_wait(time)?;
    Ok(millis(time))
}

/// Returns the fields with which the receiver can tell that a call belongs on another node by now.
fn routing_fields(key: Option<CallKey>, destination: Destination, position: &Position<'_>) -> frame::Call {
    // Only an unfinished call can change the user before this one starts.
    let login = match destination.login {
        Some(login) if position.follows_calls() => Some(login),
        _ => None,
    };
    frame::Call {
        key: key.map_or(0, CallKey::number),
        logouts: login.map(|login| login.logouts),
        is_for_guest: login.map(|login| login.is_guest),
        ..frame::Call::default()
    }
}

/// Converts a node's response, and holds back the later calls if it has rejected the next user's login.
fn result_of(outcome: frame::Outcome, call: &Call, position: &Position<'_>) -> Result<Reply> {
    let result = convert::result(outcome);
    // A handler that has made the call may recover, and the session then continues.
    if let Err(error) = &result
        && call.origin() == CallOrigin::Client
        && call.session().is_next_users_login(error)
    {
        position.handle_next_users_login();
    }
    result
}

/// Sends a gap notice before a lost call is retried. A node relies on an ordered call's failure to reveal the
/// loss of the pushes that it has sent meanwhile (`session/handle/holding.rs`), and a retry hides that.
fn report_hidden_loss(call: &Call) {
    if call.origin() == CallOrigin::Client && !call.entry().is_concurrent() {
        notify(call.session(), &SessionGap::counted(SessionGap::LINK));
    }
}

/// Remembers a client's request during which a user has logged in. `user` is the one from before.
fn note_login(call: &Call, user: Option<&Arc<str>>) {
    let is_request = call.kind() == CallKind::Request && call.origin() == CallOrigin::Client;
    if is_request && call.session().uid().as_ref() != user {
        call.session().note_login_route(call.route());
    }
}

impl Calls {
    /// Wraps local routes so that calls go to another node if a key, a callback or a room's location says so.
    pub(crate) fn distribute(self: &Arc<Self>, router: Router) -> Router {
        let router = router.with_functions(|info, here| {
            if info.is_room {
                return None;
            }
            let dispatch = self.mesh.dispatch.get(service_name(&info.name))?;
            if dispatch.is_for_all_nodes() { Some(self.handler(Some(here), None)) } else { None }
        });
        self.rooms.distribute(router)
    }

    /// Returns the handler of a route that only other nodes serve.
    fn forwarder(self: &Arc<Self>, route: &str, is_ordered: bool) -> Arc<dyn RouteFn> {
        let service = service_name(route);
        let depends_on_user = self.mesh.dispatch.get(service).is_some_and(Dispatch::is_for_all_nodes);
        let ordered =
            if is_ordered { Some(Streamed { service: service.into(), depends_on_user }) } else { None };
        self.handler(None, ordered)
    }

    /// Returns a route's handler. `here` handles the local calls, if this node is among the service's nodes.
    fn handler(
        self: &Arc<Self>,
        here: Option<Arc<dyn RouteFn>>,
        ordered: Option<Streamed>,
    ) -> Arc<dyn RouteFn> {
        let calls = self.clone();
        route_fn(move |call| {
            let calls = calls.clone();
            let here = here.clone();
            // A handler's call can't wait for the client's calls, because one of them may be waiting for it.
            let ordered = if call.origin() == CallOrigin::Client { ordered.clone() } else { None };
            async move {
                if here.is_none() {
                    count_forwarded(&call);
                }
                calls.dispatch(call, here, ordered).await
            }
        })
    }

    /// Runs a call on one of its service's nodes. `here` is the local handler, if this node is one of them.
    ///
    /// A forwarded call is sent on the first poll, so a session's calls arrive in order. If a key has to be
    /// looked up first, `calls/order.rs` preserves the order.
    async fn dispatch(
        &self,
        call: Call,
        here: Option<Arc<dyn RouteFn>>,
        ordered: Option<Streamed>,
    ) -> Result<Reply> {
        let mut is_counted = here.is_none();
        let mut failover = Failover::default();
        let user = call.session().uid();
        let depends_on_user = ordered.as_ref().is_some_and(|streamed| streamed.depends_on_user);
        let mut position = Position::new(call.session(), service_name(call.route()));

        loop {
            // Route the call.
            let login = if depends_on_user { Some(Login::of(call.session())) } else { None };
            let choice = Choice { avoided: &failover.avoided, is_here: here.is_some() };
            let routed = match self.keys.kept_key(&call) {
                Some(key) => {
                    position.wait_for_lookups().await;
                    self.keys.target_by_key(&call, key, choice, || position.set(Stage::Lookup)).await
                }
                None => self.mesh.target(&call, choice).map(|target| (target, None)),
            };

            // Don't overtake an earlier call. Even a call without a node may have one after a login.
            let node = routed.as_ref().map_or(NodeId::default(), |(target, _)| target.node(&self.mesh));
            let destination = Destination { node, login };
            if ordered.is_some() && position.wait_for_other_destination(destination).await {
                continue;
            }
            let (target, key) = routed?;
            if position.wait_if_overtaking(node).await {
                continue;
            }
            let waited_ms = end_hold(&call, &mut position, user.as_ref(), ordered.is_some())?;

            let peer = match (target, &here) {
                (Target::Peer(peer), _) => peer,
                // This node lost the key after the lookup. `pin` evicts it from the cache, so look again.
                (Target::Here, Some(_)) if !self.keys.pin(key, call.session().id()) => continue,
                (Target::Here, Some(here)) => {
                    // Let later calls proceed now, instead of after the handler returns.
                    drop(position);
                    let _keyed = self.begin_local_call(&call, key);
                    return here.clone().call(call).await;
                }
                (Target::Here, None) => return Err(unreached()),
            };

            // Send it.
            if !std::mem::replace(&mut is_counted, true) {
                count_forwarded(&call);
            }
            let fields = frame::Call { waited_ms, ..routing_fields(key, destination, &position) };
            let Some(mut pending_response) = self.send(&call, &peer, fields, &mut position)? else {
                failover.handle_unsent(&peer);
                continue;
            };

            // Wait for its response.
            let running =
                ordered.as_ref().and_then(|streamed| position.begin_running(&streamed.service, destination));
            match (&mut pending_response).await {
                Ok(outcome) => {
                    let reply = result_of(outcome, &call, &position)?;
                    let is_misrouted = login.is_some() && reply.host().is_some();
                    if !self.forget_moved_key(&reply, key) && !is_misrouted {
                        note_login(&call, user.as_ref());
                        return Ok(reply);
                    }
                }
                Err(Lost) if pending_response.is_unsent() => failover.handle_unsent(&peer),
                Err(Lost) => {
                    failover.handle_lost(&peer, call.route())?;
                    report_hidden_loss(&call);
                }
            }
            if let Some(running) = running {
                running.handle_returned();
            }
        }
    }

    /// Prepares a call that runs on this node, whose key is already pinned.
    fn begin_local_call(&self, call: &Call, key: Option<CallKey>) -> KeyedCall {
        if key.is_some() && call.session().is_closed() {
            // The session closed before the key was pinned, so nothing else would unpin it.
            self.keys.end_session(call.session().id());
        }
        KeyedCall::begin(call.session())
    }

    /// Sends a session's call. Returns `None` if the link has just closed, so that nothing was sent.
    fn send(
        &self,
        call: &Call,
        peer: &Arc<Peer>,
        fields: frame::Call,
        position: &mut Position<'_>,
    ) -> Result<Option<PendingResponse>> {
        // Read this before sending, so that `handle_sent` notices if the link is replaced meanwhile.
        let generation = peer.generation();

        match self.mesh.send_with(call, peer, fields)? {
            Ok(pending_response) => {
                position.handle_sent(peer, generation);
                Ok(Some(pending_response))
            }
            Err(SendError::Unreachable) => Ok(None),
            Err(_) => Err(overloaded()),
        }
    }

    /// Returns whether the node didn't run the call, because it no longer keeps the key. The next attempt then
    /// looks the key up again.
    fn forget_moved_key(&self, reply: &Reply, key: Option<CallKey>) -> bool {
        if reply.host().is_none() {
            return false;
        }
        let Some(key) = key else { return false };
        self.keys.forget(key);
        true
    }

    /// Calls a route on one of the nodes that serve it, failing over if a node is unreachable. If the link is
    /// lost after sending, only an idempotent call is retried, and only once.
    pub(crate) async fn call(&self, app: &Arc<AppContext>, call: &OwnCall<'_>) -> Result<Reply> {
        if rooms::has_rooms(&self.mesh, service_name(call.route)) {
            return self.rooms.call_own_room(app, call).await;
        }

        let mut failover = Failover::default();
        loop {
            let (target, key) = self.target_of_key(app, call, &failover.avoided).await?;
            let peer = match target {
                Target::Here if !self.keys.pin(key, SessionId::NONE) => continue,
                Target::Here => return app.call_here(call).await,
                Target::Peer(peer) => peer,
            };

            let frame = frame::Call { key: key.map_or(0, CallKey::number), ..own::frame_of(call) };
            match own::send(&peer, frame, call.deadline()).await {
                Sent::Responded(result) => {
                    let reply = result?;
                    if !self.forget_moved_key(&reply, key) {
                        return Ok(reply);
                    }
                }
                Sent::Unreachable => failover.handle_unsent(&peer),
                Sent::Lost => failover.handle_lost(&peer, call.route)?,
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
        if !self.keys.are_kept() {
            return Ok((selected, None));
        }
        let Some(key) = call.key else { return Ok((selected, None)) };
        let key = CallKey::new(service_name(call.route), key);
        let first = || self.mesh.target_of(app, call, avoided).map(|target| target.node(&self.mesh));
        let keeper = self.keys.keeper(key, first).await?;
        let is_keeper =
            |target: &Target| Some(target.node(&self.mesh)) == keeper && target.takes_calls(avoided);
        let target = self.mesh.targets(app, call.route).into_iter().find(is_keeper);
        Ok(target.map_or((selected, None), |target| (target, Some(key))))
    }
}
