//! The handle of a client: requests, notifications, subscriptions, state.

use std::borrow::Cow;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::resume::Returned;
use dunlin_wire::{
    EncodeError, HandshakeResponse, MessageHead, PACKET_HEADER_LEN, ROUTE_LEN_MAX, Route, data_packet_len,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot};

use crate::builder::ClientBuilder;
use crate::client_shared::ClientShared;
use crate::command::{Check, Command, Request};
use crate::deadline::{deadline_after, within};
use crate::error::{ConnectError, NotifyError, RequestError};
use crate::push::{PushQueue, Pushes};
use crate::state::{CloseReason, State, StateWatch};
use crate::stay::Place;

/// A client of one server. Clones are cheap and share the connection, which [`Client::close`] or dropping the last clone closes.
#[derive(Debug, Clone)]
pub struct Client {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    commands: mpsc::Sender<Command>,
    checks: mpsc::Sender<Check>,
    shared: Arc<ClientShared>,
    settings: Settings,
}

/// A handle that does not keep the client open.
#[derive(Debug, Clone)]
pub(crate) struct WeakClient(Weak<Handle>);

impl WeakClient {
    pub(crate) fn upgrade(&self) -> Option<Client> {
        self.0.upgrade().map(|handle| Client { handle })
    }
}

/// Settings of the builder that the handles use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) request_timeout: Duration,
    pub(crate) push_queue: PushQueue,
    pub(crate) body_len_out_max: usize,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close_requested.notify_one();
    }
}

impl Client {
    pub(crate) fn new(
        commands: mpsc::Sender<Command>,
        checks: mpsc::Sender<Check>,
        shared: Arc<ClientShared>,
        settings: Settings,
    ) -> Self {
        Self { handle: Arc::new(Handle { commands, checks, shared, settings }) }
    }

    /// Connects with default settings to `ws://host:port/path`, `wss://…`, `tcp://host:port` or `tls://host:port`.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] names the step that failed.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future closes the socket.
    pub async fn connect(url: &str) -> Result<Self, ConnectError> {
        Self::builder(url).connect().await
    }

    /// A builder for a client with other settings.
    pub fn builder(url: &str) -> ClientBuilder {
        ClientBuilder::new(url)
    }

    /// Sends a request in JSON and waits for the answer, with the default timeout.
    ///
    /// # Errors
    ///
    /// [`RequestError`]. After one for which [`RequestError::is_unsent`] is `false` the server may have processed the request.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request: its answer is ignored. The server may have processed it.
    pub async fn request<Req, Res>(&self, route: &str, request: &Req) -> Result<Res, RequestError>
    where
        Req: Serialize + ?Sized,
        Res: DeserializeOwned,
    {
        self.request_timeout(route, request, self.handle.settings.request_timeout).await
    }

    /// As [`Client::request`], with a timeout for this request.
    ///
    /// # Errors
    ///
    /// As [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn request_timeout<Req, Res>(
        &self,
        route: &str,
        request: &Req,
        timeout: Duration,
    ) -> Result<Res, RequestError>
    where
        Req: Serialize + ?Sized,
        Res: DeserializeOwned,
    {
        let payload = dunlin_wire::sync::to_json(request).map_err(RequestError::Serialize)?;
        let answer = self.request_raw_timeout(route, payload, timeout).await?;
        decode_answer(route, &answer)
    }

    /// Sends a request with any payload and waits for the answer, with the default timeout.
    ///
    /// # Errors
    ///
    /// As [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn request_raw(&self, route: &str, payload: impl Into<Bytes>) -> Result<Bytes, RequestError> {
        self.request_raw_timeout(route, payload, self.handle.settings.request_timeout).await
    }

    /// As [`Client::request_raw`], with a timeout for this request.
    ///
    /// # Errors
    ///
    /// As [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// As [`Client::request`].
    pub async fn request_raw_timeout(
        &self,
        route: &str,
        payload: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        self.send_request(route, payload.into(), timeout, None).await
    }

    /// Makes the call of a `stay`.
    pub(crate) async fn enter(
        &self,
        route: &str,
        payload: Bytes,
        place: Arc<Place>,
    ) -> Result<Bytes, RequestError> {
        self.send_request(route, payload, self.handle.settings.request_timeout, Some(place)).await
    }

    async fn send_request(
        &self,
        route: &str,
        payload: Bytes,
        timeout: Duration,
        place: Option<Arc<Place>>,
    ) -> Result<Bytes, RequestError> {
        let deadline = deadline_after(timeout);
        let (reply, outcome) = oneshot::channel();
        let request = Request { route: route.to_owned(), payload, timeout, deadline, reply, place };
        match within(deadline, self.handle.commands.send(Command::Request(request))).await {
            Some(Ok(())) => {}
            Some(Err(_)) => return Err(self.gone()),
            None => return Err(RequestError::TimedOut { timeout }),
        }
        match within(deadline, outcome).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(self.gone()),
            None => Err(RequestError::TimedOut { timeout }),
        }
    }

    /// Sends a message without an answer, in JSON. Returns when the message is queued; it is lost if the session ends before the server
    /// has received it. While a client with [`ClientBuilder::resume`] reconnects, the message waits for the next connection.
    ///
    /// # Errors
    ///
    /// [`NotifyError`] if the message was not queued.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the message is sent only if the future has completed.
    pub async fn notify<T: Serialize + ?Sized>(&self, route: &str, value: &T) -> Result<(), NotifyError> {
        let payload = dunlin_wire::sync::to_json(value).map_err(NotifyError::Serialize)?;
        self.notify_raw(route, payload).await
    }

    /// As [`Client::notify`], with any payload.
    ///
    /// # Errors
    ///
    /// As [`Client::notify`].
    ///
    /// # Cancel safety
    ///
    /// As [`Client::notify`].
    pub async fn notify_raw(&self, route: &str, payload: impl Into<Bytes>) -> Result<(), NotifyError> {
        let payload = payload.into();
        self.check_notification(route, payload.len())?;
        let timeout = self.handle.settings.request_timeout;
        let command = Command::Notify { route: route.to_owned(), payload };
        match within(deadline_after(timeout), self.handle.commands.send(command)).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) => Err(NotifyError::Closed { reason: self.close_reason() }),
            None => Err(NotifyError::TimedOut { timeout }),
        }
    }

    /// Waits until all messages sent before are written to the connection.
    ///
    /// # Errors
    ///
    /// [`NotifyError`] if the connection ended before, or wrote nothing for the default timeout of requests.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the messages are sent in any case.
    pub async fn flush(&self) -> Result<(), NotifyError> {
        let timeout = self.handle.settings.request_timeout;
        let (reply, flushed) = oneshot::channel();
        let flushing = async {
            self.handle.commands.send(Command::Flush { reply }).await.ok()?;
            flushed.await.ok()
        };
        match within(deadline_after(timeout), flushing).await {
            Some(Some(outcome)) => outcome,
            // The connection has ended. Either the client has too, or it reconnects.
            Some(None) => Err(match self.handle.shared.close_reason() {
                Some(reason) => NotifyError::Closed { reason },
                None => NotifyError::NotConnected,
            }),
            None => Err(NotifyError::TimedOut { timeout }),
        }
    }

    /// Checks whether the connection still works, for example after the machine was suspended or its network has changed. Without a check, a
    /// dead connection is detected after two heartbeat intervals.
    ///
    /// Returns `true` if the server answers a heartbeat within `timeout`. Otherwise the connection ends with [`CloseReason::Silent`], and a
    /// client that reconnects does so at once. A check also ends the delay before the next attempt to reconnect.
    ///
    /// Only dunlin gates can be checked. Other servers need not answer heartbeats: with them the result is `false`, without any effect.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not cancel the check.
    pub async fn check(&self, timeout: Duration) -> bool {
        let deadline = deadline_after(timeout);
        let (reply, answered) = oneshot::channel();
        let checked = async {
            self.handle.checks.send(Check { deadline, reply }).await.ok()?;
            answered.await.ok()
        };
        within(deadline, checked).await.flatten().unwrap_or(false)
    }

    /// Subscribes to the pushes of a route. To receive the first ones too, use [`ClientBuilder::subscribe`].
    #[must_use]
    pub fn subscribe(&self, route: &str) -> Pushes {
        let Handle { shared, settings, .. } = &*self.handle;
        shared.subscriptions.subscribe(Some(route), settings.push_queue)
    }

    /// As [`Client::subscribe`], for all routes.
    #[must_use]
    pub fn subscribe_all(&self) -> Pushes {
        let Handle { shared, settings, .. } = &*self.handle;
        shared.subscriptions.subscribe(None, settings.push_queue)
    }

    /// The last measured round-trip time: first of the handshake, later of heartbeats. Meaningless for servers that do not answer heartbeats,
    /// such as nano.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        self.handle.shared.round_trip()
    }

    /// The server's answer to the last handshake, with its settings and the application's data.
    #[must_use]
    pub fn handshake(&self) -> Arc<HandshakeResponse> {
        self.handle.shared.handshake()
    }

    /// How the current connection continues the session: for example, whether pushes were lost. `None` if the session began with this connection.
    #[must_use]
    pub fn resumed(&self) -> Option<Returned> {
        self.handle.shared.resumed()
    }

    /// The code that came with [`CloseReason::Kicked`]: `replaced` if the user has logged in elsewhere, `expired` if the login has. `None` for a kick by the
    /// application, and while the client has a session.
    #[must_use]
    pub fn kick_code(&self) -> Option<String> {
        self.handle.shared.kick_code()
    }

    /// Whether the server of the last handshake does not serve the version in [`ClientBuilder::api`].
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.handle.shared.outdated.is_outdated()
    }

    /// Waits for the event that the server does not serve the version in [`ClientBuilder::api`], and returns
    /// the server's current version. `None` if the client is closed first. The client stays connected.
    ///
    /// The event is kept until one caller takes it. Reconnects do not repeat it, unless a server has served
    /// the client since, and the next one has yet another version.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no event is lost.
    pub async fn outdated(&self) -> Option<String> {
        tokio::select! {
            biased;
            current = self.handle.shared.outdated.next() => current,
            _ = self.closed() => None,
        }
    }

    /// The current state.
    #[must_use]
    pub fn state(&self) -> State {
        self.handle.shared.state.borrow().clone()
    }

    /// Observes changes of the state, such as reconnects.
    #[must_use]
    pub fn watch_state(&self) -> StateWatch {
        StateWatch::new(self.handle.shared.state.subscribe())
    }

    /// Waits until the client is closed, and returns the reason.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the client.
    pub async fn closed(&self) -> CloseReason {
        let mut states = self.handle.shared.state.subscribe();
        // Cannot fail: this handle holds the sender. The result is a read lock and is dropped at once: a second one would wait behind a writer, which
        // waits for the first.
        states.wait_for(|state| matches!(state, State::Closed { .. })).await.ok();
        self.close_reason()
    }

    /// Closes the client. Earlier messages are still sent; pending requests fail with [`RequestError::Disconnected`]. Returns when the
    /// connection is closed, after about a second at most.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the client closes in any case.
    pub async fn close(&self) {
        self.handle.shared.close_requested.notify_one();
        self.closed().await;
    }

    pub(crate) fn downgrade(&self) -> WeakClient {
        WeakClient(Arc::downgrade(&self.handle))
    }

    pub(crate) fn shared(&self) -> &Arc<ClientShared> {
        &self.handle.shared
    }

    pub(crate) fn settings(&self) -> Settings {
        self.handle.settings
    }

    fn check_notification(&self, route: &str, payload_len: usize) -> Result<(), NotifyError> {
        let Handle { shared, settings, .. } = &*self.handle;
        match &*shared.state.borrow() {
            State::Connected { .. } => {}
            State::Reconnecting { .. } if shared.has_kept_session.load(Ordering::Relaxed) => {}
            State::Closed { reason } => return Err(NotifyError::Closed { reason: reason.clone() }),
            State::Connecting | State::Reconnecting { .. } => return Err(NotifyError::NotConnected),
        }
        check_len(route, payload_len, settings.body_len_out_max).map_err(NotifyError::TooLong)
    }

    /// The error for a request that the task dropped.
    fn gone(&self) -> RequestError {
        match self.close_reason() {
            // The runtime dropped the task, which may have sent the request.
            CloseReason::RuntimeGone => RequestError::Disconnected,
            reason => RequestError::Closed { reason },
        }
    }

    fn close_reason(&self) -> CloseReason {
        self.handle.shared.close_reason().unwrap_or(CloseReason::RuntimeGone)
    }
}

/// Decodes an answer in JSON.
pub(crate) fn decode_answer<Res: DeserializeOwned>(route: &str, answer: &[u8]) -> Result<Res, RequestError> {
    // Some servers send an empty body where others send null.
    let answer: &[u8] = if answer.is_empty() { b"null" } else { answer };
    dunlin_wire::sync::from_json(answer).or_else(|source| {
        // dunlin sends `()` as an empty object.
        let is_unit = size_of::<Res>() == 0 && answer == b"{}";
        let unit = is_unit.then(|| serde_json::from_slice(b"null").ok()).flatten();
        unit.ok_or_else(|| RequestError::Deserialize { route: route.to_owned(), source })
    })
}

/// Checks the length of a notification. The task could only log the error.
fn check_len(route: &str, payload_len: usize, body_len_max: usize) -> Result<(), EncodeError> {
    let route_len = route.len();
    if route_len > ROUTE_LEN_MAX {
        return Err(EncodeError::RouteTooLong { route_len });
    }
    let head = MessageHead::Notify { route: Route::Name(Cow::Borrowed(route)) };
    let body_len = data_packet_len(&head, payload_len) - PACKET_HEADER_LEN;
    if body_len > body_len_max {
        return Err(EncodeError::BodyTooLong { body_len, body_len_max });
    }
    Ok(())
}
