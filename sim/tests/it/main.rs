//! Tests of the simulation itself: shipped code passes, planted bugs are found, and a seed always gives the same run.

mod checker;

use dunlin_sim::{Bug, Disks, Hang, Keep, Subject, find, run, run_hang};

#[test]
fn shipped_code_passes_every_seed() {
    let reports: Vec<_> = (0..40).map(|seed| run(seed, None, Keep::Nothing)).collect();
    for report in &reports {
        assert_eq!(report.wrong, None, "seed {}", report.seed);
    }
    let calls: usize = reports.iter().map(|report| report.calls).sum();
    let committed: usize = reports.iter().map(|report| report.committed).sum();
    assert!(calls > 500 && committed > 1_000, "only {calls} operations and {committed} entries");
}

#[test]
fn the_same_seed_gives_the_same_run_and_another_one_another() {
    let mut traces = Vec::new();
    for seed in 100..120 {
        let (once, again) = (run(seed, None, Keep::Nothing), run(seed, None, Keep::Nothing));
        assert_eq!(once, again);
        traces.push(once.trace);
    }
    traces.sort_unstable();
    traces.dedup();
    assert_eq!(traces.len(), 20);
}

#[test]
fn keeping_events_does_not_change_the_run() {
    let (silent, traced) = (run(7, None, Keep::Nothing), run(7, None, Keep::All));
    assert_eq!((silent.trace, silent.steps), (traced.trace, traced.steps));
    assert!(silent.events.is_empty() && traced.events.len() > 100);
}

#[test]
fn frequent_bugs_are_found() {
    // The first seeds show each of them, so that the search is short without optimization and on a busy machine.
    for bug in [Bug::StaleRead, Bug::SyncLies, Bug::WatchSkips, Bug::ConflictKept, Bug::RenewalNotSeen] {
        let found = find(bug, 0, 20);
        let (seed, checker, _) = found.by.unwrap_or_else(|| panic!("{} is not found", bug.name()));
        let again = run(seed, Some(bug), Keep::Last);
        assert_eq!(again.wrong.map(|(checker, _)| checker), Some(checker), "seed {seed} shows it again");
        assert!(!again.events.is_empty());
    }
}

fn library_seeds() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| Subject::of_seed(*seed) == Subject::Library)
}

#[test]
fn a_state_machine_on_the_library_is_linearizable_under_all_faults() {
    let reports: Vec<_> = library_seeds().take(20).map(|seed| run(seed, None, Keep::All)).collect();
    for report in &reports {
        assert_eq!(report.wrong, None, "seed {}", report.seed);
    }
    assert!(reports.iter().map(|report| report.calls).sum::<usize>() > 300);
    for event in ["crashes", "installs the snapshot", "is refused: the directory is empty", "AddLearnerNode"]
    {
        let mut events = reports.iter().flat_map(|report| &report.events);
        assert!(events.any(|text| text.contains(event)), "no run has the event `{event}`");
    }
}

#[test]
fn bugs_around_the_library_are_found() {
    for bug in [Bug::StaleRead, Bug::NumberNotSent, Bug::ClientsForgotten, Bug::SyncLies] {
        let is_found =
            library_seeds().take(40).any(|seed| run(seed, Some(bug), Keep::Nothing).wrong.is_some());
        assert!(is_found, "{} is not found", bug.name());
    }
}

#[test]
fn every_bug_has_a_name_of_its_own() {
    for bug in Bug::ALL {
        assert_eq!(Bug::named(bug.name()), Some(*bug));
        assert!(!bug.description().is_empty());
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn writes_resume_within_seconds_whichever_disks_hang() {
    let row = |disks| [500, 1_500, 3_000, 8_000, 30_000].map(|ms| Hang::new(disks, ms));
    let cells = [Disks::Leader, Disks::Follower, Disks::All].into_iter().flat_map(row);
    for (seed, hang) in (0..).zip(cells) {
        assert_eq!(run_hang(seed, Some(hang), None, Keep::Nothing).wrong, None, "seed {seed}: {hang:?}");
    }
}

#[test]
fn a_leader_that_stays_despite_a_hung_disk_is_found() {
    let report =
        run_hang(0, Some(Hang::new(Disks::Leader, 30_000)), Some(Bug::HungLeaderStays), Keep::Nothing);
    assert_eq!(report.wrong.unwrap().0, "writes resume");
}
