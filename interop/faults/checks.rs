//! The checks at the end of each case: no acknowledged write is lost, what clients saw is linearizable, and
//! all members are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::clients::{Action, CLIENTS, History, Operation, is_once, longest_gap, path, value_of};
use super::group::{Group, MEMBERS};
use crate::http::Client;
use crate::lab::{run, wait_until};
use crate::table::{Evidence, Outcome};

/// Timeout for a read, which is retried: the faults are over.
const READ_TIME: Duration = Duration::from_secs(30);

/// Timeout for our checker.
const CHECK_TIME: Duration = Duration::from_secs(300);

/// Number of readers for each member.
const READERS: usize = 3;

/// Number of lost writes that an error names.
const SHOWN: usize = 5;

/// Final value of each key.
type Values = BTreeMap<u64, Option<u64>>;

/// Checks a group after its faults. Returns each claim with its result.
pub(crate) fn check(
    group: &Group,
    history: &History,
    checker: &Path,
    dir: &Path,
) -> Vec<(&'static str, Outcome)> {
    let times = history.acknowledgements();
    let (first, last) = (times.first().copied().unwrap_or(0), times.last().copied().unwrap_or(0));
    let gap = longest_gap(&times, first, last) / 1_000;

    let (puts, reads) = {
        let operations = history.operations.lock();
        let puts = operations.iter().filter(|operation| matches!(operation.action, Action::Put(_))).count();
        (puts, operations.len() - puts)
    };

    let mut claims: Vec<(&str, Outcome)> = vec![
        ("writes", Evidence::count(times.len().to_string()).into()),
        ("no response", Evidence::count((puts - times.len()).to_string()).into()),
        ("reads", Evidence::count(reads.to_string()).into()),
        ("longest gap", Evidence::count(format!("{gap} ms")).into()),
    ];

    let values = match read_all(group, history) {
        Ok(values) => values,
        Err(error) => {
            claims.push(("lost", Outcome::Failed(format!("{error:#}"))));
            return claims;
        }
    };

    claims.push(("lost", check_lost(history, &values).into()));
    claims.push(("equal", check_equal(group, history, &values).into()));
    let file = dir.join("history");
    claims.push(("linearizable", check_linearizable(history, checker, &file).into()));
    claims
}

/// Reads each key from one of the members, linearizable.
fn read_all(group: &Group, history: &History) -> Result<Values> {
    group.ids().into_iter().try_for_each(|id| group.wait_serving(id))?;
    let keys: BTreeSet<u64> = history.operations.lock().iter().map(|operation| operation.key).collect();
    let keys: Vec<u64> = keys.into_iter().collect();
    let share = keys.len().div_ceil(READERS * MEMBERS).max(1);
    let read = |(index, keys): (usize, &[u64])| -> Result<Vec<(u64, Option<u64>)>> {
        let client = group.members()[index % MEMBERS].client();
        keys.iter().map(|key| Ok((*key, read(history, &client, CLIENTS + index, *key)?))).collect()
    };
    let parts = in_parallel(keys.chunks(share).enumerate(), read)?;
    Ok(parts.into_iter().flatten().collect())
}

fn read(history: &History, client: &Client, index: usize, key: u64) -> Result<Option<u64>> {
    wait_until(&format!("key {key} is read"), READ_TIME, || history.get(index, client, key))
}

/// Keys that were written once and acknowledged still have their value.
fn check_lost(history: &History, values: &Values) -> Result<Evidence> {
    let operations = history.operations.lock();
    let acknowledged = operations.iter().filter(|put| is_once(put.key) && put.returned.is_some());
    let acknowledged = acknowledged.filter_map(|operation| match operation.action {
        Action::Put(value) => Some((operation.key, value)),
        Action::Read(_) => None,
    });
    let lost: Vec<(u64, u64)> =
        acknowledged.filter(|(key, value)| values.get(key) != Some(&Some(*value))).collect();
    let shown = &lost[..lost.len().min(SHOWN)];
    ensure!(lost.is_empty(), "{} acknowledged writes, for example {shown:?}", lost.len());
    Ok(Evidence::count("0"))
}

/// Each member has the same value for each key.
fn check_equal(group: &Group, history: &History, values: &Values) -> Result<Evidence> {
    let keys: Vec<(u64, Option<u64>)> = values.iter().map(|(key, value)| (*key, *value)).collect();
    let share = keys.len().div_ceil(READERS).max(1);
    let work = group.members().iter().flat_map(|member| keys.chunks(share).map(move |keys| (member, keys)));

    in_parallel(work, |(member, keys)| {
        let client = member.client();
        keys.iter().try_for_each(|(key, value)| {
            let stored = || value_of(&client, &format!("{}?stale", path(*key)));
            if stored() == Some(value.map(|value| value.to_string())) {
                return Ok(());
            }
            // A put without a response may have been done after the key was read, or this member may be
            // behind.
            let condition = format!("{} has the same value for key {key} as the others", member.name());
            wait_until(&condition, READ_TIME, || {
                let value = history.get(CLIENTS, &client, *key)?;
                (stored()? == value.map(|value| value.to_string())).then_some(())
            })
        })
    })?;

    Ok(Evidence::count(format!("{} keys", keys.len())))
}

/// The operations have an order that explains every response.
fn check_linearizable(history: &History, program: &Path, file: &Path) -> Result<Evidence> {
    fs::write(file, to_text(&history.operations.lock())?)
        .with_context(|| format!("cannot write {}", file.display()))?;
    let unexpected = history.unexpected.lock();
    ensure!(unexpected.is_empty(), "values that no client has written: {unexpected:?}");
    let mut command = Command::new(program);
    command.arg("--check").arg(file);
    let finished = run(command, CHECK_TIME)?;
    let result = finished.stdout.trim();
    ensure!(finished.is_success, "{result}{}; history {}", finished.stderr.trim(), file.display());
    Ok(Evidence::new("ok", result.to_owned()))
}

/// A history in the format of the checker.
fn to_text(operations: &[Operation]) -> Result<String> {
    let mut text = String::new();
    let or_none = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for Operation { key, client, called, returned, action } in operations {
        let (name, value) = match action {
            Action::Put(value) => ("put", Some(*value)),
            Action::Read(value) => ("got", *value),
        };
        writeln!(text, "{key} {client} {called} {} {name} {}", or_none(*returned), or_none(value))?;
    }
    Ok(text)
}

/// Runs `action` for all work at the same time. Returns the results, or the first error.
fn in_parallel<W: Send, T: Send>(
    work: impl Iterator<Item = W>,
    action: impl Fn(W) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let action = &action;
        let threads: Vec<_> = work.map(|work| scope.spawn(move || action(work))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| bail!("a reader panicked")))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_has_the_format_of_the_checker() {
        let operation = |returned, action| Operation { key: 7, client: 3, called: 10, returned, action };
        let operations = [
            operation(Some(12), Action::Put(5)),
            operation(None, Action::Put(6)),
            operation(Some(13), Action::Read(None)),
            operation(Some(14), Action::Read(Some(5))),
        ];
        assert_eq!(
            to_text(&operations).unwrap(),
            "7 3 10 12 put 5\n7 3 10 - put 6\n7 3 10 13 got -\n7 3 10 14 got 5\n"
        );
    }
}
