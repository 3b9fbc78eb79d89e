//! Receives subscription responses and pushes from the connection task, in server order. Never blocks on the
//! application.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::cursor::{Cursor, Next};
use super::values::ItemFields;
use super::{SubscribeOptions, SubscriptionError};
use crate::client::decode_response;
use crate::stay::{Place, StayEnd};

const ITEM_ROUTE: &str = "$channel.item";
const PASSING_ROUTE: &str = "$channel.event";
const REMOVED_ROUTE: &str = "$channel.removed";

/// A client's subscription places, by channel name. `None` until the first subscription.
#[derive(Debug, Default)]
pub(crate) struct Channels(Mutex<Option<HashMap<String, Vec<Arc<Place>>>>>);

/// The subscription-specific part of a [`Place`].
#[derive(Debug)]
pub(crate) struct Inbox {
    /// Notified when the queue may have grown.
    pub(super) filled: Notify,
    /// Whether a denied subscription waits for a login renewal.
    pub(super) retries_denied: bool,
    pub(super) state: Mutex<InboxState>,
}

#[derive(Debug)]
pub(super) struct InboxState {
    pub(super) cursor: Cursor,
    /// The last reported error. Cleared once the client subscribes.
    pub(super) error: Option<SubscriptionError>,
    /// The last accepted info.
    pub(super) info: Option<Value>,
    /// Payload of `subscribe`.
    request: Value,
}

/// Body of the `$channel.removed` push.
#[derive(Deserialize)]
struct Removed {
    channel: String,
}

impl Channels {
    pub(super) fn add(&self, name: &str, place: &Arc<Place>) {
        self.0.lock().get_or_insert_default().entry(name.to_owned()).or_default().push(Arc::clone(place));
    }

    /// Removes a channel's ended subscriptions. Returns whether any remain.
    pub(super) fn prune(&self, name: &str) -> bool {
        let mut channels = self.0.lock();
        let Some(channels) = channels.as_mut() else { return false };
        let Some(places) = channels.get_mut(name) else { return false };
        places.retain(|place| place.end().is_none());
        !places.is_empty() || channels.remove(name).is_none()
    }

    /// Handles a login renewal. In-flight calls are retried too, since they may still fail under the old
    /// login.
    pub(crate) fn retry_denied(&self) {
        let places: Vec<Arc<Place>> =
            self.0.lock().iter().flat_map(HashMap::values).flatten().cloned().collect();
        for place in places {
            if place.inbox().is_some_and(|inbox| inbox.retries_denied) && place.entry().is_none() {
                place.repeat();
            }
        }
    }

    /// Whether this route's pushes are reserved for channels. Some can still arrive after a handle is
    /// dropped.
    pub(crate) fn takes(&self, route: &str) -> bool {
        matches!(route, ITEM_ROUTE | PASSING_ROUTE) && self.0.lock().is_some()
    }

    /// Handles a push of any route.
    pub(crate) fn handle_push(&self, route: &str, payload: &[u8]) {
        match route {
            _ if self.takes(route) => match serde_json::from_slice::<ItemFields>(payload) {
                Ok(fields) => self.handle_item(fields, route == PASSING_ROUTE),
                Err(error) => tracing::warn!(%error, "ignored a malformed channel item"),
            },
            REMOVED_ROUTE => {
                let Ok(Removed { channel }) = serde_json::from_slice(payload) else { return };
                // A push that precedes the first response belongs to a previous subscription.
                for place in self.places(&channel).iter().filter(|place| place.was_entered()) {
                    place.finish(StayEnd::Removed);
                }
            }
            _ => {}
        }
    }

    fn handle_item(&self, fields: ItemFields, is_passing: bool) {
        let places = self.places(&fields.channel);
        let position = fields.position;
        let item = fields.into_item();
        for (place, inbox) in places.iter().filter_map(|place| Some((place, place.inbox()?))) {
            // Lock first, so the position can't change after a call has read it.
            let mut state = inbox.state.lock();
            let next = match item.clone() {
                _ if place.entry().is_none() => Next::Continue,
                Some(event) if is_passing => state.cursor.handle_passing(event),
                item => state.cursor.handle_push(position, item),
            };
            if next == Next::Subscribe {
                place.repeat();
            }
            inbox.filled.notify_one();
        }
    }

    fn places(&self, name: &str) -> Vec<Arc<Place>> {
        self.0.lock().as_ref().and_then(|channels| channels.get(name)).cloned().unwrap_or_default()
    }
}

impl Inbox {
    pub(crate) fn forget_info(&self) {
        self.state.lock().info = None;
    }

    pub(super) fn new(key: &str, options: SubscribeOptions, queue_len_max: usize) -> Self {
        let SubscribeOptions { last, since, data, retries_denied } = options;
        let request = json!({ "key": key, "last": last, "data": data, "pages": true });
        let state =
            InboxState { cursor: Cursor::new(since, queue_len_max), error: None, info: None, request };
        Self { filled: Notify::new(), retries_denied, state: Mutex::new(state) }
    }

    /// The payload of the next `subscribe`.
    pub(crate) fn request(&self) -> Bytes {
        let state = &mut *self.state.lock();
        state.request["since"] = json!(state.cursor.since());
        state.request.to_string().into()
    }

    /// Handles the `subscribe` response for this inbox's place. A malformed response ends the place.
    pub(crate) fn handle_response(&self, response: &[u8], place: &Place) {
        let response = decode_response("subscribe", response);
        let mut state = self.state.lock();
        match response {
            Ok(response) => {
                match state.cursor.handle_response(response) {
                    Next::Continue => {}
                    Next::Subscribe => place.repeat(),
                }
                state.error = None;
            }
            Err(error) => {
                place.finish(StayEnd::Refused);
                state.error = Some(SubscriptionError::Request(Arc::new(error)));
            }
        }
        self.filled.notify_one();
    }
}
