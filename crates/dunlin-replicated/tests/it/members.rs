//! Adding, removing and replacing members.

use dunlin_replicated::{Error, Group, Health, Role};

use crate::site::{
    Journal, Site, failure, leader, lines, patiently, rejection, wait_role, wait_status, write,
};

#[tokio::test]
async fn a_new_member_waits_to_be_added_catches_up_from_a_snapshot_and_votes() {
    let (site, members) = Site::with_three().await;
    for number in 0..50 {
        write(&members[&1], &number.to_string()).await;
    }
    let new: Group<Journal> = site.start(4).await;
    let expected = Health::Waiting("waiting for a running group to add member 4".to_owned());
    assert_eq!(new.status().borrow().health, expected);

    for member in members.values() {
        member.add_member(4, &site.urls[&4]).await.unwrap();
    }
    wait_role(&members[&2], 4, Role::Voter).await;
    assert_eq!(write(&new, "new").await, 51);
    members[&1].add_member(4, &format!("{}/", site.urls[&4])).await.unwrap();
    assert_eq!(members[&1].status().borrow().members[&4].role, Role::Voter, "it is not demoted");
}

#[tokio::test]
async fn a_learner_serves_requests_and_votes_only_once_it_is_added_as_a_member() {
    let (site, members) = Site::with_three().await;
    members[&1].add_learner(4, &site.urls[&4]).await.unwrap();
    let learner: Group<Journal> = site.start(4).await;
    write(&learner, "a").await;
    assert_eq!(lines(&learner).await, ["a"]);
    wait_role(&learner, 4, Role::Learner).await;

    learner.add_member(4, &site.urls[&4]).await.unwrap();
    wait_role(&learner, 4, Role::Voter).await;
    let reason = rejection(learner.add_learner(4, &site.urls[&4]).await);
    assert_eq!(reason, "cannot add member 4: it was already added with a vote");
}

#[tokio::test]
async fn a_wrong_url_costs_no_quorum_even_while_a_voter_is_down() {
    let (site, members) = Site::with_three().await;
    members[&3].stop().await;
    members[&1].add_member(4, &site.urls[&5]).await.unwrap();
    write(&members[&2], "a").await;
    let cause = failure::<Journal>(site.builder(4).founders(site.founders())).await;
    let expected = format!("has member 4 at {}, but this one is at {}", site.urls[&5], site.urls[&4]);
    assert!(cause.contains(&expected), "{cause}");
    wait_role(&members[&2], 4, Role::Joining).await;

    for _ in 0..2 {
        members[&2].remove_member(4).await.unwrap();
    }
    let reason = rejection(members[&1].add_member(4, &site.urls[&4]).await);
    assert_eq!(reason, "cannot add member 4: it was removed, so use a new ID");
}

#[tokio::test]
async fn invalid_changes_are_rejected_with_the_reason() {
    let (site, members) = Site::with_three().await;
    let member = &members[&1];
    let rows = [
        (member.add_member(0, &site.urls[&4]).await, "member IDs start at 1"),
        (member.add_member(4, "localhost:7004").await, "invalid URL of member 4"),
        (member.add_member(4, "https://127.0.0.1:7004").await, "must begin with http://"),
        (member.add_member(4, &site.urls[&2]).await, "member 2 has that URL"),
        (member.add_member(2, &site.urls[&4]).await, "it already exists"),
        (member.remove_member(9).await, "it doesn't exist"),
        (member.replace_member(9).await.map(drop), "it doesn't exist"),
        (member.replace_member(1).await.map(drop), "can't replace itself"),
        (member.transfer_leadership(9).await, "it is no voter"),
    ];

    for (result, expected) in rows {
        let reason = rejection(result);
        assert!(reason.contains(expected), "{reason}");
    }
    assert_eq!(member.status().borrow().members.len(), 3);
}

#[tokio::test]
async fn no_member_lets_a_healthy_voter_go_right_after_another_has_stopped() {
    let (_site, members) = Site::with_three().await;
    members[&3].stop().await;
    for (asked, removed) in [(1, 2), (2, 1), (1, 1)] {
        let reason = rejection(members[&asked].remove_member(removed).await);
        assert!(reason.contains("would have no quorum") && reason.contains("3] don't respond"), "{reason}");
    }
    assert!(rejection(members[&1].replace_member(2).await).contains("would have no quorum"));
    patiently(async || members[&1].remove_member(3).await).await;
    assert_eq!(write(&members[&2], "a").await, 1);
}

#[tokio::test]
async fn leaders_remove_themselves_until_the_last_voter_stays() {
    let (site, mut members) = Site::with_three().await;
    while members.len() > 1 {
        let any = members.values().next().unwrap();
        let id = wait_status(any, |status| status.leader.is_some_and(|id| members.contains_key(&id))).await;
        let id = id.leader.unwrap();
        let leaving = members.remove(&id).unwrap();
        patiently(async || leaving.remove_member(id).await).await;
        assert_eq!(leaving.stopped().await, Error::Removed);
        assert_eq!(failure::<Journal>(site.builder(id)).await, Error::Removed.to_string());
        write(members.values().next().unwrap(), "next").await;
    }

    let (id, last) = members.pop_first().unwrap();
    assert_eq!(
        rejection(last.remove_member(id).await),
        format!("cannot remove member {id}: it is the last voter")
    );
    assert_eq!(lines(&last).await, ["next", "next"]);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_leader_hands_over_before_it_stops() {
    let (_site, members) = Site::with_three().await;
    write(&members[&1], "a").await;
    let id = leader(&members[&1]).await;
    let term = members[&id].status().borrow().term;
    let begin = std::time::Instant::now();
    members[&id].stop().await;
    let next =
        wait_status(&members[&(id % 3 + 1)], |status| status.leader.is_some_and(|next| next != id)).await;
    assert_eq!(next.term, term + 1);
    assert!(begin.elapsed().as_millis() < 270, "an election would begin after nine ticks at the earliest");
}

#[tokio::test]
async fn concurrent_changes_never_share_an_id() {
    let (site, members) = Site::with_three().await;
    let (first, second) =
        tokio::join!(members[&1].add_learner(4, &site.urls[&4]), members[&2].add_learner(4, &site.urls[&5]));
    assert_ne!(first.is_ok(), second.is_ok(), "{first:?} {second:?}");
    let (url, free) =
        if first.is_ok() { (&site.urls[&4], &site.urls[&5]) } else { (&site.urls[&5], &site.urls[&4]) };
    members[&1].add_member(5, free).await.unwrap();

    let (of_4, of_5) = tokio::join!(members[&1].replace_member(4), members[&2].replace_member(5));
    let (of_4, of_5) = (of_4.unwrap(), of_5.unwrap());
    let status = wait_status(&members[&3], |status| status.members.keys().eq(&[1, 2, 3, 6, 7])).await;
    let describe = |id| (&status.members[&id].url, status.members[&id].role);
    assert_eq!([describe(of_4), describe(of_5)], [(url, Role::Learner), (free, Role::Joining)]);
}

#[tokio::test]
async fn a_replacement_beside_a_removal_says_whether_it_has_added_a_member() {
    let (_site, members) = Site::with_three().await;
    members[&3].stop().await;
    let removing = patiently(async || members[&2].remove_member(3).await);
    let (replaced, ()) = tokio::join!(members[&1].replace_member(3), removing);
    write(&members[&1], "a").await;
    let index = members[&1].read(|journal| journal.0[0].1).await.unwrap();
    let has_successor =
        wait_status(&members[&1], |status| status.applied >= index).await.members.contains_key(&4);
    match replaced {
        Ok(successor) => assert!(successor == 4 && has_successor),
        Err(error) => assert!(!(error.had_no_effect() && has_successor), "{error}"),
    }
}

#[tokio::test]
async fn a_successor_can_be_replaced_too() {
    let (site, mut members) = Site::with_three().await;
    for (lost, successor) in [(3, 4), (4, 5)] {
        members[&3].stop().await;
        site.empty(3);
        assert_eq!(patiently(async || members[&1].replace_member(lost).await).await, successor);
        members.insert(3, site.start(3).await);
        wait_role(&members[&3], successor, Role::Voter).await;
    }
}
