//! Applies the decisions of `session/proof.rs` to a session, and tells its client who the user is.
//!
//! Invariants: a recheck is recorded before its sessions are looked up, and a session is indexed before it
//! reads the rechecks, so neither can miss the other; the rechecks' lock is taken last.

use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_wire::login::{LoginState, STALE_TOKEN, USER_ROUTE};
use serde_json::json;
use tokio::time::Instant;

use super::imposed::AskedAt;
use super::login::tag_of;
use super::{Home, Session, State};
use crate::context::{AppContext, Refusal, ms, runtime_unix_ms};
use crate::edge::ShardMessage;
use crate::error::Error;
use crate::session::Claims;
use crate::session::proof::{
    Attempt, Claimant, Fingerprint, Holder, Policy, Proof, Stamp, Step, Unproven, check_token,
};
use crate::session::revocations::TOKEN_LIFETIME_MAX;

/// For this long after a recheck, even a new token can look older, because `iat` counts whole seconds.
const TOKEN_DOUBT_MS: u64 = 3_000;

/// What a gate knows about its client's login.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::session) struct Identity {
    pub(in crate::session) proof: Proof,
    /// Counts handshakes and changes of the user. See [`LoginState::serial`].
    pub(in crate::session) serial: u64,
}

impl State {
    pub(super) fn holder(&self) -> Holder<'_> {
        Holder::of(self.uid.as_deref(), self.is_bound_by_validator)
    }
}

impl AppContext {
    /// Records a recheck, and suspends the user's sessions on this gate. Returns how many owe a proof.
    pub(crate) fn apply_recheck(&self, uid: &str, stamp: Stamp) -> usize {
        let mut rechecks = self.rechecks.lock();
        rechecks.handle_recheck(uid, stamp);
        self.recheck_count.store(rechecks.count(), Ordering::Relaxed);
        drop(rechecks);

        let mut count = 0;
        for session in self.sessions.of_uid(uid) {
            count += usize::from(session.catch_up_on_rechecks());
        }
        count
    }

    /// Rejects a token that a recheck which this node hasn't read may revoke. Otherwise makes future
    /// revocations outlast the token.
    fn check_token_times(&self, claims: &Claims) -> Result<(), Refusal> {
        if let Some(issued_ms) = issued_ms(claims)
            && (self.revocations.may_lack_record_for(issued_ms) || self.is_behind_on_revocations())
        {
            return Err(Refusal::new(503, "the server cannot read its revocations yet; try again"));
        }

        if let Some(expires_ms) = time_ms(claims, "exp") {
            self.revocations.handle_token(expires_ms);
        }
        Ok(())
    }

    pub(crate) fn begin_attempt(&self, fingerprint: Fingerprint) -> Attempt {
        Attempt {
            began_ms: runtime_unix_ms(),
            rechecks_known: self.rechecks.lock().count(),
            fingerprint: Some(fingerprint),
            is_renewal: false,
        }
    }
}

impl Session {
    /// Rejects a token whose `iat` claim precedes the user's last [recheck](crate::Users::recheck). The gate
    /// also checks that after the validators. Call this before [`bind`](Self::bind) if you use
    /// [`App::logins`](crate::App::logins), so that a revoked token can't replace the user's other session.
    ///
    /// Logs a warning if the user was rechecked, and the token has no `iat` or lasts more than 90 days.
    ///
    /// # Errors
    ///
    /// The rejection to send to the client.
    pub fn check_token_age(&self, uid: &str, claims: &Claims) -> Result<(), Refusal> {
        self.app().check_token_times(claims)?;
        let latest = self.app().rechecks.lock().latest(uid);
        if latest > 0 && outlasts_rechecks(claims, runtime_unix_ms()) {
            self.app().client_log.irrevocable_token(self);
        }
        check_token(issued_ms(claims), latest).map_err(rejection_of)
    }

    pub(in crate::session) fn identity(&self) -> Identity {
        self.state().as_ref().and_then(|state| state.identity.as_deref().copied()).unwrap_or_default()
    }

    /// Whether the client must prove its login before it calls or receives anything.
    pub(crate) fn owes_proof(&self) -> bool {
        self.identity().proof.is_due()
    }

    pub(crate) fn is_bound_by_handler(&self) -> bool {
        self.state().as_ref().is_some_and(|state| matches!(state.holder(), Holder::ByHandler(_)))
    }

    /// Whether a handler's attempt to replace the user ends the session, for its client to retry in a new
    /// one.
    pub(crate) fn yields_to_next_user(&self) -> bool {
        self.takes_identity() && !self.is_bound_by_validator()
    }

    /// Whether a call failed because it logs another user in, and its client will retry it in a new session.
    pub(crate) fn is_next_users_login(&self, error: &Error) -> bool {
        error.is_already_bound() && self.yields_to_next_user() && self.uid().is_some()
    }

    pub(crate) fn step_for(&self, claimant: Claimant, policy: Policy) -> Step {
        let proof = self.identity().proof;
        let user = self.uid();
        let holder = Holder::of(user.as_deref(), self.is_bound_by_validator());
        proof.step(holder.after_logout(self.follows_logout()), claimant, policy)
    }

    /// Applies the user's latest recheck if this node is the gate. Returns whether the client owes a proof.
    pub(in crate::session) fn catch_up_on_rechecks(&self) -> bool {
        let home = self.home();
        let Home::Shard { shard, slot } = &*home else { return false };
        let mut guard = self.state();
        let Some(State { uid: Some(uid), identity, .. }) = guard.as_deref_mut() else { return false };

        let proof = &mut identity.get_or_insert_default().proof;
        let was_due = proof.is_due();
        proof.handle_recheck(self.app().rechecks.lock().latest(uid));

        // One message per proof bounds the shard's queue.
        if proof.is_due() && !was_due {
            shard.inbox.send(ShardMessage::Recheck(*slot));
        }
        proof.is_due()
    }

    /// Starts the proof for a user who has just been bound and indexed.
    pub(in crate::session) fn begin_proof(&self, state: &mut State, uid: &str) {
        if !self.is_remote() {
            let latest = self.app().rechecks.lock().latest(uid);
            state.identity.get_or_insert_default().proof.handle_login(runtime_unix_ms(), latest);
        }
    }

    /// Checks the validators' result against the rechecks. `before` is the proof when the attempt began.
    pub(super) fn proof_after(
        &self,
        before: Proof,
        attempt: Attempt,
        uid: Option<&str>,
        claims: Option<&Claims>,
    ) -> Result<Proof, Refusal> {
        let Some(uid) = uid else { return Ok(Proof { fingerprint: attempt.fingerprint, ..before }) };
        claims.map_or(Ok(()), |claims| self.app().check_token_times(claims))?;
        before
            .after(attempt, uid, claims.and_then(issued_ms), &self.app().rechecks.lock())
            .map_err(rejection_of)
    }

    pub(super) fn set_proof(&self, proof: Proof) {
        self.state().get_or_insert_default().identity.get_or_insert_default().proof = proof;
        self.catch_up_on_rechecks();
    }

    /// Completes a new session's validation.
    pub(crate) fn accept_first_proof(&self, attempt: Attempt) -> Result<(), Refusal> {
        // This login may have replaced the client's previous session. After a rejection, the client would
        // try that session's token again, and be kicked for good. So it receives a session that owes a proof.
        if self.own_logins().is_some() && self.is_overtaken(attempt) {
            self.set_proof(Proof::default());
            return Ok(());
        }

        let proof =
            self.proof_after(Proof::default(), attempt, self.uid().as_deref(), self.get().as_ref())?;
        self.set_proof(proof);
        self.approve(self.state().get_or_insert_default(), attempt.began_ms, &|_| true);
        Ok(())
    }

    /// Whether a recheck has arrived during the validation.
    fn is_overtaken(&self, attempt: Attempt) -> bool {
        let Some(uid) = self.uid() else { return false };
        let rechecks = self.app().rechecks.lock();
        rechecks.latest(&uid) > rechecks.latest_among(&uid, attempt.rechecks_known)
    }

    /// Returns the state for a handshake or push, which supersedes all previous ones.
    pub(crate) fn next_login_state(&self) -> LoginState {
        let mut login = LoginState::default();
        let mut guard = self.state();
        // A session that has never had a user or a validator needs no memory for this.
        let Some(state) = guard.as_mut() else { return login };

        login.user_tag = state.uid.as_deref().map(tag_of).unwrap_or_default();
        login.is_by_handler = matches!(state.holder(), Holder::ByHandler(_));
        if self.confirms_logouts() {
            login.confirm = state.imposed.unconfirmed();
        }
        if login.confirm.is_some() {
            state.scratch.set(AskedAt(Instant::now()));
        }
        if let Some(identity) = &mut state.identity {
            identity.serial = identity.serial.saturating_add(1);
            login.serial = identity.serial;
        }
        login
    }

    /// Tells the client that the user has changed, if this node is its gate.
    pub(in crate::session) fn push_login_state(&self) {
        if self.takes_identity() {
            // A client that misses this push receives the state when it resumes.
            self.push_raw(USER_ROUTE, self.next_login_state().encode()).ok();
        }
    }
}

/// Whether a recheck can't revoke a token for the rest of its life.
fn outlasts_rechecks(claims: &Claims, now_ms: u64) -> bool {
    let limit_ms = now_ms.saturating_add(ms(TOKEN_LIFETIME_MAX));
    issued_ms(claims).is_none() || time_ms(claims, "exp").is_none_or(|expires_ms| expires_ms > limit_ms)
}

fn issued_ms(claims: &Claims) -> Option<u64> {
    time_ms(claims, "iat")
}

fn time_ms(claims: &Claims, name: &str) -> Option<u64> {
    Duration::try_from_secs_f64(claims.get(name)?.as_f64()?).ok().map(ms)
}

fn rejection_of(cause: Unproven) -> Refusal {
    match cause {
        Unproven::Overtaken => Refusal::new(503, "the user was rechecked during the validation; try again"),
        Unproven::StaleToken(stamp) => {
            let code = if runtime_unix_ms().saturating_sub(stamp) < TOKEN_DOUBT_MS { 503 } else { 401 };
            Refusal::new(code, "the token was issued before the user's last recheck; fetch a new one")
                .with_user(json!({ "reason": STALE_TOKEN }))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn token_outlasts_rechecks_without_an_issue_time_or_a_timely_expiry() {
        let outlasts =
            |claims: Value| outlasts_rechecks(&Claims::from(claims.as_object().unwrap().clone()), 0);
        let limit = TOKEN_LIFETIME_MAX.as_secs();

        assert!(!outlasts(json!({ "iat": 0, "exp": limit })));
        assert!(outlasts(json!({ "iat": 0, "exp": limit + 1 })));
        assert!(outlasts(json!({ "iat": 0 })));
        assert!(outlasts(json!({ "exp": 60 })));
    }
}
