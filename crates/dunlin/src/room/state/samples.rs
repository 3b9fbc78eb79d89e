//! Room samples, with which a joining node tests its release, and the rule that judges the result. Nodes of
//! different versions exchange these types. Read next: `cluster/rooms/readability.rs`.

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::room::limits::SAMPLES_LEN;

/// A copy of a room, as it would be saved or moved.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) key: String,
    pub(crate) state: String,
    #[serde(skip)]
    pub(crate) source: Source,
}

/// Where the joining node got a sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Source {
    #[default]
    Store,
    /// The room is open on this node.
    Host(NodeId),
}

impl Sample {
    pub(in crate::room) fn new(key: &str, state: &[u8]) -> Self {
        Self {
            key: key.to_owned(),
            state: String::from_utf8_lossy(state).into_owned(),
            source: Source::Store,
        }
    }

    /// Decides whether a part that the joining node can't read halts that node: it does if the room's own
    /// host can read it. Any host can load a stored room, so each one counts as its own. `by_host` has the
    /// mismatches of the hosts that have responded.
    pub(crate) fn halts(&self, own: &Mismatch, by_host: &[(NodeId, &[Mismatch])]) -> bool {
        let mut own_hosts = by_host
            .iter()
            .filter(|(host, _)| self.source == Source::Store || self.source == Source::Host(*host));
        // A host that has fallen silent is running the room, so it is presumed to read it.
        own_hosts.clone().next().is_none() || own_hosts.any(|(_, theirs)| !own.is_shared(theirs))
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
    fn is_shared(&self, others: &[Self]) -> bool {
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

    const WHOLE: &[Mismatch] = &[Mismatch { call: None, error: String::new() }];
    const READS: &[Mismatch] = &[];

    fn sample(source: Source) -> Sample {
        Sample { source, ..Sample::new("a", b"") }
    }

    #[test]
    fn an_open_room_halts_a_node_exactly_if_its_own_host_reads_it() {
        let open = sample(Source::Host(NodeId(1)));
        for other in [READS, WHOLE] {
            assert!(open.halts(&WHOLE[0], &[(NodeId(1), READS), (NodeId(2), other)]));
            assert!(!open.halts(&WHOLE[0], &[(NodeId(1), WHOLE), (NodeId(2), other)]));
            assert!(open.halts(&WHOLE[0], &[(NodeId(2), other)]), "its host is silent");
        }
    }

    #[test]
    fn a_stored_room_halts_a_node_if_any_host_reads_it() {
        let stored = sample(Source::Store);
        assert!(stored.halts(&WHOLE[0], &[(NodeId(1), WHOLE), (NodeId(2), READS)]));
        assert!(!stored.halts(&WHOLE[0], &[(NodeId(1), WHOLE), (NodeId(2), WHOLE)]));
    }
}
