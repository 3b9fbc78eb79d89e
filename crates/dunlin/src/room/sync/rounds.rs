//! The state machine for a room's sync rounds: which members receive a push, and when the next round is due.
//!
//! It knows nothing of sessions, tasks or clocks. Members are opaque values with an ID, and times are
//! milliseconds on the room's clock. `syncer.rs` drives it.
//!
//! Invariants: a member receives at most one push per round, with all of its changed parts; its bases equal
//! its state after its last push; each round has a later time. A failed part keeps its base (or is null) and
//! is listed in the member's state, while the other parts continue.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use dunlin_wire::sync::{ENCODED_LEN_MAX, Encoded, FAILED_TICK, PUSH_LEN_MAX};
use smallvec::SmallVec;

use super::part::PartError;
use super::pushes::{Added, Push, Pushes, Stream};
use super::window::Window;
use crate::room::limits::{
    DETACHED_CHECK_MS, OLD_BASES_LEN_MAX, PART_RETRY_MS, RECENT_PUSH_MS, SIZE_CHECK_MS, SNAPSHOT_PAUSE_MS,
    SNAPSHOTS_AHEAD,
};

/// Gives a round read access to the room and its members.
pub(super) trait Source<M> {
    /// Whether the member is currently disconnected.
    fn is_detached(&self, member: &M) -> bool;

    fn value(&mut self, part: usize, member: &M) -> Result<Encoded, PartError>;
}

/// Which members receive their changes in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only those that are ready for a push.
    Ready,
    /// All of them, because the room or their membership is ending and they can't catch up later. A member
    /// that might be unable to apply a patch receives a snapshot.
    All,
}

/// One member's value of each part. Most rooms have a single part.
type Values = SmallVec<Encoded, 1>;

pub(super) type Failure = (Cow<'static, str>, PartError);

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
    /// Each such part's first error, and a part that would fail in a snapshot.
    pub(super) failures: Vec<Failure>,
}

impl Report {
    fn add_failure(&mut self, part: Cow<'static, str>, error: PartError) {
        if self.failures.iter().all(|(known, _)| *known != part) {
            self.failures.push((part, error));
        }
    }
}

#[derive(Debug)]
pub(super) struct Rounds<M> {
    pub(super) stream: Stream,
    /// The members that have asked for the state, by ID.
    members: BTreeMap<u64, Subscriber<M>>,
    /// The only members that need a visit unless the whole room changes. `None` after such a change, so that
    /// a room that always changes doesn't pay for the list.
    unsettled: Option<BTreeSet<u64>>,
    /// The time of the last round.
    time: u64,
    /// Whether the room may have changed since the last round.
    has_changed: bool,
    /// The earliest time at which any member needs a round.
    needed_from: Option<u64>,
    /// The earliest time for the next round. `None` between a round and [`allow_from`](Self::allow_from).
    allowed_from: Option<u64>,
    /// When to check again that large values still fit in a snapshot.
    size_check_from: u64,
    is_tick_failing: bool,
}

/// A member that has asked for the state.
#[derive(Debug)]
struct Subscriber<M> {
    member: M,
    /// One per part, plus the list of failed parts once one has failed. Empty if the member needs a snapshot.
    bases: Values,
    /// Whether the room may have changed since the bases were compared.
    is_stale: bool,
    window: Window,
    /// The time until which its past snapshots count against the snapshot rate limit.
    snapshots_until: u64,
    /// Until this time, the snapshot sent on entry also satisfies one snapshot request.
    entered_until: u64,
    /// Whether it has made that request. Further ones get their own snapshots.
    has_asked: bool,
    /// The indexes of the failed parts, which are retried from `retry_from` on.
    failed: Vec<usize>,
    retry_from: u64,
    /// Whether it has resumed or started to re-enter since it last requested a snapshot.
    has_returned: bool,
    /// When it returned. Cleared once it has been sent the room's time.
    returned_at: Option<u64>,
}

impl<M> Subscriber<M> {
    const fn snapshot_from(&self) -> u64 {
        self.snapshots_until.saturating_sub(SNAPSHOTS_AHEAD * SNAPSHOT_PAUSE_MS)
    }

    fn retry_due(&self) -> Option<u64> {
        if self.failed.is_empty() { None } else { Some(self.retry_from) }
    }

    /// When it next needs a round, even if no change or acknowledgement arrives.
    fn due(&self) -> Option<u64> {
        let retry_due = if self.is_stale { None } else { self.retry_due() };
        self.window.probe_due().into_iter().chain(retry_due).min()
    }
}

impl<M: Clone> Rounds<M> {
    /// `time` is the time of the last round, on this node or the previous one.
    pub(super) const fn new(stream: Stream, time: u64) -> Self {
        let members = BTreeMap::new();
        let needed_from = None;
        let allowed_from = Some(0);
        Self {
            stream,
            members,
            unsettled: None,
            time,
            has_changed: false,
            needed_from,
            allowed_from,
            size_check_from: 0,
            is_tick_failing: false,
        }
    }

    /// Returns a copy without members that continues the same stream.
    pub(super) fn fork(&self) -> Self {
        Self::new(self.stream.clone(), self.time)
    }

    pub(super) const fn time(&self) -> u64 {
        self.time
    }

    pub(super) fn members(&self) -> impl ExactSizeIterator<Item = &M> {
        self.members.values().map(|subscriber| &subscriber.member)
    }

    /// Subscribes a session that has just entered and whose client follows the state.
    pub(super) fn handle_entry(&mut self, now: u64, id: u64, member: M) {
        let subscriber = self.restart(id, member);
        subscriber.entered_until = now + SNAPSHOT_PAUSE_MS;
        subscriber.has_asked = false;
    }

    /// Handles a snapshot request. Clients send one after every entry, and the snapshot sent on entry
    /// satisfies that request.
    pub(super) fn handle_request(&mut self, now: u64, id: u64, member: M) {
        let has_response = |subscriber: &mut Subscriber<M>| {
            !std::mem::replace(&mut subscriber.has_asked, true) && now < subscriber.entered_until
        };
        if !self.members.get_mut(&id).is_some_and(has_response) {
            self.restart(id, member);
        }
    }

    /// Schedules a snapshot. The member has given up on the previous pushes, so they leave its window.
    fn restart(&mut self, id: u64, member: M) -> &mut Subscriber<M> {
        self.unsettle(id);
        let subscriber = self.members.entry(id).or_insert_with(|| Subscriber {
            member,
            bases: Values::new(),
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

    /// Records that a member has applied all pushes up to `time`.
    pub(super) fn handle_ack(&mut self, id: u64, time: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        subscriber.window.handle_ack(time);
        if subscriber.is_stale {
            self.needed_from = Some(0);
        }
    }

    /// Records that a member has resumed its session or started to re-enter.
    pub(super) fn handle_return(&mut self, now: u64, id: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        subscriber.has_returned = true;
        subscriber.returned_at = Some(now);
        subscriber.window.handle_return(now);
        self.unsettle(id);
    }

    pub(super) fn handle_left(&mut self, id: u64) {
        self.members.remove(&id);
    }

    /// Records that application code has run, so any part may have changed.
    pub(super) const fn handle_change(&mut self) {
        self.has_changed = true;
        self.request_round();
    }

    /// Records that only this member's parts may have changed.
    pub(super) fn handle_member_change(&mut self, id: u64) {
        let Some(subscriber) = self.members.get_mut(&id) else { return };
        subscriber.is_stale = true;
        self.unsettle(id);
    }

    pub(super) const fn request_round(&mut self) {
        self.needed_from = Some(0);
    }

    /// Requests a round that visits this member.
    fn unsettle(&mut self, id: u64) {
        self.request_round();
        if let Some(unsettled) = &mut self.unsettled {
            unsettled.insert(id);
        }
    }

    /// Sets whether the tick is listed among the failed parts.
    pub(super) const fn set_tick_failing(&mut self, is_failing: bool) {
        if self.is_tick_failing != is_failing {
            self.is_tick_failing = is_failing;
            self.handle_change();
        }
    }

    pub(super) const fn allow_from(&mut self, time: u64) {
        self.allowed_from = Some(time);
    }

    pub(super) fn due(&self) -> Option<u64> {
        if self.members.is_empty() {
            return None;
        }
        Some(self.needed_from?.max(self.allowed_from?))
    }

    /// Runs a round. The caller must send its pushes before those of the next round.
    pub(super) fn run(
        &mut self,
        now: u64,
        reach: Reach,
        source: &mut impl Source<M>,
    ) -> (Vec<Push<M>>, Report) {
        let has_changed = std::mem::take(&mut self.has_changed);
        let mut members = std::mem::take(&mut self.members);
        let listed = self.unsettled.take().filter(|_| !has_changed);
        let visit_count = listed.as_ref().map_or(members.len(), BTreeSet::len);
        let mut round = self.begin_round(now, reach, visit_count, source);

        let mut needed_from: Option<u64> = None;
        let mut is_any_behind = false;
        let mut unsettled = BTreeSet::new();
        let mut visit = |id: u64, subscriber: &mut Subscriber<M>| {
            subscriber.is_stale |= has_changed;
            let due = round.visit(subscriber);
            if let Some(due) = due {
                needed_from = Some(due.min(needed_from.unwrap_or(due)));
            }
            is_any_behind |= subscriber.is_stale;
            if !has_changed && (due.is_some() || subscriber.is_stale) {
                unsettled.insert(id);
            }
        };

        if let Some(listed) = listed {
            for id in listed {
                if let Some(subscriber) = members.get_mut(&id) {
                    visit(id, subscriber);
                }
            }
        } else {
            for (id, subscriber) in &mut members {
                visit(*id, subscriber);
            }
        }
        let outcome = (round.pushes.finish(), round.report);

        self.members = members;
        self.unsettled = if has_changed { None } else { Some(unsettled) };
        self.needed_from = needed_from;
        self.allowed_from = None;
        if is_any_behind {
            self.drop_old_bases();
        }
        outcome
    }

    /// Runs a final round for members that are leaving. It doesn't affect the other members' schedule.
    pub(super) fn run_last(
        &mut self,
        now: u64,
        ids: impl Iterator<Item = u64>,
        source: &mut impl Source<M>,
    ) -> (Vec<Push<M>>, Report) {
        let mut leaving: Vec<_> = ids.filter_map(|id| self.members.remove(&id)).collect();
        let mut round = self.begin_round(now, Reach::All, leaving.len(), source);
        for subscriber in &mut leaving {
            round.update(subscriber);
        }
        (round.pushes.finish(), round.report)
    }

    fn begin_round<'a, S>(
        &'a mut self,
        now: u64,
        reach: Reach,
        member_count: usize,
        source: &'a mut S,
    ) -> Round<'a, M, S> {
        self.time = now.max(self.time + 1);
        Round {
            time: self.time,
            reach,
            parts: &self.stream.parts,
            source,
            values: Values::new(),
            pushes: Pushes::new(&self.stream, self.time, member_count),
            report: Report::default(),
            size_check_from: &mut self.size_check_from,
            is_tick_failing: self.is_tick_failing,
        }
    }

    /// Limits the memory of lagging members' bases by dropping the oldest. Bases shared with an up-to-date
    /// member don't count.
    #[cold]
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

struct Round<'a, M, S> {
    time: u64,
    reach: Reach,
    parts: &'a [Cow<'static, str>],
    source: &'a mut S,
    /// The values of the member being visited.
    values: Values,
    pushes: Pushes<'a, M>,
    report: Report,
    size_check_from: &'a mut u64,
    is_tick_failing: bool,
}

impl<M: Clone, S: Source<M>> Round<'_, M, S> {
    /// Adds a member's push, if it needs one and is ready for it. Returns when the member next needs a round,
    /// even if no change or acknowledgement arrives.
    fn visit(&mut self, subscriber: &mut Subscriber<M>) -> Option<u64> {
        subscriber.is_stale |= subscriber.retry_due().is_some_and(|due| due <= self.time);
        let is_stale = subscriber.is_stale;
        let needs_snapshot = subscriber.bases.is_empty();
        if !is_stale && subscriber.window.probe_due().is_none() && subscriber.returned_at.is_none() {
            return subscriber.due();
        }

        let may_skip = self.reach == Reach::Ready;
        // This round's events are buffered for a detached member, and its first state must precede them.
        let is_entering = needs_snapshot && self.time < subscriber.entered_until;
        if may_skip && !is_entering && self.source.is_detached(&subscriber.member) {
            self.report.skipped += u64::from(is_stale);
            return Some(self.time + DETACHED_CHECK_MS);
        }

        if is_stale {
            if may_skip && subscriber.window.is_full(self.time) {
                self.report.skipped += 1;
            } else if may_skip && needs_snapshot && self.time < subscriber.snapshot_from() {
                return Some(subscriber.snapshot_from());
            } else {
                self.update(subscriber);
            }
        }

        // A device's clock can stop while it sleeps, so resend the time. A stale member's patch will carry
        // it.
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

    /// Adds the member's push.
    fn update(&mut self, subscriber: &mut Subscriber<M>) {
        self.report.compared += 1;
        if subscriber.retry_from <= self.time || self.reach == Reach::All {
            subscriber.failed.clear();
        }
        let failed_before = subscriber.failed.len();
        self.read_values(subscriber);

        while let Err(error) = self.add_push(subscriber) {
            // Replace the largest part with its base, and then with null, until the push fits.
            let part = self.largest_part();
            let replacement = match subscriber.bases.get(part) {
                Some(base) if !subscriber.failed.contains(&part) => base.clone(),
                _ => null(),
            };
            *self.values.get_mut(part).expect("each part has a value") = replacement;
            self.fail(subscriber, part, error);
        }

        self.report.failed += u64::from(subscriber.failed.len() > failed_before);
        self.check_size();
        std::mem::swap(&mut subscriber.bases, &mut self.values);
        subscriber.is_stale = false;
    }

    #[cold]
    fn fail(&mut self, subscriber: &mut Subscriber<M>, part: usize, error: PartError) {
        if subscriber.failed.is_empty() {
            subscriber.retry_from = self.time + PART_RETRY_MS;
        }
        if let Err(at) = subscriber.failed.binary_search(&part) {
            subscriber.failed.insert(at, part);
        }
        let name = self.name_of(part);
        self.report.add_failure(name, error);
    }

    /// Reports state that patches have grown too large for a snapshot, before a move runs into that.
    fn check_size(&mut self) {
        if self.time >= *self.size_check_from && self.values_len() > PUSH_LEN_MAX {
            *self.size_check_from = self.time + SIZE_CHECK_MS;
            if self.pushes.snapshot_len(&self.values) > PUSH_LEN_MAX {
                let part = self.name_of(self.largest_part());
                self.report.add_failure(part, PartError::Outgrown);
            }
        }
    }

    fn values_len(&self) -> usize {
        self.values.iter().map(Encoded::byte_len).sum()
    }

    fn read_values(&mut self, subscriber: &mut Subscriber<M>) {
        self.values.clear();
        for part in 0..self.parts.len() {
            // A failed part keeps its base.
            let value = self.read_value(subscriber, part);
            self.values.push(value.or_else(|| subscriber.bases.get(part).cloned()).unwrap_or_else(null));
        }
    }

    /// Returns `None` if the part fails now, or is waiting for its retry.
    fn read_value(&mut self, subscriber: &mut Subscriber<M>, part: usize) -> Option<Encoded> {
        if subscriber.failed.binary_search(&part).is_ok() {
            return None;
        }

        match self.source.value(part, &subscriber.member) {
            Ok(value) => Some(value),
            Err(error) => {
                self.fail(subscriber, part, error);
                None
            }
        }
    }

    /// Adds the names of the failed parts to the values. A patch cannot remove a part, so the list stays
    /// until the next snapshot.
    fn list_failed(&mut self, Subscriber { failed, bases, .. }: &Subscriber<M>) {
        self.values.truncate(self.parts.len());
        let base = bases.get(self.parts.len());
        let tick = if self.is_tick_failing { Some(FAILED_TICK) } else { None };
        if base.is_some() || !failed.is_empty() || tick.is_some() {
            let names: Vec<_> =
                failed.iter().map(|part| self.name_of(*part)).chain(tick.map(Cow::Borrowed)).collect();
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
        let patch =
            if may_patch { Some(self.pushes.add(member, window.last(), bases, &self.values)) } else { None };
        let is_snapshot = matches!(patch, None | Some(Added::TooLong));
        let added = match patch {
            Some(added) if !is_snapshot => added,
            _ => self.pushes.add(member, window.last(), &[], &self.values),
        };

        match added {
            Added::Push(len) => window.handle_push(self.time, len),
            Added::Unchanged => {}
            Added::TooLong => return Err(PartError::SnapshotTooLong),
        }

        if is_snapshot {
            // Snapshots that replace long patches aren't rate limited, so cap how long they can delay a
            // requested one.
            let ahead = self.time + SNAPSHOTS_AHEAD * SNAPSHOT_PAUSE_MS;
            *snapshots_until = (*snapshots_until).clamp(self.time, ahead) + SNAPSHOT_PAUSE_MS;
            self.report.snapshots += 1;
        }
        Ok(())
    }

    /// Whether this is the final push to a member that may have missed a previous one, and a snapshot fits.
    fn needs_last_snapshot(&mut self, subscriber: &Subscriber<M>) -> bool {
        let Subscriber { member, window, has_returned, .. } = subscriber;
        self.reach == Reach::All
            && (*has_returned || window.may_have_lost() || self.source.is_detached(member))
            && self.pushes.snapshot_len(&self.values) <= PUSH_LEN_MAX
    }

    fn largest_part(&self) -> usize {
        let parts = self.values.iter().take(self.parts.len()).enumerate();
        parts.max_by_key(|(_, value)| value.byte_len()).map_or(0, |(part, _)| part)
    }

    fn name_of(&self, part: usize) -> Cow<'static, str> {
        self.parts.get(part).cloned().unwrap_or_default()
    }
}

#[cold]
fn null() -> Encoded {
    Encoded::new(&None::<bool>, None).expect("null can be serialized")
}
