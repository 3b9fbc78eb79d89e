//! Membership changes through a remote client. Any member accepts them.

use dunlin_ids::{ClusterId, MemberId};

use super::lanes::{Client, Lane};
use super::messages::{ChangeMemberRequest, ChangeMemberResponse, MemberChange, StatusResponse};
use super::remote::RemoteRegistry;
use crate::error::RegistryError;
use crate::store::Member;

impl RemoteRegistry {
    /// Adds a learner that is promoted to voter as soon as it has nearly caught up.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the change, which may still be applied.
    pub async fn add_member(&self, member: &Member) -> Result<(), RegistryError> {
        self.change(MemberChange::Add, member.clone()).await
    }

    /// Adds a learner, which becomes a voter only when it is promoted.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member).
    pub async fn add_learner(&self, member: &Member) -> Result<(), RegistryError> {
        self.change(MemberChange::AddLearner, member.clone()).await
    }

    /// Promotes a learner to voter. The learner must be nearly caught up.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member).
    pub async fn promote(&self, id: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.change(MemberChange::Promote, Member { id: id.into().0, ..Member::default() }).await
    }

    /// Removes a member permanently. A leader first hands over. The ID cannot be reused.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member).
    pub async fn remove_member(&self, id: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.change(MemberChange::Remove, Member { id: id.into().0, ..Member::default() }).await
    }

    /// Changes the name and URLs of a member.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member).
    pub async fn update_member(&self, member: &Member) -> Result<(), RegistryError> {
        self.change(MemberChange::Update, member.clone()).await
    }

    /// Asks the leader to transfer leadership to a member. Success does not mean that the transfer has
    /// happened.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when no member accepts the request.
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member).
    pub async fn transfer_leadership(&self, to: impl Into<MemberId>) -> Result<(), RegistryError> {
        self.change(MemberChange::Transfer, Member { id: to.into().0, ..Member::default() }).await
    }

    /// Adds a member to a running group, unless it has already been added. Returns the cluster ID and member
    /// list needed to start it with [`Begin::Join`](crate::Begin::Join).
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member). Safe to retry.
    pub async fn join(&self, member: &Member) -> Result<(ClusterId, Vec<Member>), RegistryError> {
        let StatusResponse { members, cluster, .. } = self.status().await?;
        let is_there = |known: &Member| known.id == member.id && known.urls == member.urls;
        if members.iter().any(is_there) {
            return Ok((ClusterId(cluster), members));
        }
        self.add_member(member).await?;
        Ok((ClusterId(cluster), self.status().await?.members))
    }

    /// Replaces a lost member and returns the new member's ID. The new member uses the given URLs, or the
    /// lost member's if none are given. Retrying resumes an interrupted replacement.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`add_member`](Self::add_member). Safe to retry.
    pub async fn replace_member(
        &self,
        id: impl Into<MemberId>,
        urls: Vec<String>,
    ) -> Result<u64, RegistryError> {
        let lost = Member { id: id.into().0, urls, ..Member::default() };
        Ok(self.ask_to_change(MemberChange::Replace, lost).await?.successor)
    }

    async fn change(&self, change: MemberChange, member: Member) -> Result<(), RegistryError> {
        self.ask_to_change(change, member).await.map(drop)
    }

    async fn ask_to_change(
        &self,
        change: MemberChange,
        member: Member,
    ) -> Result<ChangeMemberResponse, RegistryError> {
        let request = ChangeMemberRequest { change: change.into(), member, timeout_ms: self.timeout_ms() };
        let ask = |mut asked: Client| {
            let request = request.clone();
            async move { asked.change_member(request).await }
        };
        // Changes carry no sequence number to make them idempotent, so give a slow member the whole timeout
        // before trying another.
        self.ask_each(Lane::Requests, self.timeout(), ask).await
    }
}
