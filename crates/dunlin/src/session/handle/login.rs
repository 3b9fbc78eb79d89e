//! Binds a session to its user.

use std::sync::Arc;

use dunlin_directory::LoginToken;
use dunlin_directory::limits::NAME_LEN_MAX;
use tokio::time::Instant;

use super::{Home, Session, SessionChange, State};
use crate::context::UpgradeHeaders;
use crate::service::BoxFuture;
use crate::session::Claims;

/// Why a uid could not be bound to a session.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The session has ended.
    #[error("the session is closed")]
    Closed,
    /// The session is bound to another uid; unbind it first.
    #[error("the session is already bound to uid `{uid}`")]
    AlreadyBound {
        /// The uid to which it is bound.
        uid: Arc<str>,
    },
    /// The uid is empty.
    #[error("a uid may not be empty")]
    Empty,
    /// The uid, or the class of devices, is longer than 256 bytes. Only with [`App::logins`](crate::App::logins).
    #[error("the uid or the class of devices is longer than {NAME_LEN_MAX} bytes")]
    TooLong,
    /// Another session of the user stays, and this one ends: a newer login was decided first, or the client has reconnected automatically after a login elsewhere.
    #[error("the user has logged in elsewhere")]
    Replaced,
    /// No node could decide on the login. Only with [`Logins::strict`](crate::Logins::strict).
    #[error("no node that decides on logins can be reached")]
    Unavailable,
}

/// The login of a session, by which nodes tell a newer session of a user from an older one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionLogin {
    /// `None` until an owner has decided on the login.
    pub(crate) token: Option<LoginToken>,
    /// The class of devices: only sessions of the same class replace each other.
    pub(crate) class: Arc<str>,
    /// Its begin on the clock of its gate, in Unix microseconds; 0 from a gate of an earlier version.
    pub(crate) since_us: u64,
}

impl SessionLogin {
    /// Whether this login came after another one of its user. Clocks only order logins that no owner has ordered yet.
    pub(crate) fn is_after(&self, other: &Self) -> bool {
        match (self.token, other.token) {
            (Some(own), Some(other)) => own > other,
            _ => self.since_us > other.since_us,
        }
    }
}

/// A client object, and the number of connections that it has opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ClientId {
    /// Random id of the client object; 0 if the client has sent none.
    pub(crate) client: u64,
    pub(crate) connection: u32,
}

impl State {
    fn is_bound_to(&self, uid: &Arc<str>) -> Result<bool, BindError> {
        match &self.uid {
            _ if self.is_over => Err(BindError::Closed),
            Some(bound) if bound == uid => Ok(true),
            Some(bound) => Err(BindError::AlreadyBound { uid: bound.clone() }),
            None => Ok(false),
        }
    }
}

impl Session {
    /// Binds the session to a user. Does nothing if the session has this uid already.
    ///
    /// With [`App::logins`](crate::App::logins) the future waits until the user's earlier session has ended. Otherwise it is ready at once.
    ///
    /// # Errors
    ///
    /// [`BindError`] when the session is closed or bound to another uid, or the uid is empty; with [`App::logins`](crate::App::logins) also when
    /// another session of the user stays.
    ///
    /// # Cancel safety
    ///
    /// Dropped before it is ready, the future has bound nothing.
    pub async fn bind(&self, uid: impl Into<Arc<str>> + Send) -> Result<(), BindError> {
        self.bind_boxed(uid.into()).await
    }

    /// Boxed, so that handlers neither contain nor compile this future.
    #[inline(never)]
    fn bind_boxed(&self, uid: Arc<str>) -> BoxFuture<'_, Result<(), BindError>> {
        Box::pin(async move {
            if uid.is_empty() {
                return Err(BindError::Empty);
            }
            if let Some(trial) = self.trial() {
                return trial.bind(uid);
            }
            if let Some(logins) = self.own_logins() {
                return logins.log_in(self, uid).await;
            }
            if let Home::Gate(gate) = &*self.home()
                && let Some(login) = gate.log_in(self, &uid)
            {
                return login.await;
            }
            self.bind_to(&uid, None)
        })
    }

    /// Whether the session is bound to this uid.
    pub(crate) fn is_bound_to(&self, uid: &Arc<str>) -> Result<bool, BindError> {
        self.state().as_ref().map_or(Ok(false), |state| state.is_bound_to(uid))
    }

    /// Binds the session on this node, and sends the change to other nodes.
    pub(crate) fn bind_to(&self, uid: &Arc<str>, login: Option<&SessionLogin>) -> Result<(), BindError> {
        {
            let mut guard = self.state();
            let state = guard.get_or_insert_default();
            if state.is_bound_to(uid)? {
                return Ok(());
            }
            (state.uid, state.bound_at) = (Some(uid.clone()), Some(Instant::now()));
            state.login = login.cloned().map(Box::new);
            self.app().sessions.insert(uid.clone(), self.clone());
        }
        self.app().hooks.bound(self);
        self.announce(SessionChange::Bound(uid, login));
        Ok(())
    }

    /// Logs the user out: removes the uid from the session and returns it. The login's [`Claims`] and its [expiry](Self::expires_at) end with it.
    ///
    /// Its subscriptions to channels end too, except for channels that admit anyone.
    /// Other values, groups and rooms stay with the session. Close the session instead if another user may follow.
    pub fn unbind(&self) -> Option<Arc<str>> {
        if let Some(trial) = self.trial() {
            return trial.unbind();
        }
        self.uid()?;
        if let Some(logins) = self.own_logins() {
            logins.log_out(self.id());
        }
        let uid = {
            let mut guard = self.state();
            let state = guard.as_mut()?;
            let uid = state.uid.take()?;
            state.login = None;
            self.app().sessions.remove(&uid, self.id());
            uid
        };
        self.clear_login();
        self.announce(SessionChange::Unbound);
        self.log_out_of_rooms();
        Some(uid)
    }

    /// Drops what belonged to the login of the previous user. Each node does that when it learns of the logout.
    pub(in crate::session) fn clear_login(&self) {
        if let Some(state) = self.state().as_mut() {
            state.attributes.remove::<Claims>();
            (state.is_bound_by_validator, state.logouts) = (false, state.logouts.saturating_add(1));
        }
        self.clear_expiry();
    }

    /// The fencing token of the session's login. It is greater than the tokens of all earlier logins of the user, so a database that stores the
    /// greatest token can refuse late writes of a replaced session.
    ///
    /// `None` without a login, without [`App::logins`](crate::App::logins), and after a login on which no node could decide.
    #[must_use]
    pub fn login_token(&self) -> Option<LoginToken> {
        self.login()?.token
    }

    pub(crate) fn login(&self) -> Option<SessionLogin> {
        self.state().as_ref()?.login.as_deref().cloned()
    }

    /// Sets the login of a bound session. Returns `false` if it is bound to no user, or has this login already.
    pub(crate) fn set_login(&self, login: &SessionLogin) -> bool {
        let mut guard = self.state();
        let Some(state) = guard.as_mut().filter(|state| state.uid.is_some()) else { return false };
        let is_known = |known: &SessionLogin| known == login || login.token.is_none();
        if state.login.as_deref().is_some_and(is_known) {
            return false;
        }
        state.login = Some(Box::new(login.clone()));
        true
    }

    /// Sets the login on the client's gate, and sends the change to other nodes.
    pub(crate) fn renew_login(&self, login: &SessionLogin) {
        if self.set_login(login) {
            self.announce(SessionChange::Login(login));
        }
    }

    /// Whether this node has a session of the same user with a greater token.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_outdated(&self) -> bool {
        let login = self.login().filter(|login| login.token.is_some());
        let (Some(login), Some(uid)) = (login, self.uid()) else { return false };
        let is_later = |other: SessionLogin| other.class == login.class && other.token > login.token;
        self.app().sessions.of_uid(&uid).iter().any(|other| other.login().is_some_and(is_later))
    }

    pub(crate) fn client_id(&self) -> ClientId {
        self.state().as_ref().and_then(|state| state.client).unwrap_or_default()
    }

    pub(crate) fn set_client_id(&self, client: ClientId) {
        self.state().get_or_insert_default().client = Some(client);
    }

    /// Whether the user has asked for the connection, so that a login displaces the user's session on another client.
    pub(crate) fn is_manual(&self) -> bool {
        self.state().as_ref().is_some_and(|state| state.is_manual)
    }

    pub(crate) fn set_manual(&self, is_manual: bool) {
        self.state().get_or_insert_default().is_manual = is_manual;
    }

    /// Notes that the validators have admitted the session with its current user, so another page has to prove that user.
    pub(crate) fn note_admitted_user(&self) {
        if let Some(state) = self.state().as_mut() {
            state.is_bound_by_validator = state.uid.is_some();
        }
    }

    pub(super) fn is_bound_by_validator(&self) -> bool {
        self.state().as_ref().is_some_and(|state| state.is_bound_by_validator)
    }

    /// Keeps the headers of the client's current connection for renewals of the login.
    pub(crate) fn keep_upgrade_headers(&self, headers: Option<UpgradeHeaders>) {
        let mut guard = self.state();
        match (headers, guard.as_mut()) {
            (Some(headers), _) => drop(guard.get_or_insert_default().scratch.set(headers)),
            (None, Some(state)) => drop(state.scratch.remove::<UpgradeHeaders>()),
            (None, None) => {}
        }
    }

    pub(crate) fn upgrade_headers(&self) -> Option<UpgradeHeaders> {
        self.state().as_ref()?.scratch.get().cloned()
    }
}
