//! [`Watch`]: the events of a range of keys, from any source.
//!
//! [`StoreSource`] reads the events of a store in this process. A watch over gRPC uses one on the serving
//! member. `watch/watchers.rs` finds the watches that a change affects.
//!
//! Invariants: a watch delivers each event exactly once and in order, or ends with an error; it never waits
//! for a revision that its store can't reach; an idle watch still advances, so it can resume on another
//! member.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use futures_util::stream::try_unfold;
use tokio::time::{Instant, sleep, sleep_until};

use crate::error::RegistryError;
use crate::limits::{REMOTE_PAUSE, WATCH_EVENTS_MAX, WATCH_LEN_MAX, WATCH_PROGRESS};
use crate::store::{BatchMax, Compacted, Event, KeyRange, Revision, Store};

mod watchers;

use self::watchers::Registered;
pub(crate) use self::watchers::{Signal, Watchers};

/// A watch's event source. Each registry implementation provides its own.
pub trait WatchSource: fmt::Debug + Send {
    /// Waits for the next events and returns them in order, along with the revision to resume from. An empty
    /// batch means that the watch has only advanced to that revision. Cancel safe.
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>>;
}

/// A watch on a range of keys. Delivers every event exactly once and in order.
#[derive(Debug)]
pub struct Watch {
    source: Box<dyn WatchSource>,
    events: VecDeque<Event>,
    next: u64,
}

impl Watch {
    /// Creates a watch that reads from `source`, starting at revision `next`.
    #[must_use]
    pub fn new(source: Box<dyn WatchSource>, next: u64) -> Self {
        Self { source, events: VecDeque::new(), next }
    }

    /// Waits for the next event.
    ///
    /// # Errors
    ///
    /// [`RegistryError::Compacted`] if events may have been missed, because they are no longer in the
    /// history, or because the registry was restored from an older state or bootstrapped again. Reread the
    /// keys, then watch from the read's revision plus one. After any other error, you can resume with a new
    /// watch from [`resume_revision`](Self::resume_revision).
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn next(&mut self) -> Result<Event, RegistryError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let (events, next) = self.source.next_events().await?;
            self.events = events.into();
            self.next = next;
        }
    }

    /// Returns the source's next events and the revision to resume from. An empty batch means that the watch
    /// has only advanced.
    pub(crate) async fn next_batch(&mut self) -> Result<(Vec<Event>, u64), RegistryError> {
        if self.events.is_empty() {
            let (events, next) = self.source.next_events().await?;
            self.events = events.into();
            self.next = next;
        }
        Ok((std::mem::take(&mut self.events).into(), self.next))
    }

    /// Takes the events that have already been received.
    pub fn take_ready(&mut self) -> impl Iterator<Item = Event> + use<> {
        std::mem::take(&mut self.events).into_iter()
    }

    /// The revision at which a new watch can pick up where this one left off.
    #[must_use]
    pub fn resume_revision(&self) -> u64 {
        self.events.front().map_or(self.next, Event::revision)
    }

    /// Converts the watch into a stream, which ends with the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Event, RegistryError>> + Send {
        try_unfold(self, |mut watch| async move { Ok(Some((watch.next().await?, watch))) })
    }
}

/// An in-process store and its watches.
pub(crate) trait WatchedStore: fmt::Debug + Send + Sync + 'static {
    /// Calls a function with the store.
    fn with_store<R>(&self, look: impl FnOnce(&Store) -> R) -> R;

    /// The index used to mark and wake watches when the store changes.
    fn watchers(&self) -> &Arc<Watchers>;

    /// Waits until the store has applied every change that was acknowledged anywhere before the call.
    fn caught_up(&self) -> impl Future<Output = Result<(), RegistryError>> + Send;

    /// Waits until the store has permanently stopped changing. Returns the error to end its watches with.
    fn ended(&self) -> impl Future<Output = RegistryError> + Send;
}

/// An event source for an in-process store. It pulls the events since its last read, so a slow watch doesn't
/// delay others.
#[derive(Debug)]
pub(crate) struct StoreSource<S> {
    watched: Arc<S>,
    range: KeyRange,
    registered: Registered,
    next: u64,
    /// Whether everything before `next` was read. Later events then mark the watch.
    is_current: bool,
    /// Whether the store is known to share the watch's history.
    is_continued: bool,
    /// The revision returned with the last result.
    responses: u64,
    /// When an idle watch next advances.
    progress_at: Instant,
}

impl<S: WatchedStore> StoreSource<S> {
    /// Watches a range starting at `from_revision`, or at the next change if that is 0.
    pub(crate) fn watch(watched: Arc<S>, range: KeyRange, from_revision: Revision) -> Watch {
        // Registered before the revision is read, so that changes in between mark the watch.
        let registered = watched.watchers().register(range.clone());
        let now = watched.with_store(Store::revision);
        let next = if from_revision == 0 { now + 1 } else { from_revision };
        let source = Self {
            watched,
            range,
            registered,
            next,
            is_current: false,
            is_continued: next <= now + 1,
            responses: next,
            progress_at: Instant::now() + WATCH_PROGRESS,
        };
        Watch::new(Box::new(source), next)
    }

    /// Checks that the store shares the history this watch is resuming. Every kind of watch relies on this
    /// check.
    ///
    /// A watch that is ahead of the store received the preceding revisions from another member. Either this
    /// member is lagging behind that one, or the group was restored from an older state or bootstrapped
    /// again, in which case its next revisions belong to a different history.
    async fn check_continued(&mut self) -> Result<(), RegistryError> {
        while !self.is_continued {
            let caught_up = tokio::select! {
                biased;
                error = self.watched.ended() => return Err(error),
                caught_up = self.watched.caught_up() => caught_up,
            };
            let compacted = self.watched.with_store(Store::revision);
            self.is_continued = self.next <= compacted + 1;
            match caught_up {
                _ if self.is_continued => {}
                Ok(()) => return Err(Compacted { compacted }.into()),
                // Without a leader there are no changes that the watch could miss.
                Err(_) => sleep(REMOTE_PAUSE).await,
            }
        }
        Ok(())
    }

    /// Reads the events that the watch has not delivered yet.
    fn read(&mut self) -> Result<Vec<Event>, RegistryError> {
        let first = self.registered.take();
        let from = match (self.is_current, first) {
            (false, _) => self.next,
            // No event precedes the first mark, so a long-idle watch can skip that part of the history.
            (true, Some(first)) => self.next.max(first),
            (true, None) => return Ok(Vec::new()),
        };
        let batch = BatchMax { events: WATCH_EVENTS_MAX, len: WATCH_LEN_MAX };
        let read = |store: &Store| (store.next_events(from, &self.range, batch), store.revision());
        let (read, now) = self.watched.with_store(read);
        let (events, next) = read?;
        self.next = next;
        self.is_current = next > now;
        Ok(events)
    }
}

impl<S: WatchedStore> WatchSource for StoreSource<S> {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async {
            self.check_continued().await?;
            loop {
                // Read before the mark is taken: a watch without a mark has no event up to this revision.
                let marked = self.watched.watchers().marked();
                let events = self.read()?;

                // An empty batch means that everything has been read.
                let has_advanced = events.is_empty() && Instant::now() >= self.progress_at;
                if has_advanced {
                    self.next = self.next.max(marked + 1);
                    self.progress_at = Instant::now() + WATCH_PROGRESS;
                }
                if !events.is_empty() || (has_advanced && self.next > self.responses) {
                    self.responses = self.next;
                    return Ok((events, self.next));
                }

                tokio::select! {
                    biased;
                    error = self.watched.ended() => return Err(error),
                    () = self.registered.woken() => {}
                    () = sleep_until(self.progress_at) => {}
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::memory::MemoryRegistry;
    use crate::registry::{Registry as _, RegistryExt as _};

    #[tokio::test(start_paused = true)]
    async fn a_watch_of_keys_that_do_not_change_advances() {
        let registry = MemoryRegistry::new();
        let mut watch = registry.watch(KeyRange::key("quiet"), 0).await.unwrap();
        for _ in 0..10 {
            registry.put("busy", "", 0).await.unwrap();
        }
        assert!(timeout(WATCH_PROGRESS * 2, watch.next()).await.is_err());
        assert_eq!(watch.resume_revision(), 11);
        let put = registry.put("quiet", "", 0).await.unwrap();
        assert_eq!(watch.next().await.unwrap().revision(), put);
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_from_a_revision_of_the_future_ends() {
        let registry = MemoryRegistry::new();
        let last = registry.put("key", "", 0).await.unwrap();
        let mut next = registry.watch(KeyRange::key("key"), last + 1).await.unwrap();
        assert!(timeout(Duration::from_secs(1), next.next()).await.is_err(), "it waits for the next change");
        let mut ahead = registry.watch(KeyRange::key("key"), last + 2).await.unwrap();
        assert_eq!(ahead.next().await, Err(Compacted { compacted: last }.into()));
    }

    #[tokio::test]
    async fn a_slow_watch_gets_batches_of_bounded_length() {
        let registry = MemoryRegistry::new();
        let mut watch = registry.watch(KeyRange::prefix("long/"), 0).await.unwrap();
        let value = vec![b'x'; WATCH_LEN_MAX / 3];
        for n in 0..20 {
            registry.put(format!("long/{n}"), value.clone(), 0).await.unwrap();
        }
        let mut seen = 0;
        while seen < 20 {
            let (events, next) = watch.next_batch().await.unwrap();
            seen += events.len();
            assert!((1..=3).contains(&events.len()) && next == seen as u64 + 1, "{} {next}", events.len());
        }
    }

    /// Times several rounds of puts while other tasks run, and returns the fastest.
    async fn puts(registry: &MemoryRegistry) -> Duration {
        let mut shortest = Duration::MAX;
        for _ in 0..10 {
            let begin = std::time::Instant::now();
            for _ in 0..200 {
                registry.put("busy", "", 0).await.unwrap();
                tokio::task::yield_now().await;
            }
            shortest = shortest.min(begin.elapsed());
        }
        shortest
    }

    #[tokio::test]
    #[ignore = "measures: runs alone"]
    async fn the_cost_of_a_put_does_not_depend_on_watches_of_other_keys() {
        const WATCHES: usize = 10_000;
        let registry = MemoryRegistry::new();
        let alone = puts(&registry).await;
        let mut watching = tokio::task::JoinSet::new();
        for n in 0..WATCHES {
            let range =
                if n % 2 == 0 { KeyRange::key(format!("{n}")) } else { KeyRange::prefix(format!("{n}/")) };
            let mut watch = registry.watch(range, 0).await.unwrap();
            watching.spawn(async move { watch.next().await.unwrap() });
        }
        tokio::task::yield_now().await;
        let beside = puts(&registry).await;
        let ratio = beside.as_secs_f64() / alone.as_secs_f64();
        println!("a put takes {ratio:.2} times as long beside {WATCHES} watches of other keys");
        // If each put woke every watch, it would take hundreds of times longer.
        assert!(ratio < 10.0, "{ratio}: {alone:?} alone, {beside:?} beside watches");
    }
}
