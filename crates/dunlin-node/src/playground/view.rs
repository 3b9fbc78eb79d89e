//! The view that the page polls several times a second: clients, nodes, faults, and the contents of the
//! visible panel.
//!
//! The page requests the next view only after drawing the previous one, and each is bounded, so heavy traffic
//! cannot make it fall behind.

use dunlin_channels::SERVICE_PREFIX;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::playground::run::Playground;
use crate::playground::world::{Client, ClientId, World};

/// Maximum number of timeline entries, and of clients shown side by side.
const LINES_MAX: usize = 100;
const COLUMNS_MAX: usize = 12;

#[derive(Debug, Deserialize)]
pub(crate) struct ViewQuery {
    area: Area,
    /// Filters the timeline by a substring of the route or client name.
    #[serde(default)]
    filter: String,
    /// Limits the timeline to entries after this ID.
    #[serde(default)]
    after: u32,
    /// The client that is shown first.
    first: Option<ClientId>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Area {
    Live,
    State,
    Http,
    Rooms,
    Channels,
}

pub(crate) fn view(playground: &Playground, query: &ViewQuery) -> Value {
    let slots = playground.nodes().into_iter().flat_map(|nodes| &nodes.slots);
    let nodes: Vec<_> = slots.map(|slot| (&slot.role.name, slot.phase(), slot.census())).collect();

    let mut world = playground.world.lock();
    world.remove_departed();
    let content = match query.area {
        Area::Live => lines(&world, query),
        Area::State => columns(&world, query.first, false),
        Area::Channels => columns(&world, query.first, true),
        Area::Http => json!(world.exchanges),
        Area::Rooms => {
            nodes.iter().map(|(name, _, census)| json!({ "node": name, "rooms": census.rooms })).collect()
        }
    };

    let nodes = nodes.iter().map(
        |(name, phase, census)| json!({ "name": name, "phase": phase, "sessions": census.sessions.len() }),
    );
    json!({
        "edition": playground.edition(),
        "nodes": nodes.collect::<Value>(),
        "is_gate_busy": playground.gate_turn.try_lock().is_err(),
        "clients": world.clients.iter().map(|(id, own)| client(playground, *id, own)).collect::<Value>(),
        "faults": world.faults,
        "content": content,
    })
}

fn client(playground: &Playground, id: ClientId, client: &Client) -> Value {
    let simulated = playground.simulated(id);
    let round_trip = simulated.as_ref().and_then(|simulated| simulated.client()?.round_trip());
    let (session, node) = client.session.as_ref().map(|(session, node)| (session, node)).unzip();
    json!({
        "id": id,
        "name": client.name,
        "library": client.library,
        "state": client.observed.status,
        "session": session,
        "node": node,
        "round_trip_ms": round_trip.map(|time| time.as_secs_f64() * 1e3),
        "delay_ms": client.network.delay.as_millis(),
        "is_network_lost": client.network.is_lost,
        "is_stalled": client.network.stalled == Some(client.connection),
        "user": simulated.as_ref().map(|simulated| &simulated.user),
        "kept": simulated.map(|simulated| simulated.labels()).unwrap_or_default(),
    })
}

/// The newest matching lines, newest first.
fn lines(world: &World, query: &ViewQuery) -> Value {
    let filter = query.filter.to_lowercase();
    let new = world.lines.iter().rev().take_while(|line| line.id > query.after);
    let matching = new.filter(|line| {
        let (name, line) = &line.value;
        *name == filter || line.kind == filter || line.route.to_lowercase().contains(&filter)
    });
    json!(matching.take(LINES_MAX).collect::<Vec<_>>())
}

/// Lists the clients with synchronized rooms, or those with channels. A channel's room state is its presence.
fn columns(world: &World, first: Option<ClientId>, is_channels: bool) -> Value {
    let mut clients: Vec<_> = world.clients.iter().collect();
    if clients.len() > COLUMNS_MAX {
        clients.sort_by_key(|(id, _)| Some(**id) != first);
    }
    let columns = clients.into_iter().filter_map(|(id, Client { observed, .. })| {
        let rooms = observed.replicas.view(world.now_ms());
        let rooms: Vec<_> =
            rooms.filter(|room| room.service.starts_with(SERVICE_PREFIX) == is_channels).collect();
        let is_empty = if is_channels { observed.subscriptions.is_empty() } else { rooms.is_empty() };
        if is_empty {
            return None;
        }
        let channels = if is_channels { Some(&observed.subscriptions) } else { None };
        Some(json!({ "client": id, "rooms": rooms, "channels": channels }))
    });
    columns.take(COLUMNS_MAX).collect()
}
