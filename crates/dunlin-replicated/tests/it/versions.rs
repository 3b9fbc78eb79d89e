//! Members that run different versions of a program.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use dunlin_replicated::{Entry, Error, Group, Health, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::site::{BRIEF, Members, Site, failure, patiently, rejection, start, wait_status};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old {
    total: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum OldCommand {
    Add { amount: u64 },
}

impl StateMachine for Old {
    type Command = OldCommand;
    type Output = u64;

    fn apply(&mut self, OldCommand::Add { amount }: OldCommand, _: Entry) -> u64 {
        self.total += amount;
        self.total
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct New {
    total: u64,
    fees: Option<u64>,
    #[serde(default)]
    resets: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum NewCommand {
    Add { amount: u64, fee: Option<u64> },
    Reset,
}

impl StateMachine for New {
    type Command = NewCommand;
    type Output = u64;

    fn apply(&mut self, command: NewCommand, _: Entry) -> u64 {
        let NewCommand::Add { amount, fee } = command else {
            self.resets += 1;
            return std::mem::take(&mut self.total);
        };
        self.total += amount - fee.unwrap_or(0);
        self.fees = fee.map(|fee| fee + self.fees.unwrap_or(0)).or(self.fees);
        self.total
    }
}

/// Waits until a member knows that the three members run this many builds.
async fn wait_builds<S: StateMachine>(member: &Group<S>, count: usize) {
    wait_status(member, |status| {
        let builds: Option<BTreeSet<_>> =
            status.members.values().map(|member| member.build.as_ref()).collect();
        status.members.len() == 3 && builds.is_some_and(|builds| builds.len() == count)
    })
    .await;
}

#[tokio::test]
async fn a_new_command_is_rejected_until_all_members_can_read_it() {
    let site = Site::new(3);
    let new: Members<New> = site.start_all(1..=2).await;
    let old: Group<Old> = site.start(3).await;
    wait_builds(&new[&1], 2).await;
    assert_eq!(new[&1].propose(NewCommand::Add { amount: 5, fee: None }).await, Ok(5));
    assert_eq!(old.propose(OldCommand::Add { amount: 5 }).await, Ok(10));

    let with_fee = || NewCommand::Add { amount: 5, fee: Some(1) };
    for (command, cause) in [(with_fee(), "the field `fee`"), (NewCommand::Reset, "unknown variant `Reset`")]
    {
        let reason = rejection(new[&1].propose(command).await);
        assert!(
            reason.contains("member 3 runs a version that can't read it") && reason.contains(cause),
            "{reason}"
        );
    }
    assert_eq!(old.read(|state| state.total).await, Ok(10));

    old.stop().await;
    let upgraded: Group<New> = site.start(3).await;
    wait_builds(&new[&1], 1).await;
    assert_eq!(new[&1].propose(with_fee()).await, Ok(14));
    assert_eq!(upgraded.read(|state| (state.total, state.fees)).await, Ok((14, Some(1))));
}

#[derive(Clone, Serialize, Deserialize)]
struct Addresses<A>(Vec<A>);

impl<A> Default for Addresses<A> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<A: Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static> StateMachine
    for Addresses<A>
{
    type Command = A;
    type Output = ();

    fn apply(&mut self, address: A, _: Entry) {
        self.0.push(address);
    }
}

#[tokio::test]
async fn a_value_that_only_a_newer_type_holds_is_rejected_and_blocks_no_other() {
    let site = Site::new(3);
    let old: Members<Addresses<Ipv4Addr>> = site.start_all(1..=2).await;
    let new: Group<Addresses<IpAddr>> = site.start(3).await;
    wait_builds(&new, 2).await;

    let reason = rejection(new.propose("::1".parse().unwrap()).await);
    assert!(reason.contains("runs a version that can't read it"), "{reason}");
    new.propose("10.0.0.1".parse().unwrap()).await.unwrap();
    rejection(new.propose("::2".parse().unwrap()).await);
    for millis in 1..40 {
        let hasty = new.with_timeout(std::time::Duration::from_millis(millis));
        let error = hasty.propose(format!("::{millis}:1").parse().unwrap()).await.unwrap_err();
        assert!(error.had_no_effect(), "{error}");
    }
    assert_eq!(old[&1].read(|addresses| addresses.0.len()).await, Ok(1));
}

#[tokio::test]
async fn a_member_that_was_down_stops_at_a_value_of_a_newer_type_and_says_why() {
    let site = Site::new(3);
    let mut new: Members<Addresses<IpAddr>> = Members::new();
    for id in 1..=2 {
        new.insert(id, start(site.builder(id).snapshot_entries(50_000)).await);
    }
    let old: Group<Addresses<Ipv4Addr>> = site.start(3).await;
    wait_builds(&new[&1], 2).await;
    new[&1].propose("10.0.0.1".parse().unwrap()).await.unwrap();
    old.stop().await;

    // Both addresses are texts, and only the old member's own code could tell them apart.
    new[&1].propose("::1".parse().unwrap()).await.unwrap();
    let cause = failure::<Addresses<Ipv4Addr>>(site.builder(3)).await;
    assert!(cause.contains("can't read") && cause.contains("invalid IPv4 address"), "{cause}");
    assert!(cause.contains("while this member was down or silent; run a build that reads it"), "{cause}");

    let upgraded: Group<Addresses<IpAddr>> = site.start(3).await;
    assert_eq!(upgraded.read(|addresses| addresses.0.len()).await, Ok(2));
}

#[tokio::test]
async fn an_old_member_that_is_down_blocks_only_commands_of_a_new_kind() {
    let site = Site::new(3);
    let new: Members<New> = site.start_all(1..=2).await;
    let old: Group<Old> = site.start(3).await;
    wait_builds(&new[&1], 2).await;
    old.propose(OldCommand::Add { amount: 5 }).await.unwrap();
    old.stop().await;

    assert_eq!(new[&1].read(|state| state.total).await, Ok(5));
    assert_eq!(new[&1].propose(NewCommand::Add { amount: 5, fee: None }).await, Ok(10));
    let Err(Error::Unavailable(reason)) = new[&1].with_timeout(BRIEF).propose(NewCommand::Reset).await else {
        panic!()
    };
    assert!(reason.contains("the members [3] run another version"), "{reason}");

    patiently(async || new[&1].remove_member(3).await).await;
    assert_eq!(new[&1].propose(NewCommand::Reset).await, Ok(10));
}

#[tokio::test]
async fn a_rollback_reads_snapshots_until_a_new_command_has_been_accepted() {
    let site = Site::new(1);
    let new: Group<New> = site.start(1).await;
    let mut total = 0;
    while site.snapshot_count(1) < 2 {
        total = new.propose(NewCommand::Add { amount: 1, fee: None }).await.unwrap();
    }
    new.stop().await;
    assert_eq!(site.start::<Old>(1).await.read(|state| state.total).await, Ok(total));
}

#[tokio::test]
async fn a_late_rollback_stops_at_the_new_command_and_names_its_field() {
    let site = Site::new(1);
    let new: Group<New> = site.start(1).await;
    new.propose(NewCommand::Add { amount: 5, fee: Some(1) }).await.unwrap();
    new.stop().await;

    let cause = failure::<Old>(site.builder(1)).await;
    assert!(
        cause.contains("can't read the command in entry") && cause.ends_with("the field `fee`"),
        "{cause}"
    );
    assert_eq!(site.start::<New>(1).await.read(|state| state.total).await, Ok(4));
}

#[tokio::test]
async fn an_old_member_stops_at_a_snapshot_with_a_new_field() {
    let site = Site::new(1);
    let new: Group<New> = site.start(1).await;
    new.propose(NewCommand::Add { amount: 5, fee: Some(1) }).await.unwrap();
    // Wait until the log no longer has that command.
    while site.snapshot_count(1) < 2 {
        new.propose(NewCommand::Add { amount: 1, fee: None }).await.unwrap();
    }
    new.add_learner(2, &site.urls[&2]).await.unwrap();

    // The first start receives the snapshot, and the second one finds it in the directory.
    for _ in 0..2 {
        let cause = failure::<Old>(site.builder(2)).await;
        assert!(
            cause.contains("can't read the state in the snapshot") && cause.ends_with("`fees`"),
            "{cause}"
        );
    }
    let upgraded: Group<New> = site.start(2).await;
    assert_eq!(upgraded.read(|state| state.fees).await, Ok(Some(1)));
}

/// Doesn't survive serde while its note is empty.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Lossy {
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
    count: u64,
}

impl StateMachine for Lossy {
    type Command = Self;
    type Output = ();

    fn apply(&mut self, command: Self, _: Entry) {
        self.count += command.count;
    }
}

#[tokio::test]
async fn what_would_not_load_again_is_neither_logged_nor_used_as_a_snapshot() {
    let site = Site::new(1);
    let member: Group<Lossy> = site.start(1).await;
    let reason = rejection(member.propose(Lossy::default()).await);
    assert_eq!(reason, "cannot store the command: it would not decode: missing field `note`");

    for _ in 0..30 {
        member.propose(Lossy { note: "x".to_owned(), count: 1 }).await.unwrap();
    }
    let is_reported =
        |reason: &str| reason.contains("the snapshot would not load") && reason.contains("`note`");
    wait_status(&member, |status| matches!(&status.health, Health::Degraded(reason) if is_reported(reason)))
        .await;
    member.stop().await;
    assert_eq!(site.start::<Lossy>(1).await.read(|state| state.count).await, Ok(30));
}

/// Has bytes where serde reads them from a buffer of its own.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    #[default]
    Empty,
    Full {
        bytes: Vec<u8>,
    },
}

impl StateMachine for Tagged {
    type Command = Self;
    type Output = ();

    fn apply(&mut self, command: Self, _: Entry) {
        *self = command;
    }
}

#[tokio::test]
async fn bytes_in_a_tagged_enum_survive_the_log_and_a_snapshot() {
    let site = Site::new(1);
    let member: Group<Tagged> = site.start(1).await;
    let full = Tagged::Full { bytes: vec![200; 50] };
    while site.snapshot_count(1) < 2 {
        member.propose(full.clone()).await.unwrap();
    }
    member.stop().await;
    assert_eq!(site.start::<Tagged>(1).await.read(Tagged::clone).await, Ok(full));
}
