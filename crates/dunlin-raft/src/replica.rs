//! Runs an application's share of Raft in the right order, so that a forgotten duty is a compile error.
//!
//! Uses only the public methods of [`Raft`], and does no I/O of its own. Invariant: between two calls, every
//! write that was handed out is durable, and every entry that was handed out is applied.

use std::num::NonZeroU64;

use bytes::Bytes;
use dunlin_raftpb::{ConfChangeV2, ConfState, DecodeError, Entry, Message, Snapshot, SnapshotMetadata};

use crate::limits::{READS_MAX, SNAPSHOT_INTERVAL_DEFAULT};
use crate::{ChangeError, Raft, ReadState, Ready, Status, Write, change_in};

/// The disk, network and state machine of a [`Replica`].
#[expect(clippy::missing_errors_doc, reason = "all errors mean the same, which `Error` documents")]
pub trait Application {
    /// A failure that stops the member, such as a disk error. A command that the state machine rejects is not
    /// one: it is in the log, so it would stop every member, even after a restart.
    type Error: From<DecodeError>;

    /// Stores the snapshot, entries and hard state of `write`, and returns once they are durable.
    fn persist(&mut self, write: &Write) -> Result<(), Self::Error>;

    /// Sends messages, which may be lost. `status` is for transports that validate responses against it.
    /// Report the outcome of each snapshot message to [`Raft::handle_snapshot_sent`].
    fn send(&mut self, messages: Vec<Message>, status: &Status);

    /// Applies a committed command to the state machine. Empty entries, which Raft adds itself, are skipped.
    fn apply(&mut self, entry: &Entry) -> Result<(), Self::Error>;

    /// Decides whether a committed configuration change takes effect. All members must decide alike, so use
    /// only replicated state. By default, every change does.
    fn admit_change(&mut self, _change: &ConfChangeV2) -> bool {
        true
    }

    /// Updates the transport's peers after an admitted change. `outcome` is the new configuration, or the
    /// reason why Raft kept the old one. The founding members are added this way too.
    fn change_members(
        &mut self,
        change: &ConfChangeV2,
        outcome: Result<&ConfState, ChangeError>,
    ) -> Result<(), Self::Error>;

    /// Serializes the state machine and the members' addresses. Once you have stored the result with
    /// `metadata`, you can delete the entries up to its index from disk.
    fn snapshot(&mut self, metadata: &SnapshotMetadata) -> Result<Bytes, Self::Error>;

    /// Replaces the state machine and the transport's peers with those in a snapshot, which was either
    /// recovered at startup or sent by the leader.
    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), Self::Error>;

    /// Serves the read that passed `context` to [`Raft::read_index`]. The state machine now reflects
    /// everything that was committed before that call.
    fn read(&mut self, context: Bytes);
}

/// A [`Raft`] member together with its [`Application`].
///
/// Pass inputs to [`raft_mut`](Self::raft_mut), then call [`advance`](Self::advance). The member waits for
/// each write and snapshot. To handle messages in the meantime, use [`Raft::poll`] instead of this type.
#[derive(Debug)]
pub struct Replica<A> {
    raft: Raft,
    application: A,
    snapshot_interval: NonZeroU64,
    /// Confirmed reads whose index hasn't been applied yet.
    reads: Vec<ReadState>,
    has_failed: bool,
}

impl<A: Application> Replica<A> {
    /// Takes a newly created member, and restores `application` from its recovered snapshot, if any.
    ///
    /// # Errors
    ///
    /// Returns the error of [`Application::restore`].
    pub fn new(raft: Raft, mut application: A) -> Result<Self, A::Error> {
        if let Some(snapshot) = raft.snapshot() {
            application.restore(snapshot)?;
        }

        let snapshot_interval = SNAPSHOT_INTERVAL_DEFAULT;
        Ok(Self { raft, application, snapshot_interval, reads: Vec::new(), has_failed: false })
    }

    /// Sets the number of entries between snapshots. Half as many stay in memory after a snapshot, so that a
    /// follower that lags a little doesn't need it. Default: [`SNAPSHOT_INTERVAL_DEFAULT`].
    #[must_use]
    pub const fn with_snapshot_interval(mut self, entries: NonZeroU64) -> Self {
        self.snapshot_interval = entries;
        self
    }

    /// Returns the member.
    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Returns the member, for ticks, messages, proposals, reads and the transport's reports. Don't poll it.
    pub const fn raft_mut(&mut self) -> &mut Raft {
        &mut self.raft
    }

    /// Returns the application.
    pub const fn application(&self) -> &A {
        &self.application
    }

    /// Returns the application. Only committed entries may change its replicated state.
    pub const fn application_mut(&mut self) -> &mut A {
        &mut self.application
    }

    /// Does all the work that the inputs since the last call have caused.
    ///
    /// # Errors
    ///
    /// Returns the application's first error. Drop the replica, and restart the member from its disk.
    ///
    /// # Panics
    ///
    /// Panics if a previous call failed, because the member would acknowledge entries that it hasn't stored.
    pub fn advance(&mut self) -> Result<(), A::Error> {
        assert!(!self.has_failed, "a replica that has failed must restart from its disk");

        // The flag stays set if the application returns an error or panics.
        self.has_failed = true;
        while let Some(ready) = self.raft.poll() {
            self.handle_ready(ready)?;
        }
        self.has_failed = false;
        Ok(())
    }

    fn handle_ready(&mut self, ready: Ready) -> Result<(), A::Error> {
        let Ready { number, messages, write, committed, read_states, wants_snapshot } = ready;
        self.send(messages);

        if let Some(write) = write {
            self.application.persist(&write)?;
            if let Some(snapshot) = &write.snapshot {
                self.application.restore(snapshot)?;
            }
            self.send(write.messages);
            self.raft.handle_written(number);
        }

        for entry in &committed {
            self.apply(entry)?;
        }
        self.serve_reads(read_states);

        let covered = self.raft.snapshot().map_or(0, |snapshot| snapshot.metadata.index);
        let uncovered = self.raft.status().applied - covered;
        if uncovered >= self.snapshot_interval.get() || (wants_snapshot && uncovered > 0) {
            self.take_snapshot()?;
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        if !messages.is_empty() {
            self.application.send(messages, &self.raft.status());
        }
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), A::Error> {
        if let Some(change) = change_in(entry)? {
            if self.application.admit_change(&change) {
                let outcome = self.raft.apply_change(&change);
                self.application.change_members(&change, outcome)?;
            }
        } else if !entry.data.is_empty() {
            self.application.apply(entry)?;
        }

        self.raft.handle_applied(entry.index);
        Ok(())
    }

    fn serve_reads(&mut self, confirmed: Vec<ReadState>) {
        let applied = self.raft.status().applied;
        self.reads.extend(confirmed);
        for read in self.reads.extract_if(.., |read| read.index <= applied) {
            self.application.read(read.context);
        }

        // Any read may be lost, so its caller already has a timeout.
        self.reads.truncate(READS_MAX);
    }

    fn take_snapshot(&mut self) -> Result<(), A::Error> {
        let index = self.raft.status().applied;
        let term = self.raft.term_of(index).expect("entries after the last snapshot are never compacted");
        let metadata = SnapshotMetadata { index, term, conf_state: self.raft.conf_state().clone() };
        let data = self.application.snapshot(&metadata)?;

        self.raft.offer_snapshot(Snapshot { data, metadata });
        self.raft.compact((index + 1).saturating_sub(self.snapshot_interval.get() / 2));
        Ok(())
    }
}
