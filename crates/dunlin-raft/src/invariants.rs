//! Raft's invariants. Debug builds assert the per-member ones after each input, and simulations check the
//! group-wide ones.

use std::collections::BTreeMap;

use dunlin_ids::MemberId;
use dunlin_raftpb::{Entry, LogIndex, Term};

use crate::log::EntryId;
use crate::{Raft, Role};

/// A violation of one of Raft's guarantees.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A member is in a state that should be unreachable.
    #[error("member {member} violates an invariant: {invariant}")]
    Invariant {
        /// The member.
        member: u64,
        /// The invariant that was violated.
        invariant: &'static str,
    },
    /// Two members lead the same term.
    #[error("members {leaders:?} are both leaders in term {term}")]
    TwoLeaders {
        /// The term.
        term: Term,
        /// The members.
        leaders: [u64; 2],
    },
    /// An elected leader is missing a committed entry.
    #[error("leader {leader} of term {term} lacks the committed entry {index}")]
    EntryLacking {
        /// The leader.
        leader: u64,
        /// Its term.
        term: Term,
        /// Index of the entry.
        index: LogIndex,
    },
    /// Two entries with the same term and index differ, or follow entries that differ.
    #[error("logs differ at index {} of term {}", position.index, position.term)]
    LogsDiffer {
        /// Position of the entries.
        position: EntryId,
    },
    /// Different entries were committed at the same index.
    #[error("the committed entry {index} was replaced")]
    CommitReplaced {
        /// The index.
        index: LogIndex,
    },
}

impl Raft {
    /// Panics in debug builds if this member violates an invariant.
    pub(crate) fn check_invariants(&self) {
        if cfg!(debug_assertions) {
            let broken = self.broken_invariant();
            assert!(broken.is_none(), "{broken:?} does not hold: {self:?}");
        }
    }

    /// Returns the first violated invariant, if any.
    fn broken_invariant(&self) -> Option<&'static str> {
        let Self { term, vote, role, leader, log, applying, .. } = self;
        let me = self.id();
        let leads = *role == Role::Leader;
        let has_sound_progress = || self.members.iter().all(|(_, progress)| progress.matched < progress.next);
        let is_applied_in_order = applying.applied() <= applying.handed_out();

        let invariants = [
            (
                is_applied_in_order && applying.handed_out() <= log.committed(),
                "only committed entries are applied",
            ),
            (log.committed() <= log.last_index(), "only existing entries are committed"),
            (
                log.is_in_order(),
                "entries are handed out before they are durable, and durable before they are compacted",
            ),
            (log.last_id().term <= *term, "the log does not end in a later term"),
            (!leads || (*leader, *vote) == (me, me), "a leader has its own vote"),
            (!leads || log.last_id().term == *term, "a leader begins its term with an entry"),
            (!leads || has_sound_progress(), "no member is sent entries that it has acknowledged"),
            (
                *role != Role::Candidate || (*leader, *vote) == (MemberId::NONE, me),
                "a candidate votes for itself",
            ),
            (
                *role != Role::PreCandidate || *leader == MemberId::NONE,
                "a member with a leader does not campaign",
            ),
        ];
        invariants.into_iter().find(|(holds, _)| !holds).map(|(_, invariant)| invariant)
    }
}

/// Checks Raft's guarantees across all members of a simulated group. It retains the data of every entry it
/// has seen.
///
/// - Each member upholds its local invariants.
/// - At most one member leads a term.
/// - Logs match: entries with the same term and index are identical, and so are their predecessors.
/// - A committed entry is never replaced, and every later leader has it.
#[derive(Debug, Clone, Default)]
pub struct GroupCheck {
    leaders: BTreeMap<Term, MemberId>,
    /// Entries by position, each with its predecessor's term.
    entries: BTreeMap<EntryId, (Entry, Option<Term>)>,
    /// Terms of the committed entries by index, with the term in which they were known to be committed.
    committed: BTreeMap<LogIndex, (Term, Term)>,
    /// Each member's commit index at the last check.
    checked: BTreeMap<MemberId, LogIndex>,
}

impl GroupCheck {
    /// Checks a member after it has changed.
    ///
    /// # Errors
    ///
    /// Returns [`Violation`] if a guarantee is broken.
    pub fn check(&mut self, member: &Raft) -> Result<(), Violation> {
        if let Some(invariant) = member.broken_invariant() {
            return Err(Violation::Invariant { member: member.config.id, invariant });
        }
        self.check_log(member)?;
        self.check_committed(member)?;
        if member.role == Role::Leader { self.check_leader(member) } else { Ok(()) }
    }

    fn check_leader(&mut self, member: &Raft) -> Result<(), Violation> {
        let me = member.id();
        let term = member.term;
        match self.leaders.get(&term) {
            Some(leader) if *leader == me => return Ok(()),
            Some(leader) => return Err(Violation::TwoLeaders { term, leaders: [leader.0, me.0] }),
            None => self.leaders.insert(term, me),
        };
        let mut committed = self.committed.range(member.log.first_index()..);
        let lacking = committed.find(|(index, (entry_term, known_in))| {
            *known_in < term && member.log.term(**index) != Some(*entry_term)
        });
        lacking
            .map_or(Ok(()), |(index, _)| Err(Violation::EntryLacking { leader: me.0, term, index: *index }))
    }

    /// Entries that were committed at the last check can't have changed.
    fn check_log(&mut self, member: &Raft) -> Result<(), Violation> {
        let checked = self.checked.get(&member.id()).copied().unwrap_or(0);
        for entry in member.entries().rev().take_while(|entry| entry.index > checked) {
            let position = EntryId::of(entry);
            let previous = member.log.term(position.index - 1);
            let known = self.entries.entry(position).or_insert_with(|| (entry.clone(), previous));
            if known.0 != *entry || known.1 != previous {
                return Err(Violation::LogsDiffer { position });
            }
        }
        Ok(())
    }

    fn check_committed(&mut self, member: &Raft) -> Result<(), Violation> {
        let log = &member.log;
        let term = member.term;
        let checked = self.checked.insert(member.id(), log.committed()).unwrap_or(0);
        for index in checked.max(log.first_index() - 1) + 1..=log.committed() {
            if let Some(entry_term) = log.term(index) {
                let (known, _) = *self.committed.entry(index).or_insert((entry_term, term));
                if known != entry_term {
                    return Err(Violation::CommitReplaced { index });
                }
            }
        }
        Ok(())
    }
}
