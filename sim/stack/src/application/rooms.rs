//! One game in rooms with each set of options.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin::{App, Msg, Result, Room, Session, Uid, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::secrets::{hand_of, secret, side_of};
use super::{Add, Cause, Join, Peek, Receipt, Snapshot, new_life, uid_of};
use crate::bug::Bug;
use crate::plan::Plan;
use crate::tokens::user_of;

/// Time between two scheduled calls.
const ROUND: Duration = Duration::from_millis(900);

/// Calls that the hand of a user keeps.
const HAND_LEN: usize = 3;

/// The count or the round of a room at which a planted bug has its effect.
const UNLUCKY: u64 = 3;

/// The key of a part: the side of a user, and a number that changes with some of their calls.
type Squad = (char, u64);

#[derive(Default, Serialize, Deserialize)]
struct Game {
    life: String,
    count: u64,
    rounds: u64,
    /// Whether the next round is scheduled. If that call is lost, no round follows.
    is_running: bool,
    /// By user, so `#[left]` of an earlier session must not run after a later one has entered.
    players: BTreeSet<String>,
    /// The numbers of the latest calls of each user.
    hands: BTreeMap<usize, Vec<u64>>,
    awkward: BTreeMap<(i32, i32), Option<f64>>,
}

/// The part for all members. It has nothing that scheduled calls change, so it can be compared when no user calls.
#[derive(Serialize)]
struct Board<'a> {
    life: &'a str,
    count: u64,
    players: &'a BTreeSet<String>,
}

/// The user of a session. A member has one, since `join` takes `Uid`.
fn user(session: &Session) -> usize {
    user_of(&session.uid().expect("a member is logged in"))
}

fn awkward() -> BTreeMap<(i32, i32), Option<f64>> {
    BTreeMap::from([((0, -1), Some(f64::INFINITY)), ((1, 2), Some(138.219_178_082_191_77)), ((3, 4), None)])
}

impl Game {
    fn snapshot(&self, service: &str, room: &Room, cause: Cause) -> Snapshot {
        Snapshot {
            service: service.to_owned(),
            key: room.key().to_owned(),
            cause,
            life: self.life.clone(),
            count: self.count,
            rounds: self.rounds,
            token: room.token().to_string(),
            players: self.players.iter().cloned().collect(),
            is_intact: self.awkward == awkward(),
        }
    }

    fn board(&self) -> Board<'_> {
        Board { life: &self.life, count: self.count, players: &self.players }
    }

    fn hand(&self, user: usize) -> Vec<String> {
        let user = user + usize::from(Bug::HandOfOtherUser.is_planted() && self.count == UNLUCKY);
        let calls = self.hands.get(&user).into_iter().flatten();
        [&0].into_iter().chain(calls).map(|call| secret(hand_of(user), *call)).collect()
    }

    fn squad(&self, user: usize) -> Squad {
        (side_of(user), self.hands.get(&user).and_then(|calls| calls.last()).map_or(0, |call| call / 4 % 2))
    }

    /// Depends only on the count.
    fn plans(&self, &(side, squad): &Squad) -> BTreeMap<u64, String> {
        (self.count / 3..self.count / 3 + 2).map(|step| (step, secret(side, 2 * step + squad))).collect()
    }

    fn version(&self) -> u64 {
        if Bug::VersionNotChanged.is_planted() { 0 } else { self.count }
    }

    /// Counts a call, and broadcasts the new state.
    fn add(&mut self, service: &str, room: &Room, call: u64) -> Result<Snapshot> {
        self.count += 1;
        let snapshot = self.snapshot(service, room, Cause::Call(call));
        let is_unlucky = self.count == UNLUCKY;
        if !(is_unlucky && Bug::BroadcastSkipped.is_planted()) {
            room.broadcast(&snapshot)?;
        }
        if is_unlucky && Bug::CallRunsTwice.is_planted() {
            self.add(service, room, call)
        } else {
            Ok(snapshot)
        }
    }

    fn draw(&mut self, user: usize, call: u64) {
        let hand = self.hands.entry(user).or_default();
        hand.push(call);
        hand.drain(..hand.len().saturating_sub(HAND_LEN));
    }

    fn schedule(&mut self, service: &str, room: &Room) -> Result<()> {
        self.is_running = true;
        if Bug::ScheduledCallLost.is_planted() && self.rounds == UNLUCKY {
            return Ok(());
        }
        room.later(ROUND, &format!("{service}.round"), &())
    }
}

/// Defines a service with the options in the first brackets. The second ones have the attribute of its routes `add` and `peek`.
macro_rules! game {
    ($name:ident, [$($options:tt)*], [$($add:tt)*]) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name(Game);

        #[service(room, idle = "8s", $($options)*)]
        impl $name {
            #[synced]
            fn board(&self) -> Board<'_> {
                self.0.board()
            }

            #[synced]
            fn hand(&self, session: &Session) -> Vec<String> {
                self.0.hand(user(session))
            }

            #[synced(by = squad, version = self.0.version())]
            fn plans(&self, squad: &Squad) -> BTreeMap<u64, String> {
                self.0.plans(squad)
            }

            fn squad(&self, session: &Session) -> Squad {
                self.0.squad(user(session))
            }

            #[$($add)*]
            async fn peek(&mut self, Uid(uid): Uid, Msg(_peek): Msg<Peek>) -> Result<Value> {
                let game = &self.0;
                let user = user_of(&uid);
                Ok(json!({ "board": game.board(), "hand": game.hand(user), "plans": game.plans(&game.squad(user)) }))
            }

            #[init]
            async fn init(&mut self, room: Room) -> Result<()> {
                // The check for leaked rooms reads the lists.
                room.set_listed(true);
                self.0 = Game { life: new_life(), awkward: awkward(), ..Game::default() };
                Ok(())
            }

            #[request(enter = key)]
            async fn join(&mut self, room: Room, session: Session, Uid(uid): Uid, Msg(join): Msg<Join>) -> Result<()> {
                room.set_members_max(join.seats);
                if Bug::RoomStaysOpen.is_planted() {
                    room.set_idle(Duration::from_secs(3_600));
                }
                self.0.players.insert(uid.to_string());
                if !self.0.is_running {
                    self.0.schedule(stringify!($name), &room)?;
                }
                // A push instead of the response, so that the client has it in one queue with the broadcasts.
                session.push(&self.0.snapshot(stringify!($name), &room, Cause::Entered))?;
                Ok(())
            }

            #[$($add)*]
            async fn add(&mut self, room: Room, session: Session, Msg(add): Msg<Add>) -> Result<Receipt> {
                if !add.delay.is_zero() {
                    sleep(add.delay).await;
                }
                if let Some(uid) = session.uid() {
                    self.0.draw(user_of(&uid), add.call);
                }
                let snapshot = self.0.add(stringify!($name), &room, add.call)?;
                if add.ends {
                    room.end();
                }
                let uid = if room.contains(&session) { uid_of(&session) } else { None };
                Ok(Receipt { snapshot, uid })
            }

            #[request(internal)]
            async fn round(&mut self, room: Room) -> Result<()> {
                self.0.rounds += 1;
                self.0.is_running = false;
                if room.count() > 0 {
                    self.0.schedule(stringify!($name), &room)?;
                }
                Ok(())
            }

            #[request(internal, open)]
            async fn ping(&mut self) -> Result<()> {
                Ok(())
            }

            #[left]
            async fn left(&mut self, session: Session) {
                self.0.players.remove(&uid_of(&session).unwrap_or_default());
            }
        }
    };
}

// A patch for each call would make a run half as long again, so most rooms have slow rounds. Then more faults meet a change that is not sent yet.
game!(Table, [ephemeral, sync_every = "1s"], [request]);
game!(Match, [gathers], [request]);
game!(Topic, [many, sync_every = "1s"], [request(to = key)]);
game!(Farm, [saved = "3s", sync_every = "1s"], [request]);
game!(Guild, [gathers, saved = "1s", sync_every = "1s"], [request]);
game!(Vault, [strict, saved = "500ms", sync_every = "1s"], [request]);

pub(super) fn add_to(app: App, plan: &Plan) -> App {
    let app = app.rooms::<Table>().rooms::<Match>().rooms::<Topic>().rooms::<Farm>().rooms::<Guild>();
    // A node with strict rooms is removed only when its lease expires.
    if plan.has_strict_rooms() || Bug::DeathUnnoticed.is_planted() { app.rooms::<Vault>() } else { app }
}
