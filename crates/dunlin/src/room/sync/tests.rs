//! Tests of the sync rounds, with numbers as members and strings as parts.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use dunlin_wire::Millis;
use dunlin_wire::sync::{Call, Encoded, Head, PUSH_LEN_MAX, PushKind, Replica};
use fastrand::Rng;
use serde_json::{Value, json};

use super::part::PartError;
use super::pushes::{Push, Stream};
use super::rounds::{Reach, Report, Rounds, Source};
use crate::room::limits::WINDOW_LEN;

/// A room with a board for all, and a hand for each member.
struct Table {
    board: Encoded,
    hands: BTreeMap<u64, String>,
    detached: BTreeSet<u64>,
    /// Members whose hand panics.
    broken: BTreeSet<u64>,
}

impl Source<u64> for Table {
    fn is_detached(&self, member: &u64) -> bool {
        self.detached.contains(member)
    }

    fn value(&mut self, part: usize, member: &u64) -> Result<Encoded, PartError> {
        match part {
            0 => Ok(self.board.clone()),
            _ if self.broken.contains(member) => Err(PartError::Panicked("broken".into())),
            _ => Ok(Encoded::new(&self.hands.get(member), None).unwrap()),
        }
    }
}

struct Rig {
    table: Table,
    rounds: Rounds<u64>,
    report: Report,
}

impl Rig {
    /// A room whose members have asked for the state.
    fn new(members: u64) -> Self {
        let (service, key) = ("Table".into(), "pond".into());
        let mut rounds =
            Rounds::new(Stream { id: [7; 4], service, key, parts: vec!["board".into(), "hand".into()] }, 0);
        (0..members).for_each(|member| rounds.handle_request(0, member, member));
        let (board, hands) = (Encoded::new("", None).unwrap(), BTreeMap::new());
        let table = Table { board, hands, detached: BTreeSet::new(), broken: BTreeSet::new() };
        Self { table, rounds, report: Report::default() }
    }

    /// A room whose members have acknowledged their snapshots at time 1.
    fn synced(members: u64) -> Self {
        let mut rig = Self::new(members);
        rig.run(1);
        (0..members).for_each(|member| rig.rounds.handle_ack(member, 1));
        rig
    }

    fn set_board(&mut self, board: &str) {
        self.table.board = Encoded::new(board, Some(&self.table.board)).unwrap();
        self.rounds.handle_change();
    }

    fn set_hand(&mut self, member: u64, hand: String) {
        self.table.hands.insert(member, hand);
        self.rounds.handle_change();
    }

    /// Runs a round, if one is due.
    fn run(&mut self, now: u64) -> Vec<Push<u64>> {
        if self.rounds.due().is_none_or(|due| due > now) {
            return Vec::new();
        }
        let (pushes, report) = self.rounds.run(now, Reach::Ready, &mut self.table);
        self.rounds.allow_from(now + 50);
        self.report = report;
        pushes
    }

    /// Runs a round, and returns the kind of each member's push.
    fn kinds(&mut self, now: u64) -> Vec<(u64, &'static str)> {
        let of_push = |push: Push<u64>| {
            let kind = match Head::decode(&push.body).unwrap() {
                (Head { kind: PushKind::Snapshot { .. }, .. }, _) => "snapshot",
                (_, []) => "probe",
                _ => "patch",
            };
            push.members.into_iter().map(move |member| (member, kind))
        };
        let mut kinds: Vec<_> = self.run(now).into_iter().flat_map(of_push).collect();
        kinds.sort_unstable();
        kinds
    }
}

#[test]
fn a_thousand_members_with_equal_changes_share_one_push() {
    let mut rig = Rig::synced(1_000);
    rig.set_board("moved");
    (0..1_000).for_each(|member| rig.set_hand(member, "ace".to_owned()));
    assert_eq!(rig.run(100).iter().map(|push| push.members.len()).collect::<Vec<_>>(), [1_000]);
}

#[test]
fn a_room_needs_no_round_without_a_change_or_without_members() {
    let mut rig = Rig::synced(1);
    assert_eq!(rig.kinds(5_001), [], "the snapshot was acknowledged");
    assert_eq!(rig.rounds.due(), None);
    rig.set_board("moved");
    assert_eq!(rig.rounds.due(), Some(5_051));
    rig.rounds.handle_left(0);
    assert_eq!(rig.rounds.due(), None);
}

#[test]
fn a_member_is_skipped_while_a_push_is_unacknowledged_for_one_and_a_half_seconds() {
    let mut rig = Rig::synced(1);
    for (now, expected) in [(100, &[(0, "patch")][..]), (1_550, &[(0, "patch")]), (1_600, &[]), (1_700, &[])]
    {
        rig.set_board(&now.to_string());
        assert_eq!(rig.kinds(now), expected, "at {now}");
    }
    assert_eq!((rig.report.skipped, rig.rounds.due()), (1, Some(5_100)));
    rig.rounds.handle_ack(0, 9_999);
    assert_eq!(rig.kinds(1_800), [], "that is the time of another room");
    rig.rounds.handle_ack(0, 1_550);
    assert_eq!(rig.kinds(1_900), [(0, "patch")]);
}

#[test]
fn a_member_that_returns_gets_patches_before_it_acknowledges_the_replayed_ones() {
    let mut rig = Rig::synced(1);
    for (now, expected) in [(100, &[(0, "patch")][..]), (3_000, &[])] {
        rig.set_board(&now.to_string());
        assert_eq!(rig.kinds(now), expected, "at {now}");
    }

    rig.rounds.handle_return(3_050, 0);
    for (now, expected) in [(3_100, &[(0, "patch")][..]), (4_500, &[(0, "patch")]), (4_600, &[])] {
        rig.set_board(&now.to_string());
        assert_eq!(rig.kinds(now), expected, "at {now}");
    }
}

#[test]
fn a_member_is_skipped_beyond_its_window_of_bytes() {
    let mut rig = Rig::synced(1);
    let mut len = 0;
    for (round, letter) in (2..).zip('a'..='z') {
        rig.set_board(&letter.to_string().repeat(10_000));
        len += rig.run(round * 50 + 1).iter().map(|push| push.body.len()).sum::<usize>();
    }
    assert!((WINDOW_LEN..WINDOW_LEN + 10_100).contains(&len), "{len}");
}

#[test]
fn a_silent_member_gets_a_push_without_parts_every_five_seconds_unless_it_is_detached() {
    let mut rig = Rig::new(2);
    rig.run(1);
    rig.table.detached.insert(1);
    let pushes = (2..16_000).flat_map(|now| rig.kinds(now).into_iter().map(move |push| (now / 1_000, push)));
    assert_eq!(pushes.collect::<Vec<_>>(), [5, 10, 15].map(|second| (second, (0, "probe"))));
}

#[test]
fn a_detached_member_gets_one_patch_when_it_returns_to_a_quiet_room() {
    let mut rig = Rig::synced(1);
    rig.table.detached.insert(0);
    for now in [100, 200] {
        rig.set_board(&now.to_string());
        assert_eq!(rig.kinds(now), []);
    }
    rig.table.detached.clear();
    assert_eq!(rig.kinds(450), [(0, "patch")]);
}

#[test]
fn a_member_gets_three_snapshots_at_once_and_then_one_a_second_also_with_a_full_window() {
    let mut rig = Rig::new(1);
    rig.set_board(&"x".repeat(2 * WINDOW_LEN));
    let seconds = (1..2_500).step_by(100).filter(|now| {
        rig.rounds.handle_request(*now, 0, 0);
        rig.kinds(*now) == [(0, "snapshot")]
    });
    assert_eq!(seconds.collect::<Vec<_>>(), [1, 101, 201, 1_001, 2_001]);
}

#[test]
fn the_oldest_bases_beyond_the_limit_are_dropped_and_their_members_get_snapshots() {
    let mut rig = Rig::synced(35);
    // Each member detaches with a different board, and 33 boards fit the limit. The last one is current.
    for member in 0..35 {
        let now = 100 * (member + 1);
        (0..member).for_each(|earlier| _ = rig.table.detached.insert(earlier));
        rig.set_board(&format!("{member:02}{}", "x".repeat(500_000)));
        rig.run(now);
        (member..35).for_each(|later| rig.rounds.handle_ack(later, now));
    }
    rig.table.detached.clear();
    let kinds = rig.kinds(4_000);
    assert_eq!(kinds.len(), 34);
    assert_eq!(kinds.iter().filter(|(_, kind)| *kind == "snapshot").collect::<Vec<_>>(), [&(0, "snapshot")]);
}

#[test]
fn the_snapshot_for_an_entry_serves_one_request_after_it_and_reaches_a_detached_member() {
    let mut rig = Rig::new(0);
    rig.table.detached.insert(0);
    rig.rounds.handle_entry(10, 0, 0);
    assert_eq!(rig.kinds(10), [(0, "snapshot")]);
    rig.table.detached.clear();
    rig.rounds.handle_request(200, 0, 0);
    assert_eq!(rig.kinds(200), []);
    rig.rounds.handle_request(300, 0, 0);
    assert_eq!(rig.kinds(300), [(0, "snapshot")]);
}

#[test]
fn a_failed_part_is_tried_again_each_second_while_the_others_continue() {
    let mut rig = Rig::synced(2);
    rig.table.broken.insert(1);
    rig.set_board("moved");
    assert_eq!(rig.kinds(100), [(0, "patch"), (1, "snapshot")]);
    assert!(matches!(rig.report.failures[..], [(Cow::Borrowed("hand"), PartError::Panicked(_))]));
    rig.set_board("moved again");
    assert_eq!((rig.kinds(200), rig.report.failed), (vec![(0, "patch"), (1, "patch")], 0));
    rig.rounds.handle_ack(1, 200);
    assert_eq!((rig.kinds(1_100), rig.report.failed), (vec![], 1));
    rig.table.broken.clear();
    assert_eq!(rig.kinds(2_100), [(1, "patch")]);
}

#[test]
fn no_push_is_longer_than_its_limit() {
    let mut rig = Rig::synced(1);
    rig.set_hand(0, "x".repeat(PUSH_LEN_MAX));
    assert!(matches!(&*rig.run(100), [push] if push.body.len() < 100));
    assert!(matches!(rig.report.failures[..], [(Cow::Borrowed("hand"), PartError::SnapshotTooLong)]));
}

#[test]
fn a_state_that_outgrows_a_snapshot_by_patches_is_reported_and_its_members_continue() {
    let mut rig = Rig::synced(1);
    rig.set_board(&"x".repeat(300_000));
    assert_eq!((rig.kinds(100), rig.report.failures.is_empty()), (vec![(0, "patch")], true));
    rig.rounds.handle_ack(0, 100);
    rig.set_hand(0, "x".repeat(250_000));
    assert_eq!(rig.kinds(200), [(0, "patch")]);
    assert!(matches!(rig.report.failures[..], [(Cow::Borrowed("board"), PartError::Outgrown)]));
}

#[test]
fn the_last_round_reaches_members_that_would_be_skipped() {
    let mut rig = Rig::new(2);
    rig.run(1);
    rig.table.detached.insert(1);
    rig.set_board("won");
    let (pushes, _) = rig.rounds.run(6_000, Reach::All, &mut rig.table);
    assert_eq!(pushes.into_iter().map(|push| push.members).collect::<Vec<_>>(), [[0, 1]]);
}

/// Real clients, while a fifth of all pushes and acknowledgements are lost, and members come and go.
#[test]
fn after_any_losses_each_client_has_its_values_within_six_seconds() {
    const FAULTS_UNTIL: u64 = 8_000;
    for seed in 0..40 {
        let (mut rng, mut rig, mut board) = (Rng::with_seed(seed), Rig::new(0), String::new());
        let mut replicas: Vec<_> = (0..4).map(|_| Replica::new("Table", None)).collect();
        replicas.iter_mut().for_each(Replica::start);
        for now in (10..=FAULTS_UNTIL + 6_000).step_by(10) {
            let (is_faulty, member) = (now < FAULTS_UNTIL, rng.u64(0..4));
            match rng.u8(0..60) {
                _ if !is_faulty => rig.table.detached.clear(),
                0..5 => {
                    board = now.to_string();
                    rig.set_board(&board);
                }
                5..10 => rig.set_hand(member, now.to_string()),
                10 => _ = rig.table.detached.insert(member),
                11..14 => _ = rig.table.detached.remove(&member),
                _ => {}
            }
            for Push { body, members } in rig.run(now) {
                // A client repeats its request for a lost snapshot with growing pauses.
                let may_be_lost =
                    is_faulty && matches!(Head::decode(&body).unwrap().0.kind, PushKind::Patch { .. });
                for member in members.into_iter().filter(|_| !may_be_lost || rng.u8(0..5) > 0) {
                    replicas[usize::try_from(member).unwrap()].handle_push(Millis(now), &body).unwrap();
                }
            }
            for (member, replica) in (0..).zip(&mut replicas) {
                while let Some(call) = replica.poll_call(Millis(now)) {
                    match call {
                        Call::Ack { .. } if is_faulty && rng.u8(0..5) == 0 => {}
                        Call::Ack { body, .. } => rig.rounds.handle_ack(member, body.time),
                        Call::Sync { .. } => rig.rounds.handle_request(now, member, member),
                    }
                }
            }
        }
        for (member, replica) in (0..).zip(&replicas) {
            let expected = json!({ "board": board, "hand": rig.table.hands.get(&member) });
            assert_eq!(replica.state().unwrap().read::<Value>().unwrap(), expected, "seed {seed}");
        }
    }
}
