//! [`Handle`]: requests to a member in this process, whatever its state machine.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthttp::ClusterId;
use dunlin_rafthttp::raftpb::{ConfChangeType, EntryType};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::RwLockReadGuard;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::driver::{ChangeError, Proposal, RequestId, member_change};
use crate::limits::{
    CHANGE_PAUSE, CHANGE_QUORUM_WAIT, FIRST_COMMAND_PAUSE, REQUEST_TIMEOUT, WITHDRAW_TIMEOUT,
};
use crate::machine::Machine;
use crate::node::{Done, Health, Input, NodeError, Shared, State};
use crate::report::Report;
use crate::roster::{Claim, Roster};

/// A handle to a member. Clones share state.
pub struct Handle<M: Machine> {
    shared: Arc<Shared<M>>,
    requests: Arc<AtomicU64>,
    timeout: Duration,
}

impl<M: Machine> Handle<M> {
    pub(crate) fn new(shared: Arc<Shared<M>>) -> Self {
        // Request IDs share the log with those of other members and previous processes, so start at a random
        // value.
        let requests = Arc::new(AtomicU64::new(fastrand::u64(..) >> 1));
        Self { shared, requests, timeout: REQUEST_TIMEOUT }
    }

    /// Sets the timeout of each request, except where a method says that it has none.
    pub const fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// ID of this member.
    #[must_use]
    pub fn id(&self) -> MemberId {
        self.shared.id
    }

    /// ID of the Raft cluster.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.shared.cluster
    }

    /// The group identity, or `None` if this member doesn't know it yet.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        GroupId::new(self.shared.group.load(Ordering::Relaxed))
    }

    /// Subscribes to the member's state.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<State> {
        self.shared.state.subscribe()
    }

    /// Last applied index. It includes every request that has completed on this member.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.shared.state.borrow().applied
    }

    /// Subscribes to the reason why this member may be missing the group's changes.
    #[must_use]
    pub fn stall(&self) -> watch::Receiver<Option<String>> {
        self.shared.stall.subscribe()
    }

    /// Subscribes to possible changes in the roster.
    #[must_use]
    pub fn roster_changes(&self) -> watch::Receiver<u64> {
        self.shared.identity_changes.subscribe()
    }

    /// The members and identities that this member knows. This never waits for a command.
    #[must_use]
    pub fn roster(&self) -> Roster {
        self.shared.roster.lock().clone()
    }

    /// What this member tells another one that asks.
    #[must_use]
    pub fn report(&self) -> Report {
        self.shared.report()
    }

    /// The state machine's observer.
    #[must_use]
    pub fn observer(&self) -> &M::Observer {
        &self.shared.observer
    }

    /// Locks the state machine for reading, even if the member has stopped.
    pub fn machine(&self) -> RwLockReadGuard<'_, M> {
        self.shared.machine.read()
    }

    /// Like [`machine`](Self::machine), but returns `None` instead of blocking. The observer
    /// [publishes](crate::machine::Observer::publish) once the machine is unlocked.
    pub fn try_machine(&self) -> Option<RwLockReadGuard<'_, M>> {
        self.shared.machine.try_read()
    }

    /// Locks the state machine for a change that no reader can see, such as taking an image. This blocks.
    pub fn change_machine<R>(&self, change: impl FnOnce(&mut M) -> R) -> R {
        self.shared.change_machine(change)
    }

    /// Reads this member's state machine, which may be behind the group.
    ///
    /// # Errors
    ///
    /// [`NodeError::Stopped`].
    pub fn read<R>(&self, look: impl FnOnce(&M) -> R) -> Result<R, NodeError> {
        // Lock first, because a command that fails stops the member before it releases the lock.
        let machine = self.machine();
        self.check_running()?;
        Ok(look(&machine))
    }

    /// How many times a leader's snapshot has replaced the state machine.
    #[must_use]
    pub fn installed_count(&self) -> u64 {
        self.shared.installed.load(Ordering::Acquire)
    }

    /// Checks that this member is running, since its state is stale otherwise.
    ///
    /// # Errors
    ///
    /// [`NodeError::Stopped`].
    pub fn check_running(&self) -> Result<(), NodeError> {
        if self.shared.stop.is_cancelled() { Err(NodeError::Stopped) } else { Ok(()) }
    }

    /// Whether this member has stopped because its group has removed it.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.shared.is_removed.load(Ordering::Acquire)
    }

    /// Stops this member with a fatal error. Its [`Health`](crate::node::Health) reports the reason.
    pub fn fail(&self, why: impl Into<String>) {
        self.shared.fail(why.into());
    }

    /// Like [`fail`](Self::fail), and the member won't restart from its directory.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the directory may be marked while the member still runs.
    pub async fn retire(&self, why: String) {
        self.shared.retire(why).await;
    }

    /// Waits until this member stops.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn stopped(&self) {
        self.shared.stop.cancelled().await;
    }

    /// Returns a new ID, which a command must carry for its proposer to receive its outcome.
    #[must_use]
    pub fn next_request(&self) -> RequestId {
        self.requests.fetch_add(1, Ordering::Relaxed)
    }

    /// Proposes a command, and waits without a timeout until this member has applied it. A repeatable command
    /// is proposed again whenever it may have been lost.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command.
    pub async fn propose(
        &self,
        request: RequestId,
        data: Bytes,
        is_repeatable: bool,
    ) -> Result<M::Outcome, NodeError> {
        let proposal = Proposal { entry_type: EntryType::Normal, data, is_repeatable };
        match self.submit(request, Input::Propose(request, proposal)).await? {
            Done::Command(outcome) => Ok(outcome),
            Done::Rejected(error) => Err(error),
            // No other request has this number.
            Done::Change | Done::Readable => Err(NodeError::Stopped),
        }
    }

    /// Proposes a repeatable command until a deadline. It then fails with [`NodeError::Unproposed`] if the
    /// command is sure to have had no effect.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command.
    pub async fn propose_until(
        &self,
        request: RequestId,
        data: Bytes,
        deadline: Instant,
    ) -> Result<M::Outcome, NodeError> {
        let mut proposing = std::pin::pin!(self.propose(request, data, true));
        if let Ok(done) = timeout_at(deadline, &mut proposing).await {
            return done;
        }
        self.send_input(Input::Withdraw(request)).map_err(|_| NodeError::TimedOut)?;
        timeout(WITHDRAW_TIMEOUT, proposing).await.unwrap_or(Err(NodeError::TimedOut))
    }

    /// Ends all pending requests as their deadlines would, so that a command that no leader has received
    /// fails with [`NodeError::Unproposed`].
    pub fn withdraw_all(&self) {
        let requests = self.shared.waiting.lock().ids();
        for request in requests {
            // A request that doesn't fit in the inbox stays pending.
            self.send_input(Input::Withdraw(request)).ok();
        }
    }

    /// Registers a [client](crate::numbers) without a timeout, and returns its ID. `first_command` encodes
    /// the no-op of a client and a request.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel.
    pub async fn register_client(
        &self,
        first_command: impl Fn(u64, RequestId) -> Bytes,
    ) -> Result<u64, NodeError> {
        let register = |client| {
            let request = self.next_request();
            let proposing = self.propose(request, first_command(client, request), false);
            async move { self.unless_lost(proposing).await.map(|_| client) }
        };

        let mut attempts = FuturesUnordered::new();
        loop {
            // The previous attempt may have been lost, or may just be slow.
            // Without a leader it is still queued.
            if attempts.is_empty() || self.shared.state.borrow().leader != 0 {
                attempts.push(register(fastrand::u64(1..)));
            }

            tokio::select! {
                Some(registered) = attempts.next() => match registered {
                    Err(NodeError::NoLeader) => {}
                    registered => return registered,
                },
                () = sleep(FIRST_COMMAND_PAUSE) => {}
            }
        }
    }

    /// Waits for a proposal that won't be retried. Fails with [`NodeError::NoLeader`] if the leader changes,
    /// since the previous leader may have lost the proposal.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// That of `asking`.
    pub async fn unless_lost<T>(
        &self,
        asking: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let mut state = self.shared.state.subscribe();
        let before = state.borrow_and_update().term;
        tokio::select! {
            biased;
            done = asking => done,
            _ = state.wait_for(|state| state.leader != 0 && state.term != before) => Err(NodeError::NoLeader),
        }
    }

    /// Waits until a read of this member's state machine is linearizable.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn wait_readable(&self) -> Result<(), NodeError> {
        let request = self.next_request();
        self.with_deadline(self.submit_without_outcome(request, Input::Read(request))).await
    }

    /// Records any identities in the claim that aren't recorded yet. When this returns, this member's roster
    /// has the recorded ones.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the claim.
    pub async fn claim(&self, claim: &Claim) -> Result<(), NodeError> {
        let request = self.next_request();
        self.with_deadline(self.propose(request, claim.to_entry(request), true)).await.map(drop)
    }

    /// Changes a member. A follower forwards the change to the leader, and returns once it has applied it. If
    /// the leader rejects a forwarded change, the request times out.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the change.
    pub async fn change(
        &self,
        change_type: ConfChangeType,
        id: MemberId,
        context: Bytes,
    ) -> Result<(), NodeError> {
        let mut has_met_another = false;
        let begun_at = Instant::now();
        let asking = async {
            loop {
                let request = self.next_request();
                let (change, proposal) = member_change(request, change_type, id.0, context.clone());
                match self.submit_without_outcome(request, Input::Change(request, change, proposal)).await {
                    // The rejected change had no effect, and the one in progress will be applied soon.
                    Err(NodeError::Change(ChangeError::OneAtATime)) => has_met_another = true,
                    // A newly elected leader hasn't received anything from the other voters yet.
                    Err(NodeError::Change(ChangeError::Quorum { .. }))
                        if begun_at.elapsed() < CHANGE_QUORUM_WAIT => {}
                    done => return done,
                }
                sleep(CHANGE_PAUSE).await;
            }
        };

        match self.with_deadline(asking).await {
            Err(NodeError::TimedOut) if has_met_another => Err(ChangeError::OneAtATime.into()),
            done => done,
        }
    }

    /// Removes a member. A leader first hands over, so that the group needn't wait for an election.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels neither the transfer nor the change.
    pub async fn remove_member(&self, id: MemberId) -> Result<(), NodeError> {
        let successor = if id == self.id() { self.own_successor().await } else { Some(self.id().0) };
        if let Some(successor) = successor {
            self.shared.replace_leader(id, Input::Transfer(successor)).await;
        }

        let removed = self.change(ConfChangeType::RemoveNode, id, Bytes::new()).await;
        if removed == Err(NodeError::Stopped) && id == self.id() {
            // A member may learn of its removal from the others, and stop before it has applied the change.
            let mut state = self.state();
            let has_stopped = state.wait_for(|state| matches!(state.health, Health::Stopped(_)));
            timeout(self.timeout, has_stopped).await.ok();
            if self.is_removed() {
                return Ok(());
            }
        }
        removed
    }

    /// Returns the voter that should lead after this member. If the others have no quorum, there is none:
    /// this member then stays the leader, since only a leader can say why it rejects a change.
    async fn own_successor(&self) -> Option<u64> {
        // Each quorum check marks all members as inactive until they respond again.
        let mut state = self.state();
        let is_known = |state: &State| state.leader != self.id().0 || state.successor().is_some();
        timeout(CHANGE_QUORUM_WAIT, state.wait_for(is_known)).await.ok()?.ok()?.successor()
    }

    /// Replaces a lost member and returns the ID of its successor, which has the given URLs, or else those of
    /// the lost member.
    ///
    /// # Errors
    ///
    /// [`NodeError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel a change. Retrying resumes an interrupted replacement.
    pub async fn replace_member(&self, id: MemberId, urls: Vec<String>) -> Result<u64, NodeError> {
        // Catch up first, to make sure that the new ID is unused.
        self.wait_readable().await?;
        let (successor, changes) = self.roster().replacement(id.0, urls, true)?;
        for (change_type, id, context) in changes {
            self.change(change_type, id, context).await?;
        }
        Ok(successor)
    }

    /// Asks the leader to transfer leadership to a member. Success does not mean that the transfer has
    /// happened.
    ///
    /// # Errors
    ///
    /// [`NodeError`] when this member is overloaded or has stopped.
    pub fn transfer_leadership(&self, to: MemberId) -> Result<(), NodeError> {
        self.send_input(Input::Transfer(to.0))
    }

    async fn submit(&self, request: RequestId, input: Input) -> Result<Done<M::Outcome>, NodeError> {
        let done_receiver = self.shared.waiting.lock().insert(request);
        let mut pending = PendingRequest { handle: self, request, is_over: false };
        self.send_input(input)?;
        let done = done_receiver.await.map_err(|_| NodeError::Stopped)?;
        // The driver has already dropped a read by the time it reports it as ready.
        pending.is_over = matches!(done, Done::Readable);
        Ok(done)
    }

    /// Sends a request whose result has no data.
    async fn submit_without_outcome(&self, request: RequestId, input: Input) -> Result<(), NodeError> {
        match self.submit(request, input).await? {
            Done::Rejected(error) => Err(error),
            Done::Command(_) | Done::Change | Done::Readable => Ok(()),
        }
    }

    fn send_input(&self, input: Input) -> Result<(), NodeError> {
        self.shared.inputs.try_send(input).map_err(|error| match error {
            tokio::sync::mpsc::error::TrySendError::Full(_) => NodeError::Overloaded,
            tokio::sync::mpsc::error::TrySendError::Closed(_) => NodeError::Stopped,
        })
    }

    /// Gives a request this handle's timeout.
    ///
    /// # Errors
    ///
    /// Those of `work`, or [`NodeError::TimedOut`] or [`NodeError::NoLeader`] at the deadline.
    ///
    /// # Cancel safety
    ///
    /// That of `work`.
    pub async fn with_deadline<T, E: From<NodeError>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let is_led = || self.shared.state.borrow().leader != 0;
        timeout(self.timeout, work)
            .await
            .unwrap_or_else(|_| Err(if is_led() { NodeError::TimedOut } else { NodeError::NoLeader }.into()))
    }
}

impl<M: Machine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), requests: self.requests.clone(), timeout: self.timeout }
    }
}

impl<M: Machine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("member", &self.shared.id)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

/// Guard that removes a pending request if dropped before completion.
struct PendingRequest<'a, M: Machine> {
    handle: &'a Handle<M>,
    request: RequestId,
    is_over: bool,
}

impl<M: Machine> Drop for PendingRequest<'_, M> {
    fn drop(&mut self) {
        if self.is_over {
            return;
        }
        self.handle.shared.waiting.lock().forget(self.request);
    }
}
