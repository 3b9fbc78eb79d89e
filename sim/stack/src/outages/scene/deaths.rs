//! Runs a cell in which nodes die with the registry and the room store, and never return.

use std::time::Duration;

use super::Scene;
use crate::outages::cells::{Fault, NODES, Variant};
use crate::store::Obstacle;
use crate::trace;

/// Just under the least time that a lease can have left.
const LEAD: Duration = Duration::from_secs(3);

impl Scene {
    pub(super) fn play_with_deaths(&mut self) {
        let cell = self.cell;
        let dead = self.lowest_ids(cell.death_count());
        self.traffic.history.lock().dead.clone_from(&dead);
        for &node in &dead {
            trace::note(format!("DEATH of {}", NODES[node]));
            if cell.has_silent_death() {
                self.nodes[node].paused_until = Duration::MAX;
            } else {
                self.nodes[node].kill(self.now, Duration::ZERO);
            }
        }
        if cell.variant == Variant::VanishFirst {
            self.run_to(self.now + LEAD);
        }

        let obstacle = if cell.fault == Fault::Refusal { Obstacle::Down } else { Obstacle::Hung };
        self.store.obstruct(None, obstacle, cell.time);
        self.play();

        // The balancer finally closes its connections to a vanished machine. Other nodes still hear nothing.
        if cell.has_silent_death() {
            for &node in &dead {
                for other in NODES {
                    self.network.cut(NODES[node], other);
                }
                self.nodes[node].kill(self.now, Duration::ZERO);
            }
        }
    }

    /// A tie in the blame for a missing link goes to the higher ID, so that is the survivor's worst case.
    fn lowest_ids(&self, count: usize) -> Vec<usize> {
        let table = self.nodes[0].serving().expect("all nodes serve before the fault").cluster().nodes();
        let indexes = table.iter().filter_map(|record| NODES.iter().position(|name| *name == record.name));
        indexes.take(count).collect()
    }
}
