//! [`Users`]: pushes to, finds, kicks or rechecks all of a user's sessions.
//!
//! In a cluster with [`App::logins`](crate::App::logins), it asks the node that owns the user's logins.
//! Otherwise it asks all gates (`reach/`).

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::join;

use super::revocations::{RECHECK, Revocation, Span};
use super::{Outgoing, PushContent, Session, SessionId};
use crate::context::{AppContext, runtime_unix_ms};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::group::{Delivery, deliver};
use crate::reach::{self, Client, Kick, Online, Push, Reach, Reached, Recipients, Scope};
use crate::service::BoxFuture;

/// A recheck is stored on every node, so its user ID needs a limit. HTTP services have the same one.
const RECHECKED_UID_LEN_MAX: usize = 4096;

/// The result of [`Users::recheck`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rechecked {
    /// The number of sessions that must prove their login. One that is changing gates can be miscounted.
    pub count: usize,
    /// Names of the gates that haven't confirmed the recheck. They apply it when they read the log.
    pub missing: Vec<String>,
    /// Whether the recheck survives a restart. `false` on a single server without a store that
    /// [keeps revocations](crate::RoomStore::keeps_revocations), which accepts the older tokens again then.
    pub is_durable: bool,
}

/// Reaches users by uid. Take it as an argument in a handler, hook or tick, or get it from a
/// [`Node`](crate::Node).
///
/// A uid means the same user on every node of a cluster. A call that can't reach some node fails with code
/// 503, instead of returning a smaller number. So does one before this node has joined, or after it has
/// stopped.
///
/// ```
/// use dunlin::{Event, Msg, Result, Session, Uid, Users, service};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Deserialize)]
/// struct Whisper { to: String, text: String }
/// #[derive(Serialize, Event)]
/// #[event("onWhisper")]
/// struct Whispered { from: String, text: String }
///
/// struct Chat;
///
/// #[service]
/// impl Chat {
///     #[request]
///     async fn login(&self, session: Session, Msg(uid): Msg<String>) -> Result<()> {
///         session.bind(uid).await?;
///         Ok(())
///     }
///
///     /// Sends a private message. Returns whether the user is online.
///     #[request]
///     async fn whisper(&self, Uid(from): Uid, users: Users, Msg(whisper): Msg<Whisper>) -> Result<bool> {
///         let event = Whispered { from: from.to_string(), text: whisper.text };
///         Ok(users.push(&whisper.to, &event).await?.queued > 0)
///     }
/// }
/// # let app = dunlin::App::new();
/// # drop(app.service(Chat));
/// ```
#[derive(Clone)]
pub struct Users(Weak<AppContext>);

impl Users {
    pub(crate) const fn new(app: Weak<AppContext>) -> Self {
        Self(app)
    }

    pub(crate) fn app(&self) -> Option<Arc<AppContext>> {
        self.0.upgrade()
    }

    pub(crate) fn running_app(&self) -> Result<Arc<AppContext>> {
        self.app().ok_or_else(|| Error::unavailable("cannot reach users: the node has stopped"))
    }

    /// Returns the user's sessions on this node, in the order in which they were bound.
    #[must_use]
    pub fn sessions(&self, uid: &str) -> Vec<Session> {
        self.0.upgrade().map(|app| app.sessions.of_uid(uid)).unwrap_or_default()
    }

    /// Sends an event to all of a user's sessions. If there are none, both counts in the result are 0.
    ///
    /// With [`App::logins`](crate::App::logins), the push goes only to the user's gates, which have 2.5 s to
    /// confirm it.
    ///
    /// # Errors
    ///
    /// Code 500 if the event can't be serialized or is too long for a packet. Code 503 as in
    /// [`find`](Self::find), or if a gate doesn't confirm the push. The event may then still arrive.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the event may reach only some sessions, or none.
    pub async fn push<E: Event>(&self, uid: &str, event: &E) -> Result<Delivery> {
        let app = self.running_app()?;
        Self::send(uid, &app, &mut Outgoing::event(&app, event)?).await
    }

    /// Same as [`push`](Self::push), but sends `body` unchanged on the given route.
    ///
    /// # Errors
    ///
    /// Code 500 if the packet would be too long, and code 503 as in [`push`](Self::push).
    ///
    /// # Cancel safety
    ///
    /// Same as [`push`](Self::push).
    pub async fn push_raw(&self, uid: &str, route: &str, body: impl Into<Bytes> + Send) -> Result<Delivery> {
        let app = self.running_app()?;
        Self::send(uid, &app, &mut Outgoing::raw(&app, route, body.into())).await
    }

    #[inline(never)]
    fn send<'a>(
        uid: &'a str,
        app: &'a Arc<AppContext>,
        outgoing: &'a mut Outgoing<'_>,
    ) -> BoxFuture<'a, Result<Delivery>> {
        Box::pin(async move {
            if let Some(reached) = ask_directory(app, uid, UserAction::Push(outgoing.content())).await? {
                let response = reached.delivery();
                return Reached { response, missing: reached.missing }.complete("push to the user");
            }
            if !app.is_clustered.load(Ordering::Relaxed) {
                return Ok(deliver(app, &app.sessions.of_uid(uid), outgoing, |_| true)?);
            }

            let push = Push::of(outgoing, Recipients::Users(vec![uid.to_owned()]))?;
            reach::push_everywhere(app, &push).await?.complete("push to the user")
        })
    }

    /// Sends an event to the session with this ID, on any gate. If it has ended, both counts are 0.
    ///
    /// # Errors
    ///
    /// Code 500 if the event can't be encoded, and code 503 if a gate doesn't respond within a second.
    ///
    /// # Cancel safety
    ///
    /// After the first poll, the event is sent even if you drop the future.
    pub async fn push_to_session<E: Event>(&self, session: SessionId, event: &E) -> Result<Delivery> {
        let app = self.running_app()?;
        let push = Push::of(&Outgoing::event(&app, event)?, Recipients::Session(session.get()))?;
        reach::push_everywhere(&app, &push).await?.complete("push to the session")
    }

    /// Sends an event to all clients on all gates, including those that haven't logged in.
    ///
    /// # Errors
    ///
    /// Same as [`push_to_session`](Self::push_to_session).
    ///
    /// # Cancel safety
    ///
    /// Same as [`push_to_session`](Self::push_to_session).
    pub async fn push_to_all<E: Event>(&self, event: &E) -> Result<Delivery> {
        let app = self.running_app()?;
        let push = Push::of(&Outgoing::event(&app, event)?, Recipients::All)?;
        reach::push_everywhere(&app, &push).await?.complete("push to all clients")
    }

    /// Returns whether the user has a session.
    ///
    /// # Errors
    ///
    /// Same as [`find`](Self::find).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the user.
    pub async fn online(&self, uid: &str) -> Result<bool> {
        Ok(!self.find(uid).await?.is_empty())
    }

    /// Returns the IDs of the user's sessions.
    ///
    /// # Errors
    ///
    /// Code 503 if a gate doesn't respond within a second. With [`App::logins`](crate::App::logins), only
    /// the node that owns the user's logins is asked, for up to 3 s.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the user.
    pub async fn find(&self, uid: &str) -> Result<Vec<SessionId>> {
        let app = self.running_app()?;
        if let Some(reached) = ask_directory(&app, uid, UserAction::Find).await? {
            return Ok(reached.sessions);
        }

        let reached = reach::ask_all(&app, Scope::Gates, &Online(vec![uid.to_owned()])).await?;
        let sessions = reached.complete("find the user")?.into_values().flatten();
        Ok(sessions.map(SessionId::of).collect())
    }

    /// Makes the user's clients prove their login again. Call it after a logout, a ban or a change of role.
    ///
    /// Each session stops reading calls and sending pushes until its client has reconnected and passed the
    /// validators, and tokens that were issued before now are rejected. A session that a handler logged in,
    /// or that can't be resumed, ends instead, and its client logs in again.
    ///
    /// The recheck is in the cluster's registry, or in a single server's store, before this returns. See
    /// [`Rechecked::is_durable`] for a server that has neither.
    ///
    /// A session waits for its client for up to the grace period, and the calls that the gate has already
    /// read still run. One that can't move continues only if its client returns to the same gate. A stream of
    /// server-sent events closes, and resumes from its last position. A Pusher socket that has signed in
    /// closes with code 4100 within 500 ms.
    ///
    /// An older token is rejected with 503 for 3 s, because `iat` counts whole seconds, and then with 401.
    /// The session keeps waiting for a newer one.
    ///
    /// # Errors
    ///
    /// Code 400 if `uid` is empty or exceeds 4,096 bytes. Code 503 if the node has stopped, or hasn't joined
    /// its cluster. Also 503 if the revocation log is unavailable or full. The reachable gates have then
    /// applied the recheck, but a restart may undo it, so retry.
    ///
    /// # Cancel safety
    ///
    /// On a running node, the recheck takes effect after the first poll, even if the future is dropped.
    #[doc(alias = "logout", alias = "revoke", alias = "reauthenticate")]
    pub async fn recheck(&self, uid: &str) -> Result<Rechecked> {
        if uid.is_empty() || uid.len() > RECHECKED_UID_LEN_MAX {
            return Err(Error::bad_request(format!(
                "cannot recheck a user: the ID must have 1 to {RECHECKED_UID_LEN_MAX} bytes"
            )));
        }
        let app =
            self.app().ok_or_else(|| Error::unavailable("cannot recheck a user: the node has stopped"))?;
        if !app.wait_until_joined().await {
            return Err(Error::unavailable("cannot recheck a user: the node hasn't joined its cluster"));
        }

        let stamp = app.rechecks.lock().next_stamp(runtime_unix_ms(), uid);
        let from_us = stamp.saturating_mul(1_000);
        let span = Span { from_us, until_us: app.revocations.table.lock().tokens_expire_us(from_us) };
        let record = Revocation { subject: RECHECK.to_owned(), uid: uid.to_owned(), span };
        let count = app.apply_revocation(&record)?;

        let spreading = async {
            match app.joined_cluster() {
                Some(cluster) => cluster.spread_recheck(&record).await,
                None => Rechecked::default(),
            }
        };
        let (others, is_durable) = Box::pin(join(spreading, app.write_revocation(&record))).await;
        Ok(Rechecked { count: count + others.count, missing: others.missing, is_durable: is_durable? })
    }

    /// Closes all of a user's sessions, and sends `reason` to their clients. Returns their number.
    ///
    /// The clients first receive this node's earlier broadcasts, unless those take more than half a second.
    ///
    /// # Errors
    ///
    /// Code 503 if a gate hasn't confirmed the kick. The cluster keeps sending it to that gate for 10
    /// minutes. Also as in [`find`](Self::find), so retry.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, some sessions may already have been closed.
    pub async fn kick(&self, uid: &str, reason: &str) -> Result<usize> {
        let kick = Kick { client: Client::User(uid.to_owned()), reason: reason.to_owned() };
        flush_broadcasts(&*self.running_app()?).await;
        Box::pin(Reach::new(self.0.clone()).kick(&kick)).await?.complete("kick the user")
    }

    /// Kicks the other sessions of `session`'s user, and returns their number. Does nothing if `session` has
    /// no uid or has closed. With [`App::logins`](crate::App::logins), each new login does this automatically.
    ///
    /// If several of a user's sessions call this at the same time, exactly one of them stays.
    ///
    /// As with [`kick`](Self::kick), the clients first receive this node's earlier broadcasts.
    ///
    /// # Errors
    ///
    /// Code 503 if a gate doesn't respond within a second.
    ///
    /// # Cancel safety
    ///
    /// Same as [`kick`](Self::kick).
    pub async fn kick_others(&self, session: &Session, reason: &str) -> Result<usize> {
        let Some(uid) = session.uid() else { return Ok(0) };
        flush_broadcasts(session.app()).await;
        // A later login may have kicked this session meanwhile, and must not be kicked in turn.
        if session.is_closed() {
            return Ok(0);
        }
        Box::pin(reach::kick_others(session, &uid, reason)).await
    }
}

/// Keeps a kick from overtaking a broadcast that announces it.
async fn flush_broadcasts(app: &AppContext) {
    if let Some(flushing) = app.cluster.get().and_then(|cluster| cluster.flush_broadcasts()) {
        flushing.await;
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum UserAction<'a> {
    Find,
    Push(&'a PushContent<'a>),
    /// Closes the sessions with this reason.
    Kick(&'a str),
}

/// The result of a [`UserAction`] across all gates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReachedUser {
    pub(crate) sessions: Vec<SessionId>,
    /// The number of sessions that rejected the push.
    pub(crate) rejected: usize,
    /// Names of the gates that have not confirmed the push or the kick.
    pub(crate) missing: Vec<String>,
}

impl ReachedUser {
    pub(crate) const fn delivery(&self) -> Delivery {
        Delivery { queued: self.sessions.len().saturating_sub(self.rejected), refused: self.rejected }
    }
}

/// Whether the nodes share a login directory, which knows each user's gates.
pub(crate) fn has_directory(app: &AppContext) -> bool {
    app.logins.as_ref().is_some_and(|logins| logins.cluster().is_some())
}

/// Applies `action` on the user's gates. Returns `None` if the nodes don't share a login directory.
pub(crate) async fn ask_directory(
    app: &AppContext,
    uid: &str,
    action: UserAction<'_>,
) -> Result<Option<ReachedUser>> {
    let Some(cluster) = app.logins.as_ref().and_then(|logins| logins.cluster()) else { return Ok(None) };
    cluster.reach_user(uid, action).await.map(Some)
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users").finish_non_exhaustive()
    }
}
