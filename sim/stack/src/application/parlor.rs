//! A room with one seat, whose player is removed by a timer that each move resets.

use std::time::Duration;

use dunlin::{Event, Msg, Result, Room, Session, service};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;

/// Time from a move to the removal of the player.
pub(crate) const TURN: Duration = Duration::from_millis(1_500);

/// The room, which is also its only part.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Parlor {
    /// The number of the visit whose player has the seat.
    pub(crate) seated: Option<u64>,
    /// Whether that player's time is up.
    pub(crate) is_out: bool,
    /// Whether a timer has run after it was replaced or cancelled.
    pub(crate) has_stale_timer: bool,
    moves: u64,
}

/// Payload of `sit`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Sit {
    pub(crate) key: String,
    pub(crate) visit: u64,
}

/// Sent to a player after the round of its entry.
#[derive(Serialize, Event)]
#[event("onSeated")]
struct Seated;

#[service(room, members_max = 1, idle = "8s")]
impl Parlor {
    #[synced]
    fn parlor(&self) -> &Self {
        self
    }

    #[request(enter = key)]
    async fn sit(&mut self, room: Room, session: Session, Msg(sit): Msg<Sit>) -> Result<()> {
        self.seated = Some(sit.visit);
        self.is_out = false;
        Ok(room.push_after_sync(&session, &Seated)?)
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn play(&mut self, room: Room) -> Result<()> {
        self.moves += 1;
        if Bug::TimerNotReplaced.is_planted() {
            return room.later(TURN, "Parlor.time_is_up", &self.moves);
        }
        room.set_timer("turn", TURN, "Parlor.time_is_up", &self.moves).map(drop)
    }

    #[request(internal)]
    async fn time_is_up(&mut self, room: Room, Msg(moves): Msg<u64>) -> Result<()> {
        self.has_stale_timer |= moves != self.moves || self.seated.is_none();
        self.is_out = true;
        for member in room.members() {
            room.remove_after_sync(&member);
        }
        Ok(())
    }

    #[left]
    async fn leave(&mut self, room: Room) {
        self.seated = None;
        self.is_out = false;
        room.cancel_timer("turn");
    }
}
