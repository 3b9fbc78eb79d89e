//! Faults of disks: a full disk, no room for a snapshot, and fsyncs that fail or hang.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::group::{GroupConfig, SNAPSHOT_ENTRIES};
use super::processes::Gaps;
use super::{Isolation, Run, sandbox};
use crate::lab::{Process, wait_until};
use crate::log_texts::{DISK_FULL, DISK_STALLED, EIO, NO_SNAPSHOT, STOPPED};
use crate::table::Evidence;

/// Size of each disk: a few segments of the log, and snapshots.
const ROOM: &str = "size=96m";

/// A size with room for the log of the large keys but not for a snapshot of them, and one with room for both.
const SMALL_ROOM: &str = "size=72m";
const ENOUGH_ROOM: &str = "remount,size=320m";

/// Number of large keys, and bytes of their values.
const LARGE_KEYS: usize = 40;
const LARGE_LEN: usize = 1 << 20;

/// Writes after which no member has a reason left to postpone a snapshot of the large keys. The interval
/// grows by `SNAPSHOT_ENTRIES` for each 8 MiB of the state, and by up to a quarter with the member's ID.
const WRITES_UNTIL_DUE: usize = SNAPSHOT_ENTRIES as usize * (LARGE_KEYS * LARGE_LEN / (8 << 20)) * 5 / 4;

/// Time in which a failed snapshot must be written after there is room: members wait longer after each
/// failure.
const SNAPSHOT_TIME: Duration = Duration::from_secs(90);

/// Interval in which a disk is filled again, since its member frees space.
const FILL_INTERVAL: Duration = Duration::from_millis(20);

/// Acknowledged writes without the member, and again with it.
const WRITES_BETWEEN: usize = 300;

/// Time in which a member must end after a failed fsync.
const END_TIME: Duration = Duration::from_secs(10);

/// System calls that make writes durable.
const SYNCS: &str = "fsync,fdatasync";

/// Faults that strace injects into them. The delay is in microseconds, and ends early when strace does.
const FAIL: &str = "error=EIO";
const HANG: &str = "delay_enter=600000000";

/// The longest time without a write while the leader's disk hangs: the handover, and a request that times
/// out.
const HANG_GAP_MS_MAX: u64 = 8_000;

/// Script that succeeds when strace may attach to a process that it has not started: then it runs until the
/// timeout.
const ATTACHES: &str =
    "sleep 9 & child=$!; timeout 1 strace -o /dev/null -p $child; code=$?; kill $child; test $code = 124";

/// Gives each member a small disk.
///
/// # Errors
///
/// When the machine does not allow mounts.
pub(crate) fn prepare_full(isolation: &Isolation, config: &mut GroupConfig) -> Result<(), String> {
    mount(isolation, config, ROOM)
}

/// Gives each member a disk without room for a large snapshot.
///
/// # Errors
///
/// When the machine does not allow mounts.
pub(crate) fn prepare_small(isolation: &Isolation, config: &mut GroupConfig) -> Result<(), String> {
    mount(isolation, config, SMALL_ROOM)
}

fn mount(isolation: &Isolation, config: &GroupConfig, size: &str) -> Result<(), String> {
    if let Isolation::Unavailable(reason) = isolation {
        return Err(format!("cannot mount a disk: {reason}"));
    }
    for member in &config.0 {
        let disk = member.data_dir();
        fs::create_dir_all(&disk).map_err(|error| format!("cannot create {}: {error}", disk.display()))?;
        sandbox::run("mount", &["-t", "tmpfs", "-o", size, "none", &disk.to_string_lossy()])?;
    }
    Ok(())
}

/// The disk of the leader is filled, then that of a follower. Each member logs that, the group continues
/// without it, and when there is room again it continues without a restart.
///
/// # Errors
///
/// When one of these claims fails.
pub(crate) fn full(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    let (term, leader) = run.group.wait_leader_after(0)?;
    let since = run.history.now();
    fill_for(run, leader, |run| {
        run.group.wait_logged(leader, DISK_FULL)?;
        run.group.wait_leader_after(term).context("the leader's disk is full").map(drop)
    })?;
    gaps.add(run, since);

    let (_, new_leader) = run.group.wait_leader_after(term)?;
    let follower = run.group.others(leader).into_iter().find(|id| *id != new_leader);
    let follower = follower.context("no follower")?;
    let since = run.history.now();
    fill_for(run, follower, |run| run.group.wait_logged(follower, DISK_FULL))?;
    gaps.add(run, since);
    let detail = format!(
        "the leader's, which transferred its leadership, and a follower's; both logged it and continued without a restart; {gaps}"
    );
    Ok(Evidence { count: "2 disks".into(), detail })
}

/// The store grows until no disk has room for a snapshot of it. All members continue with longer logs, and
/// write a snapshot when there is room.
///
/// # Errors
///
/// When one of these claims fails.
pub(crate) fn small(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    run.group.wait_leader_after(0)?;

    let client = run.group.members().first().context("no members")?.client();
    let (since, value) = (run.history.now(), "x".repeat(LARGE_LEN));
    for key in 0..LARGE_KEYS {
        let put = || {
            client
                .request("PUT", &format!("/large-{key}"), &value)
                .ok()
                .filter(|response| response.status == 204)
        };
        wait_until(&format!("large key {key} is written"), END_TIME, put)?;
    }

    // Entries make a snapshot due, not time. Each batch has its own timeout, so a slow machine passes too.
    for _ in 0..WRITES_UNTIL_DUE.div_ceil(WRITES_BETWEEN) {
        run.history.wait_more(WRITES_BETWEEN).context("before a snapshot is due")?;
    }

    let ids = run.group.ids();
    ids.iter().try_for_each(|id| run.group.wait_logged(*id, NO_SNAPSHOT))?;
    run.sleep_until(0.8);
    run.history.wait_more(WRITES_BETWEEN).context("without room for a snapshot")?;
    gaps.add(run, since);

    let before: Vec<Option<u64>> = newest_snapshots(run)?;
    for member in run.group.members() {
        let disk = member.config.data_dir();
        sandbox::run("mount", &["-o", ENOUGH_ROOM, &disk.to_string_lossy()]).map_err(anyhow::Error::msg)?;
    }

    wait_until("all members have written a snapshot", SNAPSHOT_TIME, || {
        let now = newest_snapshots(run).ok()?;
        now.iter().zip(&before).all(|(now, before)| now > before).then_some(())
    })?;
    run.history.wait_more(WRITES_BETWEEN)?;

    let detail =
        format!("all members continued without a snapshot, and wrote one when there was room; {gaps}");
    Ok(Evidence { count: format!("{} disks", ids.len()), detail })
}

fn newest_snapshots(run: &Run<'_>) -> Result<Vec<Option<u64>>> {
    run.group.members().iter().map(|member| Ok(member.snapshots()?.last().copied())).collect()
}

/// Keeps the disk of a member full until `until` returns and for some time after. Then the member must serve
/// again.
fn fill_for(run: &Run<'_>, id: u64, until: impl FnOnce(&Run<'_>) -> Result<()>) -> Result<()> {
    let ballast = run.group.member(id)?.config.data_dir().join("ballast");
    let is_over = AtomicBool::new(false);

    let result = thread::scope(|scope| {
        let filling = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                fill(&ballast)?;
                thread::sleep(FILL_INTERVAL);
            }
            Ok(())
        });

        let result = until(run).and_then(|()| {
            thread::sleep(run.length / 5);
            run.history.wait_more(WRITES_BETWEEN)
        });

        is_over.store(true, Ordering::Relaxed);
        let filled: Result<()> = filling.join().unwrap_or_else(|_| anyhow::bail!("filling panicked"));
        result.and(filled)
    });

    fs::remove_file(&ballast).context("cannot remove the ballast")?;
    result?;
    run.group.wait_serving(id)?;
    run.history.wait_more(WRITES_BETWEEN)
}

/// Writes until there is no room for another byte.
fn fill(ballast: &Path) -> Result<()> {
    let mut file = File::options().create(true).append(true).open(ballast)?;
    for piece_len in [1 << 20, 4096, 1] {
        let piece = vec![0; piece_len];
        loop {
            match file.write(&piece) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error).context("cannot fill the disk"),
            }
        }
    }
    Ok(())
}

/// Checks whether strace can inject errors into a running process.
///
/// # Errors
///
/// When it is missing, or not allowed to.
pub(crate) fn prepare_strace(_: &Isolation, _: &mut GroupConfig) -> Result<(), String> {
    sandbox::run("strace", &["-o", "/dev/null", "-e", &inject(FAIL), "true"])?;
    sandbox::run("sh", &["-c", ATTACHES])
        .map_err(|reason| format!("strace cannot attach to a process: {reason}"))
}

fn inject(fault: &str) -> String {
    format!("inject={SYNCS}:{fault}")
}

/// Injects a fault into a member's syncs until the returned process is dropped.
fn disturb_syncs(run: &Run<'_>, id: u64, fault: &str, trace: &Path) -> Result<Process> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-e", &format!("trace={SYNCS}"), "-e", &inject(fault), "-o"]).arg(trace);
    strace.args(["-p", &run.group.member(id)?.pid()?.to_string()]);
    Process::start("strace", strace, &trace.with_extension("log"))
}

/// The leader's fsyncs hang. It logs that and hands over, writes resume within seconds, and it serves again
/// without a restart once its disk works.
///
/// # Errors
///
/// When one of these claims fails.
pub(crate) fn hang(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    let (term, leader) = run.group.wait_leader_after(0)?;
    let since = run.history.now();
    let strace = disturb_syncs(run, leader, HANG, &run.group.member(leader)?.config.dir.join("syncs"))?;
    run.group.wait_logged(leader, DISK_STALLED)?;
    run.group.wait_leader_after(term).context("the leader's disk hangs")?;
    run.sleep_until(0.7);
    run.history.wait_more(WRITES_BETWEEN)?;
    gaps.add(run, since);
    ensure!(gaps.longest() <= HANG_GAP_MS_MAX, "writes resumed too late: {gaps}");
    ensure!(run.group.wait_leader_after(term)?.1 != leader, "member {leader} leads with a hung disk");
    drop(strace);
    run.group.wait_serving(leader)?;
    let detail = format!("the leader logged it, handed over, and served again without a restart; {gaps}");
    Ok(Evidence { count: "1 disk".into(), detail })
}

/// The fsyncs of the leader begin to fail, then those of a follower. Each member ends and logs the reason,
/// the group continues without it, and after a restart with a working disk it serves again.
///
/// # Errors
///
/// When one of these claims fails.
pub(crate) fn eio(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    let (term, leader) = run.group.wait_leader_after(0)?;
    let mut failed = Vec::new();
    let since = run.history.now();
    failed.push(fail_syncs(run, leader)?);
    gaps.add(run, since);

    let (_, new_leader) = run.group.wait_leader_after(term)?;
    let follower = run.group.others(leader).into_iter().find(|id| *id != new_leader);
    let follower = follower.context("no follower")?;
    run.sleep_until(0.5);
    let since = run.history.now();
    failed.push(fail_syncs(run, follower)?);
    gaps.add(run, since);
    let detail = format!(
        "the leader's, then a follower's; each ended with an error after {failed:?} failed syncs, and served again after a \
         restart; {gaps}"
    );
    Ok(Evidence { count: "2 disks".into(), detail })
}

/// Returns the number of failed syncs before the member ended.
fn fail_syncs(run: &mut Run<'_>, id: u64) -> Result<usize> {
    let trace = run.group.member(id)?.config.dir.join("syncs");
    let strace = disturb_syncs(run, id, FAIL, &trace)?;
    let is_success = run.group.member_mut(id)?.wait_end(END_TIME)?;
    drop(strace);
    ensure!(!is_success, "member {id} ended without an error");
    run.group.wait_logged(id, STOPPED)?;
    run.group.wait_logged(id, EIO)?;
    let failed = fs::read_to_string(&trace)?.lines().filter(|line| line.contains("INJECTED")).count();
    ensure!(failed > 0, "member {id} ended before a sync failed");
    run.history.wait_more(WRITES_BETWEEN)?;
    thread::sleep(run.length / 10);
    run.group.member_mut(id)?.start()?;
    run.group.wait_serving(id)?;
    run.history.wait_more(WRITES_BETWEEN)?;
    Ok(failed)
}
