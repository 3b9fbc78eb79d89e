//! Tracks the rooms a client stays in, and decides when to rejoin and when to stop.
//!
//! The connection task reports responses, pushes and new sessions here in server order. A room's end
//! therefore takes effect before a later new session, no matter how late the `stay` task runs, and there is
//! no event queue to overflow.
//!
//! Events identify a room by key. For a join call, the key is the payload or one of its fields. For a newly
//! created room, it can only be in the response. `$room.opened` and snapshots include the key.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::member::StayBody;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use super::is_absent;
use crate::channel::Inbox;
use crate::error::RequestError;

/// Length of the key of a created room: 128 random bits in hexadecimal.
const CREATED_KEY_LEN: usize = 32;

/// Why a [`Stay`](crate::Stay) or [`Synced`](crate::Synced) stopped rejoining its room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StayEnd {
    /// The service has closed the room, or the call has found it finished.
    Closed,
    /// The room is gone, and hasn't finished. A [`Stay`](crate::Stay) ends this way only if its route can't
    /// open another room, as with `create`.
    Lost,
    /// The service has removed the session from the room.
    Removed,
    /// A later session of the same user has taken the seat.
    Replaced,
    /// The client is closed.
    ClientClosed,
    /// A call has failed permanently. Only for a [`Synced`](crate::Synced), which has the
    /// [error](crate::Synced::error).
    Refused,
    /// A later [`Synced`](crate::Synced) has entered another room of the service. Only for a `Synced`.
    Switched,
    /// The [`Subscription`](crate::Subscription) was dropped. Only for its presence.
    Unsubscribed,
    /// The program has called [`Client::leave_room`](crate::Client::leave_room).
    Left,
    /// The user has logged out, or another one has logged in.
    LoggedOut,
}

impl fmt::Display for StayEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed => "the room was closed",
            Self::Lost => "the room was lost",
            Self::Removed => "the session was removed from the room",
            Self::Replaced => "the user's newer session took over the seat",
            Self::ClientClosed => "the client is closed",
            Self::Refused => "a call was rejected",
            Self::Switched => "the session entered another room in the same service",
            Self::Unsubscribed => "the client has unsubscribed",
            Self::Left => "the client has left the room",
            Self::LoggedOut => "the user has logged out",
        })
    }
}

/// The places of all `stay`s of a client.
#[derive(Debug, Default)]
pub(crate) struct Places(Mutex<Registered>);

#[derive(Debug, Default)]
struct Registered {
    places: Vec<Weak<Place>>,
    last_id: u64,
    is_closed: bool,
}

/// State of one `stay`.
#[derive(Debug)]
pub(crate) struct Place {
    /// Identifies the stay in `$member.stay` and `$room.opened`.
    pub(crate) id: u64,
    state: watch::Sender<PlaceState>,
    resumed: Notify,
    /// Set if the room is a channel.
    inbox: Option<Arc<Inbox>>,
}

#[derive(Debug, Clone, Default)]
struct PlaceState {
    service: String,
    /// The strings in the payload. One of them is the key, unless the route creates the room.
    names: Vec<String>,
    /// The integers in the payload, in decimal. One of them can be the key instead.
    integers: Vec<String>,
    /// The room's key, from the last `$room.opened` or snapshot.
    key: Option<String>,
    /// Names the room that the stay has entered, so that later calls return to it.
    ticket: Option<String>,
    /// Whether a `Synced` accepts another room in place of a lost one.
    starts_over: bool,
    /// Number of events after which pushes may be missing.
    gaps: u64,
    /// Number of successful calls.
    entries: u64,
    /// Number of events after which the client may have been outside of the room.
    absences: u64,
    /// The last successful response.
    response: Option<Bytes>,
    /// Whether the current call succeeded before the stay ended.
    has_response: bool,
    /// Whether a `Synced` follows the state of the room.
    is_synced: bool,
    /// Whose calls the stay has made.
    caller: Caller,
    /// Whether the client must rejoin.
    is_due: bool,
    /// The longest wait that still lets the client return within the room's `rejoin`.
    pace: Option<Duration>,
    end: Option<StayEnd>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Caller {
    #[default]
    Nobody,
    CurrentUser,
    /// The user has changed since the last call began. Unless that call succeeds, the stay makes no other.
    PreviousUser,
}

/// Body of the push `$session.gap`.
#[derive(Deserialize)]
struct Gap {
    reason: String,
}

/// Body of the pushes `$room.opened`, `$room.lost`, `$room.ended` and `$room.left`.
#[derive(Deserialize)]
struct RoomEvent {
    service: String,
    room: String,
    reason: Option<String>,
    pace_ms: Option<u32>,
    stay: Option<u64>,
    ticket: Option<String>,
}

impl Places {
    /// Adds the place of a call. It is removed when it is dropped.
    pub(crate) fn add(&self, route: &str, payload: &[u8]) -> Arc<Place> {
        self.insert(route, payload, None)
    }

    /// Adds the place of a subscription to a channel.
    pub(crate) fn add_channel(&self, route: &str, key: &str, inbox: Arc<Inbox>) -> Arc<Place> {
        let place = self.insert(route, &[], Some(inbox));
        place.set_key(key);
        place
    }

    fn insert(&self, route: &str, payload: &[u8], inbox: Option<Arc<Inbox>>) -> Arc<Place> {
        let mut registered = self.0.lock();
        let end = if registered.is_closed { Some(StayEnd::ClientClosed) } else { None };
        let state = watch::Sender::new(PlaceState { end, ..PlaceState::default() });
        registered.last_id += 1;
        let place = Arc::new(Place { id: registered.last_id, state, resumed: Notify::new(), inbox });
        place.set_call(route, payload);
        registered.places.retain(|place| place.strong_count() > 0);
        registered.places.push(Arc::downgrade(&place));
        place
    }

    /// Handles a push of any route.
    pub(crate) fn handle_push(&self, route: &str, payload: &[u8]) {
        if route == "$session.gap" {
            return self.handle_gap(payload);
        }

        let Some(kind) = route.strip_prefix("$room.") else { return };
        let Ok(event) = serde_json::from_slice::<RoomEvent>(payload) else { return };
        let end = match (kind, event.reason.as_deref()) {
            ("ended", Some("closed")) => Some(StayEnd::Closed),
            ("left", Some("replaced")) => Some(StayEnd::Replaced),
            ("left", Some("logged_out")) => Some(StayEnd::LoggedOut),
            ("left", _) => Some(StayEnd::Removed),
            ("ended" | "lost", _) => None,
            ("opened", _) => return self.handle_opened(&event),
            _ => return,
        };

        let mut places = self.open_places();
        places.retain(|place| place.state.borrow().service == event.service);
        let has_key = |place: &Arc<Place>| place.state.borrow().has_key(&event.room);
        // A channel outlasts its rooms, and `$room.left` may follow the `unsubscribe` of an earlier handle.
        for channel in places.extract_if(.., |place| place.inbox.is_some()) {
            if has_key(&channel) {
                channel.repeat();
            }
        }

        // The server may derive the key from the payload in its own way, and a redundant call is safer than a
        // missed one.
        if end.is_some() {
            places = places_of_room(places, &event.room);
        } else if places.iter().any(has_key) {
            places.retain(has_key);
        }

        for place in places {
            place.state.send_modify(|state| match end {
                // An event that precedes the first response belongs to a previous visit.
                Some(_) => state.end = if state.response.is_some() { end } else { None },
                None => {
                    state.absences += u64::from(state.has_key(&event.room));
                    state.handle_gap();
                }
            });
        }
    }

    /// Ends the places of a service, or of one of its rooms.
    pub(super) fn leave(&self, service: &str, room: Option<&str>) {
        let mut places = self.open_places();
        places.retain(|place| place.inbox.is_none() && place.state.borrow().service == service);
        if let Some(key) = room {
            places = places_of_room(places, key);
        }

        for place in places {
            place.finish(StayEnd::Left);
        }
    }

    /// Ends the previous user's stays, so that none enters as the next user, and forgets that user's presence
    /// info. A stay that is calling in this session may be the next user's login, so it `continues`.
    pub(crate) fn handle_user_change(&self, continues: impl Fn(&Arc<Place>) -> bool) {
        for place in self.open_places() {
            match &place.inbox {
                Some(inbox) => inbox.forget_info(),
                None if place.was_entered() && !continues(&place) => place.finish(StayEnd::LoggedOut),
                None => place.state.send_modify(PlaceState::handle_user_change),
            }
        }
    }

    fn handle_opened(&self, event: &RoomEvent) {
        let pace = match event.pace_ms {
            Some(ms @ 1..) => Some(Duration::from_millis(ms.into())),
            _ => None,
        };
        for place in self.open_places() {
            place.state.send_modify(|state| {
                // All rooms of a service have the same pace, so the key doesn't matter.
                if state.service == event.service {
                    state.pace = pace;
                }
                if event.stay == Some(place.id) && event.ticket.is_some() {
                    state.ticket.clone_from(&event.ticket);
                    state.key = Some(event.room.clone());
                }
            });
        }
    }

    /// The shortest pace that the client's rooms have asked for.
    pub(crate) fn pace(&self) -> Option<Duration> {
        self.open_places().iter().filter_map(|place| place.pace()).min()
    }

    /// Handles pushes lost by another node. This doesn't end any membership: lost rooms are reported
    /// separately.
    fn handle_gap(&self, payload: &[u8]) {
        // A lost notification costs no seat, and entering again would add to any overload.
        if serde_json::from_slice::<Gap>(payload).is_ok_and(|gap| gap.reason == "notification") {
            return;
        }

        for place in self.open_places() {
            if place.inbox.is_some() {
                place.repeat();
            } else {
                place.state.send_modify(PlaceState::handle_gap);
            }
        }
    }

    /// A new session has begun, or pushes may be missing.
    pub(crate) fn repeat_all(&self) {
        for place in self.open_places() {
            place.state.send_modify(|state| {
                state.absences += 1;
                state.handle_gap();
            });
        }
    }

    /// The session has resumed without a gap. This ends all backoffs, because the previous gate may have
    /// caused the errors.
    pub(crate) fn handle_resumed(&self) {
        for place in self.open_places() {
            place.resumed.notify_waiters();
        }
    }

    /// The number of active places.
    pub(crate) fn count(&self) -> usize {
        self.open_places().len()
    }

    /// The client is closed.
    pub(crate) fn close(&self) {
        self.0.lock().is_closed = true;
        for place in self.open_places() {
            place.finish(StayEnd::ClientClosed);
        }
    }

    /// The active places.
    fn open_places(&self) -> Vec<Arc<Place>> {
        self.0.lock().places.iter().filter_map(Weak::upgrade).filter(|place| place.end().is_none()).collect()
    }
}

/// Selects the places that end with a room. An integer in a payload may be a level or a position that only
/// happens to equal the key, so it counts only if no other place matches.
fn places_of_room(places: Vec<Arc<Place>>, key: &str) -> Vec<Arc<Place>> {
    let (named, mut others): (Vec<_>, Vec<_>) =
        places.into_iter().partition(|place| place.state.borrow().has_key(key));
    others.retain(|place| {
        let state = place.state.borrow();
        state.key.is_none() && state.integers.iter().any(|integer| integer == key)
    });

    if named.is_empty() && others.len() == 1 { others } else { named }
}

impl Place {
    /// Sets the call that room events are matched against.
    fn set_call(&self, route: &str, payload: &[u8]) {
        let request = serde_json::from_slice(payload).unwrap_or_default();
        let texts: Vec<&Value> = match &request {
            Value::Object(fields) => fields.values().collect(),
            Value::Array(fields) => fields.iter().collect(),
            whole => vec![whole],
        };
        self.state.send_modify(|state| {
            route.rsplit_once('.').map_or(route, |(service, _)| service).clone_into(&mut state.service);
            let integers = texts.iter().filter(|field| field.is_i64() || field.is_u64());
            state.integers = integers.map(ToString::to_string).collect();
            state.names = texts.into_iter().filter_map(Value::as_str).map(str::to_owned).collect();
        });
    }

    /// Sets the key of the room, from a snapshot.
    pub(crate) fn set_key(&self, key: &str) {
        self.state.send_modify(|state| state.key = Some(key.to_owned()));
    }

    /// Lets each call announce that the client follows the state of the room.
    pub(crate) fn set_synced(&self) {
        self.state.send_modify(|state| state.is_synced = true);
    }

    pub(crate) fn set_starts_over(&self) {
        self.state.send_modify(|state| state.starts_over = true);
    }

    /// The payload of the `$member.stay` that precedes a call.
    pub(crate) fn announcement(&self, route: &str) -> StayBody {
        let state = self.state.borrow();
        // A plain stay shows no state that a new room could contradict.
        let opens = !state.is_synced || state.starts_over;
        StayBody::new(self.id, route, state.ticket.as_deref(), opens)
    }

    /// Whether a call's error means that the room of the ticket is gone.
    pub(crate) fn is_lost_by(&self, error: &RequestError) -> bool {
        error.server().is_some_and(is_absent) && self.state.borrow().ticket.is_some()
    }

    /// Changes whenever pushes may have been lost.
    pub(crate) fn gaps(&self) -> u64 {
        self.state.borrow().gaps
    }

    pub(super) fn pace(&self) -> Option<Duration> {
        self.state.borrow().pace
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.state.borrow().is_synced
    }

    pub(crate) fn inbox(&self) -> Option<&Inbox> {
        self.inbox.as_deref()
    }

    pub(crate) fn service(&self) -> String {
        self.state.borrow().service.clone()
    }

    /// Whether the call or its response names this room.
    pub(crate) fn names_room(&self, service: &str, key: &str) -> bool {
        let state = self.state.borrow();
        state.service == service && state.names_key(key)
    }

    /// Whether the two places join different rooms of the same service.
    pub(crate) fn is_other_room_than(&self, other: &Self) -> bool {
        let this = self.state.borrow().clone();
        let other = other.state.borrow();
        let is_same = match &this.key {
            Some(key) if this.names_key(key) => other.names_key(key),
            Some(key) if this.integers.contains(key) => this.integers == other.integers,
            _ => this.names == other.names,
        };
        this.service == other.service && !is_same
    }

    /// The client may have left the room, or may have missed pushes.
    pub(crate) fn repeat(&self) {
        self.state.send_modify(|state| {
            state.is_due = true;
            state.absences += 1;
        });
    }

    /// Changes whenever the client may have left the room.
    pub(crate) fn absences(&self) -> u64 {
        self.state.borrow().absences
    }

    /// Ends the stay if it is still active.
    pub(crate) fn finish(&self, end: StayEnd) {
        self.state.send_modify(|state| state.end = state.end.or(Some(end)));
    }

    /// Starts a call, which covers all previous events. Returns `false` if the stay has ended.
    pub(super) fn begin_call(&self) -> bool {
        self.state.send_modify(|state| {
            state.is_due = false;
            state.has_response = false;
            if std::mem::replace(&mut state.caller, Caller::CurrentUser) == Caller::PreviousUser {
                state.end = state.end.or(Some(StayEnd::LoggedOut));
            }
        });
        self.end().is_none()
    }

    /// The call has succeeded.
    pub(crate) fn handle_response(&self, response: &Bytes) {
        if let Some(inbox) = self.inbox()
            && self.end().is_none()
        {
            inbox.handle_response(response, self);
        }
        // A channel's response contains no key and may be large.
        let response = if self.inbox.is_some() { Bytes::new() } else { response.clone() };
        self.state.send_modify(|state| {
            state.response = Some(response);
            state.has_response = state.end.is_none();
            state.entries += 1;
            state.caller = Caller::CurrentUser;
        });
    }

    /// Whether the stay ended before the current call completed, making its result irrelevant.
    pub(super) fn has_ended_before_response(&self) -> bool {
        let state = self.state.borrow();
        state.end.is_some() && !state.has_response
    }

    /// Whether any call has succeeded.
    pub(crate) fn was_entered(&self) -> bool {
        self.state.borrow().response.is_some()
    }

    /// The number of the call that joined the room. `None` if the client may have left or missed pushes.
    pub(crate) fn entry(&self) -> Option<u64> {
        self.state.borrow().entry()
    }

    /// Waits until [`Place::entry`] differs from `entry`, and returns it.
    pub(crate) async fn entry_after(&self, entry: Option<u64>) -> Option<u64> {
        self.state.subscribe().wait_for(|state| state.entry() != entry).await.ok()?.entry()
    }

    pub(crate) fn end(&self) -> Option<StayEnd> {
        self.state.borrow().end
    }

    /// Waits until a rejoin is due or the stay ends.
    pub(super) async fn due(&self) {
        // Cannot fail: `self` holds the sender.
        self.state.subscribe().wait_for(|state| state.is_due || state.end.is_some()).await.ok();
    }

    /// Waits until the session next resumes without a gap.
    pub(super) async fn resumed(&self) {
        self.resumed.notified().await;
    }

    pub(crate) async fn ended(&self) -> StayEnd {
        let mut states = self.state.subscribe();
        let end = states.wait_for(|state| state.end.is_some()).await.ok().and_then(|state| state.end);
        end.unwrap_or(StayEnd::ClientClosed)
    }
}

impl PlaceState {
    const fn handle_gap(&mut self) {
        self.gaps += 1;
        self.is_due = true;
    }

    fn handle_user_change(&mut self) {
        if self.caller == Caller::CurrentUser && self.entry().is_none() {
            self.caller = Caller::PreviousUser;
        }
    }

    fn entry(&self) -> Option<u64> {
        if self.has_response && !self.is_due && self.end.is_none() { Some(self.entries) } else { None }
    }

    fn has_key(&self, key: &str) -> bool {
        self.key.as_deref() == Some(key) || self.names_key(key)
    }

    /// Whether the key is in the call or its response.
    fn names_key(&self, key: &str) -> bool {
        let is_in = |response: &Bytes| response.windows(CREATED_KEY_LEN).any(|text| text == key.as_bytes());
        self.names.iter().any(|name| name == key)
            || (key.len() == CREATED_KEY_LEN && self.response.as_ref().is_some_and(is_in))
    }
}
