//! The traits that put a state machine on the host. They deal in bytes, and leave the formats to the machine.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::LogIndex;

use crate::driver::RequestId;
use crate::entry::{ApplyError, ReadEntry};
use crate::image::ImageError;
use crate::node::{NodeConfig, State};
use crate::roster::Roster;

/// The replicated state of a group. Machines that apply the same entries must reach the same state.
pub trait Machine: AsRef<Roster> + Sized + Send + Sync + 'static {
    /// A decoded command.
    type Command;
    /// What the proposer of a command receives.
    type Outcome: Send + 'static;
    /// The state at one index.
    type Image: Image;
    /// Reacts to changes on a running member.
    type Observer: Observer<Self>;

    /// Whether the leader adds its time to each command, as [`entry`](crate::entry) describes.
    const IS_TIMED: bool;

    /// Whether it keeps its state in the folder that [`open`](Self::open) receives. Its own images then only
    /// refer to that state, and [`export`](Self::export) adds it for other members.
    const IS_ON_DISK: bool = false;

    /// Creates the machine from an image, or else as it is before the first entry. `dir` may not exist yet.
    ///
    /// # Errors
    ///
    /// [`ImageError`] for the first problem found.
    fn open(dir: &Path, image: Option<&mut impl Read>) -> Result<Self, ImageError>;

    /// Decodes the data of the entry at `index`.
    ///
    /// # Errors
    ///
    /// [`ApplyError`], which stops the member.
    fn decode(index: LogIndex, data: &Bytes) -> Result<Decoded<Self::Command>, ApplyError>;

    /// Lets the machine work on several entries at once. It is called at least once before the first of them
    /// is applied, and no reader sees the machine before the last one is.
    ///
    /// # Errors
    ///
    /// [`ApplyError`], which stops the member.
    fn prepare(&mut self, _upcoming: &mut [ReadEntry<Self>]) -> Result<(), ApplyError> {
        Ok(())
    }

    /// Applies the command of the next entry.
    fn apply(&mut self, index: LogIndex, command: Self::Command) -> Self::Outcome;

    /// Records that the next entry has no command.
    fn skip(&mut self, index: LogIndex);

    /// Last applied index.
    fn applied(&self) -> LogIndex;

    /// The members and identities, for entries that change them.
    fn roster_mut(&mut self) -> &mut Roster;

    /// Approximate size of the state in bytes. The log may grow this large before a snapshot is due.
    fn state_len(&self) -> u64;

    /// Returns a cheap copy if a command would block readers for long. The command is then applied to the
    /// copy, which replaces this machine.
    fn copy_for(&self, _command: &Self::Command) -> Option<Self> {
        None
    }

    /// Captures the current state. Another thread writes the image while this machine continues. Returns
    /// `None` if that isn't possible right now.
    fn image(&mut self) -> Option<Self::Image>;

    /// Captures the state [on disk](Self::IS_ON_DISK).
    ///
    /// # Errors
    ///
    /// If the state can't be read.
    fn export(&self) -> io::Result<Export> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Deletes what older machines have left in its folder. It is called once no restart needs that.
    fn remove_unused(&self) {}

    /// Releases its files, because the member has stopped.
    fn close(&mut self) {}

    /// Checks that an image is intact without keeping its contents, and returns its last applied index.
    ///
    /// # Errors
    ///
    /// [`ImageError`] for the first problem found.
    fn check_image(input: &mut impl Read) -> Result<LogIndex, ImageError>;
}

/// Reads one of a machine's own images, and writes it with the captured state, which may be newer.
pub type Export = Box<dyn FnOnce(&mut dyn Read, &mut dyn Write) -> io::Result<()> + Send>;

/// A command, and what the host needs to know about it.
#[derive(Debug)]
pub struct Decoded<C> {
    /// The command.
    pub command: C,
    /// Lets the proposing member recognize it; 0 if no caller waits for it.
    pub request: RequestId,
    /// Whether it has no operation. Only such an entry can carry a [`Claim`](crate::roster::Claim).
    pub is_empty: bool,
}

/// A machine's state at one index.
pub trait Image: Send + 'static {
    /// Last applied index.
    fn applied(&self) -> LogIndex;

    /// Approximate length of the encoded image in bytes.
    ///
    /// # Errors
    ///
    /// If the state can't be encoded.
    fn encoded_len(&self) -> io::Result<u64>;

    /// Writes the image in the format of [`image`](crate::image).
    ///
    /// # Errors
    ///
    /// If the state can't be encoded, or `output` fails.
    fn write(&self, output: &mut impl Write) -> io::Result<()>;

    /// Reads a written image back, if the machine can't be sure that this works. The log is compacted only
    /// after that.
    ///
    /// # Errors
    ///
    /// [`ImageError`] if a member couldn't restart from the image.
    fn verify(&self, _input: &mut impl Read) -> Result<(), ImageError> {
        Ok(())
    }

    /// Switches to a simpler encoding after one has failed, or has not passed [`verify`](Self::verify).
    /// Returns whether there is one.
    fn simplify(&self) -> bool {
        false
    }
}

/// The part of a state machine that isn't replicated, such as its watches, timers and metrics.
pub trait Observer<M: Machine>: Send + Sync + 'static {
    /// What it collects while the machine is locked.
    type Pending: Default;

    /// Creates the observer of a member that starts with this machine.
    fn new(machine: &M, config: &NodeConfig) -> Self;

    /// Called after each command, before the machine can change again.
    fn handle_outcome(&self, machine: &M, outcome: &M::Outcome, pending: &mut Self::Pending);

    /// Called when a leader's snapshot has replaced the machine, before anyone can read it.
    fn handle_installed(&self, machine: &M, pending: &mut Self::Pending);

    /// Called once the machine is unlocked, before the proposers receive their outcomes.
    fn publish(&self, pending: Self::Pending);

    /// Returns the commands that the leader proposes on this tick. They may be lost, and are never retried.
    fn poll_commands(&self) -> Vec<Bytes> {
        Vec::new()
    }

    /// Called when the member's role, term or leader has changed.
    fn handle_election(&self) {}

    /// Called when the member's state has changed.
    fn handle_state(&self, _state: &State) {}

    /// Called after each synced write to the log.
    fn handle_sync(&self, _took: Duration) {}

    /// Called after each snapshot that the member has written.
    fn handle_snapshot(&self, _took: Duration) {}
}
