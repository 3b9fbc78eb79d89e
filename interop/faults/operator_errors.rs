//! Errors of operators with the directories and the table of voters. A voter that must not start ends and
//! logs the reason, the others continue, and with its own directory and the right table it serves again.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::group::GroupConfig;
use super::processes::Gaps;
use super::{Isolation, Run, sandbox};
use crate::lab::free_addrs;
use crate::member::{Kind, Member, MemberConfig};
use crate::table::Evidence;

/// Time in which a voter that must not start ends: it sends a request to the others first.
const REJECTED_TIME: Duration = Duration::from_secs(20);

/// Acknowledged writes while a voter is away, and again after its return.
const WRITES_BETWEEN: usize = 300;

/// Begins a backtrace below the causes of an error.
const BACKTRACE: &str = "\nStack backtrace:\n";

/// Arguments of `cp` for a directory with its contents.
const COPY: &[&str] = &["-a", "--"];

/// Checks that directories can be copied.
///
/// # Errors
///
/// When `cp` is missing.
pub(crate) fn prepare(_: &Isolation, _: &mut GroupConfig) -> Result<(), String> {
    sandbox::run("cp", &["--version"])
}

/// A follower loses its directory.
///
/// # Errors
///
/// When it starts without it, or the group does not continue.
pub(crate) fn lost(run: &mut Run<'_>) -> Result<Evidence> {
    let (id, since) = (run.follower()?, run.history.now());
    run.group.member_mut(id)?.kill();
    let disk = run.group.member(id)?.config.data_dir();
    let away = disk.with_extension("away");
    fs::rename(&disk, &away).context("cannot move the directory away")?;
    let why = run.rejected(id)?;
    run.history.wait_more(WRITES_BETWEEN)?;
    replace(&away, &disk)?;
    run.restart(id)?;
    seen(run, since, &[why])
}

/// A follower's directory is copied, and the copy is started at another address.
///
/// # Errors
///
/// When the copy starts, or the group does not continue.
pub(crate) fn copied(run: &mut Run<'_>) -> Result<Evidence> {
    let (id, since) = (run.follower()?, run.history.now());
    let config = run.group.member(id)?.config.clone();
    let copy = moved(&config, &config.dir.with_extension("copy"))?;
    fs::create_dir_all(&copy.dir)?;
    run.group.member_mut(id)?.kill();
    let (from, to) = (config.data_dir().display().to_string(), copy.data_dir().display().to_string());
    sandbox::run("cp", &[COPY, &[&from, &to]].concat()).map_err(anyhow::Error::msg)?;
    run.restart(id)?;
    let why = rejection(&mut Member::new(copy))?;
    run.history.wait_more(WRITES_BETWEEN)?;
    seen(run, since, &[why])
}

/// Two voters are started with each other's directory.
///
/// # Errors
///
/// When one of them starts, or does not start with its own directory.
pub(crate) fn exchanged(run: &mut Run<'_>) -> Result<Evidence> {
    let (_, leader) = run.group.wait_leader_after(0)?;
    let (others, since) = (run.group.others(leader), run.history.now());
    let mut disks = Vec::new();
    for id in &others {
        run.group.member_mut(*id)?.kill();
        disks.push(run.group.member(*id)?.config.data_dir());
    }
    let [one, two] = disks.as_slice() else { anyhow::bail!("the group has not three voters") };
    exchange(one, two)?;
    let rejected = others.iter().map(|id| run.rejected(*id)).collect::<Result<Vec<_>>>();
    exchange(one, two)?;
    for id in &others {
        run.group.member_mut(*id)?.start()?;
    }
    others.iter().try_for_each(|id| run.group.wait_serving(*id))?;
    run.history.wait_more(WRITES_BETWEEN)?;
    seen(run, since, &rejected?)
}

/// A follower is started with a table that contains another address for it, and with one that would allow it
/// to form another group.
///
/// # Errors
///
/// When it starts with one of them, or does not start with the right one.
pub(crate) fn table(run: &mut Run<'_>) -> Result<Evidence> {
    let (id, since) = (run.follower()?, run.history.now());
    let right = run.group.member(id)?.config.clone();
    let own = right.cluster.get(usize::try_from(id - 1)?).context("the voter is not in the table")?;
    let free = free_addrs::<6>()?.map(|addr| format!("http://{addr}"));

    let mut mistyped = right.cluster.clone();
    for url in &mut mistyped {
        if url == own {
            url.clone_from(&free[0]);
        }
    }
    // The additional voters could be the quorum of another group.
    let grown = right.cluster.iter().chain(&free).cloned().collect();

    let mut rejected = Vec::new();
    run.group.member_mut(id)?.kill();
    for table in [mistyped, grown] {
        run.group.member_mut(id)?.config.cluster = table;
        rejected.push(run.rejected(id));
    }

    run.group.member_mut(id)?.config = right;
    run.history.wait_more(WRITES_BETWEEN)?;
    run.restart(id)?;
    seen(run, since, &rejected.into_iter().collect::<Result<Vec<_>>>()?)
}

impl Run<'_> {
    /// Id of a voter that is not the leader.
    fn follower(&self) -> Result<u64> {
        let (_, leader) = self.group.wait_leader_after(0)?;
        self.group.others(leader).first().copied().context("no follower")
    }

    /// Starts a voter that must not start, and returns the reason that it logs.
    fn rejected(&mut self, id: u64) -> Result<String> {
        rejection(self.group.member_mut(id)?)
    }

    /// Starts a voter, and waits until it serves.
    fn restart(&mut self, id: u64) -> Result<()> {
        self.group.member_mut(id)?.start()?;
        self.group.wait_serving(id)?;
        self.history.wait_more(WRITES_BETWEEN)
    }
}

fn seen(run: &Run<'_>, since: u64, rejected: &[String]) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    gaps.add(run, since);
    let detail = format!("refused with: {}; {gaps}", rejected.join("; "));
    Ok(Evidence { count: format!("{} refused", rejected.len()), detail })
}

/// Starts a member that must not start, and returns the reason that it logs.
fn rejection(member: &mut Member) -> Result<String> {
    member.start()?;
    let name = member.name();
    let is_success = member.wait_end(REJECTED_TIME);
    // It is still running if the wait timed out.
    member.kill();
    ensure!(!is_success?, "{name} ended without an error");
    Ok(last_cause(&member.log()).with_context(|| format!("{name} logged no reason"))?.to_owned())
}

/// The last line that is not part of a backtrace, which follows the causes where `RUST_BACKTRACE` is set.
fn last_cause(log: &str) -> Option<&str> {
    let causes = log.rsplit_once(BACKTRACE).map_or(log, |(causes, _)| causes);
    causes.lines().rev().map(str::trim).find(|line| !line.is_empty())
}

/// The same voter in another directory and at another address, which is in its table.
fn moved(config: &MemberConfig, dir: &Path) -> Result<MemberConfig> {
    let [own, kv] = free_addrs::<2>()?;
    let mut cluster = config.cluster.clone();
    let url = cluster.get_mut(usize::try_from(config.id - 1)?).context("the voter is not in the table")?;
    *url = format!("http://{own}");
    Ok(MemberConfig { kind: Kind::Voter(own), dir: dir.to_owned(), addr: kv, cluster, ..config.clone() })
}

/// Moves a directory back, in place of the one that a rejected voter has created.
fn replace(from: &Path, to: &PathBuf) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to).with_context(|| format!("cannot remove {}", to.display()))?;
    }
    fs::rename(from, to).with_context(|| format!("cannot move {} back", from.display()))
}

fn exchange(one: &Path, two: &Path) -> Result<()> {
    let aside = one.with_extension("aside");
    for (from, to) in [(one, aside.as_path()), (two, one), (aside.as_path(), two)] {
        fs::rename(from, to).with_context(|| format!("cannot move {}", from.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::last_cause;

    #[test]
    fn cause_of_a_rejection_is_found_with_and_without_a_backtrace() {
        let error =
            "INFO served\nError: the node does not start\n\nCaused by:\n    the directory is a copy\n";
        assert_eq!(last_cause(error), Some("the directory is a copy"));
        let traced =
            format!("{error}\nStack backtrace:\n   0: main\n             at main.rs:1\n   1: _start\n");
        assert_eq!(last_cause(&traced), Some("the directory is a copy"));
        assert_eq!(last_cause("\n"), None);
    }
}
