//! The promises about one room across all its members, nodes and saves.

use std::collections::BTreeSet;

use super::ensure;
use crate::application::{RoomId, Snapshot};
use crate::plan::Scenario;

/// The state of a room in a response.
#[derive(Debug, Clone)]
pub(super) struct Known {
    life: String,
    token: String,
    count: u64,
}

impl Known {
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        Self { life: snapshot.life.clone(), token: snapshot.token.clone(), count: snapshot.count }
    }

    pub(super) fn has_all_of(&self, other: &Self) -> bool {
        self.life == other.life && self.count >= other.count
    }
}

#[derive(Default)]
pub(super) struct RoomHistory {
    /// The response with the greatest token and count.
    pub(super) known: Option<Known>,
    /// Whether a client has asked to end the room, so that another one may have its key.
    pub(super) may_have_ended: bool,
    /// Lives that the store has removed.
    pub(super) removed: BTreeSet<String>,
    /// The state when the last client left.
    pub(super) at_the_end: Option<Snapshot>,
}

impl RoomHistory {
    pub(super) fn handle_save(&self, room: RoomId, life: &str) -> Result<(), String> {
        ensure!(
            !self.removed.contains(life),
            "{room:?} with {life} is back in the store after it was removed"
        );
        Ok(())
    }

    /// Checks a response against `before`, the latest one when its call was made.
    pub(super) fn handle_response(
        &mut self,
        room: RoomId,
        scenario: Scenario,
        before: Option<Known>,
        snapshot: &Snapshot,
    ) -> Result<(), String> {
        let now = Known::of(snapshot);
        if let Some(before) = before {
            let is_kept = match scenario {
                Scenario::Deployment => room.kind.is_saved || room.kind.moves,
                Scenario::Restore => room.kind.is_saved,
                Scenario::Faults => false,
            };
            let is_other_room = self.may_have_ended && before.life != now.life;
            let has_lost =
                is_kept && !is_other_room && !(now.life == before.life && now.count > before.count);
            ensure!(!has_lost, "{room:?} has lost answered calls: {before:?}, then {now:?}");

            // Tokens grow after a restore, too, since stores compare them.
            let is_fenced = room.kind.is_strict || (room.kind.is_saved && scenario != Scenario::Faults);
            ensure!(
                !is_fenced || now.token >= before.token,
                "an earlier {room:?} answers: {before:?}, then {now:?}"
            );
        }

        // A room that is not stored has no way to learn of the tokens before a restore.
        let is_restored =
            scenario == Scenario::Restore && self.known.as_ref().is_some_and(|known| known.life != now.life);
        if is_restored
            || self.known.as_ref().is_none_or(|known| (&known.token, known.count) < (&now.token, now.count))
        {
            self.known = Some(now);
        }
        Ok(())
    }

    /// Checks that a stored room is as its last members have left it.
    pub(super) fn check_reopened(&self, room: RoomId, snapshot: &Snapshot) -> Result<(), String> {
        let left = self.at_the_end.as_ref().map(Known::of);
        let found = Known::of(snapshot);
        let is_same = left.as_ref().is_some_and(|left| found.has_all_of(left));
        ensure!(is_same, "{room:?} was left as {left:?}, and opens as {found:?}");
        Ok(())
    }
}
