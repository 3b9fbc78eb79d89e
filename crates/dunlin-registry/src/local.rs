//! [`LocalRegistry`]: an in-process member's registry, including its status and membership changes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthost::Handle;
use dunlin_rafthost::node::State;
use dunlin_rafthttp::raftpb::ConfChangeType;
use futures_util::future::BoxFuture;
use prost::Message as _;

use crate::error::RegistryError;
use crate::limits::COMMAND_LEN_MAX;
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
    pub(crate) handle: Handle<Store>,
    numbers: Arc<Numbers>,
}

impl LocalRegistry {
    pub(crate) fn new(handle: Handle<Store>) -> Self {
        Self { handle, numbers: Arc::default() }
    }

    /// Sets the timeout of each request.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.handle.set_timeout(timeout);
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
        self.handle.with_deadline(self.propose(client, sequence, operation)).await
    }

    /// Submits a numbered command to Raft, and waits until this member has applied it.
    async fn propose(
        &self,
        client: u64,
        sequence: u64,
        operation: Operation,
    ) -> Result<Answered, RegistryError> {
        let request = self.handle.next_request();
        let is_first = begins_client(sequence, &operation);
        let command = Command { client, sequence, operation: Some(operation), request };

        let len = command.encoded_len();
        if len > COMMAND_LEN_MAX {
            return Err(RegistryError::TooLarge { len, len_max: COMMAND_LEN_MAX });
        }

        let data = command.encode_to_vec().into();
        let installed = self.handle.installed_count();
        // A retry of the first command could register the client twice (`numbers.rs` in `dunlin-rafthost`).
        let is_repeatable = client != 0 && !is_first;
        let proposing = self.handle.propose(request, data, is_repeatable);
        let outcome = if is_first { self.handle.unless_lost(proposing).await? } else { proposing.await? };

        match outcome {
            // The outcome was lost when the store was replaced. The snapshot may include the command, and the
            // client may have been evicted since.
            Err(StoreError::ClientForgotten { .. }) if self.handle.installed_count() != installed => {
                Err(RegistryError::TimedOut)
            }
            outcome => Ok(outcome?),
        }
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
            self.handle.wait_readable().await?;
        }
        Ok(self.handle.read(Store::image)?)
    }

    /// State of this member.
    #[must_use]
    pub fn state(&self) -> State {
        self.handle.state().borrow().clone()
    }

    /// Whether this member has stopped because its group has removed it.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.handle.is_removed()
    }

    /// ID of this member.
    #[must_use]
    pub fn member_id(&self) -> u64 {
        self.handle.id().0
    }

    /// ID of the Raft cluster.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.handle.cluster().0
    }

    /// Revision of this member's store.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.handle.machine().revision()
    }

    /// The Raft group's members, as known to this member.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.handle.roster().members().cloned().collect()
    }

    /// The group and directory identities known to this member.
    #[must_use]
    pub fn known_identities(&self) -> Claim {
        self.handle.roster().known_identities()
    }

    /// The group identity, or `None` if this member doesn't know it yet.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        self.handle.group()
    }

    /// Number of applied claims that omitted something this member's store has. After each such claim,
    /// another member's store may be missing it too.
    #[must_use]
    pub fn identity_gaps(&self) -> u64 {
        self.handle.roster().identity_gaps()
    }

    /// Subscribes to possible changes in the known identities or members.
    #[must_use]
    pub(crate) fn identity_changes(&self) -> tokio::sync::watch::Receiver<u64> {
        self.handle.roster_changes()
    }

    /// Stops this member with a fatal error, as a disk failure would. Its [`Health`](crate::Health) reports
    /// the reason.
    pub fn fail(&self, why: impl Into<String>) {
        self.handle.fail(why);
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
        Ok(self.handle.claim(claim).await?)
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

    /// Removes a member permanently. A leader first hands over. The ID cannot be reused.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner).
    pub async fn remove_member(&self, id: impl Into<MemberId>) -> Result<(), RegistryError> {
        Ok(self.handle.remove_member(id.into()).await?)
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

    /// Replaces a lost member and returns the ID of the new member, which you must then start. The new member
    /// uses the given URLs, or the lost member's if none are given. Retrying resumes an interrupted
    /// replacement.
    ///
    /// # Errors
    ///
    /// [`RegistryError`], including [`MemberError::Replaced`](crate::store::MemberError::Replaced) if the member was already replaced and its
    /// successor has started.
    ///
    /// # Cancel safety
    ///
    /// See [`add_learner`](Self::add_learner). Safe to retry.
    pub async fn replace_member(
        &self,
        id: impl Into<MemberId>,
        urls: Vec<String>,
    ) -> Result<u64, RegistryError> {
        Ok(self.handle.replace_member(id.into(), urls).await?)
    }

    async fn change(
        &self,
        change_type: ConfChangeType,
        id: MemberId,
        context: Bytes,
    ) -> Result<(), RegistryError> {
        Ok(self.handle.change(change_type, id, context).await?)
    }

    /// Asks the leader to transfer leadership to a member. Success does not mean that the transfer has
    /// happened.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when this member is overloaded or has stopped.
    pub fn transfer_leadership(&self, to: impl Into<MemberId>) -> Result<(), RegistryError> {
        Ok(self.handle.transfer_leadership(to.into())?)
    }
}

impl Registry for LocalRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(self.handle.with_deadline(self.numbers.execute(self, operation)))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            if consistency == Consistency::Linearizable {
                self.handle.wait_readable().await?;
            }
            Ok(self.handle.read(|store| (store.range(&range, limit), store.revision()))?)
        })
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            self.handle.wait_readable().await?;
            Ok(self.handle.read(|store| (store.newest(&range, created_max, limit), store.revision()))?)
        })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        let begun = self.handle.check_running().map_err(RegistryError::from);
        let watch = begun.map(|()| StoreSource::watch(Arc::new(self.clone()), range, from_revision));
        Box::pin(std::future::ready(watch))
    }

    fn outage_cause(&self) -> Option<String> {
        self.handle.stall().borrow().clone()
    }
}

impl Numbered for LocalRegistry {
    type Command = Operation;
    type Output = Answered;
    type Error = RegistryError;

    async fn begin(&self) -> Result<u64, RegistryError> {
        let first_command = |client, request| {
            Command { client, sequence: 1, operation: Some(begin_client()), request }.encode_to_vec().into()
        };
        Ok(self.handle.register_client(first_command).await?)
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
        look(&self.handle.machine())
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.handle.observer().watchers
    }

    async fn caught_up(&self) -> Result<(), RegistryError> {
        Ok(self.handle.wait_readable().await?)
    }

    async fn ended(&self) -> RegistryError {
        self.handle.stopped().await;
        RegistryError::Stopped
    }
}
