//! Directories that are emptied, outdated, or another member's.

use std::fs;
use std::path::Path;
use std::time::Duration;

use dunlin_replicated::{Error, Group, Health, Role, Status};

use crate::site::{
    BRIEF, Journal, Members, Site, failure, leader, lines, patiently, rejection, start, stop_all, until,
    wait_role, wait_status, write,
};

/// Makes a member listen for its group for as long as a busy machine may need.
const LONG_TICK: Duration = Duration::from_secs(5);

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

#[tokio::test]
async fn all_members_restart_from_their_snapshots_and_logs() {
    let (site, members) = Site::with_three().await;
    for number in 0..50 {
        write(&members[&(number % 3 + 1)], &number.to_string()).await;
    }
    let before = members[&1].read(Journal::clone).await.unwrap();
    assert!(
        rejection(Group::<Journal>::read_directory(site.dir(1))).starts_with("cannot read "),
        "it is in use"
    );
    stop_all(&members).await;
    assert_eq!(Group::<Journal>::read_directory(site.dir(1)).unwrap(), before);

    let members: Members = site.start_all(1..=3).await;
    assert_eq!(members[&2].read(Journal::clone).await.unwrap(), before);
}

#[tokio::test]
async fn a_member_that_has_lost_its_snapshot_names_the_cure() {
    let site = Site::new(1);
    let member: Group<Journal> = site.start(1).await;
    // The log starts from the first snapshot before a second one is taken.
    while site.snapshot_count(1) < 2 {
        write(&member, "filler").await;
    }
    member.stop().await;
    fs::remove_dir_all(site.dir(1).join("snapshots")).unwrap();

    let cause = failure::<Journal>(site.builder(1).replace_command(|id| format!("fix {id}"))).await;
    assert!(cause.contains("the directory is damaged, so run `fix 1`"), "{cause}");
}

#[tokio::test]
async fn an_emptied_member_never_outvotes_an_acknowledged_write_and_can_be_replaced() {
    let (site, members) = Site::with_three().await;
    members[&3].stop().await;
    write(&members[&1], "acknowledged").await;
    stop_all(&members).await;
    site.empty(2);

    let behind: Group<Journal> = site.start(3).await;
    let cause = failure::<Journal>(site.builder(2).replace_command(|id| format!("fix {id}"))).await;
    assert!(cause.contains("member 2 was started from another directory before"), "{cause}");
    assert!(cause.ends_with("run `fix 2`, and start this member again with an empty directory"), "{cause}");
    assert!(matches!(behind.with_timeout(BRIEF).read(|_| ()).await, Err(Error::Unavailable(_))));

    let _first: Group<Journal> = site.start(1).await;
    assert_eq!(patiently(async || behind.replace_member(2).await).await, 4);
    let successor: Group<Journal> = site.start(2).await;
    wait_role(&successor, 4, Role::Voter).await;
    assert_eq!(
        (lines(&successor).await, successor.status().borrow().id),
        (vec!["acknowledged".to_owned()], 4)
    );

    successor.stop().await;
    assert_eq!(write(&site.start(2).await, "again").await, 2);
}

#[tokio::test]
async fn an_emptied_member_without_a_list_of_peers_learns_from_its_callers_that_it_has_run() {
    let site = Site::new(1);
    let mut members: Members = site.start_all(1..=3).await;
    for id in [2, 3] {
        members[&1].add_member(id, &site.urls[&id]).await.unwrap();
        wait_role(&members[&id], id, Role::Voter).await;
    }
    site.wait_recorded(&members).await;
    write(&members[&1], "a").await;

    // The lone founder would found a second group, and the other would vote again.
    for id in [1, 3] {
        members[&id].stop().await;
        fs::rename(site.dir(id), site.dir(9)).unwrap();
        let cause = failure::<Journal>(site.builder(id).tick(LONG_TICK)).await;
        assert!(cause.contains(&format!("member {id} was started from another directory")), "{cause}");
        fs::rename(site.dir(9), site.dir(id)).unwrap();
        members.insert(id, site.start(id).await);
        assert_eq!(lines(&members[&id]).await, ["a"]);
    }
}

/// Writes, and waits until the log records that a member has acknowledged that. Fails after an election.
async fn is_recorded_after_a_write(members: &Members, id: u64) -> bool {
    let leader = &members[&leader(&members[&1]).await];
    let term = leader.status().borrow().term;
    let last_index = async || leader.read(|journal| journal.0.last().unwrap().1).await.unwrap();
    let reaches = async |holds: &dyn Fn(&Status) -> bool| {
        let is_over = |status: &Status| status.term != term || status.leader != Some(status.id);
        !is_over(&wait_status(leader, |status| is_over(status) || holds(status)).await)
    };

    write(leader, "acknowledged").await;
    let index = last_index().await;
    if !reaches(&|status| status.members[&id].replicated >= Some(index)).await {
        return false;
    }
    // The next entry after a write is the leader's record, or one of three announcements, or one of the four
    // entries of a check. Between two checks, there is a record.
    let mut is_recorded = true;
    for _ in 0..12 {
        write(leader, "next").await;
        let index = last_index().await;
        is_recorded &= reaches(&|status| status.committed > index).await;
    }
    for member in members.values() {
        member.read(|_| ()).await.unwrap();
    }
    is_recorded
}

#[tokio::test]
async fn an_old_copy_stops_and_stays_stopped() {
    let (site, mut members) = Site::with_three().await;
    members[&3].stop().await;
    copy(&site.dir(3), &site.dir(9));
    members.insert(3, site.start(3).await);
    until(async || is_recorded_after_a_write(&members, 3).await).await;
    members[&3].stop().await;
    site.empty(3);
    copy(&site.dir(9), &site.dir(3));

    for _ in 0..2 {
        let cause = failure::<Journal>(site.builder(3)).await;
        assert!(cause.contains("is an old copy") && cause.contains("replace member 3"), "{cause}");
    }
}

#[tokio::test]
async fn the_directory_of_another_member_or_address_is_rejected() {
    let (site, members) = Site::with_three().await;
    stop_all(&members).await;
    let other = Site::new(3);
    copy(&site.dir(2), &other.dir(2));
    copy(&site.dir(2), &other.dir(3));

    let cause = failure::<Journal>(other.builder(2)).await;
    assert!(
        cause.contains(&format!("belongs to a member at {}", &site.urls[&2]["http://".len()..])),
        "{cause}"
    );
    let cause = failure::<Journal>(other.builder(3)).await;
    assert!(cause.contains("belongs to member 2, but this is member 3"), "{cause}");
}

#[tokio::test]
async fn a_directory_of_an_earlier_group_at_the_same_addresses_serves_nothing_and_stops() {
    let (site, members) = Site::with_three().await;
    write(&members[&2], "earlier").await;
    stop_all(&members).await;
    fs::rename(site.dir(2), site.dir(9)).unwrap();
    site.empty(1);
    site.empty(3);
    let members: Members = site.start_all(1..=3).await;
    site.wait_recorded(&members).await;
    members[&2].stop().await;
    site.empty(2);
    fs::rename(site.dir(9), site.dir(2)).unwrap();

    let cause = match site.builder::<Journal>(2).start().await {
        Ok(foreign) => foreign.wait_for(|journal| Some(journal.lines())).await.unwrap_err(),
        Err(error) => error,
    };
    assert!(cause.to_string().contains("the members [1, 3] are in another group"), "{cause}");
    assert_eq!(write(&members[&1], "later").await, 1);
}

#[tokio::test]
async fn a_founder_waits_for_the_others_and_says_for_whom() {
    let site = Site::new(3);
    let first: Group<Journal> = site.start(1).await;
    let Health::Waiting(reason) = first.status().borrow().health.clone() else { panic!() };
    assert!(reason.starts_with("waiting for the other founders; cannot ask member 2: "), "{reason}");
    let Err(Error::Unavailable(reason)) = first.with_timeout(BRIEF).propose("a".to_owned()).await else {
        panic!()
    };
    assert!(reason.contains("cannot ask member 3"), "{reason}");

    let _others: Members = site.start_all(2..=3).await;
    assert_eq!(write(&first, "b").await, 1);
}

#[tokio::test]
async fn founders_with_different_lists_found_nothing() {
    let site = Site::new(3);
    let first: Group<Journal> = site.start(1).await;
    let mut founders = site.founders();
    founders.insert(3, site.urls[&4].clone());
    let cause = tokio::select! {
        cause = failure::<Journal>(site.builder(2).founders(founders)) => cause,
        cause = first.stopped() => cause.to_string(),
    };
    assert!(cause.contains("the list of founders differs"), "{cause}");
}

#[tokio::test]
async fn a_member_moves_to_another_address() {
    let (mut site, members) = Site::with_three().await;
    members[&3].stop().await;
    site.urls.insert(3, site.urls[&4].clone());
    let moved: Group<Journal> = start(site.builder(3).moved()).await;
    write(&moved, "a").await;
    wait_status(&members[&1], |status| status.members[&3].url == site.urls[&3]).await;
}

#[tokio::test]
async fn a_lone_member_rejects_a_directory_from_another_address_unless_it_has_moved() {
    let (site, other) = (Site::new(1), Site::new(1));
    let member: Group<Journal> = site.start(1).await;
    write(&member, "a").await;
    member.stop().await;
    copy(&site.dir(1), &other.dir(1));
    assert!(failure::<Journal>(other.builder(1)).await.contains("belongs to a member at"));
    assert_eq!(lines(&start(other.builder(1).moved()).await).await, ["a"]);
}

#[tokio::test]
async fn an_emptied_lone_founder_hears_from_its_learner() {
    let site = Site::new(1);
    let members: Members = site.start_all(1..=2).await;
    members[&1].add_learner(2, &site.urls[&2]).await.unwrap();
    site.wait_recorded(&members).await;
    members[&1].stop().await;
    site.empty(1);
    let cause = failure::<Journal>(site.builder(1).tick(LONG_TICK)).await;
    assert!(cause.contains("member 1 was started from another directory"), "{cause}");
}
