//! Carries events from `apply` to this member's subscribers.
//!
//! Invariants: a subscriber receives a topic's events in the order of the log, or learns that it has missed
//! some; an event costs nothing for the subscribers of other topics.

use std::any::{Any, type_name};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::{Error, Result};

/// The most events that wait for one subscriber. Beyond that, reading the state is the quicker way to catch
/// up.
const QUEUED_MAX: usize = 65_536;

thread_local! {
    /// The events of the `apply` that runs on this thread. It only receives an [`Entry`](crate::Entry), which
    /// programs copy and compare, so that can't hold them.
    static EMITTED: RefCell<Option<Vec<Emitted>>> = const { RefCell::new(None) };
}

/// An event of any type.
pub(crate) struct Emitted {
    index: u64,
    topic: String,
    value: Box<dyn Any + Send + Sync>,
    type_name: &'static str,
}

pub(crate) fn emit<E: Send + Sync + 'static>(index: u64, topic: String, event: E) {
    EMITTED.with_borrow_mut(|emitted| {
        if let Some(emitted) = emitted {
            emitted.push(Emitted { index, topic, value: Box::new(event), type_name: type_name::<E>() });
        }
    });
}

/// Runs `work`, and returns the events that it has emitted.
pub(crate) fn capture<R>(work: impl FnOnce() -> R) -> (R, Vec<Emitted>) {
    /// Brings back the events of an enclosing call, even after a panic.
    struct Outer(Option<Vec<Emitted>>);

    impl Drop for Outer {
        fn drop(&mut self) {
            EMITTED.set(self.0.take());
        }
    }

    let _outer = Outer(EMITTED.replace(Some(Vec::new())));
    let result = work();
    (result, EMITTED.take().unwrap_or_default())
}

/// Runs `apply` in a test, and returns the events of type `E` that it has [emitted](crate::Entry::emit), each
/// with its topic.
pub fn emitted_by<E: 'static>(apply: impl FnOnce()) -> Vec<(String, E)> {
    let ((), emitted) = capture(apply);
    emitted.into_iter().filter_map(|event| Some((event.topic, *event.value.downcast().ok()?))).collect()
}

/// An event that a command has [emitted](crate::Entry::emit).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event<E> {
    /// The [index](crate::Entry::index) of that command.
    pub index: u64,
    /// The event.
    pub value: E,
}

/// A member's subscribers.
#[derive(Default)]
pub(crate) struct Topics(Mutex<Subscribers>);

#[derive(Default)]
struct Subscribers {
    by_topic: HashMap<String, BTreeMap<u64, Arc<Inbox>>>,
    last_id: u64,
    /// Why the member has stopped.
    end: Option<Error>,
}

#[derive(Default)]
struct Inbox {
    queue: Mutex<VecDeque<Result<Arc<Emitted>>>>,
    has_news: Notify,
}

impl Inbox {
    fn push(&self, item: Result<Arc<Emitted>>) {
        let mut queue = self.queue.lock();
        if queue.len() >= QUEUED_MAX {
            *queue = VecDeque::from([Err(Error::EventsMissed)]);
        }
        queue.push_back(item);
        drop(queue);
        self.has_news.notify_one();
    }
}

impl Topics {
    pub(crate) fn subscribe<E>(self: &Arc<Self>, topic: String) -> Result<Subscription<E>> {
        let mut subscribers = self.0.lock();
        if let Some(end) = &subscribers.end {
            return Err(end.clone());
        }

        subscribers.last_id += 1;
        let id = subscribers.last_id;
        let inbox = Arc::new(Inbox::default());
        subscribers.by_topic.entry(topic.clone()).or_default().insert(id, inbox.clone());
        Ok(Subscription { topics: self.clone(), topic, id, inbox, event: PhantomData })
    }

    pub(crate) fn deliver(&self, events: Vec<Emitted>) {
        let subscribers = self.0.lock();
        for event in events {
            let Some(inboxes) = subscribers.by_topic.get(&event.topic) else { continue };
            let event = Arc::new(event);
            for inbox in inboxes.values() {
                inbox.push(Ok(event.clone()));
            }
        }
    }

    /// Tells all subscribers that commands were skipped.
    pub(crate) fn report_gap(&self) {
        self.0.lock().send_to_all(&Error::EventsMissed);
    }

    /// Ends all subscriptions, behind the events that they have yet to receive.
    pub(crate) fn close(&self, cause: Error) {
        let mut subscribers = self.0.lock();
        subscribers.send_to_all(&cause);
        subscribers.end = Some(cause);
    }
}

impl Subscribers {
    fn send_to_all(&self, error: &Error) {
        for inbox in self.by_topic.values().flat_map(BTreeMap::values) {
            inbox.push(Err(error.clone()));
        }
    }
}

/// Receives the events of one topic. [`Group::subscribe`](crate::Group::subscribe) creates it.
pub struct Subscription<E> {
    topics: Arc<Topics>,
    topic: String,
    id: u64,
    inbox: Arc<Inbox>,
    event: PhantomData<fn() -> E>,
}

impl<E: Clone + 'static> Subscription<E> {
    /// Waits for the next event, without a timeout.
    ///
    /// # Errors
    ///
    /// [`Error::EventsMissed`] in place of events that are lost, and [`Error::Rejected`] in place of one that
    /// has another type. The subscription continues after both. Any other error means that the member has
    /// stopped.
    ///
    /// # Cancel safety
    ///
    /// Safe to cancel: no event is lost.
    pub async fn next(&mut self) -> Result<Event<E>> {
        loop {
            // Read this first, so that all events before the end are in the queue.
            let end = self.topics.0.lock().end.clone();
            let item = self.inbox.queue.lock().pop_front();
            match (item, end) {
                (Some(item), _) => return self.open(&*item?),
                (None, Some(end)) => return Err(end),
                (None, None) => self.inbox.has_news.notified().await,
            }
        }
    }

    fn open(&self, event: &Emitted) -> Result<Event<E>> {
        let value = event.value.downcast_ref::<E>().ok_or_else(|| {
            let (topic, found, wanted) = (&self.topic, event.type_name, type_name::<E>());
            Error::Rejected(format!(
                "cannot receive an event of `{topic}`: it is a `{found}`, not a `{wanted}`"
            ))
        })?;
        Ok(Event { index: event.index, value: value.clone() })
    }
}

impl<E> Drop for Subscription<E> {
    fn drop(&mut self) {
        let mut subscribers = self.topics.0.lock();
        let Some(inboxes) = subscribers.by_topic.get_mut(&self.topic) else { return };
        inboxes.remove(&self.id);
        if inboxes.is_empty() {
            subscribers.by_topic.remove(&self.topic);
        }
    }
}

impl<E> fmt::Debug for Subscription<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("topic", &self.topic).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn deliver(topics: &Topics, topic: &str, numbers: std::ops::Range<u64>) {
        topics.deliver(capture(|| numbers.for_each(|number| emit(number, topic.to_owned(), number))).1);
    }

    fn take<E: Clone + 'static>(subscription: &mut Subscription<E>) -> Option<Result<E>> {
        subscription.next().now_or_never().map(|event| Ok(event?.value))
    }

    #[test]
    fn a_slow_subscriber_learns_of_its_gap_and_continues_behind_it() {
        let topics = Arc::new(Topics::default());
        let mut slow = topics.subscribe::<u64>("a".to_owned()).unwrap();
        deliver(&topics, "a", 0..QUEUED_MAX as u64 + 1);
        assert_eq!(take(&mut slow), Some(Err(Error::EventsMissed)));
        assert_eq!((take(&mut slow), take(&mut slow)), (Some(Ok(QUEUED_MAX as u64)), None));
    }

    #[test]
    fn the_end_comes_behind_the_events_and_stays() {
        let topics = Arc::new(Topics::default());
        let mut subscription = topics.subscribe::<u64>("a".to_owned()).unwrap();
        deliver(&topics, "a", 0..1);
        topics.close(Error::Removed);
        let taken = [(); 3].map(|()| take(&mut subscription).unwrap());
        assert_eq!(taken, [Ok(0), Err(Error::Removed), Err(Error::Removed)]);

        drop(subscription);
        assert!(topics.0.lock().by_topic.is_empty());
    }

    #[test]
    fn an_event_of_another_type_is_an_error() {
        let topics = Arc::new(Topics::default());
        let mut subscription = topics.subscribe::<u32>("a".to_owned()).unwrap();
        deliver(&topics, "a", 0..1);
        let error = take(&mut subscription).unwrap().unwrap_err();
        assert_eq!(error.to_string(), "cannot receive an event of `a`: it is a `u64`, not a `u32`");
    }
}
