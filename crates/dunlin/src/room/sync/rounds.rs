//! The rounds of one room as a state machine: which members get a push, and when the next round is due.
//!
//! Knows nothing of sessions, tasks and clocks: members are values with an ID, and times are milliseconds of the room's
//! clock. `syncer.rs` drives it.
//!
//! Invariants: a member gets at most one push in a round, with all its changed parts; its bases are what it has after its
//! last push; the time grows with each round.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use dunlin_wire::sync::{ENCODED_LEN_MAX, Encoded, PUSH_LEN_MAX};

use super::part::PartError;
use super::pushes::{Added, Push, Pushes, Stream};
use super::window::Window;
use crate::room::limits::{DETACHED_CHECK_MS, OLD_BASES_LEN_MAX, SIZE_CHECK_MS, SNAPSHOT_PAUSE_MS};

/// What a round reads of the room and of its members.
pub(super) trait Source<M> {
    /// Whether the member has no connection now.
    fn is_detached(&self, member: &M) -> bool;

    /// The current value of a part for a member.
    fn value(&mut self, part: usize, member: &M) -> Result<Encoded, PartError>;
}

/// Which members get their changes in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Those that can take a push.
    Ready,
    /// All, because the room ends, and they cannot catch up later.
    All,
}

/// The name of a part, and why it cannot be sent.
type Failure = (&'static str, PartError);

/// What a round has done, for metrics and the log.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Members whose values were compared with their bases.
    pub(super) compared: u64,
    pub(super) snapshots: u64,
    /// Members that were detached, or whose window was full.
    pub(super) skipped: u64,
    /// Members that got no values because of a part.
    pub(super) failed: u64,
    /// The first such part, or one that would fail in a snapshot.
    pub(super) failure: Option<Failure>,
}

/// The members that synchronize with one room, and the times of its rounds.
#[derive(Debug)]
pub(super) struct Rounds<M> {
    stream: Stream,
    /// The members that have asked for the state, by ID.
    members: BTreeMap<u64, Subscriber<M>>,
    /// Time of the last round.
    time: u64,
    /// Whether the room may have changed since the last round.
    has_changed: bool,
    /// Time from which a member needs a round.
    needed_from: Option<u64>,
    /// Time from which a round may run; `None` from a round until [`allow_from`](Self::allow_from).
    allowed_from: Option<u64>,
    /// Time from which a round checks again whether large values still fit in a snapshot.
    size_check_from: u64,
}

/// A member that has asked for the state.
#[derive(Debug)]
struct Subscriber<M> {
    member: M,
    /// One for each part; none if the member needs a snapshot.
    bases: Vec<Encoded>,
    /// Whether the room may have changed since the bases were compared.
    is_stale: bool,
    window: Window,
    /// Earliest time of its next snapshot.
    snapshot_from: u64,
}

impl<M: Clone> Rounds<M> {
    /// `time` is that of the last round, on this node or the previous one.
    pub(super) const fn new(stream: Stream, time: u64) -> Self {
        let members = BTreeMap::new();
        let (needed_from, allowed_from) = (None, Some(0));
        Self { stream, members, time, has_changed: false, needed_from, allowed_from, size_check_from: 0 }
    }

    pub(super) const fn stream_id(&self) -> [u8; 4] {
        self.stream.id
    }

    /// Time of the last round.
    pub(super) const fn time(&self) -> u64 {
        self.time
    }

    /// The members that have asked for the state.
    pub(super) fn members(&self) -> impl ExactSizeIterator<Item = &M> {
        self.members.values().map(|subscriber| &subscriber.member)
    }

    /// A member asks for a snapshot. It has given up the pushes before, so they leave its window.
    pub(super) fn handle_request(&mut self, id: u64, member: M) {
        let subscriber = self.members.entry(id).or_insert_with(|| Subscriber {
            member,
            bases: Vec::new(),
            is_stale: true,
            window: Window::default(),
            snapshot_from: 0,
        });
        subscriber.bases.clear();
        subscriber.window.clear();
        subscriber.is_stale = true;
        self.needed_from = Some(0);
    }

    /// A member has applied all pushes up to this time.
    pub(super) fn handle_ack(&mut self, id: u64, time: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        subscriber.window.handle_ack(time);
        if subscriber.is_stale {
            self.needed_from = Some(0);
        }
    }

    pub(super) fn handle_left(&mut self, id: u64) {
        self.members.remove(&id);
    }

    /// Code of the application has run, so any part may have changed.
    pub(super) const fn handle_change(&mut self) {
        self.has_changed = true;
        self.needed_from = Some(0);
    }

    /// Lets the next round run from this time on.
    pub(super) const fn allow_from(&mut self, time: u64) {
        self.allowed_from = Some(time);
    }

    /// When the next round is due.
    pub(super) fn due(&self) -> Option<u64> {
        Some(self.needed_from?.max(self.allowed_from?)).filter(|_| !self.members.is_empty())
    }

    /// Runs a round. The caller has to send the pushes before those of the next one.
    pub(super) fn run(
        &mut self,
        now: u64,
        reach: Reach,
        source: &mut impl Source<M>,
    ) -> (Vec<Push<M>>, Report) {
        self.time = now.max(self.time + 1);
        let has_changed = std::mem::take(&mut self.has_changed);
        let mut round = Round {
            time: self.time,
            reach,
            parts: &self.stream.parts,
            source,
            values: Vec::new(),
            pushes: Pushes::new(&self.stream, self.time),
            report: Report::default(),
            size_check_from: &mut self.size_check_from,
        };
        let visit = |subscriber: &mut Subscriber<M>| {
            subscriber.is_stale |= has_changed;
            round.visit(subscriber)
        };
        self.needed_from = self.members.values_mut().filter_map(visit).min();
        self.allowed_from = None;
        let outcome = (round.pushes.finish(), round.report);
        self.drop_old_bases();
        outcome
    }

    /// Drops the oldest bases of members that are behind, until the rest is within the limit. Bases that a current member shares do not count.
    fn drop_old_bases(&mut self) {
        let old = self.members.values().filter(|member| member.is_stale).flat_map(|member| &member.bases);
        if old.map(Encoded::byte_len).sum::<usize>() <= OLD_BASES_LEN_MAX {
            return;
        }
        let (mut behind, current): (Vec<_>, Vec<_>) =
            self.members.values_mut().partition(|member| member.is_stale);
        let mut counted: HashSet<usize> =
            current.iter().flat_map(|member| &member.bases).map(Encoded::id).collect();
        behind.sort_by_key(|member| Reverse(member.window.last()));
        let mut len = 0;
        for member in behind {
            let own = member.bases.iter().filter(|base| counted.insert(base.id()));
            len += own.map(Encoded::byte_len).sum::<usize>();
            if len > OLD_BASES_LEN_MAX {
                member.bases.clear();
            }
        }
    }
}

/// A round that is running.
struct Round<'a, M, S> {
    time: u64,
    reach: Reach,
    parts: &'a [&'static str],
    source: &'a mut S,
    /// The values of the member that is visited.
    values: Vec<Encoded>,
    pushes: Pushes<'a, M>,
    report: Report,
    size_check_from: &'a mut u64,
}

impl<M: Clone, S: Source<M>> Round<'_, M, S> {
    /// Gives a member its push, if it needs one and can take it. Returns when it needs a round again, without a change or an acknowledgement.
    fn visit(&mut self, subscriber: &mut Subscriber<M>) -> Option<u64> {
        let is_stale = subscriber.is_stale;
        if !is_stale && subscriber.window.probe_due().is_none() {
            return None;
        }
        let may_skip = self.reach == Reach::Ready;
        if may_skip && self.source.is_detached(&subscriber.member) {
            self.report.skipped += u64::from(is_stale);
            return Some(self.time + DETACHED_CHECK_MS);
        }
        if is_stale {
            if may_skip && subscriber.window.is_full(self.time) {
                self.report.skipped += 1;
            } else if may_skip && subscriber.bases.is_empty() && self.time < subscriber.snapshot_from {
                return Some(subscriber.snapshot_from);
            } else if let Err(failure) = self.update(subscriber) {
                self.interrupt(subscriber, failure);
                return Some(subscriber.snapshot_from);
            }
        }
        let window = &mut subscriber.window;
        if window.probe_due()? <= self.time && window.last() < self.time {
            self.pushes.add_probe(&subscriber.member, window.last());
            window.handle_probe(self.time);
        }
        window.probe_due()
    }

    fn update(&mut self, subscriber: &mut Subscriber<M>) -> Result<(), Failure> {
        self.report.compared += 1;
        self.read_values(&subscriber.member)?;
        self.add_push(subscriber)?;
        self.check_size();
        std::mem::swap(&mut subscriber.bases, &mut self.values);
        subscriber.is_stale = false;
        Ok(())
    }

    /// The values of a member cannot be sent. It waits for a snapshot, and its client learns that its value is no longer current: no client has a push of
    /// time 0, so this one shows a missing push.
    fn interrupt(&mut self, subscriber: &mut Subscriber<M>, failure: Failure) {
        self.pushes.add_probe(&subscriber.member, 0);
        subscriber.bases.clear();
        subscriber.window.clear();
        subscriber.snapshot_from = self.time + SNAPSHOT_PAUSE_MS;
        self.report.failed += 1;
        self.report.failure.get_or_insert(failure);
    }

    /// Reports values that have grown by patches beyond what a snapshot can hold. Otherwise that would show only when the room moves.
    fn check_size(&mut self) {
        if self.time >= *self.size_check_from && self.values_len() > PUSH_LEN_MAX {
            *self.size_check_from = self.time + SIZE_CHECK_MS;
            if self.pushes.snapshot_len(&self.values) > PUSH_LEN_MAX {
                let part = self.largest_part();
                self.report.failure.get_or_insert((part, PartError::Outgrown));
            }
        }
    }

    fn values_len(&self) -> usize {
        self.values.iter().map(Encoded::byte_len).sum()
    }

    fn read_values(&mut self, member: &M) -> Result<(), Failure> {
        self.values.clear();
        for (part, name) in self.parts.iter().enumerate() {
            self.values.push(self.source.value(part, member).map_err(|error| (*name, error))?);
        }
        if self.values_len() > ENCODED_LEN_MAX {
            return Err((self.largest_part(), PartError::StateTooLong));
        }
        Ok(())
    }

    fn add_push(&mut self, subscriber: &mut Subscriber<M>) -> Result<(), Failure> {
        let Subscriber { member, bases, window, snapshot_from, .. } = subscriber;
        let mut added = self.pushes.add(member, window.last(), bases, &self.values);
        let is_snapshot = bases.is_empty() || added == Added::TooLong;
        if added == Added::TooLong && !bases.is_empty() {
            added = self.pushes.add(member, window.last(), &[], &self.values);
        }
        match added {
            Added::Push(len) => window.handle_push(self.time, len),
            Added::Unchanged => {}
            Added::TooLong => return Err((self.largest_part(), PartError::SnapshotTooLong)),
        }
        if is_snapshot {
            *snapshot_from = self.time + SNAPSHOT_PAUSE_MS;
            self.report.snapshots += 1;
        }
        Ok(())
    }

    fn largest_part(&self) -> &'static str {
        let largest = self.parts.iter().zip(&self.values).max_by_key(|(_, value)| value.byte_len());
        largest.map_or("", |(name, _)| name)
    }
}
