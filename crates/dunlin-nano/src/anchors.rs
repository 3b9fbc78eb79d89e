//! Decides which dunlin node is the *anchor* of a Go gate's session: the one that knows its seats in a room
//! service, as a dunlin gate would.
//!
//! The gate and each Go backend pick a node independently. So before a node runs a session's first call to
//! such a service, it sends a claim to all others. The first node to claim becomes the anchor, and of
//! simultaneous ones, that with the lowest ID. Claims also tell each node which others a session depends on.
//! A call to any other service is a *visit*. It needs no anchor, but that node may now hold the session's
//! groups, so the others learn of it too.
//!
//! Invariants: nodes that reach each other choose one anchor, which never changes; a node relays only to the
//! anchor or to a lower ID, so no call circles.

use std::collections::{BTreeSet, HashMap};

use dunlin_ids::NodeId;

use crate::ended::EndedSessions;
use crate::gate_sessions::SessionError;
use crate::id::GoSessionId;
use crate::limits::SESSIONS_MAX;

/// The sessions of one Go gate that have called any dunlin node.
#[derive(Debug)]
pub(crate) struct Anchors {
    me: NodeId,
    sessions: HashMap<GoSessionId, Player>,
    ended: EndedSessions,
}

#[derive(Debug, Default)]
struct Player {
    /// The nodes that have received its calls to rooms. A Go node never picks another, even if its own dies.
    nodes: BTreeSet<NodeId>,
    /// The nodes that have run its calls to other services.
    visited: BTreeSet<NodeId>,
    /// Only the services for which this node has received a call.
    services: HashMap<String, Choice>,
}

impl Player {
    fn depends_on(&self, node: NodeId) -> bool {
        self.nodes.contains(&node) || self.visited.contains(&node)
    }
}

#[derive(Debug, Clone, Copy)]
enum Choice {
    /// `lowest` is the best of the simultaneous claims so far, including this node's.
    Claiming {
        lowest: NodeId,
    },
    Decided(NodeId),
}

/// The result of sending a claim to the other nodes.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    /// A node that takes the calls itself.
    pub(crate) taker: Option<NodeId>,
    pub(crate) unreachable: Vec<NodeId>,
}

impl Anchors {
    pub(crate) fn new(me: NodeId) -> Self {
        Self { me, sessions: HashMap::new(), ended: EndedSessions::default() }
    }

    /// Returns the node that takes a call, or `None` if this node must send a claim first.
    pub(crate) fn handle_call(
        &mut self,
        session: GoSessionId,
        service: &str,
    ) -> Result<Option<NodeId>, SessionError> {
        let me = self.me;
        let player = self.player(session)?;
        if let Some(Choice::Decided(node)) = player.services.get(service) {
            return Ok(Some(*node));
        }

        player.nodes.insert(me);
        player.services.entry(service.to_owned()).or_insert(Choice::Claiming { lowest: me });
        Ok(None)
    }

    /// Handles another node's claim. Returns whether that node must relay its calls here.
    pub(crate) fn handle_claim(&mut self, session: GoSessionId, service: &str, from: NodeId) -> bool {
        let me = self.me;
        let Ok(player) = self.player(session) else { return false };
        player.nodes.insert(from);

        match player.services.get_mut(service) {
            None => false,
            Some(Choice::Decided(node)) => *node == me,
            Some(Choice::Claiming { lowest }) => {
                // That node may have accepted this one's claim just before it made its own.
                *lowest = from.min(*lowest);
                me < from
            }
        }
    }

    /// Completes this node's claim, and returns the node that takes the calls. Returns `None` if the session
    /// has ended, or its seat may be on an unreachable node.
    pub(crate) fn handle_responses(
        &mut self,
        session: GoSessionId,
        service: &str,
        responses: &Responses,
    ) -> Option<NodeId> {
        let player = self.sessions.get_mut(&session)?;
        if responses.unreachable.iter().any(|node| player.nodes.contains(node)) {
            return None;
        }

        let choice = player.services.get_mut(service)?;
        let node = match *choice {
            Choice::Claiming { lowest } => responses.taker.unwrap_or(lowest),
            // Another Go node's call has completed its claim first.
            Choice::Decided(node) => node,
        };
        *choice = Choice::Decided(node);
        player.nodes.insert(node);
        Some(node)
    }

    /// Records a visit. Returns whether it is the session's first to that node.
    pub(crate) fn handle_visit(&mut self, session: GoSessionId, node: NodeId) -> bool {
        let Ok(player) = self.player(session) else { return false };
        player.visited.insert(node)
    }

    /// Forgets the visits to a node that stops cleanly, because it knows which of them have left state there.
    pub(crate) fn forget_visits(&mut self, node: NodeId) {
        self.sessions.retain(|_, player| {
            player.visited.remove(&node);
            !player.nodes.is_empty() || !player.visited.is_empty()
        });
    }

    pub(crate) fn handle_closed(&mut self, session: GoSessionId) {
        self.sessions.remove(&session);
        self.ended.insert(session);
    }

    /// Whether this node has notified the others of one of the session's calls.
    pub(crate) fn has_called(&self, session: GoSessionId) -> bool {
        self.sessions.get(&session).is_some_and(|player| player.depends_on(self.me))
    }

    /// The sessions that can't reach their rooms or groups without `node`.
    pub(crate) fn dependents(&self, node: NodeId) -> Vec<GoSessionId> {
        let dependents = self.sessions.iter().filter(|(_, player)| player.depends_on(node));
        dependents.map(|(session, _)| *session).collect()
    }

    fn player(&mut self, session: GoSessionId) -> Result<&mut Player, SessionError> {
        if self.ended.contains(session) {
            return Err(SessionError::Ended);
        }
        if self.sessions.len() >= SESSIONS_MAX && !self.sessions.contains_key(&session) {
            return Err(SessionError::TooMany);
        }
        Ok(self.sessions.entry(session).or_default())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SESSION: GoSessionId = GoSessionId(7);
    const NODES: usize = 4;

    #[test]
    fn a_node_does_not_replace_an_anchor_that_it_cannot_reach() {
        let mut anchors = Anchors::new(NodeId(1));
        anchors.handle_claim(SESSION, "Scene", NodeId(2));
        assert_eq!(anchors.handle_call(SESSION, "Scene"), Ok(None));

        let responses = Responses { taker: None, unreachable: vec![NodeId(2)] };
        assert_eq!(anchors.handle_responses(SESSION, "Scene", &responses), None);
    }

    proptest! {
        #[test]
        fn all_calls_reach_one_anchor_however_the_claims_interleave(
            // Each node receives a call, asks each other node, and decides.
            turns in Just((0..NODES).collect::<Vec<_>>().repeat(NODES + 1)).prop_shuffle(),
        ) {
            let id = |node: usize| NodeId(node as u64);
            let mut nodes: Vec<Anchors> = (0..NODES).map(|node| Anchors::new(id(node))).collect();
            let mut responses: [Responses; NODES] = Default::default();
            let mut steps = [0; NODES];
            let mut next = HashMap::new();

            for node in turns {
                match steps[node] {
                    0 => prop_assert_eq!(nodes[node].handle_call(SESSION, "Scene"), Ok(None)),
                    NODES => {
                        let taker = nodes[node].handle_responses(SESSION, "Scene", &responses[node]);
                        next.insert(id(node), taker.unwrap());
                    }
                    step => {
                        let other = (node + step) % NODES;
                        if nodes[other].handle_claim(SESSION, "Scene", id(node)) {
                            responses[node].taker = Some(id(other));
                        }
                    }
                }
                steps[node] += 1;
            }

            let follow = |node| (0..NODES).fold(id(node), |node, _| next[&node]);
            prop_assert_eq!((0..NODES).map(follow).collect::<BTreeSet<_>>().len(), 1);
        }
    }
}
