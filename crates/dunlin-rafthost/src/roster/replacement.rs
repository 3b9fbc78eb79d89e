//! Replaces a lost member: adds its successor, then removes the lost member.
//!
//! The successor gets a new ID, since IDs are never reused, but inherits the lost member's *place*: the voter
//! ID in its node's configuration. A voter configured with that ID that starts with an empty directory uses
//! the place to look up its new ID.
//!
//! Invariant: the member list determines the next step, so a retry resumes an interrupted replacement.

use bytes::Bytes;
use dunlin_ids::MemberId;
use dunlin_rafthttp::raftpb::ConfChangeType;
use prost::Message as _;

use super::identity::AddContext;
use super::{Member, MemberError, Roster};

/// A membership change: its type, its member and its context.
pub type Change = (ConfChangeType, MemberId, Bytes);

/// Remaining steps of a replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Replacement {
    successor: Member,
    place: u64,
    is_added: bool,
    /// Whether the lost member still has to be removed.
    is_there: bool,
}

fn replacement(roster: &Roster, id: u64, urls: Vec<String>) -> Result<Replacement, MemberError> {
    let lost = roster.member(id);
    if lost.is_none() && !roster.is_removed(id) {
        return Err(MemberError::Unknown { id });
    }

    let place = roster.place_of(id);
    let is_there = lost.is_some();
    let others = roster.directories().filter(|known| known.place == place && known.member != id);
    if let Some(known) = others.max_by_key(|known| known.member) {
        let successor = roster.member(known.member).cloned().unwrap_or_default();
        return match known.token {
            0 => Ok(Replacement { successor, place, is_added: true, is_there }),
            // The successor has started between the two steps.
            _ if is_there && known.member > id => {
                Ok(Replacement { successor, place, is_added: true, is_there })
            }
            _ => Err(MemberError::Replaced { id, successor: known.member }),
        };
    }

    let lost = lost.cloned().unwrap_or_default();
    let urls = if urls.is_empty() { lost.urls } else { urls };
    if urls.is_empty() {
        return Err(MemberError::NoUrl { id });
    }

    let ids = roster.members().map(|member| member.id).chain(roster.removed_members());
    let places = roster.directories().map(|directory| directory.place);
    let id = ids.chain(places).max().unwrap_or_default() + 1;
    let successor = Member { id, name: lost.name, urls, is_learner: true, wants_vote: true };
    Ok(Replacement { successor, place, is_added: false, is_there })
}

impl Roster {
    /// The ID in a member's configuration, which is its first predecessor's if it has any.
    #[must_use]
    pub fn place_of(&self, id: u64) -> u64 {
        Some(self.directory(id).place).filter(|place| *place != 0).unwrap_or(id)
    }

    /// Returns the ID of a lost member's successor, and the changes that are still missing to replace it.
    /// The successor has the given URLs, or else those of the lost member.
    ///
    /// # Errors
    ///
    /// [`MemberError`] if the member is unknown, or has been replaced.
    pub fn replacement(
        &self,
        id: u64,
        urls: Vec<String>,
        wants_vote: bool,
    ) -> Result<(u64, Vec<Change>), MemberError> {
        let Replacement { successor, place, is_added, is_there } = replacement(self, id, urls)?;
        let mut changes = Vec::new();
        if !is_added {
            let mut context = Member { wants_vote, ..successor.clone() }.encode_to_vec();
            context.extend(AddContext { place, is_new: false }.encode_to_vec());
            changes.push((ConfChangeType::AddLearnerNode, MemberId(successor.id), context.into()));
        }
        if is_there {
            changes.push((ConfChangeType::RemoveNode, MemberId(id), Bytes::new()));
        }
        Ok((successor.id, changes))
    }
}

#[cfg(test)]
mod tests {
    use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeV2};

    use super::*;
    use crate::roster::{Claim, Directory};

    fn change(roster: &mut Roster, change_type: ConfChangeType, id: u64, context: Vec<u8>) {
        let changes = vec![ConfChangeSingle { change_type: change_type.into(), node_id: id }];
        let change = ConfChangeV2 { changes, context: context.into(), ..ConfChangeV2::default() };
        roster.apply_change(&change).unwrap();
    }

    fn group() -> Roster {
        let mut roster = Roster::default();
        for id in 1..=3 {
            let member = Member { id, urls: vec![format!("http://{id}:1")], ..Member::default() };
            change(&mut roster, ConfChangeType::AddNode, id, member.encode_to_vec());
        }
        roster
    }

    fn add(roster: &mut Roster, Replacement { successor, place, .. }: &Replacement) {
        let mut context = successor.encode_to_vec();
        context.extend(AddContext { place: *place, is_new: false }.encode_to_vec());
        change(roster, ConfChangeType::AddLearnerNode, successor.id, context);
    }

    fn start(roster: &mut Roster, member: u64) {
        roster.claim(&Claim { group: 7, directories: vec![Directory { member, token: 9, place: 0 }] });
    }

    #[test]
    fn an_interrupted_replacement_continues_from_any_step() {
        let mut roster = group();
        let first = replacement(&roster, 3, Vec::new()).unwrap();
        assert_eq!((first.successor.id, &first.successor.urls[..]), (4, &["http://3:1".to_owned()][..]));
        assert!(!first.is_added && first.is_there);
        add(&mut roster, &first);
        let second = replacement(&roster, 3, Vec::new()).unwrap();
        assert!(second.is_added && second.is_there && second.successor.id == 4);
        change(&mut roster, ConfChangeType::RemoveNode, 3, Vec::new());
        let third = replacement(&roster, 3, Vec::new()).unwrap();
        assert!(third.is_added && !third.is_there && third.successor.id == 4);
        start(&mut roster, 4);
        assert_eq!(replacement(&roster, 3, Vec::new()), Err(MemberError::Replaced { id: 3, successor: 4 }));
    }

    #[test]
    fn a_successor_that_starts_early_does_not_keep_the_lost_member_in_the_group() {
        let mut roster = group();
        let first = replacement(&roster, 3, Vec::new()).unwrap();
        add(&mut roster, &first);
        start(&mut roster, 4);
        let remove = (ConfChangeType::RemoveNode, MemberId(3), Bytes::new());
        assert_eq!(roster.replacement(3, Vec::new(), true), Ok((4, vec![remove])));
    }

    #[test]
    fn a_successor_cannot_take_the_id_of_another_one() {
        let mut roster = group();
        let (id, mut changes) = roster.replacement(2, Vec::new(), true).unwrap();
        let (change, _) =
            crate::driver::member_change(0, ConfChangeType::AddLearnerNode, id, changes.remove(0).2);
        assert_eq!(roster.check_change(&change), Ok(()));
        let other = replacement(&roster, 3, Vec::new()).unwrap();
        add(&mut roster, &other);
        assert_eq!(roster.check_change(&change), Err(MemberError::Exists { id: 4 }));
    }

    #[test]
    fn a_successor_of_a_successor_replaces_the_first_voter() {
        let mut roster = group();
        let first = replacement(&roster, 3, Vec::new()).unwrap();
        add(&mut roster, &first);
        change(&mut roster, ConfChangeType::RemoveNode, 3, Vec::new());
        start(&mut roster, 4);
        let next = replacement(&roster, 4, vec!["http://new:1".into()]).unwrap();
        assert_eq!((next.successor.id, next.place, &next.successor.urls[0][..]), (5, 3, "http://new:1"));
    }

    #[test]
    fn replacing_a_removed_member_needs_a_url_and_an_unknown_one_fails() {
        let mut roster = group();
        change(&mut roster, ConfChangeType::RemoveNode, 3, Vec::new());
        assert_eq!(replacement(&roster, 3, Vec::new()), Err(MemberError::NoUrl { id: 3 }));
        let known = replacement(&roster, 3, vec!["http://new:1".into()]).unwrap();
        assert_eq!((known.successor.id, known.place, known.is_there), (4, 3, false));
        assert_eq!(replacement(&roster, 9, Vec::new()), Err(MemberError::Unknown { id: 9 }));
    }
}
