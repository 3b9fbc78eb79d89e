//! Disconnects a Go gate's clients that can no longer reach their rooms or groups, so that they reconnect.
//!
//! The gate would keep sending their calls to a node that has died, or that has forgotten their seats.

use std::sync::Arc;

use dunlin_ids::NodeId;
use dunlin_links::limits::{REDIAL_PAUSE_MIN, STOP_TIMEOUT};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Gate, Gates};
use crate::connection::{CallError, Connection};
use crate::convert::UnaryCall;
use crate::id::GoSessionId;
use crate::limits::{DISCONNECT_TIMEOUT, RUNNING_CALLS_MAX};
use crate::siblings::LossHandler;

impl Gates {
    /// Ends sessions here at once, and on their gate as soon as it is reachable.
    pub(crate) fn disconnect(self: &Arc<Self>, gate: &Gate, sessions: Vec<GoSessionId>) {
        for session in &sessions {
            gate.handle_closed(*session);
        }

        let gates = self.clone();
        let addr = gate.addr.clone();
        self.node.tasks.spawn(async move { gates.close_sessions(&addr, &sessions).await });
    }

    /// Sends the last frames of this stopping node. Each gate's task then disconnects the clients that depend
    /// on the node. If that takes too long, the siblings finish it.
    pub(crate) async fn leave(&self) {
        let gates = self.all();
        if gates.is_empty() {
            return;
        }

        // The last frames disconnect those visitors that have state here.
        self.forget_visits(self.node.record.node_id());

        let finish = |gate: Arc<Gate>| async move {
            gate.sender.close();
            gate.stop.cancelled().await;
        };
        let leaving = async {
            join_all(gates.into_iter().map(finish)).await;
            self.siblings.report_leave().await;
        };
        timeout(STOP_TIMEOUT, leaving).await.ok();
    }

    pub(crate) fn forget_visits(&self, node: NodeId) {
        for gate in self.all() {
            gate.anchors.lock().forget_visits(node);
        }
    }

    /// Asks a gate to close sessions. This has its own connection, because it may outlast the [`Gate`].
    pub(super) async fn close_sessions(&self, addr: &str, sessions: &[GoSessionId]) {
        if sessions.is_empty() {
            return;
        }

        let closing = async {
            // Give up on a gate that has died, since its next process may use the same session IDs.
            while let Some(connection) = Connection::open_unless_refused(&self.node, addr).await {
                if close_all(&connection, sessions).await {
                    let hint = "behind a dunlin gate, clients follow rooms that move";
                    tracing::warn!(
                        gate = addr,
                        sessions = sessions.len(),
                        hint,
                        "disconnected a nano gate's clients that can no longer reach their rooms or groups"
                    );
                    return self.siblings.report_ended(addr, sessions);
                }
                sleep(REDIAL_PAUSE_MIN).await;
            }
        };
        self.node.stop.run_until_cancelled(timeout(DISCONNECT_TIMEOUT, closing)).await;
    }

    fn all(&self) -> Vec<Arc<Gate>> {
        self.by_addr.lock().values().cloned().collect()
    }
}

impl LossHandler for Gates {
    fn handle_lost(self: Arc<Self>, sibling: NodeId) {
        for gate in self.all() {
            let sessions = gate.anchors.lock().dependents(sibling);
            self.disconnect(&gate, sessions);
        }
    }
}

/// Returns whether the gate has received all requests.
async fn close_all(connection: &Connection, sessions: &[GoSessionId]) -> bool {
    for batch in sessions.chunks(RUNNING_CALLS_MAX) {
        let calls = batch.iter().map(|session| connection.call(UnaryCall::close_session(*session)));
        let results = join_all(calls).await;
        if results.iter().any(|result| matches!(result, Err(CallError::Closed | CallError::TimedOut))) {
            return false;
        }
    }
    true
}
