//! Aligns two lists: pairs each new child with the old one that it is diffed against. The other children are
//! removed or inserted. Any alignment yields a correct patch, and a good one yields a short patch.
//!
//! `glance` accepts the common changes in place without any of this. For the rest of the list, one pass
//! pairs the children in order. Where they differ, `schedule` says whether to look for a shift and how far,
//! and `shifts` finds one that saves bytes by the estimates of `cost`. Children needn't be equal to pair up,
//! so a removal among moving entities is found too. `backward` repairs the pairs before a late find.
//!
//! Invariant: the work is linear in the lists' length. Nothing is hashed, so no input can cause collisions.

mod backward;
mod children;
mod cost;
mod glance;
mod schedule;
mod shifts;

use children::{Children, Cursor, Offsets};
pub(super) use glance::Glance;
use schedule::{Reach, Schedule};

/// What pairing by position must save besides one child, to replace an alignment.
const POSITION_MARGIN: usize = 32;

/// A line is given up after this many pairs that are worse than those that they would replace.
const SETBACKS_MAX: usize = 4;

/// An old and a new child that are diffed against each other, by their indexes.
#[derive(Debug, Clone, Copy)]
struct Pair {
    old: u32,
    new: u32,
    /// The estimated length of the op. It is 0 only for equal children.
    cost: u32,
}

impl Pair {
    /// A value is far shorter than 32 bits can count.
    const fn new(at: Cursor, cost: usize) -> Self {
        Self { old: at.old as u32, new: at.new as u32, cost: cost as u32 }
    }

    const fn at(self) -> Cursor {
        Cursor { old: self.old as usize, new: self.new as usize }
    }

    const fn is_before(self, at: Cursor) -> bool {
        (self.old as usize) < at.old && (self.new as usize) < at.new
    }
}

/// One op's worth of an alignment. Offsets count from the start of the aligned bytes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Keep,
    Change { old: usize, new: usize },
    Remove,
    Insert { new: usize },
}

/// An alignment. It can be reused, so that a value with many short lists allocates once.
#[derive(Debug, Default)]
pub(super) struct Alignment {
    offsets: Offsets,
    /// Both indexes increase.
    pairs: Vec<Pair>,
}

impl Alignment {
    /// Aligns the children in `old` and `new`.
    pub(super) fn align(&mut self, old: &[u8], new: &[u8]) {
        let children = self.offsets.index(old, new);
        self.pairs.clear();
        self.pairs.reserve(children.end().old.min(children.end().new));

        if pair_up(&children, &mut self.pairs) {
            prefer_positions(&children, &mut self.pairs);
        }
    }

    /// Calls `visit` for each step, in order.
    #[inline(always)]
    pub(super) fn for_each_step(&self, mut visit: impl FnMut(Step)) {
        let mut next = Cursor::default();
        for pair in self.pairs.iter().map(Some).chain([None]) {
            let at = pair.map_or_else(|| self.offsets.end(), |pair| pair.at());
            (next.old..at.old).for_each(|_| visit(Step::Remove));
            (next.new..at.new).for_each(|index| visit(Step::Insert { new: self.offsets.of_new(index) }));
            match pair {
                Some(Pair { cost: 0, .. }) => visit(Step::Keep),
                Some(_) => {
                    visit(Step::Change {
                        old: self.offsets.of_old(at.old),
                        new: self.offsets.of_new(at.new),
                    });
                }
                None => {}
            }
            next = at.ahead(1);
        }
    }
}

/// Fills `pairs`, and returns whether it has used a shift.
fn pair_up(children: &Children<'_>, pairs: &mut Vec<Pair>) -> bool {
    let end = children.end();
    let mut schedule = Schedule::new(end);
    let mut at = Cursor::default();
    // Where the last shift has left the previous line of pairs.
    let mut departure = None;
    while at.new < end.new || at.old < end.old {
        let equal_count = children.equal_count(at);
        pairs.extend((0..equal_count).map(|step| Pair::new(at.ahead(step), 0)));
        at = at.ahead(equal_count);
        children.earn(at);

        let has_pair = children.has_pair(at);
        let cost = if has_pair { children.cost(at, usize::MAX) } else { children.insertion_cost(at.new) };
        // Past the end of a list, only a shift that was a mistake can be undone.
        let reach = if has_pair {
            schedule.reach(cost, children.insertion_cost(at.new))
        } else {
            Some(Reach::Near(0))
        };
        let search = reach.map(|reach| shifts::Search { children, pairs, at, cost, reach });

        if let Some(target) = search.and_then(|search| search.best_shift(departure)) {
            departure = Some(at);
            let target_cost = children.cost(target, usize::MAX);
            backward::lead_to(children, pairs, target);
            pairs.push(Pair::new(target, target_cost));
            schedule.restart();
            at = target.ahead(1);
        } else if has_pair {
            pairs.push(Pair::new(at, cost));
            at = at.ahead(1);
        } else {
            break;
        }
    }
    departure.is_some()
}

/// Pairs the children by position instead if that is clearly shorter. In a close call the shifts stay,
/// because clients then keep the objects that have only shifted.
fn prefer_positions(children: &Children<'_>, pairs: &mut Vec<Pair>) {
    let end = children.end();
    let insertions = |from, to| (from..to).map(|index| children.insertion_cost(index)).sum::<usize>();
    let mut shifted_cost = end.old - pairs.len();
    let mut next = 0;
    for pair in pairs.iter() {
        shifted_cost += pair.cost as usize + insertions(next, pair.at().new);
        next = pair.at().new + 1;
    }
    shifted_cost += insertions(next, end.new);

    let count = end.old.min(end.new);
    let places = (0..count).map(|index| Cursor::default().ahead(index));
    let margin = POSITION_MARGIN + children.insertion_cost(end.new.saturating_sub(1));
    let mut cost = margin + end.old - count + insertions(count, end.new);
    for at in places.clone() {
        if cost >= shifted_cost {
            return;
        }
        cost += children.cost(at, shifted_cost - cost);
    }

    if cost < shifted_cost {
        pairs.clear();
        pairs.extend(places.map(|at| Pair::new(at, children.cost(at, 1))));
    }
}
