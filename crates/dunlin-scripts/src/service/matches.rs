//! A room that a queue opens: its [`Lineup`], and the start of its game.
//!
//! Invariants: only the lineup's players enter; `onMatchStart` runs once they all are members; a match whose
//! `onMatchStart` keeps failing ends without a start; a player who keeps failing to return can get another
//! match.

use std::future::ready;
use std::time::Duration;

use dunlin::service::{Call, Reply, RoomRoute, RoomTarget};
use dunlin::{Error, Result, Room, Rooms, Session};
use dunlin_matchmaking::{Lineup, Player};
use dunlin_wire::sync::Encoded;
use serde_json::{Value, json};

use super::{Mount, nothing};
use crate::class::HAS_STARTED;
use crate::embedder::is_server;
use crate::fault::ends_search;
use crate::handler::Handler;
use crate::limits::START_ATTEMPTS_MAX;
use crate::payload::parse;
use crate::room::ScriptRoom;

/// The route that receives the queue's calls.
pub(super) const LINE_UP: &str = "queue:line_up";
/// The route that runs `onMatchStart`, and the name of its deadline. Both are stored.
const START: &str = "queue:start";
const START_DEADLINE: &str = "$start";
/// The route that learns of a user whom `onAuth` has rejected outside the room.
const REJECTED: &str = "queue:rejected";

pub(super) fn add_to(mount: &mut Mount<'_>) {
    let route = RoomRoute::default().internal();
    mount.route_with(LINE_UP, route.names_room(), |request| {
        request.run(RoomTarget::Open, |value, room, call| Box::pin(line_up(value, room, call)))
    });
    mount.route_with(START, route, |request| {
        request.run(RoomTarget::OfSession, |value, room, _| Box::pin(start(value, room)))
    });
    mount.route_with(REJECTED, route, |request| {
        request.run(RoomTarget::OfSession, |value, room, call| {
            Box::pin(ready(handle_rejected(value, room, call)))
        })
    });
    mount.synced_with(
        HAS_STARTED,
        |_, _| (),
        |value, _, (), previous| Encoded::new(&has_started(value), previous),
    );
}

async fn line_up(value: &mut ScriptRoom, room: &Room, call: &Call) -> Result<Reply> {
    let step = parse(call)?;
    let is_new = value.lineup.is_none();
    let lineup = value.lineup.get_or_insert_default();
    let state = lineup.handle(room, step);
    let options = json!({ "mode": mode_of(lineup) });
    let player_count = lineup.teams().iter().map(Vec::len).sum();
    // The queue has asked about a match that is gone.
    if lineup.teams().is_empty() {
        value.lineup = None;
    }
    let state = state?;

    if is_new {
        value.seat_players(player_count);
        value.create(Some(call.session()), options.to_string().as_bytes()).await?;
    }
    Ok(Reply::text(json!(state).to_string()))
}

/// Rejects a user who is on no team, before `onJoin` runs.
pub(super) fn check_player(value: &ScriptRoom, session: &Session) -> Result<()> {
    let Some(lineup) = &value.lineup else { return Ok(()) };
    if is_server(session) || session.uid().is_some_and(|user| lineup.team_of(&user).is_some()) {
        return Ok(());
    }
    Err(Error::forbidden("the match is for other players"))
}

/// Takes back a player whom failed returns have freed, before `onJoin` runs.
pub(super) async fn readmit(value: &mut ScriptRoom, room: &Room, session: &Session) -> Result<()> {
    let (Some(lineup), Some(user)) = (&mut value.lineup, session.uid()) else { return Ok(()) };
    let rooms = session.extract::<Rooms>()?;
    // Boxed to keep the enclosing future small, since every join allocates it.
    Box::pin(lineup.readmit(room, &rooms, &user)).await
}

/// Reports to the room with this key if `admit` rejects a user. The call's own timeout bounds the wait.
pub(super) async fn report_rejection(
    admit: impl Future<Output = Result<String>>,
    session: Session,
    service: String,
    key: String,
) -> Result<String> {
    let result = admit.await;
    if result.as_ref().is_err_and(ends_search)
        && let Some(user) = session.uid()
        && let Ok(rooms) = session.extract::<Rooms>()
    {
        let room = rooms.room(key);
        let route = format!("{service}.{REJECTED}");
        let user = user.to_string();
        // The room may not exist. If it is out of reach, the user's next attempt counts instead.
        room.call::<()>(&route, &user).await.ok();
    }
    result
}

fn handle_rejected(value: &mut ScriptRoom, room: &Room, call: &Call) -> Result<Reply> {
    let user = parse::<String>(call)?;
    if let Some(lineup) = &mut value.lineup {
        lineup.handle_failed_return(room, &user);
    }
    Ok(nothing())
}

/// Counts a player whose `onJoin` has succeeded.
pub(super) fn enter(value: &mut ScriptRoom, room: &Room, session: &Session) -> Result<()> {
    let (Some(lineup), Some(user)) = (&mut value.lineup, session.uid()) else { return Ok(()) };
    if lineup.enter(room, &session.extract::<Rooms>()?, "Queue.started", &user)? {
        // The last player becomes a member only after this call.
        room.set_deadline(START_DEADLINE, Duration::ZERO, &format!("{}.{START}", room.service()), &())?;
    }
    Ok(())
}

async fn start(value: &mut ScriptRoom, room: &Room) -> Result<Reply> {
    // Counted first, because an attempt that times out never returns.
    value.start_attempts += 1;
    if is_given_up(value) {
        let service = &**room.service();
        let key = room.key();
        tracing::error!(service, key, "canceled a match, because its `onMatchStart` keeps failing");
        room.end();
        return Ok(nothing());
    }

    let Some(lineup) = &value.lineup else { return Ok(nothing()) };
    let player = |player: &Player<f64>| json!({ "userId": player.user, "rating": player.data });
    let teams: Vec<Value> = lineup.teams().iter().map(|team| team.iter().map(player).collect()).collect();

    let payload = json!({ "mode": mode_of(lineup), "teams": teams }).to_string();
    value.run(Handler::MatchStart, payload.as_bytes()).await?;
    Ok(nothing())
}

const fn is_given_up(value: &ScriptRoom) -> bool {
    value.start_attempts > START_ATTEMPTS_MAX
}

fn has_started(value: &ScriptRoom) -> bool {
    let is_starting = value.room().is_some_and(|room| room.due_time(START_DEADLINE).is_some());
    !is_starting && !is_given_up(value) && value.lineup.as_ref().is_none_or(|lineup| lineup.has_started())
}

/// The queue's key is `Class.mode`.
fn mode_of(lineup: &Lineup<f64>) -> &str {
    lineup.queue().split_once('.').unwrap_or_default().1
}
