//! [`App::for_tests`]: the application that the tests of all our crates start from.
//!
//! Invariant: it takes the same code paths as a node in production, even in-process or on port 0. It only
//! removes a wait and a dependency on the machine's load.

use std::time::Duration;

use super::App;

/// Any delay that is set keeps a stopping node open to new clients. The default 2 s would pass in real time
/// in each test that stops a node with sockets.
const STOP_DELAY: Duration = Duration::from_millis(1);

impl App {
    /// Creates an application that shuts down as it would behind a load balancer, and is never full.
    #[doc(hidden)] // Hidden because only the tests of dunlin's own crates use it.
    #[must_use]
    pub fn for_tests() -> Self {
        Self::new()
            .configure(|gate| gate.stop_delay = Some(STOP_DELAY))
            // A preempted thread counts as busy, so other tests could make a node without loopback listeners
            // full. It still asks the rule before each room, and a test can simulate another utilization.
            .on_started(|node| node.simulate_utilization(0.0, 0.0))
    }
}
