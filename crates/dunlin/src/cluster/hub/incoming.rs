//! Handles the frames on a link that a gate opened. They run as jobs of a link thread (`threads/lane.rs`),
//! since most can reach application code. If that code blocks, later frames are handled meanwhile, so never
//! hold a lock around it.

use std::collections::HashSet;
use std::sync::Arc;

use dunlin_cluster_proto::frame::{self, Alive, Altered, Frame, FrameMessage};
use dunlin_links::{IncomingLink, LinkHandler};
use parking_lot::Mutex;

use super::ClusterHub;
use crate::cluster::calls::remote_calls::Runner;
use crate::cluster::mesh::convert;
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::rooms::FOLLOW;
use crate::cluster::subsystem::{Link, Sender};
use crate::cluster::threads::Lane;
use crate::error::Result;
use crate::service::{Reply, Starters};
use crate::session::{CloseReason, RemoteGate as _, Session, SessionId, Source};

/// Passes one link's frames to its lane. Dropping the handler marks the link as closed.
pub(super) struct Handler {
    incoming: Arc<Incoming>,
    /// A single lane preserves the order, even if a bridge delivers frames from several threads.
    lane: Lane,
}

struct Incoming {
    hub: Arc<ClusterHub>,
    runner: Arc<Runner>,
    state: Mutex<State>,
}

struct State {
    /// Taken while a call starts.
    starters: Option<Starters>,
    /// Sessions that predate this link and that the gate hasn't confirmed yet. Any that it never confirms
    /// closed while the link was down.
    unconfirmed: HashSet<SessionId>,
}

impl Handler {
    pub(super) fn new(hub: Arc<ClusterHub>, gate: Arc<GateLink>, link: Arc<IncomingLink>) -> Self {
        *gate.link.lock() = link;
        let known = gate.known_sessions();
        let state =
            Mutex::new(State { starters: None, unconfirmed: known.iter().map(Session::id).collect() });
        hub.endings.send_overdue_gaps(&gate);
        hub.set_linked(&gate, true);
        let router = hub.rooms.distribute(hub.mesh.router.for_shard());
        let runner =
            Arc::new(Runner { gate, router, keys: hub.keys.clone(), handovers: hub.handovers.clone() });
        Self { incoming: Arc::new(Incoming { hub, runner, state }), lane: Lane::current() }
    }
}

impl LinkHandler for Handler {
    fn handle_frame(&mut self, frame: Frame) {
        let incoming = self.incoming.clone();
        self.lane.run(Box::new(move || incoming.handle_frame(frame)));
    }

    fn handle_reconnect(&mut self) {
        self.lane = Lane::current();
    }
}

impl Drop for Handler {
    fn drop(&mut self) {
        let incoming = self.incoming.clone();
        self.lane.run(Box::new(move || incoming.hub.set_linked(&incoming.runner.gate, false)));
    }
}

impl Incoming {
    fn handle_frame(&self, frame: Frame) {
        let gate = &self.runner.gate;
        match frame.message {
            Some(FrameMessage::Call(call)) => self.handle_call(call),
            Some(FrameMessage::Ended(ended)) => {
                let Some(session) = gate.known_session(SessionId::of(ended.session)) else { return };
                if convert::has_client_left(&ended) {
                    session.set_client_left();
                }
                if convert::is_ended_by_logout(&ended) {
                    session.set_ended_by_logout();
                }

                let reason = convert::reason(ended);
                self.hub.endings.end_session(gate, session.id(), &reason, true);
                if reason == CloseReason::GateLost {
                    self.hub.endings.report_to_other_gates(&session);
                }
            }
            Some(FrameMessage::Altered(change)) => self.handle_change(&change),
            Some(FrameMessage::Alive(alive)) => self.handle_alive(&alive),
            Some(message) => self.hub.handle_feature_frame(Sender::Gate(gate), message),
            None => {}
        }
    }

    fn handle_change(&self, change: &Altered) {
        let gate = &self.runner.gate;
        let id = SessionId::of(change.session);
        // A new gate's hooks can change the session before it confirms that it has it.
        let session = gate.known_session(id).or_else(|| self.hub.handovers.frozen_session(id));
        let Some(session) = session else { return };
        if let Some(client) = &change.client {
            session.merge(client, Source::Gate(gate.node()));
        }
        if change.holding.is_some() && gate.is_home_of(&session) {
            session.confirm_holding();
        }
    }

    fn handle_call(&self, call: frame::Call) {
        let gate = &self.runner.gate;
        let app = self.runner.gate.app();
        app.stats.forwarded_in.add(1);
        app.stats.forwarded_in_of_clients.add(u64::from(!call.is_from_server()));

        let starters = {
            let mut state = self.state.lock();
            state.unconfirmed.remove(&SessionId::of(call.session));
            state.starters.take()
        };
        let mut starters = starters.unwrap_or_else(|| self.runner.router.starters());

        if call.route.starts_with('$')
            && let Some(result) = self.hub.respond_at_once(gate, &call)
        {
            gate.respond(call.id, result);
        } else {
            let router = &self.runner.router;
            let built_in =
                |route: &str| self.hub.subsystems().find_map(|feature| feature.built_in_route(router, route));
            self.runner.handle_call(call, &built_in, &mut starters);
        }

        self.state.lock().starters = Some(starters);
    }

    fn handle_alive(&self, alive: &Alive) {
        let mut state = self.state.lock();
        for session in &alive.sessions {
            state.unconfirmed.remove(&SessionId::of(*session));
        }
        let ended = if alive.is_last { std::mem::take(&mut state.unconfirmed) } else { HashSet::new() };
        drop(state);
        for session in ended {
            self.hub.endings.end_session(&self.runner.gate, session, &CloseReason::ByClient, true);
        }
    }
}

impl ClusterHub {
    fn set_linked(&self, gate: &GateLink, is_up: bool) {
        gate.set_linked(is_up);
        for subsystem in self.subsystems() {
            subsystem.handle_link(Link::From(gate.node()), is_up);
        }
    }

    fn respond_at_once(&self, gate: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        if call.route == FOLLOW {
            return Some(
                self.rooms.follow(call, |id| self.handovers.copy_for(gate, id, call.client.as_ref())),
            );
        }
        self.subsystems().find_map(|subsystem| subsystem.respond_at_once(gate, call))
    }

    /// Closes the copies of a gate's sessions, because its link is lost or this node is shutting down.
    pub(in crate::cluster) fn end_copies(&self, gate: &GateLink) {
        if self.mesh.is_parting() {
            // Sessions that have moved away are still alive, so don't run their close hooks here.
            let has_hooks = |id| self.handovers.departed_session(id).is_none();
            return self.endings.end_all(gate, &CloseReason::BackendStopped, has_hooks);
        }
        let sessions = gate.known_sessions();
        self.endings.keep_overdue_gaps(gate, &sessions);
        self.endings.end_all(gate, &CloseReason::GateLost, |_| true);
        self.endings.report_ended_copies(&sessions);
    }
}
