//! Login and logout: binds a session to a user. `login/` at the crate root decides between competing logins.

use std::sync::Arc;

use dunlin_cluster_proto::logins::LoginToken;
use dunlin_cluster_proto::logins::limits::NAME_LEN_MAX;
use sha1_smol::Sha1;
use tokio::time::Instant;

use super::{Home, Session, SessionChange, State};
use crate::context::{UpgradeHeaders, runtime_unix_ms};
use crate::service::BoxFuture;
use crate::session::{Claims, SessionId};

tokio::task_local! {
    /// The session that is being bound on behalf of its validators.
    static ADMITTED: SessionId;
}

/// Why a session could not be bound to a uid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The session has ended.
    #[error("the session is closed")]
    Closed,
    /// The session is bound to another uid; unbind it first.
    #[error("the session is already bound to uid `{uid}`")]
    AlreadyBound {
        /// The session's current uid.
        uid: Arc<str>,
    },
    /// The uid is empty.
    #[error("a uid may not be empty")]
    Empty,
    /// The uid or device class is longer than 256 bytes. Only with [`App::logins`](crate::App::logins).
    #[error("the uid or the device class is longer than {NAME_LEN_MAX} bytes")]
    TooLong,
    /// The user's other session wins, and this one ends. Either a newer login was decided first, or this
    /// client reconnected automatically after the user logged in elsewhere.
    #[error("the user has logged in elsewhere")]
    Replaced,
    /// No node was available to decide the login. Only with [`Logins::strict`](crate::Logins::strict).
    #[error("cannot reach a node that owns logins")]
    Unavailable,
    /// The user was [rechecked](crate::Users::recheck) while the handler ran, so the credentials that it has
    /// checked may be revoked. The client should retry.
    #[error("the user was rechecked during the login; try again")]
    Rechecked,
    /// The session is the placeholder of a server-side call.
    #[error("a server-side call's session cannot log in: use `Session::call`")]
    NoClient,
}

/// Lets nodes tell a user's newer session from an older one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionLogin {
    /// `None` until the user's owner node has decided the login.
    pub(crate) token: Option<LoginToken>,
    /// The device class. Only sessions of the same class replace each other.
    pub(crate) class: Arc<str>,
    /// The login time on its gate's clock, in Unix microseconds.
    pub(crate) since_us: u64,
}

impl SessionLogin {
    /// Whether this login is newer than `other`. Clocks are compared only if either login lacks a token.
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
    /// The client object's random ID, or 0 if it sent none.
    pub(crate) client: u64,
    pub(crate) connection: u32,
}

/// The user of a copy's latest login request, unless a logout has followed it.
struct RequestedUser(Arc<str>);

/// The forwarded route whose handler has logged a user in.
struct LoginRoute {
    route: Arc<str>,
    uid: Arc<str>,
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
    /// Logs the session in by binding it to a user. Does nothing if it is already bound to this uid.
    ///
    /// With [`App::logins`](crate::App::logins), this waits until the user's previous session has ended.
    /// Otherwise it completes immediately.
    ///
    /// If a handler's call fails with [`BindError::AlreadyBound`], the session ends, and the ordered calls
    /// behind it don't run as the previous user. For a handler on another node, the gate ensures that by
    /// waiting for each request to the route that logged that user in.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the session is closed or bound to another uid, or if the uid is empty. With
    /// [`App::logins`](crate::App::logins), it also fails if the user's other session wins.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future before it completes, the session isn't bound.
    #[doc(alias = "login")]
    pub async fn bind(&self, uid: impl Into<Arc<str>> + Send) -> Result<(), BindError> {
        self.bind_boxed(uid.into()).await
    }

    /// Boxed, so that handlers neither contain nor compile this future.
    #[inline(never)]
    fn bind_boxed(&self, uid: Arc<str>) -> BoxFuture<'_, Result<(), BindError>> {
        Box::pin(async move {
            // The gate itself compares a validator's login with the rechecks.
            let is_validator = self.trial().is_some() || ADMITTED.try_with(|_| ()).is_ok();
            let is_new = !is_validator && self.uid().is_none();
            if is_new && self.was_rechecked_during_call(&uid) {
                return Err(BindError::Rechecked);
            }

            // The directory and the hooks get a handle that is not tied to this call (see `call_number.rs`).
            self.without_call().request_login(uid.clone()).await?;

            // The login may have waited for the user's previous session.
            if is_new && self.was_rechecked_during_call(&uid) && self.is_bound_to(&uid) == Ok(true) {
                self.unbind();
                return Err(BindError::Rechecked);
            }

            // This call chose the user, so it may act for that user even if it began before a logout.
            if let Some(state) = self.state().as_mut()
                && state.uid.as_ref() == Some(&uid)
            {
                self.exempt_call(state);
            }
            Ok(())
        })
    }

    /// Binds the user that the validators admitted to an existing session.
    pub(super) async fn bind_admitted(&self, uid: Arc<str>) -> Result<(), BindError> {
        ADMITTED.scope(self.id(), self.bind(uid)).await?;
        self.note_admitted_user();
        Ok(())
    }

    async fn request_login(&self, uid: Arc<str>) -> Result<(), BindError> {
        if self.is_placeholder() {
            return Err(BindError::NoClient);
        }
        if uid.is_empty() {
            return Err(BindError::Empty);
        }

        // A validator is checking an existing session again. The login is staged until all have accepted.
        if let Some(trial) = self.trial() {
            return trial.bind(uid);
        }

        // This is the session's gate, which asks the user's owner.
        if let Some(logins) = self.own_logins() {
            match logins.log_in(self, uid.clone()).await {
                // The session has moved during the login, so its new gate must log it in.
                Err(BindError::Closed) if self.is_remote() => {}
                result => return result,
            }
        }

        // This node has a copy of the session, and asks its gate.
        if let Home::Gate(gate) = &*self.home()
            && let Some(login) = gate.log_in(self, &uid)
        {
            // Replace the previous request's user. `still_requests` checks it when the gate responds.
            self.take_scratch::<RequestedUser>();
            self.with_scratch(|| RequestedUser(uid.clone()), |_| ());
            return login.await;
        }

        // No one-session limit applies, so there is no node to ask.
        self.bind_to(&uid, None)
    }

    /// Whether no logout or other login on this node has followed the request to log this user in.
    pub(crate) fn still_requests(&self, uid: &Arc<str>) -> bool {
        self.read_scratch(|RequestedUser(requested)| requested == uid) == Some(true)
    }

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
            state.uid = Some(uid.clone());
            state.bound_at = Some(Instant::now());
            state.login = login.cloned().map(Box::new);
            self.index_user(state, uid);
            self.begin_proof(state, uid);

            // A trial records its own approval, once it has applied its values.
            state.is_bound_by_validator = ADMITTED.try_with(|id| *id == self.id()).unwrap_or(false);
            if !state.is_bound_by_validator {
                state.set_approval(runtime_unix_ms(), &|_| false);
            }
            self.replicate(state, SessionChange::Bound);
        }
        self.record_seats();
        self.push_login_state();
        self.run_bound_hooks();
        self.refresh_private_parts();
        Ok(())
    }

    /// Adds a login to the indexes of this node's users and of the session's groups.
    pub(in crate::session) fn index_user(&self, state: &State, uid: &Arc<str>) {
        self.app().sessions.insert(uid.clone(), self.without_call());
        self.report_user_to_groups(state);
    }

    fn report_user_to_groups(&self, state: &State) {
        for group in state.groups.to_vec() {
            group.handle_user_change(self.id());
        }
    }

    /// Logs the user out, and returns the uid that the session was bound to. The session continues as a new
    /// guest: on every node, it leaves its rooms, groups and channels, and loses its values, [`Claims`] and
    /// [expiry](Self::expires_at). Only subscriptions to channels that admit anyone remain.
    ///
    /// Does nothing for a guest.
    ///
    /// In the handler of a client's call, the logout takes effect in the order of that client's calls.
    /// Anywhere else, even in a nested [`call`](Self::call), the calls that the client sent before it learned
    /// of the logout fail with 409, unless they have started. Only dunlin's clients report when they learned
    /// of it. For others, that covers the calls that have reached the gate.
    ///
    /// Seats that are reserved for the user remain. The gate drops pushes from nodes that haven't learned of
    /// the logout yet. A Go nano node can't learn of it at all, so a session that has called one closes
    /// instead, and its client starts a new one.
    #[doc(alias = "logout")]
    pub fn unbind(&self) -> Option<Arc<str>> {
        if let Some(trial) = self.trial() {
            return trial.unbind();
        }
        self.take_scratch::<RequestedUser>();
        // Stop here if the session has no user.
        self.uid()?;

        if let Some(logins) = self.own_logins() {
            logins.log_out(self.id());
        }
        let (uid, grants) = {
            let mut guard = self.state();
            let state = guard.as_mut()?;
            let uid = state.uid.clone()?;
            let grants = self.take_grants(state);
            self.clear_user(state);
            self.exempt_call(state);
            if !self.serves_running_call() {
                let count = state.imposed.count.saturating_add(1);
                self.raise_imposed(state, count);
            }
            self.replicate(state, SessionChange::Unbound);
            (uid, grants)
        };
        self.clear_expiry();
        self.end_grants(grants);
        self.push_login_state();
        Some(uid)
    }

    /// The part of a logout that needs the session's lock. Each node does this when it learns of the logout.
    pub(in crate::session) fn clear_user(&self, state: &mut State) {
        if let Some(uid) = state.uid.take() {
            // The teardown removes an ended session. By now, its ID may belong to the session's next copy.
            if !state.is_over {
                self.app().sessions.remove(&uid, self);
                self.report_user_to_groups(state);
            }
            self.outdate_calls(state);
        }
        state.attributes.remove::<Claims>();
        state.login = None;
        state.is_bound_by_validator = false;
        state.approval = None;
        if let Some(identity) = &mut state.identity {
            identity.proof.handle_logout();
        }
    }

    /// Records a forwarded request during which the user has changed. Only the first one to finish counts,
    /// because the others were behind it.
    pub(crate) fn note_login_route(&self, route: &str) {
        let Some(uid) = self.uid() else { return };
        if !self.is_bound_by_handler() {
            return;
        }
        if self.read_scratch(|known: &LoginRoute| known.uid == uid) != Some(true) {
            self.take_scratch::<LoginRoute>();
            self.with_scratch(|| LoginRoute { route: route.into(), uid }, |_| ());
        }
    }

    pub(crate) fn login_route(&self) -> Option<Arc<str>> {
        self.read_scratch(|known: &LoginRoute| known.route.clone())
    }

    /// Whether a request is likely to be the next user's login, so that no later call may overtake it.
    pub(crate) fn is_login_route(&self, route: &str) -> bool {
        let guard = self.state();
        let Some(state) = guard.as_ref() else { return false };
        state.uid.is_some() && state.scratch.get::<LoginRoute>().is_some_and(|known| *known.route == *route)
    }

    /// Returns the login's fencing token, which is greater than those of the user's previous logins. A
    /// database that stores the greatest token can reject late writes from a replaced session.
    ///
    /// `None` if the session isn't logged in, [`App::logins`](crate::App::logins) is off, or no node could
    /// decide.
    ///
    /// In a cluster, only [`strict`](crate::Logins::strict) logins guarantee that order. Otherwise, a gate
    /// and an owner that are both cut off from the voters can issue a smaller token until they notice the
    /// partition. That session closes when the partition heals.
    ///
    /// After all nodes restart, tokens continue from the clock, so they increase even after a registry
    /// restore. A database can still hold a greater token, from another cluster or a clock that ran ahead. In
    /// that case, call `Users::raise_tokens`, and have the client log in again.
    #[must_use]
    pub fn login_token(&self) -> Option<LoginToken> {
        self.login()?.token
    }

    pub(crate) fn login(&self) -> Option<SessionLogin> {
        self.state().as_ref()?.login.as_deref().cloned()
    }

    /// Sets a bound session's login on its gate, and sends the change to other nodes.
    pub(crate) fn renew_login(&self, login: &SessionLogin) {
        let mut guard = self.state();
        let Some(state) = guard.as_mut() else { return };
        if state.uid.is_none() {
            return;
        }

        let is_known = |known: &SessionLogin| known == login || login.token.is_none();
        if !state.login.as_deref().is_some_and(is_known) {
            state.login = Some(Box::new(login.clone()));
            self.replicate(state, SessionChange::Token);
        }
    }

    /// Whether this node knows a session with the same user and device class, and a greater token.
    pub(crate) fn is_outdated(&self) -> bool {
        let (Some(login), Some(uid)) = (self.login(), self.uid()) else { return false };
        if login.token.is_none() {
            return false;
        }

        let is_later = |other: SessionLogin| other.class == login.class && other.token > login.token;
        self.app().sessions.of_uid(&uid).iter().any(|other| other.login().is_some_and(is_later))
    }

    pub(crate) fn client_id(&self) -> ClientId {
        self.state().as_ref().and_then(|state| state.client).unwrap_or_default()
    }

    pub(crate) fn set_client_id(&self, client: ClientId) {
        self.state().get_or_insert_default().client = Some(client);
    }

    /// Whether the user initiated the connection, in which case its login replaces a session on another
    /// client.
    pub(crate) fn is_manual(&self) -> bool {
        self.state().as_ref().is_some_and(|state| state.is_manual)
    }

    pub(crate) fn set_manual(&self, is_manual: bool) {
        self.state().get_or_insert_default().is_manual = is_manual;
    }

    /// Records that the validators admitted the current user, so that a reloaded page must authenticate as
    /// that user.
    pub(crate) fn note_admitted_user(&self) {
        if let Some(state) = self.state().as_mut() {
            state.is_bound_by_validator = state.uid.is_some();
        }
    }

    pub(super) fn is_bound_by_validator(&self) -> bool {
        self.state().as_ref().is_some_and(|state| state.is_bound_by_validator)
    }

    /// Returns the tag for `user/1`, which is empty unless a validator bound the user.
    pub(crate) fn user_tag(&self) -> String {
        match self.uid() {
            Some(uid) if self.is_bound_by_validator() => tag_of(&uid),
            _ => String::new(),
        }
    }

    /// Stores the current connection's headers for login renewals.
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

/// Clients compare tags from different releases, so the hash must never change.
pub(super) fn tag_of(uid: &str) -> String {
    let mut hash = Sha1::new();
    hash.update(b"dunlin user tag:");
    hash.update(uid.as_bytes());
    hash.digest().to_string()
}
