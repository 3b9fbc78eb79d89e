//! Channel subscriptions, which deliver each item once and in order, or report that some are missing.
//!
//! This file contains the handle and its task. A channel is a room, so the task resubscribes the way a `stay`
//! rejoins, and presence is a `Synced`. The connection task passes responses and pushes through
//! `channel/inbox.rs` to the state machine in `channel/cursor.rs`. The protocol types are in
//! `channel/values.rs`.

mod cursor;
mod inbox;
mod values;

use std::fmt;
use std::pin::pin;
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
use crate::client::{Client, WeakClient, decode_response};
use crate::client_shared::ClientShared;
use crate::error::{RequestError, ServerError};
use crate::state::{CloseReason, State};
use crate::stay::{Place, StayEnd, Visit, is_repeated};
use crate::sync::Synced;

/// Options for [`Client::channel`]. By default, a subscription starts with the next item.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct SubscribeOptions {
    last: usize,
    since: Option<ChannelPosition>,
    data: Value,
    retries_denied: bool,
}

/// A subscription to a channel, see [`Client::channel`]. It does not keep the client open.
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use dunlin_client::{Received, SubscribeOptions};
///
/// let mut pond = client.channel("chat:pond", SubscribeOptions::new().last(20));
/// match pond.next().await? {
///     Received::Item(item) => println!("{}", item.json::<String>()?),
///     Received::Reset => println!("missed items are no longer in the history"),
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping it unsubscribes"]
pub struct Subscription {
    target: Arc<Target>,
    request_timeout: Duration,
    /// Serializes info updates, so that each one builds on the previous result.
    updating: Mutex<()>,
}

/// State shared by a subscription's handle and task.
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
    /// The call failed, for example with 403, or with 404 if the server doesn't know the namespace.
    #[error("failed to subscribe")]
    Request(#[source] Arc<RequestError>),
    /// The application has [removed](StayEnd::Removed) the user, or the client is
    /// [closed](StayEnd::ClientClosed).
    #[error("subscription has ended: {0}")]
    Ended(StayEnd),
}

impl SubscriptionError {
    /// Returns the server's error response, if any.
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

    /// Requests the newest `count` history items at the start (unless [`since`](Self::since) is set) and
    /// after each [`Received::Reset`].
    pub const fn last(mut self, count: usize) -> Self {
        self.last = count;
        self
    }

    /// Asks for all items after a position. If the channel cannot provide them, the subscription begins with
    /// [`Received::Reset`].
    pub const fn since(mut self, position: ChannelPosition) -> Self {
        self.since = Some(position);
        self
    }

    /// Sets data to pass to the application's permission check.
    pub fn data(mut self, data: Value) -> Self {
        self.data = data;
        self
    }

    /// Keeps the subscription alive after a 401 or 403. It reports the error in [`Subscription::error`], and
    /// resubscribes after [`Client::renew_login`] and in each new session.
    pub const fn retry_denied(mut self) -> Self {
        self.retries_denied = true;
        self
    }
}

impl Client {
    /// Subscribes to a channel on a dunlin server, such as `chat:pond`. If it may have missed items, the
    /// client resubscribes from its last position. Transient errors are retried as in [`Client::stay`]; a
    /// permanent error ends the subscription.
    ///
    /// Up to [`push_queue`](crate::ClientBuilder::push_queue) unread items are buffered; the rest are fetched
    /// from the channel's history later. Every handle receives every item, and dropping a channel's last
    /// handle unsubscribes. Once you call this, the client's [`Pushes`](crate::Pushes) no longer receive
    /// `$channel.item` or `$channel.event`.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn channel(&self, name: &str, options: SubscribeOptions) -> Subscription {
        let shared = Arc::clone(self.shared());
        let settings = self.settings();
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

    /// Waits for the next item, ephemeral event or notice. Items erased before they are read are skipped.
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

    /// Waits, without a timeout, until the client is subscribed. [`Subscription::next`] returns everything
    /// published from then on.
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

    /// Whether the client is connected, subscribed and fully caught up, and has detected no loss since.
    #[must_use]
    pub fn is_live(&self) -> bool {
        let is_connected = matches!(*self.target.shared.state.borrow(), State::Connected { .. });
        is_connected
            && self.target.place.entry().is_some()
            && !self.target.inbox.state.lock().cursor.has_more()
    }

    /// The current read position. Pass it to [`SubscribeOptions::since`] to resume in a later subscription.
    #[must_use]
    pub fn position(&self) -> Option<ChannelPosition> {
        self.target.inbox.state.lock().cursor.read()
    }

    /// The rejection that ended the subscription, or a transient error that has persisted for 10 seconds. A
    /// 429 is reported immediately.
    #[must_use]
    pub fn error(&self) -> Option<SubscriptionError> {
        self.target.inbox.state.lock().error.clone()
    }

    /// Tracks the channel's users until the returned handle is dropped or the subscription ends. `I` is the
    /// type of each user's info, or [`serde_json::Value`]. The list is empty in a namespace without presence.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn presence<I>(&self) -> Synced<Members<I>> {
        let Target { client, shared, place, key, .. } = &*self.target;
        Synced::follow(client.clone(), shared, Arc::clone(place), Some(key))
    }

    /// Publishes an item as the user and returns its position. This subscription also receives the item. Like
    /// the methods below, it first waits until the client is subscribed, which counts toward the request
    /// timeout.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`]. Code 403 means that the user may not send.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    #[doc(alias = "publish")]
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

    /// Sends an ephemeral event as the user. It reaches the current subscribers and is not stored in the
    /// history.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`]. Code 403 means permission denied, and 404 that the node doesn't support
    /// ephemeral events.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    #[doc(alias = "ephemeral", alias = "whisper")]
    pub async fn pass(&self, event: &str, body: &(impl Serialize + ?Sized)) -> Result<(), RequestError> {
        let body = serde_json::to_value(body).map_err(RequestError::Serialize)?;
        let payload = self.target.payload(json!({ "event": event, "body": body }));
        self.call::<IgnoredAny>("pass", payload).await.map(drop)
    }

    /// Replaces the user's own presence fields. The client restores them whenever it resubscribes.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`], including code 413 above 1 KiB, 409 in a namespace without presence.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    #[doc(alias = "track", alias = "set_presence")]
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
    /// Same as [`set_info`](Self::set_info), plus [`RequestError::Serialize`] if `fields` is not a map or
    /// struct.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    pub async fn update_info(&self, fields: &(impl Serialize + ?Sized)) -> Result<(), RequestError> {
        let fields = serde_json::to_value(fields).and_then(serde_json::from_value::<Map<String, Value>>);
        let fields = fields.map_err(RequestError::Serialize)?;
        let call = pin!(self.merge_info(fields));
        self.target.shared.users.guard(call).await?
    }

    async fn merge_info(&self, fields: Map<String, Value>) -> Result<(), RequestError> {
        let _guard = self.updating.lock().await;
        let info = self.target.inbox.state.lock().info.clone();
        let mut info = if let Some(Value::Object(info)) = info { info } else { Map::new() };
        info.retain(|name, _| !fields.contains_key(name));
        info.extend(fields.into_iter().filter(|(_, value)| !value.is_null()));
        self.set_info(&info).await
    }

    /// Reads up to `limit` items before a position, or the newest items if no position is given.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`].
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
    /// Same as [`Client::request`]. Code 409 means that the position is no longer in the history.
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
        self.call("history", payload).await
    }

    /// Reads a page of users whose IDs sort after `after`, or the first page for `None`.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`], including code 409 in a namespace without presence.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect.
    pub async fn members(&self, after: Option<&str>) -> Result<Members, RequestError> {
        self.call("members", self.target.payload(json!({ "after": after }))).await
    }

    async fn call<T: DeserializeOwned>(&self, method: &str, payload: Bytes) -> Result<T, RequestError> {
        let route = route(&self.target.name, method);
        let call = pin!(self.request_when_ready(&route, payload));
        let response = self.target.shared.users.guard(call).await??;
        decode_response(&route, &response)
    }

    async fn request_when_ready(&self, route: &str, payload: Bytes) -> Result<Bytes, RequestError> {
        let began = Instant::now();
        let time = self.request_timeout;
        // If the subscription has ended, the server rejects the call.
        timeout(time, self.ready()).await.map_err(|_| RequestError::TimedOut { timeout: time })?.ok();
        let client =
            self.target.client.upgrade().ok_or(RequestError::Closed { reason: CloseReason::ByUs })?;
        client.request_raw_timeout(route, payload, time.saturating_sub(began.elapsed())).await
    }

    fn end_error(&self, end: StayEnd) -> SubscriptionError {
        match self.error() {
            Some(error) if end == StayEnd::Refused => error,
            _ => SubscriptionError::Ended(end),
        }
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
    /// Runs the subscription's task.
    async fn run(self: Arc<Self>, mut visit: Visit) {
        let report = |_: &str, outcome: Result<_, RequestError>| match outcome {
            // Another call follows, for example for the next page.
            Ok(_) if self.place.entry().is_none() => {}
            Ok(_) => self.restore_info(),
            Err(error) => {
                let is_denied = error.server().is_some_and(|error| matches!(error.code, 401 | 403));
                let waits = is_denied && self.inbox.retries_denied;
                let is_final = !waits && !is_repeated(&error, self.place.was_entered());
                self.handle_error(SubscriptionError::Request(Arc::new(error)), is_final);
            }
        };
        visit.run(route(&self.name, "subscribe"), Bytes::new(), report).await;
        // Even after a rejection or removal, a previous or in-flight call may have left the session a member.
        let is_needed = || self.shared.channels.prune(&self.name);
        visit.leave(&route(&self.name, "unsubscribe"), self.payload(json!({})), is_needed).await;
    }

    /// Resends the user's info, which the channel may have lost. If this call is lost along with the channel
    /// or session, the client resubscribes anyway.
    fn restore_info(&self) {
        let Some((client, info)) = self.client.upgrade().zip(self.inbox.state.lock().info.clone()) else {
            return;
        };
        let route = route(&self.name, "set_info");
        let payload = self.payload(json!({ "info": info }));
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

/// Builds the route for a channel method.
fn route(name: &str, method: &str) -> String {
    format!("$channel:{}.{method}", name.split_once(':').map_or(name, |(namespace, _)| namespace))
}
