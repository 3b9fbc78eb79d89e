//! Revalidates an existing session when its client resumes or renews its login.
//!
//! Validators receive the real session, but inside their future its methods read and write a [`Trial`], which
//! stages the changes. Other tasks see the session unchanged.
//!
//! Invariants: the staged uid, expiry, values and groups apply only if every validator admits the same user;
//! they replace what the previous validation granted, which the validators don't see;
//! a trial's lock is never held together with one of its session's locks.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use dunlin_wire::HandshakeRequest;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::detached::Endpoint;
use super::{BindError, Grants, Identity, Session, SessionChange};
use crate::context::{Refusal, UpgradeHeaders, Validate, Verdict};
use crate::group::{Group, LocalGroup};
use crate::session::attributes::Attributes;
use crate::session::proof::{Attempt, Fingerprint, Holder, Proof};
use crate::session::{Claims, CloseReason};
use crate::timer::{TimerSet, Timers};

tokio::task_local! {
    /// The trial whose validator is being polled.
    static TRIAL: Arc<Trial>;
}

/// Why a session is validated again.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Occasion {
    /// The client renews its login.
    Renewal,
    /// The same client object reconnects from this endpoint.
    Reconnect(Endpoint),
    /// A reloaded or different page presents the session's token. It must authenticate like a new client.
    OtherPage(Endpoint),
}

/// One run of the validators for an existing session.
pub(crate) struct Trial {
    session: Session,
    occasion: Occasion,
    /// The session's user when the trial began.
    user: Option<Arc<str>>,
    is_by_validator: bool,
    follows_logout: bool,
    /// What the previous validation granted.
    granted: Grants,
    identity: Identity,
    attempt: Attempt,
    /// The session's shared values when the trial began.
    shared: BTreeMap<String, Bytes>,
    timers: TimerSet,
    pub(in crate::session) staged: Mutex<Staged>,
}

#[derive(Default)]
pub(in crate::session) struct Staged {
    /// The uid that the validators see.
    pub(super) uid: Option<Arc<str>>,
    has_bound: bool,
    has_unbound: bool,
    is_other_user: bool,
    pub(super) expiry: Option<SystemTime>,
    pub(super) values: Attributes,
    /// All shared values, with the changes.
    pub(in crate::session) shared: BTreeMap<String, Bytes>,
    /// Names of the shared values that the validators wrote, even if they are unchanged.
    pub(in crate::session) written: BTreeSet<String>,
    pub(super) grants: Grants,
    /// In the order of the validators' calls.
    groups: Vec<GroupChange>,
}

impl Staged {
    fn joined_groups(&self) -> Vec<LocalGroup> {
        let joined = |change: &GroupChange| match change {
            GroupChange::Join(group) => Some(group.clone()),
            GroupChange::Leave(_) => None,
        };
        self.groups.iter().filter_map(joined).collect()
    }
}

enum GroupChange {
    Join(LocalGroup),
    Leave(LocalGroup),
}

impl Session {
    /// Returns this session's trial if the caller is one of its validators.
    #[inline]
    pub(crate) fn trial(&self) -> Option<Arc<Trial>> {
        let own = |trial: &Arc<Trial>| {
            if Arc::ptr_eq(&trial.session.0, &self.0) { Some(trial.clone()) } else { None }
        };
        TRIAL.try_with(own).ok().flatten()
    }

    /// Runs the validators for this session, and applies their changes if they admit its user.
    pub(crate) async fn revalidate(
        &self,
        validator: &dyn Validate,
        request: HandshakeRequest,
        headers: Option<UpgradeHeaders>,
        occasion: Occasion,
    ) -> Verdict {
        // After a timeout, only tokens are rejected. The validators decide on other credentials.
        self.app().catch_up_on_revocations().await.ok();

        let fingerprint = Fingerprint::of(self.id(), &request, headers.as_ref());
        let trial = Arc::new(Trial::new(self, occasion, headers, fingerprint));
        let validation = async { validator.validate(self.clone(), request).await };
        let admission = TRIAL.scope(trial.clone(), validation).await;

        let staged = std::mem::take(&mut *trial.staged.lock());
        let is_logout = admission.is_ok() && staged.uid.is_none();
        let verdict = match admission {
            _ if staged.is_other_user => Verdict::OtherUser,
            Err(rejection) => Verdict::Rejected(rejection),
            Ok(_) if trial.has_lost_user(&staged) => Verdict::OtherUser,
            Ok(admitted) => trial.apply_everywhere(staged).await.map(|()| admitted).into(),
        };

        if verdict.disproves_login() && trial.may_end_session(is_logout) {
            // Without a recheck, a rejected login may only have expired, and its user may return to the seats.
            let is_revoked = matches!(verdict, Verdict::OtherUser) || self.owes_proof();
            if is_revoked && trial.user.is_some() {
                self.set_ended_by_logout();
            }

            // The session may have ended in the meantime.
            self.end(CloseReason::Relogin).ok();
        }
        verdict
    }
}

impl Trial {
    fn new(
        session: &Session,
        occasion: Occasion,
        headers: Option<UpgradeHeaders>,
        fingerprint: Fingerprint,
    ) -> Self {
        let user = session.uid();
        let identity = session.identity();

        let shared = session.with_shared(|values| values.clone()).unwrap_or_default();
        let granted = session.state().as_ref().and_then(|state| state.grants.as_deref().cloned());
        let granted = granted.unwrap_or_default();

        let mut staged = Staged { shared: shared.clone(), ..Staged::default() };
        staged.shared.retain(|name, _| !granted.shared.contains(name));
        if let Some(headers) = headers {
            staged.values.set(headers);
        }

        Self {
            session: session.clone(),
            occasion,
            user,
            is_by_validator: session.is_bound_by_validator(),
            follows_logout: session.follows_logout(),
            granted,
            identity,
            attempt: session.app().begin_attempt(fingerprint),
            shared,
            timers: TimerSet::default(),
            staged: Mutex::new(staged),
        }
    }

    fn holder(&self) -> Holder<'_> {
        Holder::of(self.user.as_deref(), self.is_by_validator).after_logout(self.follows_logout)
    }

    /// Whether the session's value of this type comes from the previous validation, and so ends now.
    pub(super) fn replaces(&self, id: TypeId) -> bool {
        let has_own_claims = matches!(self.holder(), Holder::ByHandler(_));
        self.granted.types.contains(&id) || (id == TypeId::of::<Claims>() && !has_own_claims)
    }

    /// Whether the session will be in a group, unless the trial doesn't affect that.
    pub(crate) fn is_member(&self, name: &str) -> Option<bool> {
        let staged = self.staged.lock();
        let latest = staged.groups.iter().rev().find_map(|change| match change {
            GroupChange::Join(group) if group.name() == name => Some(true),
            GroupChange::Leave(group) if group.name() == name => Some(false),
            GroupChange::Join(_) | GroupChange::Leave(_) => None,
        });
        if latest.is_none() && self.granted.groups.contains(name) {
            return Some(staged.grants.groups.contains(name));
        }
        latest
    }

    /// Whether the session has moved, or has a newer connection or another user than when the trial began.
    fn is_outdated(&self) -> bool {
        let session = &self.session;
        let is_superseded = session.identity().serial != self.identity.serial;

        // A detached session may be moving to another gate, which wouldn't receive the changes.
        let is_renewal = matches!(self.occasion, Occasion::Renewal);
        let may_have_left = session.is_remote() || (is_renewal && session.is_detached());
        is_superseded || may_have_left || session.uid() != self.user
    }

    /// Whether the failed proof came from the session's own client.
    fn may_end_session(&self, is_logout: bool) -> bool {
        if self.is_outdated() {
            return false;
        }

        match self.occasion {
            // A guest's failed sign-in leaves no login to end. A client without `user/2` can't log in again,
            // so it keeps its login until that expires, unless the validators log it out.
            Occasion::Renewal => self.user.is_some() && (is_logout || self.session.takes_identity()),
            // A delayed attempt must not end a session that a newer connection is using.
            Occasion::Reconnect(_) => self.session.is_detached(),
            // The page may be a duplicated tab.
            Occasion::OtherPage(_) => false,
        }
    }

    /// Returns the client's endpoint if it has a new connection.
    pub(super) const fn endpoint(&self) -> Option<Endpoint> {
        match self.occasion {
            Occasion::Renewal => None,
            Occasion::Reconnect(endpoint) | Occasion::OtherPage(endpoint) => Some(endpoint),
        }
    }

    /// Returns throwaway timers for the validators of a resume, so that they don't add duplicates.
    pub(super) fn own_timers(&self) -> Option<Timers> {
        if self.endpoint().is_some() { Some(self.timers.timers().clone()) } else { None }
    }

    /// Stages [`Session::bind`]. If a different user resumes, the error doesn't reveal the session's user.
    pub(super) fn bind(&self, uid: Arc<str>) -> Result<(), BindError> {
        let is_other_user = !self.holder().continues_as(Some(&uid));
        let mut staged = self.staged.lock();
        if is_other_user {
            staged.is_other_user = true;
            return Err(BindError::Closed);
        }
        if let Some(bound) = &staged.uid
            && *bound != uid
        {
            return Err(BindError::AlreadyBound { uid: bound.clone() });
        }
        staged.uid = Some(uid);
        staged.has_bound = true;
        Ok(())
    }

    pub(super) fn unbind(&self) -> Option<Arc<str>> {
        let groups = self.session.groups_with_names();
        let mut staged = self.staged.lock();
        // A validator that reports logouts must learn that there was a login.
        let ends_login = !staged.has_unbound && !matches!(self.occasion, Occasion::OtherPage(_));
        staged.has_unbound = true;

        let uid = match staged.uid.take() {
            Some(uid) => uid,
            None if ends_login => self.user.clone()?,
            None => return None,
        };
        staged.has_bound = false;
        staged.expiry = None;
        staged.values.remove::<Claims>();
        staged.shared.clear();
        staged.groups = groups.into_iter().map(GroupChange::Leave).collect();
        Some(uid)
    }

    /// Stages joining or leaving a group.
    pub(crate) fn set_member(&self, group: &LocalGroup, is_member: bool) {
        let group = group.clone();
        let change = if is_member { GroupChange::Join(group) } else { GroupChange::Leave(group) };
        self.staged.lock().groups.push(change);
    }

    /// Whether the validators admitted an anonymous client to a logged-in user's session.
    fn has_lost_user(&self, staged: &Staged) -> bool {
        let is_guest = self.user.is_some() && staged.uid.is_none();
        is_guest && (staged.has_unbound || !self.holder().continues_as(None))
    }

    fn proof(&self, staged: &Staged) -> Result<Proof, Refusal> {
        let is_same_user = staged.uid == self.user;
        let before = if is_same_user { self.identity.proof } else { Proof::default() };
        let is_renewal = is_same_user && matches!(self.occasion, Occasion::Renewal);

        let attempt = Attempt { is_renewal, ..self.attempt };
        match staged.uid.as_deref() {
            Some(uid) if staged.has_bound => {
                self.session.proof_after(before, attempt, Some(uid), staged.values.get())
            }
            _ => self.session.proof_after(self.identity.proof, attempt, None, None),
        }
    }

    /// Applies the changes. A reconnect first waits until all nodes know of its groups, because a newer
    /// connection could overtake an applied verdict. A renewal is a call, whose response waits instead.
    async fn apply_everywhere(&self, staged: Staged) -> Result<(), Refusal> {
        let groups = if self.endpoint().is_some() { staged.joined_groups() } else { Vec::new() };
        let _expected = join_all(groups.iter().map(LocalGroup::expect_member)).await;
        self.apply(staged).await
    }

    async fn apply(&self, staged: Staged) -> Result<(), Refusal> {
        if self.is_outdated() {
            return Err(Refusal::new(503, "the session has changed during the validation; try again"));
        }

        let proof = self.proof(&staged)?;
        let grants = self.next_grants(&staged);
        let Staged { uid, has_bound, expiry, mut values, shared, written, groups, .. } = staged;
        let session = &self.session;
        let is_renewal = matches!(self.occasion, Occasion::Renewal);

        if let Some(uid) = uid
            && has_bound
        {
            session.bind_admitted(uid).await?;
        }
        if let Some(time) = expiry {
            session.expires_at(time)?;
        }

        values.remove::<UpgradeHeaders>();
        let previous_claims = session.get::<Claims>();
        self.apply_values(values, &grants, has_bound);
        self.apply_shared(&shared);
        self.apply_groups(groups, &grants);

        let is_sign_in = has_bound && self.user.is_none();
        if is_sign_in {
            session.note_sign_in();
        }

        let are_claims_new = session.get() != previous_claims;
        if is_sign_in || are_claims_new || grants != self.granted {
            session.announce(SessionChange::Granted);
        }

        session.set_proof(proof);
        if has_bound {
            let is_written = |name: &str| written.contains(name);
            session.approve(session.state().get_or_insert_default(), self.attempt.began_ms, &is_written);
        }

        // Resuming with an unchanged login must not trigger permission checks: every client resumes in a
        // rollout.
        if is_renewal || self.identity.proof.is_due() || are_claims_new {
            session.announce(SessionChange::Renewed);
        }
        Ok(())
    }

    /// Returns what the validators have granted, with a new revision if that differs from their last run.
    fn next_grants(&self, staged: &Staged) -> Grants {
        let Grants { revision, sign_in, .. } = self.granted;
        let grants = Grants { revision, sign_in, ..staged.grants.clone() };
        let has_new_value = grants.shared.iter().any(|name| staged.shared.get(name) != self.shared.get(name));
        // Values of arbitrary types can't be compared, but a recheck suggests that they have changed.
        let may_have_new_value = self.identity.proof.is_due() && !grants.types.is_empty();

        let has_changed = has_new_value || may_have_new_value || grants != self.granted;
        Grants { revision: grants.revision.wrapping_add(has_changed.into()), ..grants }
    }

    fn apply_values(&self, values: Attributes, grants: &Grants, has_bound: bool) {
        // Once the validators bind a handler's user themselves, the claims are theirs too.
        let is_ended = |id| self.replaces(id) || (has_bound && id == TypeId::of::<Claims>());

        let mut guard = self.session.state();
        let state = guard.get_or_insert_default();
        state.grants = if *grants != Grants::default() { Some(Box::new(grants.clone())) } else { None };
        let unused =
            if state.is_forgotten { values } else { state.attributes.replace_with(values, is_ended) };

        // Dropping the values runs application code, so unlock first.
        drop(guard);
        drop(unused);
    }

    fn apply_groups(&self, changes: Vec<GroupChange>, grants: &Grants) {
        self.session.leave_revoked_groups(&self.granted, grants);
        for change in changes {
            let result = match change {
                GroupChange::Join(group) => Group::new(group, None).add(&self.session),
                GroupChange::Leave(group) => Group::new(group, None).remove(&self.session),
            };
            // This fails harmlessly if the group is closed.
            result.ok();
        }
    }

    /// Applies only the differences, to preserve changes that handlers made in the meantime.
    fn apply_shared(&self, shared: &BTreeMap<String, Bytes>) {
        for name in self.shared.keys().filter(|name| !shared.contains_key(*name)) {
            self.session.unshare(name);
        }
        for (name, value) in shared.iter().filter(|(name, value)| self.shared.get(*name) != Some(*value)) {
            if let Err(error) = self.session.share_json(name, value.clone()) {
                tracing::warn!(
                    session = %self.session.id(),
                    %error,
                    "dropped a value that a validator shared"
                );
            }
        }
    }
}
