//! [`Request`]: what a script can ask of the cluster's rooms, users and channels. `js/handles.js` sends
//! these, and `calls.rs` orders them.

use dunlin::bytes::Bytes;
use dunlin::serializer::{DeserializeError, FromPayload, SerializeError, SerializerKind, ToPayload};
use dunlin::service::{AppParts, FromApp};
use dunlin::{Cluster, Error, ListedRoom, Rooms, Users};
use dunlin_channels::{Body, Channels, Item};
use dunlin_wire::{parse_json, repair_json};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::class::LOBBY_SUFFIX;
use crate::fault::Rejection;
use crate::limits::LISTED_MAX;
use crate::payload::{AnyJson, check_integers, check_keys};
use crate::push::{Push, check_event};

#[derive(Deserialize)]
pub(crate) enum Request {
    Call { route: String, payload: Box<RawValue>, key: Option<String> },
    List(Page),
    Saved(Page),
    Push { user: String, event: String, data: Box<RawValue> },
    Online { user: String },
    Recheck { user: String },
    Kick { user: String, reason: String },
    RoomsOf { user: String, service: Option<String> },
    Publish(Publication),
    Pass(Publication),
}

#[derive(Deserialize)]
pub(crate) struct Page {
    service: String,
    after: Option<String>,
    limit: usize,
}

#[derive(Deserialize)]
pub(crate) struct Publication {
    channel: String,
    event: String,
    data: Box<RawValue>,
    id: Option<String>,
    author: Option<String>,
}

/// The queue in which a request waits.
#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Target {
    Room {
        service: String,
        key: String,
    },
    User(String),
    Channel(String),
    /// A service's routes that name no room, and its lists.
    Service(String),
    /// The questions about users.
    Lookups,
}

impl Target {
    /// Whether a request waits for the previous one's response, and not only for its start.
    pub(crate) const fn is_serial(&self) -> bool {
        matches!(self, Self::Room { .. } | Self::User(_) | Self::Channel(_))
    }
}

impl Request {
    pub(crate) fn target(&self) -> Target {
        match self {
            Self::Call { route, payload, key } => target_of_call(route, payload.get(), key.as_deref()),
            Self::List(page) | Self::Saved(page) => Target::Service(page.service.clone()),
            Self::Push { user, .. } | Self::Recheck { user } | Self::Kick { user, .. } => {
                Target::User(user.clone())
            }
            Self::Online { .. } | Self::RoomsOf { .. } => Target::Lookups,
            Self::Publish(item) | Self::Pass(item) => Target::Channel(item.channel.clone()),
        }
    }
}

fn target_of_call(route: &str, payload: &str, key: Option<&str>) -> Target {
    let (service, method) = route.rsplit_once('.').unwrap_or_default();
    let key = match key {
        None if matches!(method, "join" | "joinExisting") => entered_key(payload),
        _ => key.map(str::to_owned),
    };
    match key {
        Some(key) => Target::Room { service: service.to_owned(), key },
        None => Target::Service(service.to_owned()),
    }
}

/// A joining route takes its room's key from the payload.
fn entered_key(payload: &str) -> Option<String> {
    let payload: Value = parse_json(payload.as_bytes()).ok()?;
    payload.get("room").unwrap_or(&payload).as_str().map(str::to_owned)
}

/// A node's handles, with which it runs requests.
#[derive(Clone)]
pub(crate) struct Outside {
    pub(crate) rooms: Rooms,
    users: Users,
    channels: Channels,
    cluster: Cluster,
}

impl FromApp for Outside {
    fn from_app(app: &AppParts) -> dunlin::Result<Self> {
        Ok(Self {
            rooms: Rooms::from_app(app)?,
            users: Users::from_app(app)?,
            channels: Channels::from_app(app)?,
            cluster: Cluster::from_app(app)?,
        })
    }
}

impl Outside {
    /// Returns JSON.
    pub(crate) async fn run(&self, request: Request) -> Result<String, Rejection> {
        let Self { rooms, users, channels, .. } = self;

        let result = match request {
            Request::Call { route, payload, key } => return self.call(&route, payload.get(), key).await,
            Request::List(Page { service, after, limit }) => {
                let listed = list(rooms, &service, after.as_deref(), limit.min(LISTED_MAX)).await?;
                return checked(listed.to_string(), &service);
            }
            Request::Saved(page) => json!(self.saved(page).await?),
            Request::Push { user, event, data } => {
                let push = Push::new(event, data.get().to_owned()).map_err(Rejection::mistake)?;
                json!(users.push(&user, &push).await?.queued)
            }
            Request::Online { user } => json!(users.online(&user).await?),
            Request::Recheck { user } => {
                let rechecked = users.recheck(&user).await?;
                json!({ "count": rechecked.count, "isDurable": rechecked.is_durable })
            }
            Request::Kick { user, reason } => json!(users.kick(&user, &reason).await?),
            Request::RoomsOf { user, service } => self.rooms_of(&user, service.as_deref()).await?,
            Request::Publish(publication) => {
                let (channel, item) = publication.into_item()?;
                json!(channels.publish_item(&channel, item).await?.to_string())
            }
            Request::Pass(publication) => {
                let (channel, item) = publication.into_item()?;
                channels.pass_item(&channel, item).await?;
                Value::Null
            }
        };
        Ok(result.to_string())
    }

    async fn call(&self, route: &str, payload: &str, key: Option<String>) -> Result<String, Rejection> {
        // This limits the nesting.
        parse_json::<AnyJson>(payload.as_bytes())
            .map_err(|error| Rejection::mistake(format!("invalid argument: {error}")))?;

        let payload = JsonText(payload.to_owned());
        let JsonText(response) = match key {
            Some(key) => self.rooms.room(key).call(route, &payload).await?,
            None => self.rooms.call(route, &payload).await?,
        };
        checked(response, route)
    }

    async fn saved(&self, Page { service, after, limit }: Page) -> Result<Vec<String>, Error> {
        let after = after.unwrap_or_default();
        self.cluster.stored_room_keys_after(&service, &after, limit.min(LISTED_MAX)).await
    }

    /// Returns `UserRoom`s of `js/dunlin.d.ts`.
    async fn rooms_of(&self, user: &str, service: Option<&str>) -> Result<Value, Error> {
        let mut rooms = self.users.rooms(user).await?;
        // Watching a list is not a seat.
        rooms.retain(|room| !room.service.ends_with(LOBBY_SUFFIX));
        rooms.retain(|room| service.is_none_or(|service| room.service == service));

        let rooms = rooms.into_iter().map(
            |room| json!({ "service": room.service, "key": room.key, "isConnected": room.is_connected }),
        );
        Ok(rooms.collect())
    }
}

impl Publication {
    /// Returns the channel and the item.
    fn into_item(self) -> Result<(String, Item), Rejection> {
        check_event(&self.event).map_err(Rejection::mistake)?;
        let mut item = Item::new(self.event, Body::Json(self.data));
        item.id = self.id;
        item.author = self.author;
        Ok((self.channel, item))
    }
}

/// JSON that a JSON route sends and receives as it is. A `Value` would sort its keys, and misread one.
struct JsonText(String);

impl ToPayload for JsonText {
    fn to_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError> {
        if matches!(serializer, SerializerKind::Json) {
            return Ok(Bytes::copy_from_slice(self.0.as_bytes()));
        }

        let unreadable =
            |detail| SerializeError::Value { serializer: serializer.name(), type_name: "JSON", detail };
        check_keys(&self.0).map_err(unreadable)?;
        let value: Value = parse_json(self.0.as_bytes()).map_err(|error| unreadable(error.to_string()))?;
        value.to_payload(serializer)
    }
}

impl FromPayload for JsonText {
    fn from_payload(body: &Bytes, serializer: &SerializerKind) -> Result<Self, DeserializeError> {
        if !matches!(serializer, SerializerKind::Json) || body.is_empty() {
            return Value::from_payload(body, serializer).map(|value| Self(value.to_string()));
        }

        AnyJson::from_payload(body, serializer)?;
        let repaired = repair_json(body);
        Ok(Self(String::from_utf8_lossy(repaired.as_deref().unwrap_or(body)).into_owned()))
    }
}

fn checked(json: String, source: &str) -> Result<String, Rejection> {
    if let Err(problem) = check_integers(json.as_bytes()) {
        return Err(Rejection::mistake(format!("cannot read the response of `{source}`: {problem}")));
    }
    Ok(json)
}

/// Returns a page of `ListedRoom`s of `js/dunlin.d.ts`.
pub(crate) async fn list(
    rooms: &Rooms,
    service: &str,
    after: Option<&str>,
    len: usize,
) -> Result<Value, Error> {
    Ok(rooms.list::<Value>(service).page(after, len).await?.iter().map(listed_json).collect())
}

/// Returns a `ListedRoom` of `js/dunlin.d.ts`.
pub(crate) fn listed_json(room: &ListedRoom<Value>) -> Value {
    json!({ "key": room.key, "clients": room.members, "maxClients": room.members_max, "info": room.info })
}
