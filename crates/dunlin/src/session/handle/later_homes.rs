//! Stores the current [`Home`] of a session that has moved between gates.
//!
//! Every call and push reads the home several times, and most players in a room that gathers them have moved.
//! So the first few homes live until the session is dropped, which lets readers borrow them without a lock.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::session::home::{Home, HomeRef};

/// On its room's host, a session usually moves once, or twice during a rollout.
const KEPT_MAX: usize = 4;

#[derive(Default)]
pub(super) struct LaterHomes {
    /// The number of moves. It is incremented only after the new home is stored.
    moves: AtomicUsize,
    kept: [OnceLock<Home>; KEPT_MAX],
    /// The current home once `kept` is full. Its lock also serializes the moves.
    last: Mutex<Option<Arc<Home>>>,
}

impl LaterHomes {
    /// `None` until the first move is complete.
    #[inline]
    pub(super) fn current(&self) -> Option<HomeRef<'_>> {
        match self.kept.get(self.moves.load(Ordering::Acquire).checked_sub(1)?) {
            Some(home) => home.get().map(HomeRef::Kept),
            None => self.last().map(HomeRef::Later),
        }
    }

    #[cold]
    fn last(&self) -> Option<Arc<Home>> {
        self.last.lock().clone()
    }

    pub(super) fn push(&self, home: Home) {
        let mut last = self.last.lock();
        let moves = self.moves.load(Ordering::Relaxed);
        if let Some(slot) = self.kept.get(moves) {
            slot.get_or_init(|| home);
        } else {
            *last = Some(Arc::new(home));
        }
        self.moves.store(moves.saturating_add(1), Ordering::Release);
    }
}
