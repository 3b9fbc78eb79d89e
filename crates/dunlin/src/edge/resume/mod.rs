//! Sessions that outlive their connections, as a state machine: no socket, clock or randomness.
//!
//! ```text
//!            lost                   valid return
//! attached ────────▶ detached ──────────────────▶ resuming ─ handshake acknowledged ─▶ attached
//!     └─────────────────│──── valid return ──────────▲ │
//!                       │◀──── lost again ─────────────┘
//!                       └─ grace period over, kick, memory limit ─▶ ended: a tombstone knows why
//! ```
//!
//! `token.rs` is the credential that a client resumes with. `tombstones.rs` remembers ended sessions,
//! `detached.rs` those that wait for their clients. The wire format and the replay buffer are in
//! `dunlin_wire::resume`; the agent in `edge/agent/` carries out the decisions. `moved.rs` is a session that moves to
//! another gate, `running.rs` has the calls that the other gate waits for.
//!
//! Invariants: until the client has acknowledged its handshake, a resume has changed nothing that another
//! attempt needs; the grace period starts once for each absence; only the newest token of a session is valid,
//! or the one before it until the client has acknowledged the handshake.

mod detached;
#[cfg(feature = "cluster")]
mod moved;
#[cfg(feature = "cluster")]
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
#[cfg(feature = "cluster")]
pub(crate) use self::moved::{MovedSession, Unconfirmed};
#[cfg(feature = "cluster")]
pub(crate) use self::running::RunningCalls;
pub(crate) use self::token::{Secret, Token};
pub(crate) use self::tombstones::{Ending, TAKEN_OVER, Tombstone, Tombstones};
use crate::session::CloseReason;

/// State of a session that its client can resume.
#[derive(Debug)]
pub(crate) struct Resumable {
    pub(crate) acks: AckDecoder,
    pub(crate) received: ReceivedPackets,
    sent: SentPackets<Bytes>,
    /// Id of the client object that has the session.
    client: u64,
    /// Number of the client's newest connection.
    connection: u64,
    secret: Secret,
    /// A resume whose response the client may not have received. Boxed, because few sessions have one at a
    /// time.
    offer: Option<Box<Offer>>,
    /// The current absence of the client. Kept until the client has acknowledged the handshake.
    absence: Option<Absence>,
    /// Pushes dropped during absences that the client knows about.
    dropped_reported: u64,
    /// Incremented when the client's page is loaded again, because the new page reuses request ids.
    page: u16,
    /// The page was loaded again, and the answers for the previous one have not been dropped yet.
    is_reloaded: bool,
    /// Number of the absence in the shard's list, while the session is detached.
    pub(crate) detached_as: Option<AbsenceNumber>,
    #[cfg(feature = "cluster")]
    pub(crate) running: RunningCalls,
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

/// An absence of the client.
#[derive(Debug, Clone, Copy)]
struct Absence {
    since: Millis,
    until: Millis,
    loss: Loss,
    /// Length of the replay buffer when the absence began, in bytes.
    kept_len: u32,
}

impl Absence {
    fn new(since: Millis, until: Millis, loss: Loss, kept_len: usize) -> Self {
        Self { since, until, loss, kept_len: u32::try_from(kept_len).unwrap_or(u32::MAX) }
    }
}

/// How a client has lost its connection without the end of its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Closed,
    Silent,
    TooSlow,
}

impl Loss {
    /// `None` if a connection that ends for this reason ends its session, too.
    pub(crate) fn of(reason: &CloseReason) -> Option<Self> {
        match reason {
            CloseReason::ByClient => Some(Self::Closed),
            CloseReason::Silent => Some(Self::Silent),
            CloseReason::TooSlow => Some(Self::TooSlow),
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
        }
    }
}

/// Why a session cannot be resumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denied {
    /// The token or the connection is outdated: the session continues on another connection. This client is
    /// refused.
    Moved,
    /// The session has to end. The client gets a new one.
    Over(ResumeReason),
}

/// A resume that the client has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reconnected {
    pub(crate) returned: Returned,
    /// Duration of the absence; `None` if the gate had not noticed one.
    pub(crate) away_ms: Option<u64>,
}

impl Resumable {
    /// A new session, for the client of this handshake.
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
            #[cfg(feature = "cluster")]
            running: RunningCalls::default(),
        }
    }

    /// Keeps a data packet that was written to the socket.
    pub(crate) fn record(&mut self, packet: Bytes, is_push: bool, replay_bytes_max: usize) {
        self.sent.record(packet, is_push, replay_bytes_max);
    }

    /// Handles an acknowledgement of the client.
    pub(crate) fn handle_ack(&mut self, count: u64) -> Result<(), AckError> {
        self.sent.handle_ack(count)
    }

    /// Length of the replay buffer, in bytes.
    #[cfg(test)]
    fn kept_len(&self) -> usize {
        self.sent.kept_len()
    }

    /// Number of the client's page.
    pub(crate) fn page(&self) -> u16 {
        self.page
    }

    /// Whether the client has reconnected and has not acknowledged its handshake.
    #[cfg(test)]
    fn is_resuming(&self) -> bool {
        self.offer.is_some()
    }

    /// The connection is lost. `true`: an absence begins. After a resume that failed, the earlier absence
    /// continues.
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

    /// Length of the replay buffer when the absence began, in bytes; 0 while the client is connected.
    pub(crate) fn absent_len(&self) -> u64 {
        self.absence.map_or(0, |absence| absence.kept_len.into())
    }

    /// End of the grace period; [`Millis::MAX`] while the client is connected.
    pub(crate) fn grace_ends_at(&self) -> Millis {
        self.absence.as_ref().map_or(Millis::MAX, |absence| absence.until)
    }

    /// Whether the token is valid: the newest one of this session, or the one before it until the client has
    /// acknowledged its handshake.
    pub(crate) fn opens_with(&self, token: &Secret) -> bool {
        self.secret == *token || self.offer.as_ref().is_some_and(|offer| offer.secret == *token)
    }

    /// Checks that the connection is the client's newest one, and the token valid.
    pub(crate) fn check_reconnect(&self, request: &ResumeRequest, token: &Secret) -> Result<(), Denied> {
        let is_overtaken = request.client == self.client && request.connection <= self.connection;
        if is_overtaken || !self.opens_with(token) { Err(Denied::Moved) } else { Ok(()) }
    }

    /// Decides on a client that reconnects with a token of this session. The caller has handled all input of
    /// the old connection. `secret` is for the next token, and `dropped` counts the pushes that were dropped
    /// in all absences.
    pub(crate) fn handle_reconnect(
        &mut self,
        request: &ResumeRequest,
        token: &Secret,
        secret: Secret,
        dropped: u64,
    ) -> Result<Returned, Denied> {
        self.check_reconnect(request, token)?;
        if self.secret != *token {
            // The client has received the response to its last attempt, although its acknowledgement was
            // lost.
            self.accept_offer();
        }
        let mut replay = self.sent.replay_after(request.received).map_err(|error| {
            Denied::Over(match error {
                ReplayError::Overflow => ResumeReason::Overflow,
                _ => ResumeReason::Invalid,
            })
        })?;
        replay.lost += dropped - self.dropped_reported;
        let reason = match request.received {
            None => Some(ResumeReason::Reloaded),
            Some(_) => (replay.lost > 0).then_some(ResumeReason::Overflow),
        };
        let returned = Returned::with_session(self.received.count(), replay, reason);
        (self.client, self.connection) = (request.client, request.connection);
        self.offer = Some(Box::new(Offer { secret, received: request.received, dropped, returned }));
        Ok(returned)
    }

    /// The client has acknowledged its handshake, so it has the new token and the earlier one becomes
    /// invalid. The caller then sends the packets of [`Self::replay`]. `None`: the session was not resumed.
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

    /// Whether the page was loaded again, so that the answers for the previous one have to be dropped.
    /// Returns `true` once for each time.
    pub(crate) fn take_reload(&mut self) -> bool {
        std::mem::take(&mut self.is_reloaded)
    }

    /// Record of the session when it ends.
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
