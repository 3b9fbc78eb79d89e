//! Reports that a session has left its room for an entry that then fails: as a notice to the client, and as a
//! loss if it's a plain client.
//!
//! The client's gate keeps track, because the next room's host may be what has failed. A running entry keeps
//! the session's rooms on that gate, and a plain client never changes gates. Read next: `losses.rs`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::{ClientLoss, LostSeat, Session};
use crate::error::Result;
use crate::service::{Call, Reply, RouteInfo};

/// How long the caller of a failed entry has to receive its error and try another room.
const FALLBACK_TIME: Duration = Duration::from_secs(1);

type OnFailure = Box<dyn FnOnce(&Session) + Send + Sync>;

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
    /// Runs after the last attempt, unless one succeeds.
    on_failure: Option<OnFailure>,
}

/// An entering call that may cost its session a seat. It has failed if it is dropped without a success.
pub(crate) struct EntryAttempt {
    session: Session,
    route: Arc<RouteInfo>,
}

impl EntryAttempt {
    /// Returns `None` for any other call.
    #[inline]
    pub(crate) fn begin(call: &Call) -> Option<Self> {
        if call.info().may_seat { Self::begin_entry(call) } else { None }
    }

    fn begin_entry(call: &Call) -> Option<Self> {
        let service = call.info().service();
        let has_seat = || {
            !service.starts_with('$')
                && call.session().has_membership(|membership| membership.service() == service)
        };
        if !call.session().has_plain_client() && !has_seat() {
            return None;
        }

        let session = call.session().without_call();
        let route = call.entry().info().clone();
        session.with_switch(route.service(), |switch| switch.attempts += 1)?;
        Some(Self { session, route })
    }

    pub(crate) fn finish(self, result: &Result<Reply>) {
        if result.is_ok() {
            self.session.with_switch(self.route.service(), |switch| {
                switch.vacated = None;
                switch.on_failure = None;
            });
        }
    }
}

impl Drop for EntryAttempt {
    fn drop(&mut self) {
        let mut on_failure = None;
        let needs_timer = self.session.with_switch(self.route.service(), |switch| {
            switch.attempts = switch.attempts.saturating_sub(1);
            if switch.attempts == 0 {
                on_failure = switch.on_failure.take();
            }

            let needs_timer = switch.vacated.is_some() && !switch.has_timer;
            switch.has_timer |= needs_timer;
            needs_timer
        });

        if let Some(on_failure) = on_failure {
            on_failure(&self.session);
        }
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

    /// Runs `work` if the session's running entry in a service fails, or at once if that has already ended.
    pub(crate) fn if_entry_fails(&self, service: &str, work: OnFailure) {
        let mut work = Some(work);
        self.with_switch(service, |switch| {
            if switch.attempts > 0 {
                switch.on_failure = work.take();
            }
        });

        if let Some(work) = work {
            work(self);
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
            } else {
                switches.shrink_to_fit();
            }
            result
        })
    }
}
