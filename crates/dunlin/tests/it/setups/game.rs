//! A lobby and its desks. Clients' payloads are protobuf messages, which work with every serializer.

use std::time::Duration;

use dunlin::service::CallOrigin;
use dunlin::{App, Cluster, Error, Event, Groups, Msg, Proto, Result, Room, Session, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, PartialEq, prost::Message, Event)]
#[event("onNote", protobuf)]
pub(super) struct Note {
    #[prost(string, tag = "1")]
    pub(super) text: String,
}

impl Note {
    pub(super) fn of(text: impl Into<String>) -> Proto<Self> {
        Proto(Self { text: text.into() })
    }

    /// Reads the text as a route, followed by a space and the text for that route.
    fn as_call(&self) -> (&str, Proto<Self>) {
        let (route, text) = self.text.split_once(' ').unwrap_or((&self.text, ""));
        (route, Self::of(text))
    }
}

pub(super) fn add_to(app: App) -> App {
    super::world::add_to(app).service(Lobby).rooms::<Desk>().route("Login.as", log_in)
}

/// An empty name only logs out.
pub(super) async fn log_in(session: Session, Proto(name): Proto<Note>) -> Result<Proto<Note>> {
    session.unbind();
    if !name.text.is_empty() {
        session.bind(&*name.text).await?;
    }
    Ok(Proto(name))
}

pub(super) async fn relay(session: Session, Proto(note): Proto<Note>) -> Result<Proto<Note>> {
    let (route, body) = note.as_call();
    session.call(route, &body).await
}

async fn relay_late(session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
    sleep(Duration::from_millis(500)).await;
    relay(session, note).await
}

struct Lobby;

#[service]
impl Lobby {
    #[request]
    async fn who(&self, session: Session, origin: CallOrigin) -> Result<Proto<Note>> {
        Ok(Note::of(format!("{origin:?} {}", session.uid().as_deref().unwrap_or("guest"))))
    }

    #[request]
    async fn push(&self, session: Session, Proto(note): Proto<Note>) -> Result<Proto<Note>> {
        session.push(&note)?;
        Ok(Proto(note))
    }

    #[request]
    async fn greet(&self, session: Session, groups: Groups, Proto(note): Proto<Note>) -> Result<Proto<Note>> {
        let group = groups.group("lobby");
        group.add(&session)?;
        group.broadcast(&note)?;
        Ok(Proto(note))
    }

    #[request]
    async fn fail(&self) -> Result<Proto<Note>> {
        Err(Error::new(1001, "no luck"))
    }

    #[request]
    async fn hang(&self) -> Result<Proto<Note>> {
        std::future::pending().await
    }

    #[request]
    async fn relay(&self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        relay(session, note).await
    }

    #[request]
    async fn relay_late(&self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        relay_late(session, note).await
    }

    #[request(concurrent)]
    async fn relay_concurrently(&self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        relay_late(session, note).await
    }

    #[request(concurrent)]
    async fn relay_in_task(&self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        tokio::spawn(relay_late(session, note)).await.unwrap()
    }

    #[request]
    async fn relay_near_timeout(&self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        sleep(Duration::from_secs(9)).await;
        relay(session, note).await
    }

    #[request(concurrent)]
    async fn switch_user(&self, session: Session, name: Proto<Note>) -> Result<Proto<Note>> {
        log_in(session.clone(), name).await?;
        relay_late(session, Note::of("Lobby.who")).await
    }

    #[request]
    async fn recurse(&self, session: Session) -> Result<Proto<Note>> {
        session.call("Lobby.recurse", &Note::of("")).await
    }

    #[request]
    async fn as_server(&self, cluster: Cluster, Proto(note): Proto<Note>) -> Result<Proto<Note>> {
        let (route, body) = note.as_call();
        cluster.call(route, &body).await
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Desk {
    lines: u32,
}

#[service(room)]
impl Desk {
    #[request(internal, enter = text)]
    async fn open(&mut self, Proto(code): Proto<Note>) -> Result<Proto<Note>> {
        Ok(Proto(code))
    }

    #[request(internal, enter = text)]
    async fn open_slowly(&mut self, Proto(code): Proto<Note>) -> Result<Proto<Note>> {
        sleep(Duration::from_secs(2)).await;
        Ok(Proto(code))
    }

    #[request(join = text)]
    async fn join(&mut self, Proto(code): Proto<Note>) -> Result<Proto<Note>> {
        Ok(Proto(code))
    }

    /// Returns the desk's code and its number of members.
    #[request]
    async fn say(&mut self, room: Room, Proto(note): Proto<Note>) -> Result<Proto<Note>> {
        self.lines += 1;
        room.broadcast(&note)?;
        Ok(Note::of(format!("{} {}", room.key(), room.count())))
    }

    #[request]
    async fn remind(&mut self, room: Room) -> Result<Proto<Note>> {
        room.later(Duration::from_millis(100), "Desk.ring", "later")?;
        room.set_timer("timer", Duration::from_millis(200), "Desk.ring", "timer")?;
        room.set_deadline("deadline", Duration::from_millis(300), "Desk.ring", "deadline")?;
        Ok(Note::of(""))
    }

    #[request(internal)]
    async fn ring(&mut self, room: Room, Msg(text): Msg<String>) -> Result<()> {
        room.broadcast(&Note { text })?;
        Ok(())
    }

    #[request]
    async fn relay(&mut self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        relay(session, note).await
    }

    #[request]
    async fn relay_late(&mut self, session: Session, note: Proto<Note>) -> Result<Proto<Note>> {
        relay_late(session, note).await
    }

    #[request]
    async fn relay_as_member(&mut self, room: Room, note: Proto<Note>) -> Result<Proto<Note>> {
        relay(room.members().remove(0), note).await
    }

    #[synced]
    fn lines(&self) -> u32 {
        self.lines
    }
}
