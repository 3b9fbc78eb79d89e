//! The builder's methods for a session's life: its validation, its logins and its hooks.

use std::future::Future;
use std::sync::Arc;

use dunlin_wire::HandshakeRequest;

use super::App;
use crate::context::{Admission, Resumed};
use crate::error::Error;
use crate::group::LocalGroup;
use crate::login::Logins;
use crate::session::{ClientLoss, CloseReason, Recovery, Session};

impl App {
    /// Adds a validator: a callback that accepts or rejects each client based on its handshake. It can reject
    /// with a code, store values in the session, and return data to the client. Validators run in the order
    /// in which you add them, and all of them must accept the client.
    ///
    /// They run again on the existing session when its client resumes with changed credentials, reloads its
    /// page, renews its login or is [rechecked](crate::Users::recheck). They must then bind the same user
    /// again. Whatever they bind, set, share or join takes effect only after all of them have accepted.
    ///
    /// During such a run:
    ///
    /// - Pushes, kicks, timers, `on_close`, spawned tasks, and `take` or `with_or_insert` on an existing
    ///   value take effect immediately. Timers that start during a resume or reload are dropped.
    /// - `remote_addr` and `UpgradeHeaders` describe the client's newest connection. If the validators read
    ///   headers, a renewing client first resumes on a new connection, which carries its current cookies.
    /// - A rejection of a handshake ends the session only if that is detached, and the client isn't another
    ///   page. The close reason is `Relogin`. A guest's session survives a rejected renewal.
    /// - A client that has made no call since a logout gets a new session if the validators bind any user.
    ///
    /// ```
    /// use dunlin::{Admitted, App, Refusal};
    ///
    /// let app = App::new().validate(|session, handshake| async move {
    ///     match handshake.user["token"].as_str() {
    ///         Some("secret") => session.bind("ann").await?,
    ///         _ => return Err(Refusal::new(401, "log in first")),
    ///     }
    ///     Ok(Admitted::new())
    /// });
    /// # drop(app);
    /// ```
    #[doc(alias = "authenticate", alias = "on_auth")]
    #[must_use]
    pub fn validate<F, Fut>(self, validator: F) -> Self
    where
        F: Fn(Session, HandshakeRequest) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Admission> + Send + 'static,
    {
        self.with(|parts| parts.validators.push(Arc::new(validator)))
    }

    /// Adds a validator that runs before those of [`validate`](Self::validate), even if you add it later. Use
    /// it for deployment-specific checks, such as `clients.jwt` tokens, on top of your application's own
    /// rules. All validators must accept the client, and later ones see the uid and values that this one
    /// sets.
    #[must_use]
    pub fn validate_first<F, Fut>(self, check: F) -> Self
    where
        F: Fn(Session, HandshakeRequest) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Admission> + Send + 'static,
    {
        self.with(|parts| parts.first_checks.push(Arc::new(check)))
    }

    /// Limits each user to one session. [`Session::bind`] closes the user's previous session and waits for
    /// its handlers to finish. That session's client is kicked with the code `replaced` and doesn't reconnect
    /// automatically. In a cluster, the limit covers all gates, provided that every node enables it.
    ///
    /// ```
    /// use dunlin::{App, Logins, Msg, Session};
    ///
    /// let app = App::new().logins(Logins::newest_wins());
    /// let app = app.route("Chat.login", |session: Session, Msg(name): Msg<String>| async move {
    ///     session.bind(name).await?; // the user's previous session has ended
    ///     Ok(session.login_token().map(|token| token.to_string()))
    /// });
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn logins(self, logins: Logins) -> Self {
        self.with(|parts| parts.logins = Some(logins))
    }

    /// Runs `hook` when a session completes its handshake. It runs on the session's shard and must not block.
    #[doc(alias = "on_connect")]
    #[must_use]
    pub fn on_opened(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_opened.push(Box::new(hook)))
    }

    /// Runs `hook` when a session is bound to a uid.
    #[doc(alias = "on_login")]
    #[must_use]
    pub fn on_bound(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_bound.push(Box::new(hook)))
    }

    /// Runs `hook` when an opened session ends. It runs on the session's shard and must not block.
    ///
    /// When a client leaves, its session ends after its last accepted call. If only one running request
    /// remains, it ends immediately, unless it is in a room, so a handler can wait for its own session to
    /// close.
    #[doc(alias = "on_disconnect")]
    #[must_use]
    pub fn on_closed(self, hook: impl Fn(&Session, &CloseReason) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_closed.push(Box::new(hook)))
    }

    /// Runs `hook` on the gate when a nano, pomelo or pitaya client loses a seat, a group or a message, for
    /// example in a node's crash. Unlike dunlin's own clients, it can't read the notice and rejoin.
    ///
    /// After a lost seat or group, the gate disconnects such a client, so that its own reconnect logic runs.
    /// Return [`Recovery::Handled`] to prevent that. An error, a panic and exceeding `request_timeout` count
    /// as [`Recovery::Unhandled`]. A second hook replaces the first.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use dunlin::{App, Error, Recovery, ResultExt};
    /// use serde_json::{Value, json};
    ///
    /// let app = App::new().on_client_loss(|session, loss| async move {
    ///     if loss.is_replaced {
    ///         return Ok(Recovery::Unhandled);
    ///     }
    ///
    ///     for seat in loss.seats.iter().filter(|seat| seat.service == "Scene") {
    ///         let scene_id: i64 = seat.room.parse().or_internal()?;
    ///         // The player may enter another scene meanwhile.
    ///         while !seat.is_superseded(&session) {
    ///             match session.call::<Value>("Scene.enter", &json!({ "sceneId": scene_id })).await {
    ///                 Ok(_) => break,
    ///                 // A crashed host's rooms are unavailable for a few seconds.
    ///                 Err(error) if error.code() == Error::UNAVAILABLE => {
    ///                     tokio::time::sleep(Duration::from_millis(500)).await;
    ///                 }
    ///                 Err(error) => return Err(error),
    ///             }
    ///         }
    ///     }
    ///
    ///     if loss.has_lost_state {
    ///         session.call::<Value>("Chat.join", &()).await?;
    ///     }
    ///     Ok(Recovery::Handled)
    /// });
    /// ```
    #[must_use]
    pub fn on_client_loss<F>(self, hook: impl Fn(Session, ClientLoss) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Recovery, Error>> + Send + 'static,
    {
        let hook = Arc::new(hook);
        self.with(|parts| {
            parts.hooks.on_client_loss = Some(Box::new(move |session, loss| {
                // Call the hook inside the future, where a panic is caught.
                let hook = hook.clone();
                Box::pin(async move { hook(session, loss).await })
            }));
        })
    }

    /// Runs `hook` when a client loses its connection but may still resume its session. From then on, its
    /// pushes are queued. Requires [`GateConfig::resume`](crate::GateConfig::resume). The hook runs on the
    /// session's shard and must not block.
    #[doc(alias = "on_offline")]
    #[must_use]
    pub fn on_detached(self, hook: impl Fn(&Session) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_detached.push(Box::new(hook)))
    }

    /// Runs `hook` when a client resumes its session, with the number of pushes that the client missed. It
    /// runs on the session's shard and must not block.
    #[doc(alias = "on_reconnect")]
    #[must_use]
    pub fn on_resumed(self, hook: impl Fn(&Session, &Resumed) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_resumed.push(Box::new(hook)))
    }

    /// Runs `hook` when a named group gains its first member on this node or loses its last one. The hook
    /// must not block. Concurrent changes can be reported out of order, so check the group's
    /// [`count`](crate::LocalGroup::count).
    #[must_use]
    pub fn on_group_changed(self, hook: impl Fn(&LocalGroup) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_group_changed.push(Box::new(hook)))
    }
}
