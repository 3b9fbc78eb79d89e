//! Reports lost notifications to their sender. Also acts for a *plain* client, which knows only the protocol
//! of nano, pomelo or pitaya, and so can't read dunlin's notices about its rooms and its session.
//!
//! Every loss on any node becomes such a notice, and passes the client's gate. So the gate reads it in the
//! client's place: it lets the application recover, or else disconnects the client, which then reconnects.
//!
//! Invariant: a plain client that has lost a seat or a group stays connected only if the application says so.

use std::time::Duration;

use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::{CloseReason, PushContent, Session};
use crate::context::deadline_in;
use crate::edge::{RunResult, run_until};
use crate::event::{Event as _, SessionGap};

/// One failure causes several notices. The hook waits this long, so that it runs once for all of them.
const GATHERING_TIME: Duration = Duration::from_millis(20);

/// One gap notice covers all notifications lost in this period, since a client may react with another.
const NOTIFICATION_GAP_PERIOD: Duration = Duration::from_secs(1);

/// What a nano, pomelo or pitaya client has lost. See [`App::on_client_loss`](crate::App::on_client_loss).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientLoss {
    /// The rooms that the session must enter again, because it has lost its seat or missed a broadcast.
    pub seats: Vec<LostSeat>,
    /// Whether a node has lost any groups, values and timers that it had for the session.
    pub has_lost_state: bool,
    /// Whether a push or a notification may have been lost. This alone doesn't disconnect the client.
    pub has_lost_messages: bool,
    /// Whether a newer session of the same user has taken a seat, which [`seats`](Self::seats) omits.
    pub is_replaced: bool,
}

/// A room in a [`ClientLoss`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostSeat {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
}

impl LostSeat {
    /// Whether the session has since entered another room of this service, so that entering this one would
    /// take it back. It makes no sense for a service that allows a session several rooms.
    #[must_use]
    pub fn is_superseded(&self, session: &Session) -> bool {
        session.has_membership(|membership| {
            membership.service() == self.service && membership.key() != self.room
        })
    }
}

/// The outcome of [`App::on_client_loss`](crate::App::on_client_loss).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recovery {
    /// The hook has restored what was lost, or notified the client, which stays connected.
    Handled,
    /// The gate does what it would without a hook.
    Unhandled,
}

/// The fields that all notices draw from.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Notice {
    service: String,
    room: String,
    reason: String,
}

impl ClientLoss {
    /// Returns `None` if the notice reports no loss, or something that the application did on purpose.
    fn of(route: &str, body: &[u8]) -> Option<Self> {
        let Notice { service, room, reason } = dunlin_wire::parse_json(body).unwrap_or_default();
        let mut loss = Self::default();
        match (route, reason.as_str()) {
            ("$room.ended", "closed") => return None,
            ("$room.ended" | "$room.lost", _) => loss.seats.push(LostSeat { service, room }),
            ("$room.left", "replaced") => loss.is_replaced = true,
            (SessionGap::ROUTE, SessionGap::LINK | SessionGap::NOTIFICATION) => loss.has_lost_messages = true,
            (SessionGap::ROUTE, _) => {
                loss.has_lost_state = true;
                loss.has_lost_messages = true;
            }
            _ => return None,
        }
        Some(loss)
    }

    fn merge(&mut self, later: Self) {
        self.seats.retain(|seat| !later.seats.contains(seat));
        self.seats.extend(later.seats);
        self.has_lost_state |= later.has_lost_state;
        self.has_lost_messages |= later.has_lost_messages;
        self.is_replaced |= later.is_replaced;
    }

    /// Why the client can't stay connected, unless the application recovers.
    fn close_reason(&self) -> Option<CloseReason> {
        if self.is_replaced {
            // This is a kick, because a reconnect would take the seat back.
            return Some(CloseReason::Replaced);
        }
        if self.has_lost_state || !self.seats.is_empty() { Some(CloseReason::Stranded) } else { None }
    }
}

/// The losses that the hook has yet to see.
#[derive(Default)]
struct Backlog {
    loss: Option<ClientLoss>,
    has_task: bool,
}

/// Whether a gap notice for lost notifications is scheduled.
#[derive(Default)]
struct GapDue(bool);

impl PushContent<'_> {
    /// Whether this is one of dunlin's notices about a client's rooms or its session.
    pub(crate) fn is_notice(&self) -> bool {
        self.route.starts_with("$room.") || self.route == SessionGap::ROUTE
    }
}

impl Session {
    /// Schedules the gap notice for a notification that may not have run, unless one is already due.
    pub(crate) fn report_lost_notification(&self) {
        let Ok(runtime) = Handle::try_current() else { return };
        if self.with_scratch(GapDue::default, |due| std::mem::replace(&mut due.0, true)) != Some(false) {
            return;
        }

        let session = self.without_call();
        runtime.spawn(async move {
            sleep(NOTIFICATION_GAP_PERIOD).await;
            session.send_due_gap();
        });
    }

    /// Sends the scheduled gap notice now, if there is one.
    pub(crate) fn send_due_gap(&self) {
        if self.take_scratch::<GapDue>().is_some() {
            // A client with a full queue is disconnected, or learns about dropped pushes when it resumes.
            self.push(&SessionGap::counted(SessionGap::NOTIFICATION)).ok();
        }
    }

    /// Acts on a push to a plain client if it is a notice. Returns whether to withhold it from the client.
    pub(crate) fn intercept_notice(&self, push: &PushContent<'_>) -> bool {
        if !push.is_notice() {
            return false;
        }

        if let Some(loss) = ClientLoss::of(&push.route, &push.body) {
            self.handle_loss(loss);
        }
        true
    }

    #[cold]
    pub(super) fn handle_loss(&self, loss: ClientLoss) {
        // A shutdown disconnects the client anyway, but first responds to its requests.
        if !self.is_remote() && *self.app().is_stop_asked.borrow() {
            return;
        }
        if self.app().hooks.on_client_loss.is_none() {
            return self.close_if_stranded(&loss);
        }

        // A switch that this loss has interrupted must not run the hook again.
        for seat in &loss.seats {
            self.set_vacated(&seat.service, None);
        }

        let had_task = self.with_scratch(Backlog::default, |backlog| {
            backlog.loss.get_or_insert_default().merge(loss);
            std::mem::replace(&mut backlog.has_task, true)
        });
        if had_task == Some(false)
            && let Ok(router) = self.app().own_routes()
        {
            // Only a node that has stopped rejects the task.
            router.parts().tasks.spawn(self.without_call().recover()).ok();
        }
    }

    /// Runs the hook, one call at a time, until it has seen all losses.
    async fn recover(self) {
        loop {
            sleep(GATHERING_TIME).await;
            let next = self.with_scratch(Backlog::default, |backlog| {
                backlog.has_task = backlog.loss.is_some();
                backlog.loss.take()
            });
            let Some(loss) = next.flatten() else { return };
            if self.is_closed() {
                return;
            }

            if self.run_loss_hook(loss.clone()).await == Recovery::Unhandled {
                self.close_if_stranded(&loss);
            }
        }
    }

    async fn run_loss_hook(&self, loss: ClientLoss) -> Recovery {
        let app = self.app();
        let Some(hook) = &app.hooks.on_client_loss else { return Recovery::Unhandled };

        let cause = match run_until(hook(self.clone(), loss), deadline_in(app.gate.request_timeout)).await {
            RunResult::Returned(Ok(recovery)) => return recovery,
            RunResult::Returned(Err(error)) => dunlin_files::chain(&error),
            RunResult::Panicked => {
                app.stats.panics.add(1);
                "it panicked".to_owned()
            }
            RunResult::TimedOut | RunResult::Overloaded => "it exceeded `request_timeout`".to_owned(),
        };
        app.client_log.failed_recovery(&cause, self);
        Recovery::Unhandled
    }

    fn close_if_stranded(&self, loss: &ClientLoss) {
        if let Some(reason) = loss.close_reason()
            && self.end(reason).is_ok()
        {
            metrics::counter!("dunlin_clients_stranded_total").increment(1);
            self.app().client_log.stranded(loss, self);
        }
    }
}
