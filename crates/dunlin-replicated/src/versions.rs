//! Decides whether every member can read a command. Pure.
//!
//! Each member announces its *build*, a hash of its executable. Members with the proposer's build can read
//! whatever it can. Any other build is asked with a *probe*: an entry that carries the command, which members
//! only try to decode. Every command needs its own, because a type can reject some texts or numbers.
//!
//! A member that is down or slow must not block what the group did before, so the group records the [`Shape`]
//! of its commands.
//!
//! Invariants: a command with a shape that the group has never accepted waits for a reply from every other
//! build; any other waits until a quorum can read it.
//!
//! A member's rejection of a command still holds once it is down. The status shows each member's build.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::codec::{Shape, of_any_size};
use crate::replicated::Proposed;

/// A build that hasn't replied for this long is silent, and usual commands stop waiting for it.
pub(crate) const PROBE_TIME: Duration = Duration::from_millis(500);

/// The most features that are remembered as accepted. Commands with others always wait for their replies.
const FEATURES_MAX: usize = 16_384;

/// The most replies that are remembered. It is several times the pending commands of a member.
const REPLIES_MAX: usize = 65_536;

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

    /// Whether the group has accepted commands with all of these features.
    pub(crate) fn is_usual(&self, shape: &Shape) -> bool {
        let is_accepted = |feature| self.accepted.contains(&feature);
        shape.iter().all(|&feature| is_accepted(feature) || is_accepted(of_any_size(feature)))
    }

    /// The features that the entry of a command from the build `own` has to record. If all members have that
    /// build, they can also read its numbers in any other size.
    pub(crate) fn news_in(&self, own: u64, shape: &Shape) -> Vec<u64> {
        let is_uniform = self.builds.values().all(|build| *build == own);
        let features = shape.iter().map(|&feature| if is_uniform { of_any_size(feature) } else { feature });
        features.filter(|feature| !self.accepted.contains(feature)).collect()
    }
}

/// A build's reply to some probes, which it names by their keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reply {
    #[prost(fixed64, tag = "1")]
    pub(crate) build: u64,
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) readable: Vec<u64>,
    /// Why it can't read the others.
    #[prost(btree_map = "fixed64, string", tag = "3")]
    pub(crate) refusals: BTreeMap<u64, String>,
}

/// What one member knows of all builds. It can ask again, so the replies aren't stored.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    pub(crate) versions: Arc<Versions>,
    /// Whether a build has rejected a probe, and why, by the build and the probe's key.
    replies: HashMap<(u64, u64), Option<String>>,
    /// The keys of `replies`, oldest first.
    ages: VecDeque<(u64, u64)>,
    /// Since when each build has owed this member a reply.
    asked: BTreeMap<u64, Instant>,
    /// The builds that have owed it for [`PROBE_TIME`].
    silent: BTreeSet<u64>,
}

/// Whether a command may enter the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Readable,
    Rejected {
        member: u64,
        reason: String,
    },
    /// It waits for the replies of these members.
    Awaited(Vec<u64>),
}

/// How the proposer stands with a member that has announced a build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It was removed, or is the proposer itself.
    Needless,
    Connected,
    Disconnected,
}

impl Readers {
    /// Called after each announcement too, which may come from a member that has skipped a probe.
    pub(crate) fn handle_versions(&mut self, versions: Arc<Versions>) {
        self.asked.clear();
        self.silent.clear();
        self.versions = versions;
    }

    pub(crate) fn handle_reply(&mut self, Reply { build, readable, refusals: rejections }: Reply) {
        self.asked.remove(&build);
        self.silent.remove(&build);

        let rejections = rejections.into_iter().map(|(key, reason)| (key, Some(reason)));
        for (key, rejection) in readable.into_iter().map(|key| (key, None)).chain(rejections) {
            if self.replies.insert((build, key), rejection).is_none() {
                self.ages.push_back((build, key));
            }
        }

        let excess = self.ages.len().saturating_sub(REPLIES_MAX);
        for oldest in self.ages.drain(..excess) {
            self.replies.remove(&oldest);
        }
    }

    /// Handles a probe of this member, once it has applied it. So it has seen all earlier replies, and its
    /// own backlog never passes for another build's silence.
    pub(crate) fn handle_probed(&mut self, own: u64, key: u64, now: Instant) {
        for &build in self.versions.builds.values() {
            if build == own || self.replies.contains_key(&(build, key)) {
                continue;
            }
            if now >= *self.asked.entry(build).or_insert(now) + PROBE_TIME {
                self.silent.insert(build);
            }
        }
    }

    /// Checks a command from a member with the build `own`. The closures are only called while builds differ.
    pub(crate) fn judge(
        &self,
        own: u64,
        command: &Proposed,
        contact: impl Fn(u64) -> Contact,
        voters: impl FnOnce() -> Vec<u64>,
    ) -> Verdict {
        let key = LazyCell::new(|| command.key());
        let mut unconfirmed = Vec::new();
        let mut is_reply_due = false;
        for (&member, &build) in self.versions.builds.iter().filter(|(_, build)| **build != own) {
            let contact = contact(member);
            if contact == Contact::Needless {
                continue;
            }
            match self.replies.get(&(build, *key)) {
                Some(Some(reason)) => return Verdict::Rejected { member, reason: reason.clone() },
                Some(None) => {}
                None => {
                    unconfirmed.push(member);
                    is_reply_due |= contact == Contact::Connected && !self.silent.contains(&build);
                }
            }
        }
        if unconfirmed.is_empty() {
            return Verdict::Readable;
        }

        // If the commit needs one of these members, waiting for its reply costs no availability.
        let voters = voters();
        let has_quorum =
            voters.iter().filter(|voter| !unconfirmed.contains(voter)).count() > voters.len() / 2;
        if has_quorum && !is_reply_due && self.versions.is_usual(&command.shape) {
            Verdict::Readable
        } else {
            Verdict::Awaited(unconfirmed)
        }
    }
}

#[cfg(test)]
mod simulation;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Digest;

    fn readers(builds: [(u64, u64); 3]) -> Readers {
        let mut readers = Readers::default();
        readers.handle_versions(Arc::new(Versions { builds: builds.into(), accepted: BTreeSet::new() }));
        readers
    }

    fn command(text: &str) -> Proposed {
        Proposed::new(&text.to_owned(), || true).unwrap()
    }

    /// Judges a command from the build 10, in a group of three voters.
    fn judge(readers: &Readers, text: &str, contact: Contact) -> Verdict {
        readers.judge(10, &command(text), |_| contact, || vec![1, 2, 3])
    }

    /// A group that has accepted texts.
    fn used_to_texts(builds: [(u64, u64); 3]) -> Readers {
        let mut readers = Readers::default();
        readers.handle_versions(Arc::new(Versions { builds: builds.into(), accepted: command("a").shape }));
        readers
    }

    #[test]
    fn only_other_builds_of_current_members_are_asked() {
        let readers = readers([(1, 10), (2, 10), (3, 20)]);
        assert_eq!(judge(&readers, "a", Contact::Disconnected), Verdict::Awaited(vec![3]));
        assert_eq!(judge(&readers, "a", Contact::Needless), Verdict::Readable);
    }

    #[test]
    fn a_reply_holds_for_all_members_with_its_build_and_only_for_its_commands() {
        let mut readers = readers([(1, 10), (2, 20), (3, 20)]);
        let rejections = [(command("b").key(), "no".to_owned())].into();
        readers.handle_reply(Reply { build: 20, readable: vec![command("a").key()], refusals: rejections });

        let judge = |text| judge(&readers, text, Contact::Connected);
        assert_eq!(judge("a"), Verdict::Readable);
        assert_eq!(judge("b"), Verdict::Rejected { member: 2, reason: "no".to_owned() });
        assert_eq!(judge("c"), Verdict::Awaited(vec![2, 3]));
    }

    #[test]
    fn a_usual_command_skips_a_minority_only_after_the_whole_time_for_its_reply() {
        let mut readers = used_to_texts([(1, 10), (2, 10), (3, 20)]);
        assert_eq!(judge(&readers, "b", Contact::Disconnected), Verdict::Readable);

        let begin = Instant::now();
        for waited in [Duration::ZERO, PROBE_TIME / 2] {
            readers.handle_probed(10, command("b").key(), begin + waited);
            assert_eq!(judge(&readers, "b", Contact::Connected), Verdict::Awaited(vec![3]));
        }
        readers.handle_probed(10, command("c").key(), begin + PROBE_TIME);
        assert_eq!(judge(&readers, "b", Contact::Connected), Verdict::Readable);

        readers.handle_reply(Reply { build: 20, readable: vec![command("c").key()], ..Reply::default() });
        readers.handle_probed(10, command("c").key(), begin + PROBE_TIME);
        readers.handle_probed(10, command("b").key(), begin + PROBE_TIME * 9);
        assert_eq!(judge(&readers, "b", Contact::Connected), Verdict::Awaited(vec![3]));
    }

    #[test]
    fn no_command_skips_members_that_a_quorum_needs() {
        let mut readers = used_to_texts([(1, 10), (2, 20), (3, 20)]);
        let begin = Instant::now();
        for waited in [Duration::ZERO, PROBE_TIME * 9] {
            readers.handle_probed(10, command("b").key(), begin + waited);
        }
        for contact in [Contact::Connected, Contact::Disconnected] {
            assert_eq!(judge(&readers, "b", contact), Verdict::Awaited(vec![2, 3]));
        }
    }

    #[test]
    fn a_larger_number_is_usual_only_if_all_members_had_its_type() {
        let shape = |number: i64| Digest::of_command(&number).unwrap().into_shape();
        for (other_build, is_usual) in [(10, true), (20, false)] {
            let mut versions = Versions { builds: [(1, 10), (2, other_build)].into(), ..Versions::default() };
            versions.accepted.extend(versions.news_in(10, &shape(255)));
            assert!(versions.is_usual(&shape(254)));
            assert_eq!([256, -1].map(|number| versions.is_usual(&shape(number))), [is_usual; 2]);
        }
    }
}
