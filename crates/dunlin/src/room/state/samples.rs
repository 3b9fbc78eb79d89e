//! Room samples, with which a joining node tests its release, and the rule that judges the result. Nodes of
//! different versions exchange these types. Read next: `cluster/rooms/readability.rs`.

use std::collections::BTreeSet;

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::room::large::without_stalling;
use crate::room::limits::SAMPLES_LEN;
use crate::serializer::shape::Shape;

/// A copy of a room, as it would be saved or moved, or what a host declares about all its rooms.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) key: String,
    pub(crate) state: String,
    /// If this is set, the sample has no key or state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) declared: Option<Declared>,
    #[serde(skip)]
    pub(crate) source: Source,
}

/// What a release can write into a room, even if no room has it yet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Declared {
    pub(in crate::room) version: u32,
    /// Those of a script's classes and timers.
    pub(in crate::room) names: BTreeSet<String>,
    /// That of a Rust room's type.
    pub(in crate::room) shape: Shape,
}

impl Declared {
    /// Returns why this release couldn't read all rooms that a running one can write.
    pub(in crate::room) fn lack(&self, running: &Self) -> Option<String> {
        let Self { version, names, shape } = running;
        if self.version < *version {
            return Some(format!(
                "a running release has version {version}, and this one has version {}; to return to older \
                 code, give it a `version` above {version} and a `migrate` that converts the rooms back",
                self.version
            ));
        }

        // A higher version marks a removal as deliberate.
        if self.version > *version {
            return None;
        }

        let name =
            names.difference(&self.names).next().cloned().or_else(|| self.shape.first_missing(shape))?;
        Some(format!(
            "this release lacks `{name}`, which the rooms of a running one can start to use at any time; \
             keep a stand-in with that name, or raise `version` above {version} and add `migrate`"
        ))
    }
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
            state: without_stalling(state.len(), || String::from_utf8_lossy(state).into_owned()),
            declared: None,
            source: Source::Store,
        }
    }

    pub(in crate::room) fn of_declared(declared: Declared) -> Self {
        Self { declared: Some(declared), ..Self::new("", b"") }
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
        Self::total_len(batch) >= SAMPLES_LEN
    }

    pub(crate) fn total_len(batch: &[Self]) -> usize {
        batch.iter().map(|sample| sample.state.len()).sum()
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
