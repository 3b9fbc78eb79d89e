//! [`Lobby`]: pushes a class's room list to its watchers. It runs no script but `onAuth`.
//!
//! Invariants: there is one lobby for each query that someone watches, and no other reads the list; a lobby
//! that is slow, or whose node has crashed, delays no call to another room.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use dunlin::service::{
    CallFuture, FromApp as _, RoomMount, RoomOrder, RoomRequest, RoomRoute, RoomService, RoomTarget,
};
use dunlin::{App, Error, Json, ListedRoom, Result, Room, Rooms};
use dunlin_matchmaking::fits;
use dunlin_wire::parse_json;
use dunlin_wire::sync::Encoded;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::entry_points::filter_in;
use super::nothing;
use crate::auth::Auth;
use crate::class::{LIST, LOBBY_SUFFIX};
use crate::limits::{
    LIST_PAGE_LEN, LOBBIES_PER_SESSION_MAX, LOBBY_FILTER_LEN_MAX, LOBBY_IDLE_TIME, LOBBY_PERIOD,
    LOBBY_WATCHERS_MAX,
};
use crate::outside::listed_json;
use crate::payload::{check, check_as_value, parse};
use crate::room::Service;

/// Its room's key is its query as JSON: whether it shows only vacant rooms, and its filter.
#[derive(Default, Serialize, Deserialize)]
struct Lobby {
    rooms: BTreeMap<String, Value>,
}

pub(super) fn mount(app: App, service: &Arc<Service>) -> App {
    let auth = Arc::new(Auth::new(service.clone()));
    let list_route = format!("{}.{LIST}", service.class.name);
    app.rooms_as(&format!("{}{LOBBY_SUFFIX}", service.class.name), Lobby::default, move |mut mount| {
        mount.route_with("watch", RoomRoute::default().names_room(), move |request| {
            watch(auth.clone(), list_route.clone(), request)
                .unwrap_or_else(|error| Box::pin(ready(Err(error))))
        });
        let order = RoomOrder::by_field("room").enters(&["watch"]);
        mount.order_per_room(order).rooms_per_session_max(LOBBIES_PER_SESSION_MAX)
    })
}

fn watch(auth: Arc<Auth>, list_route: String, request: RoomRequest<Lobby>) -> Result<CallFuture> {
    check(request.call())?;
    check_as_value(request.call())?;
    let key = key_of(&parse(request.call())?)?;
    let rooms = request.call().session().extract::<Rooms>()?;

    let admit = auth.admit_as(request.call(), list_route);
    Ok(request.run_after(RoomTarget::Enter(key), admit, move |lobby, room, _, _| {
        Box::pin(async move {
            // The first watcher must not see an empty or outdated list.
            if room.count() == 0 {
                lobby.refresh(room, &rooms).await?;
            }
            Ok(nothing())
        })
    }))
}

/// Returns the key that the client has chosen, which orders its call. It must mean the query that `onAuth`
/// sees.
fn key_of(options: &Value) -> Result<String> {
    let mut filter = filter_in(options)?;
    filter.retain(|_, wanted| !wanted.is_null());
    let filter = Value::Object(filter);
    if filter.to_string().len() > LOBBY_FILTER_LEN_MAX {
        let message = format!("a lobby's filter can have at most {LOBBY_FILTER_LEN_MAX} bytes of JSON");
        return Err(Error::bad_request(message));
    }

    let is_vacant = match &options["vacant"] {
        Value::Null => false,
        vacant => vacant.as_bool().ok_or_else(|| Error::bad_request("`vacant` must be a boolean"))?,
    };

    let key = options["room"].as_str().unwrap_or_default();
    if parse_json::<Value>(key.as_bytes()).ok() != Some(json!([is_vacant, filter])) {
        return Err(Error::bad_request("`room` must be the JSON of `[vacant, filter]`, without null fields"));
    }
    Ok(key.to_owned())
}

impl Lobby {
    async fn refresh(&mut self, room: &Room, rooms: &Rooms) -> Result<()> {
        let (is_vacant, filter): (bool, Value) = parse_json(room.key().as_bytes())
            .map_err(|error| Error::internal("internal error").with_cause(error))?;
        let is_shown =
            |listed: &ListedRoom<Value>| !(is_vacant && listed.is_full()) && fits(&listed.info, &filter);

        let class = room.service().trim_end_matches(LOBBY_SUFFIX);
        let page = rooms.list::<Value>(class).filter(is_shown).page(None, LIST_PAGE_LEN).await?;
        self.rooms = page.iter().map(|listed| (listed.key.clone(), listed_json(listed))).collect();
        Ok(())
    }
}

impl RoomService for Lobby {
    const NAME: &'static str = "Lobby";

    fn mount(mut mount: RoomMount<'_, Self>) {
        mount.serializer(Json);
        mount.synced_with("rooms", |_, _| (), |lobby, _, (), previous| Encoded::new(&lobby.rooms, previous));
        mount.every(
            LOBBY_PERIOD,
            |_| {},
            |lobby, room, app| {
                Box::pin(async move {
                    if room.count() > 0 {
                        // This fails only while the node stops, and the lobby then continues on another.
                        lobby.refresh(room, &Rooms::from_app(app)?).await.ok();
                    }
                    Ok(())
                })
            },
        );
        mount.serialized().in_memory().members_max(LOBBY_WATCHERS_MAX).idle(LOBBY_IDLE_TIME).done();
    }
}
