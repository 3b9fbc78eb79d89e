//! [`add_queue`]: a ready-made room around an exclusive [`Queue`], with the routes that `matchmaking.js`
//! calls. The game supplies only its [`QueueRules`].

use dunlin::service::Extract;
use dunlin::{App, Error, Left, Msg, Result, Room, Rooms, RouteOptions, Session, State, Uid, service};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::calls::in_time;
use crate::current::CurrentMatch;
use crate::lineup::LineupStart;
use crate::queue::{Lookup, Opening, Queue, Status, look_up};
use crate::rules::as_rule;
use crate::ticket::{Party, Player, Teams, Ticket};

/// What a game decides about its queue. Pass it to [`add_queue`].
pub trait QueueRules: Send + Sync + 'static {
    /// Your data about a player, such as a rating.
    type Data: Clone + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// The modes that players can search in, each with its largest party. Each mode has its own queue.
    const MODES: &'static [(&'static str, u16)];

    /// The match's route that calls [`Lineup::handle`](crate::Lineup::handle).
    const LINE_UP: &'static str;

    /// Loads a player's data when a search begins. It doesn't block the queue.
    ///
    /// # Errors
    ///
    /// An error rejects the search. Clients retry after code 503.
    fn load(&self, mode: &str, user: &str) -> impl Future<Output = Result<Self::Data>> + Send;

    /// Picks one match's teams, like the rule of [`Queue::tick`].
    fn teams<'a>(&self, mode: &str, tickets: &'a [Ticket<Self::Data>]) -> Option<Teams<'a, Self::Data>>;
}

/// The general form of [`QueueRules`], for modes that are known only at run time, or that have different
/// kinds of matches.
pub trait QueueModes: Send + Sync + 'static {
    /// Your data about a player, such as a rating.
    type Data: Clone + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// What [`admit`](Self::admit) needs from a player's call. It must leave the payload in place.
    type Caller: Extract + 'static;

    /// Returns the names of all modes, which a client sees after it has asked for another.
    fn names(&self) -> Vec<&str>;

    /// Returns a mode's largest party, or `None` if there is no such mode.
    fn party_size_max(&self, mode: &str) -> Option<u16>;

    /// Returns the route of a mode's matches that calls [`Lineup::handle`](crate::Lineup::handle).
    fn line_up(&self, mode: &str) -> String;

    /// Same as [`QueueRules::load`].
    ///
    /// # Errors
    ///
    /// An error rejects the search. Clients retry after code 503.
    fn admit(&self, mode: &str, caller: Self::Caller) -> impl Future<Output = Result<Self::Data>> + Send;

    /// Same as [`QueueRules::teams`].
    fn pick<'a>(&self, mode: &str, tickets: &'a [Ticket<Self::Data>]) -> Option<Teams<'a, Self::Data>>;
}

impl<R: QueueRules> QueueModes for R {
    type Data = R::Data;
    type Caller = Uid;

    fn names(&self) -> Vec<&str> {
        R::MODES.iter().map(|(name, _)| *name).collect()
    }

    fn party_size_max(&self, mode: &str) -> Option<u16> {
        R::MODES.iter().find(|(name, _)| *name == mode).map(|(_, size_max)| *size_max)
    }

    fn line_up(&self, _: &str) -> String {
        R::LINE_UP.to_owned()
    }

    async fn admit(&self, mode: &str, Uid(user): Uid) -> Result<R::Data> {
        self.load(mode, &user).await
    }

    fn pick<'a>(&self, mode: &str, tickets: &'a [Ticket<R::Data>]) -> Option<Teams<'a, R::Data>> {
        self.teams(mode, tickets)
    }
}

/// Adds a queue that gives each user one match at a time. `rules` is usually a [`QueueRules`], and your
/// handlers can take it as a [`State`].
///
/// | route | purpose |
/// |---|---|
/// | `Queue.wait` | starts a search with `{"mode", "party"}`. The synchronized part `status` is a [`Status`] |
/// | `Queue.started` | pass it to [`Lineup::enter`](crate::Lineup::enter) |
/// | `CurrentMatch.find` | returns the caller's [`MatchInfo`](crate::MatchInfo), or `null` |
#[must_use]
pub fn add_queue<R: QueueModes>(app: App, rules: R) -> App {
    let find = |rooms: Rooms, Uid(user): Uid| async move { CurrentMatch::find(&rooms, &user).await };
    let app = app.state(rules).rooms_with(|| QueueRoom::<R>(Queue::default()));
    app.rooms::<CurrentMatch>().route_with("CurrentMatch.find", RouteOptions::default().json_fallback(), find)
}

/// A player's search for a match.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct QueueSearch {
    mode: String,
    party: Option<Party>,
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct QueueRoom<R: QueueModes>(Queue<R::Data>);

struct Admission<T> {
    player: Player<T>,
    lookup: Option<Lookup>,
}

#[service(room, in_memory, name = "Queue", members_max = 10_000, json_fallback)]
impl<R: QueueModes> QueueRoom<R> {
    async fn admit(
        rooms: Rooms,
        Uid(user): Uid,
        State(rules): State<R>,
        caller: R::Caller,
        Msg(search): Msg<QueueSearch>,
    ) -> Result<Admission<R::Data>> {
        check_search::<R>(&rules, &search)?;
        let data = rules.admit(&search.mode, caller).await?;
        // After a crash, the player's first status must already show a found match. Ticks retry a failure.
        let lookup = in_time(look_up(&rooms, &rules.line_up(&search.mode), &search.mode, &user)).await.ok();
        Ok(Admission { player: Player::new(&*user, data), lookup })
    }

    /// Waits for a match in this mode. Leaving the room cancels the search, and declines a found match.
    #[request(enter = mode, admit = Self::admit)]
    async fn wait(
        &mut self,
        room: Room,
        Msg(search): Msg<QueueSearch>,
        admission: Admission<R::Data>,
    ) -> Result<()> {
        room.use_manual_sync();
        self.0.add_looked_up(&room, admission.player, search.party, admission.lookup)
    }

    #[left]
    async fn left(&mut self, room: Room, rooms: Rooms, session: Session, why: Left) {
        self.0.handle_left(&room, &rooms, &session, why).await;
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms, State(rules): State<R>) -> Result<()> {
        let mode = room.key().to_owned();
        // The queue has come from a release that had this mode.
        if rules.party_size_max(&mode).is_none() {
            room.end();
            return Ok(());
        }

        // A room that has moved here syncs automatically again.
        room.use_manual_sync();
        let route = rules.line_up(&mode);
        let other_routes = routes_besides::<R>(&rules, &route);
        let opening = Opening { route: &route, is_exclusive: true, other_routes: &other_routes };

        let rule = as_rule(move |tickets: &[Ticket<R::Data>]| rules.pick(&mode, tickets));
        match self.0.run_tick(&room, &rooms, opening, rule).await {
            // One unreachable match doesn't stall the queue, but a failing tick shows all players an error.
            Err(error) if matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT) => {
                tracing::warn!(mode = room.key(), %error, "a queue cannot reach a match; retrying");
                Ok(())
            }
            outcome => outcome,
        }
    }

    #[request(internal)]
    async fn started(&mut self, room: Room, Msg(start): Msg<LineupStart>) -> Result<()> {
        self.0.handle(&room, &start);
        Ok(())
    }

    #[synced]
    fn status(&self, session: &Session) -> Status {
        self.0.status(session)
    }
}

/// Returns the routes of all other kinds of matches.
fn routes_besides<R: QueueModes>(rules: &R, route: &str) -> Vec<String> {
    let routes = rules.names().into_iter().map(|mode| rules.line_up(mode));
    routes.filter(|other| other != route).collect()
}

fn check_search<R: QueueModes>(rules: &R, search: &QueueSearch) -> Result<()> {
    let Some(size_max) = rules.party_size_max(&search.mode) else {
        let modes = rules.names().join(", ");
        return Err(Error::bad_request(format!("unknown mode {:.64}; the modes are {modes}", search.mode)));
    };
    // A party that doesn't fit on a team would wait forever.
    if search.party.as_ref().is_some_and(|party| party.size > size_max) {
        return Err(Error::bad_request("the party is too large for this mode"));
    }
    Ok(())
}
