//! Ducklings: gather ducklings, and lead them into a nest that only you can see. Each pond is a room. Its
//! `#[synced]` methods return the state, and dunlin sends each player what has changed.

use std::collections::BTreeMap;
use std::process::ExitCode;

use dunlin::{App, Error, Msg, Result, Room, Rooms, Session, service};
use serde::{Deserialize, Serialize};

type Point = [f32; 2];

const SIZE: Point = [800.0, 600.0];
/// The distance within which a duck or a nest takes a duckling.
const REACH: f32 = 36.0;
const POINTS_TO_WIN: usize = 30;
const BOTS: [&str; 2] = ["Pip", "Waddle"];

#[derive(Deserialize)]
struct Join {
    pond: String,
    name: String,
}

/// What all players see of a player.
#[derive(Default, Serialize, Deserialize)]
struct Duck {
    name: String,
    at: Point,
    points: usize,
    wins: u32,
    is_away: bool,
}

#[derive(Serialize, Deserialize)]
struct Player {
    duck: Duck,
    nest: Point,
    goal: Point,
}

#[derive(Serialize, Deserialize)]
struct Duckling {
    at: Point,
    mother: Option<String>,
}

/// A pond `moves` to another node when its own stops, so give new fields `#[serde(default)]`.
#[derive(Default, Serialize, Deserialize)]
struct Pond {
    players: BTreeMap<String, Player>,
    ducklings: BTreeMap<u32, Duckling>,
}

#[service(room, moves, members_max = 6)]
impl Pond {
    #[synced]
    fn ducks(&self) -> BTreeMap<&String, &Duck> {
        self.players.iter().map(|(id, player)| (id, &player.duck)).collect()
    }

    #[synced]
    fn ducklings(&self) -> &BTreeMap<u32, Duckling> {
        &self.ducklings
    }

    /// A part for each member: a nest and a goal reach only their player.
    #[synced]
    fn me(&self, session: &Session) -> Option<&Player> {
        self.players.get(&session.id().to_string())
    }

    /// Returns the ID of the player's duck. A second call changes only the name.
    #[request(enter = pond)]
    async fn join(&mut self, session: Session, Msg(join): Msg<Join>) -> Result<String> {
        if !(1..=16).contains(&join.name.trim().chars().count()) {
            return Err(Error::bad_request("a name has 1 to 16 characters"));
        }
        self.player(session.id()).duck.name = join.name.trim().to_owned();
        Ok(session.id().to_string())
    }

    /// Sets the point to which the player's duck swims. NaN is in no range, so it is refused, too.
    #[request]
    async fn steer(&mut self, session: Session, Msg([x, y]): Msg<Point>) -> Result<()> {
        if !(0.0..=SIZE[0]).contains(&x) || !(0.0..=SIZE[1]).contains(&y) {
            return Err(Error::bad_request("the goal is not in the pond"));
        }
        self.player(session.id()).goal = [x, y];
        Ok(())
    }

    #[left]
    async fn leave(&mut self, session: Session) {
        self.players.remove(&session.id().to_string());
    }

    #[every("50ms")]
    async fn tick(&mut self, room: Room) {
        for member in room.members() {
            self.player(member.id()).duck.is_away = member.is_detached();
        }
        if self.ducklings.len() < 20 {
            self.ducklings.insert(fastrand::u32(..), Duckling { at: anywhere(), mother: None });
        }
        // A bot that has arrived swims on to some duckling, or to its nest.
        for name in BOTS {
            let duckling = fastrand::choice(self.ducklings.values()).map(|duckling| duckling.at);
            let bot = self.player(name);
            if bot.duck.at == bot.goal {
                bot.goal = duckling.filter(|_| fastrand::f32() < 0.75).unwrap_or(bot.nest);
            }
        }
        self.swim();
        if let Some(winner) = self.players.values_mut().find(|player| player.duck.points >= POINTS_TO_WIN) {
            winner.duck.wins += 1;
            self.players.values_mut().for_each(|player| (player.duck.points, player.nest) = (0, anywhere()));
        }
    }

    /// A duck leads the ducklings that it touches. A nest takes the ducklings of any duck for its owner.
    fn swim(&mut self) {
        for (id, Player { duck, nest, goal }) in &mut self.players {
            duck.at = step(duck.at, *goal, if BOTS.contains(&id.as_str()) { 7.0 } else { 12.0 });
            let mut ahead = duck.at;
            for Duckling { at, mother } in self.ducklings.values_mut() {
                if mother.as_ref() == Some(id) || distance(*at, duck.at) < REACH {
                    *at = step(*at, ahead, (distance(*at, ahead) - 32.0).clamp(0.0, 16.0));
                    (*mother, ahead) = (Some(id.clone()), *at);
                }
            }
            let before = self.ducklings.len();
            self.ducklings.retain(|_, duckling| distance(duckling.at, *nest) > REACH);
            duck.points += before - self.ducklings.len();
        }
    }

    /// The player of a session, or a bot by its name. A new one is added.
    fn player(&mut self, id: impl std::fmt::Display) -> &mut Player {
        self.players.entry(id.to_string()).or_insert_with(|| {
            let duck = Duck { name: id.to_string(), at: anywhere(), ..Duck::default() };
            Player { goal: duck.at, nest: anywhere(), duck }
        })
    }
}

/// One room that all pages enter. It has the number of players in each pond, on all nodes.
#[derive(Default, Serialize, Deserialize)]
struct Lobby(BTreeMap<String, usize>);

#[service(room, moves, unlisted, members_max = 100_000)]
impl Lobby {
    #[synced]
    fn ponds(&self) -> &BTreeMap<String, usize> {
        &self.0
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("500ms")]
    async fn refresh(&mut self, rooms: Rooms) -> Result<()> {
        let ponds = rooms.list::<()>("Pond").filter(|pond| pond.members > 0).page(None, 50).await?;
        self.0 = ponds.into_iter().map(|pond| (pond.key, pond.members)).collect();
        Ok(())
    }
}

fn anywhere() -> Point {
    SIZE.map(|size| 50.0 + fastrand::f32() * (size - 100.0))
}

fn distance(a: Point, b: Point) -> f32 {
    (a[0] - b[0]).hypot(a[1] - b[1])
}

/// The point that is `length` nearer to `to`, or `to` itself.
fn step(from: Point, to: Point, length: f32) -> Point {
    let share = length / distance(from, to);
    if share < 1.0 { [0, 1].map(|axis| from[axis] + (to[axis] - from[axis]) * share) } else { to }
}

fn app() -> App {
    let app = App::new().rooms::<Pond>().rooms::<Lobby>();
    app.page("/", "text/html; charset=utf-8", include_str!("../page/index.html"))
        .page("/game.css", "text/css", include_str!("../page/game.css"))
        .page("/game.js", "text/javascript", include_str!("../page/game.js"))
        .page("/scene.js", "text/javascript", include_str!("../page/scene.js"))
        .page("/motion.js", "text/javascript", include_str!("../page/motion.js"))
        .page("/dunlin.js", "text/javascript", include_str!("../page/dunlin.js"))
        .page("/sync.js", "text/javascript", include_str!("../page/sync.js"))
}

fn main() -> ExitCode {
    dunlin_node::run_with_version(app(), env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests;
