//! Tells a room that a member has lost or regained its connection. `state/presence.rs` decides which hooks
//! follow from that.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::membership::Membership;
use super::{Locked, Room};
use crate::room::state::life::Event;
use crate::room::state::presence::{Player, Presence, PresenceChange, Seat};
use crate::session::Session;

/// A hook that is due, with its member.
pub(in crate::room) type PresenceHook = (Session, PresenceChange);

impl Room {
    /// Has the parts and the hooks follow a change of a member's connection.
    pub(super) fn handle_connection_change(&self) {
        self.handle_member_change();
        if let Some(players) = &mut self.lock().listing.players {
            players.handle_connection_change(Instant::now());
        }
        self.with_presence(Presence::handle_connection_change);
        self.request_round();
    }

    /// Same as [`handle_connection_change`](Self::handle_connection_change), for a session that has entered.
    pub(super) fn handle_seated(&self, session: &Session) {
        if self.table().options.has_presence_hooks && !session.is_connected() {
            self.with_presence(Presence::handle_connection_change);
        } else {
            self.with_presence(Presence::handle_seat_change);
        }
    }

    fn with_presence(&self, change: impl FnOnce(&mut Presence)) {
        if !self.table().options.has_presence_hooks {
            return;
        }

        if let Some(presence) = &mut self.lock().presence {
            change(presence);
        }
        self.wake();
    }

    /// Whether a hook may have to run before the next call.
    pub(in crate::room) fn is_presence_outdated(&self) -> bool {
        self.table().options.has_presence_hooks
            && self.lock().presence.as_ref().is_some_and(|presence| presence.is_outdated())
    }

    /// When the next `#[dropped]` is due.
    pub(in crate::room) fn presence_due(&self) -> Option<Instant> {
        if !self.table().options.has_presence_hooks {
            return None;
        }
        self.lock().presence.as_ref()?.due()
    }

    /// Returns the hooks that are due, or `None` if there are none.
    pub(in crate::room) fn poll_presence(&self) -> Option<VecDeque<PresenceHook>> {
        if !self.table().options.has_presence_hooks {
            return None;
        }

        let now = Instant::now();
        let needs_poll = self.lock().presence.as_mut()?.begin_poll(now);
        if !needs_poll {
            return None;
        }

        let seat = |member: Session| {
            let is_connected = member.is_connected();
            (Player::of(&member), Seat { member, is_connected })
        };
        let seats = self.members().into_iter().map(seat).collect();
        let hooks = self.lock().presence.as_mut()?.poll(now, seats);
        if hooks.is_empty() { None } else { Some(hooks) }
    }

    /// Returns whether a hook from [`poll_presence`](Self::poll_presence) must still run. During an earlier
    /// one, its member may have left or returned, or the room may have ended.
    pub(in crate::room) fn begin_presence_hook(&self, (member, change): &PresenceHook) -> bool {
        let player = Player::of(member);
        let is_true = member.is_connected() == (*change == PresenceChange::Reconnected);
        let mut locked = self.lock();
        let Locked { life, state, presence: Some(presence), .. } = &mut *locked else { return false };
        if !is_true || life.is_ending() || !state.contains(member.id().get()) {
            return false;
        }

        presence.begin_hook(player, *change);
        life.handle(Instant::now(), Event::Changed);
        true
    }
}

impl Session {
    /// Notifies this node's rooms that the client has lost or regained its connection, on any gate.
    pub(crate) fn report_connection_change(&self) {
        for membership in self.memberships() {
            if let Membership::Here(room) = membership {
                room.handle_connection_change();
            }
        }
    }
}
