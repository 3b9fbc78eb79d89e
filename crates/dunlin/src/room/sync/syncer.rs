//! Runs a room's sync rounds in its task. It feeds `rounds.rs` the clock, the members' calls and the parts'
//! values, and sends the resulting pushes.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_wire::sync::{Encoded, PATCH_ROUTE};
use tokio::time::Instant;

use super::failure_log::FailureLog;
use super::part::{Counts, Part, PartError, PartSpec};
use super::pushes::{Push, Stream};
use super::rounds::{Reach, Report, Rounds, Source};
use crate::context::ms;
use crate::group::{deliver, sort_for_delivery};
use crate::room::handle::node::meter::SyncMeter;
use crate::room::handle::{Room, SyncRequest, TickTime};
use crate::room::limits::PART_AUDIT_MS;
use crate::room::state::packed::PackedSync;
use crate::service::{AnyValue, is_application_name};
use crate::session::{Outgoing, Session};

/// Caps the clock value accepted from another node, because clients only read times below 2^53.
const MOVED_TIME_MAX: u64 = 1 << 52;

pub(in crate::room) type SyncSpec = Vec<(Cow<'static, str>, Box<dyn PartSpec>)>;

pub(in crate::room) struct Syncer {
    room: Room,
    rounds: Rounds<Session>,
    parts: Vec<Box<dyn Part>>,
    /// How many times application code has run in the room.
    changes: u64,
    /// The value of `changes` when the last audit began.
    audited_changes: u64,
    /// When to audit the parts that have a version, on the room's clock.
    audit_due: Option<u64>,
    /// See [`Room::use_manual_sync`].
    is_manual: bool,
    /// When the rounds began on this node, and the room's clock at that time.
    began: (Instant, u64),
    /// Whether a tick has the same period as the rounds. If so, each round runs right after that tick,
    /// because a round between ticks would delay the tick's changes.
    follows_tick: bool,
    /// The last run of the most frequent tick.
    tick: TickTime,
    failure_log: FailureLog,
    meter: SyncMeter,
}

impl Syncer {
    /// `moved` is set for a room that comes from another node.
    pub(in crate::room) fn new(
        spec: &SyncSpec,
        room: &Room,
        follows_tick: bool,
        moved: Option<&PackedSync>,
    ) -> Self {
        let (id, time) = moved.map_or_else(|| (fastrand::u32(..), 0), |moved| (moved.stream, moved.time_ms));
        let time = time.max(room.time()).min(MOVED_TIME_MAX);

        let (names, parts) = spec.iter().map(|(name, part)| (name.clone(), part.open())).unzip();
        let service = room.service().clone();
        let key = Arc::from(room.key());
        Self {
            room: room.clone(),
            meter: SyncMeter::new(&service),
            rounds: Rounds::new(Stream { id: id.to_le_bytes(), service, key, parts: names }, time),
            parts,
            changes: 0,
            audited_changes: 0,
            audit_due: None,
            is_manual: false,
            began: (Instant::now(), time),
            follows_tick,
            tick: TickTime::default(),
            failure_log: FailureLog::default(),
        }
    }

    pub(in crate::room) fn pack(&self) -> PackedSync {
        PackedSync {
            stream: u32::from_le_bytes(self.rounds.stream.id),
            time_ms: self.now().max(self.rounds.time()),
            members: self.rounds.members().map(Session::id).collect(),
        }
    }

    /// Records that application code has run.
    pub(in crate::room) fn handle_change(&mut self) {
        if self.is_manual {
            self.changes += 1;
        } else {
            self.mark_all();
        }
    }

    fn mark_all(&mut self) {
        self.changes += 1;
        self.rounds.handle_change();
    }

    pub(in crate::room) fn handle_tick(&mut self, period: Duration, is_failing: bool) {
        // Built-in services' ticks only do housekeeping.
        let is_reported = is_failing && is_application_name(self.room.service());
        self.rounds.set_tick_failing(is_reported);
        self.tick = self.tick.most_frequent(self.room.tick());
        if period == self.room.table().options.sync_every {
            self.rounds.allow_from(0);
        }
    }

    /// Runs a round if one is due, and returns when the next one is due.
    pub(in crate::room) fn poll(&mut self, value: &AnyValue) -> Option<Instant> {
        if self.poll_due() {
            self.run(value, Reach::Ready);
        }
        self.due()
    }

    /// Returns whether a round is due. If no member follows the state, events don't wait for one.
    pub(in crate::room) fn poll_due(&mut self) -> bool {
        self.take_calls();
        if self.audit_due.is_some_and(|due| due <= self.now()) {
            self.begin_audit();
        }
        if self.rounds.members().len() == 0 {
            self.room.broadcast_all(self.room.take_sync_events());
        }
        self.rounds.due().is_some_and(|due| due <= self.now())
    }

    /// Makes the next round compute the parts despite their unchanged versions.
    fn begin_audit(&mut self) {
        self.room.begin_sync_audit();
        self.handle_change();
        self.audited_changes = self.changes;
        self.audit_due = None;
    }

    pub(in crate::room) fn due(&self) -> Option<Instant> {
        let (began, time) = self.began;
        self.due_time().map(|due| began + Duration::from_millis(due.saturating_sub(time)))
    }

    /// Same as [`due`](Self::due), on the room's clock.
    pub(in crate::room) fn due_time(&self) -> Option<u64> {
        self.rounds.due().into_iter().chain(self.audit_due).min()
    }

    /// Runs a round immediately.
    pub(in crate::room) fn flush(&mut self, value: &AnyValue) {
        self.take_calls();
        self.run(value, Reach::Ready);
    }

    /// Sends all members the final state of a room that is ending.
    pub(in crate::room) fn finish(&mut self, value: &AnyValue) {
        self.take_calls();
        self.mark_all();
        self.run(value, Reach::All);
    }

    /// Builds snapshots that follow the last round, without sending them. Returns each with its recipients.
    pub(in crate::room) fn snapshots(
        &mut self,
        value: &AnyValue,
        members: Vec<Session>,
    ) -> Vec<(Bytes, Vec<Session>)> {
        let now = self.now();
        let mut rounds = self.rounds.fork();
        for member in members {
            rounds.handle_request(now, member.id().get(), member);
        }
        let counts = self.counts();
        let mut source = RoomSource { value, parts: &mut self.parts, counts };
        let (pushes, _) = rounds.run(now, Reach::All, &mut source);
        pushes.into_iter().map(|Push { body, members }| (body, members)).collect()
    }

    /// Sends removed sessions their final state.
    pub(in crate::room) fn finish_for(&mut self, value: &AnyValue, leavers: &[Session]) {
        self.take_calls();
        // A hook may have changed the value without `handle_change` being called.
        self.changes += 1;
        let now = self.now();
        let counts = self.counts();
        let mut source = RoomSource { value, parts: &mut self.parts, counts };
        let ids = leavers.iter().map(|session| session.id().get());
        let (pushes, report) = self.rounds.run_last(now, ids, &mut source);
        self.send_round(pushes, &report);
    }

    fn counts(&self) -> Counts {
        let audits = if self.room.has_sync_audits() { self.room.sync_audits() } else { 0 };
        Counts { changes: self.changes, audits }
    }

    /// The room's clock.
    fn now(&self) -> u64 {
        self.began.1.saturating_add(ms(self.began.0.elapsed()))
    }

    fn take_calls(&mut self) {
        let Some(calls) = self.room.take_sync_calls(self.follows_tick) else { return };

        for (id, time) in calls.acks {
            self.rounds.handle_ack(id.get(), time);
        }
        for id in &calls.left {
            self.rounds.handle_left(id.get());
        }
        for id in calls.returned {
            self.rounds.handle_return(self.now(), id.get());
        }

        for (member, why) in calls.requests {
            let now = self.now();
            let id = member.id().get();
            match why {
                SyncRequest::Entered => self.rounds.handle_entry(now, id, member),
                SyncRequest::Asked => self.rounds.handle_request(now, id, member),
            }
        }

        self.is_manual |= calls.has_become_manual;
        for id in calls.marked {
            self.changes += 1;
            self.rounds.handle_member_change(id.get());
        }
        if calls.is_all_marked {
            self.mark_all();
        }
        if calls.needs_round {
            self.handle_change();
            self.rounds.request_round();
        }
    }

    /// Runs a round if any member follows the state, and then sends the events that were waiting for it.
    fn run(&mut self, value: &AnyValue, reach: Reach) {
        let events = self.room.take_sync_events();
        if self.rounds.members().len() > 0 {
            let began = Instant::now();
            self.run_round(value, reach);
            self.room.table().finished_round(began.elapsed());
        }
        self.room.broadcast_all(events);
    }

    fn run_round(&mut self, value: &AnyValue, reach: Reach) {
        let began = std::time::Instant::now();
        let now = self.now();
        let counts = self.counts();
        let mut source = RoomSource { value, parts: &mut self.parts, counts };
        let time = self.tick.round_time(now, self.room.table().options.sync_every);
        let (pushes, report) = self.rounds.run(time, reach, &mut source);
        self.send_round(pushes, &report);

        // A round that only checked windows read no values, so it can't tell which keys are unused.
        if report.compared > 0 {
            for part in &mut self.parts {
                part.drop_unused(counts.changes);
            }
            if self.room.has_sync_audits() {
                self.log_missed_edits();
                self.schedule_audit(now);
            }
            self.meter.seconds.record(began.elapsed());
        }

        if !self.follows_tick {
            // Count from the end of the round, so that slow rounds leave time for calls.
            self.rounds.allow_from(self.now() + ms(self.room.table().options.sync_every));
        }
    }

    fn log_missed_edits(&mut self) {
        for (part, name) in self.parts.iter_mut().zip(&self.rounds.stream.parts) {
            if part.take_missed_edit() {
                self.room.table().log_missed_edit(&self.room, name);
            }
        }
    }

    /// A room that hasn't changed since its last audit needs no further one.
    const fn schedule_audit(&mut self, now: u64) {
        if self.audit_due.is_none() && self.changes != self.audited_changes {
            self.audit_due = Some(now + PART_AUDIT_MS);
        }
    }

    fn send_round(&mut self, pushes: Vec<Push<Session>>, report: &Report) {
        let len: usize = pushes.iter().map(|push| push.body.len() * push.members.len()).sum();
        for push in pushes {
            self.send(push);
        }
        if !report.failures.is_empty() {
            let now = self.now();
            self.failure_log.log(&self.room, &report.failures, now);
        }
        self.meter.bytes.increment(u64::try_from(len).unwrap_or(u64::MAX));
        if report.snapshots + report.skipped + report.failed > 0 {
            self.meter.snapshots.increment(report.snapshots);
            self.meter.skipped.increment(report.skipped);
            self.meter.errors.increment(report.failed);
        }
    }

    /// Sends a push. A member that misses it detects the gap from its next push.
    fn send(&self, Push { body, mut members }: Push<Session>) {
        let Ok(app) = self.room.app() else { return };
        // Sorting gives each remote gate a single frame.
        if members.iter().any(Session::is_remote) {
            sort_for_delivery(&mut members);
        }

        let mut outgoing = Outgoing::raw(&app, PATCH_ROUTE, body);
        outgoing.set_room(Some(self.room.digest()));
        if let Err(error) = deliver(&app, &members, &mut outgoing, |_| true) {
            self.room.table().log_unsynced(&self.room, None, &chain(&error));
        }
    }
}

struct RoomSource<'a> {
    value: &'a AnyValue,
    parts: &'a mut [Box<dyn Part>],
    counts: Counts,
}

impl Source<Session> for RoomSource<'_> {
    fn is_detached(&self, member: &Session) -> bool {
        member.is_detached()
    }

    fn value(&mut self, part: usize, member: &Session) -> Result<Encoded, PartError> {
        let part = self.parts.get_mut(part).expect("the rounds have the names of these parts");
        part.value(self.value, member, self.counts)
    }
}
