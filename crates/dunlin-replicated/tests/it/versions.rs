//! Members that run different versions of a program.

use dunlin_replicated::{Entry, Group, Health, StateMachine};
use serde::{Deserialize, Serialize};

use crate::site::{Members, Site, failure, rejection, wait_status};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old {
    total: u64,
}

#[derive(Serialize, Deserialize)]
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
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum NewCommand {
    Add { amount: u64, fee: Option<u64> },
}

impl StateMachine for New {
    type Command = NewCommand;
    type Output = u64;

    fn apply(&mut self, NewCommand::Add { amount, fee }: NewCommand, _: Entry) -> u64 {
        self.total += amount - fee.unwrap_or(0);
        self.fees = fee.map(|fee| fee + self.fees.unwrap_or(0)).or(self.fees);
        self.total
    }
}

#[tokio::test]
async fn an_old_member_follows_new_ones_until_a_command_uses_a_new_field() {
    let site = Site::new(3);
    let new: Members<New> = site.start_all(1..=2).await;
    let old: Group<Old> = site.start(3).await;
    assert_eq!(new[&1].propose(NewCommand::Add { amount: 5, fee: None }).await, Ok(5));
    assert_eq!(old.propose(OldCommand::Add { amount: 5 }).await, Ok(10));

    assert_eq!(new[&1].propose(NewCommand::Add { amount: 5, fee: Some(1) }).await, Ok(14));
    let cause = old.stopped().await.to_string();
    assert!(
        cause.contains("can't read the command in entry") && cause.ends_with("the field `fee`"),
        "{cause}"
    );
    let upgraded: Group<New> = site.start(3).await;
    assert_eq!(upgraded.read(|state| (state.total, state.fees)).await, Ok((14, Some(1))));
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
#[derive(Clone, Default, Serialize, Deserialize)]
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
