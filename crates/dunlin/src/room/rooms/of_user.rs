//! [`Users::rooms`]: the rooms in which a user has a seat, on all nodes. Also erases the stored lists of
//! those.

use serde::{Deserialize, Serialize};

use crate::context::{AppContext, Cluster};
use crate::error::{Error, Result};
use crate::reach::{Request, Scope, ask_all, wait_for_cluster};
use crate::room::handle::users::SeatStatus;
use crate::service::BoxFuture;
use crate::session::Users;

/// A room in which a user has a seat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRoom {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub key: String,
    /// Whether one of the user's clients is connected to the room. Otherwise the room is keeping the seat for
    /// the user's return.
    pub is_connected: bool,
}

impl Users {
    /// Returns the open rooms in which the user is a member, or is [expected](crate::Room::expected) back,
    /// ordered by service and key. Channels, reservations and spectators don't count.
    ///
    /// # Errors
    ///
    /// Code 503 if a node doesn't respond within a second.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the user.
    pub async fn rooms(&self, uid: &str) -> Result<Vec<UserRoom>> {
        let app = self.running_app()?;
        list_rooms(&app, Scope::All, uid).await
    }

    /// Same as [`rooms`](Self::rooms), for some services. It asks only the nodes that have announced such a
    /// seat of the user, and hosts that have yet to link to this node. So a host that falls silent delays no
    /// other user.
    ///
    /// # Errors
    ///
    /// Code 503 if one of those nodes doesn't respond within a second.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-matchmaking`.
    pub async fn rooms_in(&self, uid: &str, services: &[&str]) -> Result<Vec<UserRoom>> {
        let app = self.running_app()?;
        wait_for_cluster(&app).await?;

        let mut hosts = Vec::new();
        if let Some(cluster) = app.cluster.get() {
            // This comes first, or a link that becomes ready in between would be in neither list.
            hosts = cluster.unannounced_hosts(services);
            hosts.extend(services.iter().flat_map(|service| cluster.hosts_of_seats(service, uid)));
        }

        let mut rooms = list_rooms(&app, Scope::Nodes(&hosts), uid).await?;
        rooms.retain(|room| services.contains(&room.service.as_str()));
        Ok(rooms)
    }
}

async fn list_rooms(app: &AppContext, scope: Scope<'_>, uid: &str) -> Result<Vec<UserRoom>> {
    let reached = ask_all(app, scope, &RoomsOfUser(uid.to_owned())).await?;
    let mut rooms = reached.complete("list the user's rooms")?;

    // A user can have several seats in a room, and two nodes report a room that is moving. Connected seats
    // come first, so that they remain.
    rooms.sort_unstable_by(|one, other| {
        (&one.service, &one.key, !one.is_connected).cmp(&(&other.service, &other.key, !other.is_connected))
    });
    rooms.dedup_by(|later, first| later.service == first.service && later.key == first.key);
    Ok(rooms)
}

impl Cluster {
    /// Deletes the stored lists of the user's last rooms, for this node's services. A list stays while its
    /// user has a seat, whose leave hook the next entry must wait for.
    ///
    /// # Errors
    ///
    /// Code 503 if the store fails, or if the node isn't running.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-channels`.
    pub fn erase_seat_lists<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let app = self.app()?;
            let rooms = &app.own_routes()?.parts().rooms;
            let Some(storage) = &rooms.storage else { return Ok(()) };

            let services = rooms.services(|service| service.is_saved() && service.table().orders_switches());
            for service in services.keys() {
                let is_seated_here = rooms.seats_of(uid).iter().any(|(room, _)| room.service() == service);
                let is_seated_elsewhere =
                    app.cluster.get().is_some_and(|cluster| !cluster.hosts_of_seats(service, uid).is_empty());
                if is_seated_here || is_seated_elsewhere {
                    continue;
                }

                storage.remove_unused_seats(service, uid).await.map_err(|error| {
                    Error::unavailable("cannot erase the list of the user's rooms").with_cause(error)
                })?;
            }
            Ok(())
        })
    }
}

/// Lists a user's seats.
#[derive(Serialize, Deserialize)]
pub(crate) struct RoomsOfUser(String);

impl Request for RoomsOfUser {
    const KIND: &'static str = "rooms_of_user";
    type Response = Vec<UserRoom>;

    fn run(&self, app: &AppContext) -> Vec<UserRoom> {
        let Ok(routes) = app.own_routes() else { return Vec::new() };

        let mut rooms = Vec::new();
        for (room, session) in routes.parts().rooms.seats_of(&self.0) {
            let is_connected = match room.seat_status(session) {
                SeatStatus::Connected | SeatStatus::Following => true,
                SeatStatus::Abandoned => false,
                SeatStatus::Leaving => continue,
            };
            rooms.push(UserRoom {
                service: room.service().to_string(),
                key: room.key().to_owned(),
                is_connected,
            });
        }
        rooms
    }

    fn merge(&self, sum: &mut Vec<UserRoom>, other: Vec<UserRoom>) {
        sum.extend(other);
    }
}
