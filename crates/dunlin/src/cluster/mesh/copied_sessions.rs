//! Index of this gate's sessions that other nodes have copies of, by the IDs in those nodes' frames.

use std::collections::{HashMap, HashSet};

use dunlin_ids::NodeId;
use parking_lot::{Mutex, RwLock};

use crate::session::{Session, SessionId};

#[derive(Default)]
pub(in crate::cluster) struct CopiedSessions {
    sessions: RwLock<HashMap<SessionId, Session>>,
    by_node: Mutex<HashMap<NodeId, HashSet<SessionId>>>,
}

impl CopiedSessions {
    pub(in crate::cluster) fn add(&self, session: &Session, node: NodeId) {
        let id = session.id();
        self.sessions.write().entry(id).or_insert_with(|| session.clone());
        self.by_node.lock().entry(node).or_default().insert(id);
    }

    pub(in crate::cluster) fn remove(&self, id: SessionId, node: NodeId) {
        let mut by_node = self.by_node.lock();
        if let Some(known) = by_node.get_mut(&node) {
            known.remove(&id);
            if known.is_empty() {
                by_node.remove(&node);
            }
        }
    }

    /// Removes a closed session. Call [`remove`](Self::remove) for each node first.
    pub(in crate::cluster) fn end(&self, id: SessionId) {
        debug_assert!(
            self.by_node.lock().values().all(|known| !known.contains(&id)),
            "a node keeps a copy of session {id}, which has ended"
        );
        self.sessions.write().remove(&id);
    }

    pub(in crate::cluster) fn get(&self, id: SessionId) -> Option<Session> {
        self.sessions.read().get(&id).cloned()
    }

    pub(in crate::cluster) fn get_all(&self, ids: &[SessionId]) -> Vec<Session> {
        let sessions = self.sessions.read();
        ids.iter().filter_map(|id| sessions.get(id)).cloned().collect()
    }

    pub(in crate::cluster) fn count(&self) -> usize {
        self.sessions.read().len()
    }

    /// Returns the IDs of the sessions that `node` has copies of.
    pub(in crate::cluster) fn known_to(&self, node: NodeId) -> Vec<u64> {
        let by_node = self.by_node.lock();
        by_node.get(&node).map(|known| known.iter().map(|id| id.get()).collect()).unwrap_or_default()
    }

    pub(in crate::cluster) fn on_node(&self, node: NodeId) -> Vec<Session> {
        self.get_all(&self.known_to(node).into_iter().map(SessionId::of).collect::<Vec<_>>())
    }

    pub(in crate::cluster) fn forget_node(&self, node: NodeId) {
        let known = self.by_node.lock().remove(&node);
        for session in self.get_all(&known.into_iter().flatten().collect::<Vec<_>>()) {
            session.forget_node(node);
        }
    }
}
