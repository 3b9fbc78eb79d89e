//! [`Replicated`]: a program's state with everything else that its members must agree on.
//!
//! - `replicated/envelope.rs`: the format of a log entry.
//! - `replicated/snapshot.rs`: the format of a snapshot.
//!
//! Invariants: a numbered command reaches [`StateMachine::apply`] at most once; the time never goes back.

mod envelope;
mod snapshot;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_rafthost::clients::{Clients, Seen};
use dunlin_rafthost::entry::ApplyError;
use dunlin_rafthost::image::ImageError;
use dunlin_rafthost::limits::REMEMBERED_ANSWER_LEN_MAX;
use dunlin_rafthost::machine::{Decoded, Machine, Observer};
use dunlin_rafthost::node::NodeConfig;
use dunlin_rafthost::roster::Roster;
use dunlin_rafthttp::raftpb::LogIndex;
use tokio::sync::watch;

pub use self::envelope::Envelope;
use self::envelope::Opened;
pub use self::snapshot::Snapshot;
use crate::codec;
use crate::state_machine::{Entry, StateMachine};

/// How long the next commands wait for the readers that have waited for the last ones.
const READERS_TURN: Duration = Duration::from_millis(2);
const READERS_POLL: Duration = Duration::from_micros(20);

/// The whole replicated state of a group.
#[derive(Clone, Default)]
pub struct Replicated<S> {
    state: S,
    applied: LogIndex,
    /// The latest time in any command, in microseconds since 1970.
    time_us: u64,
    roster: Roster,
    /// Each client's last output, unless it was too large or there was none.
    clients: Clients<Option<Bytes>>,
    /// Length of the last snapshot, which its writer reports.
    snapshot_len: Arc<AtomicU64>,
}

/// What became of a command.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome<O> {
    /// It was applied, now or before.
    Output(O),
    /// It has no operation, or was applied before and its output wasn't kept.
    NoOutput,
    /// It was not applied, because its client is unknown.
    Forgotten,
    /// It was not applied, because its client's last number is this one.
    Gap(u64),
}

impl<S> Replicated<S> {
    /// The program's state.
    pub const fn state(&self) -> &S {
        &self.state
    }

    pub(crate) fn into_state(self) -> S {
        self.state
    }

    /// Limits the number of remembered clients. All members of a group must use the same limit.
    pub const fn limit_clients(&mut self, count_max: usize) {
        self.clients.limit(count_max);
    }
}

impl<S: StateMachine> Machine for Replicated<S> {
    type Command = Opened<S::Command>;
    type Outcome = Outcome<S::Output>;
    type Image = Snapshot<S>;
    type Observer = Changes;

    const IS_TIMED: bool = true;

    fn decode(index: LogIndex, data: &Bytes) -> Result<Decoded<Self::Command>, ApplyError> {
        Envelope::open(index, data)
    }

    fn apply(&mut self, index: LogIndex, opened: Self::Command) -> Self::Outcome {
        let Opened { number, time_us, command } = opened;
        self.applied = index;
        self.time_us = self.time_us.max(time_us);
        match self.clients.find(number) {
            Seen::New => {}
            Seen::Before(output) => {
                let output = output.as_ref().and_then(|output| codec::decode(output).ok());
                return output.map_or(Outcome::NoOutput, Outcome::Output);
            }
            Seen::Forgotten => return Outcome::Forgotten,
            Seen::Gap { last } => return Outcome::Gap(last),
        }

        let entry = Entry::new(index, UNIX_EPOCH + Duration::from_micros(self.time_us));
        let output = command.map(|command| self.state.apply(command, entry));
        let encoded = || Some(codec::encode(output.as_ref()?, REMEMBERED_ANSWER_LEN_MAX).ok()?.into());
        self.clients.remember(number, index, encoded);
        output.map_or(Outcome::NoOutput, Outcome::Output)
    }

    fn skip(&mut self, index: LogIndex) {
        self.applied = index;
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn roster_mut(&mut self) -> &mut Roster {
        &mut self.roster
    }

    fn state_len(&self) -> u64 {
        self.snapshot_len.load(Ordering::Relaxed)
    }

    fn image(&self) -> Snapshot<S> {
        Snapshot::of(self.clone())
    }

    fn read_image(input: &mut impl Read) -> Result<Self, ImageError> {
        snapshot::read(input)
    }

    /// Only checks the framing. If this program can't read the state, installing it stops the member.
    fn check_image(input: &mut impl Read) -> Result<LogIndex, ImageError> {
        snapshot::check(input)
    }
}

impl<S> AsRef<Roster> for Replicated<S> {
    fn as_ref(&self) -> &Roster {
        &self.roster
    }
}

impl<S> fmt::Debug for Replicated<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicated").field("applied", &self.applied).finish_non_exhaustive()
    }
}

/// Wakes the callers that wait for the state.
#[derive(Debug)]
pub struct Changes {
    /// Signals that the state may have changed.
    pub(crate) changed: watch::Sender<()>,
    /// Signals that the state is unlocked. Each receiver is a reader that has found it locked.
    pub(crate) unlocked: watch::Sender<()>,
}

impl<S: StateMachine> Observer<Replicated<S>> for Changes {
    /// Whether the state may have changed.
    type Pending = bool;

    fn new(_: &Replicated<S>, _: &NodeConfig) -> Self {
        Self { changed: watch::Sender::new(()), unlocked: watch::Sender::new(()) }
    }

    fn handle_outcome(&self, _: &Replicated<S>, outcome: &Outcome<S::Output>, has_changed: &mut bool) {
        *has_changed |= matches!(outcome, Outcome::Output(_));
    }

    fn handle_installed(&self, _: &Replicated<S>, has_changed: &mut bool) {
        *has_changed = true;
    }

    fn publish(&self, has_changed: bool) {
        if has_changed {
            // Usually no reader is waiting.
            self.changed.send(()).ok();
        }
        // Readers must not block their runtime's threads, which also send the heartbeats. So they only try
        // the lock, and would never get it between two batches of commands without this pause.
        if self.unlocked.send(()).is_ok() {
            let begin = Instant::now();
            while !self.unlocked.is_closed() && begin.elapsed() < READERS_TURN {
                thread::sleep(READERS_POLL);
            }
        }
    }
}
