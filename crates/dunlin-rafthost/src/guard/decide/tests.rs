//! Tests the startup decisions of voters with an empty directory.

use crate::report::FoundLog;

use super::*;

fn member(id: u64) -> Member {
    Member { id, urls: vec![format!("http://10.0.0.{id}:7001")], ..Member::default() }
}

fn members(ids: &[u64]) -> Vec<Member> {
    ids.iter().copied().map(member).collect()
}

/// A voter that is also waiting for others.
fn waiting() -> Report {
    Report { is_waiting: true, members: members(&[1, 2, 3]), ..Report::default() }
}

/// A voter with only a new group's initial entries on disk.
fn begun() -> Report {
    let found = Some(FoundLog { committed: 3, last_index: 3 });
    Report { members: members(&[1, 2, 3]), applied: 3, committed: 3, found, ..Report::default() }
}

/// A voter of a group with a history, in which these members were started.
fn running(started: &[u64]) -> Report {
    let directory = |member: &u64| Directory { member: *member, token: 100 + member, place: 0 };
    Report {
        applied: 50,
        committed: 50,
        found: Some(FoundLog { committed: 40, last_index: 42 }),
        cluster: 1,
        group: 7,
        directories: started.iter().map(directory).collect(),
        ..begun()
    }
}

fn decide_for(id: u64, responses: &[(u64, Report)], has_waited: bool) -> Decision {
    let voters = members(&[1, 2, 3]);
    decide(
        Newcomer { id, voters: &voters, is_joining: false, compares_urls: true },
        &responses.iter().cloned().collect(),
        has_waited,
    )
}

fn joined(id: u64, of: &Report) -> Decision {
    let Report { cluster, group, members, .. } = of.clone();
    Decision::Join(Joined { id, cluster, group: GroupId::new(group), members })
}

#[test]
fn a_voter_that_has_just_joined_neither_founds_a_group_nor_has_another_list() {
    let joining = || Report { found: Some(FoundLog::default()), ..Report::default() };
    assert_eq!(decide_for(1, &[(3, joining())], true), Decision::Wait);
    assert_eq!(decide_for(1, &[(2, waiting()), (3, joining())], true), Decision::Wait);
    assert_eq!(decide_for(1, &[(2, running(&[2])), (3, joining())], true), joined(1, &running(&[2])));
}

#[test]
fn a_new_group_begins_only_when_all_voters_have_responded() {
    assert_eq!(decide_for(2, &[], true), Decision::Wait);
    assert_eq!(decide_for(2, &[(1, waiting())], false), Decision::Wait);
    assert_eq!(decide_for(2, &[(1, waiting())], true), Decision::Wait);
    assert_eq!(decide_for(2, &[(1, begun())], true), Decision::Wait);
    assert_eq!(decide_for(2, &[(1, begun()), (3, waiting())], false), Decision::Bootstrap);
    let alone = members(&[1]);
    let me = Newcomer { id: 1, voters: &alone, is_joining: false, compares_urls: true };
    assert_eq!(decide(me, &BTreeMap::new(), false), Decision::Bootstrap);
}

#[test]
fn a_voter_that_was_started_before_is_rejected_if_any_response_proves_it() {
    let rejected = Decision::Reject(Rejection::InUse { id: 2 });
    assert_eq!(decide_for(2, &[(3, running(&[1, 2, 3]))], false), rejected);
    let later = Report { applied: 90, ..running(&[1, 3]) };
    assert_eq!(decide_for(2, &[(1, later), (3, running(&[1, 2, 3]))], true), rejected);
}

#[test]
fn a_voter_that_sent_raft_messages_is_rejected_before_its_directory_is_recorded() {
    let with_traffic_of = |id, status| Report { received_from: vec![id], ..status };
    let rejected = Decision::Reject(Rejection::InUse { id: 2 });
    // It may have voted for the first leader of a new group, or acknowledged its first entries.
    assert_eq!(decide_for(2, &[(1, with_traffic_of(2, begun())), (3, begun())], false), rejected);
    assert_eq!(decide_for(2, &[(1, with_traffic_of(2, running(&[1, 3])))], false), rejected);
    assert_eq!(decide_for(2, &[(1, with_traffic_of(3, begun())), (3, begun())], false), Decision::Bootstrap);
    let group = with_traffic_of(3, running(&[1, 3]));
    assert_eq!(decide_for(2, &[(1, group.clone()), (3, running(&[1, 3]))], false), joined(2, &group));
}

#[test]
fn a_voter_that_never_started_joins_the_group_of_the_others() {
    let group = running(&[1, 2]);
    assert_eq!(decide_for(3, &[(1, group.clone())], false), Decision::Wait, "voter 2 may know more");
    assert_eq!(decide_for(3, &[(1, group.clone())], true), joined(3, &group));
    assert_eq!(decide_for(3, &[(1, group.clone()), (2, running(&[1, 2]))], false), joined(3, &group));
    // After a restore one voter has all data, and the others start with empty directories.
    let restored = running(&[]);
    assert_eq!(decide_for(2, &[(1, restored.clone()), (3, waiting())], false), joined(2, &restored));
}

#[test]
fn a_voter_waits_for_others_that_still_read_their_log() {
    let reading = Report { applied: 0, members: Vec::new(), ..running(&[]) };
    assert_eq!(decide_for(2, &[(1, reading), (3, waiting())], true), Decision::Wait);
    let old = Report { applied: 0, committed: 0, members: Vec::new(), found: None, ..begun() };
    assert_eq!(decide_for(2, &[(1, old), (3, waiting())], true), Decision::Wait);
}

#[test]
fn a_voter_with_an_acknowledged_write_has_a_group() {
    // The commit index is written with the next entries, so the last one is unknown after a restart.
    let found = Some(FoundLog { committed: 3, last_index: 5 });
    let restarted = Report { found, ..begun() };
    assert_eq!(decide_for(2, &[(1, restarted.clone()), (3, waiting())], true), joined(2, &restarted));
}

#[test]
fn a_group_of_a_version_without_identities_can_be_joined() {
    let old = Report { found: None, group: 0, ..running(&[]) };
    assert_eq!(decide_for(3, &[(1, old.clone()), (2, old.clone())], false), joined(3, &old));
    let begun = Report { found: None, ..begun() };
    assert_eq!(decide_for(3, &[(1, begun.clone()), (2, begun)], false), Decision::Bootstrap);
}

#[test]
fn a_voter_that_is_no_member_joins_only_if_it_is_configured_to() {
    let led = Report { leader: 1, ..running(&[1, 2, 3]) };
    let rejected = Decision::Reject(Rejection::NotMember { id: 4 });
    assert_eq!(decide_for(4, &[(1, led.clone())], false), rejected);
    assert_eq!(decide_for(4, &[(1, running(&[1, 2, 3]))], false), Decision::Wait, "it may be behind");
    let voters = members(&[1, 2, 3]);
    let me = Newcomer { id: 4, voters: &voters, is_joining: true, compares_urls: true };
    assert_eq!(decide(me, &BTreeMap::from([(1, led)]), false), Decision::AskToJoin);
    assert_eq!(decide(me, &BTreeMap::from([(1, waiting()), (2, waiting())]), true), Decision::Wait);
}

#[test]
fn the_replacement_of_a_lost_voter_starts_once_under_its_new_id() {
    let place = |token| Directory { member: 4, token, place: 3 };
    let with = |token| {
        let mut status = Report { leader: 1, members: members(&[1, 2, 4]), ..running(&[1, 2]) };
        status.directories.push(place(token));
        status
    };
    assert_eq!(decide_for(3, &[(1, with(0)), (2, with(0))], false), joined(4, &with(0)));
    // Raft messages from the lost voter are not attributed to its replacement.
    let with_traffic = Report { received_from: vec![2, 3], ..with(0) };
    assert_eq!(decide_for(3, &[(1, with_traffic.clone()), (2, with_traffic)], false), joined(4, &with(0)));
    let rejected = Decision::Reject(Rejection::InUse { id: 4 });
    assert_eq!(decide_for(3, &[(1, with(9)), (2, with(9))], false), rejected);
}

#[test]
fn voters_with_different_tables_do_not_begin_a_group() {
    let mut other = waiting();
    other.members[2].urls = vec!["http://10.0.0.9:7001".to_owned()];
    let rejected = Decision::Reject(Rejection::OtherTable { other: 3 });
    assert_eq!(decide_for(2, &[(1, waiting()), (3, other)], false), rejected);
    let larger = Report { members: members(&[1, 2, 3, 4]), ..begun() };
    assert_eq!(decide_for(2, &[(3, larger)], true), rejected);
}

#[test]
fn founders_that_need_not_agree_on_urls_must_still_agree_on_ids() {
    let voters = members(&[1, 2, 3]);
    let me = Newcomer { id: 2, voters: &voters, is_joining: false, compares_urls: false };
    let mut other = waiting();
    other.members[2].urls = vec!["http://three:7001".to_owned()];
    assert_eq!(decide(me, &BTreeMap::from([(1, waiting()), (3, other.clone())]), true), Decision::Bootstrap);
    other.members[0].id = 9;
    let rejected = Decision::Reject(Rejection::OtherTable { other: 3 });
    assert_eq!(decide(me, &BTreeMap::from([(3, other)]), true), rejected);
}
