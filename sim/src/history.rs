//! Operations of clients on keys, and the check that they are linearizable.
//!
//! Each key is checked by itself. The result of a command without a response is open. If no member has applied it, it was not done, and is ignored like a
//! failed read. Otherwise it was done when a member applied it first, so a read that ended earlier cannot have seen it, and one that began later must have.
//! (Without this knowledge, a history with many open commands has too many orders to search.) The state of a key includes the number of its puts, which
//! reveals a command that was done twice.

use std::collections::BTreeMap;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};

use crate::environment::Wrong;
use crate::plan::Time;

/// Timeout for checking a history. None takes that long; a second timeout is reported as an error.
const TIME_MAX: Duration = Duration::from_secs(10);

/// State of a key: its value, and the number of puts since its creation.
pub(crate) type Kept = Option<(u64, u64)>;

/// An operation on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    /// Reads the value.
    Get,
    /// Writes a value.
    Put(u64),
    /// Deletes the key.
    Delete,
    /// Writes the second value if the first is the current one; `None` means that the key must not exist.
    Swap(Option<u64>, u64),
}

/// Result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// The value.
    Got(Kept),
    /// Written; whether the key existed before.
    Put(bool),
    /// Deleted; whether the key existed before.
    Deleted(bool),
    /// Whether the condition was true.
    Swapped(bool),
    /// Unknown.
    Open,
}

/// An operation of a client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    pub(crate) client: usize,
    pub(crate) key: u64,
    pub(crate) called: Time,
    /// `None` if there was no response.
    pub(crate) returned: Option<Time>,
    /// For an operation without a response: when it was done, and how many others before it in the same unit of time.
    pub(crate) done_at: Option<(Time, u64)>,
    pub(crate) input: Input,
    pub(crate) output: Output,
}

/// Number of parts of a unit of time, so that calls in the same unit have an order.
const PARTS: Time = 1 << 16;

impl Call {
    /// From when to when it may have been done.
    fn span(&self) -> (i64, i64) {
        let part =
            |time: Time, part: u64| i64::try_from(time * PARTS + part.min(PARTS - 1)).unwrap_or(i64::MAX);
        match (self.done_at, self.returned) {
            (Some((time, place)), _) => (part(time, place), part(time, place)),
            (None, Some(returned)) => (part(self.called, 0), part(returned, PARTS - 1)),
            (None, None) => (part(self.called, 0), i64::MAX),
        }
    }
}

/// One key.
#[derive(Debug, Clone)]
struct Key;

impl Model for Key {
    type State = Kept;
    type Op = (Input, Output);
    type Metadata = ();

    fn init() -> Kept {
        None
    }

    fn step(kept: &Kept, (input, output): &(Input, Output)) -> (bool, Kept) {
        let put = |value: u64| Some((value, kept.map_or(1, |(_, version)| version + 1)));
        let (expected, next) = match *input {
            Input::Get => (Output::Got(*kept), *kept),
            Input::Put(value) => (Output::Put(kept.is_some()), put(value)),
            Input::Delete => (Output::Deleted(kept.is_some()), None),
            Input::Swap(from, to) => {
                let holds = kept.map(|(value, _)| value) == from;
                (Output::Swapped(holds), if holds { put(to) } else { *kept })
            }
        };
        (*output == Output::Open || *output == expected, next)
    }
}

/// Checks that the calls about all keys are linearizable.
pub(crate) fn check(calls: &[Call]) -> Result<(), Wrong> {
    let mut keys: BTreeMap<u64, Vec<Operation<Key>>> = BTreeMap::new();
    for call in calls {
        let (call_time, return_time) = call.span();
        keys.entry(call.key).or_default().push(Operation {
            client_id: u32::try_from(call.client).ok(),
            call_time,
            return_time,
            op: (call.input, call.output),
            metadata: None,
        });
    }

    for (key, history) in keys {
        explain(&history).map_err(|why| {
            let text = format!("{why} the {} calls on key {key}", history.len());
            Wrong { checker: "linearizable", text }
        })?;
    }
    Ok(())
}

/// Searches an order that explains the history of a key. The error describes the history.
pub(crate) fn explain<M: Model>(history: &[Operation<M>]) -> Result<(), &'static str> {
    let mut result = check_operations_timeout(history, TIME_MAX);
    if result == CheckResult::Unknown {
        // The process may have been suspended during the check.
        result = check_operations_timeout(history, TIME_MAX);
    }
    match result {
        CheckResult::Ok => Ok(()),
        CheckResult::Illegal => Err("no order explains"),
        CheckResult::Unknown => Err("it took too long to explain"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(called: Time, returned: Time, input: Input, output: Output) -> Call {
        Call { client: 0, key: 1, called, returned: Some(returned), done_at: None, input, output }
    }

    #[test]
    fn read_of_what_was_put_before_is_explained_and_of_what_was_there_earlier_is_not() {
        let put = |at, value| call(at, at + 1, Input::Put(value), Output::Put(at > 0));
        let get = |value, version| call(10, 11, Input::Get, Output::Got(Some((value, version))));
        assert!(check(&[put(0, 7), put(2, 8), get(8, 2)]).is_ok());
        assert!(check(&[put(0, 7), put(2, 8), get(7, 1)]).is_err());
        assert!(check(&[put(0, 7), put(2, 8), get(8, 3)]).is_err(), "it was put twice");
    }

    #[test]
    fn open_operation_may_be_done_later_but_not_twice() {
        let open = Call { returned: None, ..call(0, 0, Input::Put(7), Output::Open) };
        let gone = call(5, 6, Input::Get, Output::Got(None));
        let there = call(8, 9, Input::Get, Output::Got(Some((7, 1))));
        assert!(check(&[open, gone, there]).is_ok());
        let gone_again = call(10, 11, Input::Get, Output::Got(None));
        assert!(check(&[open, there, gone_again]).is_err());
    }
}
