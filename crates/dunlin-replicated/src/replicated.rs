//! [`Replicated`]: a program's state with everything else that its members must agree on.
//!
//! - `replicated/envelope.rs`: the format of a log entry.
//! - `replicated/snapshot.rs`: the format of a snapshot.
//!
//! Invariants: a numbered command reaches the program's `apply` at most once; the time never goes back.

mod envelope;
#[cfg(test)]
mod simulation;
mod snapshot;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_rafthost::clients::{Clients, Seen};
use dunlin_rafthost::entry::{ApplyError, ReadEntry};
use dunlin_rafthost::image::ImageError;
use dunlin_rafthost::limits::REMEMBERED_RESPONSE_LEN_MAX;
use dunlin_rafthost::machine::{Decoded, Export, Image as _, Machine};
use dunlin_rafthost::node::NewGroup;
use dunlin_rafthost::roster::Roster;
use dunlin_rafthttp::raftpb::LogIndex;
use parking_lot::Mutex;
use serde::Serialize;

use self::envelope::Opened;
pub(crate) use self::envelope::{Announcement, Encoded, Note, Probe};
pub use self::envelope::{Envelope, Proposed};
pub use self::snapshot::Snapshot;
use self::snapshot::State;
use crate::audit::Vote;
use crate::backend::{Backend, InMemory, Replicable, Step};
use crate::codec::{self, Format};
use crate::events::{self, Emitted};
use crate::observer::Changes;
use crate::state_machine::{Entry, StateMachine};
use crate::versions::{Reply, Versions};

/// The state of a program at one index.
pub(crate) type FrozenOf<S> = <<S as Replicable>::Backend as Backend>::Frozen;

/// The whole replicated state of a group.
pub struct Replicated<S: Replicable> {
    backend: S::Backend,
    ledger: Ledger,
    /// What the latest entries mean for this member. Its observer takes them.
    notices: Mutex<Vec<Notice<S>>>,
    /// Each [`Check`] holds a clone, so that only one runs at a time.
    checking: Arc<()>,
    outputs: OutputEncoder,
}

/// Encodes the outputs that retries receive. Equal ones in a row, such as `()`, share their bytes.
#[derive(Default)]
struct OutputEncoder {
    buffer: Vec<u8>,
    last: Bytes,
}

impl OutputEncoder {
    /// Returns `None` if the output is too large, or can't be encoded.
    fn encode(&mut self, output: &impl Serialize) -> Option<Bytes> {
        codec::encode_into(output, Format::MarkedPlain, REMEMBERED_RESPONSE_LEN_MAX, &mut self.buffer)
            .ok()?;
        if self.last != self.buffer {
            self.last = Bytes::copy_from_slice(&self.buffer);
        }
        Some(self.last.clone())
    }
}

/// Everything but the program's state.
#[derive(Clone, Default)]
struct Ledger {
    applied: LogIndex,
    /// The latest time in any command, in microseconds since 1970.
    time_us: u64,
    roster: Roster,
    /// Each client's last output, unless it was too large or there was none.
    clients: Clients<Option<Bytes>>,
    versions: Arc<Versions>,
    local: Arc<Local>,
}

/// What this member's snapshots have found out. It isn't replicated.
#[derive(Default)]
struct Local {
    /// Length of the state in the last one.
    state_len: AtomicU64,
    /// Whether the state doesn't load from [`Format::Binary`].
    is_plain: AtomicBool,
    /// Whether this is a new group's first state. All members load it, so it may change on the way.
    is_restored: bool,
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

/// Something for this member to do after an entry.
pub(crate) enum Notice<S: Replicable> {
    Events(Vec<Emitted>),
    Versions(Arc<Versions>),
    /// A member has asked for a check.
    CheckWanted,
    Probe(Probe),
    Reply(Reply),
    /// `None` if this member can't take part.
    Check(Option<Check<S>>),
    /// A vote, and the current voters.
    Vote(Vote, Vec<u64>),
}

/// The state at a check.
pub(crate) struct Check<S: Replicable> {
    pub(crate) index: LogIndex,
    pub(crate) state: Result<FrozenOf<S>, String>,
    _turn: Arc<()>,
}

impl Ledger {
    fn takes_binary(&self) -> bool {
        takes_binary(&self.roster, &self.versions)
    }
}

/// Whether all members know [`Format::Binary`], which came with the announcements.
pub(crate) fn takes_binary(roster: &Roster, versions: &Versions) -> bool {
    roster.members().all(|member| versions.builds.contains_key(&member.id))
}

pub(crate) fn voters_of(roster: &Roster) -> Vec<u64> {
    roster.members().filter(|member| !member.is_learner).map(|member| member.id).collect()
}

impl<S: StateMachine> Replicated<S> {
    /// The program's state.
    pub const fn state(&self) -> &S {
        self.backend.get()
    }

    pub(crate) fn into_state(self) -> S {
        self.backend.into_state()
    }
}

impl<S: Replicable> Replicated<S> {
    fn new(backend: S::Backend, ledger: Ledger) -> Self {
        Self {
            backend,
            ledger,
            notices: Mutex::default(),
            checking: Arc::default(),
            outputs: OutputEncoder::default(),
        }
    }

    /// Limits the number of remembered clients. All members of a group must use the same limit.
    pub const fn limit_clients(&mut self, count_max: usize) {
        self.ledger.clients.limit(count_max);
    }

    /// The program's state, unless the member has closed it.
    pub(crate) fn view(&self) -> Option<&S::State> {
        self.backend.state()
    }

    pub(crate) fn stored_index(&self) -> u64 {
        self.backend.stored_index()
    }

    pub(crate) const fn versions(&self) -> &Arc<Versions> {
        &self.ledger.versions
    }

    pub(crate) fn take_notices(&self) -> Vec<Notice<S>> {
        std::mem::take(&mut self.notices.lock())
    }

    /// Captures everything for a backup, or returns `None` while a snapshot or a check prevents that.
    pub(crate) fn full_image(&mut self) -> Option<Snapshot<FrozenOf<S>>> {
        let frozen = self.backend.freeze()?;
        Some(Snapshot::new(self.ledger.clone(), frozen.map(State::Frozen)))
    }

    /// Turns this into the first state of a restored group, whose index and time are above the old one's.
    pub(crate) fn into_new_group(mut self, group: NewGroup) -> Option<Self> {
        let now_us =
            u64::try_from(group.now.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()).ok()?;
        let versions = Versions { accepted: self.ledger.versions.accepted.clone(), ..Versions::default() };
        self.ledger = Ledger {
            applied: group.advance(self.ledger.applied)?,
            time_us: now_us.max(self.ledger.time_us.checked_add(1)?),
            roster: group.roster,
            versions: Arc::new(versions),
            local: Arc::new(Local { is_restored: true, ..Local::default() }),
            ..Ledger::default()
        };
        Some(self)
    }

    fn notify(&mut self, notice: Notice<S>) {
        self.notices.get_mut().push(notice);
    }

    /// Returns the outcome of a command that must not be applied.
    fn settled_outcome(&self, number: (u64, u64)) -> Option<Outcome<S::Output>> {
        match self.ledger.clients.find(number) {
            Seen::New => None,
            Seen::Before(output) => {
                let output =
                    output.as_ref().and_then(|output| codec::decode(output, Format::MarkedPlain).ok());
                Some(output.map_or(Outcome::NoOutput, Outcome::Output))
            }
            Seen::Forgotten => Some(Outcome::Forgotten),
            Seen::Gap { last } => Some(Outcome::Gap(last)),
        }
    }

    /// Records a new entry, and returns its command unless the state needs none.
    fn admit(
        &mut self,
        index: LogIndex,
        opened: &mut Opened<S::Command, S::Output>,
    ) -> Option<Step<S::Command>> {
        self.ledger.clients.remember(opened.number, index, || None);
        opened.outcome = Some(Outcome::NoOutput);

        if self.ledger.versions.lacks(&opened.features) {
            Arc::make_mut(&mut self.ledger.versions).accepted.extend(&opened.features);
            self.notify(Notice::Versions(self.ledger.versions.clone()));
        }

        let (command, encoded) = opened.command.take().filter(|_| index > self.stored_index())?;
        let entry = Entry::new(index, UNIX_EPOCH + Duration::from_micros(self.ledger.time_us));
        Some(Step { command, encoded, entry })
    }

    fn handle_note(&mut self, index: LogIndex, note: Note) {
        let notice = match note {
            Note::Announcement(announcement) => {
                self.record_build(announcement);
                Notice::CheckWanted
            }
            Note::Probe(probe) => Notice::Probe(probe),
            Note::Reply(reply) => Notice::Reply(reply),
            Note::Check(()) => Notice::Check(self.begin_check(index)),
            Note::Vote(vote) => Notice::Vote(vote, voters_of(&self.ledger.roster)),
        };
        self.notify(notice);
    }

    fn record_build(&mut self, Announcement { member, build }: Announcement) {
        let Ledger { versions, roster, .. } = &mut self.ledger;
        let builds = &mut Arc::make_mut(versions).builds;
        builds.insert(member, build);
        builds.retain(|member, _| !roster.is_removed(*member));
        self.notify(Notice::Versions(self.ledger.versions.clone()));
    }

    fn begin_check(&mut self, index: LogIndex) -> Option<Check<S>> {
        let is_checking = Arc::strong_count(&self.checking) > 1;
        if is_checking || index <= self.stored_index() {
            return None;
        }
        Some(Check { index, state: self.backend.freeze()?, _turn: self.checking.clone() })
    }
}

impl<S: Replicable> Machine for Replicated<S> {
    type Command = Opened<S::Command, S::Output>;
    type Outcome = Outcome<S::Output>;
    type Image = Snapshot<FrozenOf<S>>;
    type Observer = Changes<S>;

    const IS_TIMED: bool = true;
    const IS_ON_DISK: bool = S::Backend::IS_ON_DISK;

    fn open(dir: &Path, image: Option<&mut impl Read>) -> Result<Self, ImageError> {
        let (ledger, backend) = match image {
            Some(image) => snapshot::read(image, |stored| S::Backend::open(dir, Some(stored)))?,
            None => (Ledger::default(), S::Backend::open(dir, None)?),
        };
        Ok(Self::new(backend, ledger))
    }

    fn decode(index: LogIndex, data: &Bytes) -> Result<Decoded<Self::Command>, ApplyError> {
        Envelope::open(index, data)
    }

    /// Applies the next commands to the program's state, and leaves each outcome in its entry. A batch ends
    /// before a note, which may need the state at its index, and before a retry, which needs an earlier
    /// output.
    fn prepare(&mut self, upcoming: &mut [ReadEntry<Self>]) -> Result<(), ApplyError> {
        let count_max = if Self::IS_ON_DISK { upcoming.len() } else { 1 };
        let commands = upcoming.iter_mut().take(count_max).map_while(ReadEntry::command_mut);
        let mut batch = Vec::new();
        let mut waiting = Vec::new();
        for (index, opened) in
            commands.take_while(|(_, opened)| opened.outcome.is_none() && opened.note.is_none())
        {
            let settled = self.settled_outcome(opened.number);
            if settled.is_some() && !batch.is_empty() {
                break;
            }

            self.ledger.time_us = self.ledger.time_us.max(opened.time_us);
            if settled.is_some() {
                opened.outcome = settled;
            } else if let Some(step) = self.admit(index, opened) {
                batch.push(step);
                waiting.push((index, opened));
            }
        }

        let Some((first, _)) = waiting.first() else { return Ok(()) };
        let (outputs, events) = events::capture(|| self.backend.apply(batch));
        let outputs = outputs.map_err(|reason| ApplyError::Store { index: *first, reason })?;
        if !events.is_empty() {
            self.notify(Notice::Events(events));
        }

        for ((index, opened), output) in waiting.into_iter().zip(outputs) {
            self.ledger.clients.set_outcome(opened.number.0, index, || self.outputs.encode(&output));
            opened.outcome = Some(Outcome::Output(output));
        }
        Ok(())
    }

    fn apply(&mut self, index: LogIndex, opened: Self::Command) -> Self::Outcome {
        self.ledger.applied = index;
        // Releases before 0.2.0 take the time of a note too.
        self.ledger.time_us = self.ledger.time_us.max(opened.time_us);
        if let Some(note) = opened.note {
            self.handle_note(index, note);
        }
        opened.outcome.unwrap_or(Outcome::NoOutput)
    }

    fn skip(&mut self, index: LogIndex) {
        self.ledger.applied = index;
    }

    fn applied(&self) -> LogIndex {
        self.ledger.applied
    }

    fn roster_mut(&mut self) -> &mut Roster {
        &mut self.ledger.roster
    }

    fn state_len(&self) -> u64 {
        self.ledger.local.state_len.load(Ordering::Relaxed)
    }

    fn image(&mut self) -> Option<Self::Image> {
        match self.backend.sync().transpose() {
            Some(location) => Some(Snapshot::new(self.ledger.clone(), location.map(State::OnDisk))),
            None => self.full_image(),
        }
    }

    fn export(&self) -> io::Result<Export> {
        let frozen = self.backend.export().map_err(io::Error::other)?;
        Ok(Box::new(move |mut image, mut output| {
            let read = snapshot::read(&mut image, |_| Ok(()));
            let (ledger, ()) = read.map_err(|error| io::Error::other(chain(&error)))?;
            Snapshot::new(ledger, Ok(State::Frozen(frozen))).write(&mut output)
        }))
    }

    fn remove_unused(&self) {
        self.backend.remove_unused();
    }

    fn close(&mut self) {
        self.backend.close();
    }

    /// Only checks the framing. If this program can't read the state, installing it stops the member.
    fn check_image(input: &mut impl Read) -> Result<LogIndex, ImageError> {
        snapshot::check(input)
    }
}

impl<S: Replicable> AsRef<Roster> for Replicated<S> {
    fn as_ref(&self) -> &Roster {
        &self.ledger.roster
    }
}

impl<S: StateMachine> Default for Replicated<S> {
    fn default() -> Self {
        Self::new(InMemory::new(S::default()), Ledger::default())
    }
}

impl<S: StateMachine> Clone for Replicated<S> {
    fn clone(&self) -> Self {
        Self::new(InMemory::new(self.state().clone()), self.ledger.clone())
    }
}

impl<S: Replicable> fmt::Debug for Replicated<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicated").field("applied", &self.ledger.applied).finish_non_exhaustive()
    }
}
