//! [`MemoryLog`]: an in-memory shared log for a single process.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;

use super::{Entry, Page, Position, SharedLog, SharedLogError};
use crate::limits::LOG_PAGE_LEN_MAX;

/// A [`SharedLog`] for tests and simulations. Clones share their content.
///
/// Calls take effect immediately and never fail. To inject delays and failures, wrap this in another
/// [`SharedLog`].
#[derive(Clone, Default)]
pub struct MemoryLog(Arc<Mutex<Content>>);

#[derive(Clone, Default)]
struct Content {
    /// Number of entries deleted from the front.
    deleted: u64,
    entries: VecDeque<Entry>,
    image: Option<(Position, Bytes)>,
}

impl MemoryLog {
    /// Returns an independent copy, like a database dump.
    #[must_use]
    pub fn dump(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    /// Replaces the content with that of another log.
    pub fn restore(&self, dump: &Self) {
        let content = dump.0.lock().clone();
        *self.0.lock() = content;
    }

    /// Number of retained entries.
    #[must_use]
    pub fn entry_count(&self) -> usize {
        self.0.lock().entries.len()
    }
}

impl Content {
    /// Index of the entry after a position; `None` if the log does not have the position.
    fn index_after(&self, position: Position) -> Option<usize> {
        let index = usize::try_from(position.number.checked_sub(self.deleted)?).ok()?;
        let is_there = match index.checked_sub(1) {
            Some(own) => self.entries.get(own)?.tag == position.tag,
            None => self.deleted == 0,
        };
        if is_there { Some(index) } else { None }
    }
}

impl SharedLog for MemoryLog {
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>> {
        let mut content = self.0.lock();
        let page = content.index_after(after).map(|first| {
            content.entries.extend(entries);
            let mut len = 0;
            let fits = |entry: &&Entry| {
                let has_room = len < LOG_PAGE_LEN_MAX;
                len += entry.command.len();
                has_room
            };
            let entries = content.entries.range(first..).take_while(fits).cloned().collect();
            Page::new(entries, content.deleted + content.entries.len() as u64)
        });
        Box::pin(ready(Ok(page)))
    }

    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>> {
        Box::pin(ready(Ok(self.0.lock().image.clone())))
    }

    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>> {
        let mut content = self.0.lock();
        let previous = content.image.as_ref().map_or(0, |(position, _)| position.number);
        if previous < at.number && content.index_after(at).is_some() {
            content.image = Some((at, image));
            while content.deleted + 1 < previous {
                content.entries.pop_front();
                content.deleted += 1;
            }
        }
        Box::pin(ready(Ok(())))
    }
}

impl fmt::Debug for MemoryLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLog").field("entry_count", &self.entry_count()).finish()
    }
}
