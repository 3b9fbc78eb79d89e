//! [`FailureLog`]: limits the log lines about one room's parts, without letting one failure hide another.

use std::borrow::Cow;

use dunlin_files::chain;

use super::rounds::Failure;
use crate::room::handle::Room;
use crate::room::limits::UNSYNCED_LOG_MS;

/// A cause may contain an ID, and so differ in each round.
const CAUSES_PER_PART_MAX: usize = 4;

#[derive(Default)]
pub(super) struct FailureLog(Vec<Logged>);

struct Logged {
    part: Cow<'static, str>,
    cause: String,
    at: u64,
}

impl FailureLog {
    /// Logs each failure, unless it has been logged lately. `now` is the room's clock.
    #[cold]
    pub(super) fn log(&mut self, room: &Room, failures: &[Failure], now: u64) {
        self.0.retain(|logged| now < logged.at + UNSYNCED_LOG_MS);

        for (part, error) in failures {
            let cause = chain(error);
            let causes = || self.0.iter().filter(|logged| logged.part == *part).map(|logged| &logged.cause);
            let is_due = causes().count() < CAUSES_PER_PART_MAX && causes().all(|known| *known != cause);
            if is_due && room.table().log_unsynced(room, Some(part), &cause) {
                self.0.push(Logged { part: part.clone(), cause, at: now });
            }
        }
    }
}
