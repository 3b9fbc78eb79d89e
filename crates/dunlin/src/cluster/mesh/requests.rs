//! Table of pending requests to another node.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// `T` is the response type.
#[derive(Debug)]
pub(in crate::cluster) struct Requests<T>(Mutex<Open<T>>);

#[derive(Debug)]
struct Open<T> {
    last_id: u64,
    by_id: HashMap<u64, oneshot::Sender<T>>,
}

impl<T> Default for Requests<T> {
    fn default() -> Self {
        Self(Mutex::new(Open { last_id: 0, by_id: HashMap::new() }))
    }
}

impl<T> Requests<T> {
    pub(in crate::cluster) fn begin(&self) -> Pending<'_, T> {
        let (sender, response) = oneshot::channel();
        let mut open = self.0.lock();
        open.last_id += 1;
        let id = open.last_id;
        open.by_id.insert(id, sender);
        Pending { requests: self, id, response }
    }

    /// Delivers a response to the caller, which may have stopped waiting.
    pub(in crate::cluster) fn finish(&self, id: u64, response: T) {
        let sender = self.0.lock().by_id.remove(&id);
        if let Some(sender) = sender {
            sender.send(response).ok();
        }
    }

    /// Fails all pending requests, because their link has closed.
    pub(in crate::cluster) fn clear(&self) {
        self.0.lock().by_id.clear();
    }
}

/// A request that waits for its response. Dropping it removes it from the table.
pub(in crate::cluster) struct Pending<'a, T> {
    requests: &'a Requests<T>,
    pub(in crate::cluster) id: u64,
    pub(in crate::cluster) response: oneshot::Receiver<T>,
}

impl<T> Drop for Pending<'_, T> {
    fn drop(&mut self) {
        self.requests.0.lock().by_id.remove(&self.id);
    }
}
