//! [`StopSignals`]: a node's only listener for SIGINT and SIGTERM.
//!
//! Invariant: only signals are counted, each once. So a first signal never aborts a shutdown with another
//! cause.

use std::io::{self, IsTerminal as _};

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exposure::StopCause;

/// Catches and counts SIGINT and SIGTERM. The first signal shuts a node down, and the second aborts it.
///
/// To handle signals during startup, create this first and pass it to [`run_until`](crate::Node::run_until).
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    received: usize,
    is_first_interrupt: bool,
}

impl StopSignals {
    /// Installs the handlers. The signals no longer terminate the process, even after you drop this value.
    ///
    /// # Errors
    ///
    /// If the operating system fails to install a handler.
    pub fn catch() -> io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self { interrupt, terminate, received: 0, is_first_interrupt: false })
    }

    /// Waits for the first signal. Returns immediately if it has already arrived.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no signal is lost.
    pub async fn first(&mut self) {
        self.until(1).await;
    }

    pub(super) async fn second(&mut self) {
        self.until(2).await;
    }

    pub(super) fn stop_cause(&self) -> StopCause {
        // A pipeline or a task runner may have redirected one of them.
        let has_terminal = io::stdin().is_terminal() || io::stderr().is_terminal();
        if self.is_first_interrupt && has_terminal { StopCause::CtrlC } else { StopCause::Other }
    }

    async fn until(&mut self, count: usize) {
        while self.received < count {
            let is_interrupt = tokio::select! {
                _ = self.interrupt.recv() => true,
                _ = self.terminate.recv() => false,
            };
            if self.received == 0 {
                self.is_first_interrupt = is_interrupt;
            }
            self.received += 1;
        }
    }
}
