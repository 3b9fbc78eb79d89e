//! Identities of the Raft group and of its members' directories, as recorded by the group.
//!
//! A voter records them with a [`Claim`], which is logged as a command with no operation so that versions
//! without claims ignore it. Images written by those versions omit the recorded identities. Each claim
//! therefore carries everything its sender knows, and a voter that knows more sends its own claim. See
//! [`Store::identity_gaps`].
//!
//! Invariants: once recorded, the group identity and directory tokens never change; a claim affects no keys
//! or revisions.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_ids::{GroupId, MemberId};
use dunlin_rafthttp::raftpb::ConfChangeV2;
use prost::Message;

use super::Store;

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
/// so once the claim is applied, the store shows whether it was accepted.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Claim {
    /// Identity of the group as a [`GroupId`]; 0 if the sender does not know it.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// Directories that the sender knows.
    #[prost(message, repeated, tag = "2")]
    pub directories: Vec<Directory>,
}

/// A command with a claim. The remaining fields are those of [`Command`](super::Command).
#[derive(Clone, PartialEq, Message)]
struct ClaimCommand {
    #[prost(fixed64, tag = "9")]
    request: u64,
    #[prost(message, optional, tag = "15")]
    claim: Option<Claim>,
}

impl Claim {
    /// Encodes the claim as the data of a log entry. `request` identifies it like
    /// [`Command::request`](super::Command::request).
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

/// Identities in a store.
#[derive(Debug, Clone, Default)]
pub(super) struct Identities {
    group: Option<GroupId>,
    directories: BTreeMap<MemberId, Directory>,
    /// Number of claims that omitted something recorded here. Not stored in images, since it only prompts
    /// this process to send a claim.
    gaps: u64,
}

/// A new member's place, encoded in a membership change's context alongside the fields of
/// [`Member`](super::Member).
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct PlaceContext {
    /// See [`Directory::place`].
    #[prost(uint64, tag = "15")]
    pub(crate) place: u64,
}

impl Identities {
    pub(super) fn restore(group: u64, directories: Vec<Directory>) -> Self {
        let directories =
            directories.into_iter().map(|directory| (MemberId(directory.member), directory)).collect();
        Self { group: GroupId::new(group), directories, gaps: 0 }
    }

    /// Updates the directories after a membership change was applied.
    pub(super) fn follow(&mut self, change: &ConfChangeV2, is_member: impl Fn(MemberId) -> bool) {
        let place = PlaceContext::decode(change.context.clone()).map_or(0, |context| context.place);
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

impl Store {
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

    /// Directory of a member. Its token is 0 if the member has never started, as far as this store knows.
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

    /// Number of claims that omitted something this store has, counted since it was created or loaded. After
    /// each such claim, another store may be missing it too.
    #[must_use]
    pub const fn identity_gaps(&self) -> u64 {
        self.identities.gaps
    }
}

#[cfg(test)]
mod tests {
    use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType, Entry};

    use super::super::{Command, Member};
    use super::*;
    use crate::driver::apply_entry;

    fn change(store: &mut Store, change_type: ConfChangeType, id: u64, context: Vec<u8>) {
        let changes = vec![ConfChangeSingle { change_type: change_type.into(), node_id: id }];
        let change = ConfChangeV2 { changes, context: context.into(), ..ConfChangeV2::default() };
        store.apply_change(store.applied() + 1, &change).unwrap();
    }

    fn group_of(ids: &[u64]) -> Store {
        let mut store = Store::new();
        for id in ids {
            let member = Member { id: *id, ..Member::default() };
            change(&mut store, ConfChangeType::AddNode, *id, member.encode_to_vec());
        }
        store
    }

    fn claim(group: u64, directories: &[(u64, u64)]) -> Claim {
        let directory = |&(member, token)| Directory { member, token, place: 0 };
        Claim { group, directories: directories.iter().map(directory).collect() }
    }

    #[test]
    fn the_first_claim_of_a_group_and_of_a_directory_is_kept() {
        let mut store = group_of(&[1, 2]);
        assert_eq!((store.group(), store.directory(1).token), (None, 0));
        store.claim(&claim(7, &[(1, 11)]));
        store.claim(&claim(8, &[(1, 12), (2, 22), (3, 33)]));
        assert_eq!(store.group(), GroupId::new(7));
        assert_eq!([1, 2, 3].map(|id| store.directory(id).token), [11, 22, 0], "member 3 does not exist");
    }

    #[test]
    fn a_claim_changes_no_revision_and_is_ignored_by_older_versions() {
        let mut store = group_of(&[1]);
        let (data, before) = (claim(7, &[(1, 11)]).to_entry(5), store.applied());
        let old = Command::decode(data.clone()).unwrap();
        assert_eq!((old.client, old.request, old.operation), (0, 5, None));
        apply_entry(&mut store, &Entry { index: before + 1, data, ..Entry::default() }).unwrap();
        assert_eq!((store.revision(), store.applied(), store.group()), (0, before + 1, GroupId::new(7)));
    }

    #[test]
    fn an_image_contains_identities_and_is_unchanged_without_them() {
        let mut store = group_of(&[1, 2]);
        let bytes = |store: &Store| store.image().chunks().flatten().collect::<Vec<u8>>();
        let without = bytes(&store);
        store.claim(&claim(0, &[]));
        assert_eq!(bytes(&store), without);
        store.claim(&claim(7, &[(2, 22)]));
        let read = Store::from_image(&mut &bytes(&store)[..]).unwrap();
        assert_eq!((read.group(), read.directory(2).token, read.directory(1).token), (store.group(), 22, 0));
        assert_eq!(bytes(&read), bytes(&store));
    }

    #[test]
    fn an_incomplete_claim_is_a_gap_until_a_complete_one() {
        let mut store = group_of(&[1, 2]);
        store.claim(&claim(7, &[(1, 11)]));
        assert_eq!(store.identity_gaps(), 0);
        // A voter whose image came from an old version only knows about itself.
        store.claim(&claim(0, &[(2, 22)]));
        assert_eq!(store.identity_gaps(), 1);
        let everything = store.known_identities();
        store.claim(&everything);
        assert_eq!(store.identity_gaps(), 1);
        let mut other = group_of(&[1, 2]);
        other.claim(&everything);
        assert_eq!(other.known_identities(), everything);
    }

    #[test]
    fn the_record_of_a_removed_member_is_deleted_and_its_successor_replaces_it() {
        let mut store = group_of(&[1, 3]);
        store.claim(&claim(7, &[(3, 33)]));
        let mut context = Member { id: 4, ..Member::default() }.encode_to_vec();
        context.extend(PlaceContext { place: 3 }.encode_to_vec());
        change(&mut store, ConfChangeType::AddLearnerNode, 4, context);
        change(&mut store, ConfChangeType::RemoveNode, 3, Vec::new());
        change(&mut store, ConfChangeType::AddNode, 4, Vec::new());
        store.claim(&claim(7, &[(4, 44)]));
        assert_eq!(store.directory(3), Directory { member: 3, token: 0, place: 0 });
        assert_eq!(store.directory(4), Directory { member: 4, token: 44, place: 3 });
        assert_eq!(store.member(4).map(|member| member.id), Some(4));
    }
}
