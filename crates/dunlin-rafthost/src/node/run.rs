//! The task that owns the driver and receives all of the member's inputs.
//!
//! Each pass of its loop performs the driver's steps (`node/step.rs`), and then waits for one of these:
//!
//! - `run/input.rs`: a message or a request.
//! - `run/results.rs`: a result of the writer thread or the applier thread.
//! - `run/tick.rs`: a tick, which also runs the leader's duties in `node/duties.rs`.
//!
//! `run/publish.rs` shows the outcome to operators, and `node/snapshotting.rs` takes snapshots.

mod input;
mod publish;
mod results;
mod tick;

use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_files::chain;
use dunlin_rafthttp::Transport;
use dunlin_rafthttp::raftpb::{HardState, Message};
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;

pub(crate) use self::input::Input;
use super::applier::{self, Applied, Applier};
use super::schedule::Schedule;
use super::snapshots::Snapshots;
use super::snapshotting::{SnapshotPhase, SnapshotWritten};
use super::state::Health;
use super::step::Unwritten;
use super::ticks::Ticks;
use super::transfer::Outcomes;
use super::writer::{Writer, Written};
use super::{Done, NodeConfig, NodeError, Shared};
use crate::consensus::MemberCore;
use crate::cures::Cures;
use crate::driver::{Driver, OldCopy, RequestId, Stall, WriteJob};
use crate::entry::text_of;
use crate::limits::{READS_GATHER, STEPS_MAX};
use crate::log::{FsDisk, Log};
use crate::machine::{Machine, Observer as _};

/// Why the task exited without being asked to.
pub(super) enum End {
    /// The member cannot continue, for this reason.
    Failed(String),
    /// The group has removed the member, as this text says.
    Removed(String),
    /// A thread exited. Its last result may contain the cause.
    ThreadEnded(&'static str),
}

/// State of the task.
pub(super) struct Runner<M: Machine> {
    pub(super) driver: Driver<MemberCore>,
    pub(super) shared: Arc<Shared<M>>,
    pub(super) transport: Transport,
    pub(super) snapshots: Snapshots,
    pub(super) outcomes: Outcomes,
    ticks: Ticks,
    pub(super) snapshot_tail: u64,
    cures: Cures,
    /// The tasks that a stop waits for.
    pub(super) tasks: TaskTracker,
    pub(super) to_write: mpsc::Sender<WriteJob>,
    written: mpsc::Receiver<Written>,
    pub(super) to_apply: mpsc::Sender<applier::Job>,
    applied: mpsc::Receiver<Applied<M::Image>>,
    snapshot_written: mpsc::Receiver<SnapshotWritten>,
    pub(super) tell_snapshot_written: mpsc::Sender<SnapshotWritten>,
    /// Follow-up work for the writes in progress, in order.
    pub(super) unwritten: VecDeque<Unwritten>,
    /// The hard state, if only its commit index has changed since the last job for the writer.
    pub(super) unsaved_commit: Option<HardState>,
    /// Jobs waiting for space in the applier's queue.
    pub(super) unapplied: VecDeque<applier::Job>,
    /// Bytes of entries waiting to be written.
    pub(super) unwritten_len: u64,
    /// Bytes of entries waiting to be applied.
    pub(super) unapplied_len: u64,
    /// Bytes of appends that were accepted since the driver was last polled.
    pub(super) admitted_len: u64,
    pub(super) is_behind: bool,
    /// Whether this member is a learner that is loading a snapshot. It acknowledges no entries meanwhile, or
    /// it would get its vote before it can serve.
    pub(super) is_loading_learner: bool,
    /// Last applied index at the previous tick.
    applied_at_tick: u64,
    /// Last applied index for which the state's subscribers were woken.
    announced_applied: Cell<u64>,
    sync_took: Duration,
    /// Until when a leader may hold new commands back for the commit of its last batch.
    pub(super) batch_deadline: Instant,
    /// Size of the log on disk, in bytes.
    log_len: u64,
    health: Health,
    /// The stall that was last published.
    stall: Option<Stall>,
    pub(super) schedule: Schedule,
    pub(super) snapshot_phase: SnapshotPhase,
    pub(super) snapshot_failure: Option<String>,
    /// A forwarded membership change that found too few active voters, and the deadline for rechecking it.
    early_change: Option<(Message, Instant)>,
}

/// The components needed to start a member's task.
pub(super) struct Parts<M: Machine> {
    pub(super) driver: Driver<MemberCore>,
    pub(super) log: Log<FsDisk>,
    pub(super) shared: Arc<Shared<M>>,
    pub(super) transport: Transport,
    pub(super) snapshots: Snapshots,
    pub(super) cures: Cures,
}

impl<M: Machine> Runner<M> {
    /// Creates the task's state and spawns the writer and applier threads in `tasks`.
    pub(super) fn new(
        Parts { driver, log, shared, transport, snapshots, cures }: Parts<M>,
        config: &NodeConfig,
        tasks: &TaskTracker,
    ) -> Self {
        // The result queues have capacity for every job in progress, so the threads never block on this task.
        let (to_write, jobs) = mpsc::channel(STEPS_MAX);
        let (tell_written, written) = mpsc::channel(2 * STEPS_MAX);
        let log_len = log.len_bytes();
        let writer = Writer::new(log, jobs, tell_written);
        tasks.spawn_blocking(move || writer.run());

        let (to_apply, jobs) = mpsc::channel(STEPS_MAX);
        let (tell_applied, applied) = mpsc::channel(2 * STEPS_MAX);
        let applier = Applier { shared: shared.clone(), snapshots: snapshots.clone() };
        tasks.spawn_blocking(move || applier.run(jobs, &tell_applied));

        let (tell_snapshot_written, snapshot_written) = mpsc::channel(1);

        Self {
            driver,
            shared,
            transport,
            snapshots,
            outcomes: Outcomes::default(),
            ticks: Ticks::new(Instant::now(), config.tick),
            snapshot_tail: config.snapshot_tail,
            cures,
            tasks: tasks.clone(),
            to_write,
            written,
            to_apply,
            applied,
            snapshot_written,
            tell_snapshot_written,
            unwritten: VecDeque::new(),
            unsaved_commit: None,
            unapplied: VecDeque::new(),
            unwritten_len: 0,
            unapplied_len: 0,
            admitted_len: 0,
            is_behind: false,
            is_loading_learner: false,
            applied_at_tick: 0,
            announced_applied: Cell::new(0),
            sync_took: Duration::ZERO,
            batch_deadline: Instant::now(),
            log_len,
            health: Health::Running,
            stall: None,
            schedule: Schedule::new(config.snapshot_entries, config.snapshot_log_len_min)
                .staggered(config.id.0),
            snapshot_phase: SnapshotPhase::Idle,
            snapshot_failure: None,
            early_change: None,
        }
    }

    /// Runs until the member is stopped or hits a fatal error, then fails all pending requests.
    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Input>) {
        let shared = self.shared.clone();
        let running = async move { self.work(&mut inbox).await };
        let end = futures_util::FutureExt::catch_unwind(AssertUnwindSafe(running)).await;

        let why = match end {
            Ok(Ok(())) => shared.failure.get().cloned(),
            Ok(Err(End::Failed(why))) => Some(why),
            Ok(Err(End::Removed(why))) => {
                shared.is_removed.store(true, Ordering::Release);
                Some(why)
            }
            Ok(Err(End::ThreadEnded(thread))) => Some(format!("{thread} exited unexpectedly")),
            Err(panic) => Some(format!("the Raft core panicked: {}", text_of(panic.as_ref()))),
        };
        match &why {
            Some(why) if shared.is_removed.load(Ordering::Acquire) => {
                tracing::warn!(member = %shared.id.0, why, "voter stopped after its removal");
            }
            Some(why) => tracing::error!(member = %shared.id.0, why, "voter stopped after a fatal error"),
            None => {}
        }

        // Do this first, so callers can see why their requests failed.
        shared.state.send_modify(|state| {
            state.stop(why);
            shared.observer.handle_state(state);
        });
        shared.stop.cancel();
        shared.waiting.lock().stop();
    }

    /// Succeeds if the member was asked to stop.
    async fn work(&mut self, inbox: &mut mpsc::Receiver<Input>) -> Result<(), End> {
        let stop = self.shared.stop.clone();
        let mut tick = pin!(sleep_until(self.ticks.next_timeout()));
        let mut critical = self.transport.critical();
        let mut gather = pin!(sleep(READS_GATHER));
        let mut is_gathering = false;

        loop {
            if let Some(old_copy) = self.driver.old_copy() {
                return Err(self.retire(old_copy).await);
            }
            self.perform_steps().map_err(|end| self.cause_of(end))?;

            let was_gathering = std::mem::replace(&mut is_gathering, self.driver.is_gathering());
            if is_gathering && !was_gathering {
                gather.as_mut().reset(Instant::now() + READS_GATHER);
            }
            if tick.deadline() != self.ticks.next_timeout() {
                // After a `reset`, tokio would still wake the thread at the old time.
                tick.set(sleep_until(self.ticks.next_timeout()));
            }

            let holds_commands = self.driver.holds_commands();
            let mut is_read = false;
            tokio::select! {
                // Handle completed work before new work.
                biased;
                () = stop.cancelled() => return Ok(()),
                Ok(critical) = critical.wait_for(Option::is_some) => {
                    // A member that was unreachable when it was removed learns of its removal from the
                    // others.
                    let why = critical.map_or_else(String::new, |critical| critical.to_string());
                    return Err(End::Removed(why));
                }
                () = &mut tick => self.run_due_ticks(),
                Some(written) = self.written.recv() => self.handle_written(written)?,
                Some(applied) = self.applied.recv() => self.handle_applied(applied)?,
                () = &mut gather, if is_gathering => {
                    is_read = true;
                    self.driver.handle_gathered();
                }
                () = sleep_until(self.batch_deadline), if holds_commands => {}
                Some(result) = self.snapshot_written.recv() => self.handle_snapshot_written(result),
                input = inbox.recv() => {
                    let Some(input) = input else { return Ok(()) };
                    is_read = input.is_read();
                    self.handle_input(input);
                }
                else => return Err(End::ThreadEnded("one of the voter's threads")),
            }

            // Batch everything that other tasks have ready after one runtime turn into the driver's next
            // step: one write, one append per member, and one wakeup per thread. Reads are batched in the
            // driver instead.
            if !is_read {
                yield_now().await;
            }
            self.handle_ready(inbox)?;
        }
    }

    /// Disconnects from the other members, which would otherwise list this one as reachable, and prevents it
    /// from restarting.
    async fn retire(&mut self, old_copy: OldCopy) -> End {
        self.transport.abort();

        let why = old_copy.explain(&self.cures);
        self.shared.retire(why.clone()).await;
        End::Failed(why)
    }

    /// Handles the results and inputs that have arrived.
    fn handle_ready(&mut self, inbox: &mut mpsc::Receiver<Input>) -> Result<(), End> {
        // There are at most as many results as jobs, and no new jobs before the next step.
        while let Ok(written) = self.written.try_recv() {
            self.handle_written(written)?;
        }
        while let Ok(applied) = self.applied.try_recv() {
            self.handle_applied(applied)?;
        }
        take_ready(inbox, |input| self.handle_input(input));
        Ok(())
    }

    /// Replaces a thread's exit with the error it last reported, if any.
    fn cause_of(&mut self, end: End) -> End {
        if !matches!(end, End::ThreadEnded(_)) {
            return end;
        }

        while let Ok(written) = self.written.try_recv() {
            if let Written::Failed(error) = written {
                return End::Failed(chain(&error));
            }
        }
        while let Ok(applied) = self.applied.try_recv() {
            if let Applied::Failed(error) = applied {
                return End::Failed(chain(&error));
            }
        }
        end
    }

    pub(super) fn reject(&self, request: RequestId, error: NodeError) {
        self.shared.waiting.lock().complete(request, Done::Rejected(error));
    }
}

/// Maximum number of inputs handled before polling the driver, so a steady stream of input can't delay its
/// next step.
const INPUTS_AT_A_TIME: usize = 256;

/// Takes inputs that have arrived, up to [`INPUTS_AT_A_TIME`].
fn take_ready<T>(inbox: &mut mpsc::Receiver<T>, handle: impl FnMut(T)) {
    std::iter::from_fn(|| inbox.try_recv().ok()).take(INPUTS_AT_A_TIME).for_each(handle);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_input_does_not_delay_the_next_step() {
        let (sender, mut inbox) = mpsc::channel(1);
        sender.try_send(()).unwrap();
        let mut handled = 0;
        take_ready(&mut inbox, |()| {
            handled += 1;
            sender.try_send(()).unwrap();
        });
        assert_eq!(handled, INPUTS_AT_A_TIME);
    }
}
