//! Bin packing of parties into equally sized teams. It sees only the ticket count per party size, so its cost
//! depends on the match size, not the queue length.

use std::collections::BTreeSet;

/// The party sizes in each team.
type Plan = Vec<Vec<usize>>;

/// The tickets with `len` players each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Supply {
    len: usize,
    available: usize,
    /// How many of the available ones must be in the match.
    required: usize,
}

pub(super) struct Packer {
    seats: usize,
    team_size: usize,
    /// Caches the arguments for which [`Self::pack`] has failed.
    dead_ends: BTreeSet<(usize, usize, Vec<Supply>)>,
}

impl Packer {
    pub(super) const fn new(count: usize, team_size: usize) -> Self {
        Self { seats: count.saturating_mul(team_size), team_size, dead_ends: BTreeSet::new() }
    }

    /// Takes `(party size, ticket count)` pairs in ascending order, and drops what no match could use.
    pub(super) fn supply(&self, counts: impl IntoIterator<Item = (usize, usize)>) -> Vec<Supply> {
        let fitting = counts.into_iter().filter(|(len, _)| (1..=self.team_size).contains(len));
        let capped = |(len, count): (usize, usize)| Supply {
            len,
            available: count.min(self.seats / len),
            required: 0,
        };
        fitting.map(capped).collect()
    }

    /// Requires one more ticket of `len` players, and returns a plan that includes all required tickets. If
    /// there is none, it returns `None` and rules out further tickets of this size.
    pub(super) fn require(&mut self, supply: &mut [Supply], len: usize) -> Option<Plan> {
        let index = supply.iter().position(|kind| kind.len == len && kind.required < kind.available)?;
        supply.get_mut(index)?.required += 1;
        let plan = self.pack(supply, self.seats, self.team_size);
        if plan.is_none() {
            let kind = supply.get_mut(index)?;
            kind.required -= 1;
            kind.available = kind.required;
        }
        plan
    }

    /// Fills the last `free` seats, team by team. The current team accepts no party larger than `len_max`.
    fn pack(&mut self, supply: &[Supply], free: usize, len_max: usize) -> Option<Plan> {
        let required: usize = supply.iter().map(|kind| kind.len * kind.required).sum();
        let available: usize = supply.iter().map(|kind| kind.len * kind.available).sum();
        if !(required..=available).contains(&free) {
            return None;
        }
        if free == 0 {
            return Some(Vec::new());
        }

        let arguments = (free, len_max, supply.to_vec());
        if self.dead_ends.contains(&arguments) {
            return None;
        }

        let free_in_team = (free - 1) % self.team_size + 1;
        // Teams are interchangeable, so a new team can always start with the largest required party.
        let largest = supply.iter().rfind(|kind| kind.required > 0).map(|kind| kind.len);
        let first = if free_in_team == self.team_size { largest } else { None };
        for (index, &Supply { len, available, required }) in supply.iter().enumerate().rev() {
            if available == 0 || len > free_in_team.min(len_max) || first.is_some_and(|first| first != len) {
                continue;
            }

            let mut rest = supply.to_vec();
            let taken = Supply { len, available: available - 1, required: required.saturating_sub(1) };
            *rest.get_mut(index)? = taken;
            let ends_team = len == free_in_team;
            let next_max = if ends_team || first.is_some() { self.team_size } else { len };
            if let Some(mut plan) = self.pack(&rest, free - len, next_max) {
                if ends_team {
                    plan.insert(0, Vec::new());
                }
                plan.first_mut()?.insert(0, len);
                return Some(plan);
            }
        }

        self.dead_ends.insert(arguments);
        None
    }
}
