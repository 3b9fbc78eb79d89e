//! What the rooms' handlers, the clients and an operator saw. Times count from the start of the cell.

use std::iter::successors;
use std::time::Duration;

use dunlin::RoomToken;

/// One execution of a handler. Its number is its index in [`History::runs`].
#[derive(Debug)]
pub(super) struct Run {
    pub(super) at: Duration,
    pub(super) room: String,
    pub(super) host: usize,
    pub(super) token: RoomToken,
    /// The last run that the room's state contained.
    pub(super) previous: Option<usize>,
    pub(super) may_be_superseded: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Member(usize),
    Newcomer { gate: usize },
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    /// The number of its run, or the error.
    pub(super) result: Result<usize, String>,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) fault_at: Duration,
    pub(super) member_count: usize,
    /// The members whose gate hosts their room, each with that node.
    pub(super) local_members: Vec<(usize, usize)>,
    /// The nodes that died with the registry.
    pub(super) dead: Vec<usize>,
    pub(super) runs: Vec<Run>,
    pub(super) calls: Vec<Call>,
    /// The runs whose `Room::save` was confirmed.
    pub(super) saves: Vec<usize>,
    /// When members were notified of a possible loss.
    pub(super) notices: Vec<(Duration, usize)>,
    /// The balancer's health checks of all nodes.
    pub(super) readiness: Vec<(Duration, [bool; 3])>,
    /// The nodes that removed another one before its lease expired.
    pub(super) removers: Vec<usize>,
}

impl History {
    pub(super) fn ready(&self) -> [bool; 3] {
        self.readiness.last().map_or([false; 3], |(_, ready)| *ready)
    }

    pub(super) fn became_unready(&self, node: usize) -> bool {
        self.readiness.iter().any(|(at, ready)| *at >= self.fault_at && !ready[node])
    }

    pub(super) fn runs_of(&self, room: &str) -> Vec<usize> {
        (0..self.runs.len()).filter(|run| self.runs[*run].room == room).collect()
    }

    /// Returns a member's successful calls with their runs.
    pub(super) fn responses(&self, member: usize) -> Vec<(&Call, usize)> {
        let calls = self.calls.iter().filter(|call| call.caller == Caller::Member(member));
        calls.filter_map(|call| Some((call, *call.result.as_ref().ok()?))).collect()
    }

    /// Whether the state after `run` contains the change of `earlier`.
    pub(super) fn builds_on(&self, run: usize, earlier: usize) -> bool {
        successors(Some(run), |run| self.runs[*run].previous).any(|run| run == earlier)
    }

    /// Whether a newer copy of the room had already handled a call.
    pub(super) fn is_superseded(&self, run: usize) -> bool {
        let Run { room, token, .. } = &self.runs[run];
        self.runs[..run].iter().any(|other| other.room == *room && other.token > *token)
    }
}
