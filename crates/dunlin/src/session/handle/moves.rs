//! Moves (live-migrates) a session between gates. The previous gate forwards late packets to the new one.
//!
//! Invariant: the home changes under the send queue's lock, so no packet is left behind.

use std::any::type_name;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_wire::{ClientAbilities, MessageHead, PACKET_HEADER_LEN};

use super::detached::ReturnedSession;
use super::output::BufferReason;
use super::{Home, Session, State, Transport};
use crate::error::Error;
use crate::group::LocalGroup;
use crate::session::outbox::Outbox;
use crate::session::{Claims, RemoteGate};

/// The only kind of node-local state that can move.
const GROUPS: &str = "groups";
/// Total bytes of group names that can move with a session. A link buffers 16 MiB.
const GROUP_NAMES_LEN_MAX: usize = 1 << 20;

impl Session {
    /// Whether the session also exists on other nodes, because its client is connected to one, or because
    /// they have handled its calls.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_on_other_nodes(&self) -> bool {
        self.is_remote() || self.with_copies(|copies| copies.peers().next().is_some()) == Some(true)
    }

    #[cfg(not(feature = "cluster"))]
    pub(crate) fn is_on_other_nodes(&self) -> bool {
        false
    }

    /// On the session's gate, returns the nodes that have a copy. A lost link has ended its node's.
    #[cfg(feature = "cluster")]
    pub(crate) fn nodes_with_copies(&self) -> Vec<NodeId> {
        let peers: Option<Vec<_>> = self.with_copies(|copies| copies.peers().cloned().collect());
        peers.iter().flatten().filter(|peer| peer.has_link()).map(|peer| peer.node_id()).collect()
    }

    #[cfg(not(feature = "cluster"))]
    pub(crate) fn nodes_with_copies(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Whether this node acts for the client: as its gate, or in place of a Go gate that has called it.
    pub(crate) fn is_served_here(&self) -> bool {
        match &*self.home() {
            Home::Gate(gate) => gate.is_bridged(),
            Home::Shard { .. } | Home::NoClient(_) => true,
        }
    }

    /// Returns the session's groups on this node, excluding rooms' own groups. Requires the `cluster`
    /// feature.
    #[must_use]
    #[cfg(feature = "cluster")]
    pub fn named_groups(&self) -> Vec<LocalGroup> {
        self.groups_with_names()
    }

    pub(super) fn groups_with_names(&self) -> Vec<LocalGroup> {
        self.state().as_ref().map(|state| state.named_groups()).unwrap_or_default()
    }

    /// Whether both handles refer to the same copy, rather than just the same session ID.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether the session has changed gates since this node first saw it.
    pub(crate) fn has_moved(&self) -> bool {
        self.0.later_homes.get().is_some()
    }

    /// Whether the client can accept a room's invitation to reconnect to its host. Only the gate knows
    /// whether the client can resume, so the gate rechecks invitations from other nodes.
    pub(crate) fn can_gather(&self) -> bool {
        self.transport() == Transport::WebSocket && (self.is_remote() || self.out().resumable.is_some())
    }

    /// Whether local values, timers, callbacks, or groups that can't move prevent a move. Logs which.
    pub(crate) fn must_stay(&self) -> bool {
        let part = self.staying_part();
        if let Some((part, name)) = &part {
            self.app().client_log.kept_session(part, name, self);
        }
        part.is_some()
    }

    /// Returns the state that [prevents a move](Self::must_stay), without logging it.
    pub(crate) fn staying_part(&self) -> Option<(&'static str, String)> {
        let names_len = || self.groups_with_names().iter().map(|group| group.name().len()).sum::<usize>();
        let can_move = |part: &str| part == GROUPS && names_len() <= GROUP_NAMES_LEN_MAX;
        self.local_part().filter(|(part, _)| !can_move(part))
    }

    /// Finds any node-local application state, and returns its kind and its type or name. Groups are checked
    /// last.
    pub(crate) fn local_part(&self) -> Option<(&'static str, String)> {
        self.state().as_ref()?.local_part()
    }

    /// Takes the queued packets, to hand them to the gate that claims the session.
    pub(crate) fn take_queue(&self) -> Outbox {
        let mut out = self.out();
        let waited = out.outbox.total_bytes();
        let queue = std::mem::take(&mut out.outbox);
        self.count_waiting(&out, waited);
        queue
    }

    /// Undoes [`take_queue`](Self::take_queue), placing the packets ahead of any that were queued since.
    pub(crate) fn put_back(&self, queue: Outbox) {
        let mut out = self.out();
        let waited = out.outbox.total_bytes();
        let later = std::mem::replace(&mut out.outbox, queue);
        out.outbox.append_all(later);
        self.count_waiting(&out, waited);
    }

    fn set_home(&self, home: Home) {
        self.0.later_homes.get_or_init(Box::default).push(home);
    }

    /// Hands the session and its queued packets to another gate. Pushes buffered for a response follow it
    /// later.
    pub(crate) fn leave_for(&self, gate: Arc<dyn RemoteGate>) {
        self.hand_over_expiry();
        let mut out = self.out();
        let waited = out.outbox.total_bytes();
        self.forward_queue(&mut out, &*gate);
        out.set_detour(None);
        self.count_waiting(&out, waited);
        self.set_home(Home::Gate(gate));
    }

    /// Points a known session at its new gate. `abilities` are the client's, if this node is that gate.
    pub(crate) fn move_home(&self, home: Home, abilities: ClientAbilities) {
        self.0.abilities.store(abilities.to_bits(), Ordering::Relaxed);
        let _out = self.out();
        self.set_home(home);
    }

    /// Routes this node's pushes through the previous gate, to keep them in order with responses that go that
    /// way.
    pub(crate) fn set_detour(&self, gate: Option<Arc<dyn RemoteGate>>) {
        self.out().set_detour(gate);
    }

    /// Buffers later pushes until [`release_after_move`](Self::release_after_move).
    pub(crate) fn buffer_for_move(&self) {
        self.buffer(BufferReason::Move);
    }

    pub(crate) fn release_after_move(&self) {
        if self.is_buffering() {
            self.release(BufferReason::Move);
        }
    }

    /// Records which requests are still running on previous gates, and how many pushes the client has missed.
    pub(crate) fn expect_responses(&self, requests: Vec<u64>, dropped: u64) {
        if let Some(resumable) = self.out().resumable.as_mut() {
            resumable.dropped = u32::try_from(dropped).unwrap_or(u32::MAX);
            resumable.returned.get_or_insert_default().running_elsewhere = requests;
        }
    }

    pub(crate) fn running_elsewhere(&self) -> Vec<u64> {
        let out = self.out();
        let returned = out.resumable.as_ref().and_then(|resumable| resumable.returned.as_ref());
        returned.map(|returned| returned.running_elsewhere.clone()).unwrap_or_default()
    }

    /// Accepts a packet from a previous gate. A response is accepted once, and only for a request running
    /// there.
    pub(crate) fn take_late(&self, packet: Bytes) {
        let Some(request) = request_of_response(&packet) else {
            let is_relayed = true;
            let offered = self.queue_push(packet, None, is_relayed);
            if offered.must_wake {
                self.wake_shard();
            }
            return;
        };

        if self.is_remote() || self.take_expected(request) {
            self.queue_response(packet);
            self.raise_dirty();
            self.wake_shard();
        }
    }

    fn take_expected(&self, request: u64) -> bool {
        let mut out = self.out();
        let returned = out.resumable.as_mut().and_then(|resumable| resumable.returned.as_mut());
        let Some(ReturnedSession { running_elsewhere, .. }) = returned.map(|returned| &mut **returned) else {
            return false;
        };

        let Some(index) = running_elsewhere.iter().position(|running| *running == request) else {
            return false;
        };
        running_elsewhere.swap_remove(index);
        true
    }

    /// Fails the requests that were running on a previous gate, after that gate is lost.
    pub(crate) fn fail_elsewhere(&self, error: &Error) {
        for id in self.running_elsewhere() {
            // Only the lost gate knew the request's route.
            let Some(body) = self.app().error_body("", error, self) else {
                self.take_expected(id);
                continue;
            };
            let Ok(transformed) = self.app().pipeline.send(self, "", &body, false) else { return };
            let body = transformed.unwrap_or_else(|| body.into());

            let head = MessageHead::Response { id, is_error: self.abilities().takes_error_flag() };
            if let Ok(packet) = self.app().data_packet(&head, false, &body) {
                self.take_late(packet);
            }
        }
    }
}

impl State {
    /// See [`Session::local_part`].
    pub(super) fn local_part(&self) -> Option<(&'static str, String)> {
        let expiry = self.expiry.as_ref().map(|expiry| &expiry.timer);
        let values: Vec<&str> =
            self.attributes.type_names().filter(|name| *name != type_name::<Claims>()).collect();
        if !values.is_empty() {
            Some(("values", values.join(", ")))
        } else if let Some((closure, _)) = self.on_close.first() {
            Some(("on_close callbacks", (*closure).to_owned()))
        } else if let Some(closure) = self.timers.any_work(expiry) {
            Some(("timers", closure.to_owned()))
        } else {
            self.groups.to_vec().iter().find_map(|group| Some((GROUPS, group.name()?.to_string())))
        }
    }
}

/// Returns a response's request ID, or `None` for a push.
fn request_of_response(packet: &Bytes) -> Option<u64> {
    match dunlin_wire::decode_message(packet.get(PACKET_HEADER_LEN..)?).ok()?.head {
        MessageHead::Response { id, .. } => Some(id),
        _ => None,
    }
}
