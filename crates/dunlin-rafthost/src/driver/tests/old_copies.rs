//! Members started from stale copies of their disks.

use super::*;

impl Group {
    /// Ticks the group, letting the leader record what the members have acknowledged.
    fn tick_and_record(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.members.values_mut().for_each(|member| member.driver.record_acknowledged());
            self.tick(1);
        }
    }

    fn start_from(&mut self, id: u64, disk: Recovered) {
        self.members.insert(id, Member::new(id, disk));
    }

    fn restart_from_own_disk(&mut self, id: u64) {
        let disk = self.member(id).disk.clone();
        self.start_from(id, disk);
    }

    fn write(&mut self, leader: u64, data: &'static str) {
        self.driver(leader).handle_unattended(Bytes::from_static(data.as_bytes()));
        self.tick(2);
    }

    fn stopped(&self) -> Vec<OldCopy> {
        self.members.values().filter_map(|member| member.driver.old_copy()).collect()
    }
}

/// A group with a leader and two followers, and a copy of the first follower's disk.
fn copied() -> (Group, [u64; 3], Recovered) {
    let (mut group, leader) = Group::led(3);
    let [copied, other] = group.others(leader)[..] else { panic!("three members") };
    let copy = group.member(copied).disk.clone();
    (group, [leader, copied, other], copy)
}

#[test]
fn an_old_copy_stops_at_the_first_heartbeat_of_the_leader_that_it_has_responded_to_before() {
    let (mut group, [leader, copied, _], copy) = copied();
    group.write(leader, "acknowledged");
    group.start_from(copied, copy);
    group.tick(1);
    assert_eq!(group.stopped(), [OldCopy::Own { id: copied, last_index: 4, by: leader, acknowledged: 5 }]);
    let cures = crate::Cures::default().with_replace(|id| format!("run `fix {id}`"));
    assert!(group.stopped()[0].explain(&cures).ends_with(&format!("run `fix {copied}`")));
    assert!(group.stopped()[0].to_string().contains(&format!("remove member {copied} from its group")));
}

#[test]
fn an_old_copy_gives_no_vote_to_a_member_that_lags_and_the_acknowledged_write_survives() {
    let (mut group, [leader, copied, lagging], copy) = copied();
    group.write(leader, "on all three");
    group.tick_and_record(10);
    group.cut.insert(lagging);
    group.write(leader, "on two");
    group.cut = [leader].into();
    group.restart_from_own_disk(lagging);
    group.restart_from_own_disk(leader);
    group.start_from(copied, copy);
    group.tick(60);
    assert_eq!(group.stopped(), [OldCopy::Own { id: copied, last_index: 4, by: lagging, acknowledged: 5 }]);
    assert_eq!(group.leaders(), [0; 0]);
    group.cut.clear();
    assert_eq!(group.wait_for_leader(), leader);
    assert_eq!(group.member(lagging).applied.last().unwrap(), "on two");
}

#[test]
fn a_member_stops_when_a_leader_that_an_old_copy_has_elected_lacks_its_committed_entries() {
    let (mut group, [leader, copied, lagging], copy) = copied();
    group.cut.insert(lagging);
    group.write(leader, "on two");
    group.cut = [leader].into();
    group.restart_from_own_disk(leader);
    group.start_from(copied, copy);
    let next = group.wait_for_leader();
    group.cut.clear();
    group.tick(2);
    assert_eq!(group.stopped(), [OldCopy::Diverged { id: leader, leader: next, index: 5 }]);
    assert_eq!(group.member(leader).applied, ["on two"], "its data is unchanged");
}

#[test]
fn a_snapshot_does_not_replace_committed_entries_that_its_leader_lacks() {
    let (mut group, [leader, copied, lagging], copy) = copied();
    group.cut.insert(lagging);
    group.write(leader, "on two");
    group.cut = [leader].into();
    group.restart_from_own_disk(leader);
    group.start_from(copied, copy);

    let next = group.wait_for_leader();
    for data in ["a", "b", "c", "d"] {
        group.write(next, data);
    }
    let index = group.driver(next).applied();
    let snapshot = group.driver(next).snapshot_at(index).unwrap();
    group.driver(next).handle_snapshot_taken(snapshot, 1);

    group.cut.clear();
    group.tick(20);
    assert!(group.member(next).snapshots_sent > 0);
    assert_eq!(group.stopped(), [OldCopy::Diverged { id: leader, leader: next, index: 5 }]);
    assert_eq!(group.member(leader).disk.snapshot.index, 0, "its data is unchanged");
}

#[test]
fn histories_that_differ_within_one_term_are_told_apart_by_their_data() {
    let (mut group, _) = Group::led(3);
    let copies: Vec<_> = (1..=3).map(|id| (id, group.member(id).disk.clone())).collect();

    // The same elections take place twice.
    let run = |group: &mut Group, data| {
        copies.iter().for_each(|(id, copy)| group.start_from(*id, copy.clone()));
        let leader = group.wait_for_leader();
        let late = group.others(leader)[0];
        group.cut = if data == "second" { [late].into() } else { BTreeSet::new() };
        group.write(leader, data);
        (leader, late, group.member(late).disk.clone())
    };

    let (leader, late, newest) = run(&mut group, "first");
    assert_eq!(run(&mut group, "second").0, leader);
    assert_eq!(group.driver(leader).status().term, newest.hard_state.term);

    group.start_from(late, newest);
    group.driver(leader).handle_unreachable(late);
    group.cut.clear();
    group.tick(2);
    assert_eq!(group.stopped(), [OldCopy::Diverged { id: late, leader, index: 6 }]);
}

#[test]
fn members_that_lag_or_restart_from_their_own_disks_continue_and_an_idle_group_writes_no_records() {
    let (mut group, mut leader) = Group::led(3);
    for round in 0..6 {
        group.cut = [group.others(leader)[round % 2]].into();
        group.write(leader, "missed by one");
        group.tick_and_record(10);
        (1..=3).for_each(|id| group.restart_from_own_disk(id));
        group.cut.clear();
        leader = group.wait_for_leader();
    }
    group.tick_and_record(20);
    let last_index = group.driver(leader).status().last_index;
    group.tick_and_record(50);
    assert_eq!((group.stopped(), group.driver(leader).status().last_index), (Vec::new(), last_index));
}
