//! Watchers: each reads events from a revision on, at one member after another, and must receive every event once and in order.

use dunlin_registry::store::KeyRange;

use crate::bug::Bug;
use crate::environment::{Environment, Event};
use crate::machine::Machine;
use crate::member::Member;

/// Events that are read at a time.
const EVENTS_MAX: usize = 4;

/// A simulated watcher.
#[derive(Debug)]
pub(crate) struct Watcher {
    place: usize,
    member: u64,
    /// Incarnation of the member in which the watch began.
    life: u64,
    range: KeyRange,
    /// Revision from which the member's watch continues.
    next: u64,
    /// All events before this revision were received.
    seen: u64,
}

impl Watcher {
    pub(crate) fn new(place: usize, range: KeyRange) -> Self {
        Self { place, member: 1, life: 0, range, next: 1, seen: 1 }
    }

    /// Reads the available events, and checks them.
    pub(crate) fn look(&mut self, members: &[Member], environment: &mut Environment) {
        let delay = environment.rng.u64(1..=40);
        environment.schedule(delay, Event::Watcher(self.place));

        if environment.rng.u8(0..10) == 0 {
            self.member = environment.rng.u64(1..=environment.plan.members);
            self.life = 0;
        }
        let Some(member) = members.iter().find(|member| member.id == self.member) else { return };
        let store = match member.store().and_then(Machine::registry) {
            Some(store) if member.paused_until <= environment.now => store,
            _ => {
                self.life = 0;
                return;
            }
        };

        if self.life != member.life {
            // A new watch continues at the end of the last one.
            self.life = member.life;
            self.next = self.seen;
            if environment.has(Bug::WatchSkips) {
                self.next = store.revision() + 1;
            }
            if environment.has(Bug::WatchGoesBack) {
                self.next = self.next.min(store.revision() + 1);
            }
        }

        match store.events_since(self.next, &self.range, EVENTS_MAX) {
            Ok((events, next)) => {
                self.check(&events, next, environment);
                self.next = next;
            }
            // A real client would read all keys again.
            Err(compacted) if compacted.compacted >= self.next => {
                self.next = store.revision() + 1;
                self.seen = self.next;
            }
            Err(compacted) => {
                let text = format!("watcher {} asks from {}: {compacted}", self.place, self.next);
                environment.fail("watches see every event once", text);
            }
        }
    }

    fn check(&mut self, events: &[dunlin_registry::store::Event], next: u64, environment: &mut Environment) {
        environment.note(30, [self.member, self.next, next], || {
            format!("watcher {} sees {} events from {} to {next}", self.place, events.len(), self.next)
        });

        let mut seen = self.seen;
        for of_revision in events.chunk_by(|one, other| one.revision() == other.revision()) {
            let Some(revision) = of_revision.first().map(dunlin_registry::store::Event::revision) else {
                continue;
            };
            let expected = environment.checker.event_from(seen, &self.range);
            if expected != Some(revision) {
                let text = format!(
                    "watcher {} sees revision {revision}, and {expected:?} is what comes next",
                    self.place
                );
                environment.fail("watches see every event once", text);
                return;
            }
            if environment.checker.events_at(revision, &self.range) != of_revision {
                let text = format!("watcher {} sees other events of revision {revision}", self.place);
                environment.fail("watches see every event once", text);
                return;
            }
            seen = revision + 1;
        }

        // There are no earlier events.
        if let Some(missed) = environment.checker.event_from(seen, &self.range)
            && missed < next
        {
            let text = format!("watcher {} goes on from {next} and has not seen {missed}", self.place);
            environment.fail("watches see every event once", text);
        }
        self.seen = seen.max(next);
    }
}
