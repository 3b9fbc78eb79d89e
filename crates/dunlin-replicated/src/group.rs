//! [`Group`]: a handle to a member, with its reads and its life cycle.
//!
//! - `group/commands.rs`: proposals, and what became of one that failed.
//!   `group/admission.rs`: whether all members can read one.
//! - `group/backup.rs`: backups.
//! - `group/members.rs`: membership changes, and the checks before them.

mod admission;
mod backup;
mod commands;
mod members;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_rafthost::limits::{REQUEST_TIMEOUT, TIMEOUT_MAX};
use dunlin_rafthost::node::{NodeError, replay};
use dunlin_rafthost::numbers::Numbers;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::backend::Replicable;
use crate::builder::Builder;
use crate::error::{Error, Result};
use crate::events::Subscription;
use crate::replicated::Replicated;
use crate::state_machine::StateMachine;
use crate::status::{Health, Status};
use crate::supervisor::{Running, Supervisor};

/// Delay before a member that is overloaded tries again to catch up.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// A handle to this process's member of a group. Every method works on any member.
///
/// Clones share the member. Dropping the last one stops it in the background.
pub struct Group<S: Replicable> {
    member: Arc<Member<S>>,
    timeout: Duration,
}

struct Member<S: Replicable> {
    supervisor: Supervisor<S>,
    numbers: Numbers,
    /// Whether a quorum has confirmed this member's state since it started.
    has_caught_up: AtomicBool,
}

impl<S: Replicable> Group<S> {
    /// Configures the member with this ID, which is never reused. The others reach it at `url`, such as
    /// `http://10.0.0.1:7001`. It keeps its log and snapshots in `dir`, which is created if necessary.
    pub fn builder(id: u64, url: &str, dir: impl Into<PathBuf>) -> Builder<S> {
        Builder::new(id, url, dir.into())
    }

    pub(crate) fn new(supervisor: Supervisor<S>) -> Self {
        let member =
            Member { supervisor, numbers: Numbers::default(), has_caught_up: AtomicBool::new(false) };
        Self { member: Arc::new(member), timeout: REQUEST_TIMEOUT }
    }

    /// Returns a handle whose requests have this timeout. Default: 5 s.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { member: self.member.clone(), timeout: timeout.min(TIMEOUT_MAX) }
    }

    /// Reads the state. It reflects every command that had completed on any member before this call.
    ///
    /// Commands wait while `look` runs, so copy what you need, and do the rest outside.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] without a quorum.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn read<R>(&self, look: impl FnOnce(&S::State) -> R) -> Result<R> {
        let running = self.caught_up("read", self.deadline()).await?;
        let found = self.look(&running, look).await?;
        self.member.supervisor.include_applied(&running);
        Ok(found)
    }

    /// Reads this member's state without asking the others, so it works without a quorum and can be stale.
    /// Only the first read after a start needs a quorum, which confirms that the directory belongs to the
    /// group.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] if this member hasn't reached a quorum since it started.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn read_stale<R>(&self, look: impl FnOnce(&S::State) -> R) -> Result<R> {
        let running = self.once_caught_up("read", self.deadline()).await?;
        self.look(&running, look).await
    }

    /// Waits until `find` returns a value, without a timeout. It sees this member's state as
    /// [`read_stale`](Self::read_stale) does: now, and whenever commands have been applied. Several commands
    /// can pass between two calls, so wait for a state and not for an event.
    ///
    /// Every waiter runs after every batch of commands. For many waiters, [`subscribe`](Self::subscribe).
    ///
    /// # Errors
    ///
    /// Fails when this member stops.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn wait_for<R>(&self, mut find: impl FnMut(&S::State) -> Option<R>) -> Result<R> {
        let running = loop {
            match self.once_caught_up("read", self.deadline()).await {
                Err(Error::Unavailable(_)) => sleep(CATCH_UP_PAUSE).await,
                running => break running?,
            }
        };
        let mut changes = running.handle.observer().changed.subscribe();
        loop {
            if let Some(found) = self.look(&running, &mut find).await? {
                return Ok(found);
            }
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = running.handle.stopped() => {}
            }
        }
    }

    /// Subscribes to the events of a topic that commands [emit](crate::Entry::emit). It receives those of all
    /// commands that this member applies from now on, so subscribe before you propose or read.
    ///
    /// # Errors
    ///
    /// Those of [`read_stale`](Self::read_stale).
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn subscribe<E: Clone + 'static>(&self, topic: impl Into<String>) -> Result<Subscription<E>> {
        let topic = topic.into();
        let running = self.once_caught_up("subscribe", self.deadline()).await?;
        running.handle.observer().topics.subscribe(topic)
    }

    /// Subscribes to this member's status. Use `borrow` for the current one, and `wait_for` to follow an
    /// election or a new member.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.member.supervisor.status.subscribe()
    }

    /// Waits until this member has stopped, and returns the cause. A program should exit then.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn stopped(&self) -> Error {
        self.member.supervisor.stopped().await
    }

    /// Stops this member, which can then start again from its directory. It rejects new commands, and waits
    /// up to 2 s for those in flight. A leader then hands over, so that the others don't wait for an
    /// election.
    ///
    /// # Cancel safety
    ///
    /// The member stops even if the future is dropped.
    pub async fn stop(&self) {
        self.member.supervisor.stop();
        self.stopped().await;
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Waits until the member runs. The requests of the returned handle end at the deadline.
    async fn running(&self, operation: &str, deadline: Instant) -> Result<Running<S>> {
        let Ok(running) = timeout_at(deadline, self.member.supervisor.running()).await else {
            let reason = match &self.member.supervisor.status.borrow().health {
                Health::Waiting(reason) => reason.clone(),
                _ => "this member is stopping".to_owned(),
            };
            return Err(Error::Unavailable(format!("cannot {operation}: {reason}")));
        };
        let mut running = running?;
        running.handle.set_timeout(deadline.saturating_duration_since(Instant::now()));
        Ok(running)
    }

    /// Waits until this member has applied everything that was committed before this call.
    async fn caught_up(&self, operation: &str, deadline: Instant) -> Result<Running<S>> {
        let running = self.running(operation, deadline).await?;
        if let Err(error) = running.handle.wait_readable().await {
            return Err(self.without_effect(operation, error).await);
        }
        self.member.has_caught_up.store(true, Ordering::Release);
        Ok(running)
    }

    async fn once_caught_up(&self, operation: &str, deadline: Instant) -> Result<Running<S>> {
        match self.member.has_caught_up.load(Ordering::Acquire) {
            true => self.running(operation, deadline).await,
            // Boxed because it is rare, and would make the future of every request several times as large.
            false => Box::pin(self.caught_up(operation, deadline)).await,
        }
    }

    async fn look<R>(&self, running: &Running<S>, look: impl FnOnce(&S::State) -> R) -> Result<R> {
        let handle = &running.handle;
        let mut unlocked = None;

        while handle.check_running().is_ok() {
            // A command that fails stops the member before it releases the lock, so check again.
            if let Some(replicated) = handle.try_machine().filter(|_| handle.check_running().is_ok()) {
                drop(unlocked);
                let Some(state) = replicated.view() else { break };
                return Ok(look(state));
            }

            match &mut unlocked {
                None => unlocked = Some(handle.observer().unlocked.subscribe()),
                Some(unlocked) => tokio::select! {
                    Ok(()) = unlocked.changed() => {}
                    () = handle.stopped() => {}
                },
            }
        }
        Err(self.stopped().await)
    }

    /// The error for a request that is known to have had no effect.
    async fn without_effect(&self, operation: &str, error: NodeError) -> Error {
        match error {
            NodeError::Stopped => self.stopped().await,
            _ if self.member.supervisor.is_stopping() => self.stopped().await,
            error => Error::Unavailable(format!("cannot {operation}: {}", self.cause(error).await)),
        }
    }

    /// The error for a request that may have reached a leader.
    async fn with_unknown_outcome(&self, operation: &str, error: NodeError) -> Error {
        Error::OutcomeUnknown(format!("cannot {operation}: {}", self.cause(error).await))
    }

    async fn cause(&self, error: NodeError) -> String {
        match error {
            NodeError::Stopped => self.stopped().await.to_string(),
            NodeError::TimedOut if self.member.supervisor.is_stopping() => {
                "no quorum responded before this member was stopped".to_owned()
            }
            NodeError::NoLeader | NodeError::TimedOut | NodeError::Unproposed => {
                let status = self.member.supervisor.status.borrow();
                let lost = status.members.iter().filter(|(_, member)| !member.is_connected);
                let lost: Vec<u64> = lost.map(|(id, _)| *id).collect();
                let mut cause = match status.is_behind {
                    true => format!("this member did not catch up within {:?}", self.timeout),
                    false => format!("no quorum responded within {:?}", self.timeout),
                };

                if let Health::Degraded(reason) = &status.health {
                    cause += &format!("; member {} is degraded: {reason}", status.id);
                }
                if !lost.is_empty() {
                    cause += &format!("; it has no connection to the members {lost:?}");
                }
                cause
            }
            error => error.to_string(),
        }
    }
}

impl<S: StateMachine> Group<S> {
    /// Reads the state in a stopped member's directory, to inspect it.
    /// It may lack the last commands, or include some that were never confirmed. This blocks.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the directory is empty, damaged or in use.
    pub fn read_directory(dir: impl AsRef<Path>) -> Result<S> {
        let dir = dir.as_ref();
        match replay::<Replicated<S>>(dir) {
            Ok((replicated, _log)) => Ok(replicated.into_state()),
            Err(error) => Err(Error::Rejected(format!("cannot read {}: {}", dir.display(), chain(&error)))),
        }
    }
}

impl<S: Replicable> Clone for Group<S> {
    fn clone(&self) -> Self {
        self.with_timeout(self.timeout)
    }
}

impl<S: Replicable> fmt::Debug for Group<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("status", &*self.member.supervisor.status.borrow())
            .finish_non_exhaustive()
    }
}
