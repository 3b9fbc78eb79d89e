//! The checker rejects histories that break a promise.

use dunlin_client::ChannelPosition;

use super::*;
use crate::application::KINDS;
use crate::plan::{Chat, Habits};

const GUILD: RoomId = RoomId { kind: &KINDS[4], key: 0 };

fn snapshot(cause: Cause, count: u64) -> Snapshot {
    Snapshot {
        service: "Guild".to_owned(),
        key: "0".to_owned(),
        cause,
        life: "life-1".to_owned(),
        count,
        rounds: 0,
        token: "1".to_owned(),
        players: vec![uid(0)],
        is_intact: true,
    }
}

fn called(call: u64) -> Seen {
    Seen::Called { call, room: GUILD, ends: false }
}

fn pushed(call: u64, count: u64) -> Seen {
    Seen::Pushed(GUILD, snapshot(Cause::Call(call), count))
}

fn responded(call: u64, snapshot: Snapshot) -> Seen {
    Seen::Responded { call, response: Ok(Receipt { snapshot, uid: Some(uid(0)) }) }
}

/// Checks the history of one user who has entered a room and made the calls 1 and 2.
fn check(scenario: Scenario, history: impl IntoIterator<Item = Seen>) -> Result<(), String> {
    let habits =
        Habits { rooms: vec![GUILD], call_interval: None, loss_interval: None, has_slow_calls: false };
    let plan = Plan {
        scenario,
        logins: LoginRule::NewestWins,
        users: vec![habits],
        chat: Chat { history: 3, visitors: Vec::new(), ban: None, is_stored: false },
        trouble: None,
        ..Plan::new(&mut fastrand::Rng::with_seed(0))
    };
    let mut checker = Checker::new(&plan);
    let start = [Seen::Pushed(GUILD, snapshot(Cause::Entered, 0)), called(1), called(2)];
    start
        .into_iter()
        .chain(history)
        .try_for_each(|seen| checker.handle(Duration::ZERO, &Observation::Client(0, seen)))
}

#[test]
fn a_missing_push_is_an_error_unless_the_client_was_notified_before() {
    let lost = || Seen::Out { room: GUILD, reason: "lost".to_owned() };
    assert!(check(Scenario::Faults, [pushed(2, 2), lost()]).unwrap_err().contains("was not notified"));
    assert_eq!(check(Scenario::Faults, [lost(), pushed(2, 2)]), Ok(()));
    assert!(check(Scenario::Deployment, [lost()]).unwrap_err().contains("in a deployment"));
}

#[test]
fn a_superseded_rooms_push_is_an_error_once_the_entry_is_complete() {
    let superseded = || Seen::Pushed(GUILD, Snapshot { token: "0".to_owned(), ..snapshot(Cause::Timer, 7) });
    assert_eq!(check(Scenario::Faults, [superseded(), pushed(1, 1)]), Ok(()));
    assert!(check(Scenario::Faults, [pushed(1, 1), superseded()]).unwrap_err().contains("was not notified"));
}

#[test]
fn a_call_with_two_effects_is_an_error() {
    assert_eq!(check(Scenario::Faults, [pushed(1, 1), pushed(2, 2)]), Ok(()));
    assert!(check(Scenario::Faults, [pushed(1, 1), pushed(1, 2)]).unwrap_err().contains("twice"));
}

#[test]
fn a_member_without_a_seat_is_an_error() {
    let unseated = Snapshot { players: Vec::new(), ..snapshot(Cause::Call(1), 1) };
    assert!(check(Scenario::Faults, [responded(1, unseated)]).unwrap_err().contains("without a seat"));
}

#[test]
fn a_stored_room_may_lose_acknowledged_calls_only_in_a_run_with_faults() {
    let history =
        || [responded(1, snapshot(Cause::Call(1), 5)), called(3), responded(3, snapshot(Cause::Call(3), 2))];
    assert_eq!(check(Scenario::Faults, history()), Ok(()));
    assert!(check(Scenario::Restore, history()).unwrap_err().contains("has lost answered calls"));
}

#[test]
fn a_secret_of_another_user_or_side_is_an_error() {
    assert_eq!(check(Scenario::Faults, [hand_of(0), side_of(2)].map(Seen::Secret)), Ok(()));
    for owner in [hand_of(2), side_of(1)] {
        assert!(check(Scenario::Faults, [Seen::Secret(owner)]).unwrap_err().contains("a secret of"));
    }
}

fn line(number: u64) -> Seen {
    Seen::InChannel(InChannel::Item {
        position: ChannelPosition { number, time_us: number },
        line: number,
        from: None,
    })
}

#[test]
fn a_missing_or_repeated_item_is_an_error_unless_a_reset_comes_before() {
    let reset = || Seen::InChannel(InChannel::Reset);
    assert!(check(Scenario::Faults, [line(1), line(3)]).unwrap_err().contains("without a reset"));
    assert!(check(Scenario::Faults, [line(1), line(1)]).is_err());
    assert_eq!(check(Scenario::Faults, [line(1), line(2), reset(), line(2), reset(), line(9)]), Ok(()));
    assert!(check(Scenario::Deployment, [reset()]).unwrap_err().contains("in a deployment"));
}

#[test]
fn a_removed_user_gets_only_items_from_before_the_removal() {
    let [one, banned, two] =
        [InChannel::Publishing(1), InChannel::Banned, InChannel::Publishing(2)].map(Seen::InChannel);
    let error = check(Scenario::Faults, [one, banned, two, line(1), line(2)]).unwrap_err();
    assert!(error.contains("line 2 after the removal"), "{error}");
}

#[test]
fn a_sent_line_has_its_user_and_one_position_and_is_rejected_after_a_removal() {
    let sending = || Seen::InChannel(InChannel::Sending(1));
    let item = |number| {
        let position = ChannelPosition { number, time_us: number };
        Seen::InChannel(InChannel::Item { position, line: 1, from: Some(0) })
    };
    assert_eq!(check(Scenario::Faults, [sending(), item(1)]), Ok(()));
    assert!(check(Scenario::Faults, [sending(), line(1)]).unwrap_err().contains("has the sender None"));
    assert!(check(Scenario::Faults, [sending(), item(1), item(2)]).unwrap_err().contains("was sent once"));
    let response = InChannel::Published { line: 1, response: Ok(ChannelPosition { number: 1, time_us: 1 }) };
    let history = [InChannel::Banned, InChannel::Sending(1), response].map(Seen::InChannel);
    assert!(check(Scenario::Faults, history).unwrap_err().contains("has sent line 1 after the removal"));
}

#[test]
fn only_an_isolated_node_may_keep_a_seat_past_its_time() {
    let mut checker = Checker::new(&Plan::new(&mut fastrand::Rng::with_seed(0)));
    let until = Duration::from_secs(20);
    checker.handle(Duration::ZERO, &Observation::Isolated { node: "b1", until }).unwrap();
    let mut keeps_seat = |host, now| {
        let absent = InBout::Absent { session: dunlin::SessionId::of(7), ticks: 7, host };
        checker.handle(now, &Observation::Bout("bout-1".to_owned(), absent)).is_ok()
    };

    assert!(keeps_seat("b1", until));
    assert!(!keeps_seat("b2", until));
    assert!(!keeps_seat("b1", until + Duration::from_secs(6)));
}
