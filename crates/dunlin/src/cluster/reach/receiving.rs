//! Delivers other nodes' pushes, runs their requests, and tells clients what a link has lost.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Broadcast, CaughtUp, ReachAnswer, ReachRequest, Subscribed};
use dunlin_ids::NodeId;
use dunlin_links::{Loss, Peer};
use dunlin_registry::nodes::NodeState;
use dunlin_wire::ClientAbilities;
use tokio::time::Instant;

use super::arbitration::{ARBITRATE, EVICT, HOLDS, KEEP};
use super::flushes::{FLUSH, FLUSH_TO_GATES};
use super::frames::{push_of, response_of};
use super::holders::COPIES;
use super::joins::TAKEOVER;
use super::keys::{self, Key};
use super::{ClusterReach, report_gaps};
use crate::context::AppContext;
use crate::reach::{Request, Served, serve, serve_as};
use crate::room::{GiveUpSeats, RoomsOfUser};
use crate::session::{Session, SessionId};

impl ClusterReach {
    pub(super) fn handle_broadcast(&self, peer: &Peer, frame: Broadcast) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        let Broadcast { number, request, .. } = frame;
        let push = push_of(frame);

        let mut state = self.state.lock();
        let (sessions, arriving) = state.transits.recipients(&app, &push);
        let mut skipped = state.sources.source(Instant::now(), peer.node_id()).handle_push(number, &push);
        skipped.sessions.extend(arriving);
        state.takeovers.hold(&app, (peer.node_id(), number), &push, &mut skipped);
        drop(state);

        let mut delivery = push.send_counted(&app, &sessions, &skipped.sessions);
        if request != 0 {
            delivery.queued += skipped.deferred;
            respond(peer, request, response_of(delivery));
        }
    }

    pub(super) fn handle_caught_up(&self, node: NodeId, frame: CaughtUp) {
        let session = self.state.lock().sources.source(Instant::now(), node).handle_caught_up(&frame);
        let Some(session) = session else { return };
        let app = session.app();
        let recipients = std::slice::from_ref(&session);
        if frame.has_gap {
            report_gaps(recipients);
        }

        // The session may have left a group or logged out since it asked.
        let is_in = |name: &str| app.groups.find(name).is_some_and(|group| group.contains(&session));
        for push in frame.pushes.into_iter().map(push_of) {
            if push.is_for(session.id(), session.uid().as_deref(), is_in) {
                push.send_counted(app, recipients, &HashSet::new());
            }
        }
    }

    pub(super) fn handle_request(&self, peer: &Arc<Peer>, request: &ReachRequest) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        let id = request.id;
        let since = app.groups.pending().last_number();
        let served = match request.kind.as_str() {
            FLUSH => return respond(peer, id, Bytes::new()),
            FLUSH_TO_GATES => return self.handle_flush_to_gates(&app, peer, id),
            TAKEOVER => return self.handle_takeover(&app, peer, request),
            COPIES => return self.handle_copies(&app, peer, request),
            ARBITRATE => return self.handle_arbitrate(&app, peer, request),
            HOLDS | KEEP | EVICT => return self.handle_arbiters_request(peer, request),
            GiveUpSeats::KIND => serve_as::<GiveUpSeats>(&app, &request.body),
            RoomsOfUser::KIND => serve_as::<RoomsOfUser>(&app, &request.body),
            kind => serve(&app, kind, &request.body),
        };

        match served {
            Ok(Served { response, changed }) if changed.is_empty() => respond(peer, id, response),
            Ok(Served { response, changed }) => {
                let Some(runtime) = app.runtime() else { return };
                let changing = app.groups.pending().confirm_since(&changed, since);
                let peer = peer.clone();
                runtime.spawn(async move {
                    // Without a response, the sender knows that the change is unconfirmed.
                    if changing.await.is_ok() {
                        respond(&peer, id, response);
                    }
                });
            }
            // Without a response, the sender reports this node as missing.
            Err(error) => tracing::debug!(%error, "rejected another node's request for its clients"),
        }
    }

    pub(super) fn handle_subscribed(&self, node: NodeId, frame: &Subscribed) {
        let Some(app) = self.mesh.app.upgrade() else { return };

        let mut state = self.state.lock();
        let unsent = state.sources.handle_subscribed(Instant::now(), node, frame);
        let has_missed = frame.misses_all || !frame.missed.is_empty();
        if !has_missed && unsent.is_empty() {
            return;
        }

        let names = if frame.misses_all {
            state.sources.names()
        } else {
            frame.missed.iter().chain(unsent).filter_map(|key| state.sources.name_of(*key)).cloned().collect()
        };
        let mut sessions = members_of(&app, &names);
        drop(state);

        if has_missed {
            sessions
                .extend(direct_recipients(&app, frame).into_iter().map(|session| (session.id(), session)));
        }

        // A session that is moving here asks the sender itself.
        let state = self.state.lock();
        let is_catching_up = |id| state.sources.get(node).is_some_and(|source| source.is_catching_up(id));
        let lacking: Vec<Session> =
            sessions.into_values().filter(|session| !is_catching_up(session.id())).collect();
        drop(state);

        report_gaps(&lacking);
    }

    /// Handles a link that can't be resumed. Nothing tells whom its last frames were for, so all members
    /// receive a gap notice, and all clients if the node makes direct pushes. Skips the `notified` sessions,
    /// and returns the others.
    pub(in crate::cluster) fn handle_loss(
        &self,
        peer: &Peer,
        loss: Loss,
        notified: &[Session],
    ) -> Vec<Session> {
        let node = peer.node_id();
        let record = peer.record();
        if record.is_bridged() {
            return Vec::new();
        }
        let Some(app) = self.mesh.app.upgrade() else { return Vec::new() };

        let now = Instant::now();
        let mut state = self.state.lock();
        let source = state.sources.source(now, node);
        let Some(moved) = source.handle_loss(now, loss) else { return Vec::new() };

        // A node without services rarely sends anything, and a stopping one may close a link that is too new.
        let may_have_sent = source.has_pushed() || !record.services.is_empty();
        let was_leaving = !source.has_responded() && record.state() != NodeState::Up;
        let is_lossless = loss == Loss::Stopped || was_leaving || !may_have_sent;
        let may_lack_direct_pushes = !is_lossless && source.has_pushed_directly();
        let names = if is_lossless { Vec::new() } else { state.sources.names() };
        let mut sessions = members_of(&app, &names);
        drop(state);

        if may_lack_direct_pushes {
            let clients = app.open_sessions.all().into_iter().filter(reads_direct_pushes);
            sessions.extend(clients.map(|session| (session.id(), session)));
        }
        sessions.extend(moved.into_iter().map(|session| (session.id(), session)));
        // A graceful shutdown has notified no one here.
        if loss != Loss::Stopped {
            for session in notified {
                sessions.remove(&session.id());
            }
        }

        let lacking: Vec<Session> =
            sessions.into_values().filter(|session| session.gate() != Some(node)).collect();
        report_gaps(&lacking);
        lacking
    }
}

/// If the link rejects the response, the sender reports this node as missing.
pub(super) fn respond(peer: &Peer, id: u64, body: Bytes) {
    peer.send(ReachAnswer { id, body }).ok();
}

/// A protocol adapter passes on only its channels' pushes, and a gap notice makes it resubscribe to them all.
fn reads_direct_pushes(session: &Session) -> bool {
    !session.is_remote() && session.abilities() != ClientAbilities::ADAPTER
}

fn members_of(app: &AppContext, names: &[Arc<str>]) -> BTreeMap<SessionId, Session> {
    let groups = names.iter().filter_map(|name| app.groups.find(name));
    groups.flat_map(|group| group.members()).map(|member| (member.id(), member)).collect()
}

/// Returns this gate's sessions that the missed direct pushes were for.
fn direct_recipients(app: &AppContext, frame: &Subscribed) -> Vec<Session> {
    if frame.direct_number == 0 {
        return Vec::new();
    }

    let missed: HashSet<Key> = frame.missed.iter().copied().collect();
    let is_addressed = |session: &Session| {
        keys::of_client(session.id(), session.uid().as_deref()).any(|key| missed.contains(&key))
    };
    let mut sessions = app.open_sessions.all();
    sessions.retain(|session| reads_direct_pushes(session) && (frame.misses_all || is_addressed(session)));
    sessions
}
