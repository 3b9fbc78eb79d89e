//! The client handle: requests, notifications, subscriptions and state.

use std::borrow::Cow;
use std::pin::pin;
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

/// A client for one server. Clones are cheap and share the connection. To close it, call [`Client::close`] or
/// drop the last clone.
///
/// # Examples
///
/// ```
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// use dunlin_client::Client;
///
/// let client = Client::connect("ws://127.0.0.1:3250/").await?;
///
/// let members: Vec<String> = client.request("Chat.join", "pond").await?;
/// client.notify("Chat.say", &format!("hello, {}", members.join(" and "))).await?;
/// client.close().await;
/// # Ok(())
/// # }
/// ```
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

/// The builder settings that handles need.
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

    /// Connects with default settings to `ws://host:port/path`, `wss://…`, `tcp://host:port` or
    /// `tls://host:port`. If the connection drops later, the client reconnects and resumes its session.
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

    /// Returns a builder for configuring a client.
    pub fn builder(url: &str) -> ClientBuilder {
        ClientBuilder::new(url)
    }

    /// Sends a JSON request and waits for the response, using the default timeout.
    ///
    /// # Errors
    ///
    /// Returns a [`RequestError`]. Unless [`RequestError::is_unsent`] is `true`, the server may have
    /// processed the request.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request: its response is ignored. The server may have processed it.
    #[doc(alias = "rpc", alias = "call")]
    pub async fn request<Req, Res>(&self, route: &str, request: &Req) -> Result<Res, RequestError>
    where
        Req: Serialize + ?Sized,
        Res: DeserializeOwned,
    {
        self.request_timeout(route, request, self.handle.settings.request_timeout).await
    }

    /// Like [`Client::request`], but with a timeout for this request.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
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
        let response = self.request_raw_timeout(route, payload, timeout).await?;
        decode_response(route, &response)
    }

    /// Sends a request with any payload and waits for the response, with the default timeout.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    pub async fn request_raw(&self, route: &str, payload: impl Into<Bytes>) -> Result<Bytes, RequestError> {
        self.request_raw_timeout(route, payload, self.handle.settings.request_timeout).await
    }

    /// Like [`Client::request_raw`], but with a timeout for this request.
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::request`].
    pub async fn request_raw_timeout(
        &self,
        route: &str,
        payload: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        self.send_request(route, payload.into(), timeout, None).await
    }

    /// Sends a `stay`'s join call.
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
        let users = &self.handle.shared.users;
        let user = users.caller_epoch();
        let deadline = deadline_after(timeout);
        let (reply, outcome) = oneshot::channel();
        let request = Request { route: route.to_owned(), payload, timeout, deadline, reply, place, user };

        let call = pin!(self.queue_and_wait(request, outcome));
        users.guard(call).await?
    }

    async fn queue_and_wait(
        &self,
        request: Request,
        outcome: oneshot::Receiver<Result<Bytes, RequestError>>,
    ) -> Result<Bytes, RequestError> {
        let Request { deadline, timeout, .. } = request;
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

    /// Sends a one-way JSON message. Returns once the message is queued; it is lost if the session ends
    /// before the server receives it. If the session resumes, a message sent while reconnecting waits
    /// for the next connection.
    ///
    /// # Errors
    ///
    /// [`NotifyError`] if the message was not queued.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the message is sent only if the future has completed.
    #[doc(alias = "emit", alias = "send")]
    pub async fn notify<T: Serialize + ?Sized>(&self, route: &str, value: &T) -> Result<(), NotifyError> {
        let payload = dunlin_wire::sync::to_json(value).map_err(NotifyError::Serialize)?;
        self.notify_raw(route, payload).await
    }

    /// Like [`Client::notify`], but with any payload.
    ///
    /// # Errors
    ///
    /// Same as [`Client::notify`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Client::notify`].
    pub async fn notify_raw(&self, route: &str, payload: impl Into<Bytes>) -> Result<(), NotifyError> {
        let payload = payload.into();
        self.check_notification(route, payload.len())?;
        let timeout = self.handle.settings.request_timeout;
        let user = self.handle.shared.users.caller_epoch();
        let command = Command::Notify { route: route.to_owned(), payload, user };
        match within(deadline_after(timeout), self.handle.commands.send(command)).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) => Err(NotifyError::Closed { reason: self.close_reason() }),
            None => Err(NotifyError::TimedOut { timeout }),
        }
    }

    /// Waits until all previously sent messages have been written to the connection.
    ///
    /// # Errors
    ///
    /// [`NotifyError`] if the connection closes first, or writes nothing within the default request timeout.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the messages are sent regardless.
    pub async fn flush(&self) -> Result<(), NotifyError> {
        let timeout = self.handle.settings.request_timeout;
        let user = self.handle.shared.users.caller_epoch();
        let (reply, flushed) = oneshot::channel();
        let flushing = async {
            self.handle.commands.send(Command::Flush { reply, user }).await.ok()?;
            flushed.await.ok()
        };
        match within(deadline_after(timeout), flushing).await {
            Some(Some(outcome)) => outcome,
            // The connection ended, so the client is closed, is reconnecting or has another user.
            Some(None) => Err(match self.handle.shared.close_reason() {
                Some(reason) => NotifyError::Closed { reason },
                None => NotifyError::NotConnected,
            }),
            None => Err(NotifyError::TimedOut { timeout }),
        }
    }

    /// Checks whether the connection still works, for example after the machine was suspended or its network
    /// has changed. Without a check, a dead connection is detected after two heartbeat intervals.
    ///
    /// Returns `true` if the server responds to a heartbeat within `timeout`. Otherwise the connection closes
    /// with [`CloseReason::Silent`], and the client reconnects immediately if reconnecting is enabled. A
    /// check also cuts the current reconnect backoff short.
    ///
    /// This only works with dunlin gates. Other servers aren't required to respond to heartbeats, so for them
    /// it does nothing and returns `false`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not cancel the check.
    #[doc(alias = "ping")]
    pub async fn check(&self, timeout: Duration) -> bool {
        let deadline = deadline_after(timeout);
        let (reply, response) = oneshot::channel();
        let checked = async {
            self.handle.checks.send(Check { deadline, reply }).await.ok()?;
            response.await.ok()
        };
        within(deadline, checked).await.flatten().unwrap_or(false)
    }

    /// Subscribes to a route's pushes. To avoid missing the first ones, use [`ClientBuilder::subscribe`].
    /// To subscribe to a channel, use [`channel`](Self::channel).
    #[must_use]
    pub fn subscribe(&self, route: &str) -> Pushes {
        let Handle { shared, settings, .. } = &*self.handle;
        shared.subscriptions.subscribe(Some(route), settings.push_queue)
    }

    /// Like [`Client::subscribe`], but for all routes.
    #[must_use]
    pub fn subscribe_all(&self) -> Pushes {
        let Handle { shared, settings, .. } = &*self.handle;
        shared.subscriptions.subscribe(None, settings.push_queue)
    }

    /// The latest round-trip time, measured on the handshake and then on heartbeats. Meaningless for servers
    /// that don't respond to heartbeats, such as nano.
    #[doc(alias = "rtt", alias = "latency")]
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        self.handle.shared.round_trip()
    }

    /// The server's response to the last handshake, with its settings and the application's data.
    #[must_use]
    pub fn handshake(&self) -> Arc<HandshakeResponse> {
        self.handle.shared.handshake()
    }

    /// How the current connection resumed the session, including whether pushes were lost. `None` if this
    /// connection started the session.
    #[must_use]
    pub fn resumed(&self) -> Option<Returned> {
        self.handle.shared.resumed()
    }

    /// The code that came with [`CloseReason::Kicked`]: `replaced` if the user has logged in elsewhere,
    /// `expired` if the login has. `None` for a kick by the application, and while the client has a session.
    #[must_use]
    pub fn kick_code(&self) -> Option<String> {
        self.handle.shared.kick_code()
    }

    /// Whether the latest handshake reported the [`ClientBuilder::api`] version as unsupported.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.handle.shared.outdated.is_outdated()
    }

    /// Waits until a server reports that it doesn't support the [`ClientBuilder::api`] version, and returns
    /// the server's current version. The client stays connected. Returns `None` if the client closes first.
    ///
    /// The event is buffered until one caller takes it. It only fires again on a reconnect if a server has
    /// supported the client in between and the next one reports yet another version.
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

    /// Watches for state changes, such as reconnects.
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
        // Can't fail, because this handle holds the sender. Drop the returned read guard immediately: a
        // second read would queue behind a writer that is waiting for the first.
        states.wait_for(|state| matches!(state, State::Closed { .. })).await.ok();
        self.close_reason()
    }

    /// Closes the client. Earlier messages are still sent; pending requests fail with
    /// [`RequestError::Disconnected`]. Returns when the connection is closed, after about a second at most.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the client closes regardless.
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

        let send_limit = shared.handshake().sys.as_ref().and_then(|sys| sys.send_limit);
        let body_len_max = settings.body_len_out_max.min(send_limit.unwrap_or(usize::MAX));
        check_len(route, payload_len, body_len_max).map_err(NotifyError::TooLong)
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

/// Decodes a JSON response.
pub(crate) fn decode_response<Res: DeserializeOwned>(
    route: &str,
    response: &[u8],
) -> Result<Res, RequestError> {
    // Some servers send an empty body where others send null.
    let response: &[u8] = if response.is_empty() { b"null" } else { response };
    dunlin_wire::sync::from_json(response).or_else(|source| {
        // dunlin sends `()` as an empty object.
        let is_unit = size_of::<Res>() == 0 && response == b"{}";
        if is_unit && let Ok(unit) = serde_json::from_slice(b"null") {
            return Ok(unit);
        }
        Err(RequestError::Deserialize { route: route.to_owned(), source })
    })
}

/// Checks a notification's length up front, because the task could only log the error.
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
