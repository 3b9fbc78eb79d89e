//! The routes with which clients open, find, list, join and watch rooms.
//!
//! Invariants: `onAuth` guards each that reaches a room; `onCreate` never takes a client's options for
//! the server's.

use std::sync::Arc;

use dunlin::service::{BoxFuture, Call, CallFuture, Reply, RoomRoute, RoomTarget};
use dunlin::{Error, Result, Room, Rooms};
use dunlin_matchmaking::Matchmaker;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Mount, Request, add_route, matches, nothing};
use crate::auth::Auth;
use crate::class::{LIST, WATCH};
use crate::embedder::is_server;
use crate::limits::LIST_PAGE_LEN;
use crate::outside;
use crate::payload::{check, check_as_value, parse, payload};
use crate::push::{EVENTS, ask_for_room_events};
use crate::room::{ScriptRoom, Service};

/// The route with which the matchmaker opens a room.
const OPEN: &str = "find:open";

#[derive(Clone)]
struct EntryPoints {
    service: Arc<Service>,
    auth: Arc<Auth>,
}

/// The part of an entering call that runs in the room.
#[derive(Clone, Copy)]
struct Joining {
    may_create: bool,
    returns_key: bool,
}

impl Joining {
    fn run<'a>(
        self,
        value: &'a mut ScriptRoom,
        room: &'a Room,
        call: &'a Call,
        auth: String,
    ) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            let payload = payload(call);
            if self.may_create {
                value.create(Some(call.session()), &payload).await?;
            }
            matches::check_player(value, call.session())?;
            matches::readmit(value, room, call.session()).await?;
            let result = value.join(room, call.session(), &payload, &auth).await?;
            matches::enter(value, room, call.session())?;
            Ok(Reply::text(if self.returns_key { Value::from(room.key()).to_string() } else { result }))
        })
    }
}

/// The payload of `list`. Its other fields are for `onAuth`.
#[derive(Deserialize)]
struct ListQuery {
    after: Option<String>,
}

pub(super) fn add_adapters(mount: &mut Mount<'_>, service: &Arc<Service>) {
    let entry_points = EntryPoints { service: service.clone(), auth: Arc::new(Auth::new(service.clone())) };
    let mut add = |method, route, handler: fn(&EntryPoints, Request) -> Result<CallFuture>| {
        let entry_points = entry_points.clone();
        add_route(mount, method, route, move |request| {
            check(request.call())?;
            handler(&entry_points, request)
        });
    };

    let route = RoomRoute::default().names_room();
    add("join", route, EntryPoints::join);
    add("joinExisting", route, EntryPoints::join_existing);
    add("create", route, EntryPoints::create);
    add("find", route, EntryPoints::find);
    add(EVENTS, route, |_, request| {
        ask_for_room_events(request.call().session())?;
        Ok(request.respond(async { Ok(nothing()) }))
    });
    add(OPEN, route.internal(), EntryPoints::open);
    if service.class.options.public_list {
        add(LIST, route, EntryPoints::list);
    }
    if service.class.options.max_spectators > 0 {
        add(WATCH, route, EntryPoints::watch);
    }
}

impl EntryPoints {
    fn join(&self, request: Request) -> Result<CallFuture> {
        if !self.may_create(&request) {
            return self.join_existing(request);
        }

        let key = key_in(&parse(request.call())?)?;
        Ok(self.enter(RoomTarget::Enter(key), request))
    }

    fn join_existing(&self, request: Request) -> Result<CallFuture> {
        let key = key_in(&parse(request.call())?)?;
        Ok(self.enter(RoomTarget::Join(key), request))
    }

    fn create(&self, request: Request) -> Result<CallFuture> {
        if !self.may_create(&request) {
            return Err(server_creates());
        }

        Ok(self.enter(RoomTarget::New, request))
    }

    fn may_create(&self, request: &Request) -> bool {
        !self.service.class.options.server_creates || is_server(request.call().session())
    }

    fn enter(&self, target: RoomTarget, request: Request) -> CallFuture {
        let may_create = !matches!(target, RoomTarget::Join(_));
        let returns_key = target == RoomTarget::New;
        let joining = Joining { may_create, returns_key };

        // Without `onAuth`, the room has no reason to keep the payload for a change of claims.
        if !self.service.class.has_auth {
            return request
                .run(target, move |value, room, call| joining.run(value, room, call, String::new()));
        }

        let class = &self.service.class;
        let admit = self.auth.clone().admit(&request);
        let admit: BoxFuture<'static, Result<String>> = match &target {
            RoomTarget::Join(key) if !class.options.queues.is_empty() => {
                let session = request.call().session().clone();
                Box::pin(matches::report_rejection(admit, session, class.name.clone(), key.clone()))
            }
            _ => Box::pin(admit),
        };
        request.run_after(target, admit, move |value, room, call, auth| joining.run(value, room, call, auth))
    }

    fn watch(&self, request: Request) -> Result<CallFuture> {
        let key = key_in(&parse(request.call())?)?;
        let admit = self.auth.clone().admit(&request);
        Ok(request.run_after(RoomTarget::Watch(key), admit, |value, _, _, _| {
            Box::pin(async { value.check_created().await.map(|()| nothing()) })
        }))
    }

    fn find(&self, request: Request) -> Result<CallFuture> {
        // It would offer the seats of players who are away, which no one else can take.
        if !self.service.class.options.queues.is_empty() {
            let message = "this room has `queues`: wait in one of them instead of calling `find`";
            return Err(Error::bad_request(message).with_details(json!({ "reason": "queue" })));
        }

        check_as_value(request.call())?;
        let session = request.call().session();
        let filter = filter_in(&parse(request.call())?)?;
        let user = session.uid().ok_or_else(|| Error::unauthenticated("log in to find a room"))?;
        let rooms = session.extract::<Rooms>()?.for_client(session);
        let open = format!("{}.{OPEN}", self.service.class.name);
        let admit = self.auth.clone().admit(&request);

        Ok(request.respond(async move {
            admit.await?;
            let key = Matchmaker::find(&rooms, &open, &filter, &[user]).await?;
            Ok(Reply::text(Value::from(key).to_string()))
        }))
    }

    /// The matchmaker makes this call, but a client has caused it and chosen its payload.
    fn open(&self, request: Request) -> Result<CallFuture> {
        if self.service.class.options.server_creates {
            return Err(server_creates());
        }

        Ok(request.run(RoomTarget::Open, |value, room, call| {
            Box::pin(async {
                let filter = parse::<Value>(call)?;
                room.set_info(&filter)
                    .map_err(|cause| Error::bad_request("the filter is too large").with_cause(cause))?;

                value.create(None, &payload(call)).await?;
                if let Some(info) = value.take_info() {
                    check_filter(&filter, &info)?;
                }
                Ok(nothing())
            })
        }))
    }

    fn list(&self, request: Request) -> Result<CallFuture> {
        let after = parse::<Option<ListQuery>>(request.call())?.and_then(|query| query.after);
        let rooms = request.call().session().extract::<Rooms>()?;
        let service = self.service.clone();
        let admit = self.auth.clone().admit(&request);

        Ok(request.respond(async move {
            admit.await?;
            let page = outside::list(&rooms, &service.class.name, after.as_deref(), LIST_PAGE_LEN).await?;
            Ok(Reply::text(page.to_string()))
        }))
    }
}

/// The filter becomes a new room's public info, so a name or token for `onAuth` goes next to it.
pub(super) fn filter_in(options: &Value) -> Result<Map<String, Value>> {
    let filter = match options.get("filter") {
        Some(filter) => filter,
        None if options.is_object() => &Value::Null,
        None => options,
    };

    match filter {
        Value::Null => Ok(Map::new()),
        Value::Object(filter) => Ok(filter.clone()),
        _ => Err(Error::bad_request("the filter must be an object")),
    }
}

/// Rejects a filter that its own new room doesn't match, which also ends that room. The matchmaker would
/// report a server error instead, because it expects that the application has validated the filter.
fn check_filter(filter: &Value, info: &Value) -> Result<()> {
    for (field, wanted) in filter.as_object().into_iter().flatten() {
        if !wanted.is_null() && info.get(field) != Some(wanted) {
            let message = format!("the filter's `{field}` doesn't match what a new room passes to `setInfo`");
            let details = json!({ "reason": "filter", "field": field });
            return Err(Error::bad_request(message).with_details(details));
        }
    }
    Ok(())
}

fn key_in(options: &Value) -> Result<String> {
    let key = options.get("room").unwrap_or(options).as_str().map(str::to_owned);
    key.ok_or_else(|| Error::bad_request("send the room's key, or an object with the key as `room`"))
}

fn server_creates() -> Error {
    Error::forbidden("only the server can open a new room")
        .with_details(json!({ "reason": "server_creates" }))
}
