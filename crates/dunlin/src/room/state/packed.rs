//! The serialized form of a room, for moves and stores. `codec.rs` writes and reads it.
//!
//! It is exchanged with other versions of dunlin, so new fields need `#[serde(default)]`.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin_ids::SessionId;
use serde::{Deserialize, Serialize};

use super::presence::Player;
use super::ticket::Creator;
use crate::context::ms;
use crate::room::limits::PAST_TIMELINES_MAX;
use crate::serializer::exact::is_tagged;
use crate::service::Clearance;
use crate::session::Session;

/// A room's value, together with the framework's state for the room.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::room) struct PackedRoom<V> {
    /// `codec.rs` relies on this being the first field.
    pub(in crate::room) value: V,
    /// Version of the value's type, if it is greater than 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) version: Option<u32>,
    pub(in crate::room) members: Vec<PackedMember>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(in crate::room) spectators: BTreeSet<SessionId>,
    pub(in crate::room) members_max: usize,
    /// Time until each tick, in the order in which the ticks are defined.
    pub(in crate::room) tick_waits: Vec<Duration>,
    pub(in crate::room) scheduled: Vec<PackedCall>,
    /// Users with reserved seats, each with the remaining time.
    #[serde(default)]
    pub(in crate::room) seats: Vec<(String, Duration)>,
    /// Rooms that the first releases stored lack this.
    #[serde(default)]
    pub(in crate::room) entry: Option<PackedEntry>,
    /// The number of the room's `Identity`. The framework's own rooms and those of releases 0.1.x have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) identity: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) creator: Option<Box<Creator>>,
    /// Unset for a room that outlives its members, as all that releases 0.1.x stored do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::room) ends_when_idle: bool,
    /// Set if `Room::end` was called, but the last hooks haven't run. The room then ends as soon as it opens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::room) is_closed: bool,
    /// The framework's own rooms have none, nor do those that releases 0.1.x stored without `rejoin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) opening: Option<Opening>,
    /// The timelines that led to `opening`, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::room) past_timelines: Vec<PastTimeline>,
    /// Set if the room is finished, in which case it has no value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) finished: Option<Finished>,
    /// Time until the next save. Only set for a move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) save_wait: Option<Duration>,
    /// Only set for a move, and only if the room has synchronized state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) sync: Option<PackedSync>,
    /// Only set for a move, and never stored: the payloads may contain passwords.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::room) clearances: Vec<(SessionId, Clearance)>,
    /// The sessions for which the room holds a seat during their switch, with their users. Only set for a
    /// move.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::room) held: Vec<(SessionId, Option<String>)>,
    /// The whole room in format 2. Releases 0.1.x could save a room in both formats, and this is only read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) exact: Option<String>,
}

/// The sync state of a moving room. It omits the patch bases, so the next host can have different parts.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::room) struct PackedSync {
    pub(in crate::room) stream: u32,
    /// The room's clock.
    pub(in crate::room) time_ms: u64,
    /// The members that have subscribed to the state.
    pub(in crate::room) members: BTreeSet<SessionId>,
}

/// The room's list entry.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::room) struct PackedEntry {
    /// The value from `set_info`, as JSON.
    pub(in crate::room) info: String,
    /// Releases 0.1.x require this, and have no `visibility`.
    is_listed: bool,
    #[serde(default)]
    visibility: Option<Visibility>,
    /// Whether a matchmaker has offered the room.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::room) is_offered: bool,
    pub(in crate::room) age: Duration,
}

/// What a room has said about appearing in lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::room) enum Visibility {
    /// Not listed, until the room gets information or a matchmaker's first reservation.
    Undecided,
    Listed,
    /// Not listed, even then.
    Hidden,
}

impl PackedEntry {
    pub(in crate::room) fn new(info: String, visibility: Visibility, age: Duration) -> Self {
        let is_listed = visibility == Visibility::Listed;
        Self { info, is_listed, visibility: Some(visibility), is_offered: false, age }
    }

    pub(in crate::room) fn visibility(&self) -> Visibility {
        // Releases 0.1.x listed rooms by default, so only information shows that a room asked for it.
        self.visibility.unwrap_or(match (self.is_listed, self.info.as_str()) {
            (false, _) => Visibility::Hidden,
            (true, "null") => Visibility::Undecided,
            (true, _) => Visibility::Listed,
        })
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::room) struct PackedMember {
    pub(in crate::room) session: SessionId,
    /// The member's user, which the application needs if the session closes during the move.
    pub(in crate::room) uid: Option<String>,
    /// The time that an expected member has left to return. Such a member doesn't follow the room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) wait: Option<Duration>,
    /// Whether `#[dropped]` has run for the member's player, and `#[reconnected]` hasn't since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::room) is_dropped: bool,
}

impl PackedMember {
    pub(in crate::room) fn of(member: &Session) -> Self {
        let uid = member.uid().map(|uid| uid.to_string());
        Self { session: member.id(), uid, wait: None, is_dropped: false }
    }

    pub(in crate::room) fn player(&self) -> Player {
        Player::new(self.session.get(), self.uid.as_deref().map(Into::into))
    }
}

/// The start of a room's timeline: its creation, its last load from a store, or a move without followers.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(in crate::room) struct Opening {
    pub(in crate::room) id: u64,
    /// The room's clock in the save that was loaded.
    pub(in crate::room) time_ms: u64,
}

impl Opening {
    /// Creates a timeline that starts at `time` on the room's clock.
    pub(in crate::room) fn at(time: Duration) -> Self {
        Self { id: fastrand::u64(..), time_ms: ms(time) }
    }
}

/// A timeline that ended when a new one began from one of its packed states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::room) struct PastTimeline {
    /// The ID of its [`Opening`].
    pub(in crate::room) id: u64,
    /// The room's clock in that state.
    pub(in crate::room) kept_until_ms: u64,
}

/// What remains of a room that lingers after it has ended.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::room) struct Finished {
    /// When it is dropped, in Unix milliseconds.
    pub(in crate::room) until_ms: u64,
    /// The remaining time when this was written.
    pub(in crate::room) wait: Duration,
    pub(in crate::room) states: Vec<FinalState>,
    /// The members that may not know of the end yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::room) absent: Vec<PackedMember>,
}

/// A snapshot from the last round, and the members that share it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::room) struct FinalState {
    pub(in crate::room) members: Vec<PackedMember>,
    pub(in crate::room) push: Vec<u8>,
}

impl Finished {
    /// Returns a former member's final state, or else that of another session of its user.
    pub(in crate::room) fn state_of(&self, session: SessionId, user: Option<&str>) -> Option<&[u8]> {
        let find = |is_meant: &dyn Fn(&PackedMember) -> bool| {
            let is_own = |member: &PackedMember| member.uid.as_deref() == user && is_meant(member);
            self.states.iter().find(|state| state.members.iter().any(is_own))
        };
        let state = find(&|member| member.session == session).or_else(|| find(&|_| user.is_some()))?;
        Some(&state.push)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::room) struct PackedCall {
    /// Set for a timer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) name: Option<String>,
    pub(in crate::room) wait: Duration,
    pub(in crate::room) route: String,
    pub(in crate::room) body: Vec<u8>,
    /// Set for a deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) deadline: Option<PackedDeadline>,
}

/// What a deadline adds to a timer.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::room) struct PackedDeadline {
    pub(in crate::room) failures: u32,
    /// The wall-clock time from which `wait` counts, in Unix milliseconds.
    pub(in crate::room) saved_at_ms: u64,
    /// The whole delay of a turn deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::room) turn: Option<Duration>,
}

impl<V> PackedRoom<V> {
    /// Whether the room has what format 1 can't express: a version, or tags in the list information or in a
    /// scheduled call.
    pub(super) fn needs_format_2(&self) -> bool {
        self.version.is_some()
            || self.entry.as_ref().is_some_and(|entry| is_tagged(entry.info.as_bytes()))
            || self.scheduled.iter().any(|call| is_tagged(&call.body))
    }

    /// The room's clock when it was packed.
    pub(in crate::room) fn time(&self) -> Duration {
        self.entry.as_ref().map_or(Duration::ZERO, |entry| entry.age)
    }

    /// Removes what changes in any room as time passes. A countdown that decides something stays.
    pub(super) fn without_clocks(mut self) -> Self {
        self.tick_waits.clear();
        self.save_wait = None;
        if let Some(entry) = &mut self.entry {
            entry.age = Duration::ZERO;
        }

        // A deadline keeps its wall-clock time however old its save is, unless a turn is paused.
        for call in &mut self.scheduled {
            if let Some(deadline) = call.deadline.as_mut()
                && deadline.turn.is_none()
            {
                let due_ms = std::mem::take(&mut deadline.saved_at_ms).saturating_add(ms(call.wait));
                call.wait = Duration::from_secs(due_ms / 1_000);
            }
        }
        self
    }

    /// Returns the past timelines of a room that begins a new one from this state.
    pub(in crate::room) fn timelines_until_now(&self) -> Vec<PastTimeline> {
        let mut timelines = self.past_timelines.clone();
        if let Some(Opening { id, .. }) = self.opening {
            timelines.push(PastTimeline { id, kept_until_ms: ms(self.time()) });
        }
        timelines.split_off(timelines.len().saturating_sub(PAST_TIMELINES_MAX))
    }

    /// The number of sessions that should follow the room to its next host.
    pub(in crate::room) fn follower_count(&self) -> usize {
        self.members.iter().filter(|member| member.wait.is_none()).count() + self.spectators.len()
    }

    pub(super) fn with_value<W>(self, value: W) -> PackedRoom<W> {
        PackedRoom {
            value,
            version: self.version,
            members: self.members,
            spectators: self.spectators,
            members_max: self.members_max,
            tick_waits: self.tick_waits,
            scheduled: self.scheduled,
            seats: self.seats,
            entry: self.entry,
            identity: self.identity,
            creator: self.creator,
            ends_when_idle: self.ends_when_idle,
            is_closed: self.is_closed,
            opening: self.opening,
            past_timelines: self.past_timelines,
            finished: self.finished,
            save_wait: self.save_wait,
            sync: self.sync,
            clearances: self.clearances,
            held: self.held,
            exact: self.exact,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_deadlines_expected_members_and_final_states_are_read() {
        let running = r#"{"value":7,"members_max":2,"tick_waits":[],"opening":{"id":9,"time_ms":1500},
            "members":[{"session":"41","uid":"ann","wait":{"secs":3,"nanos":0}}],
            "scheduled":[{"name":"round","wait":{"secs":5,"nanos":0},"route":"Match.finish","body":[50],
            "deadline":{"failures":2,"saved_at_ms":1800000000000}}]}"#;
        let room: PackedRoom<u8> = serde_json::from_str(running).unwrap();
        let deadline = room.scheduled[0].deadline.as_ref().unwrap();
        assert_eq!((deadline.failures, deadline.saved_at_ms), (2, 1_800_000_000_000));
        assert_eq!(deadline.turn, None);
        let turn = r#"{"failures":0,"saved_at_ms":1800000000000,"turn":{"secs":30,"nanos":0}}"#;
        assert_eq!(serde_json::from_str::<PackedDeadline>(turn).unwrap().turn, Some(Duration::from_secs(30)));
        assert_eq!(room.members[0].wait, Some(Duration::from_secs(3)));
        assert_eq!(room.opening.map(|opening| (opening.id, opening.time_ms)), Some((9, 1_500)));

        let finished = r#"{"value":null,"version":4294967295,"members":[],"members_max":2,"tick_waits":[],
            "scheduled":[],"finished":{"until_ms":1800000600000,"wait":{"secs":600,"nanos":0},
            "states":[{"members":[{"session":"41","uid":"ann"}],"push":[1,2]}]}}"#;
        let finished = serde_json::from_str::<PackedRoom<()>>(finished).unwrap().finished.unwrap();
        assert_eq!(finished.until_ms, 1_800_000_600_000);
        assert_eq!(finished.state_of(SessionId::NONE, Some("ann")), Some(&[1, 2][..]));
    }

    #[test]
    fn a_stored_member_is_dropped_only_if_it_says_so() {
        let stored = r#"[{"session":"41","uid":"ann"},{"session":"42","uid":null,"is_dropped":true}]"#;
        let [ann, guest]: [PackedMember; 2] = serde_json::from_str(stored).unwrap();
        assert_eq!((ann.player(), ann.is_dropped), (Player::User("ann".into()), false));
        assert_eq!((guest.player(), guest.is_dropped), (Player::Guest { session: 42 }, true));
    }

    #[test]
    fn a_stored_room_is_closed_only_if_it_says_so() {
        // This text follows the serializer's code. It wasn't taken from a store.
        for (field, expected) in [("", false), (r#","ends_when_idle":true,"is_closed":true"#, true)] {
            let stored = format!(
                r#"{{"value":7,"members":[],"members_max":2,"tick_waits":[],"scheduled":[],"seats":[],
                "entry":null{field}}}"#
            );
            let room: PackedRoom<u8> = serde_json::from_str(&stored).unwrap();
            assert_eq!((room.value, room.is_closed), (7, expected), "{stored}");
        }
    }

    #[test]
    fn stored_past_timelines_are_read_and_a_load_keeps_the_latest() {
        let stored = r#"{"value":7,"members":[],"members_max":2,"tick_waits":[],"scheduled":[],
            "entry":{"info":"null","is_listed":true,"age":{"secs":4,"nanos":0}},
            "opening":{"id":9,"time_ms":1500},"past_timelines":[{"id":8,"kept_until_ms":1500}]}"#;
        let mut room: PackedRoom<u8> = serde_json::from_str(stored).unwrap();
        let first = PastTimeline { id: 8, kept_until_ms: 1_500 };
        let second = PastTimeline { id: 9, kept_until_ms: 4_000 };
        assert_eq!(room.timelines_until_now(), [first, second]);

        room.past_timelines = vec![first; PAST_TIMELINES_MAX];
        assert_eq!(room.timelines_until_now()[PAST_TIMELINES_MAX - 1..], [second]);
    }

    #[test]
    fn a_stored_room_is_listed_only_if_it_has_asked_for_that() {
        for (fields, expected) in [
            (r#""info":"null","is_listed":true"#, Visibility::Undecided),
            (r#""info":"{}","is_listed":true"#, Visibility::Listed),
            (r#""info":"{}","is_listed":false"#, Visibility::Hidden),
            (r#""info":"null","is_listed":false,"visibility":"undecided""#, Visibility::Undecided),
            (r#""info":"null","is_listed":true,"visibility":"listed""#, Visibility::Listed),
            (r#""info":"null","is_listed":false,"visibility":"hidden""#, Visibility::Hidden),
        ] {
            let stored = format!(r#"{{{fields},"age":{{"secs":4,"nanos":0}}}}"#);
            let entry: PackedEntry = serde_json::from_str(&stored).unwrap();
            assert_eq!(entry.visibility(), expected, "{stored}");
        }
    }

    #[test]
    fn a_stored_room_was_offered_by_a_matchmaker_only_if_it_says_so() {
        for (field, expected) in [("", false), (r#""is_offered":true,"#, true)] {
            let stored = format!(r#"{{{field}"info":"{{}}","is_listed":true,"age":{{"secs":4,"nanos":0}}}}"#);
            let entry: PackedEntry = serde_json::from_str(&stored).unwrap();
            assert_eq!(entry.is_offered, expected, "{stored}");
        }
    }

    #[test]
    fn a_stored_finish_deadline_keeps_its_name_and_route() {
        let stored = r#"{"value":7,"members":[],"members_max":2,"tick_waits":[],"scheduled":[
            {"name":"$finish","wait":{"secs":5,"nanos":0},"route":"Match.finish","body":[110,117,108,108],
            "deadline":{"failures":0,"saved_at_ms":1800000000000}}]}"#;
        let room: PackedRoom<u8> = serde_json::from_str(stored).unwrap();
        let call = &room.scheduled[0];
        assert_eq!((call.name.as_deref(), &*call.route), (Some("$finish"), "Match.finish"));
        assert!(call.deadline.is_some());
    }

    #[test]
    fn a_stored_timer_keeps_its_name_and_its_call() {
        let stored = r#"{"value":7,"members":[],"members_max":2,"tick_waits":[],"scheduled":[
            {"wait":{"secs":1,"nanos":0},"route":"Table.end","body":[49]},
            {"name":"turn","wait":{"secs":5,"nanos":0},"route":"Table.pass","body":[50]}]}"#;
        let room: PackedRoom<u8> = serde_json::from_str(stored).unwrap();
        let names: Vec<_> = room.scheduled.iter().map(|call| call.name.as_deref()).collect();
        assert_eq!((names, room.needs_format_2()), (vec![None, Some("turn")], false));

        let timer = &room.scheduled[1];
        assert_eq!((timer.wait, &*timer.route), (Duration::from_secs(5), "Table.pass"));
        assert_eq!(timer.body, [50]);
    }
}
