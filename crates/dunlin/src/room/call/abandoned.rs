//! Orders a switch that spans two of a user's sessions.
//!
//! A player whose gate has stopped, or who logs in on another device, enters a zone with a new session. The
//! previous zone may still keep the old session's seat, or be running its `#[left]` hook. So before a session
//! becomes a member, the user's *abandoned* seats in the service's other rooms leave, and their hooks finish.
//!
//! A session that returns to its user's seat, or has a ticket, takes nothing from other rooms. So each of a
//! user's tabs gets its own match back. The hosts announce their seats (`cluster/reach/seats.rs`), so an
//! entry asks another node only if the user has a seat there. Read next: `stored_seats.rs`, for the seats in
//! rooms' saves.

use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_net::retry_pause;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::reach::{Request, Scope, ask_all};
use crate::room::handle::Room;
use crate::room::handle::tickets::ticket_of;
use crate::room::handle::users::SeatStatus;
use crate::service::Call;
use crate::session::SessionId;

/// The pauses between two questions about a running hook, which can outlast a request between nodes.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Makes a user's abandoned seats leave. The response counts the seats that the entry must still wait for.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct GiveUpSeats {
    service: String,
    user: String,
    /// The keys of the room that the user is entering, and of the one that waits for that call.
    spared: Vec<String>,
    /// Whether the call only waits for the seats that are already leaving.
    has_ticket: bool,
}

impl GiveUpSeats {
    /// Returns the request that must precede `call`, if its user may have an abandoned seat.
    pub(super) fn before(call: &Call, next: &Room) -> Option<Self> {
        let session = call.session();
        let user = session.uid()?;
        let service = next.service().to_string();
        let mut spared = vec![next.key().to_owned()];
        if let Some(caller) = &call.calling_room
            && caller.service == service
        {
            spared.push(caller.key.clone());
        }

        let seats = Self { service, user: user.to_string(), spared, has_ticket: ticket_of(call).is_some() };
        if next.is_saved() || seats.may_find_seat(session.app()) { Some(seats) } else { None }
    }

    pub(super) fn user(&self) -> &str {
        &self.user
    }

    pub(super) fn spares(&self, key: &str) -> bool {
        self.spared.iter().any(|spared| spared == key)
    }

    /// Repeats the request until all hooks have finished. An unreachable host counts until the cluster has
    /// removed it.
    pub(super) async fn complete(&self, app: &AppContext) -> Result<()> {
        if !self.may_find_seat(app) {
            return Ok(());
        }
        repeat_until_done(app, || self.ask_hosts(app)).await
    }

    /// Returns `None` while a hook may still be running.
    async fn ask_hosts(&self, app: &AppContext) -> Result<Option<()>> {
        let hosts = other_hosts(app, &self.service, &self.user);
        let running = ask_all(app, Scope::Nodes(&hosts), self).await?;
        Ok(if running.response == 0 && running.missing.is_empty() { Some(()) } else { None })
    }

    /// Whether an open room on any node may have a seat that the request applies to.
    fn may_find_seat(&self, app: &AppContext) -> bool {
        !self.seats(app).is_empty() || !other_hosts(app, &self.service, &self.user).is_empty()
    }

    pub(super) fn has_seat_in(&self, app: &AppContext, room: &Room) -> bool {
        self.seats(app).iter().any(|(other, _)| other == room)
    }

    fn seats(&self, app: &AppContext) -> Vec<(Room, SessionId)> {
        let Ok(routes) = app.own_routes() else { return Vec::new() };
        let mut seats = routes.parts().rooms.seats_of(&self.user);
        seats.retain(|(room, _)| **room.service() == self.service && !self.spares(room.key()));
        seats
    }
}

impl Request for GiveUpSeats {
    const KIND: &'static str = "give_up_seats";
    type Response = usize;

    fn run(&self, app: &AppContext) -> usize {
        let mut running = 0;
        for (room, session) in self.seats(app) {
            match room.seat_status(session) {
                SeatStatus::Connected => continue,
                SeatStatus::Abandoned if self.has_ticket => continue,
                SeatStatus::Abandoned => room.give_up_seat(session),
                SeatStatus::Following | SeatStatus::Leaving => {}
            }
            running += 1;
        }
        running
    }

    fn merge(&self, sum: &mut usize, other: usize) {
        *sum += other;
    }
}

/// Repeats a question about the user's previous room until it returns a value, or the entry times out.
pub(super) async fn repeat_until_done<T, F: Future<Output = Result<Option<T>>>>(
    app: &AppContext,
    mut ask: impl FnMut() -> F,
) -> Result<T> {
    let waiting = async {
        let mut retry = 0;
        loop {
            if let Some(value) = ask().await? {
                return Ok(value);
            }
            sleep(retry_pause(PAUSE_MIN, PAUSE_MAX, retry)).await;
            retry += 1;
        }
    };

    let timed_out = |_| Error::timeout("the user's previous room did not confirm the leave in time");
    timeout(app.gate.request_timeout, waiting).await.map_err(timed_out)?
}

/// The other nodes on which the user has a seat in one of the service's rooms.
fn other_hosts(app: &AppContext, service: &str, user: &str) -> Vec<NodeId> {
    app.cluster.get().map(|cluster| cluster.hosts_of_seats(service, user)).unwrap_or_default()
}
