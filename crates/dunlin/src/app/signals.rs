//! [`StopSignals`]: the one listener of a node for SIGINT and SIGTERM.
//!
//! Invariant: each signal is counted once, and only signals are counted. So a stop that began for another reason is not aborted by a first signal.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGINT and SIGTERM, caught and counted. The first one stops a node, the second one aborts it.
///
/// A program that has to react to signals while its node starts catches them first, and then passes them to [`Node::run_until`](crate::Node::run_until).
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    received: usize,
}

impl StopSignals {
    /// Starts to catch the signals. They no longer end the process from now on, also after the value is dropped.
    ///
    /// # Errors
    ///
    /// When the system refuses to install a handler.
    pub fn catch() -> io::Result<Self> {
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, received: 0 })
    }

    /// Waits for the first signal. Returns at once if it has arrived before.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, no signal is lost.
    pub async fn first(&mut self) {
        self.until(1).await;
    }

    /// Waits for the second signal.
    pub(super) async fn second(&mut self) {
        self.until(2).await;
    }

    async fn until(&mut self, count: usize) {
        while self.received < count {
            tokio::select! {
                _ = self.interrupt.recv() => {}
                _ = self.terminate.recv() => {}
            }
            self.received += 1;
        }
    }
}
