//! The state machine for session resumption. It knows nothing of sockets, clocks or randomness.
//!
//! ```text
//!            lost                   valid return
//! attached ────────▶ detached ──────────────────▶ resuming ─ handshake acknowledged ─▶ attached
//!     └─────────────────│──── valid return ──────────▲ │
//!                       │◀──── lost again ─────────────┘
//!                       └─ grace period over, kick, memory limit ─▶ ended: a tombstone knows why
//! ```
//!
//! `token.rs` defines the resume credential, `detached.rs` lists sessions that wait for their clients, and
//! `tombstones.rs` records ended ones. `moved.rs` transfers the state to another gate, and `running.rs`
//! tracks the calls that gate waits for. The wire format and the replay buffer are in `dunlin_wire::resume`,
//! and the agent in `edge/agent/` executes the decisions.
//!
//! Invariants: until the client acknowledges its handshake, a resume changes nothing that a retry would need;
//! the grace period starts once per absence; only a session's newest token is valid, plus the previous one
//! until the client acknowledges the handshake.

mod detached;
mod moved;
mod running;
mod token;
mod tombstones;

#[cfg(test)]
pub(in crate::edge) mod tests;

use bytes::Bytes;
use dunlin_wire::Millis;
use dunlin_wire::resume::{
    AckDecoder, AckError, ReceivedPackets, ReplayError, ResumeOutcome, ResumeReason, ResumeRequest, Returned,
    SentPackets,
};

pub(crate) use self::detached::{AbsenceNumber, DetachedBytes, DetachedSessions};
pub(crate) use self::moved::{MovedSession, Unconfirmed};
pub(crate) use self::running::RunningCalls;
pub(crate) use self::token::{Secret, Token};
pub(crate) use self::tombstones::{Ending, TAKEN_OVER, Tombstone, Tombstones};
use crate::session::CloseReason;

/// The state of a resumable session.
#[derive(Debug)]
pub(crate) struct Resumable {
    pub(crate) acks: AckDecoder,
    pub(crate) received: ReceivedPackets,
    sent: SentPackets<Bytes>,
    /// The ID of the client object that owns the session.
    client: u64,
    /// The number of the client's newest connection.
    connection: u64,
    secret: Secret,
    /// A resume whose response the client may not have received. Boxed, because it's rare.
    offer: Option<Box<Offer>>,
    /// The client's current absence, which lasts until it acknowledges the handshake.
    absence: Option<Absence>,
    /// How many pushes dropped during absences have been reported to the client.
    dropped_reported: u64,
    /// Incremented on each page reload, because the new page reuses request IDs.
    page: u16,
    /// Whether the page was reloaded and the previous page's responses still have to be dropped.
    is_reloaded: bool,
    /// The session's position in the shard's list while it's detached.
    pub(crate) detached_as: Option<AbsenceNumber>,
    pub(crate) running: RunningCalls,
    /// When a probe last sent a ping: the low bits of the shard's clock, which fit into padding.
    pub(crate) pinged_at: Option<std::num::NonZeroU32>,
}

// There may be hundreds of thousands of detached sessions.
const _: () = assert!(size_of::<Resumable>() <= 168);

/// A resume that the client has not acknowledged.
#[derive(Debug)]
struct Offer {
    secret: Secret,
    received: Option<u64>,
    dropped: u64,
    returned: Returned,
}

#[derive(Debug, Clone, Copy)]
struct Absence {
    since: Millis,
    until: Millis,
    loss: Loss,
    /// The replay buffer's size in bytes when the absence began.
    kept_len: u32,
}

impl Absence {
    fn new(since: Millis, until: Millis, loss: Loss, kept_len: usize) -> Self {
        Self { since, until, loss, kept_len: u32::try_from(kept_len).unwrap_or(u32::MAX) }
    }
}

/// The ways in which a client can lose its connection but keep its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Closed,
    Silent,
    TooSlow,
    Isolated,
}

impl Loss {
    /// Returns `None` if this close reason also ends the session.
    pub(crate) fn of(reason: &CloseReason) -> Option<Self> {
        match reason {
            CloseReason::ByClient => Some(Self::Closed),
            CloseReason::Silent => Some(Self::Silent),
            CloseReason::TooSlow => Some(Self::TooSlow),
            CloseReason::GateLost => Some(Self::Isolated),
            _ => None,
        }
    }
}

impl From<Loss> for CloseReason {
    fn from(loss: Loss) -> Self {
        match loss {
            Loss::Closed => Self::ByClient,
            Loss::Silent => Self::Silent,
            Loss::TooSlow => Self::TooSlow,
            Loss::Isolated => Self::GateLost,
        }
    }
}

/// Why a session cannot be resumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denied {
    /// The token or connection is outdated, and the session continues on another one. Reject this client.
    Moved,
    /// The session has to end, and the client starts a new one.
    Over(ResumeReason),
}

/// A resume that the client has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reconnected {
    pub(crate) returned: Returned,
    /// How long the client was away, or `None` if the gate never noticed the disconnect.
    pub(crate) away_ms: Option<u64>,
}

impl Resumable {
    pub(crate) fn new(request: &ResumeRequest, secret: Secret) -> Self {
        Self {
            acks: AckDecoder::default(),
            received: ReceivedPackets::default(),
            sent: SentPackets::default(),
            client: request.client,
            connection: request.connection,
            secret,
            offer: None,
            absence: None,
            dropped_reported: 0,
            page: 0,
            is_reloaded: false,
            detached_as: None,
            running: RunningCalls::default(),
            pinged_at: None,
        }
    }

    /// Stores a sent data packet in the replay buffer.
    pub(crate) fn record(&mut self, packet: Bytes, is_push: bool, replay_bytes_max: usize) {
        self.sent.record(packet, is_push, replay_bytes_max);
    }

    pub(crate) fn handle_ack(&mut self, count: u64) -> Result<(), AckError> {
        self.sent.handle_ack(count)
    }

    #[cfg(test)]
    fn kept_len(&self) -> usize {
        self.sent.kept_len()
    }

    pub(crate) fn page(&self) -> u16 {
        self.page
    }

    /// Whether the client has reconnected and has not acknowledged its handshake.
    #[cfg(test)]
    fn is_resuming(&self) -> bool {
        self.offer.is_some()
    }

    /// Handles a lost connection, and returns whether that starts a new absence. After a failed resume, the
    /// previous absence continues.
    pub(crate) fn handle_loss(&mut self, now: Millis, grace_ms: u64, loss: Loss) -> bool {
        if self.absence.is_some() {
            return false;
        }
        self.sent.shrink_to_fit();
        self.absence = Some(Absence::new(now, now.plus(grace_ms), loss, self.sent.kept_len()));
        true
    }

    /// Why the client is away, if it is.
    pub(crate) fn absence(&self) -> Option<Loss> {
        self.absence.map(|absence| absence.loss)
    }

    /// Returns the replay buffer's size in bytes when the absence began, or 0 while the client is connected.
    pub(crate) fn absent_len(&self) -> u64 {
        self.absence.map_or(0, |absence| absence.kept_len.into())
    }

    /// Returns the end of the grace period, or [`Millis::MAX`] while the client is connected.
    pub(crate) fn grace_ends_at(&self) -> Millis {
        self.absence.as_ref().map_or(Millis::MAX, |absence| absence.until)
    }

    /// Whether the token is valid: the session's newest one, or the previous one until the client
    /// acknowledges its handshake.
    pub(crate) fn opens_with(&self, token: &Secret) -> bool {
        self.secret == *token || self.offer.as_ref().is_some_and(|offer| offer.secret == *token)
    }

    /// Checks that the token is valid and that this is the client's newest connection.
    pub(crate) fn check_reconnect(&self, request: &ResumeRequest, token: &Secret) -> Result<(), Denied> {
        let is_overtaken = request.client == self.client && request.connection <= self.connection;
        if is_overtaken || !self.opens_with(token) { Err(Denied::Moved) } else { Ok(()) }
    }

    /// Grants or denies a reconnect. The caller must have handled all input from the old connection. `secret`
    /// is for the next token, and `dropped` is the total number of pushes dropped during absences.
    pub(crate) fn handle_reconnect(
        &mut self,
        request: &ResumeRequest,
        token: &Secret,
        secret: Secret,
        dropped: u64,
    ) -> Result<Returned, Denied> {
        // Check first: a delayed, older attempt must not change anything that the newest one relies on.
        self.check_reconnect(request, token)?;
        if self.secret != *token {
            // The client presents the offered token, so it received our last response and only its
            // acknowledgement was lost. Commit that offer, because the client's counts now build on it.
            self.accept_offer();
        }

        // Only compute the replay here. If this response is lost, the retry needs the buffer unchanged.
        let mut replay = self.sent.replay_after(request.received).map_err(|error| {
            Denied::Over(match error {
                ReplayError::Overflow => ResumeReason::Overflow,
                _ => ResumeReason::Invalid,
            })
        })?;
        // Pushes dropped from the send queue never reached the replay buffer, so add them separately.
        replay.lost += dropped - self.dropped_reported;

        let reason = match request.received {
            None => Some(ResumeReason::Reloaded),
            Some(_) => {
                if replay.lost > 0 {
                    Some(ResumeReason::Overflow)
                } else {
                    None
                }
            }
        };
        let returned = Returned::with_session(self.received.count(), replay, reason);

        // Fence off older connections now, but keep the old token valid until `accept_offer`.
        self.client = request.client;
        self.connection = request.connection;
        self.offer = Some(Box::new(Offer { secret, received: request.received, dropped, returned }));
        Ok(returned)
    }

    /// Commits a resume once the client acknowledges its handshake, which invalidates the previous token. The
    /// caller then sends the packets from [`Self::replay`]. Returns `None` if no resume was pending.
    pub(crate) fn handle_established(&mut self, now: Millis) -> Option<Reconnected> {
        let returned = self.accept_offer()?;
        self.acks = AckDecoder::default();
        self.received = ReceivedPackets::from_count(self.received.count());
        let away_ms = self.absence.take().map(|absence| now.since(absence.since));
        Some(Reconnected { returned, away_ms })
    }

    /// The packets that the client has not received, in order.
    pub(crate) fn replay(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.sent.kept()
    }

    /// Returns `true` once per page reload. The caller then drops the previous page's responses.
    pub(crate) fn take_reload(&mut self) -> bool {
        std::mem::take(&mut self.is_reloaded)
    }

    /// Builds the tombstone for the session when it ends.
    pub(crate) fn tombstone(&self, ending: Ending, is_taken_over: bool) -> Tombstone {
        let offered = self.offer.as_ref().map(|offer| offer.secret);
        Tombstone { secrets: [self.secret, offered.unwrap_or(self.secret)], ending, is_taken_over }
    }

    fn accept_offer(&mut self) -> Option<Returned> {
        let Offer { secret, received, dropped, returned } = *self.offer.take()?;
        self.secret = secret;
        self.dropped_reported = dropped;
        self.sent.resume_after(received);
        if received.is_none() {
            self.page = self.page.wrapping_add(1);
            self.is_reloaded = true;
        }
        Some(returned)
    }
}

/// The response to a client whose session has ended for this reason.
pub(crate) fn session_ended(reason: ResumeReason) -> Returned {
    let is_final = matches!(reason, ResumeReason::Kicked | ResumeReason::Replaced | ResumeReason::Moved);
    Returned::without_session(if is_final { ResumeOutcome::Ended } else { ResumeOutcome::New }, reason)
}
