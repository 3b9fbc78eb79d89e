//! Decides which room, if any, has ended a process. It uses no clock or I/O.
//!
//! Whichever room allocates the last byte is running when a heap fills, and any room may be running when an
//! operator kills the process. So a room is blamed only for what has happened while it alone ran.

use serde::Deserialize;

/// The watchdog's last word on code that has kept the rooms' thread from its other work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Block {
    /// The ID of the code's room, or 0.
    room: u32,
    /// Whether the heap had space when the code began.
    had_space: bool,
    /// Whether the process's memory has doubled since then.
    is_greedy: bool,
    /// Whether it has lasted for seconds.
    is_long: bool,
    /// Whether the watchdog has interrupted it, and the thread hasn't recovered yet.
    is_interrupted: bool,
}

/// How a process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// It has set an exit code. A room that calls `process.exit` is reported by the process itself.
    Exited,
    /// By its own fault. That includes a full heap.
    Crashed,
    /// By someone else's signal, perhaps the kernel's for lack of memory.
    Killed,
    Frozen,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    Nobody,
    Room {
        id: u32,
        cause: &'static str,
    },
    /// The rooms whose state has grown to a large part of the heap.
    Oversized,
}

pub(super) const OVERSIZED: &str = "its state grew until the Node process ran out of memory";

pub(super) const fn blame(end: End, block: Block) -> Blame {
    let cause = match end {
        _ if block.is_interrupted => {
            "its code blocked all rooms, and the Node process did not survive its interruption"
        }
        End::Crashed if block.room == 0 || !block.had_space => return Blame::Oversized,
        End::Crashed => "its code filled the heap or crashed, which ended the Node process",
        End::Killed if block.is_greedy => "its code filled the memory, so the Node process was killed",
        End::Frozen if block.is_long => "its code froze the Node process in a blocking call",
        End::Exited | End::Killed | End::Frozen => return Blame::Nobody,
    };
    if block.room == 0 { Blame::Nobody } else { Blame::Room { id: block.room, cause } }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING: Block =
        Block { room: 7, had_space: true, is_greedy: false, is_long: false, is_interrupted: false };

    fn is_blamed(end: End, block: Block) -> bool {
        matches!(blame(end, block), Blame::Room { id: 7, .. })
    }

    #[test]
    fn a_room_is_blamed_for_what_it_has_done_alone() {
        assert!(is_blamed(End::Crashed, RUNNING));
        assert!(is_blamed(End::Exited, Block { is_interrupted: true, ..RUNNING }));
        assert!(is_blamed(End::Killed, Block { is_greedy: true, ..RUNNING }));
        assert!(is_blamed(End::Frozen, Block { is_long: true, ..RUNNING }));
    }

    #[test]
    fn a_room_that_merely_runs_at_the_end_is_not_blamed() {
        assert!(!is_blamed(End::Crashed, Block { had_space: false, ..RUNNING }));
        for end in [End::Killed, End::Frozen, End::Exited] {
            assert_eq!(blame(end, RUNNING), Blame::Nobody);
        }
    }
}
