//! Reliable kicks: every gate receives a user's kick, even one that is paused or partitioned at the time.
//!
//! A directory lookup or a single call to all gates would miss such a gate, and any session that is between
//! two gates. So a kick also closes session copies, which relay it to their gate, and is retried until every
//! gate in the registry confirms it. Its sender may stop first, so any node that received it retries it too.
//! `kicks/journal.rs` decides what to retry.

mod journal;

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use self::journal::{ATTEMPT_TIME, Journal, Kick};
use super::mesh::gate_link::GateLink;
use super::mesh::own;
use super::mesh::{Mesh, is_gate};
use super::subsystem::Subsystem;
use crate::error::{Error, Result};
use crate::reach::Client;
use crate::service::Reply;
use crate::session::{CloseReason, Session, SessionId};

/// Time between retries.
const REPEAT_PAUSE: Duration = Duration::from_millis(500);

/// Takes a JSON list of kicks.
const ROUTE: &str = "$users.kick";

pub(super) struct Kicks {
    mesh: Arc<Mesh>,
    journal: Mutex<Journal>,
}

impl Kicks {
    pub(super) fn new(mesh: Arc<Mesh>) -> Self {
        Self { mesh, journal: Mutex::default() }
    }

    /// Called when the link to a copy's gate is lost. If this node kicked the session, the gate may not know.
    pub(super) fn handle_lost_copy(&self, copy: &Session) {
        if let (Some(uid), Some(CloseReason::Kicked { reason })) = (copy.uid(), copy.close_reason()) {
            let kick = Kick { uid: uid.to_string(), session: Some(copy.id()), reason, ..Kick::default() };
            self.journal.lock().add(Instant::now(), kick);
        }
    }

    /// Sends a kick to all gates, and waits for them so that a later login isn't affected. Returns the
    /// names of the nodes that may have left the kick incomplete.
    pub(super) async fn complete_kick(&self, client: &Client, reason: &str) -> Vec<String> {
        let mut kick = Kick { reason: reason.to_owned(), ..Kick::default() };
        match client {
            Client::User(uid) => kick.uid.clone_from(uid),
            Client::Session(id) => kick.session = Some(SessionId::of(*id)),
        }

        apply_kick(&self.mesh, &kick);
        self.deliver(kick).await
    }

    /// Makes the first attempt.
    async fn deliver(&self, kick: Kick) -> Vec<String> {
        let began = Instant::now();
        let nodes = self.mesh.nodes();
        let receivers = self.receivers();
        let number = self.journal.lock().add(began, kick.clone());

        let mut missing = Vec::new();
        let mut confirmed = Vec::new();
        for (node, has_confirmed) in receivers.iter().zip(self.spread(&receivers, kick.clone()).await) {
            if has_confirmed {
                self.journal.lock().handle_confirmed(*node, number);
                confirmed.push(*node);
            } else if let Some(gate) = nodes.get(*node) {
                missing.push(gate.name.clone());
            }
        }

        if confirmed.len() < receivers.len() {
            // The receivers assume that all nodes in the first attempt got the kick. Correct their list.
            self.spread(&confirmed, Kick { age: began.elapsed(), ..kick }).await;
        }
        if missing.is_empty() && self.mesh.may_have_been_absent(began) {
            // This node's list of gates may be outdated.
            missing.push(self.mesh.record.name.clone());
        }
        missing
    }

    async fn repeat(self: Arc<Self>) {
        loop {
            sleep(REPEAT_PAUSE).await;
            self.journal.lock().handle_time(Instant::now());
            join_all(self.receivers().into_iter().map(|node| self.repeat_for(node))).await;
        }
    }

    async fn repeat_for(&self, node: NodeId) {
        // A new node needs many batches, but must not delay the next round for the others.
        let began = Instant::now();
        while began.elapsed() < REPEAT_PAUSE {
            let missed = self.journal.lock().missed(Instant::now(), node);
            let Some((kicks, last)) = missed else { return };
            if !kicks.is_empty() && !self.send(node, kicks).await {
                return;
            }
            self.journal.lock().handle_complete(node, last);
        }
    }

    /// Sends a kick to `nodes`, which relay it to any receiver not in that list.
    async fn spread(&self, nodes: &[NodeId], kick: Kick) -> Vec<bool> {
        let kick =
            Kick { covered: nodes.iter().map(|node| node.0).chain([self.mesh.id().0]).collect(), ..kick };
        join_all(nodes.iter().map(|node| self.send(*node, vec![kick.clone()]))).await
    }

    fn receivers(&self) -> Vec<NodeId> {
        let is_meant =
            |node: &&NodeRecord| node.node_id() != self.mesh.id() && is_gate(node) && !node.is_bridged();
        self.mesh.nodes().iter().filter(is_meant).map(NodeRecord::node_id).collect()
    }

    /// Returns whether the node has confirmed the kicks.
    async fn send(&self, node: NodeId, mut kicks: Vec<Kick>) -> bool {
        let began = Instant::now();
        let deadline = began + ATTEMPT_TIME;
        let Ok(Some(peer)) = timeout_at(deadline, self.mesh.links.connect(node)).await else { return false };

        for kick in kicks.iter_mut() {
            kick.age = kick.age.saturating_add(began.elapsed());
        }
        let body = serde_json::to_vec(&kicks).expect("kicks have only texts and numbers");
        own::ask(&peer, ROUTE, body, deadline).await.is_some()
    }

    fn receive(&self, body: &[u8]) -> Result<Reply> {
        let kicks: Vec<Kick> = serde_json::from_slice(body)
            .map_err(|error| Error::bad_request("malformed list of kicks").with_cause(error))?;

        for kick in kicks {
            apply_kick(&self.mesh, &kick);
            if !kick.covered.is_empty() {
                self.journal.lock().add(Instant::now(), kick);
            }
        }
        Ok(Reply::empty())
    }
}

fn apply_kick(mesh: &Mesh, kick: &Kick) {
    let (Some(app), Some(at)) = (mesh.app.upgrade(), Instant::now().checked_sub(kick.age)) else {
        return;
    };
    let sessions = match kick.session {
        Some(id) if kick.uid.is_empty() => app.open_sessions.get(id).into_iter().collect(),
        _ => app.sessions.of_uid(&kick.uid),
    };
    for session in sessions {
        if kick.session.map_or_else(|| session.was_bound_by(at), |id| id == session.id()) {
            // Most of these sessions are already closed.
            session.kick(kick.reason.clone()).ok();
        }
    }
}

impl Subsystem for Arc<Kicks> {
    fn begin(&self) {
        self.mesh.links.spawn(self.clone().repeat());
    }

    fn respond_at_once(&self, _: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        if call.route == ROUTE && call.is_from_server() { Some(self.receive(&call.body)) } else { None }
    }
}
