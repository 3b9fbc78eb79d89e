//! Client-side prediction: [`Inputs`] queues numbered inputs, which a tick takes in order at a capped rate.
//!
//! These types are plain fields of the application's room, so they move and are stored with it. Read next:
//! `inputs/queue.rs` for one member's queue, `inputs/history.rs` for lag compensation, and
//! `docs/protocol/inputs.md` for the protocol.

mod history;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::history::{History, Moment};
use self::queue::{Queue, WAITING_MAX};
use super::handle::{Room, TickTime, own_room};
use crate::serializer::{DeserializeError, SerializerKind};
use crate::session::{Session, SessionId};

/// The most steps per member in one [`Inputs::take`]. More would look like a jump to the other players.
const STEPS_MAX: usize = 2;
/// Numbers and times stay below this, so generated clients need no warning about JavaScript's integers.
#[cfg(feature = "schema")]
const EXACT_MAX: u64 = (1 << 53) - 1;

/// Input queues for a room whose clients predict their own movement. A handler pushes the inputs, one tick
/// takes them, and the synchronized part `inputs` confirms them along with their effects.
///
/// - If a connection drops, the player keeps moving for about a second, and the room applies those inputs
///   after the resume. An input that is lost between nodes is resent.
/// - A stalled browser or server causes a short pause and a catch-up.
/// - With a binary serializer, an input that can't be decoded fails its whole batch.
///
/// ```
/// use std::collections::BTreeMap;
///
/// use dunlin::{Confirmation, InputBatch, Inputs, Msg, Room, Session, SessionId, service};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Track {
///     places: BTreeMap<SessionId, f32>,
///     inputs: Inputs<f32>,
/// }
///
/// #[service(room)]
/// impl Track {
///     #[notify]
///     async fn steer(&mut self, session: Session, Msg(batch): Msg<InputBatch<f32>>) {
///         self.inputs.push(&session, batch);
///     }
///
///     #[every("50ms")]
///     async fn tick(&mut self, room: Room) {
///         for input in self.inputs.take(&room) {
///             *self.places.entry(input.member).or_default() += input.value.clamp(-1.0, 1.0);
///         }
///     }
///
///     #[synced]
///     fn inputs(&self, session: &Session) -> Confirmation {
///         self.inputs.confirmation(session)
///     }
/// }
/// ```
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Inputs<I> {
    queues: BTreeMap<SessionId, Queue<I>>,
    /// The period of the tick that takes the inputs, or 0 until it has run.
    period_ms: f64,
}

/// Consecutive inputs of one client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(bound = "I: schemars::JsonSchema"))]
#[serde(bound(deserialize = "I: DeserializeOwned"))]
#[non_exhaustive]
pub struct InputBatch<I> {
    /// Number of the first input. Those of a member count from 1.
    #[cfg_attr(feature = "schema", schemars(range(max = EXACT_MAX)))]
    pub first: u64,
    /// One for each step.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<I>"))]
    inputs: Vec<Sent<I>>,
    /// For each input, the time on the room's clock that the player saw, in milliseconds.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(inner(range(max = EXACT_MAX))))]
    pub seen: Vec<u64>,
}

/// An input or its decoding error. Rejecting the whole batch would stall the member forever, because the
/// client resends a batch until it is confirmed.
#[derive(Debug, Clone, PartialEq)]
struct Sent<I>(Result<I, DeserializeError>);

/// One step of one member, as returned by [`Inputs::take`] or [`Inputs::take_or`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Input<I> {
    /// The ID of the sending session. Use [`Room::member`] to look up the session and its user.
    pub member: SessionId,
    /// The input exactly as the client sent it. Validate it before you apply it.
    pub value: I,
    /// The time on the room's clock that the member claims to have seen, for [`History::at`]. Defaults to the
    /// current tick's time.
    pub seen: u64,
    /// Older inputs that missed their steps, oldest first. Only [`Inputs::take_or`] fills this. They are
    /// confirmed with this input, so apply their one-off actions, such as a shot, but not their movement.
    pub late: Vec<Self>,
}

/// What a predicting client needs together with each state.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Confirmation {
    /// Number of the last input that the state contains.
    #[cfg_attr(feature = "schema", schemars(range(max = EXACT_MAX)))]
    pub applied: u64,
    /// Duration of a step; 0 before the first tick.
    pub period_ms: f64,
}

impl<I> Inputs<I> {
    /// Queues a batch's new inputs. It ignores duplicates, inputs after a gap, and inputs that exceed the
    /// limit of 128 queued per member. The client resends anything that isn't confirmed.
    ///
    /// An input that can't be decoded as `I` is logged and becomes a step with no effect.
    pub fn push(&mut self, member: &Session, batch: InputBatch<I>) {
        if let Some(error) = batch.inputs.iter().find_map(|input| input.0.as_ref().err()) {
            member.app().call_log.unreadable_input(error, member);
        }

        let queue = self.queues.entry(member.id()).or_insert_with(Queue::new);
        queue.check_seat(|| own_room()?.watch_seat(member.id()));
        queue.push(batch);
    }

    /// Takes the inputs that are due, and drops the queues of sessions that aren't members. Call it from a
    /// single tick, once per run, and apply all results in that run.
    ///
    /// A member normally gets at most one input per tick. After a delay it catches up with two per tick, but
    /// it never gets more than a second ahead of a member that had an input in every tick.
    #[must_use = "the inputs count as applied"]
    pub fn take(&mut self, room: &Room) -> Vec<Input<I>> {
        let (tick, _) = self.begin_tick(room);
        let mut inputs = Vec::new();
        for (&member, queue) in &mut self.queues {
            queue.check_seat(|| room.watch_seat(member));
            inputs.extend(queue.take(tick, STEPS_MAX).map(|sent| Input::new(member, sent, tick)));
        }
        inputs
    }

    /// Same as [`take`](Self::take), but returns exactly one input per member, and calls `default` if none is
    /// due. That way gravity still applies to a player who hides the tab or withholds inputs.
    ///
    /// Delayed inputs add no steps. The member catches up by skipping them; you find them in [`Input::late`].
    #[must_use = "the inputs count as applied"]
    pub fn take_or(&mut self, room: &Room, mut default: impl FnMut(&Session) -> I) -> Vec<Input<I>> {
        let (tick, members) = self.begin_tick(room);
        let step = |member: &Session| {
            let input = |sent| Input::new(member.id(), sent, tick);
            let mut late = Vec::new();
            if let Some(queue) = self.queues.get_mut(&member.id()) {
                queue.check_seat(|| room.watch_seat(member.id()));
                late.extend(queue.take(tick, WAITING_MAX).map(input));
            }
            let current = late.pop().unwrap_or_else(|| input((default(member), None)));
            Input { late, ..current }
        };
        members.iter().map(step).collect()
    }

    /// Returns the value to send as the member's `inputs` part.
    #[must_use]
    pub fn confirmation(&self, member: &Session) -> Confirmation {
        let applied = self.queues.get(&member.id()).map_or(0, Queue::applied);
        Confirmation { applied, period_ms: self.period_ms }
    }

    /// Returns the current tick and the members, and drops the queues of all other sessions. A member that is
    /// expected back after a crash keeps its input numbers.
    fn begin_tick(&mut self, room: &Room) -> (TickTime, Vec<Session>) {
        let tick = room.tick();
        let members = room.members();
        self.period_ms = tick.period.div_duration_f64(std::time::Duration::from_millis(1));
        self.queues.retain(|id, _| members.binary_search_by_key(id, Session::id).is_ok());
        (tick, members)
    }
}

impl<I> Input<I> {
    fn new(member: SessionId, (value, seen): (I, Option<u64>), tick: TickTime) -> Self {
        Self { member, value, seen: seen.unwrap_or(tick.time), late: Vec::new() }
    }
}

impl<I> Default for Inputs<I> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), period_ms: 0.0 }
    }
}

impl<I> InputBatch<I> {
    /// Creates a batch without `seen` times, for tests and bots.
    #[must_use]
    pub fn new(first: u64, inputs: Vec<I>) -> Self {
        Self { first, inputs: inputs.into_iter().map(|input| Sent(Ok(input))).collect(), seen: Vec::new() }
    }
}

impl<I: Serialize> Serialize for Sent<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Ok(input) => input.serialize(serializer),
            Err(_) => serializer.serialize_unit(),
        }
    }
}

impl<'de, I: DeserializeOwned> Deserialize<'de> for Sent<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A binary format may not be able to find the end of a value without its type.
        if !deserializer.is_human_readable() {
            return I::deserialize(deserializer).map(|input| Self(Ok(input)));
        }
        let text = serde_json::Value::deserialize(deserializer)?.to_string();
        Ok(Self(SerializerKind::Json.deserialize(text.as_bytes())))
    }
}
