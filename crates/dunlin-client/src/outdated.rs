//! Tracks whether the server supports the client's API version, and decides when to notify the application.
//!
//! The rule is in `docs/protocol/handshake.md`, and is the same in all clients.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The client's version status, as reported manuallyshakes.
#[derive(Debug, Default)]
pub(crate) struct Outdated {
    known: Mutex<Known>,
    /// Keeps an event until the application takes it.
    event: Notify,
}

#[derive(Debug, Default)]
struct Known {
    is_outdated: bool,
    /// The server's version in the last event.
    reported: Option<String>,
}

impl Outdated {
    /// Handles an accepted handshake. `current` is the server's version if it doesn't support the client's.
    pub(crate) fn handle_handshake(&self, current: Option<&str>) {
        let mut known = self.known.lock();
        let was_outdated = std::mem::replace(&mut known.is_outdated, current.is_some());
        if known.is_outdated && !was_outdated && known.reported.as_deref() != current {
            known.reported = current.map(str::to_owned);
            self.event.notify_one();
        }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.known.lock().is_outdated
    }

    /// Waits for an event, and returns the server's version.
    pub(crate) async fn next(&self) -> Option<String> {
        self.event.notified().await;
        self.known.lock().reported.clone()
    }
}
