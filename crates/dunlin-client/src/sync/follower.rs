//! The task that sends `$sync` and `$ack` for one mirror. The replica of `dunlin-wire` decides when each is
//! due.
//!
//! Invariant: an acknowledgment never waits for the response to `$sync`.

use std::sync::Arc;

use dunlin_wire::sync::Call;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::mirror::Mirror;
use crate::client::WeakClient;
use crate::deadline::passed;
use crate::error::RequestError;
use crate::limits::SYNC_ENTER_PAUSE;
use crate::state::{State, StateWatch};
use crate::stay::{encode_request, is_repeated, is_too_early};

/// The task of a mirror. It ends with the mirror's place or handle.
pub(super) struct Follower {
    client: WeakClient,
    states: StateWatch,
    mirror: Arc<Mirror>,
    /// The latest in-flight `$sync`. Yields its route and error on failure.
    syncing: JoinSet<Option<(String, RequestError)>>,
    /// When a rejected `$sync` last triggered a rejoin.
    entered_again_at: Option<Instant>,
}

impl Follower {
    pub(super) fn spawn(client: WeakClient, states: StateWatch, mirror: Arc<Mirror>) -> JoinHandle<()> {
        tokio::spawn(Self { client, states, mirror, syncing: JoinSet::new(), entered_again_at: None }.run())
    }

    async fn run(mut self) {
        let mirror = Arc::clone(&self.mirror);
        let mut entry = None;
        loop {
            tokio::select! {
                biased;
                _ = mirror.place.ended() => return,
                next = mirror.place.entry_after(entry) => {
                    entry = next;
                    self.handle_entry();
                }
                Some(state) = self.states.changed() => {
                    // The snapshot backoff may have grown while the client was disconnected.
                    if matches!(state, State::Connected { .. }) && !mirror.is_live() {
                        mirror.restart(entry);
                    }
                }
                Some(outcome) = self.syncing.join_next() => {
                    if let Ok(Some((route, error))) = outcome {
                        self.handle_error(&route, error);
                    }
                }
                () = mirror.rescheduled.notified() => {}
                () = passed(mirror.deadline()) => {}
            }

            while let Some(call) = mirror.poll_call() {
                self.send(call).await;
            }
        }
    }

    fn handle_entry(&mut self) {
        self.syncing = JoinSet::new();
        if let Some(client) = self.client.upgrade() {
            client.shared().mirrors.follow_entry(&self.mirror);
        }
    }

    async fn send(&mut self, call: Call) {
        let Some(client) = self.client.upgrade() else { return };
        match call {
            // After a lost acknowledgment the room sends a push without parts, which is acknowledged again.
            Call::Ack { route, body } => drop(client.notify(&route, &body).await),
            Call::Sync { route, body } => {
                self.syncing = JoinSet::new();
                self.syncing.spawn(async move {
                    let error = client.request_raw(&route, encode_request(&body).ok()?).await.err()?;
                    Some((route, error))
                });
            }
        }
    }

    /// Handles a `$sync` error. After a transient error no snapshot arrives, so the replica retries on its
    /// own.
    fn handle_error(&mut self, route: &str, error: RequestError) {
        tracing::debug!(%route, error = ?error, "failed to ask for a snapshot");
        let has_parts = self.mirror.has_value() || self.mirror.place.inbox().is_some();
        // This response can arrive before the room's end event.
        let details = error.server().and_then(|error| error.details.as_ref());
        let is_ending = has_parts && details.is_some_and(|details| details["reason"] == "no_room");
        // The room may have been lost since the join. If the error recurs before the first snapshot, the call
        // doesn't join a room with synchronized parts.
        let may_have_left =
            error.server().is_some_and(|error| is_too_early(error) && (!has_parts || error.code == 409));

        if may_have_left && self.entered_again_at.is_none_or(|at| at.elapsed() >= SYNC_ENTER_PAUSE) {
            self.entered_again_at = Some(Instant::now());
            self.mirror.place.repeat();
        } else if !is_ending
            && !is_repeated(&error, has_parts)
            && !matches!(error, RequestError::Closed { .. })
        {
            self.mirror.handle_error(route, error, true);
        }
    }
}
