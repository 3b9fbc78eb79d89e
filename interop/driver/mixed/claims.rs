//! The claims about a group whose members stay: it forms, each member leads, and a write through one is read
//! from all.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::group::{Group, TIME};
use super::writes::Load;
use crate::lab::wait_until;
use crate::log_texts::{MEMBER_WARNINGS, REMOVED};
use crate::member::Kind;
use crate::table::Evidence;

/// Largest value of a key in bytes.
const VALUE_LEN_MAX: usize = 1 << 20;

/// Clients while the number of writes counts.
const LOAD: Load = Load { writers: 4, readers: 1 };

/// The initial members begin with the same entries and elect a leader.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn forms(group: &mut Group) -> Result<Evidence> {
    let begin = Instant::now();
    for id in Group::initial_ids() {
        group.member(id)?.start()?;
    }
    let leader = group.wait_leader()?;
    for id in Group::initial_ids() {
        group.put(id, &format!("formed-{id}"), "yes")?;
    }
    let voters = Group::initial_ids();
    group.wait_view("the initial members are the voters", |view| view.voters == voters)?;
    let time = begin.elapsed().as_millis();
    Ok(Evidence::new("3", format!("member {leader} led first; all had written after {time} ms")))
}

/// Each member leads after each other one, by a transfer of leadership.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn leads(group: &mut Group) -> Result<Evidence> {
    // Every ordered pair of two members occurs once.
    let turns = [1, 2, 3, 1, 3, 2, 1];
    let mut terms = Vec::new();
    for id in turns {
        group.lead(id)?;
        group.put(id, "led", &id.to_string())?;
        terms.extend(group.views().unwrap_or_default().first().map(|view| view.term));
    }
    let count = turns.len() - 1;
    Ok(Evidence::new(format!("{count}/{count}"), format!("leaders {turns:?} in terms {terms:?}")))
}

/// Under each leader, a write through each member is visible to a linearizable read at each member.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn reads(group: &mut Group) -> Result<Evidence> {
    let mut reads = 0;
    for leader in Group::initial_ids() {
        group.lead(leader)?;
        for writer in Group::initial_ids() {
            for reader in Group::initial_ids() {
                let value = format!("{leader}-{writer}-{reader}");
                check_read(group, writer, reader, &value)?;
                reads += 1;
            }
        }
    }
    // Each of these entries fills a message.
    for writer in Group::initial_ids() {
        check_read(group, writer, 3, &writer.to_string().repeat(VALUE_LEN_MAX))?;
    }
    let detail = "3 leaders, 3 writers, 3 readers; then values of 1 MiB through each member".to_owned();
    Ok(Evidence::new(format!("{reads}/27"), detail))
}

/// A member of dunlin's must read the value. One of etcd's has no store; the index of its read must include
/// the write.
fn check_read(group: &Group, writer: u64, reader: u64, value: &str) -> Result<()> {
    let key = format!("read-{writer}");
    if group.members.get(&reader).is_some_and(|member| member.config.kind == Kind::Etcd) {
        let before = group.read_index(reader)?;
        group.put(writer, &key, value)?;
        let after = group.read_index(reader)?;
        ensure!(after > before, "member {reader} reads at index {after} after a write through {writer}");
        return Ok(());
    }
    group.put(writer, &key, value)?;
    let found = group.get(reader, &key)?;
    ensure!(found.as_deref() == Some(value), "member {reader} reads another value than {writer} wrote");
    Ok(())
}

/// After a last period of writes, no acknowledged write of the whole run is missing.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn writes(group: &mut Group) -> Result<Evidence> {
    let (begin, before) = (Instant::now(), group.writes.count());
    let (writes, writes_min) = (&group.writes, group.writes_min);
    let summary = writes.during(&group.running_addrs(), LOAD, || {
        wait_until("all writes are acknowledged", TIME * 10, || (writes.count() >= writes_min).then_some(()))
    })?;
    let (time, count) = (begin.elapsed(), writes.count() - before);
    let stored = group.check_stored()?;
    let rate = count as f64 / time.as_secs_f64();
    let detail =
        format!("{stored}; the last {count} at {rate:.0}/s beside {} reads, none stale", summary.reads);
    Ok(Evidence::new(writes.count().to_string(), detail))
}

/// dunlin's members rejected or dropped no message of the group, lost no snapshot, and did not panic,
/// according to their logs.
///
/// # Errors
///
/// When the claim fails.
pub(crate) fn warnings(group: &mut Group) -> Result<Evidence> {
    let (mut lines, mut members) = (0, 0);
    for member in group.members.values().filter(|member| member.config.kind == Kind::Dunlin) {
        let log = member.log();
        let is_warning = |line: &str| MEMBER_WARNINGS.iter().any(|warning| line.contains(warning));
        // Messages of a removed member are rejected, as they must be.
        let warning = log.lines().find(|line| is_warning(line) && !line.contains(REMOVED));
        ensure!(warning.is_none(), "{} logged: {:.300}", member.name(), warning.unwrap_or_default());
        lines += log.lines().count();
        members += 1;
    }
    ensure!(lines > 0, "dunlin's members logged nothing");
    Ok(Evidence::new("none", format!("in {lines} log lines of {members} members")))
}
