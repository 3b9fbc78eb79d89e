//! A world with scenes, as nano games have it: a master seats the players, and a scene welcomes them with a
//! push before its entering handler returns.

use std::time::Duration;

use dunlin::{
    App, ClientConfig, ClientSys, Deferred, Error, Event, LocalClient, Msg, Node, Result, Room, Session,
    service,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::sleep;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Trip {
    pub(super) scene: u8,
    /// How long the entering handler runs after its push.
    pub(super) loading_ms: u64,
    /// Whether the handler then fails.
    pub(super) is_rejected: bool,
}

impl Trip {
    pub(super) fn to(scene: u8) -> Self {
        Self { scene, loading_ms: 20, is_rejected: false }
    }
}

#[derive(Serialize, Deserialize, Event)]
#[event("onWelcome")]
pub(super) struct Welcome(pub(super) u8);

pub(super) fn add_to(app: App) -> App {
    app.service(Master).rooms::<Scene>().rooms::<Line>()
}

/// Connects a client that knows only nano's protocol.
pub(super) async fn connect_plain(gate: &Node) -> LocalClient {
    gate.connect_with(ClientConfig { sys: ClientSys::default(), ..ClientConfig::default() }).await.unwrap()
}

/// Returns the key of the client's scene, or the error's code.
pub(super) async fn locate(client: &LocalClient, route: &str) -> String {
    match client.request::<Value>(route, ()).await {
        Ok(Value::String(key)) => key,
        Ok(error) => format!("error {}", error["code"]),
        Err(dunlin::CallError::Server { code, .. }) => format!("error {code}"),
        Err(error) => panic!("{route}: {error:?}"),
    }
}

/// Like nano's `s.RPC`, this doesn't wait.
fn call_later(session: Session, route: &'static str, trip: Trip) {
    tokio::spawn(async move {
        sleep(Duration::from_millis(5)).await;
        session.call::<()>(route, &trip).await.ok();
    });
}

struct Master;

#[service(serializer = dunlin::Json)]
impl Master {
    #[request]
    async fn send(&self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        session.call("Scene.enter", &trip).await
    }

    #[request]
    async fn send_later(&self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        call_later(session, "Scene.enter", trip);
        Ok(())
    }

    #[request]
    async fn tour(&self, session: Session, Msg(trips): Msg<Vec<Trip>>) -> Result<()> {
        for trip in trips {
            session.call::<()>("Scene.enter", &trip).await.ok();
        }
        Ok(())
    }

    /// Returns while the entry into the second scene is running.
    #[request]
    async fn bounce(&self, session: Session, Msg([away, home]): Msg<[Trip; 2]>) -> Result<()> {
        session.call::<()>("Scene.enter", &away).await?;
        call_later(session, "Scene.enter", home);
        sleep(Duration::from_millis(15)).await;
        Ok(())
    }

    #[request]
    async fn observe(&self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        call_later(session, "Scene.wait_until_located", trip);
        Ok(())
    }

    #[request]
    async fn transfer(&self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        session.call("Scene.enter_from_previous", &trip).await
    }

    #[request]
    async fn locate(&self, session: Session) -> Result<String> {
        session.call("Scene.locate", &()).await
    }
}

/// A queue, whose timer seats its members.
#[derive(Default)]
struct Line;

#[service(room, ephemeral, serializer = dunlin::Json)]
impl Line {
    #[request(enter = scene)]
    async fn join(&mut self, room: Room, Msg(trip): Msg<Trip>) -> Result<()> {
        room.later(Duration::from_millis(5), "Line.admit", &trip)
    }

    #[request(internal)]
    async fn admit(&mut self, room: Room, Msg(trip): Msg<Trip>) -> Result<()> {
        for member in room.members() {
            member.call::<()>("Scene.enter", &trip).await.ok();
        }
        Ok(())
    }
}

#[derive(Default)]
struct Scene {
    located: watch::Sender<()>,
}

#[service(room, ephemeral, serializer = dunlin::Json)]
impl Scene {
    #[request(enter = scene)]
    async fn enter(&mut self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        session.push(&Welcome(trip.scene))?;
        if trip.loading_ms > 0 {
            sleep(Duration::from_millis(trip.loading_ms)).await;
        }
        if trip.is_rejected { Err(Error::conflict("the scene is closed")) } else { Ok(()) }
    }

    #[request(enter = scene)]
    async fn enter_from_previous(&mut self, session: Session, Msg(_trip): Msg<Trip>) -> Result<()> {
        let previous: String = session.call("Master.locate", &()).await?;
        session.push(&Welcome(previous.parse().unwrap()))?;
        Ok(())
    }

    #[request(to = scene, deferred)]
    async fn wait_until_located(&mut self, session: Session, Msg(trip): Msg<Trip>) -> Result<Deferred<()>> {
        let mut located = self.located.subscribe();
        session.push(&Welcome(trip.scene))?;
        Ok(Deferred::new(
            async move { located.changed().await.map_err(|_| Error::conflict("the scene ended")) },
        ))
    }

    #[request]
    async fn portal(&mut self, session: Session, Msg(trip): Msg<Trip>) -> Result<()> {
        session.call("Scene.enter", &trip).await
    }

    #[request]
    async fn locate(&mut self, room: Room) -> Result<String> {
        self.located.send_replace(());
        Ok(room.key().to_owned())
    }

    #[request(to = scene)]
    async fn has_caller(&mut self, room: Room, session: Session, Msg(_trip): Msg<Trip>) -> Result<bool> {
        Ok(room.contains(&session))
    }

    #[request]
    async fn finish(&mut self, room: Room, session: Session, Msg(how): Msg<String>) -> Result<()> {
        match how.as_str() {
            "remove" => _ = room.remove(&session),
            "end" => room.end(),
            _ => room.abort(),
        }
        Ok(())
    }

    #[synced]
    fn observers(&self) -> usize {
        self.located.receiver_count()
    }
}
