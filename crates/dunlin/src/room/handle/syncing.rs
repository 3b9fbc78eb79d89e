//! What waits for the next round of a room with synchronized state: calls of its members, and events.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use super::Room;
use crate::error::Result;
use crate::event::Event;
use crate::group::BroadcastError;
use crate::room::limits::SYNC_EVENTS_MAX;
use crate::room::refusal;
use crate::session::{Outgoing, PushContent, PushError, Session, SessionId};

/// The calls and events that wait for the next round.
#[derive(Default)]
pub(super) struct Inbox {
    calls: SyncCalls,
    events: Vec<PushContent<'static>>,
}

/// What has arrived since the task of the room has looked last.
#[derive(Default)]
pub(in crate::room) struct SyncCalls {
    /// Members that have asked for a snapshot.
    pub(in crate::room) requests: Vec<Session>,
    /// The last acknowledged time of each member.
    pub(in crate::room) acks: BTreeMap<SessionId, u64>,
    /// Whether events were added.
    pub(in crate::room) has_events: bool,
}

impl Room {
    /// Sends an event to every member behind the next round of the [synchronized state](macro@crate::service), so that clients
    /// have the changes that the event is about. [`broadcast`](Self::broadcast) sends at once, and can overtake them.
    ///
    /// A member that is skipped in this round, because it is slow or detached, gets the event before its patch. In a room without
    /// methods with `#[synced]`, the event is sent at once.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`] when the room has ended, the event cannot be encoded, or 1,024 events wait for the round.
    pub fn broadcast_after_sync<E: Event>(&self, event: &E) -> Result<(), BroadcastError> {
        if !self.table().options.has_parts || self.lock().is_over {
            return self.broadcast(event).map(drop);
        }
        let app = self.app().map_err(|_| BroadcastError::Closed)?;
        let content = Outgoing::event(&app, event)?.content().to_owned();
        let inbox = self.open_inbox().filter(|inbox| inbox.events.len() < SYNC_EVENTS_MAX);
        let mut inbox = inbox.ok_or(PushError::QueueFull { disconnecting: false })?;
        inbox.events.push(content);
        inbox.calls.has_events = true;
        self.wake();
        Ok(())
    }

    /// `None` until the room needs a round.
    fn inbox(&self) -> Option<MutexGuard<'_, Inbox>> {
        Some(self.0.sync.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// `None` in a room without parts.
    fn open_inbox(&self) -> Option<MutexGuard<'_, Inbox>> {
        self.table().options.has_parts.then(|| self.0.sync.get_or_init(Box::default))?;
        self.inbox()
    }

    /// Gives a member a snapshot in the next round, and patches after that. It is called in a turn of the room.
    pub(in crate::room) fn request_snapshot(&self, session: &Session) -> Result<()> {
        let inbox = self.contains(session).then(|| self.open_inbox()).flatten();
        inbox.ok_or_else(refusal::not_in_room)?.calls.requests.push(session.clone());
        self.wake();
        Ok(())
    }

    /// A member has applied all pushes up to this time.
    pub(in crate::room) fn acknowledge(&self, member: &Session, time: u64) {
        if let Some(mut inbox) = self.inbox() {
            inbox.calls.acks.insert(member.id(), time);
        }
        self.wake();
    }

    /// Whether a member has ever asked for a snapshot, or an event has waited for a round.
    pub(in crate::room) fn needs_rounds(&self) -> bool {
        self.0.sync.get().is_some()
    }

    pub(in crate::room) fn take_sync_calls(&self) -> SyncCalls {
        self.inbox().map(|mut inbox| std::mem::take(&mut inbox.calls)).unwrap_or_default()
    }

    pub(in crate::room) fn take_sync_events(&self) -> Vec<PushContent<'static>> {
        self.inbox().map(|mut inbox| std::mem::take(&mut inbox.events)).unwrap_or_default()
    }

    /// Sends events that have waited for a round.
    pub(in crate::room) fn broadcast_all(&self, events: Vec<PushContent<'static>>) {
        for event in events {
            let Ok(app) = self.app() else { return };
            if let Err(error) = self.0.group.deliver(&app, &mut Outgoing::new(&app, event), &mut |_| true) {
                self.table().log_unsynced(self, None, &dunlin_files::chain(&error));
            }
        }
    }
}
