//! One room's seat reservations: a state machine inside `RoomState` that knows nothing of sessions or clocks.
//!
//! Invariants: a reservation for a current member doesn't count as a second seat, and remains for the user
//! after that member leaves. Only a session that was admitted after the reservation was made consumes it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

/// Reserved seats, by user.
#[derive(Debug, Clone, Default)]
pub(super) struct Reservations(BTreeMap<Arc<str>, Seat>);

#[derive(Debug, Clone)]
struct Seat {
    /// When the reservation expires.
    until: Instant,
    /// The user's session that currently occupies the seat.
    member: Option<u64>,
    /// Whether one of the user's sessions was admitted after the reservation was made. If not, an entering
    /// session reserved the seat in its own call, or is following a moved room.
    is_claimed: bool,
}

impl Reservations {
    /// The number of reserved seats that no member occupies.
    pub(super) fn vacant(&self) -> usize {
        self.0.values().filter(|seat| seat.member.is_none()).count()
    }

    pub(super) fn is_vacant(&self, user: &str) -> bool {
        self.0.get(user).is_some_and(|seat| seat.member.is_none())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, Instant)> {
        self.0.iter().map(|(user, seat)| (user, seat.until))
    }

    /// Adds or replaces a reservation. `member` is the user's session in the room, if there is one.
    pub(super) fn insert(&mut self, user: Arc<str>, until: Instant, member: Option<u64>) {
        self.0.insert(user, Seat { until, member, is_claimed: false });
    }

    /// Returns whether the user has a reservation, which then lasts at least until `until`.
    pub(super) fn extend(&mut self, user: &str, until: Instant) -> bool {
        let Some(seat) = self.0.get_mut(user) else { return false };
        seat.until = seat.until.max(until);
        true
    }

    /// Removes expired reservations. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let count = self.0.len();
        self.0.retain(|_, seat| seat.until > now);
        self.0.len() < count
    }

    /// Cancels all vacant reservations but `count`, and that of the user who is `entering`. Those that last
    /// longest remain, because a room keeps a seat for its former player longer than a matchmaker does.
    pub(super) fn keep_vacant(&mut self, count: usize, entering: Option<&str>) {
        let vacant = self.0.iter().filter(|(user, seat)| seat.member.is_none() && Some(&***user) != entering);
        let mut vacant: Vec<_> = vacant.map(|(user, seat)| (Reverse(seat.until), user.clone())).collect();
        vacant.sort_unstable();

        for (_, user) in vacant.iter().skip(count) {
            self.0.remove(user);
        }
    }

    /// Cancels the reservation whose seat this member occupies.
    pub(super) fn cancel_occupied(&mut self, member: u64) {
        self.0.retain(|_, seat| seat.member != Some(member));
    }

    pub(super) fn handle_admitted(&mut self, user: &str) {
        if let Some(seat) = self.0.get_mut(user)
            && seat.member.is_none()
        {
            seat.is_claimed = true;
        }
    }

    pub(super) fn handle_entered(&mut self, user: &str, member: u64) {
        let Some(seat) = self.0.get_mut(user) else { return };
        if seat.member.is_some() {
            return;
        }

        if seat.is_claimed {
            self.0.remove(user);
        } else {
            seat.member = Some(member);
        }
    }

    pub(super) fn handle_left(&mut self, member: u64) {
        for seat in self.0.values_mut().filter(|seat| seat.member == Some(member)) {
            seat.member = None;
        }
    }
}
