//! What a script can ask of the cluster: calls to other services, and room lists.

use dunlin::{Error, Rooms};
use serde_json::{Value, json};

use crate::fault::Rejection;
use crate::limits::LISTED_MAX;

pub(crate) async fn call(
    rooms: Rooms,
    route: String,
    payload: Value,
    key: Option<String>,
) -> Result<Value, Rejection> {
    Ok(match key {
        Some(key) => rooms.room(key).call(&route, &payload).await?,
        None => rooms.call(&route, &payload).await?,
    })
}

pub(crate) async fn list_all(rooms: Rooms, service: String) -> Result<Value, Rejection> {
    Ok(list(&rooms, &service, None, LISTED_MAX).await?)
}

/// Returns a page of `ListedRoom`s of `js/dunlin.d.ts`.
pub(crate) async fn list(
    rooms: &Rooms,
    service: &str,
    after: Option<&str>,
    len: usize,
) -> Result<Value, Error> {
    let listed = rooms.list::<Value>(service).page(after, len).await?.into_iter().map(|room| {
        json!({ "key": room.key, "clients": room.members, "maxClients": room.members_max, "info": room.info })
    });
    Ok(listed.collect())
}
