//! [`Players`]: what a room remembers about its users once a matchmaker has offered it. A state machine that
//! knows nothing of sessions or clocks.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use super::Left;
use crate::room::limits::{DESERTED_TIME, FORMER_PLAYERS_MAX};

#[derive(Debug, Default)]
pub(in crate::room) struct Players {
    /// The users who have left, the latest one last.
    former: VecDeque<(Arc<str>, Departure)>,
    /// When a member last lost or regained its connection.
    connection_changed_at: Option<Instant>,
}

/// How a user has lost its last seat in a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Departure {
    /// The user or the room chose that.
    Quit,
    Disconnected,
}

impl Players {
    pub(in crate::room) fn handle_left(&mut self, user: Arc<str>, why: Left) {
        let departure = match why {
            Left::Released | Left::Changed | Left::Removed => Departure::Quit,
            Left::Closed | Left::Unanswered | Left::LoggedOut => Departure::Disconnected,
            Left::Replaced | Left::Ended | Left::Failed => return,
        };

        self.handle_offered(&user);
        if self.former.len() == FORMER_PLAYERS_MAX {
            self.former.pop_front();
        }
        self.former.push_back((user, departure));
    }

    /// Forgets how a user left, because that user has a new reservation.
    pub(in crate::room) fn handle_offered(&mut self, user: &str) {
        self.former.retain(|(other, _)| **other != *user);
    }

    pub(in crate::room) fn departure_of(&self, user: &str) -> Option<Departure> {
        self.former.iter().find(|(other, _)| **other == *user).map(|(_, departure)| *departure)
    }

    pub(in crate::room) const fn handle_connection_change(&mut self, now: Instant) {
        self.connection_changed_at = Some(now);
    }

    /// Whether a member without a connection may only be reloading its page.
    pub(in crate::room) fn may_be_reloading(&self, now: Instant) -> bool {
        self.connection_changed_at.is_some_and(|at| now < at + DESERTED_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_departure_of_the_latest_users_is_remembered() {
        let mut players = Players::default();
        players.handle_left("ann".into(), Left::Closed);
        players.handle_left("ann".into(), Left::Released);
        players.handle_left("ann".into(), Left::Replaced);
        assert_eq!(players.departure_of("ann"), Some(Departure::Quit));

        for number in 0..FORMER_PLAYERS_MAX {
            players.handle_left(number.to_string().into(), Left::Closed);
        }
        assert_eq!(players.departure_of("ann"), None);
        assert_eq!(players.departure_of("0"), Some(Departure::Disconnected));
    }
}
