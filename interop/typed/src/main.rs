//! A server with every kind of type, route, room and channel. `api.json` beside it is its API document, from which the tests of clients generate theirs.

mod random;
mod values;

use std::collections::BTreeMap;
use std::process::ExitCode;

use dunlin::{ApiError, App, Deferred, Error, Event, Msg, Raw, Result, Room, RouteOptions, Session, service};
use dunlin_channels::{ChannelRules, Channels, Grant, Position, WithChannels as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::values::{Everything, Move, Suit};

struct Values;

#[derive(Deserialize, JsonSchema)]
struct Guess {
    seed: u32,
    value: Everything,
}

#[derive(Serialize, Deserialize)]
struct WithoutSchema {
    text: String,
}

/// Has the name of an event of the client.
#[derive(Serialize, JsonSchema, Event)]
#[event("state")]
struct Weather(String);

#[service(events(Weather))]
impl Values {
    /// Returns the value of a seed.
    #[request]
    async fn random(&self, Msg(seed): Msg<u32>) -> Result<Everything> {
        Ok(random::everything(seed))
    }

    /// Fails unless the value is that of the seed.
    #[request]
    async fn verify(&self, Msg(Guess { seed, value }): Msg<Guess>) -> Result<()> {
        let expected = random::everything(seed);
        if value == expected {
            Ok(())
        } else {
            Err(Error::bad_request(format!("{value:?} is not {expected:?}")))
        }
    }

    #[request]
    async fn echo(&self, Msg(value): Msg<Everything>) -> Result<Everything> {
        Ok(value)
    }

    #[request]
    async fn untyped(&self, Msg(value): Msg<WithoutSchema>) -> Result<WithoutSchema> {
        Ok(value)
    }

    #[request]
    async fn raw(&self, Raw(bytes): Raw) -> Result<Raw> {
        Ok(Raw(bytes))
    }

    #[notify]
    async fn forecast(&self, session: Session) -> Result<()> {
        session.push(&Weather("rain".to_owned()))?;
        Ok(())
    }

    #[request(internal)]
    async fn reset(&self) -> Result<()> {
        Ok(())
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Join {
    table_key: String,
    name: String,
}

#[derive(ApiError)]
enum JoinError {
    /// The table is full.
    #[code(1002)]
    Full { seats: usize },
    #[code(1003)]
    NameTaken(String),
    /// A name has at least one character.
    #[code(1004)]
    NoName,
}

/// What all members see of a player.
#[derive(Serialize, JsonSchema)]
struct Player {
    name: String,
    points: u32,
    at: [f32; 2],
    last: Option<Move>,
}

#[derive(Serialize, JsonSchema, Event)]
#[event("onLine")]
struct Line {
    from: String,
    text: String,
}

#[derive(Default)]
struct Table {
    round: u32,
    players: BTreeMap<String, Player>,
}

#[service(room, ephemeral, events(Line))]
impl Table {
    #[synced]
    fn round(&self) -> u32 {
        self.round
    }

    #[synced]
    fn players(&self) -> &BTreeMap<String, Player> {
        &self.players
    }

    /// Differs between the first two members.
    #[synced]
    fn hand<'a>(&'a self, session: &Session) -> &'a [Suit] {
        let is_first = self.players.keys().next() == Some(&session.id().to_string());
        if is_first { &[Suit::Spades, Suit::Clubs] } else { &[Suit::Hearts] }
    }

    #[synced]
    fn opaque(&self) -> impl Serialize {
        self.players.len()
    }

    /// Takes one of two seats.
    #[request(enter = table_key)]
    async fn join(
        &mut self,
        session: Session,
        Msg(Join { name, .. }): Msg<Join>,
    ) -> Result<String, JoinError> {
        let id = session.id().to_string();
        let mut others = self.players.iter().filter(|(other, _)| **other != id);
        if name.is_empty() {
            return Err(JoinError::NoName);
        } else if others.clone().count() >= 2 {
            return Err(JoinError::Full { seats: 2 });
        } else if others.any(|(_, player)| player.name == name) {
            return Err(JoinError::NameTaken(name));
        }
        self.players.insert(id.clone(), Player { name, points: 0, at: [0.0; 2], last: None });
        Ok(id)
    }

    #[request(errors = JoinError)]
    async fn play(&mut self, room: Room, session: Session, Msg(played): Msg<Move>) -> Result<u32> {
        let player = self.players.get_mut(&session.id().to_string()).ok_or(JoinError::NoName)?;
        room.broadcast(&Line { from: player.name.clone(), text: format!("{played:?}") })?;
        player.points += 1;
        player.last = Some(played);
        self.round += 1;
        Ok(player.points)
    }

    #[notify]
    async fn walk(&mut self, session: Session, Msg(to): Msg<[f32; 2]>) {
        self.players.entry(session.id().to_string()).and_modify(|player| player.at = to);
    }

    #[request(to, deferred)]
    async fn peek(&mut self, Msg(_key): Msg<String>) -> Result<Deferred<u32>> {
        Ok(Deferred::ready(self.round))
    }

    #[left]
    async fn leave(&mut self, session: Session) {
        self.players.remove(&session.id().to_string());
    }
}

mod boards {
    use super::{Deserialize, JsonSchema, Msg, Result, Room, service};

    /// Has the name of another service's type.
    #[derive(Deserialize, JsonSchema)]
    struct Join {
        board: String,
    }

    /// A session may be at several boards.
    #[derive(Default)]
    pub(crate) struct Board {
        visits: u32,
    }

    #[service(room, ephemeral, many)]
    impl Board {
        #[synced]
        fn visits(&self) -> u32 {
            self.visits
        }

        #[request(create)]
        async fn create(&mut self, room: Room) -> Result<String> {
            Ok(room.key().to_string())
        }

        #[request(join = board)]
        async fn join(&mut self, Msg(_join): Msg<Join>) -> Result<()> {
            self.visits += 1;
            Ok(())
        }
    }
}

#[derive(JsonSchema, Serialize)]
struct Profile {
    name: String,
}

async fn announce(channels: Channels, Msg(text): Msg<String>) -> Result<Position> {
    channels.publish("news:all", &Line { from: "server".to_owned(), text }).await
}

fn app() -> App {
    let guest = async |_, _, _| Ok(Grant::new().info(json!(Profile { name: "guest".to_owned() })));
    let news = ChannelRules::allow(guest).history(100, std::time::Duration::from_secs(600)).presence();
    App::new()
        .service(Values)
        .rooms::<Table>()
        .rooms::<boards::Board>()
        .channels("news", news.event::<Line>().info::<Profile>())
        .route_with("News.announce", RouteOptions::default().schema::<String, Position>(), announce)
        .route("News.log_in", async |session: Session, Msg(uid): Msg<String>| Ok(session.bind(uid).await?))
}

fn main() -> ExitCode {
    dunlin_node::run(app())
}
