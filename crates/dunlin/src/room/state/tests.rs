//! Simulation of the state machines of rooms and of their sessions, driven by a seed.
//!
//! The loop performs the steps of `actor/` and `handle/seating.rs` one at a time, so that
//! anything that can happen between two steps does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::Instant;

use super::life::{Beginning, Effect, Event, Facts, Life, Rules};
use super::saves::{Saved, Saves};
use super::session_rooms::SessionRooms;
use super::{EndReason, Entered, Left, Member, RoomState};
use crate::room::limits::FIRST_CALL_TIME;

const MEMBERS_MAX: usize = 5;
const IDLE: Duration = Duration::from_secs(30);
const KEYS: u8 = 12;

impl Member for u64 {
    fn id(&self) -> u64 {
        *self
    }

    fn user(&self) -> Option<Arc<str>> {
        Some(self.to_string().into())
    }
}

/// The seats and the life of an open room, connected as in `handle/lifecycle.rs`.
struct Model {
    seats: RoomState<u64>,
    life: Life,
}

#[derive(Debug, PartialEq)]
enum Next {
    End(EndReason),
    Save,
    Wait(Option<Instant>),
}

impl Model {
    fn new(members_max: usize, idle: Duration, now: Instant) -> Self {
        Self::with_saves(members_max, idle, now, None)
    }

    fn with_saves(members_max: usize, idle: Duration, now: Instant, saves: Option<Saves>) -> Self {
        let mut life = Life::new(Rules { outlives_members: true, ..Rules::default() }, idle, now);
        life.handle(now, Event::Loaded(Beginning::New, saves.map(Box::new)));
        life.handle(now, Event::Opened);
        Self { seats: RoomState::new(members_max), life }
    }

    fn finish_call(&mut self, is_ok: bool, now: Instant) {
        self.seats.finish_call();
        self.life.handle(now, Event::Called { is_ok });
    }

    fn next_left(&mut self, now: Instant) -> Option<(u64, Left)> {
        self.seats.next_left().inspect(|_| self.life.handle(now, Event::Left))
    }

    fn next(&mut self, has_calls: bool, now: Instant) -> Next {
        match self.life.poll(now, &Facts { seats: self.seats.occupancy(now), has_calls, ..Facts::default() })
        {
            Effect::Serve { until, .. } => Next::Wait(until),
            Effect::Dismiss { why, .. } => Next::End(why),
            Effect::Save => {
                self.life.handle(now, Event::Saved(Saved::Ok));
                Next::Save
            }
            Effect::Commit => {
                self.life.handle(now, Event::Committed(Saved::Ok));
                self.next(has_calls, now)
            }
            effect => panic!("unexpected {effect:?}"),
        }
    }
}

impl Deref for Model {
    type Target = RoomState<u64>;

    fn deref(&self) -> &Self::Target {
        &self.seats
    }
}

impl DerefMut for Model {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.seats
    }
}

/// A room with the state of its application: a handler that admits a session adds a player, and `#[left]`
/// removes one.
struct Room {
    number: u32,
    state: Model,
    players: BTreeSet<u64>,
    /// Sessions whose users have a seat, each with its end.
    seats: BTreeMap<u64, Instant>,
    calls: VecDeque<u64>,
    /// The session whose entering call is running.
    turn: Option<u64>,
    /// Whether the room has changes that its store does not have.
    is_unsaved: bool,
}

/// A room, by its key and its number: two rooms of one key are different rooms.
type Address = (u8, u32);

struct World {
    rng: Rng,
    now: Instant,
    rooms: BTreeMap<u8, Room>,
    rooms_opened: u32,
    sessions: BTreeMap<u64, SessionRooms<Address>>,
    last_session: u64,
    /// Members that have entered and left, each counted once.
    entered: u32,
    left: u32,
    ends: BTreeMap<&'static str, u32>,
}

impl World {
    fn new(seed: u64, sessions: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            now: Instant::now(),
            rooms: BTreeMap::new(),
            rooms_opened: 0,
            sessions: (1..=sessions).map(|id| (id, SessionRooms::default())).collect(),
            last_session: sessions,
            entered: 0,
            left: 0,
            ends: BTreeMap::new(),
        }
    }

    fn any_session(&mut self) -> u64 {
        let place = self.rng.usize(..self.sessions.len());
        *self.sessions.keys().nth(place).unwrap()
    }

    fn step(&mut self) {
        match self.rng.u8(..21) {
            0..=6 => {
                let (session, key) = (self.any_session(), self.rng.u8(..KEYS));
                self.call(session, key);
            }
            7..=16 => {
                let key = self.rng.u8(..KEYS);
                self.work(key);
            }
            17 => self.close_session(),
            18 => self.remove_member(),
            19 => self.reserve(),
            _ => self.now += Duration::from_secs(self.rng.u64(..15)),
        }
    }

    /// A session calls an entering route. The room is opened if there is none.
    fn call(&mut self, session: u64, key: u8) {
        let room = self.rooms.entry(key).or_insert_with(|| {
            self.rooms_opened += 1;
            Room {
                number: self.rooms_opened,
                state: Model::with_saves(
                    MEMBERS_MAX,
                    IDLE,
                    self.now,
                    Some(Saves::new(10 * IDLE, false, self.now)),
                ),
                players: BTreeSet::new(),
                seats: BTreeMap::new(),
                calls: VecDeque::new(),
                turn: None,
                is_unsaved: false,
            }
        });
        room.calls.push_back(session);
    }

    /// The task of a room does the next thing.
    fn work(&mut self, key: u8) {
        let Some(room) = self.rooms.get_mut(&key) else { return };
        if let Some(session) = room.turn.take() {
            return self.finish_call(key, session);
        }
        if let Some((leaver, _)) = room.state.next_left(self.now) {
            assert!(room.players.remove(&leaver), "a member leaves once, after it has entered");
            self.left += 1;
            return;
        }
        match room.state.next(!room.calls.is_empty(), self.now) {
            Next::End(why) => self.end(key, why),
            Next::Save => room.is_unsaved = false,
            Next::Wait(_) => {
                let Some(session) = room.calls.pop_front() else { return };
                if room.state.admit(&session, self.now).is_ok() {
                    room.turn = Some(session);
                } else {
                    let has_seat = room.seats.get(&session).is_some_and(|until| *until > self.now);
                    assert!(!has_seat, "the seat of session {session} is taken");
                    room.state.finish_call(false, self.now);
                }
            }
        }
    }

    fn finish_call(&mut self, key: u8, session: u64) {
        let is_ok = self.rng.u8(..10) < 7;
        let Some(room) = self.rooms.get_mut(&key) else { return };
        room.state.finish_call(is_ok, self.now);
        room.is_unsaved = true;
        if !is_ok {
            return;
        }
        let address = (key, room.number);
        if room.players.insert(session) {
            room.seats.remove(&session);
        }
        let rooms = self.sessions.get_mut(&session);
        let is_closed = rooms.is_none();
        let before = rooms.and_then(|rooms| rooms.enter(&"Table".into(), address, false));
        match room.state.enter(session) {
            Entered::New => self.entered += 1,
            Entered::AlreadyMember => {}
            Entered::HasLeft => {
                if let Some(rooms) = self.sessions.get_mut(&session) {
                    rooms.leave(&address);
                }
            }
        }
        if let Some(before) = before {
            self.leave(before, session, Left::Changed);
        }
        if is_closed {
            self.leave(address, session, Left::Closed);
        }
    }

    fn leave(&mut self, (key, number): Address, session: u64, why: Left) {
        if let Some(room) = self.rooms.get_mut(&key).filter(|room| room.number == number)
            && room.state.leave(session, why)
            && let Some(rooms) = self.sessions.get_mut(&session)
        {
            rooms.leave(&(key, number));
        }
    }

    fn close_session(&mut self) {
        let session = self.any_session();
        for room in self.sessions.remove(&session).unwrap().leave_where(|_| true) {
            self.leave(room, session, Left::Closed);
        }
        self.last_session += 1;
        self.sessions.insert(self.last_session, SessionRooms::default());
    }

    fn remove_member(&mut self) {
        let key = self.rng.u8(..KEYS);
        let Some(room) = self.rooms.get(&key) else { return };
        let (number, members) = (room.number, room.state.members());
        if let Some(member) = self.rng.choice(members) {
            self.leave((key, number), member, Left::Removed);
        }
    }

    /// A room reserves seats between two calls.
    fn reserve(&mut self) {
        let (key, time) = (self.rng.u8(..KEYS), Duration::from_secs(self.rng.u64(1..30)));
        let sessions: BTreeSet<u64> = (0..self.rng.u8(1..4)).map(|_| self.any_session()).collect();
        let Some(room) = self.rooms.get_mut(&key).filter(|room| room.turn.is_none()) else { return };
        let (users, until) = (sessions.iter().filter_map(u64::user).collect(), self.now + time);
        if !room.state.life.is_ending() && room.state.reserve(users, until, self.now).is_ok() {
            room.state.finish_call(true, self.now);
            room.seats.extend(sessions.into_iter().map(|session| (session, until)));
        }
    }

    /// The room ends. Calls that wait are made again, to the next room of this key.
    fn end(&mut self, key: u8, why: EndReason) {
        *self.ends.entry(why.name()).or_default() += 1;
        let room = self.rooms.get_mut(&key).unwrap();
        let (number, members) = (room.number, room.state.members());
        assert!(!room.is_unsaved || why != EndReason::Idle, "an idle room ends without its last changes");
        assert!(members.is_empty() || why == EndReason::Closed, "{why:?} ends a room with members");
        for member in members {
            self.leave((key, number), member, Left::Ended);
        }
        let mut room = self.rooms.remove(&key).unwrap();
        while let Some((leaver, _)) = room.state.next_left(self.now) {
            assert!(room.players.remove(&leaver));
            self.left += 1;
        }
        assert!(room.players.is_empty(), "the application still has {:?}", room.players);
        for session in room.calls {
            self.call(session, key);
        }
    }

    fn check(&self) {
        let mut seen = BTreeSet::new();
        for room in self.rooms.values() {
            let is_vacant =
                |(user, until): &(&u64, &Instant)| **until > self.now && !room.players.contains(*user);
            let seats = room.seats.iter().filter(is_vacant).count();
            let players = room.players.len();
            assert!(players + seats <= MEMBERS_MAX, "{players} players and {seats} reserved seats");
            for member in room.state.members() {
                assert!(room.players.contains(&member), "the application does not know member {member}");
                assert!(seen.insert(member), "session {member} is in two rooms");
            }
        }
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn no_room_exceeds_its_limit_and_no_member_remains_after_it_has_left() {
    let mut ends = BTreeMap::new();
    for seed in 0..30 {
        let mut world = World::new(seed, if seed % 3 == 0 { 1_000 } else { 100 });
        for step in 0..5_000 {
            world.step();
            if step % 500 == 499 {
                let key = world.rng.u8(..KEYS);
                if let Some(room) = world.rooms.get_mut(&key) {
                    room.state.life.handle(world.now, Event::End(EndReason::Closed));
                }
            }
            world.check();
        }
        // All sessions end, and time passes.
        for (session, mut rooms) in std::mem::take(&mut world.sessions) {
            for room in rooms.leave_where(|_| true) {
                world.leave(room, session, Left::Closed);
            }
        }
        for _ in 0..10_000 {
            let key = world.rng.u8(..KEYS);
            world.now += Duration::from_millis(100);
            if let Some(room) = world.rooms.get_mut(&key) {
                room.calls.clear();
            }
            world.work(key);
        }
        assert_eq!(world.rooms.len(), 0, "seed {seed}: rooms are left");
        assert_eq!(world.entered, world.left, "seed {seed}");
        assert!(world.entered > 100, "seed {seed}: only {} sessions have entered", world.entered);
        for (why, count) in world.ends {
            *ends.entry(why).or_insert(0) += count;
        }
    }
    assert_eq!(ends.keys().copied().collect::<Vec<_>>(), ["closed", "idle", "refused"], "{ends:?}");
}

#[test]
fn a_room_without_members_ends() {
    let start = Instant::now();
    let mut state = Model::new(MEMBERS_MAX, IDLE, start);
    let until = start + FIRST_CALL_TIME;
    assert_eq!(state.next(false, start), Next::Wait(Some(until)), "it was never called");
    assert_eq!(state.next(true, until), Next::Wait(None), "a call waits");
    assert_eq!(state.next(false, until), Next::End(EndReason::Idle));
    assert!(state.life.is_ending());
    // The last member stays for long, and the room for its time after that.
    let mut state = Model::new(MEMBERS_MAX, IDLE, start);
    state.enter(7);
    state.finish_call(true, start);
    let left_at = start + 100 * IDLE;
    assert_eq!(state.next(false, left_at), Next::Wait(None));
    state.leave(7, Left::Closed);
    state.next_left(left_at);
    assert_eq!(state.next(false, left_at), Next::Wait(Some(left_at + IDLE)));
}

#[test]
fn a_room_whose_first_call_fails_ends_at_once_unless_others_call_it() {
    let start = Instant::now();
    let mut state = Model::new(MEMBERS_MAX, IDLE, start);
    state.finish_call(false, start);
    assert_eq!(state.next(true, start), Next::Wait(None));
    state.finish_call(true, start);
    state.finish_call(false, start);
    assert_eq!(state.next(false, start), Next::Wait(Some(start + IDLE)), "it was used");
    let mut state = Model::new(MEMBERS_MAX, IDLE, start);
    state.finish_call(false, start);
    assert_eq!(state.next(false, start), Next::End(EndReason::Rejected));
}

#[test]
fn the_place_of_a_member_is_free_after_the_application_was_notified() {
    let now = Instant::now();
    let mut state = Model::new(1, IDLE, now);
    assert_eq!((state.admit(&7, now), state.enter(7)), (Ok(()), Entered::New));
    assert_eq!((state.admit(&7, now), state.enter(7)), (Ok(()), Entered::AlreadyMember));
    assert!(state.leave(7, Left::Removed) && !state.leave(7, Left::Closed), "it leaves once");
    assert!(state.admit(&8, now).is_err());
    assert_eq!(state.enter(7), Entered::HasLeft);
    assert_eq!(state.next_left(now), Some((7, Left::Removed)));
    assert!(state.admit(&8, now).is_ok());
}

#[test]
fn a_reserved_seat_is_free_for_its_user_until_it_is_used_or_its_time_is_over() {
    let start = Instant::now();
    let (until, mut state) = (start + IDLE, Model::new(3, IDLE, start));
    let users = |ids: &[u64]| ids.iter().filter_map(u64::user).collect();
    state.enter(1);
    assert!(state.reserve(users(&[2, 3, 4]), until, start).is_err(), "for all or for none");
    assert!(state.reserve(users(&[1, 2, 3]), until, start).is_ok(), "a member sits on its seat");
    assert!(state.reserve(users(&[3]), until, start).is_ok(), "it has one already");
    assert!(state.admit(&4, start).is_err() && state.admit(&2, start).is_ok());
    state.enter(2);
    assert!(state.admit(&4, start).is_err(), "one seat is not used yet");
    state.leave(1, Left::Closed);
    state.next_left(start);
    assert!(state.admit(&4, start).is_err(), "the seat outlasts the membership");
    assert!(state.admit(&4, until).is_ok());
    // A room with nothing but seats stays open for them, and for its idle time after that.
    let mut state = Model::new(3, IDLE, start);
    state.finish_call(true, start);
    state.reserve(users(&[1]), start + 2 * IDLE, start).unwrap();
    assert_eq!(state.next(false, start + IDLE), Next::Wait(Some(start + 2 * IDLE)));
    assert_eq!(state.next(false, start + 2 * IDLE), Next::Wait(Some(start + 3 * IDLE)));
}

#[test]
fn an_entering_call_keeps_its_own_place_when_it_reserves_seats() {
    let start = Instant::now();
    let (until, mut state) = (start + IDLE, Model::new(1, IDLE, start));
    let users = |ids: &[u64]| ids.iter().filter_map(u64::user).collect();
    state.admit(&1, start).unwrap();
    assert!(state.reserve(users(&[2]), until, start).is_err());
    state.reserve(users(&[1]), until, start).unwrap();
    state.enter(1);
    assert_eq!(state.taken(), 1);
    state.leave(1, Left::Closed);
    state.next_left(start);
    assert!(state.admit(&2, start).is_err() && state.admit(&1, start).is_ok());
    state.enter(1);
    assert_eq!(state.seats().count(), 0, "the next session has used it up");
}

#[test]
fn a_held_seat_keeps_its_user_through_a_move() {
    let now = Instant::now();
    let mut before = Model::new(1, IDLE, now);
    before.hold(&2, now).unwrap();
    assert_eq!(before.held_seats().collect::<Vec<_>>(), [(2, Some("2"))]);

    // The session 7 was an earlier one of this user.
    let mut after = Model::new(1, IDLE, now);
    after.restore_held(7, Some("2".into()));
    for (session, has_place) in [(3, false), (2, true)] {
        after.take_over_hold(&session, now);
        assert_eq!(after.has_place(&session, now), has_place, "session {session}");
    }
}

#[test]
fn a_user_who_has_entered_keeps_no_second_seat_for_an_earlier_session() {
    let now = Instant::now();
    let mut state = Model::new(3, IDLE, now);
    // The session 7 was an earlier one of the user 2.
    state.restore_held(7, Some("2".into()));
    state.hold(&3, now).unwrap();

    for (session, has_place) in [(2, true), (4, true), (5, false), (3, true)] {
        state.take_over_hold(&session, now);
        assert_eq!(state.admit(&session, now).is_ok(), has_place, "session {session}");
        if has_place {
            state.enter(session);
        }
    }
}

#[test]
fn a_session_that_gets_no_seat_does_not_cost_its_user_the_held_one() {
    let now = Instant::now();
    let mut state = Model::new(2, IDLE, now);
    state.restore_held(7, Some("2".into()));
    state.take_over_hold(&2, now);
    state.enter(3);

    state.take_over_hold(&4, now);
    assert!(!state.has_place(&4, now));
}

#[test]
fn a_lower_limit_cancels_the_held_seats_that_no_longer_fit() {
    let now = Instant::now();
    for (members_max, admitted) in [(0, [false, false]), (2, [true, false]), (3, [true, true])] {
        let mut state = Model::new(4, IDLE, now);
        state.enter(1);
        state.reserve(BTreeSet::from(["9".into()]), now + IDLE, now).unwrap();
        state.hold(&2, now).unwrap();
        state.hold(&3, now).unwrap();

        state.set_members_max(members_max, now);
        assert_eq!([2, 3].map(|id| state.has_place(&id, now)), admitted, "limit {members_max}");
        assert!(state.has_place(&1, now) && !state.has_place(&9, now), "limit {members_max}");
    }
}
