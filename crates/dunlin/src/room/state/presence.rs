//! [`Presence`]: decides when a room's `#[dropped]` and `#[reconnected]` hooks run. It knows nothing of
//! sessions or clocks.
//!
//! Invariants: the hooks are about players, not sessions, so a second tab or a new session counts as the same
//! player; for each player, the two hooks alternate, beginning with `#[dropped]`, until that player has left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use super::Member;
use crate::room::limits::DROP_DELAY;

/// A user with all its sessions, or a guest's session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::room) enum Player {
    User(Arc<str>),
    Guest { session: u64 },
}

/// A lasting change of a player's connection. Each has its hook.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum PresenceChange {
    Dropped,
    Reconnected,
}

/// A member, and whether its client is connected.
#[derive(Debug)]
pub(in crate::room) struct Seat<M> {
    pub(in crate::room) member: M,
    pub(in crate::room) is_connected: bool,
}

#[derive(Debug, Default)]
pub(in crate::room) struct Presence {
    /// The players without a connection whose `#[dropped]` hasn't run yet, and when it is due.
    absent: BTreeMap<Player, Instant>,
    /// The players whose `#[dropped]` has run.
    dropped: BTreeSet<Player>,
    /// Whether any member was disconnected at the last poll.
    has_disconnected: bool,
    /// Whether the seats may have changed in a way that matters since then.
    is_outdated: bool,
}

impl Player {
    pub(in crate::room) fn new(session: u64, user: Option<Arc<str>>) -> Self {
        user.map_or(Self::Guest { session }, Self::User)
    }

    pub(in crate::room) fn of(member: &impl Member) -> Self {
        Self::new(member.id(), member.user())
    }
}

impl Presence {
    /// Records that a member has lost or regained its connection.
    pub(in crate::room) const fn handle_connection_change(&mut self) {
        self.is_outdated = true;
    }

    /// Records that a session has entered or left. While everyone is connected, that needs no poll.
    pub(in crate::room) fn handle_seat_change(&mut self) {
        self.is_outdated |= self.has_disconnected || !self.dropped.is_empty();
    }

    /// Forgets a player whose last session has left.
    pub(in crate::room) fn handle_gone(&mut self, player: &Player) {
        self.absent.remove(player);
        self.dropped.remove(player);
    }

    /// Records that `#[dropped]` has run before a move or a save.
    pub(in crate::room) fn restore_dropped(&mut self, player: Player) {
        self.dropped.insert(player);
        self.is_outdated = true;
    }

    pub(in crate::room) fn is_dropped(&self, player: &Player) -> bool {
        self.dropped.contains(player)
    }

    pub(in crate::room) const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// When the next `#[dropped]` is due.
    pub(in crate::room) fn due(&self) -> Option<Instant> {
        self.absent.values().min().copied()
    }

    /// Returns whether to read the seats and [`poll`](Self::poll). A change during that read asks again.
    pub(in crate::room) fn begin_poll(&mut self, now: Instant) -> bool {
        let needs_poll = std::mem::take(&mut self.is_outdated) || self.due().is_some_and(|due| due <= now);
        // Until the poll knows better, a seat that changes in the meantime must count.
        self.has_disconnected |= needs_poll;
        needs_poll
    }

    /// Returns the hooks that are due. Call [`begin_hook`](Self::begin_hook) before each.
    pub(in crate::room) fn poll<M: Member>(
        &mut self,
        now: Instant,
        seats: Vec<(Player, Seat<M>)>,
    ) -> VecDeque<(M, PresenceChange)> {
        self.has_disconnected = seats.iter().any(|(_, seat)| !seat.is_connected);

        // A connected session stands for its player, if there is one.
        let mut players = BTreeMap::<Player, Seat<M>>::new();
        for (player, seat) in seats {
            // A guest who signs in stays the same player.
            if self.dropped.remove(&Player::Guest { session: seat.member.id() }) {
                self.dropped.insert(player.clone());
            }
            if players.get(&player).is_none_or(|other| !other.is_connected) {
                players.insert(player, seat);
            }
        }
        self.absent.retain(|player, _| players.get(player).is_some_and(|seat| !seat.is_connected));

        let mut hooks = VecDeque::new();
        for (player, Seat { member, is_connected }) in players {
            match (is_connected, self.dropped.contains(&player)) {
                (true, true) => hooks.push_back((member, PresenceChange::Reconnected)),
                (false, false) => {
                    let due = *self.absent.entry(player).or_insert(now + DROP_DELAY);
                    if due <= now {
                        hooks.push_back((member, PresenceChange::Dropped));
                    }
                }
                (true, false) | (false, true) => {}
            }
        }
        hooks
    }

    /// Records that a hook is about to run.
    pub(in crate::room) fn begin_hook(&mut self, player: Player, change: PresenceChange) {
        self.handle_gone(&player);
        if change == PresenceChange::Dropped {
            self.dropped.insert(player);
        }
    }
}
