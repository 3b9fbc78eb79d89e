//! Commands and reads, also during elections and without a quorum.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use dunlin_replicated::{Entry, Error, Group, Health, StateMachine};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::site::{
    BRIEF, Journal, PATIENCE, Site, leader, lines, patiently, rejection, until, wait_status, write,
};

#[tokio::test]
async fn every_member_takes_commands_and_all_apply_them_with_the_same_index_and_time() {
    let before = SystemTime::now();
    let (_site, members) = Site::with_three().await;
    for (id, member) in &members {
        assert_eq!(write(member, &id.to_string()).await as u64, *id);
    }

    let journal = members[&1].read(Journal::clone).await.unwrap();
    assert_eq!(journal.lines(), ["1", "2", "3"]);
    assert!(journal.0.is_sorted_by(|earlier, later| earlier.1 < later.1 && earlier.2 <= later.2));
    assert!(before < journal.0[0].2 && journal.0[2].2 < SystemTime::now());
    for member in members.values() {
        assert_eq!(member.read(Journal::clone).await.unwrap(), journal);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_outlast_changes_of_the_leader_and_are_applied_once() {
    let (site, mut members) = Site::with_three().await;
    let steady = members.remove(&3).unwrap();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let writers = (0..8).map(|writer| {
        let (member, stopped) = (steady.clone(), stopped.clone());
        tokio::spawn(async move {
            let mut written = Vec::new();
            while written.is_empty() || !*stopped.borrow() {
                let line = format!("{writer}-{}", written.len());
                written.push((write(&member, &line).await, line));
            }
            written
        })
    });
    let writers: Vec<_> = writers.collect();
    for id in [1, 2, 1] {
        patiently(async || steady.transfer_leadership(id).await).await;
        members[&id].stop().await;
        members.insert(id, site.start(id).await);
    }
    stop.send_replace(true);

    let written: Vec<_> = join_all(writers).await.into_iter().flat_map(Result::unwrap).collect();
    let all = lines(&members[&1]).await;
    assert_eq!(all.len(), written.len());
    for (count, line) in written {
        assert_eq!(all[count - 1], line);
    }
}

#[tokio::test]
async fn an_error_tells_whether_the_command_can_still_take_effect() {
    let (site, mut members) = Site::with_three().await;
    write(&members[&1], "first").await;
    members[&2].stop().await;
    members[&3].stop().await;
    let alone = members[&1].with_timeout(BRIEF);
    // It may still believe in a leader, and then can't know.
    let doubtful = alone.propose("doubtful".to_owned()).await.unwrap_err();

    let status = wait_status(&alone, |status| status.leader.is_none()).await;
    assert_eq!(status.health, Health::Degraded("it knows no leader".to_owned()));
    let Err(Error::Unavailable(reason)) = alone.propose("lost".to_owned()).await else { panic!() };
    assert!(reason.starts_with("cannot commit the command: no quorum responded within 300ms"), "{reason}");
    assert!(matches!(alone.read(|_| ()).await, Err(Error::Unavailable(_))));

    members.extend(site.start_all([2, 3]).await);
    write(&members[&1], "last").await;
    let mut all = lines(&members[&2]).await;
    if !doubtful.had_no_effect() {
        all.retain(|line| line != "doubtful");
    }
    assert_eq!(all, ["first", "last"]);
}

#[tokio::test]
async fn a_stale_read_needs_a_quorum_only_once_after_the_start() {
    let (site, members) = Site::with_three().await;
    write(&members[&1], "a").await;
    assert_eq!(members[&1].read_stale(Journal::lines).await.unwrap(), ["a"]);
    members[&2].stop().await;
    members[&3].stop().await;
    assert_eq!(members[&1].with_timeout(BRIEF).read_stale(Journal::lines).await.unwrap(), ["a"]);

    members[&1].stop().await;
    let restarted: Group<Journal> = site.start(1).await;
    assert!(matches!(restarted.with_timeout(BRIEF).read_stale(|_| ()).await, Err(Error::Unavailable(_))));
}

#[tokio::test]
async fn a_wait_ends_with_another_members_command_or_with_the_stop() {
    let (_site, members) = Site::with_three().await;
    let wait =
        |count| members[&2].wait_for(move |journal| (journal.0.len() >= count).then(|| journal.lines()));
    let writing = async {
        write(&members[&1], "a").await;
        write(&members[&3], "b").await;
    };
    let (seen, ()) = timeout(PATIENCE, async { tokio::join!(wait(2), writing) }).await.unwrap();
    assert_eq!(seen.unwrap(), ["a", "b"]);

    let (seen, ()) = timeout(PATIENCE, async { tokio::join!(wait(3), members[&2].stop()) }).await.unwrap();
    assert_eq!(seen, Err(Error::Stopped("this member was stopped".to_owned())));
    assert!(members[&2].propose("late".to_owned()).await.unwrap_err().had_no_effect());
}

#[tokio::test]
async fn a_stop_lets_the_commands_in_flight_finish_and_rejects_later_ones() {
    let (_site, members) = Site::with_three().await;
    let member = &members[&1];
    write(member, "first").await;

    let early = join_all((0..8).map(|number| member.propose(number.to_string())));
    let (early, (), late) = tokio::join!(biased; early, member.stop(), member.propose("late".to_owned()));
    assert!(early.iter().all(Result::is_ok), "{early:?}");
    assert_eq!(late, Err(Error::Stopped("this member was stopped".to_owned())));
    assert_eq!(lines(&members[&2]).await.len(), 9);
}

#[tokio::test]
async fn a_command_that_no_leader_has_received_before_a_stop_had_no_effect() {
    let (_site, members) = Site::with_three().await;
    let member = &members[&1];
    write(member, "first").await;
    members[&2].stop().await;
    members[&3].stop().await;
    wait_status(member, |status| status.leader.is_none()).await;

    let (proposed, ()) = tokio::join!(biased; member.propose("lost".to_owned()), member.stop());
    assert_eq!(proposed, Err(Error::Stopped("this member was stopped".to_owned())));
}

#[tokio::test]
async fn the_largest_command_reaches_all_members_and_a_larger_one_is_rejected() {
    let (_site, members) = Site::with_three().await;
    let follower = &members[&(leader(&members[&1]).await % 3 + 1)];
    let len = (8 << 20) - 5;
    assert_eq!(write(follower, &"x".repeat(len)).await, 1);
    let reason = rejection(follower.propose("x".repeat(len + 1)).await);
    assert_eq!(reason, "cannot store the command: it is over the limit of 8388608 bytes");
    for member in members.values() {
        assert_eq!(member.read(|journal| (journal.0.len(), journal.0[0].0.len())).await, Ok((1, len)));
    }
}

#[tokio::test]
async fn a_panic_stops_the_member_with_its_message() {
    let site = Site::new(1);
    let member: Group<Journal> = site.start(1).await;
    let failed = member.propose("panic".to_owned()).await.unwrap_err();
    assert!(matches!(failed, Error::OutcomeUnknown(_)), "{failed:?}");
    let cause = member.stopped().await.to_string();
    assert!(cause.contains("panicked in entry") && cause.contains("as requested"), "{cause}");
    assert_eq!(member.read_stale(|_| ()).await.unwrap_err().to_string(), cause);
    assert_eq!(member.status().borrow().health, Health::Stopped(cause));
}

#[tokio::test]
async fn a_reader_that_waits_for_a_slow_command_leaves_its_thread_to_other_tasks() {
    static HAS_BEGUN: AtomicBool = AtomicBool::new(false);
    static MAY_END: AtomicBool = AtomicBool::new(false);

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Slow(bool);

    impl StateMachine for Slow {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): (), _: Entry) {
            HAS_BEGUN.store(true, Ordering::Release);
            let begin = std::time::Instant::now();
            while !MAY_END.load(Ordering::Acquire) && begin.elapsed() < PATIENCE {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            self.0 = MAY_END.load(Ordering::Acquire);
        }
    }

    let site = Site::new(1);
    let member: Group<Slow> = site.start(1).await;
    member.read(|_| ()).await.unwrap();
    let reading = async {
        until(async || HAS_BEGUN.load(Ordering::Acquire)).await;
        // This test has one thread, so a blocked read would keep the command from ending in time.
        tokio::join!(biased; member.read_stale(|slow| slow.0), async { MAY_END.store(true, Ordering::Release) }).0
    };
    assert_eq!(tokio::join!(member.propose(()), reading), (Ok(()), Ok(true)));
}

#[tokio::test]
async fn the_status_includes_each_write_that_has_completed() {
    let (_site, members) = Site::with_three().await;
    for member in members.values() {
        let status = member.status();
        write(member, "a").await;
        let seen = status.borrow().clone();
        let index = member.read_stale(|journal| journal.0.last().unwrap().1).await.unwrap();
        assert!(seen.applied >= index && seen.committed >= index, "{seen:?} after {index}");
    }
}
