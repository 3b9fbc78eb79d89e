//! Reliable kicks: every gate receives a user's kick, even one that is paused or partitioned at the time.
//!
//! A directory lookup or a single call to all gates would miss such a gate, and any session that is between
//! two gates. So a kick also closes session copies, which relay it to their gate, and is retried until every
//! gate in the registry confirms it. Its sender may stop first, so any node that received it retries it too.
//! `kicks/journal.rs` decides what to retry.

mod journal;

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::frame;
use dunlin_ids::NodeId;
use dunlin_lock::Mutex;
use dunlin_registry::nodes::{NodeRecord, features};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use self::journal::{ATTEMPT_TIME, Journal, Kick};
use super::mesh::gate_link::GateLink;
use super::mesh::own;
use super::mesh::{Mesh, is_gate};
use super::subsystem::Subsystem;
use crate::error::{Error, Result};
use crate::service::Reply;
use crate::session::{CloseReason, Session};

/// Route that takes a JSON list of kicks.
const KICK: &str = "$users.kick";
/// Time between retries.
const REPEAT_PAUSE: Duration = Duration::from_millis(500);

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

    /// Sends a user's kick to all gates, and waits for them so that a later login isn't affected. Returns the
    /// names of the nodes that may have left the kick incomplete.
    pub(super) async fn complete_kick(&self, uid: &str, reason: &str) -> Vec<String> {
        let kick = Kick { uid: uid.to_owned(), reason: reason.to_owned(), ..Kick::default() };
        apply_kick(&self.mesh, &kick);
        let began = Instant::now();
        let nodes = self.mesh.nodes();
        let gates = gates_for_kicks(&self.mesh);
        let number = self.journal.lock().add(began, kick.clone());
        let confirmed = spread_kick(&self.mesh, &gates, kick.clone()).await;
        confirmed.iter().for_each(|gate| self.journal.lock().handle_confirmed(*gate, number));
        let missing = gates.iter().filter(|gate| !confirmed.contains(gate));
        let mut missing: Vec<_> = missing.filter_map(|gate| Some(nodes.get(*gate)?.name.clone())).collect();
        if confirmed.len() < gates.len() {
            // The receivers assume that all gates in the first attempt got the kick. Correct their list.
            spread_kick(&self.mesh, &confirmed, Kick { age: began.elapsed(), ..kick }).await;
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
            join_all(gates_for_kicks(&self.mesh).into_iter().map(|gate| self.repeat_kicks(gate))).await;
        }
    }

    async fn repeat_kicks(&self, gate: NodeId) {
        let missed = self.journal.lock().missed(Instant::now(), gate);
        if let Some((kicks, last)) = missed
            && (kicks.is_empty() || send_kicks(&self.mesh, gate, kicks).await)
        {
            self.journal.lock().handle_complete(gate, last);
        }
    }
}

/// Sends a kick to `gates`, which relay it to any gate not in that list. Returns the gates that confirmed.
async fn spread_kick(mesh: &Mesh, gates: &[NodeId], kick: Kick) -> Vec<NodeId> {
    let kick = Kick { covered: gates.iter().map(|gate| gate.0).chain([mesh.id().0]).collect(), ..kick };
    let results = join_all(gates.iter().map(|gate| send_kicks(mesh, *gate, vec![kick.clone()]))).await;
    gates.iter().zip(results).filter_map(|(gate, has_confirmed)| has_confirmed.then_some(*gate)).collect()
}

fn gates_for_kicks(mesh: &Mesh) -> Vec<NodeId> {
    let is_meant =
        |node: &&NodeRecord| node.node_id() != mesh.id() && node.can(features::KICKS) && is_gate(node);
    mesh.nodes().iter().filter(is_meant).map(NodeRecord::node_id).collect()
}

/// Returns whether the gate has confirmed them.
async fn send_kicks(mesh: &Mesh, gate: NodeId, mut kicks: Vec<Kick>) -> bool {
    let began = Instant::now();
    let deadline = began + ATTEMPT_TIME;
    let Ok(Some(peer)) = timeout_at(deadline, mesh.links.connect(gate)).await else { return false };
    kicks.iter_mut().for_each(|kick| kick.age = kick.age.saturating_add(began.elapsed()));
    let body = serde_json::to_vec(&kicks).expect("kicks have only texts and numbers");
    own::ask(&peer, KICK, body, deadline).await.is_some()
}

fn apply_kick(mesh: &Mesh, kick: &Kick) {
    let (Some(app), Some(at)) = (mesh.app.upgrade(), Instant::now().checked_sub(kick.age)) else {
        return;
    };
    for session in app.sessions.of_uid(&kick.uid) {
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

    fn answer_at_once(&self, _: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        (call.route == KICK && call.is_from_server()).then(|| {
            let kicks: Vec<Kick> = serde_json::from_slice(&call.body)
                .map_err(|error| Error::bad_request("malformed list of kicks").with_cause(error))?;
            for kick in kicks {
                apply_kick(&self.mesh, &kick);
                if !kick.covered.is_empty() {
                    self.journal.lock().add(Instant::now(), kick);
                }
            }
            Ok(Reply::empty())
        })
    }
}
