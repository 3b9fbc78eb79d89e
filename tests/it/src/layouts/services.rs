//! The Rust services, and the records that stand for an application's database.
//!
//! A scene loads a user's bag as the user enters, and saves it as they leave. If the next scene loads too
//! early, items vanish or return.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Error, Event, Groups, Msg, Result, Room, Session, SessionId, Users, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::program::{Args, SHARED_USER};

/// Marks a line that is wrong even if every layout has it.
pub(super) const VIOLATION: &str = "VIOLATION";
/// The code of the application's own errors.
pub(super) const REJECTED: u16 = 418;

const SAVE_TIME: Duration = Duration::from_millis(30);
const TASK_DELAY: Duration = Duration::from_millis(5);

/// Tells the caller that a handler runs.
#[derive(Serialize, Event)]
#[event("onRan")]
struct Ran(String);

#[derive(Serialize, Event)]
#[event("onBroadcast")]
struct Broadcast(usize);

#[derive(Serialize, Event)]
#[event("onWhisper")]
struct Whisper(usize);

#[derive(Serialize, Event)]
#[event("onScene")]
struct Spoken(usize);

/// A user's items in one room service.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Bag {
    service: String,
    user: Option<String>,
    items: Vec<usize>,
}

impl Bag {
    /// A guest's bag isn't stored. Neither is that of a user with several sessions, whose saves would race.
    fn key(&self) -> Option<String> {
        let user = self.user.as_ref().filter(|user| *user != SHARED_USER)?;
        Some(format!("{} {user}", self.service))
    }
}

/// What all nodes and the web application share.
#[derive(Clone, Default)]
pub(super) struct Records {
    /// The handlers that have run, in their order.
    journal: Arc<Mutex<Vec<String>>>,
    bags: Arc<Mutex<BTreeMap<String, Vec<usize>>>>,
}

impl Records {
    /// Takes as long as the call says, and returns the journal's new entry.
    pub(super) async fn write(&self, route: &str, user: Option<&str>, args: &Args) -> String {
        pause(args).await;
        let entry = format!("{} {route} as {}", args.id, user.unwrap_or("guest"));
        self.journal.lock().unwrap().push(entry.clone());
        entry
    }

    /// Returns the journal's entries since the last call, and all stored bags.
    pub(super) fn take(&self) -> [String; 2] {
        let journal = std::mem::take(&mut *self.journal.lock().unwrap());
        [format!("journal: {journal:?}"), format!("bags: {:?}", self.bags.lock().unwrap())]
    }

    async fn begin(&self, route: &str, session: &Session, args: &Args) -> Result<()> {
        let entry = self.write(route, session.uid().as_deref(), args).await;
        session.push(&Ran(entry))?;
        Ok(())
    }

    fn load(&self, mut bag: Bag) -> Bag {
        let stored = bag.key().and_then(|key| self.bags.lock().unwrap().get(&key).cloned());
        bag.items = stored.unwrap_or_default();
        if !bag.items.is_empty() {
            self.journal.lock().unwrap().push(format!("{:?} passed on in {}", bag.items, bag.service));
        }
        bag
    }

    async fn save(&self, bag: Bag) {
        sleep(SAVE_TIME).await;
        let Some(key) = bag.key() else { return };

        let previous = self.bags.lock().unwrap().insert(key, bag.items.clone()).unwrap_or_default();
        if !bag.items.starts_with(&previous) {
            self.journal.lock().unwrap().push(format!("{VIOLATION}: {bag:?} overwrites {previous:?}"));
        }
    }
}

async fn pause(args: &Args) {
    if args.delay_ms > 0 {
        sleep(Duration::from_millis(args.delay_ms)).await;
    }
}

/// Like nano's `s.RPC`, this doesn't wait.
fn seat_later(session: Session, args: Args) {
    tokio::spawn(async move {
        sleep(TASK_DELAY).await;
        session.call::<Bag>("Scene.enter", &args).await.ok();
    });
}

fn rejection() -> Error {
    Error::new(REJECTED.into(), "rejected")
}

/// A service without rooms.
pub(super) struct Hall(pub(super) Records);

#[service]
impl Hall {
    #[request]
    async fn log_in(&self, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("log_in", &session, &args).await?;
        session.unbind();
        session.bind(&*args.user).await?;
        Ok(())
    }

    #[request]
    async fn log_out(&self, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("log_out", &session, &args).await?;
        session.unbind();
        Ok(())
    }

    #[request]
    async fn who(&self, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("who", &session, &args).await?;
        if args.is_rejected { Err(rejection()) } else { Ok(()) }
    }

    #[request]
    async fn join(&self, session: Session, groups: Groups, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("join", &session, &args).await?;
        Ok(groups.group(&args.group).add(&session)?)
    }

    #[request]
    async fn leave(&self, session: Session, groups: Groups, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("leave", &session, &args).await?;
        Ok(groups.group(&args.group).remove(&session)?)
    }

    #[request]
    async fn broadcast(&self, session: Session, groups: Groups, Msg(args): Msg<Args>) -> Result<()> {
        self.0.begin("broadcast", &session, &args).await?;
        groups.group(&args.group).broadcast(&Broadcast(args.id))?;
        Ok(())
    }

    #[request]
    async fn push(&self, groups: Groups, Msg(args): Msg<Args>) -> Result<usize> {
        Ok(groups.group(&args.group).push(&Broadcast(args.id)).await?.queued)
    }

    #[request]
    async fn count(&self, groups: Groups, Msg(args): Msg<Args>) -> Result<usize> {
        groups.group(&args.group).count().await
    }

    #[request]
    async fn whisper(&self, users: Users, Msg(args): Msg<Args>) -> Result<usize> {
        Ok(users.push(&args.user, &Whisper(args.id)).await?.queued)
    }

    #[request]
    async fn find(&self, users: Users, Msg(args): Msg<Args>) -> Result<(bool, usize)> {
        Ok((users.online(&args.user).await?, users.find(&args.user).await?.len()))
    }

    #[request]
    async fn kick(&self, users: Users, Msg(args): Msg<Args>) -> Result<usize> {
        users.kick(&args.user, "banned").await
    }

    #[request]
    async fn send(&self, session: Session, Msg(args): Msg<Args>) -> Result<Bag> {
        pause(&args).await;
        session.call("Scene.enter", &args).await
    }

    #[request]
    async fn send_later(&self, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        seat_later(session, args);
        Ok(())
    }

    /// Seats the player twice, with an item to take along.
    #[request]
    async fn tour(&self, session: Session, Msg(args): Msg<Args>) -> Result<Bag> {
        let detour = Args { room: "detour".to_owned(), is_rejected: false, ..args.clone() };
        session.call::<Bag>("Scene.enter", &detour).await?;
        session.call::<Bag>("Scene.loot", &detour).await?;
        session.call("Scene.enter", &args).await
    }

    #[request]
    async fn descend(&self, session: Session, Msg(args): Msg<Args>) -> Result<Bag> {
        pause(&args).await;
        session.call("Cave.join", &args).await
    }

    #[request]
    async fn dismiss(&self, session: Session, Msg(_args): Msg<Args>) -> Result<()> {
        session.leave_room("Scene").await
    }

    #[request]
    async fn look(&self, session: Session, Msg(args): Msg<Args>) -> Result<String> {
        session.call("Scene.look", &args).await
    }

    /// This and the next two are for `cave.ts`.
    #[request]
    async fn load(&self, Msg(bag): Msg<Bag>) -> Result<Bag> {
        Ok(self.0.load(bag))
    }

    #[request]
    async fn save(&self, Msg(bag): Msg<Bag>) -> Result<()> {
        self.0.save(bag).await;
        Ok(())
    }

    #[request]
    async fn write(&self, Msg((route, user, args)): Msg<(String, Option<String>, Args)>) -> Result<String> {
        Ok(self.0.write(&route, user.as_deref(), &args).await)
    }
}

/// A queue, whose timer seats its members.
#[derive(Default)]
pub(super) struct Line;

#[service(room, ephemeral)]
impl Line {
    #[request(enter = group)]
    async fn wait(&mut self, room: Room, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        room.later(TASK_DELAY, "Line.admit", &(session.id(), args))
    }

    #[request(internal)]
    async fn admit(&mut self, room: Room, Msg((id, args)): Msg<(SessionId, Args)>) -> Result<()> {
        if let Some(member) = room.member(id) {
            member.call::<Bag>("Scene.enter", &args).await.ok();
        }
        Ok(())
    }
}

pub(super) struct Scene {
    records: Records,
    bags: HashMap<SessionId, Bag>,
}

impl Scene {
    pub(super) fn new(records: Records) -> Self {
        Self { records, bags: HashMap::new() }
    }
}

#[service(room, ephemeral)]
impl Scene {
    /// Pushes before it returns, as nano games do.
    #[request(enter = room)]
    async fn enter(&mut self, session: Session, Msg(args): Msg<Args>) -> Result<Bag> {
        let user = session.uid().as_deref().map(str::to_owned);
        let bag = match self.bags.get(&session.id()) {
            Some(bag) => bag.clone(),
            None => self.records.load(Bag { service: "Scene".to_owned(), user, items: Vec::new() }),
        };
        self.records.begin("enter", &session, &args).await?;

        pause(&args).await;
        if args.is_rejected {
            return Err(rejection());
        }
        self.bags.insert(session.id(), bag.clone());
        Ok(bag)
    }

    /// A room can't wait for its own leave hook.
    #[request]
    async fn portal(&mut self, session: Session, Msg(args): Msg<Args>) -> Result<()> {
        seat_later(session, args);
        Ok(())
    }

    #[request]
    async fn loot(&mut self, session: Session, Msg(args): Msg<Args>) -> Result<Bag> {
        self.records.begin("loot", &session, &args).await?;
        let bag = self.bags.get_mut(&session.id()).ok_or_else(rejection)?;
        bag.items.push(args.id);
        Ok(bag.clone())
    }

    #[request]
    async fn look(&mut self, room: Room, session: Session, Msg(args): Msg<Args>) -> Result<String> {
        self.records.begin("look", &session, &args).await?;
        Ok(format!("{} has {} members", room.key(), room.members().len()))
    }

    #[request]
    async fn say(&mut self, room: Room, Msg(args): Msg<Args>) -> Result<()> {
        room.broadcast(&Spoken(args.id))?;
        Ok(())
    }

    #[left]
    async fn left(&mut self, session: Session) {
        if let Some(bag) = self.bags.remove(&session.id()) {
            self.records.save(bag).await;
        }
    }
}
