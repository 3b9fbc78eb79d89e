//! [`Roster`]: the part of the replicated state that every group has, whatever its state machine.
//!
//! - `roster/members.rs`: the current and removed members.
//! - `roster/identity.rs`: the identities of the group and of its members' directories.
//! - `roster/replacement.rs`: the steps that replace a lost member.

mod identity;
mod members;
mod replacement;

use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthttp::raftpb::ConfChangeV2;

use self::identity::Identities;
pub use self::identity::{Claim, Directory};
use self::members::Members;
pub use self::members::{Member, MemberError};
pub use self::replacement::Change;

/// The members and identities of a group.
#[derive(Debug, Clone, Default)]
pub struct Roster {
    members: Members,
    identities: Identities,
}

impl Roster {
    /// Creates the roster of a group whose members have never started.
    #[must_use]
    pub fn of_new_group(group: GroupId, members: &[Member]) -> Self {
        let mut roster = Self::with_identities(Claim { group: group.get(), directories: Vec::new() });
        members.iter().for_each(|member| roster.restore_member(member.clone()));
        roster
    }

    /// Begins to restore a roster from an image.
    pub(crate) fn with_identities(known: Claim) -> Self {
        Self { members: Members::default(), identities: Identities::restore(known.group, known.directories) }
    }

    pub(crate) fn restore_member(&mut self, member: Member) {
        self.members.restore(member);
    }

    pub(crate) fn restore_removed(&mut self, id: u64) {
        self.members.restore_removed(id.into());
    }

    /// The Raft group's members, ordered by ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// A member of the Raft group.
    #[must_use]
    pub fn member(&self, id: impl Into<MemberId>) -> Option<&Member> {
        self.members.get(id.into())
    }

    /// Whether the ID belonged to a removed member, and so can never be reused.
    #[must_use]
    pub fn is_removed(&self, id: impl Into<MemberId>) -> bool {
        self.members.is_removed(id.into())
    }

    /// IDs of removed members.
    pub fn removed_members(&self) -> impl Iterator<Item = u64> + '_ {
        self.members.removed().map(u64::from)
    }

    /// Checks whether a membership change may be proposed.
    ///
    /// # Errors
    ///
    /// [`MemberError`] if the change reuses a removed member's ID, refers to an unknown member, or has an
    /// unknown type.
    pub fn check_change(&self, change: &ConfChangeV2) -> Result<(), MemberError> {
        self.members.check(change)
    }

    /// Applies a membership change. Returns whether it affects the Raft configuration, which a URL update
    /// doesn't.
    ///
    /// # Errors
    ///
    /// [`MemberError::UnknownChange`] if this version doesn't recognize the change type. The member can then
    /// no longer follow the group.
    pub fn apply_change(&mut self, change: &ConfChangeV2) -> Result<bool, MemberError> {
        let is_rafts = self.members.apply(change)?;
        self.identities.follow(change, |id| self.members.get(id).is_some());
        Ok(is_rafts)
    }
}

impl AsRef<Self> for Roster {
    fn as_ref(&self) -> &Self {
        self
    }
}
