//! Checks that a history of clients of real members is linearizable. Keys are written and read by their values.
//!
//! Only the clients are observed, so the result of a put without a response is open. No value is written twice, which allows a simple rule: an open put whose
//! value was never read can be ignored, and one whose value was read was done before the end of the first such read. This rule changes the verdict of no
//! history.
//!
//! Independent of the simulation. Invariant: a malformed text is an error, and never checked in part.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use porcupine_rs::{Model, Operation};

use crate::history::explain;

/// An operation, and the resulting value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Put(u64),
    /// `None` if the key does not exist.
    Got(Option<u64>),
}

/// An operation of a client.
#[derive(Debug, Clone, Copy)]
struct Done {
    client: u32,
    called: i64,
    /// `None` for a put without a response.
    returned: Option<i64>,
    call: Call,
}

/// Extent of a linearizable history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedHistory {
    /// Number of keys.
    pub keys: usize,
    /// Number of operations.
    pub calls: usize,
    /// Number of puts without a response.
    pub open: usize,
    /// Number of those whose value was read.
    pub open_done: usize,
}

/// The operations of a key.
#[derive(Debug, Clone)]
struct Register;

impl Model for Register {
    type State = Option<u64>;
    type Op = Call;
    type Metadata = ();

    fn init() -> Option<u64> {
        None
    }

    fn step(is: &Option<u64>, call: &Call) -> (bool, Option<u64>) {
        match *call {
            Call::Put(value) => (true, Some(value)),
            Call::Got(value) => (value == *is, *is),
        }
    }
}

/// Checks a history with a line for each operation: `KEY CLIENT CALLED RETURNED put VALUE`, with `-` for RETURNED if there was no response, and
/// `KEY CLIENT CALLED RETURNED got VALUE`, with `-` for VALUE if the key does not exist. All are numbers; times have a common origin.
///
/// # Errors
///
/// When a line is malformed, or the operations on a key are not linearizable.
pub fn check_registers(text: &str) -> Result<CheckedHistory> {
    let mut keys: BTreeMap<u64, Vec<Done>> = BTreeMap::new();
    for (line, number) in text.lines().zip(1..) {
        let (key, done) = parse(line).with_context(|| format!("line {number} is no call: {line:.80}"))?;
        keys.entry(key).or_default().push(done);
    }
    let mut checked = CheckedHistory { keys: keys.len(), calls: 0, open: 0, open_done: 0 };
    for (key, calls) in keys {
        let open = calls.iter().filter(|done| done.returned.is_none()).count();
        let history: Vec<_> = calls.iter().filter_map(|done| operation(done, &calls)).collect();
        checked.calls += calls.len();
        checked.open += open;
        checked.open_done += history.len() + open - calls.len();
        if let Err(why) = explain(&history) {
            bail!("{why} the {} calls on key {key}", history.len());
        }
    }
    Ok(checked)
}

/// Time span in which an operation was done; `None` if it can be ignored.
fn operation(done: &Done, all: &[Done]) -> Option<Operation<Register>> {
    let return_time = match (done.returned, done.call) {
        (Some(returned), _) => returned,
        (None, Call::Got(_)) => return None,
        (None, Call::Put(value)) => {
            let reads = all.iter().filter(|other| other.call == Call::Got(Some(value)));
            // A read of the value that ended before the put began cannot be explained: the span must not be a point that would allow it.
            reads.filter_map(|read| read.returned).min()?.max(done.called)
        }
    };
    let client_id = Some(done.client);
    let call_time = done.called;
    Some(Operation { client_id, call_time, return_time, op: done.call, metadata: None })
}

fn parse(line: &str) -> Result<(u64, Done)> {
    let words: Vec<&str> = line.split(' ').collect();
    let [key, client, called, returned, what, value] = words.as_slice() else {
        bail!("it has not six words")
    };
    let value = given(value)?;
    let returned = given(returned)?;
    let call = match (*what, value) {
        ("put", Some(value)) => Call::Put(value),
        ("got", value) if returned.is_some() => Call::Got(value),
        _ => bail!("it is neither put nor read"),
    };
    let returned = returned.map(i64::try_from).transpose()?;
    Ok((key.parse()?, Done { client: client.parse()?, called: called.parse()?, returned, call }))
}

fn given(word: &str) -> Result<Option<u64>> {
    Ok(if word == "-" { None } else { Some(word.parse()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_right(calls: &[&str]) -> bool {
        check_registers(&calls.join("\n")).is_ok()
    }

    #[test]
    fn read_that_begins_after_a_put_was_acknowledged_sees_it() {
        assert!(is_right(&["1 0 0 5 put 7", "1 1 6 8 got 7"]));
        assert!(!is_right(&["1 0 0 5 put 7", "1 1 6 8 got -"]), "the put is lost");
        assert!(!is_right(&["1 0 0 1 put 7", "1 0 2 3 put 8", "1 1 4 5 got 7"]), "the read is stale");
        assert!(is_right(&["1 0 0 5 put 7", "1 1 2 3 got -"]), "it was not done yet");
    }

    #[test]
    fn read_of_an_overwritten_value_is_found() {
        let puts = ["1 0 0 1 put 7", "1 0 2 9 put 8"];
        assert!(is_right(&[&puts[..], &["1 1 3 4 got 7", "1 1 5 6 got 8"]].concat()));
        assert!(!is_right(&[&puts[..], &["1 1 3 4 got 8", "1 2 5 6 got 7"]].concat()));
    }

    #[test]
    fn put_without_a_response_is_done_at_any_time_or_never_and_not_twice() {
        let open = ["1 0 0 1 put 7", "1 0 2 - put 8"];
        for reads in [["1 1 3 4 got 7", "1 1 5 6 got 7"], ["1 1 3 4 got 7", "1 1 5 6 got 8"]] {
            assert!(is_right(&[&open[..], &reads].concat()));
        }
        let again = ["1 1 3 4 got 8", "1 2 5 6 put 9", "1 1 7 8 got 9", "1 1 9 10 got 8"];
        assert!(!is_right(&[&open[..], &again].concat()));
        assert!(!is_right(&["1 1 3 4 got 8", "1 0 5 - put 8"]), "it was read before it was put");
    }

    #[test]
    fn keys_are_judged_apart_and_what_was_judged_is_counted() {
        let text = "1 0 0 1 put 7\n2 0 2 - put 8\n2 0 3 4 got 8\n2 0 5 - put 9\n1 0 6 7 got 7\n";
        let checked = check_registers(text).unwrap();
        assert_eq!(checked, CheckedHistory { keys: 2, calls: 5, open: 2, open_done: 1 });
    }

    #[test]
    fn text_that_is_no_history_is_rejected() {
        for line in ["", "1 0 0 1 put", "1 0 0 1 put -", "1 0 0 - got 7", "1 0 0 1 del 7", "x 0 0 1 put 7"] {
            assert!(check_registers(&format!("{line}\n")).is_err(), "{line:?}");
        }
    }
}
