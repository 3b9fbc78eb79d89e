//! Resets after a restart of the only node, for clients that don't track their position.
//!
//! The new process can't tell a returning client from a new one, so for a while it resets both. A page that
//! reloads must not be reset again, so each such connection leaves a *pass* for the next one with its mark.
//! It does so only when it closes, or a second tab would take the pass and miss its reset.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use dunlin::Cluster;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long after startup clients are reset. pusher-js waits up to 60 s between attempts to connect.
const RETURN_TIME: Duration = Duration::from_secs(90);
/// Maximum number of marks with passes (about 2 MB). Exceeding it stops the resets, because pages would
/// reload in a loop.
const MARKS_MAX: usize = 100_000;

/// The state that one application's connections share.
#[derive(Default)]
pub(super) struct Restart(Mutex<Option<Window>>);

struct Window {
    cluster: Cluster,
    /// The application's service. If another node runs it, there was no outage.
    service: String,
    ends_at: Instant,
    passes: HashMap<u64, u32>,
}

/// How the restart affects one connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Reset,
    Passed,
}

impl Restart {
    pub(super) fn begin(&self, cluster: Cluster, service: String) {
        let ends_at = Instant::now() + RETURN_TIME;
        *self.0.lock() = Some(Window { cluster, service, ends_at, passes: HashMap::new() });
    }

    /// Ends the resets for good once their time is up, or the node isn't alone.
    pub(super) fn expire(&self) {
        self.0.lock().take_if(|window| {
            window.ends_at <= Instant::now()
                || window.passes.len() >= MARKS_MAX
                || !window.cluster.other_nodes_with(&window.service).is_empty()
        });
    }

    /// Whether a new subscription needs a reset. A connection's first subscription sets its `verdict`.
    pub(super) fn resets(&self, mark: u64, verdict: &mut Option<Verdict>) -> bool {
        self.expire();
        let mut window = self.0.lock();
        let Some(window) = window.as_mut() else { return false };
        let verdict = verdict.get_or_insert_with(|| match window.passes.get_mut(&mark) {
            Some(count) if *count > 0 => {
                *count -= 1;
                Verdict::Passed
            }
            _ => Verdict::Reset,
        });
        *verdict == Verdict::Reset
    }

    /// Records that a connection with a verdict has closed.
    pub(super) fn add_pass(&self, mark: u64) {
        if let Some(window) = self.0.lock().as_mut() {
            *window.passes.entry(mark).or_default() += 1;
        }
    }
}

impl fmt::Debug for Restart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restart").finish_non_exhaustive()
    }
}
