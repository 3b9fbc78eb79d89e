//! Decides whether every member can read a command. Pure.
//!
//! Each member announces its *build*, a hash of its executable. Members with the proposer's build can read
//! whatever it can. Any other build is asked with a *probe*: an entry that carries the command as an example,
//! which members only try to decode. Their reply holds for all commands of that [`Shape`].
//!
//! Invariant: a command with a shape that the group has never accepted waits for a reply from every other build.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::codec::{Digest, Shape};

/// The most features that are remembered as accepted or readable. Commands with others are probed more often.
const FEATURES_MAX: usize = 16_384;

/// The most refusals that are remembered.
const REFUSALS_MAX: usize = 1_024;

/// What the group has recorded. It is part of the replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The build of each member that has announced one. Releases before 0.2.0 don't.
    pub(crate) builds: BTreeMap<u64, u64>,
    /// The features of all commands in the log.
    pub(crate) accepted: BTreeSet<u64>,
}

impl Versions {
    /// Whether recording these features would change anything.
    pub(crate) fn lacks(&self, features: &[u64]) -> bool {
        self.accepted.len() < FEATURES_MAX && features.iter().any(|feature| !self.accepted.contains(feature))
    }

    /// The features that a command's entry has to record.
    pub(crate) fn news_in(&self, shape: &Shape) -> Vec<u64> {
        shape.difference(&self.accepted).copied().collect()
    }
}

/// A build's reply to a probe.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reply {
    #[prost(fixed64, tag = "1")]
    pub(crate) build: u64,
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) shape: Vec<u64>,
    /// Why it can't read the example.
    #[prost(string, optional, tag = "3")]
    pub(crate) refusal: Option<String>,
}

/// What one member knows of all builds. It can ask again, so the replies aren't stored.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    pub(crate) versions: Arc<Versions>,
    readable: BTreeMap<u64, BTreeSet<u64>>,
    /// The reasons, by build and [key](Digest::key_of) of the shape.
    refusals: BTreeMap<(u64, u64), String>,
}

/// Whether a command may enter the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Readable,
    Refused {
        member: u64,
        reason: String,
    },
    /// The builds of these members haven't replied.
    Unknown(Vec<u64>),
}

impl Readers {
    pub(crate) fn handle_versions(&mut self, versions: Arc<Versions>) {
        let is_running = |build: &u64| versions.builds.values().any(|other| other == build);
        self.readable.retain(|build, _| is_running(build));
        self.refusals.retain(|(build, _), _| is_running(build));
        self.versions = versions;
    }

    pub(crate) fn handle_reply(&mut self, Reply { build, shape, refusal }: Reply) {
        let Some(reason) = refusal else {
            let readable = self.readable.entry(build).or_default();
            if readable.len() > FEATURES_MAX {
                readable.clear();
            }
            readable.extend(shape);
            return;
        };

        if self.refusals.len() >= REFUSALS_MAX {
            self.refusals.clear();
        }
        self.refusals.insert((build, Digest::key_of(&shape.into_iter().collect())), reason);
    }

    /// Judges a command from a member with the build `own`. `is_member` is only called for other builds.
    pub(crate) fn judge(&self, own: u64, shape: &Shape, is_member: impl Fn(u64) -> bool) -> Verdict {
        let mut unknown = Vec::new();
        for (&member, &build) in &self.versions.builds {
            if build == own || !is_member(member) {
                continue;
            }
            if let Some(reason) = self.refusals.get(&(build, Digest::key_of(shape))) {
                return Verdict::Refused { member, reason: reason.clone() };
            }
            if !self.readable.get(&build).is_some_and(|readable| shape.is_subset(readable)) {
                unknown.push(member);
            }
        }
        if unknown.is_empty() { Verdict::Readable } else { Verdict::Unknown(unknown) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readers(builds: [(u64, u64); 3]) -> Readers {
        let mut readers = Readers::default();
        readers.handle_versions(Arc::new(Versions { builds: builds.into(), accepted: BTreeSet::new() }));
        readers
    }

    #[test]
    fn only_other_builds_of_current_members_are_asked() {
        let readers = readers([(1, 10), (2, 10), (3, 20)]);
        assert_eq!(readers.judge(10, &[5].into(), |_| true), Verdict::Unknown(vec![3]));
        assert_eq!(readers.judge(10, &[5].into(), |member| member != 3), Verdict::Readable);
    }

    #[test]
    fn a_reply_holds_for_all_members_with_its_build_and_only_for_its_features() {
        let mut readers = readers([(1, 10), (2, 20), (3, 20)]);
        readers.handle_reply(Reply { build: 20, shape: vec![5, 6], refusal: None });
        readers.handle_reply(Reply { build: 20, shape: vec![5, 7], refusal: Some("no".to_owned()) });

        let judge = |shape: &[u64]| readers.judge(10, &shape.iter().copied().collect(), |_| true);
        assert_eq!(judge(&[5]), Verdict::Readable);
        assert_eq!(judge(&[5, 7]), Verdict::Refused { member: 2, reason: "no".to_owned() });
        assert_eq!(judge(&[5, 8]), Verdict::Unknown(vec![2, 3]));
    }
}
