//! Completes a join: waits until all senders know of the group, and ends the session's membership on any
//! other node, which would deliver each broadcast a second time.
//!
//! The node that added the session last *takes over*. Its membership is certain to be alive, whereas the
//! other one's may be about to end with its node.
//!
//! Invariant: a node gives a membership up only once the other one receives all broadcasts that it doesn't.
//! When in doubt it keeps its own, because a duplicate is better than a silent loss.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_cluster_proto::frame::ReachRequest;
use dunlin_links::Peer;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::ClusterReach;
use super::keys::{self, Key};
use super::receiving::respond;
use crate::context::AppContext;
use crate::group::LocalGroup;
use crate::reach::Scope;
use crate::service::BoxFuture;
use crate::session::{Session, SessionId};

/// The kind of request whose body is a [`Takeover`].
pub(super) const TAKEOVER: &str = "takeover";

#[derive(Serialize, Deserialize)]
struct Takeover {
    group: String,
    session: u64,
    generation: u32,
    /// The session's gate. If that has changed, the sender's membership may have moved to the receiver.
    gate: u64,
}

/// This node's new members that may still be members on another node.
#[derive(Default)]
pub(super) struct Takeovers(HashMap<Key, Vec<SessionId>>);

/// A takeover in progress. Dropping it removes its entry.
struct RunningTakeover {
    reach: Weak<ClusterReach>,
    group: LocalGroup,
    key: Key,
    session: Session,
}

impl Takeovers {
    /// Returns the IDs of those members of a group.
    pub(super) fn members(&self, app: &AppContext, name: &str, key: Key) -> Vec<u64> {
        let Some(sessions) = self.0.get(&key) else { return Vec::new() };
        let Some(group) = app.groups.find(name) else { return Vec::new() };
        sessions.iter().filter(|id| group.member(**id).is_some()).map(|id| id.get()).collect()
    }

    fn contains(&self, key: Key, session: SessionId) -> bool {
        self.0.get(&key).is_some_and(|sessions| sessions.contains(&session))
    }

    fn remove(&mut self, key: Key, session: SessionId) {
        let Some(sessions) = self.0.get_mut(&key) else { return };
        if let Some(index) = sessions.iter().position(|id| *id == session) {
            sessions.swap_remove(index);
        }
        if sessions.is_empty() {
            self.0.remove(&key);
        }
    }
}

impl ClusterReach {
    pub(in crate::cluster) fn handle_group_changed(&self, name: &str) {
        if let Some(app) = self.mesh.app.upgrade() {
            self.state.lock().sources.update(Instant::now(), &app.groups, [name].into_iter());
        }
    }

    /// Returns what remains to do before a join can be acknowledged, if anything.
    pub(in crate::cluster) fn handle_join(
        &self,
        group: &LocalGroup,
        new_member: Option<&Session>,
    ) -> Option<BoxFuture<'static, ()>> {
        let app = self.mesh.app.upgrade()?;
        let key = group.digest(keys::of_group);
        let new_member = new_member.filter(|session| session.is_on_other_nodes());
        let nodes = self.mesh.nodes();
        let now = Instant::now();

        let mut state = self.state.lock();
        state.sources.handle_nodes(now, &nodes, &self.mesh.record);
        state.sources.update(now, &app.groups, [group.name()].into_iter());
        let confirmation = state.sources.confirmation(now, key);

        // A move merges the memberships of the two gates itself.
        let Some(session) = new_member else { return confirmation };
        let may_be_second = state.subscribers.has_holder(key) && !state.transits.is_moving(session.id());
        if !may_be_second {
            return confirmation;
        }
        state.takeovers.0.entry(key).or_default().push(session.id());
        drop(state);

        let reach = self.weak.clone();
        let takeover = RunningTakeover { reach, group: group.clone(), key, session: session.without_call() };
        Some(Box::pin(async move {
            if let Some(confirmation) = confirmation {
                confirmation.await;
            }
            takeover.run().await;
        }))
    }

    pub(super) fn handle_takeover(&self, app: &AppContext, peer: &Arc<Peer>, request: &ReachRequest) {
        let id = request.id;
        let takeover = serde_json::from_slice::<Takeover>(&request.body).ok();
        let takeover = takeover.filter(|takeover| self.member_to_give_up(takeover).is_some());
        let (Some(takeover), Some(runtime)) = (takeover, app.runtime()) else {
            return respond(peer, id, Bytes::new());
        };

        // A broadcast from before the other node subscribed may still be on its way to this one.
        let flushing = self.state.lock().sources.flush(Instant::now());
        let reach = self.weak.clone();
        let peer = peer.clone();
        runtime.spawn(async move {
            if let Some(flushing) = flushing {
                flushing.await;
            }
            if let Some((group, member)) =
                reach.upgrade().and_then(|reach| reach.member_to_give_up(&takeover))
            {
                // The group may have closed in the meantime.
                group.remove(&member).ok();
            }
            respond(&peer, id, Bytes::new());
        });
    }

    fn member_to_give_up(&self, takeover: &Takeover) -> Option<(LocalGroup, Session)> {
        let id = SessionId::of(takeover.session);
        let group = self.mesh.app.upgrade()?.groups.find(&takeover.group)?;
        let member = group.member(id)?;
        let is_same = member.generation() == takeover.generation && self.gate_of(&member) == takeover.gate;

        // Two nodes that add the session at once must not both give it up.
        let state = self.state.lock();
        let is_settled =
            !state.transits.is_moving(id) && !state.takeovers.contains(keys::of_group(&takeover.group), id);
        if is_same && is_settled { Some((group, member)) } else { None }
    }

    fn gate_of(&self, session: &Session) -> u64 {
        session.gate().unwrap_or_else(|| self.mesh.id()).0
    }
}

impl RunningTakeover {
    async fn run(self) {
        let Self { reach, group, session, .. } = &self;
        let Some(reach) = reach.upgrade() else { return };
        if group.member(session.id()).is_none() {
            return;
        }

        let takeover = Takeover {
            group: group.name().to_owned(),
            session: session.id().get(),
            generation: session.generation(),
            gate: reach.gate_of(session),
        };
        let body = serde_json::to_vec(&takeover).expect("a takeover has only a text and numbers");
        reach.ask(Scope::Holders(group.name()), TAKEOVER, body.into()).await;
    }
}

impl Drop for RunningTakeover {
    fn drop(&mut self) {
        if let Some(reach) = self.reach.upgrade() {
            reach.state.lock().takeovers.remove(self.key, self.session.id());
        }
    }
}
