//! Decides which identities a running voter still has to record in its group.

use crate::roster::{Claim, Directory};
use dunlin_rafthttp::GroupId;

/// The identities that a running voter knows, and that its roster may lack.
#[derive(Debug, Clone)]
pub struct Recorder {
    /// The directory of this voter.
    pub me: Directory,
    /// Identity of the group: from the directory, or generated for a new group.
    pub group: Option<GroupId>,
    /// The number of gaps that have already been covered by a claim.
    pub gaps: u64,
}

/// The next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// All identities are recorded.
    Nothing,
    /// Propose this claim.
    Claim(Claim),
    /// Stop: the voter was started from another directory.
    Rejected,
}

impl Recorder {
    /// Compares the known identities with those in the roster. `gaps` is the number of claims so far that
    /// knew less than the roster.
    pub fn next(&mut self, known: &Claim, gaps: u64) -> Next {
        // The first identity to be recorded wins, even if this voter generated a different one.
        self.group = GroupId::new(known.group).or(self.group);

        let mine = known.directories.iter().position(|directory| directory.member == self.me.member);
        let recorded = mine.and_then(|mine| known.directories.get(mine)).map_or(0, |mine| mine.token);
        if recorded != 0 && recorded != self.me.token {
            return Next::Rejected;
        }

        let is_group_missing = known.group == 0 && self.group.is_some();
        if recorded != 0 && !is_group_missing && gaps <= self.gaps {
            return Next::Nothing;
        }

        let mut directories: Vec<Directory> = known
            .directories
            .iter()
            .copied()
            .filter(|directory| directory.member != self.me.member)
            .collect();
        let place =
            mine.and_then(|mine| known.directories.get(mine)).map_or(self.me.place, |mine| mine.place);
        directories.push(Directory { place, ..self.me });
        directories.sort_unstable_by_key(|directory| directory.member);
        Next::Claim(Claim { group: self.group.map_or(0, GroupId::get), directories })
    }
}

#[cfg(test)]
mod tests {
    use crate::roster::{Member, Roster};
    use prost::Message as _;

    use super::*;

    fn roster() -> Roster {
        let mut roster = Roster::default();
        for id in 1..=3 {
            let change = dunlin_rafthttp::raftpb::ConfChangeV2 {
                changes: vec![dunlin_rafthttp::raftpb::ConfChangeSingle { change_type: 0, node_id: id }],
                context: Member { id, ..Member::default() }.encode_to_vec().into(),
                ..Default::default()
            };
            roster.apply_change(&change).unwrap();
        }
        roster
    }

    fn recorder(member: u64, group: u64) -> Recorder {
        let me = Directory { member, token: 10 * member, place: 0 };
        Recorder { me, group: GroupId::new(group), gaps: 0 }
    }

    /// Lets voters make claims until all are satisfied, with every claim applied to all rosters. Returns the
    /// number of claims.
    fn settle(recorders: &mut [Recorder], rosters: &mut [Roster]) -> usize {
        let mut claims = 0;
        loop {
            let mut is_settled = true;
            for place in 0..recorders.len() {
                let gaps = rosters[place].identity_gaps();
                match recorders[place].next(&rosters[place].known_identities(), gaps) {
                    Next::Nothing => {}
                    Next::Claim(claim) => {
                        rosters.iter_mut().for_each(|roster| roster.claim(&claim));
                        recorders[place].gaps = gaps;
                        (is_settled, claims) = (false, claims + 1);
                    }
                    Next::Rejected => panic!("no voter was started twice"),
                }
            }

            if is_settled {
                return claims;
            }
            assert!(claims < 20, "too many claims");
        }
    }

    #[test]
    fn the_voters_of_a_new_group_agree_on_the_first_recorded_identity() {
        let mut recorders = [recorder(1, 71), recorder(2, 72), recorder(3, 73)];
        let mut rosters = [roster(), roster(), roster()];
        settle(&mut recorders, &mut rosters);
        let expected = rosters[0].known_identities();
        assert_eq!((expected.group, expected.directories.len()), (71, 3));
        assert!(rosters.iter().all(|roster| roster.known_identities() == expected));
        assert!(recorders.iter().all(|recorder| recorder.group == GroupId::new(71)));
    }

    #[test]
    fn a_roster_from_the_snapshot_of_an_old_version_gets_the_missing_identities_again() {
        let mut recorders = [recorder(1, 71), recorder(2, 0), recorder(3, 0)];
        let mut rosters = [roster(), roster(), roster()];
        settle(&mut recorders, &mut rosters);
        // Voter 3 ran an old version meanwhile, whose snapshots have no identities, and lost the identity of
        // the group.
        rosters[2] = roster();
        recorders[2].group = None;
        settle(&mut recorders, &mut rosters);
        assert!(rosters.iter().all(|other| other.known_identities() == rosters[0].known_identities()));
        assert_eq!(rosters[2].directory(1).token, 10);
    }

    #[test]
    fn a_voter_that_was_started_from_another_directory_must_stop() {
        let mut roster = roster();
        let Next::Claim(claim) = recorder(2, 7).next(&roster.known_identities(), 0) else { panic!() };
        roster.claim(&claim);
        let mut copy = recorder(2, 7);
        copy.me.token += 1;
        assert_eq!(copy.next(&roster.known_identities(), 0), Next::Rejected);
    }
}
