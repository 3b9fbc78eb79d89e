//! Pushes: messages that the server sends without a request, and the program's subscriptions to them.
//!
//! Invariant: publishing never waits. A push that does not fit a subscriber's queue is dropped and counted;
//! with backpressure the connection asks [`Subscriptions::full_queue`] first and stops reading until there is
//! room.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// A message that the server sent without a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Push {
    /// Route by which subscribers select pushes, such as `onMessage`.
    pub route: Arc<str>,
    /// Body, in the format of the server's serializer.
    pub payload: Bytes,
}

impl Push {
    /// Deserializes the payload from JSON.
    ///
    /// # Errors
    ///
    /// If the payload is not JSON, or does not have the shape of `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        dunlin_wire::sync::from_json(&self.payload)
    }
}

/// The pushes of one subscription, oldest first.
///
/// The queue is bounded (see [`ClientBuilder::push_queue`](crate::ClientBuilder::push_queue)). While it is
/// full, new pushes are dropped, logged and counted in [`Pushes::dropped`]. A subscription survives
/// reconnects and does not keep the client open.
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut lines = client.subscribe("onLine");
/// while let Some(push) = lines.recv().await {
///     println!("{}", push.json::<String>()?);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Pushes {
    receiver: mpsc::Receiver<Push>,
    dropped: Arc<AtomicU64>,
}

impl Pushes {
    /// Waits for the next push. `None` when the client is closed and the queue is empty.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no push is lost.
    pub async fn recv(&mut self) -> Option<Push> {
        self.receiver.recv().await
    }

    /// The next push, if one is in the queue.
    pub fn try_recv(&mut self) -> Option<Push> {
        self.receiver.try_recv().ok()
    }

    /// The polling version of [`Pushes::recv`].
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<Push>> {
        self.receiver.poll_recv(cx)
    }

    /// Number of pushes dropped because the queue was full.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

/// A subscription queue's capacity and overflow behavior.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PushQueue {
    pub(crate) len: usize,
    /// Whether the connection waits for room instead of dropping pushes.
    pub(crate) has_backpressure: bool,
}

/// All subscriptions of a client.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    by_route: HashMap<String, Vec<Subscriber>>,
    to_all: Vec<Subscriber>,
    /// Whether any subscription has backpressure.
    has_backpressure: bool,
    is_closed: bool,
}

#[derive(Debug)]
struct Subscriber {
    sender: mpsc::Sender<Push>,
    dropped: Arc<AtomicU64>,
    has_backpressure: bool,
}

impl Subscriptions {
    /// Subscribes to one route, or to all with `None`.
    pub(crate) fn subscribe(&self, route: Option<&str>, queue: PushQueue) -> Pushes {
        let PushQueue { len, has_backpressure } = queue;
        let (sender, receiver) = mpsc::channel(len.max(1));
        let dropped = Arc::new(AtomicU64::new(0));
        let mut inner = self.inner.lock();
        // If the client is closed, the sender is dropped here, so `recv` returns `None` immediately.
        if !inner.is_closed {
            inner.has_backpressure |= has_backpressure;
            let subscribers = match route {
                Some(route) => inner.by_route.entry(route.to_owned()).or_default(),
                None => &mut inner.to_all,
            };
            subscribers.push(Subscriber { sender, dropped: Arc::clone(&dropped), has_backpressure });
        }
        Pushes { receiver, dropped }
    }

    /// Returns a full queue with backpressure that blocks this route's pushes, if any.
    pub(crate) fn full_queue(&self, route: &str) -> Option<mpsc::Sender<Push>> {
        let inner = self.inner.lock();
        if !inner.has_backpressure {
            return None;
        }
        let mut subscribers = inner.by_route.get(route).into_iter().flatten().chain(&inner.to_all);
        subscribers.find(|subscriber| subscriber.blocks()).map(|subscriber| subscriber.sender.clone())
    }

    /// Queues a push for all subscribers of its route.
    pub(crate) fn publish(&self, route: &str, payload: Vec<u8>) {
        let mut inner = self.inner.lock();
        let Inner { by_route, to_all, .. } = &mut *inner;
        let of_route = by_route.get_mut(route);
        if of_route.is_none() && to_all.is_empty() {
            tracing::trace!(route, "dropped a push without a subscriber");
            return;
        }
        let push = Push { route: Arc::from(route), payload: Bytes::from(payload) };
        let mut is_route_used = true;
        if let Some(subscribers) = of_route {
            subscribers.retain(|subscriber| subscriber.offer(&push));
            is_route_used = !subscribers.is_empty();
        }
        to_all.retain(|subscriber| subscriber.offer(&push));
        if !is_route_used {
            by_route.remove(route);
        }
    }

    /// Whether the application has asked for this route by name.
    pub(crate) fn has_route(&self, route: &str) -> bool {
        self.inner.lock().by_route.contains_key(route)
    }

    /// Ends all subscriptions. Queued pushes can still be received.
    pub(crate) fn close(&self) {
        let mut inner = self.inner.lock();
        *inner = Inner { is_closed: true, ..Inner::default() };
    }
}

impl Subscriber {
    fn blocks(&self) -> bool {
        self.has_backpressure && self.sender.capacity() == 0 && !self.sender.is_closed()
    }

    /// Queues the push if there is room. `false` when the subscription was dropped.
    fn offer(&self, push: &Push) -> bool {
        match self.sender.try_send(push.clone()) {
            Ok(()) => true,
            Err(TrySendError::Full(_)) => {
                let dropped = self.dropped.fetch_add(1, Ordering::Relaxed) + 1;
                // Doubling the interval keeps a stalled reader from flooding the log.
                if dropped.is_power_of_two() {
                    let route = &*push.route;
                    let hint = "read faster, or use `push_backpressure`";
                    tracing::warn!(route, dropped, hint, "dropped a push, because its queue is full");
                }
                true
            }
            Err(TrySendError::Closed(_)) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(len: usize) -> PushQueue {
        PushQueue { len, has_backpressure: false }
    }

    fn publish(subscriptions: &Subscriptions, route: &str, payload: &str) {
        subscriptions.publish(route, payload.as_bytes().to_vec());
    }

    fn take(pushes: &mut Pushes) -> Option<String> {
        let push = pushes.try_recv()?;
        Some(format!("{}={}", push.route, String::from_utf8_lossy(&push.payload)))
    }

    #[test]
    fn push_reaches_all_subscribers_of_its_route_and_of_all_routes() {
        let subscriptions = Subscriptions::default();
        let mut first = subscriptions.subscribe(Some("a"), queue(4));
        let mut second = subscriptions.subscribe(Some("a"), queue(4));
        let mut other = subscriptions.subscribe(Some("b"), queue(4));
        let mut all = subscriptions.subscribe(None, queue(4));
        publish(&subscriptions, "a", "1");
        for pushes in [&mut first, &mut second, &mut all] {
            assert_eq!(take(pushes).as_deref(), Some("a=1"));
        }
        assert_eq!(take(&mut other), None);
    }

    #[test]
    fn push_beyond_the_queue_is_dropped_and_counted() {
        let subscriptions = Subscriptions::default();
        let mut pushes = subscriptions.subscribe(Some("a"), queue(2));
        for payload in ["1", "2", "3", "4"] {
            publish(&subscriptions, "a", payload);
        }
        assert_eq!(pushes.dropped(), 2);
        assert_eq!(take(&mut pushes).as_deref(), Some("a=1"));
        publish(&subscriptions, "a", "5");
        assert_eq!(take(&mut pushes).as_deref(), Some("a=2"));
        assert_eq!(take(&mut pushes).as_deref(), Some("a=5"));
        assert_eq!(pushes.dropped(), 2);
    }

    #[tokio::test]
    async fn only_a_full_queue_with_backpressure_blocks_pushes_of_its_route() {
        let subscriptions = Subscriptions::default();
        let _lossy = subscriptions.subscribe(Some("a"), queue(1));
        let mut pushes = subscriptions.subscribe(Some("a"), PushQueue { len: 1, has_backpressure: true });
        assert!(subscriptions.full_queue("a").is_none());
        publish(&subscriptions, "a", "1");
        assert!(subscriptions.full_queue("b").is_none());
        let full = subscriptions.full_queue("a").unwrap();
        assert_eq!(take(&mut pushes).as_deref(), Some("a=1"));
        full.reserve().await.unwrap();
        publish(&subscriptions, "a", "2");
        drop(pushes);
        assert!(subscriptions.full_queue("a").is_none());
    }

    #[test]
    fn dropped_subscription_is_removed_at_the_next_push() {
        let subscriptions = Subscriptions::default();
        drop(subscriptions.subscribe(Some("a"), queue(2)));
        drop(subscriptions.subscribe(None, queue(2)));
        publish(&subscriptions, "a", "1");
        let inner = subscriptions.inner.lock();
        assert!(inner.by_route.is_empty() && inner.to_all.is_empty());
    }

    #[tokio::test]
    async fn closing_ends_subscriptions_after_their_queued_pushes_and_new_ones_at_once() {
        let subscriptions = Subscriptions::default();
        let mut before = subscriptions.subscribe(Some("a"), queue(2));
        publish(&subscriptions, "a", "1");
        subscriptions.close();
        let mut after = subscriptions.subscribe(Some("a"), queue(2));
        publish(&subscriptions, "a", "2");
        assert_eq!(before.recv().await.unwrap().payload, "1");
        assert_eq!(before.recv().await, None);
        assert_eq!(after.recv().await, None);
    }
}
