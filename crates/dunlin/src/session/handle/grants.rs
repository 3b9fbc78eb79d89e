//! What a session was granted, and when that ends: all of it at a logout, and the validators' part at their
//! next run. Read next: `trial.rs`, which stages that run, and `room/handle/membership/logout.rs`.
//!
//! A *generation* is the time between two logouts. Nodes learn of a logout one after another, so each push
//! that crosses a link names the generation that it is meant for.
//!
//! Invariant: a node's pushes name the next generation only after the session has left its rooms and groups
//! on that node.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::{Session, SessionChange, State};
use crate::context::UpgradeHeaders;
use crate::group::LocalGroup;
use crate::session::{Claims, SessionId};

/// A handler sets its user's claims right after `bind`. Within this time, they are part of the sign-in.
const HANDLER_SIGN_IN_TIME: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The new session whose validators are being polled.
    static VALIDATED: SessionId;
}

/// What the validators granted in their latest run. The claims are always theirs, so they need no entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grants {
    pub(crate) groups: BTreeSet<String>,
    /// The names of shared values.
    pub(in crate::session) shared: BTreeSet<String>,
    /// The types of values, which never leave the gate.
    #[serde(skip)]
    pub(super) types: BTreeSet<TypeId>,
    /// Counts the validations that have changed any of this.
    pub(super) revision: u32,
    /// The digest with which the validators signed a guest in. A room's host may learn of the sign-in and of
    /// a later change at once, so it can't tell them apart by itself.
    pub(super) sign_in: Option<u64>,
}

/// The wire format between nodes: a JSON object, or no bytes if nothing was granted.
#[cfg(feature = "cluster")]
impl Grants {
    pub(in crate::session) fn encode(grants: Option<&Self>) -> bytes::Bytes {
        grants.and_then(|grants| serde_json::to_vec(grants).ok()).unwrap_or_default().into()
    }

    pub(in crate::session) fn decode(encoded: &[u8]) -> Option<Box<Self>> {
        serde_json::from_slice(encoded).ok()
    }
}

/// What remains to do for a logout, once the session is unlocked.
pub(in crate::session) struct EndedGrants {
    /// An ended session with the previous user and values, for the rooms' `#[left]` hooks.
    former: Session,
    groups: Vec<LocalGroup>,
}

impl Session {
    /// Runs a new session's validators, and records what they grant.
    pub(crate) async fn record_grants<T>(&self, validation: impl Future<Output = T>) -> T {
        let outcome = VALIDATED.scope(self.id(), validation).await;
        if let Some(state) = self.state().as_mut()
            && state.grants.is_some()
        {
            self.replicate(state, SessionChange::Granted);
        }

        // The handshake's response acknowledges the validators' joins.
        let changes = self.app().groups.pending();
        if changes.delays(self.id()) {
            changes.delay(&[self.id()], ()).await;
        }
        outcome
    }

    /// Records a grant if the caller is one of this session's validators.
    pub(crate) fn note_grant(&self, note: impl FnOnce(&mut Grants)) {
        if let Some(trial) = self.trial() {
            note(&mut trial.staged.lock().grants);
        } else if VALIDATED.try_with(|id| *id == self.id()).unwrap_or(false) {
            note(self.state().get_or_insert_default().grants.get_or_insert_default());
        }
    }

    /// Runs the hooks of a login. They don't run for the next validation, so their grants must outlast it.
    pub(super) fn run_bound_hooks(&self) {
        VALIDATED.sync_scope(SessionId::NONE, || self.app().hooks.bound(self));
    }

    /// Leaves this node's groups that one validation has granted, and the next one hasn't.
    pub(in crate::session) fn leave_revoked_groups(&self, previous: &Grants, next: &Grants) {
        for name in previous.groups.difference(&next.groups) {
            // The session may have left already, or be a member on another node.
            self.app().groups.local(name).remove(self).ok();
        }
    }

    /// Returns a hash that changes with the claims and the validators' other grants, but not with a mere
    /// renewal. It is equal on all nodes.
    pub(crate) fn grants_digest(&self) -> u64 {
        let revision = self.state().as_ref().and_then(|state| Some(state.grants.as_ref()?.revision));
        let claims = self.get::<Claims>();
        let lasting = claims.as_ref().map(Claims::lasting).unwrap_or_default();

        let text = serde_json::to_vec(&(revision.unwrap_or(0), lasting)).expect("JSON can be serialized");
        let hash = digest(&SHA256, &text);
        u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// Records that the validators have just signed a guest in, with the current claims and grants.
    pub(super) fn note_sign_in(&self) {
        let digest = self.grants_digest();
        self.state().get_or_insert_default().grants.get_or_insert_default().sign_in = Some(digest);
    }

    /// Whether a digest is the one that a guest received by signing in, as opposed to a later one.
    pub(crate) fn is_sign_in(&self, digest: u64) -> bool {
        self.state().as_ref().is_some_and(|state| {
            let is_recent = || state.bound_at.is_some_and(|at| at.elapsed() < HANDLER_SIGN_IN_TIME);
            let sign_in = state.grants.as_ref().and_then(|grants| grants.sign_in);
            sign_in.map_or_else(is_recent, |sign_in| sign_in == digest)
        })
    }

    /// Takes a leaving user's values. Call it before the user is cleared.
    pub(in crate::session) fn take_grants(&self, state: &mut State) -> EndedGrants {
        let mut attributes = std::mem::take(&mut state.attributes);
        // A validator has logged the user out, and the next one still needs the connection's headers.
        if let Some(headers) = attributes.remove::<UpgradeHeaders>() {
            state.attributes.set(headers);
        }
        state.grants = None;

        let former = Self::ended(self.id(), None, self.app().clone());
        *former.state() = Some(Box::new(State {
            uid: state.uid.clone(),
            login: state.login.clone(),
            attributes,
            shared: std::mem::take(&mut state.shared),
            is_over: true,
            ..State::default()
        }));
        EndedGrants { former, groups: state.named_groups() }
    }

    /// Leaves this node's groups and rooms, and tells the client which seats have ended.
    pub(in crate::session) fn end_grants(&self, EndedGrants { former, groups }: EndedGrants) {
        let seats = self.log_out_of_rooms(&former);
        for group in groups {
            // The group may have closed in the meantime.
            group.remove(self).ok();
        }

        self.review_holding(self.state().get_or_insert_default());
        self.settle_generation();
        for seat in &seats {
            self.report_logout(seat);
        }

        // A Go nano node knows no logout, and addresses its groups' pushes to the session's ID.
        #[cfg(feature = "cluster")]
        if !self.can_move() {
            self.end(crate::session::CloseReason::Relogin).ok();
        }
    }

    /// Returns the generation that this node's pushes are meant for.
    pub(crate) fn generation(&self) -> u32 {
        self.0.generation.load(Ordering::Acquire)
    }

    fn settle_generation(&self) {
        self.0.generation.fetch_max(self.replicated_generation(), Ordering::AcqRel);
    }
}

impl State {
    /// Returns the groups on this node, excluding rooms' own groups.
    pub(super) fn named_groups(&self) -> Vec<LocalGroup> {
        self.groups.to_vec().into_iter().filter(|group| group.name().is_some()).map(LocalGroup::of).collect()
    }
}
