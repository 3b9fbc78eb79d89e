//! In-process test client: `dunlin-client` over an in-memory pipe, so that a test can pause tokio's clock.
//!
//! This is a thin wrapper. `dunlin-client` implements requests, pushes, the handshake and timeouts.

mod error;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use dunlin_client::{Client, CloseReason, Pushes, SubscribeOptions, Subscription, Synced};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;

pub use self::error::{CallError, ConnectError, ExpectError};
use crate::context::AppContext;
use crate::event::Event;
use crate::serializer::{FromPayload, SerializerKind, ToPayload};

const EXPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Tells `dunlin-client` to send packets without WebSocket framing. It never opens a socket to this address.
const URL: &str = "tcp://localhost:1";

/// The smallest capacity of a test client's push queue.
const PUSH_QUEUE_MIN: usize = 1_024;

/// A message that the server sent without a request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Push {
    /// The push's route, such as `onMessage`.
    pub route: String,
    /// Serialized body.
    pub body: Bytes,
}

impl From<dunlin_client::Push> for Push {
    fn from(push: dunlin_client::Push) -> Self {
        Self { route: push.route.as_ref().to_owned(), body: push.payload }
    }
}

/// How a [`LocalClient`]'s connection ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum LocalEnd {
    /// The server kicked the client.
    Kicked {
        /// The reason that the server gave.
        reason: String,
    },
    /// The server or the client closed the connection.
    Closed,
}

impl From<CloseReason> for LocalEnd {
    fn from(reason: CloseReason) -> Self {
        match reason {
            CloseReason::Kicked { reason } => Self::Kicked { reason },
            _ => Self::Closed,
        }
    }
}

/// An in-process client for tests. Dropping it closes the connection.
///
/// It queues as many pushes as the [send queue](crate::SendQueue::packets_max), and at least 1,024.
/// While that queue is full, it stops reading, so the server sees a slow
/// client.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Msg};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::new()
///     .route("Text.shout", |Msg(text): Msg<String>| async move { Ok(text.to_uppercase()) });
///
/// let client = app.connect().await?;
/// assert_eq!(client.request::<String>("Text.shout", "hello").await?, "HELLO");
/// # Ok(())
/// # }
/// ```
#[doc(alias = "TestClient")]
pub struct LocalClient {
    client: Client,
    pushes: Mutex<Pushes>,
    app: Weak<AppContext>,
    /// The application's serializer, which pushes and errors use.
    serializer: SerializerKind,
    handshake: Arc<dunlin_wire::HandshakeResponse>,
}

impl LocalClient {
    pub(super) async fn connect(
        pipe: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        config: dunlin_wire::ClientConfig,
        app: &Arc<AppContext>,
    ) -> Result<Self, ConnectError> {
        // A response follows its handler's pushes, so all of them must fit while a test awaits it.
        let push_queue = PUSH_QUEUE_MIN.max(app.gate.send_queue.packets_max as usize);
        let mut builder = Client::builder(URL)
            .without_reconnect()
            .without_resume()
            .protocol(config)
            .push_backpressure()
            .push_queue(push_queue);
        let pushes = Mutex::new(builder.subscribe_all());

        let client = builder.connect_over(pipe).await?;
        // The server opens the session when it reads the handshake acknowledgment. An error means that the
        // connection is already closed, which the first request reports.
        client.flush().await.ok();

        let handshake = client.handshake();
        Ok(Self { client, pushes, app: Arc::downgrade(app), serializer: app.serializer.clone(), handshake })
    }

    /// Returns the server's handshake response.
    #[doc(alias = "handshake")]
    #[must_use]
    pub fn welcome(&self) -> &dunlin_wire::HandshakeResponse {
        &self.handshake
    }

    /// Sends a request and waits for the response. Both use the route's serializer. Wrap protobuf messages
    /// in `Proto`.
    ///
    /// # Errors
    ///
    /// [`CallError`] if the server returns an error, the request times out, or the connection is closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future discards the response. The server may still process the request.
    pub async fn request<T: FromPayload>(&self, route: &str, body: impl ToPayload) -> Result<T, CallError> {
        let serializer = self.serializer_of(route);
        let bytes = body.to_payload(&serializer)?;
        let response = self.request_raw(route, bytes).await?;
        Ok(T::from_payload(&response, &serializer)?)
    }

    /// Sends a request with a serialized body, and returns the serialized response.
    ///
    /// # Errors
    ///
    /// Same as [`LocalClient::request`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`LocalClient::request`].
    pub async fn request_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<Bytes, CallError> {
        self.client.request_raw(route, body).await.map_err(|error| CallError::decode(error, &self.serializer))
    }

    /// Sends a notification. Returns once the server can read it, so no client's later message can overtake
    /// it.
    ///
    /// # Errors
    ///
    /// [`CallError`] if the notification can't be sent. The server doesn't report errors for notifications.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the notification may still have been sent.
    pub async fn notify(&self, route: &str, body: impl ToPayload) -> Result<(), CallError> {
        let bytes = body.to_payload(&self.serializer_of(route))?;
        self.notify_raw(route, bytes).await
    }

    /// Sends a notification with a serialized body.
    ///
    /// # Errors
    ///
    /// Same as [`LocalClient::notify`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`LocalClient::notify`].
    pub async fn notify_raw(&self, route: &str, body: impl Into<Bytes>) -> Result<(), CallError> {
        self.client.notify_raw(route, body).await?;
        Ok(self.client.flush().await?)
    }

    /// Enters a room and keeps a live copy of its synchronized state. `T` is `serde_json::Value`, or a type
    /// with a field for each part that your test reads. The client is a member once [`Synced::changed`]
    /// returns the first value. After this call, [`LocalClient::next_push`] no longer returns `$patch`
    /// pushes.
    ///
    /// # Panics
    ///
    /// If the route's serializer cannot serialize `body`.
    #[expect(clippy::needless_pass_by_value, reason = "it takes its payload as `request` does")]
    pub fn sync<T>(&self, route: &str, body: impl ToPayload) -> Synced<T> {
        self.sync_raw(route, self.entering_body(route, &body), None)
    }

    /// Same as [`LocalClient::sync`], for a service with the `many` option. `room` is the entered room's key.
    ///
    /// # Panics
    ///
    /// Same as [`LocalClient::sync`].
    #[expect(clippy::needless_pass_by_value, reason = "it takes its payload as `request` does")]
    pub fn sync_room<T>(&self, route: &str, body: impl ToPayload, room: &str) -> Synced<T> {
        self.sync_raw(route, self.entering_body(route, &body), Some(room))
    }

    /// Same as [`LocalClient::sync`], with a serialized body. Pass `room` only for a service with `many`.
    pub fn sync_raw<T>(&self, route: &str, body: impl Into<Bytes>, room: Option<&str>) -> Synced<T> {
        self.client.sync_raw(route, body, room)
    }

    /// Subscribes to a channel, such as `chat:pond`. The client receives everything published after
    /// [`Subscription::ready`] returns. [`LocalClient::next_push`] no longer returns the channel's items.
    pub fn channel(&self, name: &str, options: SubscribeOptions) -> Subscription {
        self.client.channel(name, options)
    }

    /// Leaves the session's rooms of a service, or only the one with the key `room`, and waits until their
    /// `#[left]` hooks have finished.
    ///
    /// # Errors
    ///
    /// Same as [`request`](Self::request).
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the session may still leave.
    pub async fn leave_room(&self, service: &str, room: Option<&str>) -> Result<(), CallError> {
        self.client
            .leave_room(service, room)
            .await
            .map_err(|error| CallError::decode(error, &self.serializer))
    }

    fn entering_body(&self, route: &str, body: &impl ToPayload) -> Bytes {
        body.to_payload(&self.serializer_of(route)).expect("the body of `sync` can be serialized")
    }

    fn serializer_of(&self, route: &str) -> SerializerKind {
        self.app.upgrade().map_or_else(|| self.serializer.clone(), |app| app.serializer_of(route))
    }

    /// Waits for the next push. Returns `None` once the connection is closed and no pushes are left.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no push is lost.
    pub async fn next_push(&self) -> Option<Push> {
        self.pushes.lock().await.recv().await.map(Push::from)
    }

    /// Returns the next push without waiting, if one has arrived.
    #[must_use]
    pub fn try_push(&self) -> Option<Push> {
        self.pushes.try_lock().ok()?.try_recv().map(Push::from)
    }

    /// Waits up to five seconds for the next `E` event, and discards pushes on other routes. For a protobuf
    /// event, ask for `Proto<E>`.
    ///
    /// # Errors
    ///
    /// [`ExpectError`] if no such push arrives, or if it doesn't match the expected type.
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe: discarded pushes are lost.
    pub async fn expect<E: Event + FromPayload>(&self) -> Result<E, ExpectError> {
        let route = E::ROUTE;
        let is_built_in = route.starts_with('$');
        let serializer = if is_built_in { &SerializerKind::Json } else { &self.serializer };
        let next = async {
            while let Some(push) = self.next_push().await {
                if push.route == route {
                    return Ok(E::from_payload(&push.body, serializer)?);
                }
            }
            Err(ExpectError::Closed { route })
        };
        tokio::time::timeout(EXPECT_TIMEOUT, next).await.unwrap_or(Err(ExpectError::TimedOut { route }))
    }

    /// Waits until the connection is closed.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the connection.
    pub async fn closed(&self) -> LocalEnd {
        self.client.closed().await.into()
    }

    /// Closes the connection.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the connection closes in any case.
    pub async fn close(self) {
        self.client.close().await;
    }
}

impl std::fmt::Debug for LocalClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalClient").field("state", &self.client.state()).finish_non_exhaustive()
    }
}
