//! Completes a join: waits until all senders know of the group, and ends the session's membership on any
//! other node, which would deliver each broadcast a second time.
//!
//! The node that added the session last *takes over*. Its membership is certain to be alive, whereas the
//! other one's may be about to end with its node. It holds other nodes' broadcasts back until the previous
//! holder has named its positions, and continues from those. If a stall defeats that, the member receives a
//! gap notice.
//!
//! Behind a Go gate, each node has its own login. There a guest withdraws its membership if the previous
//! holder knows the user.
//!
//! Invariant: a node gives a membership up only once the other one receives all broadcasts that it doesn't.
//! When in doubt it keeps its own, and leaves the decision to the gate (`arbitration.rs`).

use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_cluster_proto::frame::ReachRequest;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};

use super::flushes::FLUSH;
use super::keys::{self, Key};
use super::positions::{Position, Positions};
use super::receiving::respond;
use super::subscribers::Response;
use super::takeovers::Backlog;
use super::{ClusterReach, State, report_gaps};
use crate::context::AppContext;
use crate::group::{Effect, LocalGroup};
use crate::reach::{RESPONSE_TIMEOUT, Scope};
use crate::service::BoxFuture;
use crate::session::{Session, SessionId};

/// The kind of request whose body is a [`Takeover`]. A node that gives the membership up responds with its
/// [`Positions`], and any other with [`WITHDRAW`] or nothing.
pub(super) const TAKEOVER: &str = "takeover";

/// The response of a node that keeps the membership, because only its session has a user.
const WITHDRAW: &[u8] = b"withdraw";

#[derive(Serialize, Deserialize)]
struct Takeover {
    group: String,
    session: u64,
    alias: Option<SessionId>,
    /// Whether the sender withdraws in favor of a twin that has a user.
    is_guest: bool,
    generation: u32,
    /// The session's gate. If that has changed, the sender's membership may have moved to the receiver.
    gate: u64,
}

/// A takeover in progress. Dropping it sends its backlog, and removes its entry.
struct RunningTakeover {
    reach: Weak<ClusterReach>,
    id: u64,
    group: LocalGroup,
    key: Key,
    session: Session,
    /// Where the previous holders have stopped.
    delivered: Vec<Positions>,
    /// Whether the previous holder has kept the membership, and so has delivered the backlog.
    has_withdrawn: bool,
}

impl ClusterReach {
    pub(in crate::cluster) fn handle_group_changed(&self, name: &str) {
        if let Some(app) = self.mesh.app.upgrade() {
            self.state.lock().sources.update(Instant::now(), &app.groups, [name].into_iter());
        }
    }

    /// Returns a future that waits until all senders know of the group, or `None` if they do.
    pub(in crate::cluster) fn handle_join(&self, group: &LocalGroup) -> Option<BoxFuture<'static, ()>> {
        let app = self.mesh.app.upgrade()?;
        let key = group.digest(keys::of_group);
        let nodes = self.mesh.nodes();
        let now = Instant::now();

        let mut state = self.state.lock();
        state.sources.handle_nodes(now, &nodes, &self.mesh.record);
        state.sources.update(now, &app.groups, [group.name()].into_iter());
        state.sources.confirmation(now, key)
    }

    /// Returns `None` if the session can't become a member twice.
    pub(in crate::cluster) fn begin_takeover(
        &self,
        group: &LocalGroup,
        session: &Session,
    ) -> Option<BoxFuture<'static, ()>> {
        if !session.is_on_other_nodes() || group.member(session.id()).is_some() {
            return None;
        }

        let takeover = self.begin_holding_back(group, session);
        let reach = self.weak.clone();
        let group = group.clone();
        let session = session.without_call();
        Some(Box::pin(async move {
            if let Some(takeover) = takeover {
                takeover.run().await;
            }
            if let Some(reach) = reach.upgrade() {
                reach.begin_arbitration(group.name(), &session);
            }
        }))
    }

    /// Returns `None` if no other node can be asked for the membership now.
    fn begin_holding_back(&self, group: &LocalGroup, session: &Session) -> Option<RunningTakeover> {
        // A move merges the memberships of the two gates itself.
        let key = group.digest(keys::of_group);
        let mut state = self.state.lock();
        if !state.subscribers.has_holder(key) || state.transits.is_moving(session.id()) {
            return None;
        }
        let id = state.takeovers.begin(key, session.id());
        drop(state);

        Some(RunningTakeover {
            reach: self.weak.clone(),
            id,
            group: group.clone(),
            key,
            session: session.without_call(),
            delivered: Vec::new(),
            has_withdrawn: false,
        })
    }

    pub(super) fn handle_takeover(&self, app: &AppContext, peer: &Arc<Peer>, request: &ReachRequest) {
        let id = request.id;
        let takeover = serde_json::from_slice::<Takeover>(&request.body).ok();
        let member = takeover.as_ref().and_then(|takeover| self.find_member(app, takeover, peer.node_id()));
        let (Some(takeover), Some(member), Some(runtime)) = (takeover, member, app.runtime()) else {
            return respond(peer, id, Bytes::new());
        };
        if takeover.is_guest && member.id().get() != takeover.session && member.outranks_guests() {
            return respond(peer, id, Bytes::from_static(WITHDRAW));
        }

        // A broadcast from before the other node subscribed may still be on its way to this one.
        let flushing = self.state.lock().sources.flush(Instant::now());
        let reach = self.weak.clone();
        let peer = peer.clone();
        runtime.spawn(async move {
            if let Some(flushing) = flushing {
                flushing.await;
            }
            let Some(reach) = reach.upgrade() else { return };
            let Some(positions) = reach.give_up(&takeover, peer.node_id()) else {
                return respond(&peer, id, Bytes::new());
            };

            // The other node's first pushes must not overtake this one's last.
            let gate = NodeId(takeover.gate);
            if let Some(flushing) = reach.flush(FLUSH, |node, _| node == gate) {
                flushing.await;
            }
            let body = serde_json::to_vec(&positions).expect("positions have only numbers and flags");
            respond(&peer, id, body.into());
        });
    }

    /// Returns the member if this node can give it up.
    fn find_member(&self, app: &AppContext, takeover: &Takeover, taker: NodeId) -> Option<Session> {
        let state = self.state.lock();
        self.member_to_give_up(app, &state, takeover, taker).map(|(_, member)| member)
    }

    /// Ends a membership under the lock that a push holds to find its recipients, so the positions are exact.
    fn give_up(&self, takeover: &Takeover, taker: NodeId) -> Option<Positions> {
        let app = self.mesh.app.upgrade()?;
        let state = self.state.lock();
        let (group, member) = self.member_to_give_up(&app, &state, takeover, taker)?;
        let effect = group.release(&member).ok().filter(|effect| *effect != Effect::Unchanged)?;

        let mut positions = state.sources.positions(member.id());
        let number = state.subscribers.journal().last_number();
        positions.insert(self.mesh.id(), Position { number, is_linked: true });
        drop(state);

        // Hooks are application code, so they run after unlocking.
        if effect == Effect::FirstOrLast {
            group.report_change();
        }
        Some(positions)
    }

    fn member_to_give_up(
        &self,
        app: &AppContext,
        state: &State,
        takeover: &Takeover,
        taker: NodeId,
    ) -> Option<(LocalGroup, Session)> {
        let group = app.groups.find(&takeover.group)?;
        let member = group.member_or_twin(SessionId::of(takeover.session), takeover.alias)?;
        let id = member.id();
        let is_twin = id.get() != takeover.session;
        let is_same =
            is_twin || (member.generation() == takeover.generation && self.gate_of(&member) == takeover.gate);

        // Two nodes that add the session at once must not both give it up.
        let key = group.digest(keys::of_group);
        let is_settled = !state.transits.is_moving(id)
            && !state.takeovers.contains(key, id)
            && !state.takeovers.overdue_holders(key, id).contains(&taker);
        if is_same && is_settled { Some((group, member)) } else { None }
    }

    fn gate_of(&self, session: &Session) -> u64 {
        session.gate().unwrap_or_else(|| self.mesh.id()).0
    }

    fn positions_of(&self, session: &Session) -> Positions {
        self.state.lock().sources.positions(session.id())
    }

    /// Notifies a member if a node gives it up after the takeover has ended. Both have delivered to it since.
    fn watch_late_response(&self, key: Key, session: Session, (holder, response): Response) {
        self.state.lock().takeovers.add_overdue(key, session.id(), holder);

        // No link survives a longer stall, and its loss has its own notice.
        let time = self.mesh.waits.absence;
        let reach = self.weak.clone();
        self.mesh.links.spawn(async move {
            if let Ok(Ok(body)) = timeout(time, response).await
                && !body.is_empty()
            {
                report_gaps(std::slice::from_ref(&session));
            }
            if let Some(reach) = reach.upgrade() {
                reach.state.lock().takeovers.remove_overdue(key, session.id(), holder);
            }
        });
    }
}

impl RunningTakeover {
    async fn run(mut self) {
        let Some(reach) = self.reach.upgrade() else { return };
        if self.group.member(self.session.id()).is_none() {
            return;
        }

        let deadline = Instant::now() + RESPONSE_TIMEOUT * reach.mesh.waits.slowness;
        let was_on_gate = !self.session.is_remote();
        let first = reach.positions_of(&self.session);
        self.delivered = self.ask_holders(&reach, deadline).await;
        if self.delivered.is_empty() {
            return;
        }

        // Pushes that the previous holder has delivered may still be on their way here.
        if self.lags(&reach) {
            let flushing = reach.state.lock().sources.flush(Instant::now());
            if let Some(flushing) = flushing {
                timeout_at(deadline, flushing).await.ok();
            }
        }

        // A session that has left this gate has received its backlog before the positions were known.
        let has_departed = was_on_gate && self.session.is_remote();
        let may_lack = self.delivered.iter().any(|positions| positions.is_behind(&first));
        if may_lack || has_departed || self.lags(&reach) {
            report_gaps(std::slice::from_ref(&self.session));
        }
    }

    /// Returns the positions of the nodes that have given the membership up in time.
    async fn ask_holders(&mut self, reach: &ClusterReach, deadline: Instant) -> Vec<Positions> {
        let holders = reach.find_holders(self.key, &self.session).await;
        // The session may have left meanwhile, and joined again on one of those nodes.
        if self.group.member(self.session.id()).is_none() {
            return Vec::new();
        }

        let takeover = Takeover {
            group: self.group.name().to_owned(),
            session: self.session.id().get(),
            alias: self.session.open_alias(),
            is_guest: self.session.alias().is_some() && !self.session.outranks_guests(),
            generation: self.session.generation(),
            gate: reach.gate_of(&self.session),
        };
        let body = serde_json::to_vec(&takeover).expect("a takeover has only a text and numbers");
        let stamp =
            if takeover.is_guest { reach.state.lock().stamp(&self.group, &self.session) } else { None };
        let scope = match &holders {
            Some(holders) => Scope::Nodes(holders),
            None => Scope::Holders(self.group.name()),
        };
        let responses = reach.send_request(scope, TAKEOVER, body.into());

        let mut delivered = Vec::new();
        for (holder, mut response) in responses {
            let outcome = timeout_at(deadline, &mut response).await;
            match outcome {
                Ok(Ok(body)) if body == WITHDRAW => self.withdraw(reach, stamp),
                Ok(Ok(body)) => delivered.extend(serde_json::from_slice::<Positions>(&body).ok()),
                Ok(Err(_)) => {}
                Err(_) => reach.watch_late_response(self.key, self.session.clone(), (holder, response)),
            }
        }
        delivered
    }

    /// Ends this node's membership, unless the session has left and joined again since it got `stamp`.
    fn withdraw(&mut self, reach: &ClusterReach, stamp: Option<u64>) {
        self.has_withdrawn = true;

        let mut state = reach.state.lock();
        if state.stamp(&self.group, &self.session) != stamp {
            return;
        }
        let effect = self.group.release(&self.session);
        drop(state);

        // Hooks are application code, so they run after unlocking.
        if effect == Ok(Effect::FirstOrLast) {
            self.group.report_change();
        }
    }

    /// Whether a previous holder has delivered pushes that this node may have yet to receive.
    fn lags(&self, reach: &ClusterReach) -> bool {
        let own = reach.positions_of(&self.session);
        self.delivered.iter().any(|positions| own.is_behind(positions))
    }

    fn drain_or_end(&self) -> Option<Backlog> {
        let reach = self.reach.upgrade()?;
        let mut state = reach.state.lock();
        state.takeovers.drain_or_end(self.key, self.id)
    }
}

impl Drop for RunningTakeover {
    fn drop(&mut self) {
        // More pushes can arrive while the lock is released.
        while let Some(backlog) = self.drain_or_end() {
            if !self.has_withdrawn {
                backlog.send(&self.session, &self.delivered);
            }
        }
    }
}
