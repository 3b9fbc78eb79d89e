//! Charges a room's opening to the session, user and address that caused it. `state/openings.rs` counts.
//!
//! Invariant: an opening that no node has accepted costs nothing, so clients can retry while nodes are full.

use std::sync::Arc;

use dunlin_cluster_proto::rooms::{FindMode, RoomKey};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::room::actor::mounted::MountedService;
use crate::room::handle::limited_address;
use crate::room::handle::membership::with_session_rooms;
use crate::room::handle::node::OnOpened;
use crate::room::state::openings::{Allowance, Attempt, Exceeded, Ledger, LimitScope, Opener, hash};
use crate::room::state::rejection;
use crate::service::{Reply, is_application_name};
use crate::session::Session;

impl Opener {
    /// Returns `None` for the server's own calls.
    pub(in crate::room) fn of(session: &Session) -> Option<Self> {
        if session.is_placeholder() {
            return None;
        }

        Some(Self {
            user: session.uid().map_or_else(|| hash(session.id().get()), hash),
            address: limited_address(session),
        })
    }

    /// Returns the error for a limit. An address's limit is also logged, because it can affect many players.
    pub(in crate::room) fn reject(self, app: &AppContext, exceeded: Exceeded) -> Error {
        let setting = match exceeded {
            Exceeded::User { .. } => None,
            Exceeded::Address => Some("rooms_per_minute_max"),
            Exceeded::Held => Some("rooms_per_address_max"),
        };
        if let (Some(setting), Some(address)) = (setting, self.address) {
            app.client_log.rejected_opening(address, setting);
        }
        rejection::opener_limited(exceeded)
    }
}

/// A room that [counts](crate::Rooms::charge_opening) toward a client's limit. Drop it once the room is open.
#[derive(Clone)]
pub struct OpeningCharge {
    ledger: Arc<Mutex<Ledger>>,
    attempt: Attempt,
    allowance: Allowance,
    /// Set once the ledger has the attempt.
    opener: Option<Opener>,
}

impl OpeningCharge {
    /// Prepares a charge that is still unpaid. `own_max` is the service's limit, if it has one.
    pub(in crate::room) fn new(
        app: &AppContext,
        ledger: Arc<Mutex<Ledger>>,
        key: &RoomKey,
        own_max: Option<usize>,
    ) -> Self {
        let allowance = Allowance {
            opened_max: own_max.unwrap_or(app.gate.rooms_per_minute_max),
            held_max: app.gate.rooms_per_address_max,
        };
        let scope = if own_max.is_some() { LimitScope::Service } else { LimitScope::Shared };
        Self { ledger, attempt: Attempt::new(key, scope, Instant::now()), allowance, opener: None }
    }

    /// Reports that the room didn't open. This refunds the charge if the nodes were full or unreachable, but
    /// not if your code has run and failed.
    pub fn handle_failure(self, error: &Error) {
        if is_refundable(error)
            && let Some(opener) = self.opener
        {
            self.ledger.lock().refund(opener, self.attempt);
        }
    }

    /// Same as `handle_failure`, for a charge that a session has paid too.
    pub(super) fn handle_failure_of(self, session: &Session, error: &Error) {
        if is_refundable(error) {
            with_session_rooms(session, |rooms| rooms.opened.refund(self.attempt));
        }
        self.handle_failure(error);
    }

    /// Returns the callback with which a room's task reports a failure to this charge.
    pub(super) fn refunder(&self, session: &Session) -> OnOpened {
        let charge = self.clone();
        let session = session.without_call();
        Box::new(move |opened| {
            if let Err(error) = opened {
                charge.handle_failure_of(&session, &error);
            }
        })
    }

    pub(in crate::room) fn bill(&mut self, opener: Opener) -> Result<(), Exceeded> {
        self.ledger.lock().charge(opener, self.attempt, self.allowance)?;
        self.opener = Some(opener);
        Ok(())
    }

    fn bill_session(&self, session: &Session) -> Result<()> {
        let max = self.allowance.opened_max;
        match with_session_rooms(session, |rooms| rooms.opened.charge(self.attempt, max)) {
            Some(false) => Err(rejection::too_many_opened(max)),
            Some(true) | None => Ok(()),
        }
    }

    /// Keeps the charge until another node has responded to the session's call to create a room.
    pub(super) fn forward(self, session: &Session) {
        session.with_scratch(|| None, |forwarded| *forwarded = Some(self));
    }

    /// Settles the session's forwarded charge, if it has one.
    pub(crate) fn settle_forwarded(session: &Session, outcome: &Result<Reply>) {
        let forwarded = session.take_scratch::<Option<Self>>().flatten();
        if let Some(charge) = forwarded
            && let Err(error) = outcome
        {
            charge.handle_failure_of(session, error);
        }
    }
}

impl std::fmt::Debug for OpeningCharge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpeningCharge").field("opener", &self.opener).finish_non_exhaustive()
    }
}

fn is_refundable(error: &Error) -> bool {
    !error.is_from_application() && (error.code() == Error::OVERLOADED || error.is_undelivered())
}

impl MountedService {
    /// Checks that the session may open the room, and charges for it. A call that can't create rooms may only
    /// open a stored one.
    pub(super) async fn charge(&self, key: &str, session: &Session, mode: FindMode) -> Result<OpeningCharge> {
        let ledger = self.table.started()?.parts.rooms.ledger.clone();
        if mode == FindMode::Look && !self.table.is_saved() {
            return Err(rejection::no_room());
        }

        let own_max = self.table.options.rooms_per_minute_max;
        let mut charge = OpeningCharge::new(session.app(), ledger, &self.key_of(key), own_max);
        charge.bill_session(session)?;
        if mode == FindMode::Look {
            self.require_stored(key, session, charge.attempt).await?;
        }

        let Some(opener) = self.opener(session) else { return Ok(charge) };
        let mut billed = charge.bill(opener);
        // After a crash, all players behind an address return to their rooms at once.
        if matches!(billed, Err(Exceeded::Address | Exceeded::Held)) && self.would_load(key, mode).await? {
            billed = charge.bill(Opener { address: None, ..opener });
        }

        match billed {
            Ok(()) => Ok(charge),
            Err(exceeded) => Err(opener.reject(session.app(), exceeded)),
        }
    }

    /// Built-in rooms, such as channels, are cheap and numerous, so only their sessions pay for them.
    fn opener(&self, session: &Session) -> Option<Opener> {
        if is_application_name(&self.table.name) { Opener::of(session) } else { None }
    }

    async fn require_stored(&self, key: &str, session: &Session, attempt: Attempt) -> Result<()> {
        if with_session_rooms(session, |rooms| rooms.opened.has_missed_too_often(attempt)) == Some(true) {
            return Err(rejection::too_many_misses());
        }
        if self.is_in_store(key).await? {
            return Ok(());
        }

        if self.opener(session).is_some() {
            with_session_rooms(session, |rooms| rooms.opened.handle_miss(attempt));
        }
        Err(rejection::no_room())
    }

    /// Whether the opening continues a stored room. A `Look` has already found it there.
    async fn would_load(&self, key: &str, mode: FindMode) -> Result<bool> {
        if mode == FindMode::Enter { self.is_in_store(key).await } else { Ok(mode == FindMode::Look) }
    }

    async fn is_in_store(&self, key: &str) -> Result<bool> {
        let Some(storage) = self.table.storage() else { return Ok(false) };
        storage.look_up(self.key_of(key)).await.map_err(rejection::not_loaded)
    }
}
