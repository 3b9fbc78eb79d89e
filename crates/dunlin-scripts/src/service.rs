//! Mounts a class as a room service: its options, hooks, parts and routes.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::service::{
    Call, CallFuture, FromApp as _, FromLeaver as _, Reply, RoomMount, RoomRequest, RoomRoute, RoomService,
    RoomTarget, Stage,
};
use dunlin::{App, Error, Json, Left, Result, Rooms, Session};
use dunlin_matchmaking::Matchmaker;
use dunlin_wire::sync::Encoded;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tokio::sync::watch;

use crate::auth::Auth;
use crate::class::{Class, INPUTS, timer_method};
use crate::engine::Handler;
use crate::host::Handles;
use crate::outside::Http;
use crate::program::Program;
use crate::room::{RELOAD, ScriptRoom, Service};

/// The route with which the matchmaker opens a room.
const OPEN: &str = "find:open";
const SAVE_CHECK_PERIOD: Duration = Duration::from_secs(1);

type Mount<'a> = RoomMount<'a, ScriptRoom>;
type Request = RoomRequest<ScriptRoom>;

impl RoomService for ScriptRoom {
    const NAME: &'static str = "Script";

    fn mount(mut mount: Mount<'_>) {
        mount.serializer(Json);
        mount.hook(
            Stage::AfterInit,
            |_| {},
            |value, room, app| {
                Box::pin(ready(
                    Rooms::from_app(app).map(|rooms| value.attach(Handles { room: room.clone(), rooms })),
                ))
            },
        );
        mount.left(
            |_| {},
            |value, leaver, room, app| {
                Box::pin(async {
                    let session = Session::from_leaver(leaver, room, app)?;
                    value.leave(&session, Left::from_leaver(leaver, room, app)?).await
                })
            },
        );
        mount.done();
    }
}

pub(crate) fn mount(
    app: App,
    class: Class,
    programs: watch::Receiver<Arc<Program>>,
    http: Http,
    is_dev: bool,
) -> App {
    let name = class.name.clone();
    let service = Arc::new(Service { class, programs, http, is_dev });
    let shared = service.clone();
    let make = move || ScriptRoom::new(shared.clone());
    app.rooms_as(&name, make, move |mut mount| {
        add_parts(&mut mount, &service.class);
        add_entrances(&mut mount, &service);
        add_handlers(&mut mount, &service.class);
        if is_dev {
            add_development(&mut mount);
        }
        with_options(mount, &service)
    })
}

fn with_options<'a>(mut mount: Mount<'a>, service: &Arc<Service>) -> Mount<'a> {
    let (class, options, shared) = (&service.class, &service.class.options, service.clone());
    let read = move |stored, version| ScriptRoom::read(shared.clone(), stored, version);
    mount = mount.codec(class.version(), options.save_every.map(|time| time.0), ScriptRoom::write, read);
    mount = options.max_clients.into_iter().fold(mount, Mount::members_max);
    mount = options.expires.iter().fold(mount, |mount, time| mount.expires(time.0));
    mount = options.rejoin.iter().fold(mount, |mount, time| mount.rejoin(time.0));
    mount = options.idle.iter().fold(mount, |mount, time| mount.idle(time.0));
    mount = options.lingers.iter().fold(mount, |mount, time| mount.lingers(time.0));
    mount = if options.save_every.is_some() { mount.store_optional() } else { mount };
    mount = if options.gathers { mount.gathers() } else { mount };
    mount = if options.unlisted { mount.unlisted() } else { mount };
    mount.sync_every(class.sync_every())
}

fn add_parts(mount: &mut Mount<'_>, class: &Class) {
    let by_member = |_: &ScriptRoom, member: &Session| member.id();
    for (index, name) in class.sync.iter().enumerate() {
        mount.synced_with(name, |_, _| (), move |value, _, (), _| value.part(index, None));
    }
    for (index, name) in (class.sync.len()..).zip(&class.sync_private) {
        mount.synced_with(name, by_member, move |value, member, _, _| value.part(index, Some(member)));
    }
    if class.has_input {
        mount.synced_with(INPUTS, by_member, |value, member, _, previous| {
            Encoded::new(&value.inputs.confirmation(member), previous)
        });
    }
}

/// Adds a route whose handler can reject a call before it reaches its room.
fn add_route(
    mount: &mut Mount<'_>,
    method: &str,
    route: RoomRoute,
    handler: impl Fn(Request) -> Result<CallFuture> + Clone + Send + Sync + 'static,
) {
    mount.route_with(method, route, move |request| {
        handler(request).unwrap_or_else(|error| Box::pin(ready(Err(error))))
    });
}

fn add_entrances(mount: &mut Mount<'_>, service: &Arc<Service>) {
    type Target = fn(&Value) -> Result<RoomTarget>;
    let (auth, route) = (Arc::new(Auth::new(service.clone())), RoomRoute::default().names_room());
    let entrances: [(&str, Target); 3] = [
        ("join", |options| key_in(options).map(RoomTarget::Enter)),
        ("joinExisting", |options| key_in(options).map(RoomTarget::Join)),
        ("create", |_| Ok(RoomTarget::New)),
    ];
    for (method, target) in entrances {
        let auth = auth.clone();
        add_route(mount, method, route, move |request| {
            Ok(enter(target(&parse(request.call())?)?, request, &auth))
        });
    }
    add_route(mount, "find", route, move |request| find(request, &auth));
    mount.route_with(OPEN, route.internal(), |request| {
        request.run(RoomTarget::Open, |value, room, call| {
            Box::pin(async {
                room.set_info(&parse::<Value>(call)?)?;
                value.create(&payload(call)).await.map(|()| nothing())
            })
        })
    });
}

fn enter(target: RoomTarget, request: Request, auth: &Arc<Auth>) -> CallFuture {
    let (may_create, returns_key) = (!matches!(target, RoomTarget::Join(_)), target == RoomTarget::New);
    let admit = auth.clone().admit(request.call().session().clone(), payload(request.call()));
    request.run_after(target, admit, move |value, room, call, auth| {
        Box::pin(async move {
            if may_create {
                value.create(&payload(call)).await?;
            }
            let result = value.join(room, call.session(), &payload(call), &auth).await?;
            Ok(Reply::text(if returns_key { Value::from(room.key()).to_string() } else { result }))
        })
    })
}

fn find(request: Request, auth: &Arc<Auth>) -> Result<CallFuture> {
    let (call, session) = (request.call(), request.call().session());
    let filter = filter_in(&parse(call)?)?;
    let user = session.uid().ok_or_else(|| Error::unauthenticated("log in to find a room"))?;
    let (rooms, open) = (session.extract::<Rooms>()?, format!("{}.{OPEN}", call.info().service()));
    let admit = auth.clone().admit(session.clone(), payload(call));
    Ok(request.respond(async move {
        admit.await?;
        let key = Matchmaker::find(&rooms, &open, &filter, &[user]).await?;
        Ok(Reply::text(Value::from(key).to_string()))
    }))
}

fn add_handlers(mount: &mut Mount<'_>, class: &Class) {
    for (index, method) in class.messages.iter().enumerate() {
        add_route(mount, method, RoomRoute::default(), move |request| {
            // This also limits the nesting, so that a payload in the state can be saved.
            parse::<Value>(request.call())?;
            Ok(request.run(RoomTarget::OfSession, move |value, _, call| {
                Box::pin(async move {
                    let handler = Handler::Message { session: call.session(), index };
                    value.run(handler, &payload(call)).await.map(Reply::text)
                })
            }))
        });
    }
    for name in class.timers.clone() {
        add_route(mount, &timer_method(&name), RoomRoute::default().internal(), move |request| {
            let (name, data) = (name.clone(), parse::<String>(request.call())?);
            Ok(request.run(RoomTarget::OfSession, |value, _, _| {
                Box::pin(async move {
                    value.run(Handler::Timer { name: &name }, data.as_bytes()).await.map(|_| nothing())
                })
            }))
        });
    }
    if class.has_input {
        // This route runs no script, so it needn't leave the thread that received it.
        add_route(mount, INPUTS, RoomRoute::default().quick(), |request| {
            let batch = parse(request.call())?;
            Ok(request.run(RoomTarget::OfSession, |value, _, call| {
                value.inputs.push(call.session(), batch);
                Box::pin(ready(Ok(nothing())))
            }))
        });
    }
    if let Some(period) = class.tick_period() {
        mount.every(period, |_| {}, |value, room, _| Box::pin(value.tick(room)));
    }
}

fn add_development(mount: &mut Mount<'_>) {
    mount.every(
        SAVE_CHECK_PERIOD,
        |_| {},
        |value, room, _| {
            value.check_savable(room);
            Box::pin(ready(Ok(())))
        },
    );
    mount.route_with(RELOAD, RoomRoute::default().internal(), |request| {
        request.run(RoomTarget::OfSession, |value, _, _| {
            value.follow_reload();
            Box::pin(ready(Ok(nothing())))
        })
    });
}

fn key_in(options: &Value) -> Result<String> {
    let key = options.get("room").unwrap_or(options).as_str().map(str::to_owned);
    key.ok_or_else(|| Error::bad_request("send the room's key, or an object with the key as `room`"))
}

/// The filter becomes a new room's public info, so a name or token for `onAuth` goes next to it.
fn filter_in(options: &Value) -> Result<Map<String, Value>> {
    match options.get("filter").unwrap_or(options) {
        Value::Null => Ok(Map::new()),
        Value::Object(filter) => Ok(filter.clone()),
        _ => Err(Error::bad_request("the filter must be an object")),
    }
}

fn payload(call: &Call) -> Bytes {
    if call.body().is_empty() { Bytes::from_static(b"null") } else { call.body().clone() }
}

fn parse<T: DeserializeOwned>(call: &Call) -> Result<T> {
    serde_json::from_slice(&payload(call))
        .map_err(|error| Error::bad_request(format!("invalid payload: {error}")))
}

fn nothing() -> Reply {
    Reply::text("null")
}
