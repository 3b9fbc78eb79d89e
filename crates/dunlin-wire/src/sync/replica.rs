//! The client's side of one synchronized room, as a state machine: which pushes apply, when to acknowledge,
//! and when to ask for a snapshot.

use super::apply::apply;
use super::head::{Head, PushKind};
use super::limits::{ACK_INTERVAL_MS, ACK_LEN, SYNC_INTERVAL_MS, SYNC_RETRY_MS_MAX, SYNC_RETRY_MS_MIN};
use super::reader::PushError;
use super::routes::{ACK_METHOD, AckBody, Call, SYNC_METHOD, SyncBody};
use super::state::State;
use crate::time::Millis;

/// What a push did to a [`Replica`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The push was applied, and the state is different.
    Changed,
    /// The push was applied, and the state is equal to the previous one.
    Unchanged,
    /// An earlier push is missing. The state is kept, and `$sync` is due.
    Missing,
    /// The push is for another room, is stale, or is a patch while a snapshot is needed.
    Ignored,
}

/// A client's copy of the state of one room.
#[derive(Debug, Clone)]
pub struct Replica {
    service: String,
    room: Option<String>,
    phase: Phase,
    /// The last applied push and the state after it.
    applied: Option<Applied>,
    /// Earliest times of the next calls.
    sync_from: Millis,
    ack_from: Millis,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Stopped,
    /// A snapshot is needed. `$sync` is called at `due`, and again `retry_ms` later.
    Waiting {
        due: Millis,
        retry_ms: u64,
    },
    Live {
        unacked_len: usize,
    },
}

#[derive(Debug, Clone)]
struct Applied {
    stream: [u8; 4],
    time: u64,
    state: State,
}

impl Replica {
    /// A stopped replica without a state. `room` is the key of the room, for a service in which a session can
    /// be in many rooms.
    #[must_use]
    pub fn new(service: &str, room: Option<&str>) -> Self {
        Self {
            service: service.to_owned(),
            room: room.map(str::to_owned),
            phase: Phase::Stopped,
            applied: None,
            sync_from: Millis::ZERO,
            ack_from: Millis::ZERO,
        }
    }

    /// Makes `$sync` due immediately. Call it when the client has entered the room, or its session has missed
    /// pushes. The state is kept until the snapshot arrives.
    pub const fn start(&mut self) {
        self.phase = Phase::Waiting { due: Millis::ZERO, retry_ms: SYNC_RETRY_MS_MIN };
    }

    /// Stops issuing calls and ignores pushes until [`start`](Self::start). Call it when the client is no
    /// longer in the room. The state is kept.
    pub const fn stop(&mut self) {
        self.phase = Phase::Stopped;
    }

    /// Handles the payload of a `$patch` push. A client passes each push to all of its replicas.
    ///
    /// # Errors
    /// The push is malformed or exceeds a limit. The state is kept, and `$sync` is due.
    pub fn handle_push(&mut self, now: Millis, push: &[u8]) -> Result<Outcome, PushError> {
        if matches!(self.phase, Phase::Stopped) {
            return Ok(Outcome::Ignored);
        }
        let was_live = self.is_live();
        let stream = self.stream();
        let outcome = self.try_push(push);
        // An unsolicited snapshot on another stream may be a late one from a previous room, after which no
        // patch would apply.
        if was_live && (matches!(outcome, Ok(Outcome::Missing) | Err(_)) || self.stream() != stream) {
            self.phase = Phase::Waiting { due: now.max(self.sync_from), retry_ms: SYNC_RETRY_MS_MIN };
        }
        outcome
    }

    fn stream(&self) -> Option<[u8; 4]> {
        self.applied.as_ref().map(|applied| applied.stream)
    }

    fn try_push(&mut self, push: &[u8]) -> Result<Outcome, PushError> {
        let (Head { stream, time, kind }, parts) = Head::decode(push)?;
        let (base, unacked_len) = match (kind, &self.applied, self.phase) {
            (PushKind::Snapshot { service, key }, ..)
                if service == self.service && self.room.as_deref().is_none_or(|room| room == key) =>
            {
                (None, 0)
            }
            (PushKind::Patch { distance }, Some(last), Phase::Live { unacked_len })
                if stream == last.stream && time > last.time =>
            {
                if time - last.time != distance.get() {
                    return Ok(Outcome::Missing);
                }
                (Some(&last.state), unacked_len)
            }
            _ => return Ok(Outcome::Ignored),
        };

        let state = apply(base, parts)?;
        let outcome = if self.state() == Some(&state) { Outcome::Unchanged } else { Outcome::Changed };
        self.applied = Some(Applied { stream, time, state });
        self.phase = Phase::Live { unacked_len: unacked_len.saturating_add(push.len()) };
        Ok(outcome)
    }

    /// Returns the call that is due, and marks it as sent. Its response can be ignored: `$sync` is retried
    /// until a snapshot arrives.
    pub fn poll_call(&mut self, now: Millis) -> Option<Call> {
        if self.deadline()? > now {
            return None;
        }
        let room = self.room.clone();
        if let Phase::Waiting { retry_ms, .. } = self.phase {
            self.phase =
                Phase::Waiting { due: now.plus(retry_ms), retry_ms: SYNC_RETRY_MS_MAX.min(2 * retry_ms) };
            self.sync_from = now.plus(SYNC_INTERVAL_MS);
            return Some(Call::Sync {
                route: format!("{}.{SYNC_METHOD}", self.service),
                body: SyncBody { room },
            });
        }
        self.phase = Phase::Live { unacked_len: 0 };
        self.ack_from = now.plus(ACK_INTERVAL_MS);
        let body = AckBody { room, time: self.time()? };
        Some(Call::Ack { route: format!("{}.{ACK_METHOD}", self.service), body })
    }

    /// When [`poll_call`](Self::poll_call) next returns a call. It may be in the past.
    #[must_use]
    pub const fn deadline(&self) -> Option<Millis> {
        match self.phase {
            Phase::Stopped | Phase::Live { unacked_len: 0 } => None,
            Phase::Waiting { due, .. } => Some(due),
            Phase::Live { unacked_len: ACK_LEN.. } => Some(Millis::ZERO),
            Phase::Live { .. } => Some(self.ack_from),
        }
    }

    /// The state after the last applied push; `None` before the first snapshot.
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.applied.as_ref().map(|applied| &applied.state)
    }

    /// The room's clock in the last applied push, in milliseconds.
    #[must_use]
    pub fn time(&self) -> Option<u64> {
        self.applied.as_ref().map(|applied| applied.time)
    }

    /// Whether the replica has its snapshot and has missed no push since.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live { .. })
    }
}
