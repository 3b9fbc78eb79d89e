//! The promises of the stack, checked against observations. Pure: it has no access to nodes, and no clock.
//!
//! In every run:
//! - A client has missed no push, or was notified before the next one arrives. After the faults it is back in its rooms.
//! - No reset is silent: a handle that shows a new room, or an earlier state of its room, reports that.
//! - No call runs twice, and each one runs as its user.
//! - A member has its seat, and a user is never rejected by a room in which their own earlier session has the seat.
//! - A stored room opens again with all its values and scheduled calls. A room that was removed from the store does not come back.
//! - After the faults the synchronized value of each client equals the room's. No client ever receives a secret of another user or side.
//! - No call reaches a strict room after a later room with its key has responded.
//! - No item of the channel is repeated, reordered or missing without a reset. A removed user gets no later item. After the faults presence equals the
//!   subscribed users within 6 s plus `linger`.
//! - The same holds for the items of a reader of Server-Sent Events.
//! - An item of `send` has its user and one position. A removed user sends none.
//! - Each item and response of a stored channel is in the store. With a long history it causes no reset.
//! - An erasure that has succeeded leaves no item, and a new login doesn't lift a removal.
//! - After a logout, a session gets no later item and no history of the earlier user's channel.
//!
//! Without crashes and network faults, a stored room loses no acknowledged call. In a deployment, in addition, each client keeps its session, and a room that
//! moves fails no call, keeps their order and loses no member. With `App::logins`, a push to a user who is online arrives once. The channel fails no
//! publish, loses no item, causes no reset, and has no event of presence for a user who stays.
//!
//! `checker/trouble.rs` has the promises for a part that is slow or half broken, `checker/queue.rs` those
//! of matchmaking, `checker/bout.rs` those of a ranked match, and `checker/track.rs` those of numbered
//! inputs.

mod bout;
mod channel;
mod queue;
mod room;
#[cfg(test)]
mod tests;
mod totals;
mod track;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin::Stopped;
use serde_json::Value;

use self::bout::{BoutHistory, SEAT_AFTER_ISOLATION};
use self::channel::ChannelHistory;
use self::queue::QueueHistory;
use self::room::{Known, RoomHistory};
pub use self::totals::{MatchTotals, Totals};
use self::track::TrackHistory;
pub(crate) use self::trouble::RECOVERY;
use self::trouble::TroubleHistory;
use crate::application::secrets::{LOGGED_IN, hand_of, side_of};
use crate::application::{Cause, Receipt, RoomId, Snapshot};
use crate::grid;
use crate::observation::{AtKiosk, AtReader, InBout, InChannel, InParlor, Observation, Seen};
use crate::plan::{LoginRule, Plan, Scenario};
use crate::player::Phase;
use crate::tokens::uid;

/// Returns the error with this text unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err(format!($($text)+));
        }
    };
}
use ensure;

/// What a user knows of one room.
#[derive(Default)]
struct View {
    /// The last snapshot; `None` before the user has entered, and after the client was notified of a loss.
    latest: Option<Snapshot>,
    /// The last call of this device whose broadcast it has received.
    own_call: u64,
    /// The rounds in the first response after the faults.
    rounds_after_faults: Option<u64>,
    has_recovered: bool,
    /// Result of the last comparison of the synchronized value with the room's.
    comparison: Option<Result<(), String>>,
}

struct Call {
    user: usize,
    room: RoomId,
    at: Duration,
    /// Whether the user was a member when it was made, and has been since.
    is_by_member: bool,
    /// The room's latest response at the time of the call.
    known: Option<Known>,
    /// Life, token and count of the room after it has run.
    effect: Option<(String, String, u64)>,
    is_pending: bool,
}

pub(crate) struct Checker {
    scenario: Scenario,
    /// Without `App::logins` a user may have two sessions in a room, and the game takes the seat from both when one leaves.
    has_logins: bool,
    /// A feed can't move, so a shutdown rightly reports its gap.
    has_feeds: bool,
    phase: Phase,
    recovery_at: Duration,
    views: BTreeMap<(usize, RoomId), View>,
    calls: BTreeMap<u64, Call>,
    rooms: BTreeMap<RoomId, RoomHistory>,
    /// The lives of each user's feeds, in the order of their starts.
    feeds: BTreeMap<usize, Vec<String>>,
    /// Pushes to users that have to arrive, each with its user.
    mails_sent: BTreeMap<u64, usize>,
    mails_received: BTreeSet<(usize, u64)>,
    commuter: Vec<grid::Event>,
    channel: ChannelHistory,
    queue: QueueHistory,
    bouts: BTreeMap<String, BoutHistory>,
    /// Until when each node that was isolated may keep the seats of absent members.
    keeps_seats_until: BTreeMap<&'static str, Duration>,
    /// The nodes that were asked to stop, and haven't served since.
    stopping: BTreeSet<&'static str>,
    track: TrackHistory,
    trouble: Option<TroubleHistory>,
    totals: Totals,
}

impl Checker {
    pub(crate) fn new(plan: &Plan) -> Self {
        let seats = plan
            .users
            .iter()
            .enumerate()
            .flat_map(|(user, habits)| habits.rooms.iter().map(move |room| (user, *room)));

        Self {
            scenario: plan.scenario,
            has_logins: plan.logins != LoginRule::Any,
            has_feeds: plan.has_feeds(),
            phase: Phase::Away,
            recovery_at: Duration::MAX,
            views: seats.map(|seat| (seat, View::default())).collect(),
            calls: BTreeMap::new(),
            rooms: BTreeMap::new(),
            feeds: BTreeMap::new(),
            mails_sent: BTreeMap::new(),
            mails_received: BTreeSet::new(),
            commuter: Vec::new(),
            channel: ChannelHistory::new(plan),
            queue: QueueHistory::new(plan),
            bouts: BTreeMap::new(),
            keeps_seats_until: BTreeMap::new(),
            stopping: BTreeSet::new(),
            track: TrackHistory::new(plan),
            trouble: TroubleHistory::new(plan),
            totals: Totals::default(),
        }
    }

    pub(crate) const fn totals(&self) -> Totals {
        self.totals
    }

    pub(crate) fn commuter(&self) -> &[grid::Event] {
        &self.commuter
    }

    pub(crate) fn handle_phase(&mut self, now: Duration, phase: Phase) {
        self.phase = phase;
        match phase {
            Phase::Recovery => self.recovery_at = now,
            Phase::Away => {
                for ((_, room), view) in &mut self.views {
                    self.rooms.entry(*room).or_default().at_the_end = view.latest.take();
                }
            }
            Phase::Arrival | Phase::Faults | Phase::Silence | Phase::Comparison | Phase::Return => {}
        }
    }

    /// # Errors
    ///
    /// The promise that the observation breaks.
    pub(crate) fn handle(&mut self, now: Duration, observation: &Observation) -> Result<(), String> {
        match observation {
            Observation::Client(user, seen) => self
                .handle_channel(now, *user, seen)
                .and_then(|()| self.handle_client(now, *user, seen))
                .map_err(|error| format!("user {user}: {error}")),
            Observation::Saved { room, life } => {
                self.totals.saves += 1;
                self.rooms.entry(*room).or_default().handle_save(*room, life)
            }
            Observation::Removed { room, life } => {
                self.rooms.entry(*room).or_default().removed.insert(life.clone());
                Ok(())
            }
            Observation::Appended { position, line } => {
                self.totals.appends += 1;
                self.channel.handle_append(*line, *position)
            }
            Observation::AppendDelayed { line, delay } => {
                self.channel.handle_delayed_append(*line, now + *delay);
                Ok(())
            }
            Observation::Commuter(event) => {
                self.commuter.push(event.clone());
                Ok(())
            }
            Observation::Kiosk(seen) => self.handle_kiosk(*seen),
            Observation::Contender(user, seen) => {
                let checked = self.queue.handle(self.phase, *user, seen, &mut self.totals.matches);
                checked.map_err(|error| format!("user {user}: {error}"))
            }
            Observation::Isolated { node, until } => {
                self.handle_isolation(node, *until);
                Ok(())
            }
            Observation::Bout(key, seen) => self.handle_bout(now, key, *seen),
            Observation::Reader(seen) => {
                self.totals.events += u64::from(matches!(seen, AtReader::Item { .. }));
                self.channel.handle_reader(seen).map_err(|error| format!("the reader {error}"))
            }
            Observation::Intrusion => {
                Err("a node on a copy of the registry has reached a handler".to_owned())
            }
            Observation::Track(seen) => self.track.handle(self.phase, *seen),
            Observation::Parlor(InParlor::StaleTimer) => Err("a replaced timer has run".to_owned()),
            Observation::Parlor(InParlor::Visited(outcome)) => {
                self.totals.visits += u64::from(outcome.is_ok());
                ensure!(
                    outcome.is_ok() || !self.is_deployment(),
                    "a visit to the parlor has failed: {outcome:?}"
                );
                Ok(())
            }
            // All clients close at the end.
            Observation::Presence { .. } if matches!(self.phase, Phase::Away | Phase::Return) => Ok(()),
            Observation::Presence { user, is_listed } => {
                self.channel.handle_event(*user, *is_listed).map_err(|error| format!("user {user}: {error}"))
            }
            Observation::Trouble | Observation::Probed(_) | Observation::Alarm(_) => {
                let trouble = self.trouble.as_mut().ok_or("the run has no trouble")?;
                trouble.handle(now, observation, &mut self.totals)
            }
            Observation::Serving(node) => {
                self.stopping.remove(node);
                Ok(())
            }
            Observation::Stopping(node) => {
                self.stopping.insert(node);
                Ok(())
            }
            Observation::Stopped(stopped) => self.check_stop(stopped),
        }
    }

    fn check_stop(&self, stopped: &Stopped) -> Result<(), String> {
        let is_excused = self.has_feeds && has_caused_only_gaps(stopped);
        ensure!(
            stopped.is_clean || is_excused || !self.is_deployment(),
            "a stop in a deployment is not clean: {stopped}"
        );
        Ok(())
    }

    fn handle_isolation(&mut self, node: &'static str, until: Duration) {
        let latest = self.keeps_seats_until.entry(node).or_default();
        *latest = (until + SEAT_AFTER_ISOLATION).max(*latest);
    }

    fn may_keep_seats(&self, node: &str, now: Duration) -> bool {
        self.stopping.contains(node) || self.keeps_seats_until.get(node).is_some_and(|until| now <= *until)
    }

    fn handle_bout(&mut self, now: Duration, key: &str, seen: InBout) -> Result<(), String> {
        if let InBout::Absent { host, .. } = seen
            && self.may_keep_seats(host, now)
        {
            return Ok(());
        }
        let bout = self.bouts.entry(key.to_owned()).or_default();
        bout.handle(now, seen, &mut self.totals.matches).map_err(|error| format!("{key}: {error}"))
    }

    fn handle_kiosk(&mut self, seen: AtKiosk) -> Result<(), String> {
        match seen {
            AtKiosk::Secret(owner) => {
                ensure!(owner == LOGGED_IN, "the kiosk has received an item of a user after the logout");
            }
            AtKiosk::LoggedOut { has_history } => {
                self.totals.logouts += 1;
                ensure!(!has_history, "the kiosk has read the history of a user after the logout");
            }
            AtKiosk::DiaryRead { is_in_order } => {
                ensure!(is_in_order, "the kiosk has read a diary out of order");
            }
            AtKiosk::DiaryReset => ensure!(!self.is_deployment(), "a diary has a reset in a deployment"),
            AtKiosk::ReturnedAfterBan { is_admitted } => {
                // An old backup of the registry lacks the newer revocations.
                let is_forgotten = self.scenario == Scenario::Restore;
                ensure!(!is_admitted || is_forgotten, "a removed user has subscribed to their diary again");
            }
            AtKiosk::DiaryErased { left } => {
                ensure!(left == 0, "a diary has {left} items after their erasure");
            }
        }
        Ok(())
    }

    pub(crate) fn all_have_played(&self) -> Result<(), String> {
        self.queue.all_have_played()?;
        self.track.has_advanced()
    }

    /// Whether each bout with a confirmed deadline has ended.
    pub(crate) fn all_bouts_have_ended(&self) -> Result<(), String> {
        for (key, bout) in &self.bouts {
            bout.has_ended().map_err(|error| format!("{key}: {error}"))?;
        }
        Ok(())
    }

    fn is_deployment(&self) -> bool {
        self.scenario == Scenario::Deployment
    }

    /// Whether nothing may interrupt the room's members: it only moves, and no one has asked to end it.
    fn is_seamless(&self, room: RoomId) -> bool {
        let may_have_ended = self.rooms.get(&room).is_some_and(|history| history.may_have_ended);
        self.is_deployment() && room.kind.moves && !may_have_ended
    }

    fn handle_client(&mut self, now: Duration, user: usize, seen: &Seen) -> Result<(), String> {
        let is_deployment = self.is_deployment();

        match seen {
            Seen::NewDevice => {
                self.forget(user, None);
                self.mails_sent.retain(|_, receiver| *receiver != user);
                self.calls
                    .values_mut()
                    .filter(|call| call.user == user)
                    .for_each(|call| call.is_pending = false);
            }
            Seen::Returned { is_same_session: true, has_gap: false } => self.totals.resumes += 1,
            Seen::Closed { reason } => {
                ensure!(!is_deployment, "the client has closed in a deployment: {reason}");
                self.handle_notice(user, None);
            }
            Seen::Returned { .. } => {
                ensure!(!is_deployment, "the session is lost or has a gap in a deployment: {seen:?}");
                self.handle_notice(user, None);
            }
            // It says nothing about pushes, so it excuses no loss.
            Seen::Gap { reason } if reason == dunlin::SessionGap::NOTIFICATION => {
                ensure!(!is_deployment, "a notification was lost in a deployment");
            }
            Seen::Gap { reason } => {
                // Only a feed has state that cannot move.
                let has_feed = self.views.keys().any(|(other, room)| *other == user && !room.kind.is_room);
                ensure!(!is_deployment || has_feed, "`$session.gap` with `{reason}` in a deployment");
                self.handle_notice(user, None);
            }
            Seen::Out { room, reason } => {
                ensure!(!self.is_seamless(*room), "out of {room:?} in a deployment: {reason}");
                self.handle_notice(user, Some(*room));
            }
            Seen::Setback { room, what, is_reported } => {
                ensure!(*is_reported, "{room:?} shows {what}, and its handle says nothing");
            }
            Seen::NotEntered { room, error } => return Err(format!("was refused by {room:?}: {error}")),
            Seen::Pushed(room, snapshot) => self.handle_push(now, user, *room, snapshot)?,
            Seen::Called { call, room, ends } => {
                let is_by_member = self.view(user, *room)?.latest.is_some();

                let history = self.rooms.entry(*room).or_default();
                history.may_have_ended |= ends;
                let known = history.known.clone();
                let made =
                    Call { user, room: *room, at: now, is_by_member, known, effect: None, is_pending: true };
                self.calls.insert(*call, made);
            }
            Seen::Responded { call, response } => self.handle_response(*call, response.as_ref())?,
            Seen::Mailed { mail, sessions } if is_deployment && self.has_logins => {
                ensure!(*sessions == 1, "the push {mail} to the user has reached {sessions} sessions");
                self.mails_sent.insert(*mail, user);
            }
            Seen::Mailed { .. } | Seen::InChannel(_) => {}
            Seen::Mail(mail) => ensure!(
                self.mails_received.insert((user, *mail)) || !self.has_logins,
                "has the push {mail} twice"
            ),
            Seen::Secret(owner) => self.handle_secret(user, *owner)?,
            Seen::Compared { room, value, is_live, expected } => {
                self.view(user, *room)?.comparison = Some(self.compare(value.as_ref(), *is_live, expected));
            }
            Seen::Account(account) => {
                let uid = Some(uid(user));
                ensure!(
                    account.uid == uid && account.subject == uid,
                    "the session has the login {account:?}"
                );
            }
        }

        Ok(())
    }

    fn handle_channel(&mut self, now: Duration, user: usize, seen: &Seen) -> Result<(), String> {
        match seen {
            Seen::NewDevice | Seen::Returned { is_same_session: false, .. } => {
                self.channel.handle_new_session(now, user);
            }
            // A client that closes late sees the others leave.
            Seen::InChannel(InChannel::Presence(_)) if self.phase == Phase::Away => {}
            Seen::InChannel(seen) => {
                self.totals.items += u64::from(matches!(seen, InChannel::Item { .. }));
                self.totals.sent_items += u64::from(matches!(seen, InChannel::Item { from: Some(_), .. }));
                self.totals.resets += u64::from(matches!(seen, InChannel::Reset));
                self.channel.handle(now, self.recovery_at, user, seen)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn handle_secret(&mut self, user: usize, owner: char) -> Result<(), String> {
        self.totals.secrets += 1;
        ensure!(owner == hand_of(user) || owner == side_of(user), "has received a secret of {owner:?}");
        Ok(())
    }

    fn compare(&mut self, value: Option<&Value>, is_live: bool, expected: &Value) -> Result<(), String> {
        let value = value.ok_or("has no value")?;
        ensure!(value == expected, "has {value} instead of {expected}");
        ensure!(is_live, "is not live");
        self.totals.values += 1;
        Ok(())
    }

    fn view(&mut self, user: usize, room: RoomId) -> Result<&mut View, String> {
        self.views.get_mut(&(user, room)).ok_or_else(|| format!("has never entered {room:?}"))
    }

    fn handle_notice(&mut self, user: usize, room: Option<RoomId>) {
        self.totals.notices += 1;
        self.forget(user, room);
    }

    /// Notes that the user no longer relies on the state of one room, or of all.
    fn forget(&mut self, user: usize, room: Option<RoomId>) {
        let is_meant =
            |other_user, other_room| other_user == user && room.is_none_or(|room| room == other_room);
        for (_, view) in self.views.iter_mut().filter(|((user, room), _)| is_meant(*user, *room)) {
            *view = View::default();
        }
        for call in self.calls.values_mut().filter(|call| is_meant(call.user, call.room)) {
            call.is_by_member = false;
        }
    }

    fn handle_push(
        &mut self,
        now: Duration,
        user: usize,
        room: RoomId,
        snapshot: &Snapshot,
    ) -> Result<(), String> {
        self.totals.pushes += 1;
        ensure!(snapshot.is_intact, "a value of {room:?} has changed when it was stored or moved");

        if let Cause::Call(call) = snapshot.cause {
            self.handle_effect(call, snapshot)?;
            let is_own = self.calls.get(&call).is_some_and(|call| call.user == user && call.is_by_member);
            let keeps_order = self.is_seamless(room);
            let view = self.view(user, room)?;
            if is_own && keeps_order {
                ensure!(call > view.own_call, "call {} has overtaken call {call}", view.own_call);
                view.own_call = call;
            }
        }
        if snapshot.cause == Cause::Entered && self.phase == Phase::Return && room.kind.is_stored {
            self.rooms.entry(room).or_default().check_reopened(room, snapshot)?;
        }

        let has_faults = self.scenario == Scenario::Faults;
        let is_after_faults = now > self.recovery_at;
        if !room.kind.is_room && self.is_of_earlier_feed(user, snapshot) {
            return Ok(());
        }

        let view = self.view(user, room)?;
        view.has_recovered |= snapshot.cause == Cause::Timer && is_after_faults;
        if snapshot.cause != Cause::Entered {
            let Some(latest) = &view.latest else { return Ok(()) };
            // The handler's push precedes the entry. Only the room's next push proves that it is complete.
            if has_faults && latest.cause == Cause::Entered && snapshot.token < latest.token {
                return Ok(());
            }
            ensure!(
                latest.life == snapshot.life && latest.count + 1 == snapshot.count,
                "was not notified of a gap in {room:?}: {} {} is followed by {} {}",
                latest.life,
                latest.count,
                snapshot.life,
                snapshot.count
            );
        }

        view.latest = Some(snapshot.clone());
        Ok(())
    }

    /// Notes the start of a feed. An earlier feed of the user continues on its node while that node drains.
    fn is_of_earlier_feed(&mut self, user: usize, snapshot: &Snapshot) -> bool {
        let lives = self.feeds.entry(user).or_default();
        if snapshot.cause == Cause::Entered {
            lives.push(snapshot.life.clone());
        }
        lives.iter().rev().skip(1).any(|life| *life == snapshot.life)
    }

    /// Checks that all that is observed of a call comes from one execution.
    fn handle_effect(&mut self, id: u64, snapshot: &Snapshot) -> Result<(), String> {
        let call = self.calls.get_mut(&id).ok_or_else(|| format!("call {id} was never made"))?;
        let effect = (snapshot.life.clone(), snapshot.token.clone(), snapshot.count);
        let first = call.effect.get_or_insert_with(|| effect.clone());
        ensure!(*first == effect, "call {id} has run twice: as {first:?} and as {effect:?}");
        Ok(())
    }

    fn handle_response(&mut self, id: u64, response: Result<&Receipt, &String>) -> Result<(), String> {
        let call = self.calls.get_mut(&id).ok_or_else(|| format!("call {id} was never made"))?;
        call.is_pending = false;
        let user = call.user;
        let room = call.room;
        let known = call.known.take();
        let is_by_member = call.is_by_member;
        let is_after_faults = call.at >= self.recovery_at;

        let Receipt { snapshot, uid: caller } = match response {
            Ok(receipt) => receipt,
            Err(error) => {
                let must_succeed = self.is_seamless(room) && is_by_member;
                ensure!(!must_succeed, "call {id} of {room:?} has failed in a deployment: {error}");
                return Ok(());
            }
        };

        self.totals.answers += 1;
        self.handle_effect(id, snapshot)?;
        // With `to`, a session can call a room of which it is no member.
        if caller.is_some() || !room.kind.is_many {
            ensure!(*caller == Some(uid(user)), "call {id} has run as {caller:?}");
            let has_seat = snapshot.players.contains(&uid(user));
            ensure!(has_seat || !self.has_logins, "is a member of {room:?} without a seat");
        }

        self.rooms.entry(room).or_default().handle_response(room, self.scenario, known, snapshot)?;
        let view = self.view(user, room)?;
        if is_after_faults && is_by_member {
            view.has_recovered |= snapshot.rounds > *view.rounds_after_faults.get_or_insert(snapshot.rounds);
        }
        Ok(())
    }

    /// Whether each user is in each of their rooms.
    pub(crate) fn all_have_entered(&self) -> Result<(), String> {
        for ((user, room), view) in &self.views {
            ensure!(view.latest.is_some(), "user {user} is not in {room:?}");
        }
        Ok(())
    }

    /// Whether an alarm was raised for each probe that was late or has failed.
    pub(crate) fn all_harm_is_shown(&self) -> Result<(), String> {
        self.trouble.as_ref().map_or(Ok(()), TroubleHistory::all_harm_is_shown)
    }

    /// Whether each user is in the channel.
    pub(crate) fn all_have_subscribed(&self) -> Result<(), String> {
        self.channel.all_have_subscribed()
    }

    /// Whether each subscriber has the items and the presence of the channel.
    pub(crate) fn all_are_current(&self) -> Result<(), String> {
        self.channel.all_agree()
    }

    /// Whether calls and scheduled calls work again for each user.
    pub(crate) fn all_have_recovered(&self) -> Result<(), String> {
        self.all_have_entered()?;
        for ((user, room), view) in self.views.iter().filter(|((_, room), _)| room.kind.is_room) {
            ensure!(view.rounds_after_faults.is_some(), "user {user}: no call of {room:?} succeeds");
            ensure!(view.has_recovered, "the scheduled calls of {room:?} have stopped");
        }
        for ((user, _), view) in self.views.iter().filter(|((_, room), _)| !room.kind.is_room) {
            ensure!(view.has_recovered, "user {user}: the feed has stopped");
        }
        Ok(())
    }

    /// Whether the synchronized value of each member equals that of its room.
    pub(crate) fn all_are_synchronized(&self) -> Result<(), String> {
        for ((user, room), view) in self.views.iter().filter(|((_, room), _)| room.kind.is_room) {
            let comparison = view.comparison.clone().unwrap_or_else(|| Err("gets no answer".to_owned()));
            comparison.map_err(|error| format!("user {user} in {room:?} {error}"))?;
        }
        Ok(())
    }

    /// Whether each call has its response, and all members of a room have its latest state.
    pub(crate) fn all_agree(&self) -> Result<(), String> {
        self.all_have_entered()?;
        for (mail, user) in &self.mails_sent {
            ensure!(self.mails_received.contains(&(*user, *mail)), "user {user} lacks the push {mail}");
        }
        for (id, call) in &self.calls {
            ensure!(!call.is_pending, "call {id} has no answer");
        }
        for ((user, room), view) in self.views.iter().filter(|((_, room), _)| room.kind.is_room) {
            let known = self.rooms.get(room).and_then(|history| history.known.as_ref());
            let latest = view.latest.as_ref().map(Known::of);
            let is_current =
                latest.as_ref().zip(known).is_some_and(|(latest, known)| latest.has_all_of(known));
            ensure!(is_current, "user {user} has {latest:?} of {room:?}, which has answered with {known:?}");
        }
        Ok(())
    }
}

/// Only a shutdown's summary tells its losses apart. It lists them with commas.
fn has_caused_only_gaps(stopped: &Stopped) -> bool {
    stopped.to_string().split(", ").all(|loss| loss.starts_with("gaps caused"))
}
