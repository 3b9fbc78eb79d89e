//! Reviews: runs `admit` again for a member or spectator whose claims have changed, with the payload of its
//! entering call. The handler doesn't run, and the session keeps its seat until the function has decided.
//!
//! Invariant: every change of a seated session's digest starts a review on the room's host, even if the
//! change falls between `admit` and the seat, or into a move. Only a guest's sign-in starts none.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;

use super::Room;
use super::membership::Membership;
use crate::error::{Error, Result};
use crate::room::limits::{MOVED_PAYLOADS_LEN_MAX, REVIEW_ATTEMPTS_MAX, REVIEW_PAUSE};
use crate::room::state::event::RoomLost;
use crate::room::state::{Left, Parting};
use crate::service::{Call, CallKind, CallOrigin, Clearance, Code, RouteEntry, run_limited};
use crate::session::{Session, SessionId};

/// The clearances of a room's sessions. Each has one per route, so a lenient route can't hide a strict one.
#[derive(Default)]
pub(super) struct Clearances(BTreeMap<SessionId, Vec<Kept>>);

struct Kept {
    /// A review holds a clone, and is void once the seat has another one.
    clearance: Arc<Clearance>,
    /// The digest of the latest review that has begun.
    asked: u64,
    /// The digest that `admit` has last accepted.
    passed: u64,
    /// Whether a guest took the seat, and no user's claims have replaced the guest's yet.
    is_guest: bool,
}

/// Who a seated session is now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Login {
    Guest,
    /// A user with the claims and grants of the sign-in.
    SignIn,
    User,
}

enum Verdict {
    Admitted,
    Denied,
    Undecided,
}

impl Clearances {
    pub(super) fn remove(&mut self, session: SessionId) {
        self.0.remove(&session);
    }

    pub(super) fn unpack(&mut self, packed: &[(SessionId, Clearance)]) {
        for (session, clearance) in packed {
            self.insert(*session, clearance.clone());
        }
    }

    fn insert(&mut self, session: SessionId, clearance: Clearance) {
        let kept = self.0.entry(session).or_default();
        kept.retain(|kept| kept.clearance.route != clearance.route);
        kept.reserve_exact(1);

        let Clearance { digest, is_guest, .. } = clearance;
        kept.push(Kept { asked: digest, passed: digest, is_guest, clearance: Arc::new(clearance) });
    }

    fn find(&mut self, session: SessionId, clearance: &Arc<Clearance>) -> Option<&mut Kept> {
        self.0.get_mut(&session)?.iter_mut().find(|kept| Arc::ptr_eq(&kept.clearance, clearance))
    }

    /// Returns the clearances that need a review for `digest`, and records that it begins.
    fn take_due(&mut self, session: SessionId, digest: u64, login: Login) -> Vec<Arc<Clearance>> {
        let mut due = Vec::new();
        for kept in self.0.get_mut(&session).into_iter().flatten().filter(|kept| kept.asked != digest) {
            // A guest who signs in keeps the seat, which from then on is like any user's.
            if kept.is_guest && login == Login::SignIn {
                kept.passed = digest;
            } else {
                due.push(kept.clearance.clone());
            }
            kept.asked = digest;
            kept.is_guest &= login == Login::Guest;
        }
        due
    }
}

impl Session {
    /// Has this node's rooms review the session's seats, if its claims or grants have changed.
    pub(crate) fn review_seats(&self) {
        for membership in self.memberships() {
            if let Membership::Here(room) = membership {
                room.review(self);
            }
        }
    }
}

impl Room {
    /// Keeps the clearance of a session that has just entered.
    pub(in crate::room) fn keep_clearance(&self, session: &Session, clearance: Clearance) {
        let mut locked = self.lock();
        if locked.state.includes(session.id().get()) {
            locked.clearances.insert(session.id(), clearance);
        }
        drop(locked);

        self.review(session);
    }

    /// Returns the clearances for the room's next host, which repeats any unfinished review.
    pub(in crate::room) fn pack_clearances(&self) -> Vec<(SessionId, Clearance)> {
        let mut packed = Vec::new();
        let mut len = 0;
        for (session, kept) in &self.lock().clearances.0 {
            for &Kept { ref clearance, passed, is_guest, .. } in kept {
                let mut clearance = Clearance { digest: passed, is_guest, ..Clearance::clone(clearance) };
                len += clearance.payload.as_ref().map_or(0, Vec::len);
                if len > MOVED_PAYLOADS_LEN_MAX {
                    clearance.payload = None;
                }
                packed.push((*session, clearance));
            }
        }
        packed
    }

    pub(super) fn review(&self, session: &Session) {
        let Ok(started) = self.table().started() else { return };
        if !self.lock().clearances.0.contains_key(&session.id()) {
            return;
        }

        let digest = session.grants_digest();
        let login = match session.uid() {
            None => Login::Guest,
            Some(_) if session.is_sign_in(digest) => Login::SignIn,
            Some(_) => Login::User,
        };
        let due = self.lock().clearances.take_due(session.id(), digest, login);
        for clearance in due {
            let review = Review { room: self.clone(), session: session.without_call(), clearance, digest };
            // Spawning fails only after the node has shut down.
            started.parts.tasks.spawn(review.run()).ok();
        }
    }
}

struct Review {
    room: Room,
    session: Session,
    clearance: Arc<Clearance>,
    digest: u64,
}

impl Review {
    async fn run(self) {
        let verdict = self.decide().await;
        let Self { room, session, clearance, digest } = &self;

        let mut locked = room.lock();
        // A closed session's seat may be kept for its user, who has to pass `admit` to take it.
        if session.is_closed() {
            return;
        }
        let Some(kept) = locked.clearances.find(session.id(), clearance) else { return };
        if matches!(verdict, Verdict::Admitted) {
            kept.passed = *digest;
            return;
        }
        drop(locked);

        if matches!(verdict, Verdict::Denied) {
            room.leave_with(session, Left::Removed, Parting::AtOnce);
        } else if room.leave_with(session, Left::Unanswered, Parting::AtOnce) {
            // The client enters again, and that call decides. If it can't be notified, it is disconnected.
            session.push(&RoomLost::new(room.service(), room.key())).ok();
        }
    }

    async fn decide(&self) -> Verdict {
        let entry = self.session.app().own_routes().ok().and_then(|routes| routes.own(&self.clearance.route));
        let (Some(entry), Some(payload)) = (entry, &self.clearance.payload) else {
            return Verdict::Undecided;
        };

        for attempt in 0..REVIEW_ATTEMPTS_MAX {
            if attempt > 0 {
                sleep(REVIEW_PAUSE).await;
            }
            if self.room.lock().clearances.find(self.session.id(), &self.clearance).is_none() {
                break;
            }

            match self.ask(entry.clone(), payload).await {
                Ok(()) => return Verdict::Admitted,
                Err(error) if is_denial(&error) => return Verdict::Denied,
                Err(_) => {}
            }
        }
        Verdict::Undecided
    }

    /// Runs the route as far as its `admit` function. The kept payload has already passed the layers.
    async fn ask(&self, entry: Arc<RouteEntry>, payload: &[u8]) -> Result<()> {
        let Self { session, clearance, .. } = self;
        let origin = if clearance.is_from_handler {
            CallOrigin::Handler
        } else if session.is_remote() {
            CallOrigin::Forwarded
        } else {
            CallOrigin::Client
        };
        let parts = entry.parts().clone();
        let mut call = Call::new(origin, session.clone(), entry, CallKind::Request, payload.to_vec().into());
        call.is_review = true;

        let asking = async move { RouteEntry::handle(call).await };
        run_limited("admit function", Some((Code::Call, &clearance.route)), &parts, asking).await?.map(drop)
    }
}

/// Whether `admit` has rejected the session, as opposed to having failed.
fn is_denial(error: &Error) -> bool {
    let is_transient = [Error::RATE_LIMITED, Error::TIMEOUT].contains(&error.code());
    !is_transient && !(500..600).contains(&error.code())
}
