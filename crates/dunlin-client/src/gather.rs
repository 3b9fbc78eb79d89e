//! Finds the gate of a room that gathers its members, while the current connection keeps working.
//!
//! `gather/search.rs` decides; this file waits, asks the current gate and opens the probes. `driver.rs` makes
//! the switch. Invariant: there is at most one probe, and it ends with the connection.

mod search;

use std::future::pending;

use dunlin_wire::gather::{INVITED_ROUTE, MAY_MOVE_ROUTE, MayMove, hint};
use dunlin_wire::member::ReleaseBody;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::search::{Invited, Search};
use crate::client_shared::ClientShared;
use crate::command::{Command, Request};
use crate::connect::Connector;
use crate::deadline::{deadline_after, within};
use crate::limits::{SEARCH_GAP_MAX, SEARCH_GAP_MIN, SEARCH_PROBE_TIME};
use crate::link::Link;
use crate::url::Address;

/// The search, shared by the connections of a client and its [`Gatherer`].
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    pub(crate) search: Mutex<Search>,
    /// Signals that the invitation has changed.
    changed: Notify,
}

impl Gathering {
    /// Handles a push, which may start or end the invitation.
    pub(crate) fn handle_push(&self, route: &str, payload: &[u8]) {
        if route == INVITED_ROUTE && self.search.lock().handle_invitation(payload) {
            self.changed.notify_one();
        }
        // These pushes identify their room with the same fields as a release.
        if matches!(route, "$room.left" | "$room.ended" | "$room.lost")
            && let Ok(place) = serde_json::from_slice::<ReleaseBody>(payload)
        {
            self.handle_left(&place);
        }
    }

    pub(crate) fn handle_left(&self, place: &ReleaseBody) {
        if self.search.lock().handle_left(&place.service, place.room.as_deref()) {
            self.changed.notify_one();
        }
    }
}

/// An open link to the invited gate, and the application's data for the handshake on it.
pub(crate) struct Found {
    pub(crate) link: Link,
    pub(crate) user: Value,
}

impl std::fmt::Debug for Found {
    // The data may contain secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Found").field("link", &self.link).finish_non_exhaustive()
    }
}

/// Runs the search beside one connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gatherer<'a> {
    pub(crate) connector: &'a Connector,
    pub(crate) shared: &'a ClientShared,
    pub(crate) commands: &'a mpsc::WeakSender<Command>,
}

impl Gatherer<'_> {
    /// Returns when the client should switch immediately, and otherwise never.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future closes the probe.
    pub(crate) async fn find(self) -> Box<Found> {
        let gathering = &self.shared.gathering;
        loop {
            let may_search = self.connector.gathers && gathering.search.lock().is_due();
            // Boxed to keep the task small for clients without an invitation.
            let round = if may_search { Some(Box::pin(self.run_round())) } else { None };
            let found = async move {
                match round {
                    Some(round) => round.await,
                    None => pending().await,
                }
            };

            tokio::select! {
                biased;
                () = gathering.changed.notified() => {}
                found = found => {
                    let Some(found) = found else { continue };
                    gathering.search.lock().handle_switch();
                    return found;
                }
            }
        }
    }

    /// `None` if the round has ended with a pause, or the invitation is gone.
    async fn run_round(self) -> Option<Box<Found>> {
        let gathering = &self.shared.gathering;
        let (start, invited) = gathering.search.lock().plan_round(Instant::now(), fastrand::f64())?;
        sleep_until(start).await;

        let preparing = async {
            self.ask(&invited).await?;
            self.connector.obtain_headers().await.ok()
        };
        let headers = self.unless_vetoed(preparing).await?;
        let mut link = self.probe_until_hit(&invited, &headers).await?;

        let confirming = async {
            // Fetch the handshake data first, so the permission is still fresh at the switch.
            let source = self.shared.user();
            let user = source.get().await.ok()?;
            self.ask(&invited).await.map(|()| user)
        };
        let watching = async {
            tokio::select! {
                biased;
                _ = link.read_gate() => None,
                user = confirming => user,
            }
        };
        let Some(user) = self.unless_vetoed(watching).await else {
            link.dismiss().await;
            return None;
        };
        Some(Box::new(Found { link, user }))
    }

    /// Waits for a step that is not a probe. Its failure or timeout counts as a veto.
    async fn unless_vetoed<T>(self, step: impl Future<Output = Option<T>>) -> Option<T> {
        let outcome = timeout(self.connector.timeout, step).await.ok().flatten();
        if outcome.is_none() {
            self.shared.gathering.search.lock().handle_veto(Instant::now());
        }
        outcome
    }

    /// Asks the current gate whether the session can move unnoticed. `None` after a veto or any error.
    async fn ask(self, invited: &Invited) -> Option<()> {
        let (reply, response) = oneshot::channel();
        let request = Request {
            route: MAY_MOVE_ROUTE.to_owned(),
            payload: invited.payload.clone(),
            timeout: self.connector.timeout,
            deadline: deadline_after(self.connector.timeout),
            reply,
            place: None,
            user: self.shared.users.epoch(),
        };
        self.commands.upgrade()?.send(Command::Request(request)).await.ok()?;
        let payload = response.await.ok()?.ok()?;
        let MayMove { may_move, .. } = serde_json::from_slice(&payload).ok()?;
        if may_move { Some(()) } else { None }
    }

    async fn probe_until_hit(self, invited: &Invited, headers: &[(&str, String)]) -> Option<Link> {
        let invitation = &invited.invitation;
        let own = &self.connector.address;
        let direct = invitation.url.as_deref().and_then(|url| Address::parse(url).ok());
        let mut address = match &direct {
            Some(direct) if direct.has_scheme_of(own) => direct,
            _ => own,
        };
        let mut next_hint = invitation.hint.clone();

        loop {
            let hinted = address.with_hint(&next_hint);
            let probing = Box::pin(async {
                let mut link = self.connector.open_link(&hinted, headers).await.ok()?;
                let gate = link.read_gate().await?;
                Some((link, gate))
            });
            let reached = match within(deadline_after(SEARCH_PROBE_TIME), probing).await.flatten() {
                Some((link, gate)) if gate == invitation.gate => {
                    self.shared.gathering.search.lock().handle_hit(next_hint);
                    return Some(link);
                }
                Some((link, gate)) => {
                    link.dismiss().await;
                    Some(gate)
                }
                None => None,
            };

            if !self.shared.gathering.search.lock().handle_miss(Instant::now(), reached, invitation.tries) {
                return None;
            }
            sleep(SEARCH_GAP_MIN + (SEARCH_GAP_MAX - SEARCH_GAP_MIN).mul_f64(fastrand::f64())).await;
            address = own;
            next_hint = hint(&invitation.gate, fastrand::u32(..));
        }
    }
}
