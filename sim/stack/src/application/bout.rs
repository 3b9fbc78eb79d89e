//! A ranked match that outlasts a crash: a saved room whose round ends by a deadline.
//!
//! A crash takes the room back to its last save, so its history is a tree. Each change is a numbered *step*,
//! which the room logs together with the previous one. Its state only names the latest step.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin::{
    App, CloseReason, Deferred, Error, Left, Msg, Result, Room, RoomToken, Rooms, Session, SessionId, Uid,
    service,
};
use serde::{Deserialize, Serialize, Serializer};

use crate::bug::Bug;
use crate::observation::{Change, InBout, Observation};
use crate::tokens::user_of;
use crate::trace;

/// The name of the service.
pub(crate) const BOUT: &str = "Bout";

/// The period of `tick`. A shorter one would make runs much slower.
pub(crate) const TICK: Duration = Duration::from_millis(500);

/// How long a seat is kept after a crash.
pub(crate) const REJOIN: Duration = Duration::from_secs(2);

/// Time from the result to the end of the room.
const CEREMONY: Duration = Duration::from_millis(1_500);

/// The last step of any bout. A process has one run.
static STEPS: AtomicU64 = AtomicU64::new(0);

/// Payload of `begin`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Begin {
    pub(crate) key: String,
    /// Time until the round ends.
    pub(crate) length: Duration,
    /// Whether the deadline's handler fails the first time.
    pub(crate) fails_once: bool,
}

/// Payload of `score`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Score {
    pub(crate) key: String,
}

/// The synchronized part.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) step: u64,
    /// The step at which the room was last created, loaded or moved.
    pub(crate) opening: u64,
    /// Simulated time of the last step or tick.
    pub(crate) changed_at: Duration,
}

#[derive(Serialize, Deserialize)]
struct Seat {
    /// When its session was last known to be a member.
    seen_at: Duration,
    /// Ticks on this node since then.
    #[serde(skip)]
    missed_ticks: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Bout {
    progress: Progress,
    seats: BTreeMap<SessionId, Seat>,
    fails_once: bool,
    /// When the value was written for the store or for a move.
    #[serde(serialize_with = "write_now")]
    packed_at: Duration,
}

fn write_now<S: Serializer>(_: &Duration, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    trace::now().serialize(serializer)
}

pub(crate) fn report(key: &str, seen: InBout) {
    trace::observe(Observation::Bout(key.to_owned(), seen));
}

/// Reports what the store has accepted from the room with this token.
pub(crate) fn report_save(key: &str, token: RoomToken, stored: Option<&[u8]>) {
    let text = String::from_utf8_lossy(stored.unwrap_or_default());
    let step = text
        .split_once("\"step\":")
        .and_then(|(_, rest)| rest.split(|next: char| !next.is_ascii_digit()).next()?.parse().ok());
    // A finished room has no value.
    let is_finished = stored.is_some() && step.is_none();
    report(key, if is_finished { InBout::Finished { token } } else { InBout::Stored { step } });
}

impl Bout {
    fn record(&mut self, room: &Room, change: Change) {
        let step = STEPS.fetch_add(1, Ordering::Relaxed) + 1;
        let after = std::mem::replace(&mut self.progress.step, step);
        self.progress.changed_at = trace::now();
        report(room.key(), InBout::Changed { step, after, change });
    }

    /// Responds with the latest step once the store has it.
    fn confirm(&self, room: &Room) -> Deferred<u64> {
        let saving = room.save();
        let step = self.progress.step;
        Deferred::new(async move {
            let is_saved = Bug::ConfirmedBeforeSave.is_planted() || saving.await;
            if is_saved { Ok(step) } else { Err(Error::unavailable("cannot save the bout")) }
        })
    }
}

// Each round is longer than `idle`, so only its deadline ends a bout that its players have abandoned.
#[service(room, saved = "2s", lingers = "1h", idle = "1s", members_max = 2)]
impl Bout {
    #[synced]
    fn progress(&self) -> Progress {
        self.progress
    }

    #[after_init]
    async fn arrive(&mut self, room: Room) {
        self.record(&room, Change::Opened { token: room.token(), packed_at: self.packed_at });
        self.progress.opening = self.progress.step;
    }

    #[request(internal, open, deferred)]
    async fn begin(&mut self, room: Room, Msg(begin): Msg<Begin>) -> Result<Deferred<u64>> {
        let length = if Bug::DeadlineEarly.is_planted() { begin.length - TICK } else { begin.length };
        if Bug::TimerForDeadline.is_planted() {
            room.set_timer("round", length, "Bout.decide", &())?;
        } else {
            room.set_deadline("round", length, "Bout.decide", &())?;
        }
        self.fails_once = begin.fails_once;
        self.record(&room, Change::Begun { length: begin.length });
        Ok(self.confirm(&room))
    }

    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        session: Session,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<()> {
        self.seats.insert(session.id(), Seat { seen_at: trace::now(), missed_ticks: 0 });
        self.record(&room, Change::Entered { session: session.id(), user: user_of(&user) });
        Ok(())
    }

    #[request(to = key, deferred)]
    async fn score(&mut self, room: Room, Msg(_score): Msg<Score>) -> Result<Deferred<u64>> {
        self.record(&room, Change::Scored);
        Ok(self.confirm(&room))
    }

    #[every("500ms")]
    async fn tick(&mut self, room: Room) {
        let now = trace::now();
        let members = room.members();
        self.progress.changed_at = now;
        for (id, seat) in &mut self.seats {
            if members.iter().any(|member| member.id() == *id && !member.is_closed()) {
                *seat = Seat { seen_at: now, missed_ticks: 0 };
            } else {
                seat.missed_ticks += 1;
                let host = trace::machine();
                report(room.key(), InBout::Absent { session: *id, ticks: seat.missed_ticks, host });
            }
        }
    }

    #[request(internal)]
    async fn decide(&mut self, room: Room) -> Result<()> {
        if std::mem::take(&mut self.fails_once) {
            return Err(Error::unavailable("the ratings are unavailable"));
        }
        room.set_deadline("end", CEREMONY, "Bout.finish", &())?;
        self.record(&room, Change::Decided);
        Ok(())
    }

    #[request(internal)]
    async fn finish(&mut self, room: Room) -> Result<()> {
        let before = self.progress;
        self.record(&room, Change::Ended);
        if Bug::LastStateNotSent.is_planted() {
            self.progress = before;
        }
        room.end();
        Ok(())
    }

    #[left]
    async fn leave(&mut self, room: Room, session: Session, why: Left) {
        let seen_at = self.seats.remove(&session.id()).map_or(Duration::ZERO, |seat| seat.seen_at);
        let has_lost_gate = session.close_reason() == Some(CloseReason::GateLost);
        self.record(&room, Change::Left { session: session.id(), why, has_lost_gate, seen_at });
    }

    #[shutdown]
    async fn shut_down(&mut self, room: Room) {
        self.record(&room, Change::ShutDown);
    }
}

pub(super) fn add_to(app: App) -> App {
    let rejoin = if Bug::SeatNotKept.is_planted() {
        REJOIN / 30
    } else if Bug::SeatNotFreed.is_planted() {
        REJOIN * 30
    } else {
        REJOIN
    };
    let begin = |rooms: Rooms, Msg(begin): Msg<Begin>| async move {
        let room = rooms.room(begin.key.as_str());
        room.call::<u64>("Bout.begin", &begin).await
    };
    app.rooms_as(BOUT, Bout::default, move |rooms| rooms.rejoin(rejoin)).route("Referee.begin", begin)
}
