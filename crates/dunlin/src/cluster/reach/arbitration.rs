//! Ends the second membership that a takeover has missed, because two nodes added the session at the same
//! moment, while it moved, or without a link between them.
//!
//! After a join, the new holder asks the session's gate, which has a link to every holder, to look for others
//! and evict all but one. An evicted holder sends the member a gap notice, behind its last duplicate. No call
//! or broadcast waits for any of this. A Go gate takes no part, so each node that it calls acts for it. It
//! doesn't know which other nodes the client has called, so it asks all that have services.
//!
//! Invariant: a membership is evicted only if it hasn't ended or been kept since it was stamped, and the
//! keeper has confirmed its own after that. So concurrent arbitrations leave a holder, whichever keepers they
//! choose. A holder doesn't count while its takeover can still take effect, and asks the gate afterward.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_cluster_proto::frame::ReachRequest;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::receiving::respond;
use super::{ClusterReach, State, TICK_INTERVAL, keys, other_nodes, report_gaps};
use crate::context::AppContext;
use crate::group::{Effect, LocalGroup};
use crate::reach::{RESPONSE_TIMEOUT, Scope};
use crate::session::{Session, SessionId};

/// Asks a gate to arbitrate a [`Member`]'s holders. It confirms once at most one is left.
pub(super) const ARBITRATE: &str = "arbitrate";
/// Asks a node for the stamp of its membership of a [`Member`].
pub(super) const HOLDS: &str = "holds";
/// Asks a node to confirm that it holds a [`Member`], and to invalidate its stamp.
pub(super) const KEEP: &str = "keep";
/// Makes a node give a [`Member`] up, if its stamp still matches.
pub(super) const EVICT: &str = "evict";

/// Attempts are a tick apart, so they outlast a move or a stall of a minute.
const ATTEMPTS_MAX: usize = 120;

#[derive(Clone, Serialize, Deserialize)]
struct Member {
    group: String,
    session: u64,
    alias: Option<SessionId>,
    generation: u32,
    /// The memberships that an [`EVICT`] ends, by node ID.
    stamps: BTreeMap<u64, Stamp>,
}

/// Identifies one membership on its node.
type Stamp = u64;

/// The response that confirms a request. Any other response is empty.
#[derive(Default, Serialize, Deserialize)]
struct Confirmation {
    /// Only the response to [`HOLDS`] has one.
    stamp: Option<Stamp>,
    /// See [`Session::outranks_guests`].
    outranks_guests: bool,
}

#[derive(Default)]
struct Responses {
    confirmed: BTreeMap<NodeId, Confirmation>,
    silent: BTreeSet<NodeId>,
}

/// The holders' side.
impl ClusterReach {
    /// Ensures in the background that a new member is left with one holder.
    pub(super) fn begin_arbitration(&self, group: &str, session: &Session) {
        let Some(runtime) = session.app().runtime() else { return };
        let member = Member {
            group: group.to_owned(),
            session: session.id().get(),
            alias: session.open_alias(),
            generation: session.generation(),
            stamps: BTreeMap::new(),
        };
        runtime.spawn(request_with_retries(self.weak.clone(), session.without_call(), member));
    }

    /// Returns `false` if it takes another attempt.
    async fn request_arbitration(&self, session: &Session, member: &Member) -> bool {
        let key = keys::of_group(&member.group);
        let is_overdue = !self.state.lock().takeovers.overdue_holders(key, session.id()).is_empty();
        if is_overdue {
            return false;
        }

        match session.gate() {
            Some(gate) if !session.is_served_here() => {
                let responses = self.ask_about(member, ARBITRATE, BTreeSet::from([gate])).await;
                responses.confirmed.contains_key(&gate)
            }
            _ => self.arbitrate(session, member, self.mesh.id()).await,
        }
    }

    /// Handles [`HOLDS`], [`KEEP`] and [`EVICT`].
    pub(super) fn handle_arbiters_request(&self, peer: &Peer, request: &ReachRequest) {
        let member = serde_json::from_slice::<Member>(&request.body).ok();
        let confirmation = member.and_then(|member| self.run_as_holder(&request.kind, &member));
        respond(peer, request.id, response_of(confirmation));
    }

    /// Returns `None` if this node doesn't hold the member, or an eviction is stale.
    fn run_as_holder(&self, kind: &str, member: &Member) -> Option<Confirmation> {
        let app = self.mesh.app.upgrade()?;
        let mut state = self.state.lock();
        let (group, session) = member.find_settled(&app, &state)?;
        if kind == KEEP {
            return group.clear_stamp(session.id()).then(Confirmation::default);
        }

        let stamp = state.stamp(&group, &session)?;
        if kind != EVICT {
            return Some(Confirmation { stamp: Some(stamp), outranks_guests: session.outranks_guests() });
        }
        if member.stamps.get(&self.mesh.id().0) != Some(&stamp) {
            return None;
        }

        let effect = group.release(&session).unwrap_or(Effect::Unchanged);
        drop(state);

        // Push filters and hooks are application code, so they run after unlocking.
        if effect != Effect::Unchanged {
            report_gaps(&[session]);
        }
        if effect == Effect::FirstOrLast {
            group.report_change();
        }
        Some(Confirmation::default())
    }
}

/// The gate's side.
impl ClusterReach {
    pub(super) fn handle_arbitrate(&self, app: &AppContext, peer: &Arc<Peer>, request: &ReachRequest) {
        let id = request.id;
        let member = serde_json::from_slice::<Member>(&request.body).ok();
        let session =
            member.as_ref().and_then(|member| self.find_session(app, SessionId::of(member.session)));
        let (Some(member), Some(session), Some(reach), Some(runtime)) =
            (member, session, self.weak.upgrade(), app.runtime())
        else {
            return respond(peer, id, Bytes::new());
        };

        let peer = peer.clone();
        runtime.spawn(async move {
            let is_done = reach.arbitrate(&session, &member, peer.node_id()).await;
            respond(&peer, id, response_of(is_done.then(Confirmation::default)));
        });
    }

    /// Evicts all holders but one. Returns `false` if a second one may be left.
    async fn arbitrate(&self, session: &Session, member: &Member, new_holder: NodeId) -> bool {
        if !self.can_arbitrate(session) {
            return false;
        }

        let own = self.mesh.id();
        let mut candidates = self.possible_holders(session, member);
        candidates.insert(new_holder);
        if self.run_as_holder(HOLDS, member).is_some() {
            candidates.insert(own);
        }

        if candidates.len() > 1 {
            let Responses { confirmed: holders, silent } = self.ask_about(member, HOLDS, candidates).await;
            if holders.len() > 1 && !self.evict_all_but_one(session, member, holders).await {
                return false;
            }
            let may_have_twin = member.alias.is_some() && !silent.is_empty();
            if may_have_twin || session.nodes_with_copies().iter().any(|node| silent.contains(node)) {
                return false;
            }
        }
        self.can_arbitrate(session)
    }

    fn possible_holders(&self, session: &Session, member: &Member) -> BTreeSet<NodeId> {
        if member.alias.is_none() {
            let copies = self.known_copies(session);
            return BTreeSet::from_iter(self.holders_among(keys::of_group(&member.group), copies.as_deref()));
        }

        // A stall can hide two holders' subscriptions from each other, and no gate sees both.
        let nodes = self.mesh.nodes();
        let backends = other_nodes(&nodes, &self.mesh.record).filter(|node| !node.services.is_empty());
        backends.map(NodeRecord::node_id).collect()
    }

    /// During a move, a membership may be in transit between two gates.
    fn can_arbitrate(&self, session: &Session) -> bool {
        session.is_served_here() && !self.state.lock().transits.is_moving(session.id())
    }

    async fn evict_all_but_one(
        &self,
        session: &Session,
        member: &Member,
        mut holders: BTreeMap<NodeId, Confirmation>,
    ) -> bool {
        let Some(keeper) = self.choose_keeper(session, &holders) else { return true };
        holders.remove(&keeper);

        let Responses { confirmed, .. } = self.ask_about(member, KEEP, BTreeSet::from([keeper])).await;
        if confirmed.is_empty() || !self.can_arbitrate(session) {
            return false;
        }

        // A node that rejects may still hold the member, which the next attempt finds out.
        let stamps = holders.iter().filter_map(|(node, holder)| Some((node.0, holder.stamp?))).collect();
        let eviction = Member { stamps, ..member.clone() };
        let responses = self.ask_about(&eviction, EVICT, holders.keys().copied().collect()).await;
        responses.confirmed.len() == holders.len()
    }

    /// Prefers the gate, whose membership lasts as long as the session, then a twin that has a user, and then
    /// the nodes that are up.
    fn choose_keeper(&self, session: &Session, holders: &BTreeMap<NodeId, Confirmation>) -> Option<NodeId> {
        let gate = if session.is_remote() { None } else { Some(self.mesh.id()) };
        let nodes = self.mesh.nodes();
        let keeper = holders.iter().max_by_key(|&(&node, holder)| {
            let is_up = nodes.get(node).is_some_and(|record| record.state() == NodeState::Up);
            (Some(node) == gate, holder.outranks_guests, is_up, node)
        });
        keeper.map(|(node, _)| *node)
    }

    /// Runs a request on these nodes, which may include this one.
    async fn ask_about(&self, member: &Member, kind: &str, mut nodes: BTreeSet<NodeId>) -> Responses {
        let mut responses = Responses::default();
        let own = self.mesh.id();
        if nodes.remove(&own)
            && let Some(confirmation) = self.run_as_holder(kind, member)
        {
            responses.confirmed.insert(own, confirmation);
        }

        // An arbitration makes up to three round trips of its own.
        let round_trips: u32 = if kind == ARBITRATE { 4 } else { 1 };
        let deadline = Instant::now() + RESPONSE_TIMEOUT * round_trips * self.mesh.waits.slowness;
        let others: Vec<NodeId> = nodes.into_iter().collect();
        let body = serde_json::to_vec(member).expect("a member has only a text and numbers");
        let pending = self.send_request(Scope::Nodes(&others), kind, body.into());

        for (node, response) in pending {
            match timeout_at(deadline, response).await {
                Ok(Ok(body)) => {
                    if let Ok(confirmation) = serde_json::from_slice::<Confirmation>(&body) {
                        responses.confirmed.insert(node, confirmation);
                    }
                }
                Ok(Err(_)) | Err(_) => _ = responses.silent.insert(node),
            }
        }
        responses
    }
}

impl Member {
    /// Finds the membership on this node, unless a move or a takeover may still change its holders.
    fn find_settled(&self, app: &AppContext, state: &State) -> Option<(LocalGroup, Session)> {
        let group = app.groups.find(&self.group)?;
        let session = group.member_or_twin(SessionId::of(self.session), self.alias)?;
        let id = session.id();
        let is_twin = id.get() != self.session;
        let is_same = (is_twin || session.generation() == self.generation) && !session.is_closed();

        let key = group.digest(keys::of_group);
        let is_settled = !state.transits.is_moving(id)
            && !state.takeovers.contains(key, id)
            && state.takeovers.overdue_holders(key, id).is_empty();
        if is_same && is_settled { Some((group, session)) } else { None }
    }
}

/// Continues after this node's membership has ended, because it may have moved to another gate.
async fn request_with_retries(reach: Weak<ClusterReach>, session: Session, member: Member) {
    for _ in 0..ATTEMPTS_MAX {
        let Some(reach) = reach.upgrade() else { return };
        let has_ended = session.is_closed() || session.generation() != member.generation;
        if has_ended || reach.request_arbitration(&session, &member).await {
            return;
        }
        drop(reach);
        sleep(TICK_INTERVAL).await;
    }

    let Member { group, session: id, .. } = member;
    tracing::warn!(%group, session = id, "a gate did not confirm that only one node holds a group's member");
}

fn response_of(confirmation: Option<Confirmation>) -> Bytes {
    let Some(confirmation) = confirmation else { return Bytes::new() };
    serde_json::to_vec(&confirmation).expect("a confirmation has only a number and a flag").into()
}
