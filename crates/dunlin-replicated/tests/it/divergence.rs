//! Members whose states differ, and data that serde doesn't store.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_replicated::{Entry, Group, Health, StateMachine};
use serde::{Deserialize, Serialize};

use crate::site::{Members, Site, failure, rejection, start, stop_all, until, wait_status};

/// Adds each amount, times `FACTOR`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum<const FACTOR: u64>(u64);

impl<const FACTOR: u64> StateMachine for Sum<FACTOR> {
    type Command = u64;
    type Output = ();

    fn apply(&mut self, amount: u64, _: Entry) {
        self.0 += amount * FACTOR;
    }
}

#[tokio::test]
async fn the_odd_member_stops_for_good_and_the_others_continue() {
    let site = Site::new(3);
    let right: Members<Sum<1>> = site.start_all(1..=2).await;
    let odd: Group<Sum<2>> = site.start(3).await;
    right[&1].propose(5).await.unwrap();

    let cause = odd.stopped().await.to_string();
    assert!(
        cause.contains("differs from that of the members [1, 2]") && cause.contains("replace member 3"),
        "{cause}"
    );
    assert!(odd.read_stale(|_| ()).await.is_err());
    assert!(failure::<Sum<1>>(site.builder(3)).await.contains("differs from that of the members"));

    right[&2].propose(1).await.unwrap();
    wait_status(&right[&1], |status| status.health == Health::Healthy).await;
    assert_eq!(right[&1].read(|sum| sum.0).await, Ok(6));
}

#[tokio::test]
async fn without_a_majority_all_members_say_that_they_differ() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Random(u64);

    impl StateMachine for Random {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): (), _: Entry) {
            static NEXT: AtomicU64 = AtomicU64::new(1);
            self.0 = NEXT.fetch_add(1, Ordering::Relaxed);
        }
    }

    let site = Site::new(3);
    let members: Members<Random> = site.start_all(1..=3).await;
    members[&1].propose(()).await.unwrap();
    for member in members.values() {
        let says_so = |health: &Health| matches!(health, Health::Degraded(reason) if reason.contains("no majority agrees"));
        wait_status(member, |status| says_so(&status.health)).await;
    }
}

/// Starts three members that keep their whole log, and waits until a check has followed a command.
async fn start_and_check<S: StateMachine<Command = u64>>(site: &Site) -> Members<S> {
    let mut members = Members::new();
    for id in 1..=3 {
        members.insert(id, start(site.builder(id).snapshot_entries(50_000)).await);
    }
    for member in members.values() {
        member.propose(1).await.unwrap();
    }

    // The log ends with the votes, and then stays the same.
    let mut unchanged = (0, 0);
    until(async || {
        let applied = members[&1].status().borrow().applied;
        unchanged = (applied, if applied == unchanged.0 { unchanged.1 + 1 } else { 0 });
        unchanged.1 == 30
    })
    .await;
    members
}

#[tokio::test]
async fn the_votes_of_processes_that_have_ended_stop_no_member() {
    let site = Site::new(3);
    stop_all(&start_and_check::<Sum<1>>(&site).await).await;
    for member in start_and_check::<Sum<2>>(&site).await.values() {
        assert_eq!(member.read(|sum| sum.0).await, Ok(12));
    }
}

/// A map that is stored as a list of its entries, in any order.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
struct Listed(HashMap<u64, u64>);

impl From<Vec<(u64, u64)>> for Listed {
    fn from(entries: Vec<(u64, u64)>) -> Self {
        Self(entries.into_iter().collect())
    }
}

impl From<Listed> for Vec<(u64, u64)> {
    fn from(listed: Listed) -> Self {
        listed.0.into_iter().collect()
    }
}

impl StateMachine for Listed {
    type Command = u64;
    type Output = ();

    fn apply(&mut self, value: u64, _: Entry) {
        self.0.extend((0..30).map(|key| (key, value)));
    }
}

#[tokio::test]
async fn a_hash_map_that_is_stored_as_an_unsorted_list_degrades_no_member() {
    let site = Site::new(3);
    for member in start_and_check::<Listed>(&site).await.values() {
        wait_status(member, |status| status.health == Health::Healthy).await;
    }
}

#[tokio::test]
async fn a_list_that_apply_fills_from_a_hash_set_degrades_the_members() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Queue(Vec<u64>);

    impl StateMachine for Queue {
        type Command = u64;
        type Output = ();

        fn apply(&mut self, count: u64, _: Entry) {
            self.0.extend((0..count).collect::<HashSet<_>>());
        }
    }

    let site = Site::new(3);
    let members: Members<Queue> = site.start_all(1..=3).await;
    members[&1].propose(30).await.unwrap();
    for member in members.values() {
        let says_so =
            |health: &Health| matches!(health, Health::Degraded(reason) if reason.contains("another order"));
        wait_status(member, |status| says_so(&status.health)).await;
    }
}

/// Jobs by ID, and an index of them that isn't stored.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Jobs {
    all: HashMap<u64, HashSet<String>>,
    #[serde(skip)]
    by_tag: BTreeMap<String, u64>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Tag {
    job: u64,
    #[expect(clippy::option_option, reason = "it is the usual way to clear a field")]
    tag: Option<Option<String>>,
}

impl StateMachine for Jobs {
    type Command = Tag;
    type Output = ();

    fn apply(&mut self, Tag { job, tag }: Tag, _: Entry) {
        let tag = tag.flatten().unwrap_or_default();
        self.all.entry(job).or_default().insert(tag.clone());
        self.by_tag.insert(tag, job);
    }

    fn after_load(&mut self) {
        let tags = self.all.iter().flat_map(|(job, tags)| tags.iter().map(|tag| (tag.clone(), *job)));
        self.by_tag = tags.collect();
    }
}

#[tokio::test]
async fn a_hook_rebuilds_an_index_and_a_command_that_would_change_is_rejected() {
    let site = Site::new(1);
    let member: Group<Jobs> = site.start(1).await;
    let reason = rejection(member.propose(Tag { job: 1, tag: Some(None) }).await);
    assert!(reason.starts_with("cannot store the command: it would decode as another value"), "{reason}");

    let mut count = 0;
    while site.snapshot_count(1) < 2 {
        member.propose(Tag { job: count % 3, tag: Some(Some(count.to_string())) }).await.unwrap();
        count += 1;
    }
    member.stop().await;
    assert_eq!(site.start::<Jobs>(1).await.read(|jobs| jobs.by_tag.len() as u64).await, Ok(count));
}

#[tokio::test]
async fn a_command_with_a_skipped_field_is_rejected_if_that_field_is_set() {
    #[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
    struct Payment {
        amount: f64,
        #[serde(skip)]
        fee: u64,
    }

    impl StateMachine for Payment {
        type Command = Self;
        type Output = ();

        fn apply(&mut self, command: Self, _: Entry) {
            *self = command;
        }
    }

    let site = Site::new(1);
    let member: Group<Payment> = site.start(1).await;
    let reason = rejection(member.propose(Payment { amount: 1.0, fee: 2 }).await);
    assert!(
        reason.starts_with("cannot store the command") && reason.contains("`#[serde(skip)]`"),
        "{reason}"
    );

    for amount in [1.0, f64::NAN] {
        assert_eq!(member.propose(Payment { amount, fee: 0 }).await, Ok(()));
    }
}

#[tokio::test]
async fn a_state_with_an_empty_some_survives_snapshots_and_a_backup() {
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    struct Marked(Option<()>, Option<Option<u64>>);

    impl StateMachine for Marked {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): (), _: Entry) {
            *self = Self(Some(()), Some(None));
        }
    }

    let site = Site::new(1);
    let member: Group<Marked> = site.start(1).await;
    until(async || member.propose(()).await.is_ok() && site.snapshot_count(1) >= 2).await;
    member.backup(site.dir(8)).await.unwrap();
    member.stop().await;

    site.empty(1);
    site.builder::<Marked>(1).restore_backup(site.dir(8)).unwrap();
    assert_eq!(site.start::<Marked>(1).await.read(Marked::clone).await, Ok(Marked(Some(()), Some(None))));
}

#[tokio::test]
async fn a_state_with_a_list_that_only_begins_like_bytes_gets_a_backup() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Cell {
        Digit(u8),
        Text(String),
    }

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Sheet(Vec<u8>, Vec<Cell>);

    impl StateMachine for Sheet {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): (), _: Entry) {
            *self = Self(vec![200; 9], vec![Cell::Digit(1), Cell::Text("a".to_owned())]);
        }
    }

    let site = Site::new(1);
    let member: Group<Sheet> = site.start(1).await;
    member.propose(()).await.unwrap();
    // Bytes are only stored as bytes once each member has announced its build.
    wait_status(&member, |status| status.members.values().all(|member| member.build.is_some())).await;
    member.backup(site.dir(8)).await.unwrap();
}

#[tokio::test]
async fn a_state_that_no_snapshot_holds_exactly_is_still_restored() {
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Ambiguous {
        #[default]
        Empty,
        Small(u8),
        Large(u64),
    }

    impl StateMachine for Ambiguous {
        type Command = u64;
        type Output = ();

        fn apply(&mut self, number: u64, _: Entry) {
            *self = Self::Large(number);
        }
    }

    let site = Site::new(1);
    let member: Group<Ambiguous> = site.start(1).await;
    member.propose(7).await.unwrap();
    assert!(rejection(member.backup(site.dir(8)).await).contains("would decode as another value"));
    member.stop().await;

    site.builder::<Ambiguous>(1).restore_directory(site.dir(1)).unwrap();
    assert_eq!(site.start::<Ambiguous>(1).await.read(Ambiguous::clone).await, Ok(Ambiguous::Small(7)));
}
