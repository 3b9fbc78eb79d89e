//! A resumable session's state, as one gate hands it over to another.

use bytes::Bytes;
use dunlin_wire::Millis;
use dunlin_wire::resume::{AckDecoder, ReceivedPackets, ResumeReason, ResumeRequest, SentPackets, SentState};

use super::{Absence, Loss, Offer, Resumable, RunningCalls, Secret, session_ended};

/// The state that moves. The new gate issues the client's next token.
#[derive(Debug)]
pub(crate) struct MovedSession {
    /// The ID of the client object that owns the session.
    pub(crate) client: u64,
    /// The number of its newest connection before the claim.
    pub(crate) connection: u64,
    /// The secret of the token that the client reconnected with.
    pub(crate) secret: Secret,
    /// Packets received from the client.
    pub(crate) received: u64,
    pub(crate) sent: SentState<Bytes>,
    /// How long the client has been away.
    pub(crate) away_ms: u64,
    /// Set if the client disconnected in the middle of a resume and hasn't reconnected since.
    pub(crate) unconfirmed: Option<Unconfirmed>,
}

/// A resume whose response the client may or may not have received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unconfirmed {
    pub(crate) secret: Secret,
    pub(crate) received: Option<u64>,
    /// Dropped pushes that only this response has reported.
    pub(crate) dropped: u64,
}

impl Resumable {
    /// Exports the state for the gate that received `request`, which is `None` if the client is disconnected.
    /// Later claims must come from a newer connection.
    pub(crate) fn hand_over(
        &mut self,
        now: Millis,
        request: Option<&ResumeRequest>,
        token: Secret,
    ) -> MovedSession {
        if self.secret != token {
            self.accept_offer();
        }
        if let Some(received) = request.and_then(|request| request.received) {
            // An invalid count is detected later, when the client resumes the session.
            self.sent.handle_ack(received).ok();
        }

        let away_ms = self.absence.as_ref().map_or(0, |absence| now.since(absence.since));
        let mut moved = MovedSession {
            client: self.client,
            connection: self.connection,
            secret: token,
            received: self.received.count(),
            sent: self.sent.to_state(),
            away_ms,
            unconfirmed: None,
        };

        if let Some(request) = request {
            self.client = request.client;
            self.connection = request.connection;
        } else if let Some(offer) = &self.offer {
            let dropped = self.unreported(offer.dropped);
            moved.unconfirmed = Some(Unconfirmed { secret: offer.secret, received: offer.received, dropped });
        }
        moved
    }

    /// The secret of the last token that the client has acknowledged.
    pub(crate) const fn secret(&self) -> Secret {
        self.secret
    }

    /// Returns how many dropped pushes the client doesn't know about. `dropped` is the total of all absences.
    pub(crate) fn unreported(&self, dropped: u64) -> u64 {
        dropped.saturating_sub(self.dropped_reported)
    }

    /// Imports a session from another gate. Returns `None` if its state is inconsistent.
    pub(crate) fn arrived(now: Millis, grace_ms: u64, moved: MovedSession) -> Option<Self> {
        let MovedSession { client, connection, secret, received, sent, away_ms, unconfirmed } = moved;
        let offer = unconfirmed.map(|Unconfirmed { secret, received, dropped }| {
            // No client sees this `returned`: the next resume replaces the offer before it's acknowledged.
            Box::new(Offer { secret, received, dropped, returned: session_ended(ResumeReason::Unknown) })
        });

        let sent = SentPackets::from_state(sent)?;
        let since = Millis(now.0.saturating_sub(away_ms));
        let until = now.plus(grace_ms.saturating_sub(away_ms));
        let absence = Absence::new(since, until, Loss::Closed, sent.kept_len());

        Some(Self {
            acks: AckDecoder::default(),
            received: ReceivedPackets::from_count(received),
            sent,
            client,
            connection,
            secret,
            offer,
            absence: Some(absence),
            dropped_reported: 0,
            page: 0,
            is_reloaded: false,
            detached_as: None,
            pinged_at: None,
            running: RunningCalls::default(),
        })
    }
}
