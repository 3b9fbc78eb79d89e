//! [`Users`]: pushes to, finds, kicks or rechecks all of a user's sessions.
//!
//! In a cluster with [`App::logins`](crate::App::logins), it asks the node that owns the user's logins.
//! Otherwise it uses this node's [`Sessions`](super::Sessions) index.

use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::join;

use super::revocations::{RECHECK, Revocation, Span};
use super::{Outgoing, PushContent, Session, SessionId};
use crate::context::{AppContext, runtime_unix_ms};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::group::{Delivery, deliver};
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

/// The result of [`Users::kick`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kicked {
    /// The number of sessions that were closed.
    pub count: usize,
    /// Names of the gates that haven't confirmed the kick.
    pub missing: Vec<String>,
}

/// Reaches users by uid. Take it as an argument in a handler, hook or tick, or get it from a
/// [`Node`](crate::Node).
///
/// If the cluster's nodes enable [`App::logins`](crate::App::logins), it reaches users on every gate.
/// Otherwise it reaches only this node's sessions: its own clients and, on a backend node, those whose calls
/// it has handled.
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
/// # drop(app.logins(dunlin::Logins::newest_wins()).service(Chat));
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

    /// Returns the user's sessions on this node, in the order in which they were bound.
    #[must_use]
    pub fn sessions(&self, uid: &str) -> Vec<Session> {
        self.0.upgrade().map(|app| app.sessions.of_uid(uid)).unwrap_or_default()
    }

    /// Whether pushes, lookups and kicks reach users on every gate, rather than only on this node.
    #[must_use]
    pub fn reaches_all_gates(&self) -> bool {
        let logins = self.0.upgrade().and_then(|app| app.logins.clone());
        logins.is_some_and(|logins| logins.cluster().is_some())
    }

    /// Sends an event to all of a user's sessions. If there are none, both counts in the result are 0. In a
    /// cluster, a session counts as `refused` if its gate doesn't confirm the push within 2.5 s. The push may
    /// then still arrive.
    ///
    /// # Errors
    ///
    /// Code 500 if the event can't be serialized or is too long for a packet. Code 503 if the node that owns
    /// the user's logins is unreachable for 3 s.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the event may reach only some sessions, or none.
    pub async fn push<E: Event>(&self, uid: &str, event: &E) -> Result<Delivery> {
        let Some(app) = self.0.upgrade() else { return Ok(Delivery::default()) };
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
        let Some(app) = self.0.upgrade() else { return Ok(Delivery::default()) };
        Self::send(uid, &app, &mut Outgoing::raw(&app, route, body.into())).await
    }

    #[inline(never)]
    fn send<'a>(
        uid: &'a str,
        app: &'a Arc<AppContext>,
        outgoing: &'a mut Outgoing<'_>,
    ) -> BoxFuture<'a, Result<Delivery>> {
        Box::pin(async move {
            match reach(app, uid, UserAction::Push(outgoing.content())).await? {
                Some(ReachedUser { sessions, refused, .. }) => {
                    Ok(Delivery { queued: sessions.len().saturating_sub(refused), refused })
                }
                None => Ok(deliver(app, &app.sessions.of_uid(uid), outgoing, |_| true)?),
            }
        })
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
    /// Code 503 if the node that owns the user's logins is unreachable for 3 s.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the user.
    pub async fn find(&self, uid: &str) -> Result<Vec<SessionId>> {
        let Some(app) = self.0.upgrade() else { return Ok(Vec::new()) };
        match reach(&app, uid, UserAction::Find).await? {
            Some(reached) => Ok(reached.sessions),
            None => Ok(self.sessions(uid).iter().map(Session::id).collect()),
        }
    }

    /// Makes the user's clients prove their login again. Call it after a logout, a ban or a change of role.
    ///
    /// Each session stops reading calls and sending pushes until its client has reconnected and passed the
    /// validators, and tokens that were issued before now are rejected. A session that a handler logged in,
    /// or that can't be resumed, ends instead, and its client logs in again. This reaches all gates, even
    /// without [`App::logins`](crate::App::logins).
    ///
    /// The recheck is in the cluster's registry, or in a single server's store, before this returns. See
    /// [`Rechecked::is_durable`] for a server that has neither.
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

    /// Closes all of a user's sessions, and sends `reason` to their clients.
    ///
    /// # Errors
    ///
    /// Same as [`find`](Self::find).
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, some sessions may already have been closed.
    pub async fn kick(&self, uid: &str, reason: &str) -> Result<Kicked> {
        let Some(app) = self.0.upgrade() else { return Ok(Kicked::default()) };
        match reach(&app, uid, UserAction::Kick(reason)).await? {
            Some(reached) => Ok(Kicked { count: reached.sessions.len(), missing: reached.missing }),
            None => Ok(Kicked { count: self.end(uid, reason, |_| true), missing: Vec::new() }),
        }
    }

    /// Kicks the other sessions on this node that belong to `session`'s user. Does nothing if `session` has
    /// no uid. With [`App::logins`](crate::App::logins), each new login does this automatically, across the
    /// cluster.
    ///
    /// # Errors
    ///
    /// Never fails.
    ///
    /// # Cancel safety
    ///
    /// Same as [`kick`](Self::kick).
    pub async fn kick_others(&self, session: &Session, reason: &str) -> Result<usize> {
        match session.uid() {
            Some(uid) => Ok(self.end(&uid, reason, |other| other.id() != session.id())),
            None => Ok(0),
        }
    }

    fn end(&self, uid: &str, reason: &str, is_selected: impl Fn(&Session) -> bool) -> usize {
        let sessions = self.sessions(uid).into_iter().filter(|session| is_selected(session));
        sessions.filter(|session| session.kick(reason).is_ok()).count()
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
    pub(crate) refused: usize,
    /// Names of the gates that have not confirmed the kick.
    pub(crate) missing: Vec<String>,
}

/// Applies `action` on all gates. Returns `None` if the nodes don't share a login directory.
async fn reach(app: &Arc<AppContext>, uid: &str, action: UserAction<'_>) -> Result<Option<ReachedUser>> {
    let Some(cluster) = app.logins.as_ref().and_then(|logins| logins.cluster()) else { return Ok(None) };
    cluster.reach_user(uid, action).await.map(Some)
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users").finish_non_exhaustive()
    }
}
