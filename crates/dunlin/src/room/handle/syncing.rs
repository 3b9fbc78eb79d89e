//! The inbox for a room's next sync round: members' sync calls, queued events and removed sessions. Read
//! next: `sync/syncer.rs`, which runs the rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_wire::sync::SYNC_METHOD;
use parking_lot::MutexGuard;

use super::membership::Membership;
use super::{OWN_ROOM, Room};
use crate::context::ms;
use crate::error::Result;
use crate::event::Event;
use crate::group::{BroadcastError, deliver, sort_for_delivery};
use crate::room::limits::SYNC_EVENTS_MAX;
use crate::room::state::event::{RoomCalled, RoomLeft, RoomOpened};
use crate::room::state::packed::{Opening, PackedRoom};
use crate::room::state::receipts::Receipts;
use crate::room::state::session_rooms::SessionRooms;
use crate::room::state::{Parting, rejection};
use crate::service::{Call, CallKind};
use crate::session::{Outgoing, PushContent, PushError, SendQueue, Session, SessionId};

tokio::task_local! {
    /// Set within [`Room::read_parts`].
    static READING_PARTS: ();
}

#[derive(Default)]
pub(super) struct Inbox {
    calls: SyncCalls,
    events: EventQueue,
    farewells: Vec<Farewell>,
    receipts: Receipts,
    /// Whether rounds run only after ticks. An acknowledgment then needs no wakeup of its own.
    follows_tick: bool,
    /// See [`Room::use_manual_sync`].
    is_manual: bool,
    /// See [`Room::outside_changes`].
    outside_changes: u64,
    /// See [`Room::sync_audits`].
    audits: u64,
}

/// An event to send after the next round.
pub(in crate::room) struct WaitingEvent {
    content: PushContent<'static>,
    /// `None` means everyone who is in the room at that time.
    receivers: Option<Vec<Session>>,
}

/// A removed session that has yet to receive its events and `$room.left`.
pub(in crate::room) struct Farewell {
    pub(in crate::room) session: Session,
    /// Whether its final state precedes them.
    pub(in crate::room) has_last_round: bool,
    events: EventQueue,
    notice: RoomLeft,
}

/// Why a session needs a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum SyncRequest {
    /// It has entered, and its client announced that it subscribes to the state.
    Entered,
    /// It has called `$sync`, has followed the room to this node, or has entered a room with its own order.
    Asked,
}

/// What has arrived since the room's task last checked.
#[derive(Default)]
pub(in crate::room) struct SyncCalls {
    /// Sessions that left without a last round. Any that are also in `requests` have reentered since.
    pub(in crate::room) left: Vec<SessionId>,
    /// Sessions that need a snapshot.
    pub(in crate::room) requests: Vec<(Session, SyncRequest)>,
    /// The latest time that each member has acknowledged.
    pub(in crate::room) acks: BTreeMap<SessionId, u64>,
    /// Sessions that may have missed pushes, because they resumed or reentered.
    pub(in crate::room) returned: BTreeSet<SessionId>,
    /// Whether events wait for a round, or something that a part may read has changed.
    pub(in crate::room) needs_round: bool,
    /// Whether the room has switched to [manual sync](Room::use_manual_sync).
    pub(in crate::room) has_become_manual: bool,
    /// With manual sync: the sessions whose parts have changed.
    pub(in crate::room) marked: BTreeSet<SessionId>,
    /// With manual sync: whether everyone's parts have changed.
    pub(in crate::room) is_all_marked: bool,
}

impl SyncCalls {
    fn is_empty(&self) -> bool {
        let Self { left, requests, acks, returned, needs_round, has_become_manual, marked, is_all_marked } =
            self;
        let has_marks = *has_become_manual || !marked.is_empty() || *is_all_marked;
        left.is_empty()
            && requests.is_empty()
            && acks.is_empty()
            && returned.is_empty()
            && !needs_round
            && !has_marks
    }
}

impl Inbox {
    /// Records that a session has left, and takes part in no further round.
    pub(super) fn handle_left(&mut self, session: &Session) {
        self.receipts.handle_left(session.id().get());
        self.calls.requests.retain(|(other, _)| other.id() != session.id());
        self.calls.left.push(session.id());
    }

    /// Records that a session has left, and still receives the events queued so far.
    pub(super) fn add_farewell(&mut self, session: &Session, notice: RoomLeft, parting: Parting) {
        let has_last_round = parting == Parting::WithLastState;
        if has_last_round {
            self.receipts.handle_left(session.id().get());
        } else {
            self.handle_left(session);
        }

        let is_receiver = |receivers: &Vec<Session>| receivers.iter().any(|other| other.id() == session.id());
        let mut events = EventQueue::default();
        for event in &self.events.queued {
            if event.receivers.as_ref().is_none_or(is_receiver) {
                events.append(event.clone());
            }
        }
        self.farewells.push(Farewell { session: session.clone(), has_last_round, events, notice });
    }

    fn farewell_of(&mut self, session: &Session) -> Option<&mut Farewell> {
        self.farewells.iter_mut().find(|farewell| farewell.session.id() == session.id())
    }
}

impl Room {
    /// Sends an event to every member and spectator after the next round of
    /// [synchronized state](macro@crate::service), so that clients already have the changes it refers to.
    /// [`broadcast`](Self::broadcast) sends immediately, and can overtake those changes.
    ///
    /// A member that the round skips, because it is slow or detached, receives the event before its patch. In
    /// a room without `#[synced]` methods, the event is sent immediately.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`] if the room has ended, the event can't be encoded, or the round already has
    /// 1,024 events and they would fill a [send queue](crate::SendQueue).
    pub fn broadcast_after_sync<E: Event>(&self, event: &E) -> Result<(), BroadcastError> {
        if !self.has_next_round() {
            return self.broadcast(event).map(drop);
        }
        self.add_event(self.content_of(event)?, None)
    }

    /// Like [`broadcast_after_sync`](Self::broadcast_after_sync), but only to the members and spectators for
    /// which `filter` returns `true`. The filter runs immediately, and also sees a session that is entering
    /// with the current call.
    ///
    /// ```
    /// use dunlin::{Event, Result, Room, SessionId};
    ///
    /// #[derive(serde::Serialize, Event)]
    /// #[event("onHint")]
    /// struct Hint {
    ///     card: u8,
    /// }
    ///
    /// fn hint(room: &Room, team: &[SessionId], card: u8) -> Result<()> {
    ///     room.multicast_after_sync(&Hint { card }, |member| team.contains(&member.id()))?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`broadcast_after_sync`](Self::broadcast_after_sync).
    pub fn multicast_after_sync<E: Event>(
        &self,
        event: &E,
        filter: impl FnMut(&Session) -> bool,
    ) -> Result<(), BroadcastError> {
        if !self.has_next_round() {
            return self.multicast(event, filter).map(drop);
        }
        let mut receivers = self.audience();
        receivers.extend(self.lock().state.newcomer());
        receivers.retain(filter);
        self.add_event(self.content_of(event)?, Some(receivers))
    }

    /// Like [`broadcast_after_sync`](Self::broadcast_after_sync), but to one member or spectator. That can be
    /// a session that is entering with the current call, or that the call has removed.
    ///
    /// # Errors
    ///
    /// Same as [`broadcast_after_sync`](Self::broadcast_after_sync).
    pub fn push_after_sync<E: Event>(&self, session: &Session, event: &E) -> Result<(), BroadcastError> {
        if !self.has_next_round() {
            return Ok(session.push(event).map(drop)?);
        }
        self.add_event_for(session, self.content_of(event)?)
    }

    /// Stops recomputing every member's `#[synced]` parts after each call, tick and hook. From now on, they are
    /// computed only for a snapshot, after [`mark_changed_for`](Self::mark_changed_for) and after
    /// [`mark_changed`](Self::mark_changed).
    ///
    /// Use it in a room with thousands of members whose private parts rarely change, such as a queue. A room
    /// that has moved or was loaded syncs automatically again, so call this in a tick or an entering handler.
    pub fn use_manual_sync(&self) {
        if let Some(mut inbox) = self.open_inbox()
            && !inbox.is_manual
        {
            inbox.is_manual = true;
            inbox.calls.has_become_manual = true;
        }
    }

    /// Reports that the parts of one member or spectator have changed. Does nothing without
    /// [manual sync](Self::use_manual_sync).
    pub fn mark_changed_for(&self, session: &Session) {
        if let Some(mut inbox) = self.inbox()
            && inbox.is_manual
        {
            inbox.calls.marked.insert(session.id());
            self.wake();
        }
    }

    pub(super) fn mark_all_members(&self) {
        if let Some(mut inbox) = self.inbox() {
            inbox.calls.is_all_marked = inbox.is_manual;
        }
    }

    fn has_next_round(&self) -> bool {
        self.table().options.has_parts && !self.lock().life.has_ended()
    }

    fn content_of<E: Event>(&self, event: &E) -> Result<PushContent<'static>, BroadcastError> {
        let app = self.app().map_err(|_| BroadcastError::Closed)?;
        Ok(Outgoing::event(&app, event)?.content().to_owned())
    }

    fn add_event_for(&self, session: &Session, content: PushContent<'static>) -> Result<(), BroadcastError> {
        if let Some(mut inbox) = self.inbox()
            && let Some(farewell) = inbox.farewell_of(session)
        {
            return farewell
                .events
                .offer(WaitingEvent { content, receivers: None }, &session.app().gate.send_queue);
        }
        self.add_event(content, Some(vec![session.clone()]))
    }

    fn add_event(
        &self,
        content: PushContent<'static>,
        mut receivers: Option<Vec<Session>>,
    ) -> Result<(), BroadcastError> {
        if let Some(receivers) = &mut receivers {
            sort_for_delivery(receivers);
        }
        let limits = self.app().map_err(|_| BroadcastError::Closed)?.gate.send_queue;

        let mut inbox = self.open_inbox().ok_or(BroadcastError::Closed)?;
        inbox.events.offer(WaitingEvent { content, receivers }, &limits)?;
        inbox.calls.needs_round = true;
        self.wake();
        Ok(())
    }

    /// Returns `None` until the room first needs a round.
    pub(super) fn inbox(&self) -> Option<MutexGuard<'_, Inbox>> {
        Some(self.0.sync.get()?.lock())
    }

    /// Creates the inbox if necessary. Returns `None` in a room without parts.
    pub(super) fn open_inbox(&self) -> Option<MutexGuard<'_, Inbox>> {
        if !self.table().options.has_parts {
            return None;
        }

        self.0.sync.get_or_init(Box::default);
        self.inbox()
    }

    /// Sends a member a snapshot in the next round, and patches after that. The caller must own the room's
    /// actor.
    pub(in crate::room) fn request_snapshot(&self, session: &Session, why: SyncRequest) -> Result<()> {
        let mut inbox = self.open_inbox().ok_or_else(rejection::not_in_room)?;
        let has_last_round = inbox.farewell_of(session).is_some_and(|farewell| farewell.has_last_round);
        let is_in_room = self.includes(session) || has_last_round;
        // A closed session can keep its seat. If it subscribed, it would receive the pushes that are meant
        // for the session's next copy, which has the same ID.
        if !is_in_room || session.is_closed() {
            return Err(rejection::not_in_room());
        }

        inbox.calls.requests.push((session.clone(), why));
        if self.table().options.rejoin.is_some() && self.includes(session) {
            inbox.receipts.handle_subscribed(self.time(), session.id().get());
        }
        self.wake();
        Ok(())
    }

    /// Sends the receipt for a successful call, if it needs one. Call this before the room can be saved.
    pub(in crate::room) fn send_receipt(&self, call: &Call) {
        let has_rejoin = self.table().options.rejoin.is_some();
        if !has_rejoin || call.kind() != CallKind::Request || call.route().ends_with(SYNC_METHOD) {
            return;
        }
        let now = self.time();
        let session = call.session();
        let time = self.inbox().and_then(|mut inbox| inbox.receipts.handle_request(now, session.id().get()));
        let Some(time_ms) = time else { return };
        let Some(Opening { id, .. }) = self.lock().opening else { return };
        let receipt = RoomCalled(RoomOpened::new(self.service(), self.key(), Opening { id, time_ms }, None));
        // A client that cannot be notified is disconnected.
        session.push(&receipt).ok();
    }

    /// Records that later requests aren't in `packed`, and so need new receipts.
    pub(in crate::room) fn handle_packed(&self, packed: &PackedRoom<()>) {
        if let Some((mut inbox, entry)) = self.inbox().zip(packed.entry.as_ref()) {
            inbox.receipts.handle_packed(ms(entry.age));
        }
    }

    /// Records that a member has applied all pushes up to `time`.
    pub(in crate::room) fn acknowledge(&self, member: &Session, time: u64) {
        if let Some(mut inbox) = self.inbox() {
            inbox.calls.acks.insert(member.id(), time);
            if inbox.follows_tick {
                return;
            }
        }
        self.wake();
    }

    /// Records that a member has resumed or reentered. It may have missed pushes, and its clock may be wrong.
    pub(in crate::room) fn handle_return(&self, member: &Session) {
        if let Some(mut inbox) = self.inbox() {
            inbox.calls.returned.insert(member.id());
            self.wake();
        }
    }

    /// Runs code that may compute parts. It requests no round in any room, or two rooms whose parts use one
    /// session's value could request each other's rounds forever.
    pub(in crate::room) fn read_parts<T>(work: impl FnOnce() -> T) -> T {
        READING_PARTS.sync_scope((), work)
    }

    /// Requests a round, because something besides the room's value has changed that a part may read.
    pub(super) fn request_round(&self) {
        // A round follows the room's own code anyway.
        let is_own_change = OWN_ROOM.try_with(|own| own == self) == Ok(true);
        if self.is_built_in() || is_own_change || READING_PARTS.try_with(|()| ()).is_ok() {
            return;
        }

        if let Some(mut inbox) = self.inbox() {
            inbox.outside_changes += 1;
            inbox.calls.needs_round = true;
            self.wake();
        }
    }

    /// Counts the changes that parts may read, other than those of the room's own code. A part that was
    /// computed ahead of its round is outdated once this number has changed.
    #[doc(hidden)] // Hidden because only `dunlin-scripts` computes parts ahead of their round.
    #[must_use]
    pub fn outside_changes(&self) -> u64 {
        self.inbox().map_or(0, |inbox| inbox.outside_changes)
    }

    /// Counts the audits that have begun. A part that was computed before this number changed must be
    /// computed again, even if its version is the same.
    #[doc(hidden)] // Hidden because only `dunlin-scripts` compares versions itself.
    #[must_use]
    pub fn sync_audits(&self) -> u64 {
        self.inbox().map_or(0, |inbox| inbox.audits)
    }

    /// Whether the application has given any part a version.
    pub(in crate::room) fn has_sync_audits(&self) -> bool {
        self.table().options.has_part_versions && !self.is_built_in()
    }

    pub(in crate::room) fn begin_sync_audit(&self) {
        if self.has_sync_audits()
            && let Some(mut inbox) = self.inbox()
        {
            inbox.audits += 1;
            // Parts that were computed ahead of the round have relied on their versions.
            inbox.outside_changes += 1;
        }
    }

    /// Whether the inbox has ever been used, for example for a snapshot request or a queued event.
    pub(in crate::room) fn needs_rounds(&self) -> bool {
        self.0.sync.get().is_some()
    }

    /// Returns `None` if nothing has arrived.
    pub(in crate::room) fn take_sync_calls(&self, follows_tick: bool) -> Option<SyncCalls> {
        let mut inbox = self.inbox()?;
        inbox.follows_tick = follows_tick;
        if inbox.calls.is_empty() { None } else { Some(std::mem::take(&mut inbox.calls)) }
    }

    pub(in crate::room) fn take_sync_events(&self) -> Vec<Arc<WaitingEvent>> {
        self.inbox().map(|mut inbox| std::mem::take(&mut inbox.events).queued).unwrap_or_default()
    }

    pub(in crate::room) fn has_farewells(&self) -> bool {
        self.inbox().is_some_and(|inbox| !inbox.farewells.is_empty())
    }

    pub(in crate::room) fn take_farewells(&self) -> Vec<Farewell> {
        self.inbox().map(|mut inbox| std::mem::take(&mut inbox.farewells)).unwrap_or_default()
    }

    pub(in crate::room) fn broadcast_all(&self, events: Vec<Arc<WaitingEvent>>) {
        for event in events {
            self.send_event(&event, event.receivers.as_deref(), |session| self.includes(session));
        }
    }

    /// Sends removed sessions their last events, followed by `$room.left`.
    pub(in crate::room) fn send_farewells(&self, farewells: Vec<Farewell>) {
        for Farewell { session, events, notice, .. } in farewells {
            for event in events.queued {
                self.send_event(&event, Some(std::slice::from_ref(&session)), |_| true);
            }
            // A client that cannot be notified is disconnected.
            session.push(&notice).ok();
        }
    }

    /// Sends an event to the `receivers` that pass the filter, or to everyone in the room if that is `None`.
    fn send_event(
        &self,
        event: &WaitingEvent,
        receivers: Option<&[Session]>,
        filter: impl Fn(&Session) -> bool,
    ) {
        let Ok(app) = self.app() else { return };
        let mut outgoing = Outgoing::new(&app, event.content.to_owned());
        outgoing.set_room(Some(self.digest()));
        let sent = match receivers {
            Some(receivers) => deliver(&app, receivers, &mut outgoing, filter),
            None => self.0.group.deliver(&app, &mut outgoing, &mut |_| true),
        };
        if let Err(error) = sent {
            self.table().log_unsynced(self, None, &dunlin_files::chain(&error));
        }
    }
}

impl Session {
    /// Notifies this node's rooms that the client has resumed the session, on any gate.
    pub(crate) fn report_resume(&self) {
        let memberships =
            self.read_scratch(|rooms: &SessionRooms<Membership>| rooms.all().cloned().collect::<Vec<_>>());
        for membership in memberships.into_iter().flatten() {
            if let Membership::Here(room) = membership {
                room.handle_return(self);
            }
        }
    }

    /// Has this node's rooms synchronize again, because the session's user, claims or values have changed.
    pub(crate) fn refresh_private_parts(&self) {
        for membership in self.memberships() {
            if let Membership::Here(room) = membership {
                room.handle_member_change();
                room.request_round();
            }
        }
    }
}

/// The events that wait for one round.
#[derive(Default)]
struct EventQueue {
    queued: Vec<Arc<WaitingEvent>>,
    bytes: usize,
}

impl EventQueue {
    /// The first [`SYNC_EVENTS_MAX`] events may have any size, because each can be for another member.
    fn offer(&mut self, event: WaitingEvent, limits: &SendQueue) -> Result<(), BroadcastError> {
        let count = self.queued.len();
        let fits_send_queue = count < limits.packets_max as usize && self.bytes < limits.bytes_max as usize;
        if count >= SYNC_EVENTS_MAX && !fits_send_queue {
            return Err(PushError::QueueFull { disconnecting: false }.into());
        }

        self.append(Arc::new(event));
        Ok(())
    }

    fn append(&mut self, event: Arc<WaitingEvent>) {
        self.bytes += event.content.size();
        self.queued.push(event);
    }
}
