//! Two journals that see the same pushes at different times, and a session that moves between them.

use super::*;
use crate::cluster::Audience;

const ANN: SessionId = SessionId::of(7);

fn ann(connected_at: Instant) -> Recipient {
    Recipient { id: ANN, uid: None, groups: HashSet::new(), connected_at }
}

/// Sender 0 doesn't number its pushes.
fn push(sender: u64, number: u64) -> Arc<ClusterPush> {
    Arc::new(ClusterPush {
        id: number,
        sender,
        number,
        ..ClusterPush::raw("onLine", "hi", Audience::Session(ANN))
    })
}

fn depart(journal: &mut Journal, came_at: Instant, now: Instant) -> Received {
    Received::new(&journal.depart(&ann(came_at), came_at, now), now)
}

#[test]
fn a_push_that_the_previous_gate_has_delivered_is_left_out_once_when_it_arrives() {
    for sender in [0, 9] {
        let ([mut first, mut second, mut third], now) = (<[Journal; 3]>::default(), Instant::now());
        for number in [1, 2] {
            first.add(now, push(sender, number), true);
        }
        second.add(now, push(sender, 1), true);
        second.expect(now, ann(now), depart(&mut first, now, now));
        third.expect(now, ann(now), depart(&mut second, now, now));
        let skipped = [1, 2, 3].map(|number| third.add(now, push(sender, number), false).contains(&ANN));
        assert_eq!(skipped, [true, true, false], "a further gate learns of both");
        assert!(
            third.ids.of(ANN).count() == 0 && third.senders.values().all(|sender| sender.ahead.is_empty())
        );
    }
}

#[test]
fn the_next_gate_repeats_no_push_that_the_previous_one_has_forgotten() {
    for pause in [Duration::from_micros(10), Duration::from_millis(10)] {
        let (mut journal, began) = (Journal::default(), Instant::now());
        for id in 1..=20_000 {
            journal.add(began + pause * id, push(0, id.into()), false);
        }
        let now = began + pause * 20_000;
        let seen = depart(&mut journal, began, now).ids.len();
        let recent = journal.missed(&ann(began), &depart(&mut Journal::default(), began, now), 0).len();
        assert!(recent >= 100 && seen >= 2 * recent - 2 && journal.entries.len() <= 8_192, "{seen} {recent}");
    }
}

#[test]
fn an_evicted_push_is_a_gap_unless_the_previous_gate_saw_it_or_got_the_session_later() {
    let ([mut first, mut second], began) = (<[Journal; 2]>::default(), Instant::now());
    let now = began + 2 * AGE_MAX;
    second.add(began, push(9, 1), false);
    second.add(now, push(9, 2), false);
    assert!(second.has_gap(&depart(&mut first, began, now)));
    assert!(!second.has_gap(&depart(&mut first, began + AGE_MAX, now)));
    first.add(began, push(9, 1), false);
    let received = depart(&mut first, began, now);
    assert!(!second.has_gap(&received));
    assert_eq!(second.missed(&ann(began), &received, 0), [push(9, 2)]);
}
