//! Reports a loss if a plain client has left its room for an entry with `leaves_first`, and that entry fails.
//!
//! The client's gate keeps track, because the next room's host may be what has failed. Such a client never
//! changes gates. Read next: `losses.rs`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::{ClientLoss, LostSeat, Session};
use crate::error::Result;
use crate::service::{Call, Reply, RouteInfo};

/// How long the caller of a failed entry has to receive its error and try another room.
const FALLBACK_TIME: Duration = Duration::from_secs(1);

/// A session's unfinished switches, at most one per service.
#[derive(Default)]
struct Switches(Vec<Switch>);

#[derive(Default)]
struct Switch {
    service: String,
    /// The number of running [`EntryAttempt`]s.
    attempts: usize,
    /// The key of the room that the session has given up.
    vacated: Option<String>,
    has_timer: bool,
}

/// A plain client's entering call. It has failed if it is dropped without a successful result.
pub(crate) struct EntryAttempt {
    session: Session,
    route: Arc<RouteInfo>,
}

impl EntryAttempt {
    /// Returns `None` for any other call.
    #[inline]
    pub(crate) fn begin(call: &Call) -> Option<Self> {
        if !call.info().may_seat || !call.session().has_plain_client() {
            return None;
        }

        let session = call.session().without_call();
        let route = call.entry().info().clone();
        session.with_switch(route.service(), |switch| switch.attempts += 1)?;
        Some(Self { session, route })
    }

    pub(crate) fn finish(self, result: &Result<Reply>) {
        if result.is_ok() {
            self.session.set_vacated(self.route.service(), None);
        }
    }
}

impl Drop for EntryAttempt {
    fn drop(&mut self) {
        let needs_timer = self.session.with_switch(self.route.service(), |switch| {
            switch.attempts = switch.attempts.saturating_sub(1);
            let needs_timer = switch.vacated.is_some() && !switch.has_timer;
            switch.has_timer |= needs_timer;
            needs_timer
        });

        if needs_timer == Some(true)
            && let Ok(router) = self.session.app().own_routes()
        {
            let checking = self.session.clone().check_fallback(self.route.service().to_owned());
            // Only a node that has stopped rejects the task.
            router.parts().tasks.spawn(checking).ok();
        }
    }
}

impl Session {
    /// Records the room that the session leaves for an entry, or with `None`, that there's nothing to report.
    pub(crate) fn set_vacated(&self, service: &str, key: Option<&str>) {
        if self.has_plain_client() {
            self.with_switch(service, |switch| switch.vacated = key.map(str::to_owned));
        }
    }

    async fn check_fallback(self, service: String) {
        sleep(FALLBACK_TIME).await;

        // A running attempt starts the next timer if it fails.
        let vacated = self.with_switch(&service, |switch| {
            switch.has_timer = false;
            if switch.attempts == 0 { switch.vacated.take() } else { None }
        });

        // If the leave itself has failed, the session may still have its seat.
        if let Some(room) = vacated.flatten()
            && !self.has_membership(|membership| membership.service() == service)
        {
            self.handle_loss(ClientLoss { seats: vec![LostSeat { service, room }], ..ClientLoss::default() });
        }
    }

    /// Returns `None` if the session has closed.
    fn with_switch<T>(&self, service: &str, work: impl FnOnce(&mut Switch) -> T) -> Option<T> {
        self.with_scratch(Switches::default, |Switches(switches)| {
            let mut switch = match switches.iter().position(|switch| switch.service == service) {
                Some(place) => switches.swap_remove(place),
                None => Switch { service: service.to_owned(), ..Switch::default() },
            };

            let result = work(&mut switch);
            if switch.attempts > 0 || switch.vacated.is_some() || switch.has_timer {
                switches.push(switch);
            }
            result
        })
    }
}
