//! Finds this node's copy of a session, and makes it follow the session's moves as `KnownGate` decides.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Call, Client, Rehome};
use dunlin_cluster_proto::handover::KnownGate;
use dunlin_cluster_proto::handover::event::{Announcement, CopyEffect, Event};
use dunlin_ids::NodeId;
use dunlin_wire::ClientAbilities;

use super::Handovers;
use super::frames::confirmation;
use crate::cluster::mesh::gate_link::{GateLink, copy_lost};
use crate::error::Result;
use crate::service::service_name;
use crate::session::{CloseReason, Home, RemoteGate as _, Session, SessionId};

impl Handovers {
    /// Returns this node's copy of a session, creating it if needed. `client` is the full state, if the gate
    /// sent it. Fails if the gate relies on a copy that has closed, or if the session has left the gate.
    pub(in crate::cluster) fn copy_for(
        &self,
        gate: &Arc<GateLink>,
        id: SessionId,
        client: Option<&Client>,
    ) -> Result<Session> {
        let mut known = gate.known_session(id);
        // A call that raced with a move shares the previous gate's copy. That copy closes if the move never
        // reaches this node, and the session then needs a new one.
        let is_lost = |known: &Session| {
            known.is_closed()
                && known.close_reason() == Some(CloseReason::GateLost)
                && !gate.is_home_of(known)
        };

        if known.as_ref().is_some_and(is_lost) {
            known = None;
            gate.remove_session(id);
        }

        let session = match known {
            Some(session) => session,
            None => self.first_copy(gate, id, client).ok_or_else(copy_lost)?,
        };

        let Some(client) = client else { return Ok(session) };
        gate.merge_state(&session, client);

        // A call that has raced with a move must not run as the user of a later login.
        let is_usable =
            gate.is_home_of(&session) || client.uid.is_none() || session.logouts() == client.logouts;
        if !is_usable {
            gate.remove_session(id);
            return Err(copy_lost());
        }
        Ok(session)
    }

    /// Records the arrival of a service's first call, if the session has overtaken it on its way here.
    pub(in crate::cluster) fn note_first_call(&self, gate: &GateLink, session: &Session, call: &Call) {
        // A gate sends the full state only if it expects no copy: there was none, or it reports the loss.
        let is_first = call.client.is_some();
        if !is_first || session.bound(service_name(&call.route)) != Some(self.mesh.id()) {
            return;
        }

        let mut sessions = self.sessions.lock();
        if let Some(entry) = sessions.get_mut(&session.id())
            && let Some(calls) = &mut entry.overtaken
            && calls.from == gate.node()
        {
            calls.awaits_first_call = false;
        }
    }

    /// Finds or creates the copy for a session's first call from this gate.
    fn first_copy(&self, gate: &Arc<GateLink>, id: SessionId, client: Option<&Client>) -> Option<Session> {
        let _creating = self.creating.lock();
        if self.has_left(id, client) {
            return None;
        }

        // If this node knows the session, but not through this gate, the call has raced with a move.
        let own = self.session_if(id, |_| true).filter(|session| !session.is_closed());
        if own.is_some() {
            self.handle_from(Some(gate), id, Event::Called(gate.node()));
        }

        let session = match own.or_else(|| self.mesh.remote_copy(id)) {
            Some(session) => session,
            None => gate.new_copy(id, client)?,
        };

        gate.add_session(session.clone());
        Some(session)
    }

    /// Handles a session's move to `gate`. Send errors are ignored: the gate stops waiting if its link is
    /// lost.
    pub(super) fn handle_rehome(&self, gate: &Arc<GateLink>, rehome: &Rehome) {
        let id = SessionId::of(rehome.session);
        let announcement = if rehome.waits { Announcement::Hold } else { Announcement::Release };

        let has_moved_here_since =
            self.session_if(id, |residence| residence.installed_since() > rehome.epoch).is_some();
        if has_moved_here_since {
            let event = Event::Overtaken(gate.node(), rehome.epoch, announcement);
            return self.handle_from(Some(gate), id, event);
        }

        let previous = self.mesh.remote_copy(id).and_then(|session| self.mesh.gate(session.gate()?));
        match previous {
            Some(previous) => self.rehome_copy(&previous, gate, rehome, announcement),
            None => self.rehome_without_copy(gate, rehome, announcement),
        }

        if let Some(session) = gate.known_session(id)
            && gate.is_home_of(&session)
        {
            session.report_holding();
        }
    }

    fn rehome_copy(
        &self,
        previous: &GateLink,
        gate: &Arc<GateLink>,
        rehome: &Rehome,
        announcement: Announcement,
    ) {
        let id = SessionId::of(rehome.session);
        let followed = previous.follow_move(id, gate.node(), rehome.epoch, announcement);
        let Some((session, known, effects)) = followed else { return };

        // A copy that changes its gate merges the state afterward.
        if let Some(client) = &rehome.client
            && !effects.contains(&CopyEffect::ChangeGate)
        {
            gate.merge_state(&session, client);
        }

        for effect in effects {
            match effect {
                CopyEffect::HoldPushes => session.buffer_for_move(),
                CopyEffect::ChangeGate => change_gate(&session, gate, known, rehome.client.as_ref()),
                CopyEffect::Confirm(through) => self.confirm_behind_pushes(through, gate, rehome),
                CopyEffect::ReleasePushes => session.release_after_move(),
            }
        }
    }

    fn rehome_without_copy(&self, gate: &Arc<GateLink>, rehome: &Rehome, announcement: Announcement) {
        let id = SessionId::of(rehome.session);
        if self.moved_session(id).is_some_and(|session| !session.is_remote()) {
            // This gate still serves an older epoch.
            self.handle_from(Some(gate), id, Event::Revoked(gate.node(), rehome.epoch, None));
        } else {
            // This node's copy has closed. A new copy has sent nothing through the previous gate.
            drop(self.copy_for(gate, id, rehome.client.as_ref()));
            gate.follow_move(id, gate.node(), rehome.epoch, announcement);
        }

        gate.send_state_lost([id]);
        if announcement == Announcement::Hold {
            gate.send(confirmation(id, self.mesh.id(), rehome.epoch)).ok();
        }
    }

    /// Confirms a move through the gate that relays this node's earlier pushes. If that gate is unreachable,
    /// they may be lost, so the new gate receives a gap notice and a direct confirmation.
    fn confirm_behind_pushes(&self, through: NodeId, gate: &GateLink, rehome: &Rehome) {
        let id = SessionId::of(rehome.session);
        let frame = || confirmation(id, self.mesh.id(), rehome.epoch);
        if let Some(through) = self.mesh.gate(through)
            && through.send(frame()).is_ok()
        {
            return;
        }

        gate.send_gap([id], false);
        gate.send(frame()).ok();
    }
}

fn change_gate(session: &Session, gate: &Arc<GateLink>, known: KnownGate, client: Option<&Client>) {
    session.move_home(Home::Gate(gate.clone()), ClientAbilities::default());
    gate.add_moved_session(session.clone(), known);

    if let Some(client) = client {
        gate.merge_state(session, client);
    }
}
