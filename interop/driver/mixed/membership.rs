//! The claims about changes of the membership: members join by a snapshot from either side, and leave under
//! either side.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::group::{Group, TIME};
use super::writes::Load;
use crate::lab::wait_until;
use crate::table::Evidence;

/// Acknowledged writes before members join: by then dunlin's members have compacted the beginning of their
/// logs.
const WRITES_BEFORE_JOINS: usize = 1500;

/// Leader and new member. Member 4 receives a snapshot from dunlin, and each new member passes it on to the
/// next one.
const JOINS: [(u64, u64); 4] = [(3, 4), (4, 5), (5, 6), (6, 7)];

/// Leader and removed member: each kind under the other one, and each while it leads itself.
const REMOVALS: [(u64, u64); 4] = [(1, 5), (3, 4), (6, 6), (7, 7)];

/// Time in which a removed member must end.
const END_TIME: Duration = Duration::from_secs(15);

/// New members receive a snapshot, dunlin's from a leader of etcd's and the reverse, and become voters.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn joins(group: &mut Group) -> Result<Evidence> {
    let writes = group.writes.clone();
    writes.during(&group.running_addrs(), Load { writers: 4, readers: 0 }, || {
        writes.wait_more(WRITES_BEFORE_JOINS.saturating_sub(writes.count()))
    })?;

    // All are added first: a snapshot names the members, and one that is passed on must name the receiver.
    for (leader, new) in [(3, 4), (3, 5), (1, 6), (1, 7)] {
        add(group, leader, new).with_context(|| format!("member {new} is added while {leader} leads"))?;
    }

    let mut indexes = Vec::new();
    for (leader, new) in JOINS {
        let index = join(group, leader, new);
        indexes.push(index.with_context(|| format!("member {new} joins while {leader} leads"))?);
    }

    let stored = group.check_stored()?;
    let detail = format!(
        "2 of dunlin's from etcd's leader, 2 of etcd's from dunlin's, each added through a follower of the other kind, \
         by snapshots of indexes {indexes:?}; {stored}"
    );
    Ok(Evidence::new(format!("{0}/{0}", JOINS.len()), detail))
}

/// Adds a member as a learner, through a follower of the other kind than the leader.
fn add(group: &mut Group, leader: u64, new: u64) -> Result<()> {
    group.lead(leader)?;
    let index = usize::try_from(new - 1)?;
    let url = group.member(new)?.config.cluster.get(index).context("the member has no URL")?.clone();
    group.change(group.of_other_kind(leader)?, "POST", &format!("/{new}"), &url)
}

/// Starts a learner and makes it a voter. Returns the index of the snapshot that it received.
fn join(group: &mut Group, leader: u64, new: u64) -> Result<u64> {
    group.lead(leader)?;
    group.member(new)?.start()?;
    let index = wait_until("it has received a snapshot", TIME, || {
        group.member(new).and_then(|member| member.snapshots()).ok()?.first().copied()
    })?;
    // The leader has sent the snapshot only if it has led all the time.
    let now = group.wait_leader()?;
    ensure!(now == leader, "leadership went from {leader} to {now} meanwhile");
    group.change(Group::initial_ids()[0], "POST", &format!("/debug/promote/{new}"), "")?;
    group.wait_view("it is a voter", |view| view.voters.contains(&new))?;
    group.put(new, &format!("joined-{new}"), "yes")?;
    Ok(index)
}

/// A removed member ends, under either kind of leader and as the leader itself. Started again, it ends again.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn removes(group: &mut Group) -> Result<Evidence> {
    let mut pauses = Vec::new();
    for (leader, removed) in REMOVALS {
        let pause = remove(group, leader, removed)
            .with_context(|| format!("member {removed} is removed while {leader} leads"))?;
        if leader == removed {
            pauses.push(pause.as_millis());
        }
    }
    let initial = Group::initial_ids();
    group.wait_view("the initial members are the voters", |view| view.voters == initial)?;
    let detail = format!(
        "dunlin's under etcd's leader, etcd's under dunlin's, and each as the leader, after which the next write took {pauses:?} ms \
         (etcd, dunlin); all ended, also when they were started again"
    );
    Ok(Evidence::new(format!("{0}/{0}", REMOVALS.len()), detail))
}

/// Removes a member. Returns the time until the next write.
fn remove(group: &mut Group, leader: u64, removed: u64) -> Result<Duration> {
    group.lead(leader)?;

    let (path, begin) = (format!("/{removed}"), Instant::now());
    if leader == removed {
        // The leader may end before it responds. A new leader rejects the change until it is in contact with
        // enough followers.
        let client = group.member(leader)?.client();
        wait_until("the leader accepts its removal", TIME, || {
            let response = client.request("DELETE", &path, "");
            response.map_or(true, |response| response.status == 204).then_some(())
        })?;
    } else {
        let through = match group.of_other_kind(leader) {
            Ok(other) if other != removed => other,
            _ => leader,
        };
        group.change(through, "DELETE", &path, "")?;
    }

    // dunlin's members propose again what was lost with a leader.
    let [.., dunlin] = Group::initial_ids();
    group.put(dunlin, &format!("without-{removed}"), "yes")?;
    let pause = begin.elapsed();

    group.member(removed)?.wait_end(END_TIME)?;
    group.member(removed)?.start()?;
    group.member(removed)?.wait_end(END_TIME).context("it was started again")?;

    group.wait_leader()?;
    let ids = group.running_ids();
    ids.into_iter().try_for_each(|id| group.put(id, &format!("removed-{removed}"), "yes"))?;
    Ok(pause)
}
