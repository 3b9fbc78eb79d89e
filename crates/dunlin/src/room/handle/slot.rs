//! The slot that holds a room's actor while its task waits, so that other threads can borrow it.
//!
//! Invariants: no application code runs under the lock. Once the task has asked for the actor, no caller can
//! borrow it until the task has had it.

use std::any::Any;
use std::mem;

use parking_lot::Mutex;

use crate::room::limits::BORROW_ATTEMPTS;

/// The actor, or unfinished work that owns it. Callers know the concrete type.
pub(in crate::room) type Occupant = Box<dyn Any + Send>;

#[derive(Default)]
pub(in crate::room) struct ActorSlot(Mutex<Place>);

#[derive(Default)]
enum Place {
    /// The task owns the actor, or has ended.
    #[default]
    Empty,
    Idle(Occupant),
    Lent,
    /// The actor is lent, and the task is waiting for it.
    Wanted,
    /// Only the task may take it.
    Reserved(Occupant),
}

/// What a borrower must do after returning the actor.
pub(in crate::room) enum Returned {
    Nothing,
    WakeTask,
    /// The task was aborted in the meantime.
    Drop(Occupant),
}

impl ActorSlot {
    pub(in crate::room) fn put(&self, actor: Occupant) {
        *self.0.lock() = Place::Idle(actor);
    }

    /// Takes the actor back for the task. If it is lent, returns `None`, and the borrower wakes the task
    /// later.
    pub(in crate::room) fn take(&self) -> Option<Occupant> {
        self.take_or(Place::Wanted)
    }

    /// Takes the actor for an ending task. If it is lent, the borrower has to drop it.
    pub(in crate::room) fn close(&self) -> Option<Occupant> {
        self.take_or(Place::Empty)
    }

    fn take_or(&self, otherwise: Place) -> Option<Occupant> {
        let mut place = self.0.lock();
        if let Place::Idle(occupant) | Place::Reserved(occupant) = mem::take(&mut *place) {
            return Some(occupant);
        }
        *place = otherwise;
        None
    }

    /// Borrows the actor if it is idle, of type `A`, and `is_ready`. While another caller has borrowed it,
    /// this spins for about as long as a quick call takes.
    pub(in crate::room) fn borrow<A: Any>(&self, is_ready: impl Fn(&A) -> bool) -> Option<Box<A>> {
        for _ in 0..BORROW_ATTEMPTS {
            let mut place = self.0.lock();
            match mem::replace(&mut *place, Place::Lent) {
                Place::Idle(actor) if actor.downcast_ref().is_some_and(&is_ready) => {
                    return actor.downcast().ok();
                }
                Place::Lent => drop(place),
                other => {
                    *place = other;
                    break;
                }
            }
            std::hint::spin_loop();
        }
        None
    }

    /// Returns the borrowed actor. Set `needs_task` if the room's task must continue the work.
    pub(in crate::room) fn give_back(&self, occupant: Occupant, needs_task: bool) -> Returned {
        let mut place = self.0.lock();
        match *place {
            Place::Lent if !needs_task => {
                *place = Place::Idle(occupant);
                Returned::Nothing
            }
            Place::Lent | Place::Wanted => {
                *place = Place::Reserved(occupant);
                Returned::WakeTask
            }
            Place::Empty | Place::Idle(_) | Place::Reserved(_) => Returned::Drop(occupant),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lent() -> (ActorSlot, Box<u8>) {
        let slot = ActorSlot::default();
        slot.put(Box::new(7_u8));
        assert_eq!(slot.borrow(|_: &u8| false), None);
        assert_eq!(slot.borrow(|_: &u16| true), None, "another type");
        let actor = slot.borrow(|_: &u8| true).unwrap();
        assert_eq!(slot.borrow(|_: &u8| true), None, "it is lent");
        (slot, actor)
    }

    #[test]
    fn a_task_that_has_asked_for_its_actor_gets_it_before_the_next_borrower() {
        let (slot, actor) = lent();
        assert!(matches!(slot.give_back(actor, false), Returned::Nothing));
        let actor = slot.borrow(|_: &u8| true).unwrap();
        assert!(slot.take().is_none());
        assert!(matches!(slot.give_back(actor, false), Returned::WakeTask));
        assert_eq!(slot.borrow(|_: &u8| true), None);
        assert_eq!(slot.take().unwrap().downcast_ref(), Some(&7_u8));
    }

    #[test]
    fn the_borrower_drops_the_actor_of_a_task_that_was_aborted() {
        let (slot, actor) = lent();
        assert!(slot.close().is_none());
        assert!(matches!(slot.give_back(actor, true), Returned::Drop(_)));
    }
}
