//! The task that owns the driver and receives all of the member's inputs.
//!
//! `node/step.rs` performs the driver's work, `node/duties.rs` runs the leader's periodic tasks, and
//! `node/imaging.rs` takes snapshots. `node/run/input.rs` passes messages and requests to the driver.

mod input;

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_files::chain;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{MemberId, Transport};
use tokio::sync::mpsc;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;

pub(crate) use self::input::Input;
use super::applier::{self, Applied, Applier};
use super::imaging::{Imaged, Imaging};
use super::schedule::Schedule;
use super::snapshots::Snapshots;
use super::state::{Health, State};
use super::step::Unwritten;
use super::ticks::Ticks;
use super::transfer::Outcomes;
use super::writer::{Writer, Written};
use super::{Done, NodeConfig, NodeError, Shared, outdated};
use crate::consensus::MemberCore;
use crate::cures::Cures;
use crate::driver::{Driver, OldCopy, RequestId, Stall, WriteJob, leads};
use crate::entry::text_of;
use crate::limits::{READS_GATHER, STEPS_MAX};
use crate::log::{FsDisk, Log};
use crate::machine::{Machine, Observer as _};
use crate::roster::Member;

/// Why the task exited.
pub(super) enum End {
    /// The member was stopped.
    Asked,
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
    dir: PathBuf,
    ticks: Ticks,
    snapshot_tail: u64,
    cures: Cures,
    /// The tasks that a stop waits for.
    pub(super) tasks: TaskTracker,
    pub(super) to_write: mpsc::Sender<WriteJob>,
    written: mpsc::Receiver<Written>,
    pub(super) to_apply: mpsc::Sender<applier::Job>,
    applied: mpsc::Receiver<Applied<M::Image>>,
    imaged: mpsc::Receiver<Imaged>,
    pub(super) tell_imaged: mpsc::Sender<Imaged>,
    /// Follow-up work for the writes in progress, in order.
    pub(super) unwritten: VecDeque<Unwritten>,
    /// Jobs waiting for space in the applier's queue.
    pub(super) unapplied: VecDeque<applier::Job>,
    /// Bytes of entries waiting to be written.
    pub(super) unwritten_len: u64,
    /// Bytes of entries waiting to be applied.
    pub(super) unapplied_len: u64,
    /// Bytes of appends that were accepted since the driver was last polled.
    pub(super) taken_len: u64,
    pub(super) is_behind: bool,
    /// Last applied index at the previous tick.
    applied_at_tick: u64,
    sync_took: Duration,
    health: Health,
    /// The stall that was last published.
    stall: Option<Stall>,
    pub(super) schedule: Schedule,
    pub(super) imaging: Imaging,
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
        let writer = Writer::new(log, jobs, tell_written);
        tasks.spawn_blocking(move || writer.run());
        let (to_apply, jobs) = mpsc::channel(STEPS_MAX);
        let (tell_applied, applied) = mpsc::channel(2 * STEPS_MAX);
        let applier = Applier { shared: shared.clone(), snapshots: snapshots.clone() };
        tasks.spawn_blocking(move || applier.run(jobs, &tell_applied));
        let (tell_imaged, imaged) = mpsc::channel(1);
        Self {
            driver,
            shared,
            transport,
            snapshots,
            outcomes: Outcomes::default(),
            dir: config.dir.clone(),
            ticks: Ticks::new(Instant::now(), config.tick),
            snapshot_tail: config.snapshot_tail,
            cures,
            tasks: tasks.clone(),
            to_write,
            written,
            to_apply,
            applied,
            imaged,
            tell_imaged,
            unwritten: VecDeque::new(),
            unapplied: VecDeque::new(),
            unwritten_len: 0,
            unapplied_len: 0,
            taken_len: 0,
            is_behind: false,
            applied_at_tick: 0,
            sync_took: Duration::ZERO,
            health: Health::Running,
            stall: None,
            schedule: Schedule::new(config.snapshot_entries, config.snapshot_log_len_min),
            imaging: Imaging::No,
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
            Ok(End::Asked) => shared.failure.get().cloned(),
            Ok(End::Failed(why)) => Some(why),
            Ok(End::Removed(why)) => {
                shared.is_removed.store(true, Ordering::Release);
                Some(why)
            }
            Ok(End::ThreadEnded(thread)) => Some(format!("{thread} exited unexpectedly")),
            Err(panic) => Some(format!("the Raft core panicked: {}", text_of(panic.as_ref()))),
        };
        if let Some(why) = &why {
            tracing::error!(member = %shared.id.0, why, "voter stopped after a fatal error");
        }
        // Do this first, so callers can see why their requests failed.
        shared.state.send_modify(|state| {
            state.stop(why);
            shared.observer.handle_state(state);
        });
        shared.stop.cancel();
        shared.waiting.lock().stop();
    }

    async fn work(&mut self, inbox: &mut mpsc::Receiver<Input>) -> End {
        let stop = self.shared.stop.clone();
        let mut tick = pin!(sleep_until(self.ticks.next_timeout()));
        let mut critical = self.transport.critical();
        let mut gather = pin!(sleep(READS_GATHER));
        let mut is_gathering = false;
        loop {
            if let Some(old_copy) = self.driver.old_copy() {
                return self.retire(old_copy).await;
            }
            if let Err(end) = self.act() {
                return self.cause_of(end);
            }
            let was_gathering = std::mem::replace(&mut is_gathering, self.driver.is_gathering());
            if is_gathering && !was_gathering {
                gather.as_mut().reset(Instant::now() + READS_GATHER);
            }
            if tick.deadline() != self.ticks.next_timeout() {
                // After a `reset`, tokio would still wake the thread at the old time.
                tick.set(sleep_until(self.ticks.next_timeout()));
            }
            let mut is_read = false;
            tokio::select! {
                // Handle completed work before new work.
                biased;
                () = stop.cancelled() => return End::Asked,
                Ok(critical) = critical.wait_for(Option::is_some) => {
                    // A member that was unreachable when it was removed learns of its removal from the
                    // others.
                    let why = critical.map_or_else(String::new, |critical| critical.to_string());
                    return End::Removed(why);
                }
                () = &mut tick => self.run_due_ticks(),
                Some(written) = self.written.recv() => {
                    if let Err(end) = self.handle_written(written) {
                        return end;
                    }
                }
                Some(applied) = self.applied.recv() => {
                    if let Err(end) = self.handle_applied(applied) {
                        return end;
                    }
                }
                () = &mut gather, if is_gathering => {
                    is_read = true;
                    self.driver.handle_gathered();
                }
                Some(imaged) = self.imaged.recv() => self.handle_imaged(imaged),
                input = inbox.recv() => {
                    let Some(input) = input else { return End::Asked };
                    is_read = input.is_read();
                    self.handle_input(input);
                }
                else => return End::ThreadEnded("one of the voter's threads"),
            }
            // Batch everything that other tasks have ready after one runtime turn into the driver's next
            // step: one write, one append per member, and one wakeup per thread. Reads are batched in the
            // driver instead.
            if !is_read {
                yield_now().await;
            }
            if let Err(end) = self.handle_ready(inbox) {
                return end;
            }
        }
    }

    /// Disconnects from the other members, which would otherwise list this one as reachable, and prevents it
    /// from restarting.
    async fn retire(&mut self, old_copy: OldCopy) -> End {
        self.transport.abort();
        let dir = self.dir.clone();
        let why = old_copy.explain(&self.cures);
        let reason = why.clone();
        let marked = spawn_blocking(move || outdated::mark(&dir, &reason)).await;
        if let Ok(Err(error)) = marked {
            tracing::error!(member = %self.shared.id.0, %error, "cannot mark the directory as outdated");
        }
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

    pub(super) fn refuse(&self, request: RequestId, error: NodeError) {
        self.shared.waiting.lock().complete(request, Done::Refused(error));
    }

    fn run_due_ticks(&mut self) {
        for _ in 0..self.ticks.poll_due(Instant::now()) {
            self.handle_tick();
        }
    }

    fn handle_tick(&mut self) {
        if let Some((changes, until)) = self.early_change.take() {
            self.pass_to_driver(changes, Some(until));
        }
        self.driver.handle_tick();
        self.publish_stall();
        let is_full = matches!(self.health, Health::DiskFull(_));
        let is_wanted = self.driver.take_snapshot_wanted() || (is_full && self.schedule.makes_room());
        self.image_if_due(is_wanted);
        // The observer decides by the machine's state, so it waits while entries can't be written or applied.
        let applied = self.driver.applied();
        let stands_still = self.unapplied_len > 0 && applied == self.applied_at_tick;
        self.applied_at_tick = applied;
        if leads(&self.driver.status()) {
            self.driver.hand_over_if_stalled(is_full);
            let can_write = !is_full && self.stall != Some(Stall::Disk);
            if can_write && !stands_still {
                for command in self.shared.observer.poll_commands() {
                    self.driver.handle_unattended(command);
                }
            }
            // A group without an identity may include other implementations, which only understand their own
            // entries.
            if can_write && self.shared.group.load(Ordering::Relaxed) != 0 {
                self.driver.record_acknowledged();
            }
            self.promote();
        }
        self.publish_state();
    }

    fn handle_written(&mut self, written: Written) -> Result<(), End> {
        match written {
            Written::Persisted { number, took } => {
                if let Some(took) = took {
                    self.sync_took = took;
                    self.shared.observer.handle_sync(took);
                }
                self.driver.handle_persisted(number);
                self.end_steps(number);
            }
            Written::Marked(snapshot) => {
                let index = snapshot.index;
                self.driver.handle_snapshot_taken(snapshot, self.snapshot_tail);
                self.imaging = Imaging::No;
                self.purge_snapshots(index);
            }
            Written::Full(why) => {
                let why = match &self.snapshot_failure {
                    Some(failure) => format!("{why}; the log cannot be compacted: {failure}"),
                    None => why,
                };
                tracing::error!(member = %self.shared.id.0, why, "the disk is full: writes are suspended until there is free space");
                self.health = Health::DiskFull(why);
                self.publish_state();
            }
            Written::Fits => {
                tracing::info!(member = %self.shared.id.0, "the disk has free space again; writes resumed");
                self.health = Health::Running;
                self.publish_state();
            }
            Written::Failed(error) => return Err(End::Failed(chain(&error))),
        }
        Ok(())
    }

    fn handle_applied(&mut self, applied: Applied<M::Image>) -> Result<(), End> {
        match applied {
            Applied::Entries { index, changes, applied, state_len } => {
                self.unapplied_len -= applied.len;
                self.schedule.handle_applied(applied, state_len);
                self.image_if_due(false);
                let is_changed = !changes.is_empty();
                self.driver.handle_applied(index, changes);
                self.take_forwarded_changes();
                if is_changed {
                    self.follow_members()?;
                }
            }
            Applied::Image(image) => self.write_image(image),
            Applied::Installed(snapshot) => {
                let member = self.shared.id.0;
                tracing::info!(%member, index = snapshot.index, "caught up by loading the leader's snapshot");
                self.driver.handle_installed(&snapshot);
                self.purge_snapshots(snapshot.index);
                self.take_forwarded_changes();
                self.follow_members()?;
            }
            Applied::Failed(error) => return Err(End::Failed(chain(&error))),
        }
        Ok(())
    }

    /// Updates the transport's peers to match the roster.
    fn follow_members(&self) -> Result<(), End> {
        let roster = self.shared.roster.lock();
        if roster.is_removed(self.shared.id.0) {
            return Err(End::Removed("this member was removed from its group".to_owned()));
        }
        let members: Vec<Member> = roster.members().cloned().collect();
        let removed: Vec<u64> = roster.removed_members().collect();
        drop(roster);
        for id in removed {
            self.transport.remove_peer(MemberId(id));
        }
        for member in members.iter().filter(|member| member.id != self.shared.id.0) {
            let urls = || member.urls.iter().map(String::as_str);
            let id = MemberId(member.id);
            let added =
                self.transport.add_peer(id, urls()).and_then(|()| self.transport.update_peer(id, urls()));
            if let Err(error) = added {
                tracing::error!(member = %id.0, %error, "cannot connect to a member: invalid URLs");
            }
        }
        Ok(())
    }

    /// Reports the start or end of a stall to the log and to the served watches.
    fn publish_stall(&mut self) {
        let stall = self.driver.stall();
        let previous = std::mem::replace(&mut self.stall, stall);
        if stall == previous {
            return;
        }
        let member = self.shared.id.0;
        let dir = self.dir.display();
        if stall == Some(Stall::Disk) {
            tracing::warn!(%member, %dir, "the disk is stalled: a write to the Raft log is not finishing");
        } else if previous == Some(Stall::Disk) {
            tracing::info!(%member, %dir, "the stalled write to the Raft log finished");
        }
        let cause = stall.map(|stall| match (stall, &self.health) {
            (Stall::Disk, Health::DiskFull(_)) => format!("the disk of voter {member} is full"),
            (Stall::Disk, _) => format!("the disk of voter {member} is stalled"),
            (Stall::NoLeader, _) => format!("voter {member} has no contact with a leader"),
        });
        self.shared.stall.send_replace(cause);
    }

    pub(super) fn publish_state(&self) {
        let look = self.driver.status();
        let state = State {
            health: self.health.clone(),
            role: look.role,
            term: look.term,
            leader: look.leader,
            is_voter: look.is_voter,
            committed: look.committed,
            applied: self.driver.applied(),
            overdue_index: self.driver.overdue_index(),
            sync_took: self.sync_took.max(self.ticks.period().saturating_mul(self.driver.write_ticks())),
            progress: self.driver.progress(),
            heard: self.transport.last_contacts().into_iter().map(|(id, at)| (id.0, at)).collect(),
            received_from: self.transport.received_from().into_iter().map(|id| id.0).collect(),
            snapshot_failure: self.snapshot_failure.clone(),
        };
        self.shared.state.send_if_modified(|known| {
            let is_news = *known != state;
            if is_news {
                self.shared.observer.handle_state(&state);
            }
            *known = state;
            is_news
        });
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
