//! Events from `apply`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::UNIX_EPOCH;

use dunlin_replicated::{Entry, Error, Group, StateMachine, emitted_by};
use serde::{Deserialize, Serialize};

use crate::site::{Members, Site};

/// Sends the number of commands so far to the topic that a command names.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Bell(u64);

impl StateMachine for Bell {
    type Command = String;
    type Output = u64;

    fn apply(&mut self, topic: String, entry: Entry) -> u64 {
        self.0 += 1;
        entry.emit(topic, self.0);
        entry.index
    }
}

#[tokio::test]
async fn a_subscriber_on_any_member_receives_its_topic_in_order_until_the_stop() {
    let site = Site::new(3);
    let members: Members<Bell> = site.start_all(1..=3).await;
    let mut subscriptions = Vec::new();
    for member in members.values() {
        subscriptions.push(member.subscribe::<u64>("even").await.unwrap());
    }

    let mut expected = Vec::new();
    for count in 1..=10 {
        let topic = if count % 2 == 0 { "even" } else { "odd" };
        let index = members[&(count % 3 + 1)].propose(topic.to_owned()).await.unwrap();
        expected.extend((topic == "even").then_some((index, count)));
    }

    for (member, subscription) in members.values().zip(&mut subscriptions) {
        for expected in &expected {
            let event = subscription.next().await.unwrap();
            assert_eq!((event.index, event.value), *expected);
        }
        member.stop().await;
        assert!(matches!(subscription.next().await, Err(Error::Stopped(_))));
    }
}

#[tokio::test]
async fn a_restart_repeats_no_event() {
    let site = Site::new(1);
    let member: Group<Bell> = site.start(1).await;
    member.propose("a".to_owned()).await.unwrap();
    member.stop().await;

    let member: Group<Bell> = site.start(1).await;
    let mut subscription = member.subscribe::<u64>("a").await.unwrap();
    member.propose("a".to_owned()).await.unwrap();
    assert_eq!(subscription.next().await.unwrap().value, 2);
}

#[tokio::test]
async fn a_write_wakes_one_of_ten_thousand_waiters() {
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    let site = Site::new(1);
    let member: Group<Bell> = site.start(1).await;
    let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
    let waker = Waker::from(wakes.clone());
    let mut waiters = Vec::new();
    for worker in 0..10_000 {
        let mut subscription = member.subscribe::<u64>(worker.to_string()).await.unwrap();
        let mut waiter = Box::pin(async move { subscription.next().await });
        assert!(waiter.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        waiters.push(waiter);
    }

    member.propose("77".to_owned()).await.unwrap();
    assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    assert_eq!(waiters.swap_remove(77).await.unwrap().value, 1);
}

#[test]
fn a_test_sees_the_events_of_apply() {
    let events = emitted_by::<u64>(|| {
        Bell(4).apply("door".to_owned(), Entry::new(1, UNIX_EPOCH));
    });
    assert_eq!(events, [("door".to_owned(), 5)]);
}
