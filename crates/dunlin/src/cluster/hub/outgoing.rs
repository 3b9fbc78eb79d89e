//! Handles the frames on the links that this node has opened, and the loss of such a link.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use dunlin_cluster_proto::frame::{Altered, Close, Frame, FrameMessage, Gap, Holding, Push};
use dunlin_cluster_proto::handover::event::Event;
use dunlin_ids::NodeId;
use dunlin_links::{Loss, Peer};
use dunlin_wire::sync::PATCH_ROUTE;

use super::ClusterHub;
use crate::cluster::calls::bridged_calls;
use crate::cluster::mesh::binds::withdraw_login;
use crate::cluster::mesh::convert;
use crate::cluster::rooms::lose_rooms;
use crate::cluster::subsystem::Sender;
use crate::group::deliver;
use crate::session::{CloseReason, Outgoing, Session, SessionId, Source};

impl ClusterHub {
    /// Handles a frame, other than a response, from a link that this node opened.
    pub(in crate::cluster) fn handle_frame_of(&self, peer: &Arc<Peer>, frame: Frame) {
        match frame.message {
            Some(FrameMessage::Push(push)) => self.handle_push(peer.node_id(), &push),
            Some(FrameMessage::Gap(gap)) => self.handle_gap(peer, &gap),
            Some(FrameMessage::Close(close)) => {
                let Close { session, is_kick, reason } = close;
                if let Some(session) = self.logins.session(SessionId::of(session)) {
                    let reason = if is_kick {
                        CloseReason::Kicked { reason }
                    } else {
                        convert::reason_of_text(&reason)
                    };
                    // The session may already be closed.
                    session.end(reason).ok();
                }
            }
            Some(FrameMessage::Altered(change)) => self.handle_change(peer, &change),
            Some(FrameMessage::Call(call)) if peer.record().is_bridged() => {
                bridged_calls::queue(&self.mesh, self.session_calls.clone(), call);
            }
            Some(message) => self.handle_feature_frame(Sender::Peer(peer), message),
            None => {}
        }
    }

    fn handle_change(&self, peer: &Peer, change: &Altered) {
        let Some(session) = self.mesh.copied.get(SessionId::of(change.session)) else { return };
        if let Some(client) = &change.client {
            session.merge(client, Source::Copy(peer.node_id()));
        }
        if change.withdraws_login {
            withdraw_login(&session, peer.node_id());
        }

        if let Some(holding) = change.holding {
            session.set_holding_on(peer.node_id(), Holding::try_from(holding).unwrap_or(Holding::State));
            // Without this confirmation, the node reports a loss itself on its next link.
            peer.send(Altered { session: change.session, holding: Some(holding), ..Altered::default() }).ok();
        }
    }

    fn handle_push(&self, from: NodeId, push: &Push) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        let ids: Vec<SessionId> = push.sessions.iter().copied().map(SessionId::of).collect();
        let mut sessions = self.mesh.copied.get_all(&ids);
        if sessions.len() < ids.len() {
            // A push to a user may target a session that no other node has a copy of.
            let known: HashSet<SessionId> = sessions.iter().map(Session::id).collect();
            let others = ids.iter().filter(|id| !known.contains(id));
            sessions.extend(others.filter_map(|id| self.logins.session(*id)));
        }

        sessions.retain(|session| !session.is_remote() || !self.handovers.drops_pushes(session.id(), from));
        self.exclude_next_users(from, push, &mut sessions);
        self.rooms.leaves.exclude_leavers(push, &mut sessions);
        if push.route == dunlin_wire::gather::INVITED_ROUTE {
            sessions.retain(Session::can_gather);
        }

        // These sessions have closed in the meantime, or were filtered out above.
        let missing = ids.len() - sessions.len();
        let mut outgoing = Outgoing::relayed(&app, convert::content(push));
        let rejected = match deliver(&app, &sessions, &mut outgoing, |_| true) {
            Ok(delivery) => delivery.refused,
            Err(error) => {
                tracing::warn!(%error, route = %push.route, "dropped a push from another node");
                sessions.len()
            }
        };
        tracing::trace!(route = %push.route, missing, refused = rejected, "sent a push of another node");
    }

    /// Removes the receivers whose user has logged out, which the push's sender didn't know yet.
    fn exclude_next_users(&self, from: NodeId, push: &Push, receivers: &mut Vec<Session>) {
        if receivers.iter().all(|session| session.generation() == 0) {
            return;
        }

        let content = convert::content(push);
        let generations: HashMap<_, _> = push.sessions.iter().zip(&push.generations).collect();
        let is_stale = |session: &mut Session| {
            let generation = generations.get(&session.id().get());
            generation.is_some_and(|generation| session.is_for_previous_user(&content, **generation))
        };
        for session in receivers.extract_if(.., is_stale) {
            // A patch doesn't name its room, so it may belong to one that has outlasted the logout.
            if push.route == PATCH_ROUTE && session.has_membership(|room| room.host() == Some(from)) {
                self.gaps.report_missed(&session, Some(from));
            }
        }
    }

    fn handle_gap(&self, peer: &Peer, gap: &Gap) {
        let node = if gap.from == 0 { peer.node_id() } else { NodeId(gap.from) };
        let sessions: Vec<Session> =
            gap.sessions.iter().filter_map(|id| self.logins.session(SessionId::of(*id))).collect();
        if gap.is_state_lost {
            return self.gaps.report_state_lost(&sessions, node, self.mesh.nodes().get(node));
        }
        for session in &sessions {
            self.gaps.report_missed(session, Some(node));
            if node != peer.node_id() {
                // The move's confirmation may be among the lost frames, and the client is now notified.
                self.handovers.handle(session.id(), Event::GapReported(node));
            }
        }
    }

    /// Handles a link to `peer` that has closed and can't be resumed.
    pub(super) fn handle_loss(&self, peer: &Peer, loss: Loss) {
        let node = peer.node_id();
        let record = peer.record();
        let others = self.handovers.handle_loss(peer, loss);

        let mut sessions = self.mesh.copied.on_node(node);
        // Sessions that have moved are notified by their new gates, which have their own links to the node.
        sessions.retain(|session| self.rooms.gate_after_move(session).is_none());
        for session in &others {
            // The node has been reporting to the session's previous gate.
            session.set_holding_on(node, Holding::State);
        }
        sessions.extend(others);
        if record.services.is_empty() {
            // The node was only a previous gate of these sessions, and stored nothing for them.
            sessions.clear();
        }

        match loss {
            // The node has already listed the sessions that lose anything besides rooms.
            Loss::Stopped => {
                for session in &sessions {
                    lose_rooms(session, |membership| membership.host() == Some(node));
                }
                self.gaps.run_lost_hooks(&sessions, node, Some(&record));
            }
            _ => sessions = self.gaps.report_node_lost(sessions, &record),
        }

        self.mesh.copied.forget_node(node);
        self.handovers.handle_all(&Event::LossReported(node));

        let members = self.reach.handle_loss(peer, loss, &sessions);
        if loss != Loss::Stopped {
            sessions.extend(members);
            let notified = sessions.len() + self.logins.report_to_users(&record, &sessions);
            if notified > 0 {
                tracing::warn!(
                    node = %record.name,
                    sessions = notified,
                    "notified sessions that pushes from a node may be missing"
                );
            }
        }
    }
}
