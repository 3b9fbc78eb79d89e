//! [`LocalRegistry`]: an in-process member's registry, including its status and membership changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthttp::raftpb::{ConfChangeType, EntryType};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout};

use crate::driver::{ChangeError, Proposal, RequestId, member_change};
use crate::error::RegistryError;
use crate::grpc::messages::FoundLog;
use crate::limits::{
    CHANGE_PAUSE, CHANGE_QUORUM_WAIT, COMMAND_LEN_MAX, FIRST_COMMAND_PAUSE, REQUEST_TIMEOUT,
};
use crate::node::{Done, Input, Shared, State};
use crate::numbers::{Numbered, Numbers, begin_client, begins_client};
use crate::registry::{Consistency, Registry};
use crate::store::{
    Answered, Claim, Command, Image, KeyRange, Member, Operation, RangeAnswer, Revision, Store, StoreError,
};
use crate::watch::{StoreSource, Watch, WatchedStore, Watchers};

/// A handle to an in-process member's registry. Clones share state.
///
/// Every request has a timeout; see [`with_timeout`](Self::with_timeout). A command is retried with the same
/// sequence number until it times out. It may still be applied after that, but only once.
#[derive(Debug, Clone)]
pub struct LocalRegistry {
    pub(crate) shared: Arc<Shared>,
    requests: Arc<AtomicU64>,
    numbers: Arc<Numbers>,
    timeout: Duration,
}

impl LocalRegistry {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        // Request IDs share the log with those of other members and previous processes, so start at a random
        // value.
        let requests = Arc::new(AtomicU64::new(fastrand::u64(..) >> 1));
        Self { shared, requests, numbers: Arc::default(), timeout: REQUEST_TIMEOUT }
    }

    /// Sets the timeout of each request.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Executes a command with a caller-supplied client ID and sequence number. The ID must be nonzero, and
    /// each client's sequence numbers must be consecutive, starting at 1. A command is applied only once, no
    /// matter how often or on which member it is retried with the same number.
    ///
    /// Each client's first command should be a no-op, such as an empty transaction. The store evicts a client
    /// that stays idle while [`CLIENTS_MAX`](crate::limits::CLIENTS_MAX) others send commands, and would then
    /// treat a delayed duplicate of its first command as coming from a new client.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command. Retry it with the same number to get its outcome.
    pub async fn execute_numbered(
        &self,
        (client, sequence): (u64, u64),
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        self.with_deadline(self.propose(client, sequence, operation)).await
    }

    async fn propose(
        &self,
        client: u64,
        sequence: u64,
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        let request = self.next_request();
        let is_first = begins_client(sequence, &operation);
        let command = Command { client, sequence, operation: Some(operation), request };
        let len = command.encoded_len();
        if len > COMMAND_LEN_MAX {
            return Err(RegistryError::TooLarge { len, len_max: COMMAND_LEN_MAX });
        }
        let data = command.encode_to_vec().into();
        let is_repeatable = client != 0 && !is_first;
        let proposal = Proposal { entry_type: EntryType::Normal, data, is_repeatable };
        let installed = self.shared.installed.load(Ordering::Acquire);
        let asking = self.submit(request, Input::Propose(request, proposal));
        match if is_first { self.unless_lost(asking).await? } else { asking.await? } {
            // The outcome was lost when the store was replaced. The snapshot may include the command, and the
            // client may have been evicted since.
            Done::Command(Err(StoreError::ClientForgotten { .. }))
                if self.shared.installed.load(Ordering::Acquire) != installed =>
            {
                Err(RegistryError::TimedOut)
            }
            Done::Command(outcome) => Ok(outcome?),
            Done::Refused(error) => Err(error),
            // No other request has this number.
            Done::Change | Done::Readable => Err(RegistryError::Stopped),
        }
    }

    /// Waits for a proposal that won't be retried. Fails if the leader changes, since the previous leader may
    /// have lost the proposal.
    async fn unless_lost(
        &self,
        asking: impl Future<Output = Result<Done, RegistryError>>,
    ) -> Result<Done, RegistryError> {
        let mut state = self.shared.state.subscribe();
        let before = state.borrow_and_update().term;
        tokio::select! {
            biased;
            done = asking => done,
            _ = state.wait_for(|state| state.leader != 0 && state.term != before) => Err(RegistryError::NoLeader),
        }
    }

    /// Waits until a read of this member's store is linearizable.
    pub(crate) async fn wait_readable(&self) -> Result<(), RegistryError> {
        let request = self.next_request();
        self.with_deadline(self.submit_without_answer(request, Input::Read(request))).await
    }

    /// Returns an image of the whole store for a backup. A linearizable image includes every previously
    /// acknowledged write. A stale one reflects this member's current state.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn image(&self, consistency: Consistency) -> Result<Image, RegistryError> {
        if consistency == Consistency::Linearizable {
            self.wait_readable().await?;
        }
        self.check_running()?;
        Ok(self.shared.store.read().image())
    }

    /// State of this member.
    #[must_use]
    pub fn state(&self) -> State {
        self.shared.state.borrow().clone()
    }

    /// ID of this member.
    #[must_use]
    pub fn member_id(&self) -> u64 {
        self.shared.id.0
    }

    /// ID of the Raft cluster.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.shared.cluster.0
    }

    /// Revision of this member's store.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.shared.store.read().revision()
    }

    /// The Raft group's members, as known to this member.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.mirror.lock().group().members().cloned().collect()
    }

    /// The group and directory identities known to this member.
    #[must_use]
    pub fn known_identities(&self) -> Claim {
        self.shared.mirror.lock().group().known_identities()
    }

    /// The group identity, or `None` if this member doesn't know it yet.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        GroupId::new(self.shared.group.load(Ordering::Relaxed))
    }

    /// Like [`known_identities`](Self::known_identities), but includes uncommitted claims. Used when a
    /// starting voter asks which members have ever run.
    pub(crate) fn reported_identities(&self) -> Claim {
        let mut known = self.known_identities();
        for found in &self.shared.unconfirmed {
            match known.directories.iter_mut().find(|directory| directory.member == found.member) {
                Some(directory) if directory.token == 0 => directory.token = found.token,
                Some(_) => {}
                None => known.directories.push(*found),
            }
        }
        known
    }

    /// Number of applied claims that omitted something this member's store has. After each such claim,
    /// another member's store may be missing it too.
    #[must_use]
    pub fn identity_gaps(&self) -> u64 {
        self.shared.mirror.lock().group().identity_gaps()
    }

    /// Subscribes to possible changes in the known identities or members.
    #[must_use]
    pub fn identity_changes(&self) -> tokio::sync::watch::Receiver<u64> {
        self.shared.identity_changes.subscribe()
    }

    /// Stops this member with a fatal error, as a disk failure would. Its [`Health`](crate::Health) reports
    /// the reason.
    pub fn fail(&self, why: impl Into<String>) {
        // Later reasons are consequences of the first one.
        self.shared.failure.set(why.into()).ok();
        self.shared.stop.cancel();
    }

    pub(crate) fn found_log(&self) -> FoundLog {
        self.shared.found
    }

    /// Records any identities in the claim that aren't recorded yet. When this returns, the claim has been
    /// applied locally and this member's store contains the recorded identities.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the claim.
    pub async fn claim(&self, claim: &Claim) -> Result<(), RegistryError> {
        let request = self.next_request();
        let data = claim.to_entry(request);
        let proposal = Proposal { entry_type: EntryType::Normal, data, is_repeatable: true };
        self.with_deadline(self.submit_without_answer(request, Input::Propose(request, proposal))).await
    }

    /// Adds a learner, which becomes a voter when promoted. Any member accepts membership changes: a follower
    /// forwards them to the leader and returns once it has applied them locally.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]. If the leader rejects a forwarded change, it does not send its reason, and the
    /// request times out.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the change, which may still be applied.
    pub async fn add_learner(&self, member: &Member) -> Result<(), RegistryError> {
        let context = member.encode_to_vec().into();
        self.change(ConfChangeType::AddLearnerNode, MemberId(member.id), context).await
    }

    /// Adds a learner that is promoted to voter as soon as it has nearly caught up.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner).
    pub async fn add_member(&self, member: &Member) -> Result<(), RegistryError> {
        self.add_learner(&Member { wants_vote: true, ..member.clone() }).await
    }

    /// Promotes a learner to voter. The learner must be nearly caught up.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner).
    pub async fn promote(&self, id: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.change(ConfChangeType::AddNode, id.into(), Bytes::new()).await
    }

    /// Removes a member permanently. Its ID cannot be reused.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner).
    pub async fn remove_member(&self, id: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.change(ConfChangeType::RemoveNode, id.into(), Bytes::new()).await
    }

    /// Changes the name and URLs of a member.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner).
    pub async fn update_member(&self, member: &Member) -> Result<(), RegistryError> {
        self.change(ConfChangeType::UpdateNode, MemberId(member.id), member.encode_to_vec().into()).await
    }

    pub(crate) async fn change(
        &self,
        change_type: ConfChangeType,
        id: MemberId,
        context: Bytes,
    ) -> Result<(), RegistryError> {
        let mut has_met_another = false;
        let begun_at = Instant::now();
        let asking = async {
            loop {
                let request = self.next_request();
                let (change, proposal) = member_change(request, change_type, id.0, context.clone());
                match self.submit_without_answer(request, Input::Change(request, change, proposal)).await {
                    // The rejected change had no effect, and the one in progress will be applied soon.
                    Err(RegistryError::Change(ChangeError::OneAtATime)) => has_met_another = true,
                    // A newly elected leader hasn't received anything from the other voters yet.
                    Err(RegistryError::Change(ChangeError::Quorum { .. }))
                        if begun_at.elapsed() < CHANGE_QUORUM_WAIT => {}
                    done => return done,
                }
                sleep(CHANGE_PAUSE).await;
            }
        };
        match self.with_deadline(asking).await {
            Err(RegistryError::TimedOut) if has_met_another => Err(ChangeError::OneAtATime.into()),
            done => done,
        }
    }

    /// Asks the leader to transfer leadership to a member. Success does not mean that the transfer has
    /// happened.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when this member is overloaded or has stopped.
    pub fn transfer_leadership(&self, to: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.send_input(Input::Transfer(to.into().0))
    }

    /// Fails if this member has stopped, since its store is then stale.
    fn check_running(&self) -> Result<(), RegistryError> {
        if self.shared.stop.is_cancelled() { Err(RegistryError::Stopped) } else { Ok(()) }
    }

    fn next_request(&self) -> RequestId {
        self.requests.fetch_add(1, Ordering::Relaxed)
    }

    async fn submit(&self, request: RequestId, input: Input) -> Result<Done, RegistryError> {
        let done_receiver = self.shared.waiting.lock().insert(request);
        let mut pending = PendingRequest { registry: self, request, is_over: false };
        self.send_input(input)?;
        let done = done_receiver.await.map_err(|_| RegistryError::Stopped)?;
        // The driver has already dropped a read by the time it reports it as ready.
        pending.is_over = matches!(done, Done::Readable);
        Ok(done)
    }

    /// Sends a request whose result has no data.
    async fn submit_without_answer(&self, request: RequestId, input: Input) -> Result<(), RegistryError> {
        match self.submit(request, input).await? {
            Done::Refused(error) => Err(error),
            Done::Command(_) | Done::Change | Done::Readable => Ok(()),
        }
    }

    fn send_input(&self, input: Input) -> Result<(), RegistryError> {
        self.shared.inputs.try_send(input).map_err(|error| match error {
            tokio::sync::mpsc::error::TrySendError::Full(_) => RegistryError::Overloaded,
            tokio::sync::mpsc::error::TrySendError::Closed(_) => RegistryError::Stopped,
        })
    }

    async fn with_deadline<T>(
        &self,
        work: impl Future<Output = Result<T, RegistryError>>,
    ) -> Result<T, RegistryError> {
        let is_led = || self.shared.state.borrow().leader != 0;
        timeout(self.timeout, work)
            .await
            .unwrap_or_else(|_| Err(if is_led() { RegistryError::TimedOut } else { RegistryError::NoLeader }))
    }
}

impl Registry for LocalRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(self.with_deadline(self.numbers.execute(self, operation)))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            if consistency == Consistency::Linearizable {
                self.wait_readable().await?;
            }
            self.check_running()?;
            let store = self.shared.store.read();
            Ok((store.range(&range, limit), store.revision()))
        })
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            self.wait_readable().await?;
            self.check_running()?;
            let store = self.shared.store.read();
            Ok((store.newest(&range, created_max, limit), store.revision()))
        })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        let begun = self.check_running();
        let watch = begun.map(|()| StoreSource::watch(Arc::new(self.clone()), range, from_revision));
        Box::pin(std::future::ready(watch))
    }

    fn outage_cause(&self) -> Option<String> {
        self.shared.stall.borrow().clone()
    }
}

impl Numbered for LocalRegistry {
    async fn begin(&self) -> Result<u64, RegistryError> {
        let begin = async |client| self.propose(client, 1, begin_client()).await.map(|_| client);
        let mut attempts = FuturesUnordered::new();
        loop {
            // The previous attempt may have been lost, or may just be slow.
            attempts.push(begin(fastrand::u64(1..)));
            tokio::select! {
                Some(begun) = attempts.next() => match begun {
                    Err(RegistryError::NoLeader) => {}
                    begun => return begun,
                },
                () = sleep(FIRST_COMMAND_PAUSE) => {}
            }
        }
    }

    async fn send(
        &self,
        client: u64,
        sequence: u64,
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        self.propose(client, sequence, operation).await
    }
}

impl WatchedStore for LocalRegistry {
    fn with_store<R>(&self, look: impl FnOnce(&Store) -> R) -> R {
        look(&self.shared.store.read())
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.shared.watchers
    }

    async fn caught_up(&self) -> Result<(), RegistryError> {
        self.wait_readable().await
    }

    async fn ended(&self) -> RegistryError {
        self.shared.stop.cancelled().await;
        RegistryError::Stopped
    }
}

/// Guard that removes a pending request if dropped before completion.
struct PendingRequest<'a> {
    registry: &'a LocalRegistry,
    request: RequestId,
    is_over: bool,
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if self.is_over {
            return;
        }
        self.registry.shared.waiting.lock().forget(self.request);
    }
}
