//! Finds this node's copy of a session, and makes it follow the session's moves as `KnownGate` decides.

use std::sync::Arc;

use dunlin_cluster::frame::{Client, Rehome};
use dunlin_handover::event::{Announcement, CopyEffect, Event};
use dunlin_wire::ClientAbilities;

use super::Handovers;
use super::downgrade::apply_call;
use super::frames::confirmation;
use crate::cluster::downgrade;
use crate::cluster::mesh::gate_link::{GateLink, copy_lost};
use crate::error::Result;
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
        let is_lost = |known: &mut Session| {
            known.is_closed()
                && known.close_reason() == Some(CloseReason::GateLost)
                && !gate.is_home_of(known)
        };
        if known.take_if(is_lost).is_some() {
            gate.remove_session(id);
        }
        let session = known.or_else(|| self.first_copy(gate, id, client));
        let session = session.ok_or_else(copy_lost)?;
        let Some(client) = client else { return Ok(session) };
        let is_usable = if gate.merge_state(&session, client) {
            // A call that has raced with a move must not run as the user of a later login.
            gate.is_home_of(&session) || client.uid.is_none() || session.logouts() == client.logouts
        } else {
            apply_call(&self.endings, gate, &session, client)
        };
        if !is_usable {
            gate.remove_session(id);
            return Err(copy_lost());
        }
        Ok(session)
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
        let session = own.or_else(|| self.mesh.remote_copy(id)).or_else(|| gate.new_copy(id, client))?;
        gate.add_session(session.clone());
        Some(session)
    }

    /// Handles a session's move to `gate`. Send errors are ignored: the gate stops waiting if its link is
    /// lost.
    pub(super) fn handle_rehome(&self, gate: &Arc<GateLink>, rehome: &Rehome) {
        let id = SessionId::of(rehome.session);
        let announcement = if rehome.waits { Announcement::Hold } else { Announcement::Release };
        let confirm =
            |through: &GateLink| through.send(confirmation(id, self.mesh.id(), rehome.epoch)).is_ok();
        if self.session_if(id, |residence| residence.installed_since() > rehome.epoch).is_some() {
            let event = Event::Overtaken(gate.node(), rehome.epoch, announcement);
            return self.handle_from(Some(gate), id, event);
        }
        let Some(holder) = self.mesh.remote_copy(id).and_then(|session| self.mesh.gate(session.gate()?))
        else {
            if self.session_if(id, |_| true).is_some_and(|session| !session.is_remote()) {
                // This gate still serves an older epoch.
                self.handle_from(Some(gate), id, Event::Revoked(gate.node(), rehome.epoch, None));
            } else {
                // This node's copy has closed. A new copy has sent nothing through the previous gate.
                drop(self.copy_for(gate, id, rehome.client.as_ref()));
                gate.follow_move(id, gate.node(), rehome.epoch, announcement);
            }
            gate.send_state_lost([id]);
            if announcement == Announcement::Hold {
                confirm(gate);
            }
            return;
        };
        let followed = holder.follow_move(id, gate.node(), rehome.epoch, announcement);
        let Some((session, known, effects)) = followed else { return };
        if let Some(client) = rehome.client.as_ref().filter(|_| !effects.contains(&CopyEffect::ChangeGate)) {
            gate.merge_state(&session, client);
        }
        for effect in effects {
            match effect {
                CopyEffect::HoldPushes => session.buffer_for_move(),
                CopyEffect::ChangeGate => {
                    session.move_home(Home::Gate(gate.clone()), ClientAbilities::default());
                    gate.add_moved_session(session.clone(), known);
                    if let Some(client) =
                        rehome.client.as_ref().filter(|client| !gate.merge_state(&session, client))
                    {
                        downgrade::apply_client(&session, client, false);
                    }
                }
                CopyEffect::Confirm(through) => {
                    if !self.mesh.gate(through).is_some_and(|through| confirm(&through)) {
                        gate.send_gap([id], false);
                        confirm(gate);
                    }
                }
                CopyEffect::ReleasePushes => session.release_after_move(),
            }
        }
    }
}
