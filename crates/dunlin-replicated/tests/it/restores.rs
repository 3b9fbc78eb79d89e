//! Backups, and groups that are founded from one or from a surviving directory.

use std::fs;
use std::time::Duration;

use dunlin_replicated::{Group, Health};

use crate::site::{
    Journal, Members, Site, failure, lines, rejection, stop_all, wait_role, wait_status, write,
};

async fn last(group: &Group<Journal>) -> (u64, std::time::SystemTime) {
    group.read(|journal| journal.0.last().map(|(_, index, time)| (*index, *time))).await.unwrap().unwrap()
}

#[tokio::test]
async fn each_restore_of_a_backup_issues_higher_indexes_and_times() {
    let (site, mut members) = Site::with_three().await;
    write(&members[&1], "saved").await;
    let file = site.dir(8);
    assert!(members[&2].backup(&file).await.unwrap() >= last(&members[&1]).await.0);
    write(&members[&1], "later").await;

    for _ in 0..2 {
        let issued = last(&members[&1]).await;
        stop_all(&members).await;
        (1..=3).for_each(|id| site.empty(id));
        site.builder::<Journal>(2).restore_backup(&file).unwrap();

        members = site.start_all(1..=3).await;
        write(&members[&3], "new").await;
        assert_eq!(lines(&members[&1]).await, ["saved", "new"]);
        let first = last(&members[&1]).await;
        assert!(first.0 > issued.0 && first.1 > issued.1, "{first:?} after {issued:?}");
    }
}

#[tokio::test]
async fn a_survivor_founds_a_group_in_place_that_an_old_member_cannot_join() {
    let (site, members) = Site::with_three().await;
    write(&members[&1], "acknowledged").await;
    assert!(rejection(site.builder::<Journal>(1).restore_directory(site.dir(1))).contains("in use"));
    stop_all(&members).await;
    site.empty(2);
    site.builder::<Journal>(1).restore_directory(site.dir(1)).unwrap();

    let members: Members = site.start_all(1..=2).await;
    assert_eq!(write(&members[&2], "new").await, 2);
    let cause = failure::<Journal>(site.builder(3)).await;
    assert!(cause.contains("the members [1, 2] are in another group"), "{cause}");
    assert!(cause.contains("if this is an old member, move its directory aside"), "{cause}");

    site.empty(3);
    assert_eq!(lines(&site.start(3).await).await, ["acknowledged", "new"]);
}

#[tokio::test]
async fn a_restore_beside_running_old_members_says_to_stop_them() {
    let (site, members) = Site::with_three().await;
    write(&members[&1], "saved").await;
    members[&1].backup(site.dir(8)).await.unwrap();
    members[&1].stop().await;
    site.empty(1);
    site.builder::<Journal>(1).restore_backup(site.dir(8)).unwrap();

    let cause = failure::<Journal>(site.builder(1)).await;
    assert!(cause.contains("[2, 3]") && cause.contains("if those are the old members, stop them"), "{cause}");

    members[&2].stop().await;
    site.empty(2);
    let restored: Group<Journal> = site.start(1).await;
    let cause = failure::<Journal>(site.builder(2)).await;
    assert!(cause.contains("an old member still runs, so stop it"), "{cause}");

    members[&3].stop().await;
    site.empty(3);
    let _others: Members = site.start_all(2..=3).await;
    assert_eq!(lines(&restored).await, ["saved"]);
}

#[tokio::test]
async fn a_restore_that_cannot_work_says_why_and_changes_nothing() {
    let site = Site::new(1);
    let member: Group<Journal> = site.start(1).await;
    write(&member, "a").await;
    let file = site.dir(8);
    member.backup(&file).await.unwrap();
    assert!(rejection(member.backup(site.dir(9).join("missing")).await).starts_with("cannot back up to "));
    member.stop().await;

    assert!(rejection(site.builder::<Journal>(1).restore_backup(&file)).contains("is not empty"));
    assert!(
        rejection(site.builder::<Journal>(2).restore_backup(&file)).contains("isn't among the `founders`")
    );

    site.empty(1);
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() - 30]).unwrap();
    assert!(rejection(site.builder::<Journal>(1).restore_backup(&file)).contains("truncated"));
    assert!(!site.dir(1).exists());
}

#[tokio::test]
async fn emptied_founders_wait_for_the_survivor_and_then_stop() {
    let (site, members) = Site::with_three().await;
    write(&members[&1], "acknowledged").await;
    stop_all(&members).await;
    site.empty(1);
    site.empty(2);

    let emptied: Members = site.start_all(1..=2).await;
    // This is longer than a founder waits for the responses of a running group.
    let read = emptied[&1].with_timeout(Duration::from_secs(4)).read(|_| ()).await;
    assert!(read.unwrap_err().to_string().contains("cannot ask member 3"));

    let _survivor: Group<Journal> = site.start(3).await;
    for member in emptied.values() {
        let status = wait_status(member, |status| matches!(status.health, Health::Stopped(_))).await;
        assert!(format!("{:?}", status.health).contains("was started from another directory"));
    }
}

#[tokio::test]
async fn emptied_founders_hear_from_a_member_that_was_added_later() {
    let (site, members) = Site::with_three().await;
    members[&1].add_member(4, &site.urls[&4]).await.unwrap();
    let added: Group<Journal> = site.start(4).await;
    wait_role(&added, 4, dunlin_replicated::Role::Voter).await;
    stop_all(&members).await;
    (1..=3).for_each(|id| site.empty(id));

    let failing = (1..=3).map(|id| failure::<Journal>(site.builder(id).tick(Duration::from_secs(5))));
    for cause in futures_util::future::join_all(failing).await {
        assert!(cause.contains("was started from another directory"), "{cause}");
    }
}
