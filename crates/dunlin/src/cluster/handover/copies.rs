//! Makes this node's copy of a session follow the session to its new gate, as decided by `KnownGate`.

use std::sync::Arc;

use dunlin_cluster::frame::{Gap, Rehome};
use dunlin_handover::event::{Announcement, CopyEffect, Event};
use dunlin_wire::ClientAbilities;

use super::effects::handle_from;
use super::frames::confirmation;
use crate::cluster::calls::gate_link::GateLink;
use crate::cluster::{ClusterHost, downgrade};
use crate::session::{Home, RemoteGate as _, SessionId};

/// Handles a session's move to `gate`. Send errors are ignored: the gate stops waiting if its link is lost.
pub(super) fn handle_rehome(host: &ClusterHost, gate: &Arc<GateLink>, rehome: &Rehome) {
    let id = SessionId::of(rehome.session);
    let announcement = if rehome.waits { Announcement::Hold } else { Announcement::Release };
    let confirm = |through: &GateLink| through.send(confirmation(id, host.id(), rehome.epoch)).is_ok();
    if host.handovers.session_if(id, |residence| residence.installed_since() > rehome.epoch).is_some() {
        return handle_from(host, Some(gate), id, Event::Overtaken(gate.node(), rehome.epoch, announcement));
    }
    let Some(holder) = host.remote_copy(id).and_then(|session| host.gate(session.gate()?)) else {
        if host.handovers.session_if(id, |_| true).is_some_and(|session| !session.is_remote()) {
            // This gate still serves an older epoch.
            handle_from(host, Some(gate), id, Event::Revoked(gate.node(), rehome.epoch, None));
        } else {
            // This node's copy has closed. A new copy has sent nothing through the previous gate.
            drop(gate.session(id, rehome.client.as_ref()));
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
                if !host.gate(through).is_some_and(|through| confirm(&through)) {
                    gate.send(Gap { sessions: vec![rehome.session], ..Gap::default() }).ok();
                    confirm(gate);
                }
            }
            CopyEffect::ReleasePushes => session.release_after_move(),
        }
    }
}
