//! The claims about members that are killed or paused, and continue.

use anyhow::{Context, Result};
use rustix::process::Signal;

use super::group::Group;
use super::writes::{Load, Summary, Writes};
use crate::table::Evidence;

/// Clients while members are killed and paused.
const LOAD: Load = Load { writers: 2, readers: 1 };

/// Acknowledged writes before a member is killed or paused, and before it continues.
const WRITES_BETWEEN: usize = 100;

/// The member that is killed or paused, and the leader at that time: each member once as leader and once as
/// follower.
const TURNS: [(u64, u64); 6] = [(1, 1), (2, 2), (3, 3), (1, 3), (2, 3), (3, 1)];

/// Each member is killed as leader and as follower, then all at once. They continue from their disks, and no
/// acknowledged write is lost.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn kills(group: &mut Group) -> Result<Evidence> {
    let (addrs, writes) = (group.running_addrs(), group.writes.clone());
    let summary = writes.during(&addrs, LOAD, || {
        for (member, leader) in TURNS {
            kill(group, &writes, member, leader)
                .with_context(|| format!("member {member} is killed while {leader} leads"))?;
        }
        kill_all(group, &writes).context("all members are killed at once")
    })?;
    evidence(group, summary, "6 kills, 3 of them of the leader, and one of all members")
}

fn kill(group: &mut Group, writes: &Writes, member: u64, leader: u64) -> Result<()> {
    group.lead(leader)?;
    writes.wait_more(WRITES_BETWEEN)?;
    group.member(member)?.kill();
    group.wait_leader()?;
    writes.wait_more(WRITES_BETWEEN)?;
    group.member(member)?.start()?;
    group.check_serving(member)
}

fn kill_all(group: &mut Group, writes: &Writes) -> Result<()> {
    writes.wait_more(WRITES_BETWEEN)?;
    for id in Group::initial_ids() {
        group.member(id)?.kill();
    }
    for id in Group::initial_ids() {
        group.member(id)?.start()?;
    }
    Group::initial_ids().into_iter().try_for_each(|id| group.check_serving(id))
}

/// Each member is paused as leader and as follower until the others have continued without it. Afterwards it
/// serves no stale read.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn pauses(group: &mut Group) -> Result<Evidence> {
    let (addrs, writes) = (group.running_addrs(), group.writes.clone());
    let summary = writes.during(&addrs, LOAD, || {
        TURNS.into_iter().try_for_each(|(member, leader)| {
            pause(group, &writes, member, leader)
                .with_context(|| format!("member {member} is paused while {leader} leads"))
        })
    })?;
    evidence(group, summary, "6 pauses, 3 of them of the leader")
}

fn pause(group: &mut Group, writes: &Writes, member: u64, leader: u64) -> Result<()> {
    group.lead(leader)?;
    writes.wait_more(WRITES_BETWEEN)?;
    group.member(member)?.signal(Signal::STOP)?;
    // Clients of the paused member wait; the others continue, if need be with a new leader.
    let result = writes.wait_more(WRITES_BETWEEN);
    group.member(member)?.signal(Signal::CONT)?;
    result?;
    group.check_serving(member)
}

fn evidence(group: &Group, summary: Summary, what: &str) -> Result<Evidence> {
    let stored = group.check_stored()?;
    let Summary { longest_pause, reads } = summary;
    let pause = longest_pause.as_millis();
    let detail =
        format!("{what}; {stored}; {reads} reads, none stale; longest time without a write {pause} ms");
    Ok(Evidence::new(format!("{0}/{0}", TURNS.len()), detail))
}
