//! Identities of the Raft group and of its members' directories, as recorded by the group.
//!
//! A voter records them with a [`Claim`], which is logged as a command with no operation so that versions
//! without claims ignore it. Images written by those versions omit the recorded identities. Each claim
//! therefore carries everything its sender knows, and a voter that knows more sends its own claim. See
//! [`Roster::identity_gaps`].
//!
//! Invariants: once recorded, the group identity and directory tokens never change; a claim leaves the rest
//! of the state machine unchanged.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthttp::raftpb::ConfChangeV2;
use prost::Message;

use super::Roster;

/// A member's directory, as recorded by the group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Directory {
    /// ID of the member.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// Random number in the directory from which the member was started; 0 for a member that has never
    /// started.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
    /// The configured ID of the voter that this member replaces, or 0 if it isn't a replacement.
    #[prost(uint64, tag = "3")]
    pub place: u64,
}

/// The identities known to a voter, including its own directory's. Recorded identities are never overwritten,
/// so once the claim is applied, the roster shows whether it was accepted.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Claim {
    /// Identity of the group as a [`GroupId`]; 0 if the sender does not know it.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// Directories that the sender knows.
    #[prost(message, repeated, tag = "2")]
    pub directories: Vec<Directory>,
}

/// A command with a claim. The remaining fields are those of every command: see [`crate::entry`].
#[derive(Clone, PartialEq, Message)]
struct ClaimCommand {
    #[prost(fixed64, tag = "9")]
    request: u64,
    #[prost(message, optional, tag = "15")]
    claim: Option<Claim>,
}

impl Claim {
    /// Encodes the claim as the data of a log entry. `request` lets the proposing member recognize it.
    #[must_use]
    pub fn to_entry(&self, request: u64) -> Bytes {
        ClaimCommand { request, claim: Some(self.clone()) }.encode_to_vec().into()
    }

    /// Decodes the claim in the data of a log entry, if there is one.
    #[must_use]
    pub fn from_entry(data: &Bytes) -> Option<Self> {
        ClaimCommand::decode(data.clone()).ok()?.claim
    }
}

/// Identities in a roster.
#[derive(Debug, Clone, Default)]
pub(super) struct Identities {
    group: Option<GroupId>,
    directories: BTreeMap<MemberId, Directory>,
    /// Number of claims that omitted something recorded here. Not stored in images, since it only prompts
    /// this process to send a claim.
    gaps: u64,
}

/// What the context of a change that adds a member can have beside the fields of [`Member`](super::Member).
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct AddContext {
    /// Whether the change must not replace the record of an existing member.
    #[prost(bool, tag = "14")]
    pub(super) is_new: bool,
    /// See [`Directory::place`].
    #[prost(uint64, tag = "15")]
    pub(super) place: u64,
}

impl AddContext {
    pub(super) fn of(change: &ConfChangeV2) -> Self {
        Self::decode(change.context.clone()).unwrap_or_default()
    }

    /// A successor always has a new ID. Two replacements at the same time would otherwise share one.
    pub(super) const fn is_for_new_id(self) -> bool {
        self.is_new || self.place != 0
    }
}

impl Identities {
    pub(super) fn restore(group: u64, directories: Vec<Directory>) -> Self {
        let directories =
            directories.into_iter().map(|directory| (MemberId(directory.member), directory)).collect();
        Self { group: GroupId::new(group), directories, gaps: 0 }
    }

    /// Updates the directories after a membership change was applied.
    pub(super) fn follow(&mut self, change: &ConfChangeV2, is_member: impl Fn(MemberId) -> bool) {
        let place = AddContext::of(change).place;
        if let ([step], 1..) = (&change.changes[..], place) {
            let member = step.node_id;
            self.directories.entry(MemberId(member)).or_insert(Directory { member, token: 0, place });
        }
        // The ID of a removed member is never reused, so it needs no record.
        self.directories.retain(|member, _| is_member(*member));
    }

    fn claim(&mut self, claim: &Claim, is_member: impl Fn(MemberId) -> bool) {
        let claimed = |member: u64| claim.directories.iter().find(|claimed| claimed.member == member);
        let is_known = |known: &Directory| {
            claimed(known.member).is_some_and(|claimed| {
                (known.token == 0 || claimed.token != 0) && (known.place == 0 || claimed.place != 0)
            })
        };
        let knows_less =
            self.group.is_some_and(|_| claim.group == 0) || !self.directories.values().all(is_known);
        self.gaps += u64::from(knows_less);

        self.group = self.group.or_else(|| GroupId::new(claim.group));
        for claimed in claim.directories.iter().filter(|claimed| is_member(MemberId(claimed.member))) {
            let member = claimed.member;
            let known = self
                .directories
                .entry(MemberId(member))
                .or_insert(Directory { member, ..Directory::default() });
            let first = |known: u64, claimed: u64| if known == 0 { claimed } else { known };
            known.token = first(known.token, claimed.token);
            known.place = first(known.place, claimed.place);
        }
    }
}

impl Roster {
    /// Records the identities in a claim that are not recorded yet. Directories of unknown members are
    /// ignored.
    pub fn claim(&mut self, claim: &Claim) {
        self.identities.claim(claim, |id| self.members.get(id).is_some());
    }

    /// Identity of the group; `None` until a claim has recorded it.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        self.identities.group
    }

    /// Directory of a member. Its token is 0 if the member has never started, as far as this roster knows.
    #[must_use]
    pub fn directory(&self, member: impl Into<MemberId>) -> Directory {
        let member = member.into();
        let known = self.identities.directories.get(&member).copied();
        known.unwrap_or(Directory { member: member.0, ..Directory::default() })
    }

    /// Recorded directories, ordered by member ID.
    pub fn directories(&self) -> impl Iterator<Item = Directory> + '_ {
        self.identities.directories.values().copied()
    }

    /// All recorded identities, as a claim for other members.
    #[must_use]
    pub fn known_identities(&self) -> Claim {
        let group = self.group().map_or(0, GroupId::get);
        Claim { group, directories: self.directories().collect() }
    }

    /// Number of claims that omitted something this roster has, counted since it was created or loaded. After
    /// each such claim, another roster may be missing it too.
    #[must_use]
    pub const fn identity_gaps(&self) -> u64 {
        self.identities.gaps
    }
}

#[cfg(test)]
mod tests {
    use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType};

    use super::super::Member;
    use super::*;

    fn change(roster: &mut Roster, change_type: ConfChangeType, id: u64, context: Vec<u8>) {
        let changes = vec![ConfChangeSingle { change_type: change_type.into(), node_id: id }];
        let change = ConfChangeV2 { changes, context: context.into(), ..ConfChangeV2::default() };
        roster.apply_change(&change).unwrap();
    }

    fn group_of(ids: &[u64]) -> Roster {
        let mut roster = Roster::default();
        for id in ids {
            let member = Member { id: *id, ..Member::default() };
            change(&mut roster, ConfChangeType::AddNode, *id, member.encode_to_vec());
        }
        roster
    }

    fn claim(group: u64, directories: &[(u64, u64)]) -> Claim {
        let directory = |&(member, token)| Directory { member, token, place: 0 };
        Claim { group, directories: directories.iter().map(directory).collect() }
    }

    #[test]
    fn the_first_claim_of_a_group_and_of_a_directory_is_kept() {
        let mut roster = group_of(&[1, 2]);
        assert_eq!((roster.group(), roster.directory(1).token), (None, 0));
        roster.claim(&claim(7, &[(1, 11)]));
        roster.claim(&claim(8, &[(1, 12), (2, 22), (3, 33)]));
        assert_eq!(roster.group(), GroupId::new(7));
        assert_eq!([1, 2, 3].map(|id| roster.directory(id).token), [11, 22, 0], "member 3 does not exist");
    }

    #[test]
    fn an_incomplete_claim_is_a_gap_until_a_complete_one() {
        let mut roster = group_of(&[1, 2]);
        roster.claim(&claim(7, &[(1, 11)]));
        assert_eq!(roster.identity_gaps(), 0);
        // A voter whose image came from an old version only knows about itself.
        roster.claim(&claim(0, &[(2, 22)]));
        assert_eq!(roster.identity_gaps(), 1);
        let everything = roster.known_identities();
        roster.claim(&everything);
        assert_eq!(roster.identity_gaps(), 1);
        let mut other = group_of(&[1, 2]);
        other.claim(&everything);
        assert_eq!(other.known_identities(), everything);
    }

    #[test]
    fn the_record_of_a_removed_member_is_deleted_and_its_successor_replaces_it() {
        let mut roster = group_of(&[1, 3]);
        roster.claim(&claim(7, &[(3, 33)]));
        let mut context = Member { id: 4, ..Member::default() }.encode_to_vec();
        context.extend(AddContext { place: 3, is_new: false }.encode_to_vec());
        change(&mut roster, ConfChangeType::AddLearnerNode, 4, context);
        change(&mut roster, ConfChangeType::RemoveNode, 3, Vec::new());
        change(&mut roster, ConfChangeType::AddNode, 4, Vec::new());
        roster.claim(&claim(7, &[(4, 44)]));
        assert_eq!(roster.directory(3), Directory { member: 3, token: 0, place: 0 });
        assert_eq!(roster.directory(4), Directory { member: 4, token: 44, place: 3 });
        assert_eq!(roster.member(4).map(|member| member.id), Some(4));
    }
}
