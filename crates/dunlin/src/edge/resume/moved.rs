//! The state of a resumable session, as one gate hands it to another.

use bytes::Bytes;
use dunlin_wire::Millis;
use dunlin_wire::resume::{AckDecoder, ReceivedPackets, ResumeRequest, SentPackets, SentState};

use super::{Absence, Loss, Resumable, RunningCalls, Secret};

/// See the module. The client gets the next token from the new gate.
#[derive(Debug)]
pub(crate) struct MovedSession {
    /// Id of the client object that has the session.
    pub(crate) client: u64,
    /// Number of its newest connection before the claim.
    pub(crate) connection: u64,
    /// The token with which the client has returned.
    pub(crate) secret: Secret,
    /// Packets received from the client.
    pub(crate) received: u64,
    pub(crate) sent: SentState<Bytes>,
    /// How long the client has been away.
    pub(crate) away_ms: u64,
}

impl Resumable {
    /// The state for a gate to which the client has returned with `request`. Later claims need a newer connection.
    /// There is no request if the client is absent.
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
            // A wrong count is found when the client resumes the session.
            self.sent.handle_ack(received).ok();
        }
        let away_ms = self.absence.as_ref().map_or(0, |absence| now.since(absence.since));
        let moved = MovedSession {
            client: self.client,
            connection: self.connection,
            secret: token,
            received: self.received.count(),
            sent: self.sent.to_state(),
            away_ms,
        };
        if let Some(request) = request {
            (self.client, self.connection) = (request.client, request.connection);
        }
        moved
    }

    /// The valid secret, unless there are two because the client has not acknowledged its last resume.
    pub(crate) fn only_secret(&self) -> Option<Secret> {
        self.offer.is_none().then_some(self.secret)
    }

    /// Pushes that were dropped and that the client does not know of. `dropped` counts those of all absences.
    pub(crate) fn unreported(&self, dropped: u64) -> u64 {
        dropped.saturating_sub(self.dropped_reported)
    }

    /// A session that another gate has handed over. `None` if its state is inconsistent.
    pub(crate) fn arrived(now: Millis, grace_ms: u64, moved: MovedSession) -> Option<Self> {
        let MovedSession { client, connection, secret, received, sent, away_ms } = moved;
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
            offer: None,
            absence: Some(absence),
            dropped_reported: 0,
            page: 0,
            is_reloaded: false,
            detached_as: None,
            running: RunningCalls::default(),
        })
    }
}
