//! Clients: each has one request at a time, repeats it with the same number at any member, and gives up after some time.
//!
//! As in the registry's own client, a number is used once its command has a known result. A client that gives up a command continues as a new client.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_rafthost::driver::RequestId;
use dunlin_registry::limits::CLIENTS_MAX;
use dunlin_registry::store::{
    Answer, Answered, Command, Compare, Compared, KeyRange, KeyValue, LeaseGrant, Operation, Outcome, Put,
    Relation, StoreError, Txn, TxnOperation, TxnStep,
};

use crate::bug::Bug;
use crate::environment::{Environment, Event};
use crate::history::{Call, Input, Kept, Output};
use crate::member::{Ask, Member, MemberEvent};
use crate::plan::{Plan, Time};

mod lock;

pub(crate) use lock::LOCK;
use lock::{Next, Place};

/// An event of a client.
#[derive(Debug)]
pub(crate) enum ClientEvent {
    /// The pause before its next operation is over.
    Wake,
    /// Response to a request.
    Reply(RequestId, Reply),
    /// A request timed out.
    Timeout(RequestId),
    /// The pause before a retry is over.
    Again(RequestId),
}

/// Response of a member.
#[derive(Debug)]
pub(crate) enum Reply {
    /// Outcome of a command.
    Done(Outcome),
    /// The read entries, and the revision of the store.
    Got(Vec<KeyValue>, u64),
    /// No result.
    Rejected,
}

/// The purpose of a request.
#[derive(Debug, Clone)]
enum Want {
    /// An operation on a key of the history.
    Key(u64, Input),
    /// An operation on a lease.
    Lease(Operation),
    /// A read of the lock's queue.
    Queue,
}

/// The kind of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum About {
    /// Reads and writes keys of the history.
    Keys,
    /// Renews or abandons leases.
    Leases,
    /// Uses the lock.
    Lock,
}

/// The current operation of a client.
#[derive(Debug)]
struct Doing {
    want: Want,
    called: Time,
    tries: u32,
    /// The pending request, with the member that received it and the incarnation of that member.
    request: RequestId,
    asked: (u64, u64),
    /// Whether the client must register first, with a command that changes nothing.
    is_beginning: bool,
}

impl Doing {
    /// Whether the request must take effect only once, by its number.
    const fn is_command(&self) -> bool {
        !matches!(self.want, Want::Queue | Want::Key(_, Input::Get))
    }
}

/// A simulated client.
#[derive(Debug)]
pub(crate) struct Client {
    place: usize,
    /// Its id, and the number of its last command with a known result.
    number: u64,
    sequence: u64,
    about: About,
    lease: u64,
    in_queue: Place,
    member: u64,
    /// Known values of keys.
    seen: BTreeMap<u64, Option<u64>>,
    doing: Option<Doing>,
    /// Its operations, with the number of each command.
    pub(crate) calls: Vec<(Call, (u64, u64))>,
    /// Whether it has completed a command after the faults.
    pub(crate) is_served: bool,
    /// Time until which it is paused.
    pub(crate) paused_until: Time,
}

impl Client {
    pub(crate) fn new(place: usize, about: About) -> Self {
        Self {
            place,
            number: 0,
            sequence: 0,
            about,
            lease: 0,
            in_queue: Place::default(),
            member: 1,
            seen: BTreeMap::new(),
            doing: None,
            calls: Vec::new(),
            is_served: false,
            paused_until: 0,
        }
    }

    /// Handles an event.
    pub(crate) fn handle(&mut self, event: ClientEvent, members: &[Member], environment: &mut Environment) {
        let is_current = |request| self.doing.as_ref().is_some_and(|doing| doing.request == request);
        match event {
            ClientEvent::Wake if self.doing.is_none() && !environment.is_calm => {
                self.begin(members, environment);
            }
            ClientEvent::Wake => {}
            ClientEvent::Again(request) if is_current(request) => self.ask(members, environment),
            ClientEvent::Timeout(request) if is_current(request) => {
                self.forget(environment);
                let tries = self.doing.as_ref().map_or(0, |doing| doing.tries);
                if self.doing.as_ref().is_some_and(|doing| doing.is_beginning) {
                    // A copy of the first command could register the client again later.
                    self.number = environment.next_request();
                }
                if tries >= environment.plan.tries_max && !environment.is_calm {
                    self.give_up(environment);
                } else {
                    self.ask(members, environment);
                }
            }
            ClientEvent::Reply(request, Reply::Rejected) if is_current(request) => {
                let delay = environment.rng.u64(1..=20);
                environment.schedule(delay, Event::Client(self.place, ClientEvent::Again(request)));
            }
            ClientEvent::Reply(request, reply) if is_current(request) => {
                if !self.has_begun(&reply, members, environment) {
                    self.end(reply, environment);
                }
                if environment.is_calm && self.place == 0 && !self.is_served {
                    self.probe(members, environment);
                }
            }
            ClientEvent::Again(_) | ClientEvent::Timeout(_) | ClientEvent::Reply(..) => {}
        }
    }

    /// Begins a random operation.
    fn begin(&mut self, members: &[Member], environment: &mut Environment) {
        let want = match self.about {
            About::Keys => self.choose_of_key(environment),
            About::Leases => self.choose_of_lease(environment),
            About::Lock => match self.in_queue.next(environment) {
                Next::Execute(operation) => Want::Lease(operation),
                Next::Look => Want::Queue,
                Next::Work => {
                    self.rest(environment);
                    return;
                }
            },
        };
        self.begin_with(want, members, environment);
    }

    /// Begins the command that shows that the group works after the faults.
    pub(crate) fn probe(&mut self, members: &[Member], environment: &mut Environment) {
        if self.doing.is_none() {
            let value = environment.next_request();
            self.begin_with(Want::Key(1, Input::Put(value)), members, environment);
        }
    }

    fn begin_with(&mut self, want: Want, members: &[Member], environment: &mut Environment) {
        let called = environment.now;
        let request = 0;
        let asked = (0, 0);
        let mut doing = Doing { want, called, tries: 0, request, asked, is_beginning: false };

        if self.number == 0 {
            self.number = environment.next_request();
            self.sequence = 0;
        }
        doing.is_beginning =
            self.sequence == 0 && doing.is_command() && !environment.has(Bug::FirstCommandRepeated);
        self.doing = Some(doing);
        self.ask(members, environment);
    }

    /// Whether the response registers the client. Then its actual operation begins.
    fn has_begun(&mut self, reply: &Reply, members: &[Member], environment: &mut Environment) -> bool {
        let Some(doing) = &mut self.doing else { return false };
        if !doing.is_beginning {
            return false;
        }
        if matches!(reply, Reply::Done(Ok(_))) {
            doing.is_beginning = false;
            doing.tries = 0;
            self.sequence = 1;
        } else {
            self.number = environment.next_request();
        }
        self.ask(members, environment);
        true
    }

    fn choose_of_key(&self, environment: &mut Environment) -> Want {
        let key = environment.rng.u64(1..=environment.plan.keys);
        if environment.happens(environment.plan.reads) {
            return Want::Key(key, Input::Get);
        }
        // No value is written twice.
        let value = environment.next_request();
        let input = match environment.rng.u8(0..6) {
            0 => Input::Delete,
            1 | 2 => Input::Swap(self.seen.get(&key).copied().flatten(), value),
            _ => Input::Put(value),
        };
        Want::Key(key, input)
    }

    fn choose_of_lease(&self, environment: &mut Environment) -> Want {
        let lease = self.lease;
        Want::Lease(match environment.rng.u8(0..5) {
            _ if lease == 0 => {
                Operation::LeaseGrant(LeaseGrant { lease: 0, ttl_ms: environment.rng.u64(1_000..=2_000) })
            }
            0 => Operation::Put(Put { key: format!("lease/{lease}").into(), value: Bytes::new(), lease }),
            _ => Operation::LeaseKeepAlive(lease),
        })
    }

    /// Sends the current request to a member, with its number.
    fn ask(&mut self, members: &[Member], environment: &mut Environment) {
        let Some(doing) = &mut self.doing else { return };
        doing.tries += 1;
        if doing.tries == 1 || environment.is_calm || environment.happens(environment.plan.move_on) {
            self.member = environment.rng.u64(1..=environment.plan.members);
        }

        let asks = members.iter().find(|member| member.id == self.member);
        let life = asks.map_or(0, |member| member.life);
        doing.request = environment.next_request();
        doing.asked = (self.member, life);
        let request = doing.request;
        let place = self.place;

        let ask = match &doing.want {
            Want::Key(key, Input::Get) => Ask::Read(KeyRange::key(name_of(*key))),
            Want::Queue => Ask::Read(lock::queue()),
            _ if doing.is_beginning => Ask::Execute(Command {
                client: self.number,
                sequence: 1,
                operation: Some(Operation::Txn(Txn::default())),
                request,
            }),
            want => Ask::Execute(Command {
                client: self.number,
                sequence: self.sequence + 1,
                operation: Some(operation_of(want)),
                request,
            }),
        };

        environment.note(20, [u64::try_from(place).unwrap_or(0), request, self.member], || {
            format!("client {place} asks member {} as {request}: {ask:?}", self.member)
        });
        let delay = environment.rng.u64(0..=3);
        environment.schedule(delay, Event::Member(self.member, life, MemberEvent::Ask(place, request, ask)));
        let timeout = environment.plan.request_timeout;
        environment.schedule(timeout, Event::Client(place, ClientEvent::Timeout(request)));
    }

    /// Drops the pending request.
    fn forget(&self, environment: &mut Environment) {
        if let Some(Doing { request, asked: (member, life), .. }) = self.doing {
            environment.schedule(1, Event::Member(member, life, MemberEvent::Forget(request)));
        }
    }

    fn give_up(&mut self, environment: &mut Environment) {
        if let Some(doing) = self.doing.take() {
            self.give_up_on(&doing, environment);
        }
    }

    /// Ends an operation without a known result.
    fn give_up_on(&mut self, doing: &Doing, environment: &mut Environment) {
        if !doing.is_beginning {
            self.record(doing, None, Output::Open);
        }
        // A late result of that number must not be attributed to the next command.
        self.number = 0;
        self.in_queue = Place::default();
        self.rest(environment);
    }

    fn end(&mut self, reply: Reply, environment: &mut Environment) {
        self.forget(environment);
        let Some(doing) = self.doing.take() else { return };
        environment.note(21, [u64::try_from(self.place).unwrap_or(0), doing.request, 0], || {
            format!("client {} receives the response to {}: {reply:?}", self.place, doing.request)
        });

        match (&doing.want, &reply) {
            (Want::Queue, Reply::Got(queue, revision)) => {
                self.in_queue.see_queue(self.place, queue, *revision, environment);
            }
            (Want::Key(key, _), Reply::Got(entries, _)) => {
                let kept = kept_of(entries.first());
                self.seen.insert(*key, kept.map(|(value, _)| value));
                self.record(&doing, Some(environment.now), Output::Got(kept));
            }
            (Want::Key(..), Reply::Done(Ok(executed))) => {
                let output = output_of(executed);
                self.record(&doing, Some(environment.now), output);
            }
            (Want::Lease(operation), Reply::Done(outcome)) if self.about == About::Lock => {
                self.in_queue.see_done(operation, outcome);
            }
            (Want::Lease(operation), Reply::Done(outcome)) => self.see_lease(operation, outcome),
            _ => {}
        }

        if let Reply::Done(outcome) = reply {
            if is_forgotten(&outcome, &environment.plan) {
                // An earlier attempt may have been applied.
                self.give_up_on(&doing, environment);
                return;
            }
            self.sequence += 1;
            if let Err(error @ StoreError::SequenceGap { .. }) = outcome {
                environment.fail("numbers are known", format!("client {}: {error}", self.place));
            }
        }

        self.is_served |= environment.is_calm;
        self.rest(environment);
    }

    fn see_lease(&mut self, operation: &Operation, outcome: &Outcome) {
        match (operation, outcome) {
            (Operation::LeaseGrant(_), Ok(Answered { answer: Some(Answer::Lease(lease)), .. })) => {
                self.lease = *lease;
            }
            (_, Err(_)) => self.lease = 0,
            _ => {}
        }
    }

    fn rest(&self, environment: &mut Environment) {
        let think = environment.plan.think.clone();
        let mut delay = environment.draw(&think);
        if self.about == About::Leases {
            // Some leases are renewed for a long time, others are abandoned.
            delay += environment.rng.u64(0..=150);
        }
        environment.schedule(delay, Event::Client(self.place, ClientEvent::Wake));
    }

    fn record(&mut self, doing: &Doing, returned: Option<Time>, output: Output) {
        let Want::Key(key, input) = doing.want else { return };
        if input == Input::Get && output == Output::Open {
            return;
        }
        let call =
            Call { client: self.place, key, called: doing.called, returned, done_at: None, input, output };
        self.calls.push((call, (self.number, self.sequence + 1)));
    }

    /// Ends the current operation at the end of the run.
    pub(crate) fn close(&mut self) {
        if let Some(doing) = self.doing.take() {
            self.record(&doing, None, Output::Open);
        }
    }
}

/// Whether the store had forgotten the client. A late copy of its first command may have registered it again since: then the store expects
/// command 2. No other gap in the numbers is possible.
/// expects command 2. No other gap in the numbers is possible.
fn is_forgotten(outcome: &Outcome, plan: &Plan) -> bool {
    match outcome {
        Err(StoreError::ClientForgotten { .. }) => true,
        Err(StoreError::SequenceGap { last, .. }) => *last == 1 && plan.clients_max < CLIENTS_MAX,
        _ => false,
    }
}

fn name_of(key: u64) -> Bytes {
    format!("key/{key}").into()
}

fn value_of(value: u64) -> Bytes {
    value.to_be_bytes().to_vec().into()
}

fn kept_of(entry: Option<&KeyValue>) -> Kept {
    let entry = entry?;
    let value = entry.value[..].try_into().map_or(0, u64::from_be_bytes);
    Some((value, entry.version))
}

fn operation_of(want: &Want) -> Operation {
    let (key, input) = match want {
        Want::Lease(operation) => return operation.clone(),
        // It is only read.
        Want::Queue => return Operation::Delete(lock::queue()),
        Want::Key(key, input) => (name_of(*key), *input),
    };

    let put = |value| Put { key: key.clone(), value: value_of(value), lease: 0 };
    match input {
        Input::Put(value) => Operation::Put(put(value)),
        Input::Get | Input::Delete => Operation::Delete(KeyRange::key(key)),
        Input::Swap(from, to) => {
            let compared = from.map_or(Compared::Version(0), |from| Compared::Value(value_of(from)));
            let compare =
                Compare { key: key.clone(), relation: Relation::Equal.into(), compared: Some(compared) };
            let then = TxnOperation::from(TxnStep::Put(put(to)));
            Operation::Txn(Txn { compares: vec![compare], then: vec![then], otherwise: Vec::new() })
        }
    }
}

fn output_of(executed: &Answered) -> Output {
    match &executed.answer {
        Some(Answer::Put(was_there)) => Output::Put(*was_there),
        Some(Answer::Deleted(count)) => Output::Deleted(*count > 0),
        Some(Answer::Txn(response)) => Output::Swapped(response.has_held),
        _ => Output::Open,
    }
}
