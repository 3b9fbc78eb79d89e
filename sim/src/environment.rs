//! The environment of a run: time, the event queue, random choices, the network, and the first error.
//!
//! Invariant: the same seed gives the same run on every machine. Nothing here reads a clock, and every order is random or defined.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::Message;
use fastrand::Rng;

use crate::bug::Bug;
use crate::checker::Checker;
use crate::client::ClientEvent;
use crate::member::MemberEvent;
use crate::plan::{Plan, TICK, Time};
use crate::world::Hang;

/// Number of last events that are kept for printing.
const EVENTS_KEPT: usize = 60;

/// Time until a new leader that is cut off loses its connections: it replicates only a part of its entries.
const LEAD_TIME_MAX: Time = 10 * TICK;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    /// An event of a member in this incarnation.
    Member(u64, u64, MemberEvent),
    /// A message arrives.
    Deliver(Box<Envelope>),
    /// A voter with an empty directory, in this incarnation, sends requests to the others.
    AskVoters(u64, u64),
    /// An event of a client.
    Client(usize, ClientEvent),
    /// A watcher reads events.
    Watcher(usize),
    /// A fault begins.
    Fault(Fault),
    /// The faults end.
    Calm,
    /// Checks that a command is completed.
    Probe,
    /// The run ends.
    FinalCheck,
}

/// Kinds of faults.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// A network partition begins.
    Cut,
    /// A leader is separated from the others.
    CutOff(u64),
    /// The network partition ends, unless a later one has begun.
    Heal,
    /// A member is paused.
    Pause,
    /// A client is paused.
    PauseClient,
    /// A member crashes.
    Crash,
    /// A member is restarted.
    Restart(u64),
    /// The disk of a member becomes full.
    Fill,
    /// The disk of a member has free space again.
    Free(u64),
    /// Disks stop finishing writes.
    Hang(Hang),
    /// Checks how the group copes with a hang, given the number of elections before it.
    CheckHang(Hang, usize),
    /// A new member joins the group.
    Join(u64),
    /// An operator makes an error with a voter.
    OperatorError,
    /// The error with the voter on this machine is corrected.
    Correct(u64),
    /// A transfer of leadership is requested.
    Transfer,
    /// A member loses its vote, or gets one.
    Change,
}

/// A message in the network.
#[derive(Debug, Clone)]
pub(crate) struct Envelope {
    pub(crate) from: u64,
    /// Machine of the sender.
    pub(crate) place: u64,
    /// Machine of the receiver.
    pub(crate) to_place: u64,
    /// Incarnation of the sender, which receives the result of a snapshot.
    pub(crate) life: u64,
    pub(crate) message: Message,
    /// Database of a snapshot.
    pub(crate) database: Option<Bytes>,
}

/// An error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wrong {
    /// The checker that found it.
    pub(crate) checker: &'static str,
    /// Description of the error.
    pub(crate) text: String,
}

/// The state of the environment.
#[derive(Debug)]
pub(crate) struct Environment {
    pub(crate) plan: Plan,
    pub(crate) bug: Option<Bug>,
    pub(crate) rng: Rng,
    pub(crate) now: Time,
    queue: BTreeMap<(Time, u64), Box<Event>>,
    scheduled: u64,
    /// Pairs of members whose messages are dropped.
    cut: BTreeSet<(u64, u64)>,
    /// End of the last partition.
    pub(crate) cut_until: Time,
    pub(crate) is_calm: bool,
    /// Waiting writes beyond which a leader proposes nothing, but still sends heartbeats.
    pub(crate) waiting_writes_max: usize,
    pub(crate) checker: Checker,
    pub(crate) wrong: Option<Wrong>,
    /// Number of the last request.
    requests: u64,
    trace: u64,
    /// The last events, if they are kept.
    events: Option<VecDeque<String>>,
    has_all_events: bool,
    pub(crate) messages: u64,
}

impl Environment {
    pub(crate) fn new(plan: Plan, bug: Option<Bug>, rng: Rng) -> Self {
        Self {
            plan,
            bug,
            rng,
            now: 0,
            queue: BTreeMap::new(),
            scheduled: 0,
            cut: BTreeSet::new(),
            cut_until: 0,
            is_calm: false,
            waiting_writes_max: usize::MAX,
            checker: Checker::default(),
            wrong: None,
            requests: 0,
            trace: 0,
            events: None,
            has_all_events: false,
            messages: 0,
        }
    }

    /// Sets which events are kept.
    pub(crate) fn keep_events(&mut self, has_all: bool) {
        self.events = Some(VecDeque::new());
        self.has_all_events = has_all;
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Removes the next event, and advances the time to it.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let ((at, _), event) = self.queue.pop_first()?;
        self.now = at;
        Some(*event)
    }

    pub(crate) fn schedule(&mut self, delay: Time, event: Event) {
        self.schedule_at(self.now + delay, event);
    }

    pub(crate) fn schedule_at(&mut self, at: Time, event: Event) {
        self.scheduled += 1;
        self.queue.insert((at, self.scheduled), Box::new(event));
    }

    pub(crate) fn draw(&mut self, range: &RangeInclusive<Time>) -> Time {
        self.rng.u64(range.clone())
    }

    pub(crate) fn happens(&mut self, share: f64) -> bool {
        share > 0.0 && self.rng.f64() < share
    }

    pub(crate) fn next_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// Records an error. Only the first one is kept.
    pub(crate) fn fail(&mut self, checker: &'static str, text: impl Into<String>) {
        let text = text.into();
        self.note(99, [0; 3], || format!("WRONG: {checker}: {text}"));
        self.wrong.get_or_insert(Wrong { checker, text });
    }

    /// Records the error of a checker.
    pub(crate) fn check(&mut self, found: Result<(), Wrong>) {
        if let Err(Wrong { checker, text }) = found {
            self.fail(checker, text);
        }
    }

    /// Records an event: numbers for the hash of the trace, and a text for the printed trace.
    pub(crate) fn note(&mut self, kind: u64, numbers: [u64; 3], text: impl FnOnce() -> String) {
        for number in [self.now, kind].into_iter().chain(numbers) {
            self.trace = (self.trace ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
        }
        if let Some(events) = &mut self.events {
            events.push_back(format!("{:>6} {}", self.now, text()));
            if events.len() > EVENTS_KEPT && !self.has_all_events {
                events.pop_front();
            }
        }
    }

    /// Hash of the trace. Equal runs have the same one.
    pub(crate) const fn trace(&self) -> u64 {
        self.trace
    }

    pub(crate) fn take_events(&mut self) -> Vec<String> {
        self.events.take().unwrap_or_default().into()
    }

    /// Separates some members from the others, in one direction or both.
    pub(crate) fn cut(&mut self) {
        let lonely = (1..=self.plan.members).filter(|_| self.rng.u8(0..3) == 0).collect();
        let is_one_way = self.happens(self.plan.one_way);
        self.separate(&lonely, is_one_way);
    }

    /// Separates a new leader from the others, at once or soon.
    pub(crate) fn cut_off(&mut self, leader: u64) {
        if self.rng.bool() {
            self.separate(&BTreeSet::from([leader]), false);
        } else {
            let delay = self.rng.u64(1..=LEAD_TIME_MAX);
            self.schedule(delay, Event::Fault(Fault::CutOff(leader)));
        }
    }

    /// Separates members from the others for a random time. This ends an earlier partition.
    pub(crate) fn separate(&mut self, lonely: &BTreeSet<u64>, is_one_way: bool) {
        self.cut_until = self.now + self.rng.u64(1..=self.plan.partitions.len_max);
        self.schedule_at(self.cut_until, Event::Fault(Fault::Heal));
        let members = self.plan.members;
        let is_out = self.rng.bool();
        self.cut.clear();
        for (from, to) in (1..=members).flat_map(|from| (1..=members).map(move |to| (from, to))) {
            let crosses = lonely.contains(&from) != lonely.contains(&to);
            if crosses && (!is_one_way || lonely.contains(&from) == is_out) {
                self.cut.insert((from, to));
            }
        }
        self.note(1, [lonely.iter().sum(), u64::from(is_one_way), u64::from(is_out)], || {
            format!("cut off {lonely:?}, one way {is_one_way}, outward {is_out}")
        });
    }

    /// Whether messages from one member reach another.
    pub(crate) fn connects(&self, one: u64, other: u64) -> bool {
        !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.note(2, [0; 3], || "the network is whole".to_owned());
    }

    /// Sends a message.
    pub(crate) fn send(&mut self, envelope: Envelope) {
        self.messages += 1;
        let from = envelope.from;
        let to = envelope.message.to;
        if self.cut.contains(&(from, to)) || self.happens(self.plan.drop) {
            self.lose(&envelope);
            return;
        }
        if envelope.database.is_none() && self.happens(self.plan.duplicate) {
            let delay = self.delay();
            self.schedule(delay, Event::Deliver(Box::new(envelope.clone())));
        }
        let delay = self.delay();
        self.schedule(delay, Event::Deliver(Box::new(envelope)));
    }

    /// Drops a message, and may report that to its sender.
    pub(crate) fn lose(&mut self, envelope: &Envelope) {
        let place = envelope.place;
        let life = envelope.life;
        let to = envelope.message.to;
        if envelope.database.is_some() {
            self.tell_sender(envelope, false);
        } else if self.happens(self.plan.report_lost) {
            let delay = self.delay();
            self.schedule(delay, Event::Member(place, life, MemberEvent::Unreachable(to)));
        }
    }

    /// Reports the result of a snapshot to its sender.
    pub(crate) fn tell_sender(&mut self, envelope: &Envelope, has_arrived: bool) {
        let place = envelope.place;
        let life = envelope.life;
        let to = envelope.message.to;
        let is_busy = self.happens(self.plan.busy);
        if is_busy && self.has(Bug::SnapshotReportLost) {
            return;
        }
        // A busy member receives the result later.
        let delay = self.delay() + if is_busy { self.rng.u64(20..=400) } else { 0 };
        self.schedule(delay, Event::Member(place, life, MemberEvent::SnapshotSent(to, has_arrived)));
    }

    fn delay(&mut self) -> Time {
        let straggles = self.happens(self.plan.straggle);
        let latency = self.plan.latency.clone();
        self.draw(&latency) + if straggles { self.rng.u64(20..=400) } else { 0 }
    }
}
