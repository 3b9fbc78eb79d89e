//! Mounts a class as a room service: its options, hooks, parts and routes.

mod entry_points;
mod lobby;
mod matches;
mod queues;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use dunlin::service::{
    BoxFuture, CallFuture, Drain, ExternalRooms, ExternalUsage, FromApp as _, FromLeaver as _, ReadPurpose,
    Reply, RoomMount, RoomRequest, RoomRoute, RoomService, RoomTarget, Stage,
};
use dunlin::{App, Json, Left, Result, Room, Session, SessionId};
use dunlin_wire::sync::Encoded;

use self::entry_points::add_adapters;
pub(crate) use self::queues::add_queues;
use crate::class::{Class, INPUTS, timer_method};
use crate::handler::Handler;
use crate::joining::CLEAN_UP;
use crate::outside::Outside;
use crate::payload::{check, check_as_value, parse, payload};
use crate::room::{RELOAD, ScriptRoom, Service};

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
                Box::pin(ready(Outside::from_app(app).map(|outside| value.attach(room, outside))))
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

struct OnNode(Arc<Service>);

impl ExternalRooms<ScriptRoom> for OnNode {
    fn drain<'a>(
        &self,
        value: &'a mut ScriptRoom,
        _: &'a Room,
        drain: Drain<'a>,
    ) -> Option<BoxFuture<'a, ()>> {
        value.drain(drain)
    }

    fn ready(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            // Decoding a stored room blocks a room thread, which a frozen process must not hold.
            if let Some(supervisor) = self.0.program().supervisor()
                && !self.0.class.options.ephemeral
            {
                supervisor.ping().await?;
            }
            Ok(())
        })
    }

    fn fault(&self) -> Option<String> {
        let is_running = self.0.program().supervisor()?.is_running();
        if is_running { None } else { Some("its Node process is not running".to_owned()) }
    }

    fn usage(&self) -> Option<ExternalUsage> {
        self.0.program().supervisor()?.usage()
    }

    fn flaw(&self, value: &ScriptRoom) -> Option<String> {
        value.flaw()
    }

    fn finish(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.calls.finish())
    }
}

pub(crate) fn mount(app: App, service: Arc<Service>) -> App {
    let app = if service.class.options.public_list { lobby::mount(app, &service) } else { app };
    let name = service.class.name.clone();
    let shared = service.clone();
    let make = move || ScriptRoom::new(shared.clone());
    app.rooms_as(&name, make, move |mut mount| {
        add_parts(&mut mount, &service.class);
        add_adapters(&mut mount, &service);
        add_messages(&mut mount, &service);
        add_handlers(&mut mount, &service);
        if !service.class.options.queues.is_empty() {
            matches::add_to(&mut mount);
        }
        if service.is_dev {
            add_development(&mut mount);
        }
        if service.is_on_node() {
            mount = mount.external(OnNode(service.clone()));
        }
        mount = with_options(mount, &service);

        // In development, an edit may remove whatever no room uses.
        if service.is_dev { mount } else { mount.declares(service.declared_names()) }
    })
}

fn with_options<'a>(mut mount: Mount<'a>, service: &Arc<Service>) -> Mount<'a> {
    let class = &service.class;
    let options = &service.class.options;
    let shared = service.clone();
    let read = move |stored, version, purpose| match purpose {
        ReadPurpose::Check => shared.check(stored, version).map(|()| ScriptRoom::new(shared.clone())),
        _ => ScriptRoom::read(shared.clone(), stored, version),
    };
    mount = mount.codec_with(class.version(), ScriptRoom::write, read).always_readable();

    if let Some(time) = options.save_every {
        mount = mount.saved(time.0);
    }
    if let Some(count) = options.max_clients {
        mount = mount.members_max(count);
    }
    if let Some(time) = options.expires {
        mount = mount.expires(time.0);
    }
    if let Some(time) = options.rejoin {
        mount = mount.rejoin(time.0);
    }
    if let Some(time) = options.idle {
        mount = mount.idle(time.0);
    }
    if let Some(time) = options.lingers {
        mount = mount.lingers(time.0);
    }
    mount = if options.ephemeral { mount.ephemeral() } else { mount };
    mount = if options.gathers { mount.gathers() } else { mount };
    mount.spectators_max(options.max_spectators).tags_bytes().sync_every(class.sync_every())
}

fn add_parts(mount: &mut Mount<'_>, class: &Class) {
    if class.has_part_versions {
        mount.audit_parts();
    }

    let by_member = |_: &ScriptRoom, member: &Session| member.id();
    for (index, name) in class.sync.iter().enumerate() {
        mount.synced_with(name, |_, _| (), move |value, _, (), _| value.part(index, None));
    }
    for (index, name) in (class.sync.len()..).zip(&class.sync_private) {
        mount.synced_with(name, by_player, move |value, member, player, previous| match player {
            Some(_) => value.part(index, Some(member)),
            None => Encoded::new(&(), previous),
        });
    }
    if class.has_input {
        mount.synced_with(INPUTS, by_member, |value, member, _, previous| {
            Encoded::new(&value.inputs.confirmation(member), previous)
        });
    }
}

/// Spectators share one key, because they have no private parts.
fn by_player(value: &ScriptRoom, session: &Session) -> Option<SessionId> {
    let is_spectator = value.room().is_some_and(|room| room.is_spectator(session));
    if is_spectator { None } else { Some(session.id()) }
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

fn add_messages(mount: &mut Mount<'_>, service: &Service) {
    let route = if service.is_on_node() { RoomRoute::default().nonblocking() } else { RoomRoute::default() };
    let public = service.class.messages.iter().map(|method| (method, route));
    let internal = service.class.server_messages.iter().map(|method| (method, route.internal()));

    for (index, (method, route)) in public.chain(internal).enumerate() {
        add_route(mount, method, route, move |request| {
            check(request.call())?;
            Ok(request.run(RoomTarget::OfSession, move |value, _, call| {
                let handler = Handler::Message { session: call.session(), index };
                let payload = payload(call);
                if call.may_be_posted() && value.post(handler, &payload) {
                    return Box::pin(ready(Ok(nothing())));
                }
                Box::pin(async move { value.run(handler, &payload).await.map(Reply::text) })
            }))
        });
    }
}

fn add_handlers(mount: &mut Mount<'_>, service: &Service) {
    let class = &service.class;

    for name in class.timers.clone() {
        add_route(mount, &timer_method(&name), RoomRoute::default().internal(), move |request| {
            let name = name.clone();
            let data = parse::<String>(request.call())?;
            Ok(request.run(RoomTarget::OfSession, |value, _, _| {
                Box::pin(async move {
                    value.run(Handler::Timer { name: &name }, data.as_bytes()).await.map(|_| nothing())
                })
            }))
        });
    }

    mount.route_with(CLEAN_UP, RoomRoute::default().internal(), |request| {
        request.run(RoomTarget::OfSession, |value, _, _| {
            Box::pin(async {
                value.clean_up_join().await;
                Ok(nothing())
            })
        })
    });

    if class.has_input {
        // This route runs no script, so it needn't leave the thread that received it.
        add_route(mount, INPUTS, RoomRoute::default().quick(), move |request| {
            check(request.call())?;
            check_as_value(request.call())?;
            let batch = parse(request.call())?;
            Ok(request.run(RoomTarget::OfSession, |value, _, call| {
                value.inputs.push(call.session(), batch);
                Box::pin(ready(Ok(nothing())))
            }))
        });
    }

    if class.has_presence_hooks {
        add_presence_hooks(mount);
    }
    if class.has_dispose {
        mount.hook(Stage::Shutdown, |_| {}, |value, _, _| Box::pin(value.dispose()));
    }
    if let Some(period) = class.tick_period() {
        mount.every(period, |_| {}, |value, room, _| Box::pin(value.tick(room)));
    }
}

fn add_presence_hooks(mount: &mut Mount<'_>) {
    mount.dropped(
        |_| {},
        |value, session, _, _| {
            Box::pin(async move { value.run(Handler::Dropped { session }, b"null").await.map(drop) })
        },
    );
    mount.reconnected(
        |_| {},
        |value, session, _, _| {
            Box::pin(async move { value.run(Handler::Reconnected { session }, b"null").await.map(drop) })
        },
    );
}

fn add_development(mount: &mut Mount<'_>) {
    mount.every(
        SAVE_CHECK_PERIOD,
        |_| {},
        |value, room, _| {
            Box::pin(async {
                value.check_savable(room).await;
                Ok(())
            })
        },
    );

    mount.route_with(RELOAD, RoomRoute::default().internal(), |request| {
        request.run(RoomTarget::OfSession, |value, _, _| {
            Box::pin(async {
                value.follow_reload().await;
                Ok(nothing())
            })
        })
    });
}

fn nothing() -> Reply {
    Reply::text("null")
}
