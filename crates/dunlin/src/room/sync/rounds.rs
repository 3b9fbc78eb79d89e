//! The rounds of one room as a state machine: which members get a push, and when the next round is due.
//!
//! Knows nothing of sessions, tasks and clocks: members are values with an ID, and times are milliseconds of the room's
//! clock. `syncer.rs` drives it.
//!
//! Invariants: a member gets at most one push in a round, with all its changed parts; its bases are what it has after its
//! last push; the time grows with each round; a part that fails keeps its base or is null, the member's value
//! names it, and the other parts continue, unless the rounds are [all or nothing](Rounds::all_or_nothing).

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use dunlin_wire::sync::{ENCODED_LEN_MAX, Encoded, PUSH_LEN_MAX};

use super::part::PartError;
use super::pushes::{Added, Push, Pushes, Stream};
use super::window::Window;
use crate::room::limits::{
    DETACHED_CHECK_MS, OLD_BASES_LEN_MAX, PART_RETRY_MS, RECENT_PUSH_MS, SIZE_CHECK_MS, SNAPSHOT_PAUSE_MS,
    SNAPSHOTS_AHEAD,
};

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
    /// All, because the room or their membership ends, and they cannot catch up later. One that may be
    /// unable to apply a patch gets a snapshot.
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
    /// Members for which a part has failed.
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
    is_all_or_nothing: bool,
}

/// A member that has asked for the state.
#[derive(Debug)]
struct Subscriber<M> {
    member: M,
    /// One for each part, and one more since a part has failed; none if the member needs a snapshot.
    bases: Vec<Encoded>,
    /// Whether the room may have changed since the bases were compared.
    is_stale: bool,
    window: Window,
    /// Time until which its snapshots count against their rate.
    snapshots_until: u64,
    /// Time until which the snapshot for its entry also answers one request.
    entered_until: u64,
    /// Whether it has made that request. Further ones get their own snapshots.
    has_asked: bool,
    /// Indexes of the parts that have failed, and the time from which they are tried again.
    failed: Vec<usize>,
    retry_from: u64,
    /// Whether it has resumed or has begun to enter again, since it last asked for a snapshot.
    has_returned: bool,
    /// When it did so, until it has got the room's time.
    returned_at: Option<u64>,
}

impl<M> Subscriber<M> {
    /// Earliest time of its next snapshot.
    const fn snapshot_from(&self) -> u64 {
        self.snapshots_until.saturating_sub(SNAPSHOTS_AHEAD * SNAPSHOT_PAUSE_MS)
    }

    /// When its failed parts are tried again, if it has any.
    fn retry_due(&self) -> Option<u64> {
        (!self.failed.is_empty()).then_some(self.retry_from)
    }

    /// When it needs a round, without a change or an acknowledgement.
    fn due(&self) -> Option<u64> {
        self.window.probe_due().into_iter().chain(self.retry_due().filter(|_| !self.is_stale)).min()
    }
}

impl<M: Clone> Rounds<M> {
    /// `time` is that of the last round, on this node or the previous one.
    pub(super) const fn new(stream: Stream, time: u64) -> Self {
        let members = BTreeMap::new();
        let (needed_from, allowed_from) = (None, Some(0));
        Self {
            stream,
            members,
            time,
            has_changed: false,
            needed_from,
            allowed_from,
            size_check_from: 0,
            is_all_or_nothing: false,
        }
    }

    /// Sets whether a part that fails interrupts the whole state of its member.
    pub(super) const fn all_or_nothing(mut self, is_so: bool) -> Self {
        self.is_all_or_nothing = is_so;
        self
    }

    /// Rounds without members that continue this stream.
    pub(super) fn fork(&self) -> Self {
        Self::new(self.stream.clone(), self.time).all_or_nothing(self.is_all_or_nothing)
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

    /// A session has entered whose client follows the state.
    pub(super) fn handle_entry(&mut self, now: u64, id: u64, member: M) {
        let subscriber = self.restart(id, member);
        (subscriber.entered_until, subscriber.has_asked) = (now + SNAPSHOT_PAUSE_MS, false);
    }

    /// A member asks for a snapshot. A client does so after each entry, because the node may be of an earlier
    /// version; the snapshot for the entry answers that request.
    pub(super) fn handle_request(&mut self, now: u64, id: u64, member: M) {
        let is_answered = |subscriber: &mut Subscriber<M>| {
            !std::mem::replace(&mut subscriber.has_asked, true) && now < subscriber.entered_until
        };
        if !self.members.get_mut(&id).is_some_and(is_answered) {
            self.restart(id, member);
        }
    }

    /// A member needs a snapshot. It has given up the pushes before, so they leave its window.
    fn restart(&mut self, id: u64, member: M) -> &mut Subscriber<M> {
        self.needed_from = Some(0);
        let subscriber = self.members.entry(id).or_insert_with(|| Subscriber {
            member,
            bases: Vec::new(),
            is_stale: true,
            window: Window::default(),
            snapshots_until: 0,
            entered_until: 0,
            has_asked: false,
            failed: Vec::new(),
            retry_from: 0,
            has_returned: false,
            returned_at: None,
        });
        subscriber.has_returned = false;
        subscriber.bases.clear();
        subscriber.failed.clear();
        subscriber.window.clear();
        subscriber.is_stale = true;
        subscriber
    }

    /// A member has applied all pushes up to this time.
    pub(super) fn handle_ack(&mut self, id: u64, time: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        subscriber.window.handle_ack(time);
        if subscriber.is_stale {
            self.needed_from = Some(0);
        }
    }

    /// A member has resumed its session, or has begun to enter again.
    pub(super) fn handle_return(&mut self, now: u64, id: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        (subscriber.has_returned, subscriber.returned_at) = (true, Some(now));
        self.needed_from = Some(0);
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
        let (has_changed, mut members) =
            (std::mem::take(&mut self.has_changed), std::mem::take(&mut self.members));
        let mut round = self.begin_round(now, reach, source);
        let visit = |subscriber: &mut Subscriber<M>| {
            subscriber.is_stale |= has_changed;
            round.visit(subscriber)
        };
        let needed_from = members.values_mut().filter_map(visit).min();
        let outcome = (round.pushes.finish(), round.report);
        (self.members, self.needed_from, self.allowed_from) = (members, needed_from, None);
        self.drop_old_bases();
        outcome
    }

    /// Runs a last round for members that leave. The rounds of the others keep their times.
    pub(super) fn run_last(
        &mut self,
        now: u64,
        ids: impl Iterator<Item = u64>,
        source: &mut impl Source<M>,
    ) -> (Vec<Push<M>>, Report) {
        let mut leaving: Vec<_> = ids.filter_map(|id| self.members.remove(&id)).collect();
        let mut round = self.begin_round(now, Reach::All, source);
        for subscriber in &mut leaving {
            round.update(subscriber);
        }
        (round.pushes.finish(), round.report)
    }

    fn begin_round<'a, S>(&'a mut self, now: u64, reach: Reach, source: &'a mut S) -> Round<'a, M, S> {
        self.time = now.max(self.time + 1);
        Round {
            time: self.time,
            reach,
            parts: &self.stream.parts,
            source,
            values: Vec::new(),
            pushes: Pushes::new(&self.stream, self.time),
            report: Report::default(),
            size_check_from: &mut self.size_check_from,
            is_all_or_nothing: self.is_all_or_nothing,
        }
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
    is_all_or_nothing: bool,
}

impl<M: Clone, S: Source<M>> Round<'_, M, S> {
    /// Gives a member its push, if it needs one and can take it. Returns when it needs a round again, without a change or an acknowledgement.
    fn visit(&mut self, subscriber: &mut Subscriber<M>) -> Option<u64> {
        subscriber.is_stale |= subscriber.retry_due().is_some_and(|due| due <= self.time);
        let (is_stale, needs_snapshot) = (subscriber.is_stale, subscriber.bases.is_empty());
        if !is_stale && subscriber.window.probe_due().is_none() && subscriber.returned_at.is_none() {
            return subscriber.due();
        }
        let may_skip = self.reach == Reach::Ready;
        // The events of this round wait for a detached member, and its first state has to precede them.
        let is_entering = needs_snapshot && self.time < subscriber.entered_until;
        if may_skip && !is_entering && self.source.is_detached(&subscriber.member) {
            self.report.skipped += u64::from(is_stale);
            return Some(self.time + DETACHED_CHECK_MS);
        }
        if is_stale {
            if may_skip && subscriber.window.is_full(self.time) {
                self.report.skipped += 1;
            } else {
                let is_early = may_skip && needs_snapshot && self.time < subscriber.snapshot_from();
                if is_early || !self.update(subscriber) {
                    return Some(subscriber.snapshot_from());
                }
            }
        }
        // The clock of a device can stand still while it sleeps. A member that is behind gets a patch soon.
        let returned_at = if subscriber.is_stale { None } else { subscriber.returned_at.take() };
        let window = &mut subscriber.window;
        let needs_time = returned_at.is_some_and(|at| window.last() + RECENT_PUSH_MS <= at);
        let is_due = window.probe_due().is_some_and(|due| due <= self.time);
        if (needs_time || is_due) && window.last() < self.time {
            self.pushes.add_probe(&subscriber.member, window.last());
            window.handle_probe(self.time);
        }
        subscriber.due()
    }

    /// Adds the member's push. `false`: its state is interrupted.
    fn update(&mut self, subscriber: &mut Subscriber<M>) -> bool {
        self.report.compared += 1;
        if subscriber.retry_from <= self.time || self.reach == Reach::All {
            subscriber.failed.clear();
        }
        let failed_before = subscriber.failed.len();
        self.read_values(subscriber);
        loop {
            if self.is_all_or_nothing && !subscriber.failed.is_empty() {
                self.interrupt(subscriber);
                return false;
            }
            let Err(error) = self.add_push(subscriber) else { break };
            // The largest part falls back to its base, and then to null. So each turn makes the push shorter.
            let part = self.largest_part();
            let base = subscriber.bases.get(part).filter(|_| !subscriber.failed.contains(&part));
            let replacement = base.cloned().unwrap_or_else(null);
            *self.values.get_mut(part).expect("each part has a value") = replacement;
            self.fail(subscriber, part, error);
        }
        self.report.failed += u64::from(subscriber.failed.len() > failed_before);
        self.check_size();
        std::mem::swap(&mut subscriber.bases, &mut self.values);
        subscriber.is_stale = false;
        true
    }

    /// Lets a member wait for a snapshot, and shows its client that the value is no longer current: no push
    /// has the time 0, so a probe that follows that time reveals a missing push.
    fn interrupt(&mut self, subscriber: &mut Subscriber<M>) {
        self.pushes.add_probe(&subscriber.member, 0);
        subscriber.bases.clear();
        subscriber.failed.clear();
        subscriber.window.clear();
        // The client asks for a snapshot at once. This uses up its burst, so the next attempt has to wait.
        subscriber.snapshots_until = self.time + (SNAPSHOTS_AHEAD + 1) * SNAPSHOT_PAUSE_MS;
        self.report.failed += 1;
    }

    /// A part cannot be sent to a member.
    fn fail(&mut self, subscriber: &mut Subscriber<M>, part: usize, error: PartError) {
        if subscriber.failed.is_empty() {
            subscriber.retry_from = self.time + PART_RETRY_MS;
        }
        if let Err(at) = subscriber.failed.binary_search(&part) {
            subscriber.failed.insert(at, part);
        }
        let name = self.name_of(part);
        self.report.failure.get_or_insert((name, error));
    }

    /// Reports values that have grown by patches beyond what a snapshot can hold. Otherwise that would show only when the room moves.
    fn check_size(&mut self) {
        if self.time >= *self.size_check_from && self.values_len() > PUSH_LEN_MAX {
            *self.size_check_from = self.time + SIZE_CHECK_MS;
            if self.pushes.snapshot_len(&self.values) > PUSH_LEN_MAX {
                let part = self.name_of(self.largest_part());
                self.report.failure.get_or_insert((part, PartError::Outgrown));
            }
        }
    }

    fn values_len(&self) -> usize {
        self.values.iter().map(Encoded::byte_len).sum()
    }

    fn read_values(&mut self, subscriber: &mut Subscriber<M>) {
        self.values.clear();
        for part in 0..self.parts.len() {
            let read =
                (!subscriber.failed.contains(&part)).then(|| self.source.value(part, &subscriber.member));
            let value = read.and_then(|read| read.map_err(|error| self.fail(subscriber, part, error)).ok());
            self.values.push(value.or_else(|| subscriber.bases.get(part).cloned()).unwrap_or_else(null));
        }
    }

    /// Adds the names of the failed parts to the values. A patch cannot remove a part, so the list stays
    /// until the next snapshot.
    fn list_failed(&mut self, Subscriber { failed, bases, .. }: &Subscriber<M>) {
        self.values.truncate(self.parts.len());
        let base = bases.get(self.parts.len());
        if base.is_some() || !failed.is_empty() {
            let names: Vec<_> = failed.iter().map(|part| self.name_of(*part)).collect();
            self.values.push(Encoded::new(&names, base).expect("a list of names can be serialized"));
        }
    }

    fn add_push(&mut self, subscriber: &mut Subscriber<M>) -> Result<(), PartError> {
        self.list_failed(subscriber);
        if self.values_len() > ENCODED_LEN_MAX {
            return Err(PartError::StateTooLong);
        }
        // A patch cannot add a part either.
        let may_patch = subscriber.bases.len() == self.values.len() && !self.needs_last_snapshot(subscriber);
        let Subscriber { member, bases, window, snapshots_until, .. } = subscriber;
        let patch = may_patch.then(|| self.pushes.add(member, window.last(), bases, &self.values));
        let patch = patch.filter(|added| *added != Added::TooLong);
        match patch.unwrap_or_else(|| self.pushes.add(member, window.last(), &[], &self.values)) {
            Added::Push(len) => window.handle_push(self.time, len),
            Added::Unchanged => {}
            Added::TooLong => return Err(PartError::SnapshotTooLong),
        }
        if patch.is_none() {
            // Snapshots that replace long patches are not limited, and must not delay a requested one for long.
            let ahead = self.time + SNAPSHOTS_AHEAD * SNAPSHOT_PAUSE_MS;
            *snapshots_until = (*snapshots_until).clamp(self.time, ahead) + SNAPSHOT_PAUSE_MS;
            self.report.snapshots += 1;
        }
        Ok(())
    }

    /// Whether this is the last push for a member that may lack an earlier one, and a snapshot fits.
    fn needs_last_snapshot(&mut self, subscriber: &Subscriber<M>) -> bool {
        let Subscriber { member, window, has_returned, .. } = subscriber;
        self.reach == Reach::All
            && (*has_returned || window.may_have_lost(self.time) || self.source.is_detached(member))
            && self.pushes.snapshot_len(&self.values) <= PUSH_LEN_MAX
    }

    fn largest_part(&self) -> usize {
        let parts = self.values.iter().take(self.parts.len()).enumerate();
        parts.max_by_key(|(_, value)| value.byte_len()).map_or(0, |(part, _)| part)
    }

    fn name_of(&self, part: usize) -> &'static str {
        self.parts.get(part).copied().unwrap_or_default()
    }
}

fn null() -> Encoded {
    Encoded::new(&None::<bool>, None).expect("null can be serialized")
}
