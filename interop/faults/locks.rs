//! Clients of a lock that are paused for longer than their leases last.
//!
//! Each holder writes its token into one file while it holds the lock. Tokens grow from holder to holder, so
//! the file shows whether an earlier holder continued beside a later one.

use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::Run;
use crate::lab::Process;
use crate::table::Evidence;

/// Number of clients.
const CLIENTS: usize = 3;

/// Length of a pause: longer than a lease.
const PAUSE_TIME: Duration = Duration::from_secs(4);

/// Time between two pauses.
const REST_TIME: Duration = Duration::from_millis(700);

/// Number of times that the lock must be taken at least.
const TAKEN_MIN: usize = 3;

/// The clients are paused one after another, whether they hold the lock or wait for it.
///
/// # Errors
///
/// When two clients hold the lock at the same time, or too few get it.
pub(crate) fn paused(run: &mut Run<'_>) -> Result<Evidence> {
    run.group.wait_leader_after(0)?;
    let voter = &run.group.members().first().context("no voters")?.config;
    let dir = voter.dir.parent().context("no directory")?;
    let work = dir.join("work");

    let mut clients = Vec::new();
    for index in 0..CLIENTS {
        let mut command = Command::new(&voter.program);
        command.args(["lock", "--voters", &voter.cluster.join(",")]).arg("--work").arg(&work);
        let name = format!("lock-client-{index}");
        clients.push(Process::start(&name, command, &dir.join(&name).with_extension("log"))?);
    }

    let mut pauses = 0;
    while pauses < CLIENTS || run.left_until(0.9) > PAUSE_TIME + REST_TIME {
        thread::sleep(REST_TIME);
        let client = clients.get(pauses % CLIENTS).context("no clients")?;
        client.signal(Signal::STOP)?;
        thread::sleep(PAUSE_TIME);
        client.signal(Signal::CONT)?;
        pauses += 1;
    }

    thread::sleep(REST_TIME);
    drop(clients);

    let text = fs::read_to_string(&work).with_context(|| format!("cannot read {}", work.display()))?;
    let Holders { taken, late } = holders(&text)?;
    ensure!(taken >= TAKEN_MIN, "the lock was taken only {taken} times");
    // A client may be paused between its check of the lock and its write.
    ensure!(late <= pauses, "{late} writes after the lock was lost, in {pauses} pauses");
    let detail = format!("taken {taken} times; {late} writes with the token of an earlier holder");
    Ok(Evidence { count: format!("{pauses} pauses"), detail })
}

/// Contents of the file of all holders.
#[derive(Debug, PartialEq, Eq)]
struct Holders {
    taken: usize,
    /// Lines of holders after a later one had taken the lock.
    late: usize,
}

/// Reads lines of the form `TOKEN CLIENT takes` and `TOKEN CLIENT works`.
fn holders(text: &str) -> Result<Holders> {
    let (mut last, mut found) = (0, Holders { taken: 0, late: 0 });
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [token, _, what] = words.as_slice() else { anyhow::bail!("malformed line: {line:.80}") };
        let token: u64 = token.parse().with_context(|| format!("malformed token: {line:.80}"))?;
        if *what == "takes" {
            ensure!(token > last, "the lock was given to token {token} after token {last}");
            last = token;
            found.taken += 1;
        } else if token < last {
            found.late += 1;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_that_is_given_to_an_earlier_client_is_found_and_late_writes_are_counted() {
        let right = "5 1 takes\n5 1 works\n8 2 takes\n5 1 works\n8 2 works\n";
        assert_eq!(holders(right).unwrap(), Holders { taken: 2, late: 1 });
        assert!(holders("8 2 takes\n5 1 takes\n").is_err());
        assert!(holders("8 2\n").is_err());
    }
}
