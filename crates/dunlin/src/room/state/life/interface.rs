//! What `Life` exchanges with its room: rules, facts and events go in, and effects come out.

use tokio::time::Instant;

use crate::room::state::blackout::Attendance;
use crate::room::state::saves::{Saved, Saves};
use crate::room::state::turns::TurnEffect;
use crate::room::state::{EndReason, Occupancy};

/// Where the room's value comes from: its constructor, the store or its previous host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::room) enum Beginning {
    New,
    Loaded,
    Moved,
}

/// The options of the service and its store that affect a room's life.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(in crate::room) struct Rules {
    pub(in crate::room) is_strict: bool,
    pub(in crate::room) lingers: bool,
    pub(in crate::room) expires: bool,
    /// Whether an idle room stays in the store. Otherwise it ends for good.
    pub(in crate::room) outlives_members: bool,
    /// Whether the store reopens a room for its deadlines, so that the room need not stay open for them.
    pub(in crate::room) can_wake: bool,
    pub(in crate::room) rejoins: bool,
    /// Whether the room is one of dunlin's own, whose hooks also run when it is superseded.
    pub(in crate::room) is_built_in: bool,
}

/// The state of the room's seats, mailbox, lease and schedule at the time of a poll.
#[derive(Debug, Default)]
pub(in crate::room) struct Facts {
    pub(in crate::room) seats: Occupancy,
    pub(in crate::room) has_calls: bool,
    /// Whether the room is strict and lacks its lease.
    pub(in crate::room) is_cut_off: bool,
    pub(in crate::room) wants_move: bool,
    pub(in crate::room) wants_save: bool,
    pub(in crate::room) next_scheduled: Option<Instant>,
    pub(in crate::room) next_deadline: Option<Instant>,
    /// Whether a player's turn deadline is scheduled.
    pub(in crate::room) has_turn: bool,
    /// Whether work may still be running that a handler has posted elsewhere.
    pub(in crate::room) is_external: bool,
}

#[derive(Debug)]
pub(in crate::room) enum Event {
    /// The room was in use before it was stored or moved, so it needs no successful first call here.
    Restored,
    /// The room outlived its members so far. It keeps doing so until it is closed, even if its service no
    /// longer asks for that, because an omitted option or a rollback must not delete it.
    WasStored,
    /// The room has its value and, if it is saved, its save schedule.
    Loaded(Beginning, Option<Box<Saves>>),
    Opened,
    /// Opening failed. A value that was initialized needs a proper end.
    NotOpened {
        is_initialized: bool,
    },
    /// The first call is about to run, or a moved room has arrived.
    Began,
    /// A call has finished.
    Called {
        is_ok: bool,
    },
    /// A call was rejected before it reached the room. If it opened the room, another call must succeed.
    Rejected,
    /// A tick runs, or the schedule has changed.
    Changed,
    /// The value has changed outside any call, tick or hook.
    ChangedOutside,
    /// `#[left]` runs for a member.
    Left,
    /// That hook has run for a user. Until the next save, a crash would repeat it with older data.
    UserLeft,
    /// A crash or a shutdown has disconnected a member.
    Outage,
    /// The result of [`TurnEffect::CheckGates`]: whether all gates are reachable.
    GatesChecked {
        are_reachable: bool,
    },
    PlayersCounted(Attendance),
    /// The directory has confirmed a paused strict room.
    Resumed,
    /// The result of [`Effect::Save`].
    Saved(Saved),
    /// [`Effect::Save`] has serialized the value to this many bytes.
    Serialized(usize),
    /// [`Effect::Save`] couldn't serialize the value.
    SaveSkipped,
    /// The result of [`Effect::Commit`].
    Committed(Saved),
    /// The result of [`Effect::Write`].
    Written(Saved),
    /// The store may have lost all saves so far.
    StoreReset,
    /// The room is ready to move once its saves have settled, which it awaits until this time.
    StoppedForMove {
        until: Instant,
    },
    Moved,
    /// The room must end after its current work.
    End(EndReason),
    /// The room is closed, and lingers until this time.
    Finished {
        until: Instant,
    },
    /// A call wants to open the next room with a finished room's key.
    KeyWanted,
    /// The task has exited or was aborted, and the key is free.
    Gone,
}

/// What is written to the store or carried to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::room) enum Content {
    Value,
    FinalState,
    /// Removes the room from the store, or keeps it from moving.
    Nothing,
}

/// The task's next action. The loop in `actor/mod.rs` names the method that performs each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::room) enum Effect {
    Load,
    Open(Beginning),
    /// Runs a due sync round, then waits for a call, a tick, an event or `until`.
    Serve {
        until: Option<Instant>,
        has_begun: bool,
        has_ticks: bool,
    },
    /// Waits for an event or this time, while calls stay queued.
    Wait(Instant),
    RejectCalls {
        is_first: bool,
    },
    /// Asks the store whether a newer room has the key.
    CheckStore,
    /// Removes the expected members that didn't return in time.
    DropOverdue,
    Turns(TurnEffect),
    RunLeft,
    /// Waits for work that handlers have posted elsewhere, and marks the value as changed.
    Drain,
    /// Starts a save in the background.
    Save,
    /// Saves a closed room before its members learn of the end, so that a crash can't lead to another result.
    Commit,
    /// Writes an ending or finished room, and waits for the result.
    Write(Content),
    DeclineMove,
    /// Stops the room for a move.
    StopForMove,
    Carry(Content),
    BeforeShutdown,
    Dismiss {
        why: EndReason,
        lingers: bool,
        keeps_seats: bool,
    },
    ReportAbort,
    DropExpected,
    Shutdown(EndReason),
    /// Publishes the final state of a room that lingers.
    Finish,
    CountEnd(EndReason),
    DropValue,
    /// Ends the task. With `releases`, also releases the store's hold on the room.
    Exit {
        releases: bool,
    },
}
