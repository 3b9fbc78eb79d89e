//! The members and identities of the store's Raft group.

use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthost::roster::{Claim, Directory, Member, MemberError, Roster};
use dunlin_rafthttp::raftpb::ConfChangeV2;

use super::Store;

impl Store {
    /// The Raft group's members, ordered by ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.roster.members()
    }

    /// A member of the Raft group.
    #[must_use]
    pub fn member(&self, id: impl Into<MemberId>) -> Option<&Member> {
        self.roster.member(id)
    }

    /// Whether the ID belonged to a removed member, and so can never be reused.
    #[must_use]
    pub fn is_removed(&self, id: impl Into<MemberId>) -> bool {
        self.roster.is_removed(id)
    }

    /// Checks whether a membership change may be proposed.
    ///
    /// # Errors
    ///
    /// [`MemberError`] if the change reuses a removed member's ID, refers to an unknown member, or has an
    /// unknown type.
    pub fn check_change(&self, change: &ConfChangeV2) -> Result<(), MemberError> {
        self.roster.check_change(change)
    }

    /// Applies a membership change. Returns whether it affects the Raft configuration, which a URL update
    /// doesn't.
    ///
    /// # Errors
    ///
    /// [`MemberError::UnknownChange`] if this version doesn't recognize the change type. The member can then
    /// no longer follow the group.
    pub fn apply_change(&mut self, index: u64, change: &ConfChangeV2) -> Result<bool, MemberError> {
        self.applied = index;
        self.roster.apply_change(change)
    }

    /// Records the identities in a claim that are not recorded yet. Directories of unknown members are
    /// ignored.
    pub fn claim(&mut self, claim: &Claim) {
        self.roster.claim(claim);
    }

    /// Identity of the group; `None` until a claim has recorded it.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        self.roster.group()
    }

    /// Directory of a member. Its token is 0 if the member has never started, as far as this store knows.
    #[must_use]
    pub fn directory(&self, member: impl Into<MemberId>) -> Directory {
        self.roster.directory(member)
    }

    /// Recorded directories, ordered by member ID.
    pub fn directories(&self) -> impl Iterator<Item = Directory> + '_ {
        self.roster.directories()
    }

    /// All recorded identities, as a claim for other members.
    #[must_use]
    pub fn known_identities(&self) -> Claim {
        self.roster.known_identities()
    }

    /// Number of claims that omitted something this store has, counted since it was created or loaded. After
    /// each such claim, another store may be missing it too.
    #[must_use]
    pub const fn identity_gaps(&self) -> u64 {
        self.roster.identity_gaps()
    }
}

impl AsRef<Roster> for Store {
    fn as_ref(&self) -> &Roster {
        &self.roster
    }
}
