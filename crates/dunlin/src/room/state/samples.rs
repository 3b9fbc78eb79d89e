//! Room samples, with which a joining node tests its release, and the rule that judges the result. Nodes of
//! different versions exchange these types. Read next: `cluster/rooms/readability.rs`.

use serde::{Deserialize, Serialize};

use crate::room::limits::SAMPLES_LEN;

/// A copy of a room, as it would be saved or moved.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) key: String,
    pub(crate) state: String,
    /// Whether the joining node got it from a host, rather than from the store.
    #[serde(skip)]
    pub(crate) is_open: bool,
}

impl Sample {
    pub(in crate::room) fn new(key: &str, state: &[u8]) -> Self {
        Self { key: key.to_owned(), state: String::from_utf8_lossy(state).into_owned(), is_open: false }
    }

    /// Whether the room still runs although no host can read it, given each one's mismatches.
    pub(crate) fn is_stranded(&self, by_host: &[&[Mismatch]]) -> bool {
        self.is_open && by_host.iter().all(|found| found.iter().any(|mismatch| mismatch.call.is_none()))
    }

    /// Whether a batch must not grow any further.
    pub(crate) fn is_full(batch: &[Self]) -> bool {
        batch.iter().map(|sample| sample.state.len()).sum::<usize>() >= SAMPLES_LEN
    }
}

/// A part of a sample that a node can't read.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Mismatch {
    /// The index of a scheduled call, or `None` for the whole room.
    pub(in crate::room) call: Option<usize>,
    /// Only for this node's log, because it may quote a stored value.
    #[serde(skip)]
    pub(crate) error: String,
}

impl Mismatch {
    /// Whether a node with the mismatches `others` in the same sample can't read this part either.
    pub(crate) fn is_shared(&self, others: &[Self]) -> bool {
        others.iter().any(|other| other.call.is_none() || other.call == self.call)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_was_already_broken_excuses_no_other_part_of_its_room() {
        let is_shared = |call, others: &str| {
            let others: Vec<Mismatch> = serde_json::from_str(others).unwrap();
            Mismatch { call, error: String::new() }.is_shared(&others)
        };
        let parts = [None, Some(0), Some(1)];
        assert_eq!(parts.map(|part| is_shared(part, "[]")), [false; 3]);
        assert_eq!(parts.map(|part| is_shared(part, r#"[{"call":0}]"#)), [false, true, false]);
        assert_eq!(parts.map(|part| is_shared(part, r#"[{"call":null}]"#)), [true; 3]);
    }

    #[test]
    fn only_an_open_room_that_no_host_can_read_is_stranded() {
        let whole = [Mismatch { call: None, error: String::new() }];
        let call = [Mismatch { call: Some(0), error: String::new() }];
        let stored = Sample::new("a", b"");
        let open = Sample { is_open: true, ..Sample::new("a", b"") };

        assert!(open.is_stranded(&[&whole, &whole]));
        assert!(!open.is_stranded(&[&whole, &[]]));
        assert!(!open.is_stranded(&[&call]));
        assert!(!stored.is_stranded(&[&whole]));
    }
}
