//! Subscriptions to channels: each item once and in order, or a notice that some are missing.
//!
//! This file has the handle and its task. A channel is a room, so the task repeats `subscribe` as a `stay` does, and presence is a `Synced`. The task of the
//! connection passes answers and pushes through `channel/inbox.rs` to `channel/cursor.rs`, which decides. `channel/values.rs` has the types of the protocol.

mod cursor;
mod inbox;
mod values;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use self::cursor::Next;
pub(crate) use self::inbox::{Channels, Inbox};
pub use self::values::{
    ChannelItem, ChannelPosition, ChannelPositionError, Erasure, ItemPage, Members, Received,
    SubscriptionEvent,
};
use crate::client::{Client, WeakClient, decode_answer};
use crate::client_shared::ClientShared;
use crate::error::{RequestError, ServerError};
use crate::state::{CloseReason, State};
use crate::stay::{Place, StayEnd, Visit, is_repeated};
use crate::sync::Synced;

/// Where a subscription begins, for [`Client::channel`]. By default with the next item.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct SubscribeOptions {
    last: usize,
    since: Option<ChannelPosition>,
    data: Value,
    retries_denied: bool,
}

/// A subscription to a channel, see [`Client::channel`]. It does not keep the client open.
#[must_use = "dropping it unsubscribes"]
pub struct Subscription {
    target: Arc<Target>,
    request_timeout: Duration,
    /// Held during an update of the info, so that the next one begins with its result.
    updating: Mutex<()>,
}

/// What the handle and the task of a subscription share.
struct Target {
    name: String,
    key: String,
    client: WeakClient,
    shared: Arc<ClientShared>,
    place: Arc<Place>,
    inbox: Arc<Inbox>,
}

/// Why a [`Subscription`] has ended.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The name has no colon.
    #[error("a channel name must be a namespace, a colon and a key, such as `chat:pond`")]
    Name,
    /// The call has failed, for example with 403, or with 404 because the server lacks the namespace.
    #[error("failed to subscribe")]
    Request(#[source] Arc<RequestError>),
    /// The application has [removed](StayEnd::Removed) the user, or the client is [closed](StayEnd::ClientClosed).
    #[error("subscription has ended: {0}")]
    Ended(StayEnd),
}

impl SubscriptionError {
    /// The server's error, if the server answered with one.
    #[must_use]
    pub fn server(&self) -> Option<&ServerError> {
        match self {
            Self::Request(source) => source.server(),
            _ => None,
        }
    }
}

impl SubscribeOptions {
    /// The default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Asks for the newest `count` items of the history: at the start without [`since`](Self::since), and after each [`Received::Reset`].
    pub const fn last(mut self, count: usize) -> Self {
        self.last = count;
        self
    }

    /// Asks for all items after a position. If the channel cannot provide them, the subscription begins with [`Received::Reset`].
    pub const fn since(mut self, position: ChannelPosition) -> Self {
        self.since = Some(position);
        self
    }

    /// Sets data for the application's check of the permission.
    pub fn data(mut self, data: Value) -> Self {
        self.data = data;
        self
    }

    /// Keeps the subscription after the codes 401 and 403. It reports them in [`Subscription::error`], and
    /// subscribes again after [`Client::renew_login`] and with each new session.
    pub const fn retry_denied(mut self) -> Self {
        self.retries_denied = true;
        self
    }
}

impl Client {
    /// Subscribes to a channel of a dunlin server, such as `chat:pond`. When items may be missing, the client subscribes again from its position. Temporary
    /// errors are retried as by [`Client::stay`]; a permanent one ends the subscription.
    ///
    /// Unread items wait in a queue of the length [`push_queue`](crate::ClientBuilder::push_queue); those that do not fit are read from the channel's history
    /// later. Each handle gets all items, and dropping the last one of a channel unsubscribes. From the first call on, no [`Pushes`](crate::Pushes) of this
    /// client receives `$channel.item` or `$channel.event`.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn channel(&self, name: &str, options: SubscribeOptions) -> Subscription {
        let (shared, settings) = (Arc::clone(self.shared()), self.settings());
        let key = name.split_once(':').map_or("", |(_, key)| key).to_owned();
        let inbox = Arc::new(Inbox::new(&key, options, settings.push_queue.len));
        let place = shared.places.add_channel(&route(name, "subscribe"), &key, Arc::clone(&inbox));
        let target =
            Arc::new(Target { name: name.to_owned(), key, client: self.downgrade(), shared, place, inbox });
        if name.contains(':') {
            target.shared.channels.add(name, &target.place);
            tokio::spawn(Arc::clone(&target).run(Visit::new(self, Arc::clone(&target.place))));
        } else {
            target.handle_error(SubscriptionError::Name, true);
        }
        Subscription { target, request_timeout: settings.request_timeout, updating: Mutex::new(()) }
    }
}

impl Subscription {
    /// Waits for the next item, or for the notice that items are missing. It skips the other entries of
    /// [`next_event`](Self::next_event).
    ///
    /// # Errors
    ///
    /// [`SubscriptionError`] after the last item.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no item is lost.
    pub async fn next(&mut self) -> Result<Received, SubscriptionError> {
        loop {
            match self.next_event().await? {
                SubscriptionEvent::Item(item) => return Ok(Received::Item(item)),
                SubscriptionEvent::Reset => return Ok(Received::Reset),
                SubscriptionEvent::Cut | SubscriptionEvent::Erased(_) | SubscriptionEvent::Passing(_) => {}
            }
        }
    }

    /// Waits for the next item, passing event or notice. An item that is erased while it is unread is left
    /// out.
    ///
    /// # Errors
    ///
    /// [`SubscriptionError`] after the last entry.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no entry is lost.
    pub async fn next_event(&mut self) -> Result<SubscriptionEvent, SubscriptionError> {
        let Target { place, inbox, .. } = &*self.target;
        loop {
            let end = place.end();
            if let Some((event, next)) = inbox.state.lock().cursor.pop() {
                if next == Next::Subscribe {
                    place.repeat();
                }
                return Ok(event);
            }
            if let Some(end) = end {
                return Err(self.end_error(end));
            }
            tokio::select! {
                () = inbox.filled.notified() => {}
                _ = place.ended() => {}
            }
        }
    }

    /// Waits until the client is subscribed: [`Subscription::next`] returns what is published from then on. There is no time limit.
    ///
    /// # Errors
    ///
    /// [`SubscriptionError`] if the subscription has ended.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the subscription.
    pub async fn ready(&self) -> Result<(), SubscriptionError> {
        tokio::select! {
            end = self.target.place.ended() => Err(self.end_error(end)),
            Some(_) = self.target.place.entry_after(None) => Ok(()),
        }
    }

    /// Whether the client is connected and subscribed, has all pages of a recovery, and has detected no loss
    /// since.
    #[must_use]
    pub fn is_live(&self) -> bool {
        let is_connected = matches!(*self.target.shared.state.borrow(), State::Connected { .. });
        is_connected
            && self.target.place.entry().is_some()
            && !self.target.inbox.state.lock().cursor.has_more()
    }

    /// The position up to which the program has read, for [`SubscribeOptions::since`] of a later subscription.
    #[must_use]
    pub fn position(&self) -> Option<ChannelPosition> {
        self.target.inbox.state.lock().cursor.read()
    }

    /// The refusal that has ended the subscription, or a temporary error that has lasted for 10 seconds (429: at once).
    #[must_use]
    pub fn error(&self) -> Option<SubscriptionError> {
        self.target.inbox.state.lock().error.clone()
    }

    /// Keeps a copy of the channel's users, until it is dropped or the subscription ends. `I` is the type of their infos, or [`serde_json::Value`]. In a
    /// namespace without presence it has no users.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn presence<I>(&self) -> Synced<Members<I>> {
        let Target { client, shared, place, key, .. } = &*self.target;
        Synced::follow(client.clone(), shared, Arc::clone(place), Some(key))
    }

    /// Publishes an item as the user, and returns its position. The subscription receives it too. Like the calls below, it waits until the client is
    /// subscribed; that counts towards the timeout of the request.
    ///
    /// # Errors
    ///
    /// As [`Client::request`]: code 403 without the permission to send.
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn send(
        &self,
        event: &str,
        body: &(impl Serialize + ?Sized),
    ) -> Result<ChannelPosition, RequestError> {
        #[derive(Deserialize)]
        struct At {
            position: ChannelPosition,
        }
        let body = dunlin_wire::sync::to_json_value(body).map_err(RequestError::Serialize)?;
        let At { position } =
            self.call("send", self.target.payload(json!({ "event": event, "body": body }))).await?;
        Ok(position)
    }

    /// Sends a passing event as the user: it reaches the present subscribers, and enters no history.
    ///
    /// # Errors
    ///
    /// As [`Client::request`]: code 403 without the permission, 404 from a node without passing events.
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn pass(&self, event: &str, body: &(impl Serialize + ?Sized)) -> Result<(), RequestError> {
        let body = serde_json::to_value(body).map_err(RequestError::Serialize)?;
        let payload = self.target.payload(json!({ "event": event, "body": body }));
        self.call::<IgnoredAny>("pass", payload).await.map(drop)
    }

    /// Replaces the user's own fields in presence. The client sets them again whenever it has subscribed again.
    ///
    /// # Errors
    ///
    /// As [`Client::request`]: code 413 above 1 KiB, 409 in a namespace without presence.
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn set_info(&self, info: &(impl Serialize + ?Sized)) -> Result<(), RequestError> {
        let info = dunlin_wire::sync::to_json_value(info).map_err(RequestError::Serialize)?;
        let payload = self.target.payload(json!({ "info": info }));
        self.call::<IgnoredAny>("set_info", payload).await?;
        self.target.inbox.state.lock().info = Some(info);
        Ok(())
    }

    /// Changes some fields of the info that this handle has set, and keeps the others. Null removes a field.
    ///
    /// # Errors
    ///
    /// As [`set_info`](Self::set_info); [`RequestError::Serialize`] if `fields` is no map or struct.
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn update_info(&self, fields: &(impl Serialize + ?Sized)) -> Result<(), RequestError> {
        let fields = serde_json::to_value(fields).and_then(serde_json::from_value::<Map<String, Value>>);
        let fields = fields.map_err(RequestError::Serialize)?;
        let _guard = self.updating.lock().await;
        let info = self.target.inbox.state.lock().info.clone();
        let mut info = if let Some(Value::Object(info)) = info { info } else { Map::new() };
        info.retain(|name, _| !fields.contains_key(name));
        info.extend(fields.into_iter().filter(|(_, value)| !value.is_null()));
        self.set_info(&info).await
    }

    /// Reads up to `limit` items before a position; without one, the newest.
    ///
    /// # Errors
    ///
    /// As [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect.
    pub async fn history(
        &self,
        before: Option<ChannelPosition>,
        limit: usize,
    ) -> Result<ItemPage, RequestError> {
        self.call("history", self.target.payload(json!({ "before": before, "limit": limit }))).await
    }

    /// Reads up to `limit` items after a position.
    ///
    /// # Errors
    ///
    /// As [`Client::request`]: code 409 if the channel does not have the position any more;
    /// [`RequestError::Deserialize`] from a node that reads only backwards.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect.
    pub async fn history_after(
        &self,
        after: ChannelPosition,
        limit: usize,
    ) -> Result<ItemPage, RequestError> {
        let payload = self.target.payload(json!({ "after": after, "limit": limit }));
        let page: ItemPage = self.call("history", payload).await?;
        // An earlier release ignores `after`, and answers with the newest items.
        Some(page).filter(|page| page.after.is_some()).ok_or_else(|| RequestError::Deserialize {
            route: route(&self.target.name, "history"),
            source: serde::de::Error::custom("the node is too old to read history forwards"),
        })
    }

    /// Reads a page of the users whose IDs follow `after`; without it, the first ones.
    ///
    /// # Errors
    ///
    /// As [`Client::request`]: code 409 in a namespace without presence.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect.
    pub async fn members(&self, after: Option<&str>) -> Result<Members, RequestError> {
        self.call("members", self.target.payload(json!({ "after": after }))).await
    }

    async fn call<T: DeserializeOwned>(&self, method: &str, payload: Bytes) -> Result<T, RequestError> {
        let (began, time) = (Instant::now(), self.request_timeout);
        // After the end of the subscription the server refuses the call.
        timeout(time, self.ready()).await.map_err(|_| RequestError::TimedOut { timeout: time })?.ok();
        let client =
            self.target.client.upgrade().ok_or(RequestError::Closed { reason: CloseReason::ByUs })?;
        let route = route(&self.target.name, method);
        let answer =
            client.request_raw_timeout(&route, payload, time.saturating_sub(began.elapsed())).await?;
        decode_answer(&route, &answer)
    }

    fn end_error(&self, end: StayEnd) -> SubscriptionError {
        self.error().filter(|_| end == StayEnd::Refused).unwrap_or(SubscriptionError::Ended(end))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.target.place.finish(StayEnd::Unsubscribed);
    }
}

impl fmt::Debug for Subscription {
    // Items and `data` may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Target { name, place, .. } = &*self.target;
        f.debug_struct("Subscription").field("name", name).field("end", &place.end()).finish_non_exhaustive()
    }
}

impl Target {
    /// The task of a subscription.
    async fn run(self: Arc<Self>, mut visit: Visit) {
        let report = |_: &str, outcome: Result<_, RequestError>| {
            match outcome {
                // Another call follows, for example for the next page.
                Ok(_) if self.place.entry().is_none() => {}
                Ok(_) => self.restore_info(),
                Err(error) => {
                    let is_denied = error.server().is_some_and(|error| matches!(error.code, 401 | 403));
                    let waits = is_denied && self.inbox.retries_denied;
                    let is_final = !waits && !is_repeated(&error, self.place.was_entered());
                    self.handle_error(SubscriptionError::Request(Arc::new(error)), is_final);
                }
            }
            None
        };
        visit.run(route(&self.name, "subscribe"), Bytes::new(), report).await;
        // Also after a refusal or a removal the session may be a member: by an earlier call, or by one that was on its way.
        let is_needed = || self.shared.channels.prune(&self.name);
        visit.leave(&route(&self.name, "unsubscribe"), self.payload(json!({})), is_needed).await;
    }

    /// The channel may have lost the user's info. If this call is lost with the channel or the session, another subscription follows.
    fn restore_info(&self) {
        let Some((client, info)) = self.client.upgrade().zip(self.inbox.state.lock().info.clone()) else {
            return;
        };
        let (route, payload) = (route(&self.name, "set_info"), self.payload(json!({ "info": info })));
        tokio::spawn(async move { drop(client.request_raw(&route, payload).await) });
    }

    fn handle_error(&self, error: SubscriptionError, is_final: bool) {
        self.inbox.state.lock().error = Some(error);
        if is_final {
            self.place.finish(StayEnd::Refused);
        }
    }

    /// Adds the key to the fields of a call.
    fn payload(&self, mut fields: Value) -> Bytes {
        fields["key"] = self.key.as_str().into();
        fields.to_string().into()
    }
}

/// The route of a method of a channel.
fn route(name: &str, method: &str) -> String {
    format!("$channel:{}.{method}", name.split_once(':').map_or(name, |(namespace, _)| namespace))
}
