//! Counts a pool's running and waiting statements, and exports them as metrics.

use dunlin::metrics;
use parking_lot::Mutex;

pub(crate) struct Usage {
    /// The value of the label `pool`.
    name: &'static str,
    connections_max: usize,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    waiting: u32,
    running: u32,
}

/// Counts a statement until it is dropped.
pub(crate) struct Ticket<'a> {
    usage: &'a Usage,
    is_running: bool,
}

impl Usage {
    pub(crate) fn new(name: &'static str, connections_max: usize) -> Self {
        Self { name, connections_max, counts: Mutex::default() }
    }

    pub(crate) const fn connections_max(&self) -> usize {
        self.connections_max
    }

    /// The number of statements that have a connection.
    pub(crate) fn running(&self) -> usize {
        self.counts.lock().running as usize
    }

    /// Counts a statement as waiting for a connection.
    pub(crate) fn enqueue(&self) -> Ticket<'_> {
        self.change(|counts| counts.waiting += 1);
        Ticket { usage: self, is_running: false }
    }

    /// Sets all gauges each time, because a node installs its recorder after it has created its store.
    fn change(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        change(&mut counts);

        let connections_max = u32::try_from(self.connections_max).unwrap_or(u32::MAX);
        metrics::gauge!("dunlin_database_connections_max", "pool" => self.name).set(connections_max);
        metrics::gauge!("dunlin_database_statements_running", "pool" => self.name).set(counts.running);
        metrics::gauge!("dunlin_database_statements_waiting", "pool" => self.name).set(counts.waiting);
    }
}

impl Ticket<'_> {
    /// Records that the statement has got a connection. Call it at most once.
    pub(crate) fn start(&mut self) {
        self.is_running = true;
        self.usage.change(|counts| {
            counts.waiting -= 1;
            counts.running += 1;
        });
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if self.is_running {
            self.usage.change(|counts| counts.running -= 1);
        } else {
            self.usage.change(|counts| counts.waiting -= 1);
        }
    }
}
