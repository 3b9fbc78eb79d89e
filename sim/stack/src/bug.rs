//! The catalogue of planted bugs, each of which the checker must find.
//!
//! A bug is in the simulated application, store, operator or settings, never in the shipped code. It has the
//! effect that a fault of the shipped code would have, and so shows that a rule of the checker can fail.

use std::cell::Cell;
use std::path::Path;
use std::{fmt, io};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::run::Job;
use crate::worker::run_in_worker;

/// Limit of the search for a bug. It is no time, so a busy machine has the same result.
const SEEDS_MAX: usize = 300;

thread_local! {
    pub(crate) static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Bug {
    /// A room omits one broadcast.
    BroadcastSkipped,
    /// A room runs one call twice.
    CallRunsTwice,
    /// A member gets the hidden part of another one.
    HandOfOtherUser,
    /// A synchronized part changes without a new version.
    VersionNotChanged,
    /// A room loses a scheduled call.
    ScheduledCallLost,
    /// A timer does not replace the one with its name.
    TimerNotReplaced,
    /// The store confirms saves of a room that it has, and does not write them.
    SaveNotWritten,
    /// A node that is asked to stop crashes.
    StopCrashes,
    /// A room stays open without members.
    RoomStaysOpen,
    /// Presence omits a subscribed user.
    UserNotListed,
    /// A removal reports success, but ends no subscription.
    RemovalSkipped,
    /// A removed user may subscribe again.
    PermissionNotChecked,
    /// An item is published without its ID.
    IdIgnored,
    /// A stored channel is only in memory.
    ItemsNotStored,
    /// Polls of the store report no new items.
    PollMissesItems,
    /// The store returns items without their sender.
    SenderNotStored,
    /// An erasure reports success, but erases nothing.
    ErasureSkipped,
    /// A logout reports success, but the session keeps its user.
    LogoutSkipped,
    /// A queue loses its players when it moves.
    QueueNotMoved,
    /// A queue gives a second match to a user who is playing.
    QueueNotExclusive,
    /// A queue keeps a match that a player has declined.
    DeclineIgnored,
    /// A match confirms a result without waiting for its save.
    ConfirmedBeforeSave,
    /// A round ends by `set_timer` instead of `set_deadline`.
    TimerForDeadline,
    /// A deadline runs half a second early.
    DeadlineEarly,
    /// The store reports no room as due.
    RoomNotWoken,
    /// The last change of a match does not reach its players.
    LastStateNotSent,
    /// A client does not report that a crash has undone something.
    UndoneNotReported,
    /// A seat is freed right after a crash.
    SeatNotKept,
    /// A seat is kept long after `rejoin`.
    SeatNotFreed,
    /// A room loses its numbered inputs when it moves.
    InputsNotMoved,
    /// A short break of a connection ends its link.
    BreakEndsLink,
    /// A node that is late at the registry gets no help from the others.
    RelayMissing,
    /// Nodes accept the staging node.
    RegistryNotCopied,
    /// A dead process keeps its record until its lease expires.
    DeathUnnoticed,
    /// A service without state waits for the slow room.
    EchoWaitsForMill,
    /// A room or a permission check stays slow long after the end of its trouble.
    SlownessStays,
    /// No metric and no readiness shows a trouble.
    AlarmsLost,
    /// A gate takes a nano client for one that reads notices.
    NoticesSent,
    /// A client is welcomed before its gate knows that a handler is seating it.
    WelcomeBeforeSeating,
    /// A nano client stays connected after it has lost its seat.
    SeatNotRestored,
    /// A nano client stays connected after it has lost its group.
    GroupNotRestored,
    /// A nano client's room ends instead of moving.
    SceneNotMoved,
}

impl Bug {
    /// Runs seeds with this bug in workers of `program`, until the rule for it fails in a seed that is clean
    /// without it. Returns that seed and its error; `None` if the bug is not found.
    ///
    /// # Errors
    ///
    /// As [`run_in_worker`].
    pub fn find(self, program: &Path, from: u64) -> io::Result<Option<(u64, String)>> {
        let needs_trouble = matches!(self, Self::EchoWaitsForMill | Self::SlownessStays | Self::AlarmsLost);
        let jobs = (from..=u64::MAX).map(Job::new).filter(|job| job.has_trouble() == needs_trouble);
        for job in jobs.take(SEEDS_MAX) {
            if let Some(error) = run_in_worker(program, job.with_bug(Some(self)))?.error
                && error.contains(self.symptom())
                && run_in_worker(program, job)?.error.is_none()
            {
                return Ok(Some((job.seed, error)));
            }
        }
        Ok(None)
    }

    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    /// A part of the report of the rule that has to find it.
    pub(crate) const fn symptom(self) -> &'static str {
        match self {
            Self::BroadcastSkipped => "was not notified of a gap",
            Self::CallRunsTwice => "has run twice",
            Self::HandOfOtherUser => "has received a secret",
            Self::VersionNotChanged => "instead of",
            Self::ScheduledCallLost => "the scheduled calls",
            Self::TimerNotReplaced => "a replaced timer",
            Self::SaveNotWritten => "was left as",
            Self::StopCrashes | Self::BreakEndsLink | Self::RelayMissing => "in a deployment",
            Self::RegistryNotCopied => "a copy of the registry",
            Self::DeathUnnoticed => "after the death",
            Self::RoomStaysOpen => "leak:",
            Self::UserNotListed => "has the presence",
            Self::RemovalSkipped => "after the removal",
            Self::PermissionNotChecked => "without permission",
            Self::IdIgnored => "twice",
            Self::ItemsNotStored => "is not in the store",
            Self::PollMissesItems => "of a channel at",
            Self::SenderNotStored => "has the sender",
            Self::ErasureSkipped => "after their erasure",
            Self::LogoutSkipped => "after the logout",
            Self::QueueNotMoved => "has lost its waiting time",
            Self::QueueNotExclusive => "in two running matches",
            Self::DeclineIgnored => "for the declined match",
            Self::ConfirmedBeforeSave => "lacks the confirmed step",
            Self::TimerForDeadline | Self::RoomNotWoken => "a confirmed deadline has not run",
            Self::DeadlineEarly => "before its time",
            Self::LastStateNotSent => "before the last state",
            Self::UndoneNotReported => "as undone",
            Self::SeatNotKept => "loses its seat too early",
            Self::SeatNotFreed => "still has its seat",
            Self::InputsNotMoved => "other inputs than it confirms",
            Self::EchoWaitsForMill => "does not use the broken part",
            Self::SlownessStays => "after the trouble",
            Self::AlarmsLost => "no metric and no readiness",
            Self::NoticesSent => "a push that it can't read",
            Self::WelcomeBeforeSeating => "ran in another room",
            Self::SeatNotRestored => "connected without its seat",
            Self::GroupNotRestored => "connected without its group",
            Self::SceneNotMoved => "noticed a harmless fault",
        }
    }
}

/// The name on the command line.
impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}
