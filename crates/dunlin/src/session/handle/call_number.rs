//! Ties a session's handle to the call that received it, so that a handler can't act for the next user.
//!
//! The call's number is part of the handle, so it follows the handler into mailboxes and spawned tasks.
//! Numbers never leave their node.
//!
//! Invariant: the handles that groups, rooms and lookups return belong to no call.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Session, State};
use crate::error::{Error, Result};
use crate::service::{CallOrigin, running_session};

/// The bits for a call's position, which last a thousand calls per second for 17 years.
const POSITION_BITS: u32 = 39;
const CONCURRENT_BIT: u64 = 1 << (POSITION_BITS + 1);
const RECHECKS_SHIFT: u32 = POSITION_BITS + 2;
/// Selects what fits of a node's count of rechecks. No call outlasts 8 million of them.
const RECHECKS_MASK: u64 = u64::MAX >> RECHECKS_SHIFT;

/// From the highest bits down: how many rechecks this node knew when a call began, whether the call is
/// concurrent, its position among its session's calls on this node, and whether the client made it. One word
/// holds them, because handles are copied often.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CallNumber(NonZeroU64);

impl CallNumber {
    #[inline]
    fn after(previous: u64, is_from_client: bool, rechecks: u64) -> Self {
        let position = NonZeroU64::MIN.saturating_add(2 * previous + 1);
        Self(position | u64::from(is_from_client) | (rechecks << RECHECKS_SHIFT))
    }

    #[inline]
    fn concurrent(self) -> Self {
        Self(self.0 | CONCURRENT_BIT)
    }

    const fn position(self) -> u64 {
        (self.0.get() >> 1) & ((1 << POSITION_BITS) - 1)
    }

    /// Restores the call's count of rechecks from its low bits, and the current count.
    const fn rechecks_known(self, now: u64) -> u64 {
        let since = now.wrapping_sub(self.0.get() >> RECHECKS_SHIFT) & RECHECKS_MASK;
        now.saturating_sub(since)
    }

    const fn is_from_client(self) -> bool {
        self.0.get() & 1 == 1
    }

    const fn is_concurrent(self) -> bool {
        self.0.get() & CONCURRENT_BIT != 0
    }
}

/// The session's latest logout.
struct Logout {
    /// The calls up to this number began before it.
    calls_begun: u64,
    /// The one among those calls that has changed the user itself, and so acts for the next one.
    exempt: Option<CallNumber>,
}

impl Logout {
    fn outdates(&self, call: CallNumber) -> bool {
        call.position() <= self.calls_begun && self.exempt != Some(call)
    }
}

impl Session {
    /// Returns the handle for a call that begins now.
    #[inline]
    pub(crate) fn for_new_call(self, origin: CallOrigin, is_concurrent: bool) -> Self {
        let previous = self.0.calls_begun.fetch_add(1, Ordering::Relaxed);
        let is_from_client = matches!(origin, CallOrigin::Client | CallOrigin::Forwarded);
        let rechecks = self.app().recheck_count.load(Ordering::Relaxed);
        let call = CallNumber::after(previous, is_from_client, rechecks);
        Self(self.0, Some(if is_concurrent { call.concurrent() } else { call }))
    }

    /// Whether this node has learned of a recheck of `uid` since this handle's call began.
    pub(super) fn was_rechecked_during_call(&self, uid: &str) -> bool {
        let Some(call) = self.1 else { return false };
        let rechecks = self.app().rechecks.lock();
        rechecks.latest(uid) > rechecks.latest_among(uid, call.rechecks_known(rechecks.count()))
    }

    /// Whether this handle belongs to a call that the client itself made.
    pub(crate) fn belongs_to_client_call(&self) -> bool {
        self.1.is_some_and(CallNumber::is_from_client)
    }

    /// Records that the client's next call no longer waits for any call that has begun on this node.
    #[inline]
    pub(crate) fn end_calls(&self) {
        self.0.calls_ended.store(self.0.calls_begun.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Whether this handle's call is the client's own and still runs. A timer's handle outlasts its call.
    pub(super) fn serves_running_call(&self) -> bool {
        // The end of a concurrent call isn't always recorded, so the tasks that it has spawned never count.
        if self.1.is_some_and(CallNumber::is_concurrent) && running_session() != Some(self.id()) {
            return false;
        }

        self.belongs_to_client_call()
            && !self.is_among_first_calls(self.0.calls_ended.load(Ordering::Relaxed))
    }

    /// Whether this handle belongs to one of the session's first `count` calls on this node.
    pub(super) fn is_among_first_calls(&self, count: u64) -> bool {
        self.1.is_some_and(|call| call.position() <= count)
    }

    /// Returns a handle that belongs to no call, and so always acts for the current user.
    pub(crate) fn without_call(&self) -> Self {
        Self(self.0.clone(), None)
    }

    /// Returns the current user, or an error if that user has replaced the one of this handle's call.
    pub(crate) fn uid_of_call(&self) -> Result<Option<Arc<str>>> {
        let guard = self.state();
        let Some(state) = guard.as_ref() else { return Ok(None) };
        if state.uid.is_none() {
            return Ok(None);
        }

        match (state.scratch.get::<Logout>(), self.1) {
            (Some(logout), Some(call)) if logout.outdates(call) => Err(user_changed()),
            _ => Ok(state.uid.clone()),
        }
    }

    /// Whether something other than this handle's call has logged the user out since that call began.
    #[inline]
    pub(crate) fn is_call_outdated(&self) -> bool {
        self.0.has_logged_out.load(Ordering::Acquire)
            && self.state().as_deref().is_some_and(|state| self.is_call_outdated_in(state))
    }

    pub(in crate::session) fn is_call_outdated_in(&self, state: &State) -> bool {
        self.1.is_some_and(|call| state.scratch.get::<Logout>().is_some_and(|logout| logout.outdates(call)))
    }

    /// Whether no call has begun since a logout. The client may then be gone, and the previous user's pushes
    /// still queued.
    pub(in crate::session) fn follows_logout(&self) -> bool {
        let calls_begun = self.0.calls_begun.load(Ordering::Relaxed);
        self.read_scratch(|logout: &Logout| logout.calls_begun == calls_begun) == Some(true)
    }

    /// Continues from the previous gate, which has seen all of the client's calls.
    #[cfg(feature = "cluster")]
    pub(in crate::session) fn set_follows_logout(&self, state: &mut State, follows_logout: bool) {
        if follows_logout && state.uid.is_none() {
            self.outdate_calls(state);
        } else {
            self.0.calls_begun.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records a logout, which outdates all calls that have begun.
    pub(super) fn outdate_calls(&self, state: &mut State) {
        self.0.has_logged_out.store(true, Ordering::Release);
        state.scratch.set(Logout { calls_begun: self.0.calls_begun.load(Ordering::Relaxed), exempt: None });
    }

    /// Records that this handle's call has chosen the session's current user, or logged it out.
    pub(super) fn exempt_call(&self, state: &mut State) {
        if let (Some(logout), Some(call)) = (state.scratch.get::<Logout>(), self.1)
            && logout.outdates(call)
        {
            let logout = Logout { exempt: Some(call), ..*logout };
            state.scratch.set(logout);
        }
    }
}

pub(crate) fn user_changed() -> Error {
    Error::conflict("the user changed while the call was waiting")
}
