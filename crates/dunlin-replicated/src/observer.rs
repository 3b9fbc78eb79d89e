//! What a running member does beside applying entries: it wakes readers and subscribers, passes notes to
//! `versions.rs`, `audit.rs` and `duties.rs`, starts checks while it leads, and records metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use bytes::Bytes;
use dunlin_rafthost::consensus::Role;
use dunlin_rafthost::machine::Observer;
use dunlin_rafthost::node::{NodeConfig, State};
use metrics::{gauge, histogram};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use crate::audit::{Audit, Finding};
use crate::backend::Replicable;
use crate::events::Topics;
use crate::replicated::{Check, Envelope, Note, Notice, Outcome, Probe, Replicated};
use crate::versions::Readers;

/// How long the next commands wait for the readers that have waited for the last ones.
const READERS_TURN: Duration = Duration::from_millis(2);
const READERS_POLL: Duration = Duration::from_micros(20);

/// The fewest ticks between two checks.
const CHECK_TICKS_MIN: u32 = 10;

/// Checks read at most this many bytes of the state per second on average, which takes about 1% of a core.
const CHECK_RATE: u64 = 4 * 1024 * 1024;

/// The most probes that wait for this member's reply. They share the bytes of their entries.
const PROBES_MAX: usize = 16_384;

/// The part of a member that isn't replicated.
pub struct Changes<S: Replicable> {
    /// Signals that the state may have changed.
    pub(crate) changed: watch::Sender<()>,
    /// Signals that the state is unlocked. Each receiver is a reader that has found it locked.
    pub(crate) unlocked: watch::Sender<()>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) readers: watch::Sender<Readers>,
    pub(crate) audit: Mutex<Audit>,
    pub(crate) finding: watch::Sender<Finding>,
    /// Signals that this member has missed a check, or has loaded a state that none has covered.
    pub(crate) needs_check: Notify,
    /// Whether this process has announced itself. It skips the checks before that, because their votes may be
    /// from processes that have ended, and that had another `apply`.
    pub(crate) has_announced: AtomicBool,
    checks: mpsc::Sender<Check<S>>,
    probes: mpsc::Sender<Probe>,
    queues: Mutex<Option<Queues<S>>>,
    schedule: Mutex<CheckSchedule>,
    tick: Duration,
}

/// The work that waits for `duties.rs`.
pub(crate) struct Queues<S: Replicable> {
    pub(crate) checks: mpsc::Receiver<Check<S>>,
    pub(crate) probes: mpsc::Receiver<Probe>,
}

#[derive(Default)]
struct CheckSchedule {
    /// Whether a command or an announcement has followed the last check.
    is_wanted: bool,
    /// This member's ticks as the leader since it proposed one.
    ticks: u32,
    /// The state's length at this member's last check.
    state_len: u64,
}

/// What the entries of one batch have caused.
pub struct Pending<S: Replicable> {
    has_changed: bool,
    /// Whether a command has followed the last check among the notices.
    has_unchecked: bool,
    has_installed: bool,
    notices: Vec<Notice<S>>,
}

impl<S: Replicable> Changes<S> {
    /// Returns the queues to their only consumer.
    pub(crate) fn take_queues(&self) -> Queues<S> {
        self.queues.lock().take().expect("a member has one supervisor")
    }

    pub(crate) fn set_state_len(&self, len: u64) {
        self.schedule.lock().state_len = len;
        gauge!("dunlin_replicated_state_bytes").set(len as f64);
    }

    pub(crate) fn report(&self, finding: Option<Finding>) {
        if self.audit.lock().needs_check() {
            self.needs_check.notify_one();
        }

        let Some(finding) = finding else { return };
        self.finding.send_if_modified(|known| {
            let is_news = *known != finding && !matches!(known, Finding::Odd(_));
            if is_news {
                *known = finding;
            }
            is_news
        });
    }

    fn handle_notice(&self, notice: Notice<S>) {
        match notice {
            Notice::Events(events) => self.topics.deliver(events),
            Notice::Versions(versions) => {
                self.readers.send_modify(|readers| readers.handle_versions(versions));
            }
            Notice::Reply(reply) => self.readers.send_modify(|readers| readers.handle_reply(reply)),
            Notice::Probe(probe) => drop(self.probes.try_send(probe)),
            Notice::CheckWanted => self.schedule.lock().is_wanted = true,
            Notice::Check(check) => {
                self.schedule.lock().is_wanted = false;
                let check = check.filter(|_| self.has_announced.load(Ordering::Relaxed));
                if check.is_none_or(|check| self.checks.try_send(check).is_err()) {
                    self.needs_check.notify_one();
                }
            }
            Notice::Vote(vote, voters) => {
                let finding = self.audit.lock().handle_logged(vote, &voters);
                self.report(finding);
            }
        }
    }

    /// Readers must not block their runtime's threads, which also send the heartbeats. So they only try the
    /// lock, and would never get it between two batches of commands without this pause.
    fn let_readers_in(&self) {
        if self.unlocked.send(()).is_ok() {
            let begin = Instant::now();
            while !self.unlocked.is_closed() && begin.elapsed() < READERS_TURN {
                thread::sleep(READERS_POLL);
            }
        }
    }
}

impl<S: Replicable> Observer<Replicated<S>> for Changes<S> {
    type Pending = Pending<S>;

    fn new(machine: &Replicated<S>, config: &NodeConfig) -> Self {
        let mut readers = Readers::default();
        readers.handle_versions(machine.versions().clone());
        let (checks, queued_checks) = mpsc::channel(1);
        let (probes, queued_probes) = mpsc::channel(PROBES_MAX);

        Self {
            changed: watch::Sender::new(()),
            unlocked: watch::Sender::new(()),
            topics: Arc::default(),
            readers: watch::Sender::new(readers),
            audit: Mutex::new(Audit::new(config.id.0)),
            finding: watch::Sender::new(Finding::Agreed),
            needs_check: Notify::new(),
            has_announced: AtomicBool::new(false),
            checks,
            probes,
            queues: Mutex::new(Some(Queues { checks: queued_checks, probes: queued_probes })),
            schedule: Mutex::default(),
            tick: config.tick,
        }
    }

    fn handle_outcome(
        &self,
        machine: &Replicated<S>,
        outcome: &Outcome<S::Output>,
        pending: &mut Pending<S>,
    ) {
        let is_command = matches!(outcome, Outcome::Output(_));
        pending.has_changed |= is_command;
        pending.has_unchecked |= is_command;
        for notice in machine.take_notices() {
            pending.has_unchecked &= !matches!(notice, Notice::Check(_));
            pending.notices.push(notice);
        }
    }

    fn handle_installed(&self, machine: &Replicated<S>, pending: &mut Pending<S>) {
        pending.has_changed = true;
        pending.has_installed = true;
        pending.notices.push(Notice::Versions(machine.versions().clone()));
    }

    fn publish(&self, pending: Pending<S>) {
        for notice in pending.notices {
            self.handle_notice(notice);
        }
        if pending.has_unchecked {
            self.schedule.lock().is_wanted = true;
        }
        if pending.has_installed {
            self.topics.report_gap();
            self.needs_check.notify_one();
        }

        if pending.has_changed {
            // Usually no reader is waiting.
            self.changed.send(()).ok();
        }
        self.let_readers_in();
    }

    fn poll_commands(&self) -> Vec<Bytes> {
        let mut schedule = self.schedule.lock();
        schedule.ticks = schedule.ticks.saturating_add(1);
        let pause = Duration::from_secs(schedule.state_len / CHECK_RATE);
        let has_paused =
            schedule.ticks >= CHECK_TICKS_MIN && self.tick.saturating_mul(schedule.ticks) >= pause;
        if !schedule.is_wanted || !has_paused {
            return Vec::new();
        }

        schedule.ticks = 0;
        vec![Envelope::of_note(Note::Check(())).seal((0, 0), 0)]
    }

    fn handle_state(&self, state: &State) {
        gauge!("dunlin_replicated_is_leader").set(f64::from(u8::from(state.role == Role::Leader)));
        gauge!("dunlin_replicated_has_leader").set(f64::from(u8::from(state.leader != 0)));
        gauge!("dunlin_replicated_applied_index").set(state.applied as f64);
        gauge!("dunlin_replicated_apply_lag_entries")
            .set(state.committed.saturating_sub(state.applied) as f64);
        gauge!("dunlin_replicated_log_bytes").set(state.log_len as f64);

        let slowest = state.progress.iter().map(|member| member.matched).min().unwrap_or(state.committed);
        gauge!("dunlin_replicated_follower_lag_entries").set(state.committed.saturating_sub(slowest) as f64);
    }

    fn handle_sync(&self, took: Duration) {
        histogram!("dunlin_replicated_sync_seconds").record(took);
    }

    fn handle_snapshot(&self, took: Duration) {
        histogram!("dunlin_replicated_snapshot_seconds").record(took);
    }
}

impl<S: Replicable> Default for Pending<S> {
    fn default() -> Self {
        Self { has_changed: false, has_unchecked: false, has_installed: false, notices: Vec::new() }
    }
}

impl<S: Replicable> fmt::Debug for Pending<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("has_changed", &self.has_changed).finish_non_exhaustive()
    }
}

impl<S: Replicable> fmt::Debug for Changes<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("finding", &*self.finding.borrow()).finish_non_exhaustive()
    }
}
