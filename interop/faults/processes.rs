//! Faults of processes: members are killed, paused, and restarted one after another.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::Run;
use super::clients::longest_gap;
use crate::table::Evidence;

/// Acknowledged writes between the return of a member and the next fault.
const WRITES_BETWEEN: usize = 300;

/// Longest time until a killed member is restarted.
const AWAY_TIME: Duration = Duration::from_secs(3);

/// Longest time that a leader is paused.
const PAUSE_TIME: Duration = Duration::from_secs(10);

/// Time in which a member must end after SIGINT.
const END_TIME: Duration = Duration::from_secs(10);

/// Goal for the longest time without a write after the death of a leader, with heartbeats every 100 ms.
const GAP_GOAL: Duration = Duration::from_millis(1_500);

/// The longest time without an acknowledged write during each fault, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Gaps(Vec<u64>);

impl Gaps {
    /// Adds the longest gap since the beginning of a fault.
    pub(crate) fn add(&mut self, run: &Run<'_>, since: u64) {
        let gap = longest_gap(&run.history.acknowledgements(), since, run.history.now());
        self.0.push(gap / 1_000);
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn longest(&self) -> u64 {
        self.0.iter().copied().max().unwrap_or(0)
    }

    fn median(&self) -> u64 {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or(0)
    }
}

impl std::fmt::Display for Gaps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} ms without a write, median {}, longest {}", self.0, self.median(), self.longest())
    }
}

/// The leader is killed repeatedly, and restarted from its disk.
///
/// # Errors
///
/// When there is no new leader, or the member does not return.
pub(crate) fn kills(run: &mut Run<'_>) -> Result<Evidence> {
    let away = AWAY_TIME.min(run.length / 5);
    let mut gaps = Gaps::default();

    while gaps.count() == 0 || run.left_until(0.9) > 2 * away {
        let (term, leader) = run.group.wait_leader_after(0)?;

        let killed = run.history.now();
        run.group.member_mut(leader)?.kill();
        thread::sleep(away);
        run.group.wait_leader_after(term)?;

        run.group.member_mut(leader)?.start()?;
        run.group.wait_serving(leader)?;
        run.history.wait_more(WRITES_BETWEEN)?;
        gaps.add(run, killed);
    }

    let (goal_ms, over) =
        (GAP_GOAL.as_millis(), gaps.0.iter().filter(|gap| u128::from(**gap) > GAP_GOAL.as_millis()));
    let goal = match over.count() {
        0 => format!("the goal of {goal_ms} ms was met each time"),
        over => format!("the goal of {goal_ms} ms was missed {over} of {} times", gaps.count()),
    };
    Ok(Evidence { count: format!("{} kills", gaps.count()), detail: format!("{gaps}; {goal}") })
}

/// The leader is paused repeatedly, and must follow the new leader afterwards.
///
/// # Errors
///
/// When there is no new leader, or the member does not follow it.
pub(crate) fn pauses(run: &mut Run<'_>) -> Result<Evidence> {
    let pause = PAUSE_TIME.min(run.length / 3);
    let mut gaps = Gaps::default();
    while gaps.count() == 0 || run.left_until(0.95) > pause {
        let (term, leader) = run.group.wait_leader_after(0)?;
        let stopped = run.history.now();
        run.group.member(leader)?.signal(Signal::STOP)?;
        thread::sleep(pause);
        let continued = run.group.wait_leader_after(term).and_then(|_| run.history.wait_more(WRITES_BETWEEN));
        run.group.member(leader)?.signal(Signal::CONT)?;
        continued?;
        run.group.wait_term_after(leader, term)?;
        run.group.wait_serving(leader)?;
        run.history.wait_more(WRITES_BETWEEN)?;
        gaps.add(run, stopped);
    }
    let detail = format!("for {} ms each; then it followed the new leader; {gaps}", pause.as_millis());
    Ok(Evidence { count: format!("{} pauses", gaps.count()), detail })
}

/// All members are restarted, each when the previous one serves again.
///
/// # Errors
///
/// When one ends with an error, or does not serve again.
pub(crate) fn restarts(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    let mut of_leaders = Gaps::default();

    while gaps.count() == 0 || run.left_until(0.8) > Duration::ZERO {
        for id in run.group.ids() {
            let (_, leader) = run.group.wait_leader_after(0)?;

            let asked = run.history.now();
            run.group.member(id)?.signal(Signal::INT)?;
            let ended_well = run.group.member_mut(id)?.wait_end(END_TIME)?;
            ensure!(ended_well, "member {id} ended with an error");

            run.group.member_mut(id)?.start()?;
            run.group.wait_serving(id)?;
            run.history.wait_more(WRITES_BETWEEN)?;
            gaps.add(run, asked);
            if leader == id {
                of_leaders.add(run, asked);
            }
        }
    }

    let detail = format!("all members one after another; {gaps}; of leaders: {of_leaders}");
    Ok(Evidence { count: format!("{} restarts", gaps.count()), detail })
}
