//! Preserves the order of the calls that a session streams to one service (`service/call_order/stream.rs`).
//!
//! They follow each other while they have one [`Destination`], and a call to another waits until they have
//! finished. Calls also wait while an earlier one's node is unsettled: its key is being looked up, or it is
//! queued on an interrupted link, and would be rerouted if that link is lost.
//!
//! Invariants: a call waits only for earlier ones and for responses, so there is no deadlock; a call that is
//! routed again keeps its position.

use std::sync::Arc;
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_links::Peer;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::session::Session;

type Queue = Arc<Mutex<Unsettled>>;

/// A session's unsettled calls, oldest first.
#[derive(Default)]
struct Unsettled {
    last_id: u64,
    entries: Vec<Entry>,
    backlogs: Vec<Backlog>,
    /// A node has rejected the next user's login. Until then, the calls behind it must not run.
    displaced_until: Option<Instant>,
}

/// Where a call goes, and why.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) node: NodeId,
    /// Set if the user may have decided the node.
    pub(super) login: Option<Login>,
}

/// Differs after each login or logout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Login {
    pub(super) logouts: u32,
    pub(super) is_guest: bool,
}

impl Login {
    pub(super) fn of(session: &Session) -> Self {
        Self { logouts: session.logouts(), is_guest: session.uid().is_none() }
    }
}

/// A session's ordered calls to one service that a node has yet to respond to.
struct Backlog {
    service: Arc<str>,
    /// `None` once the node has returned one of the calls, which no later one may overtake.
    destination: Option<Destination>,
    count: usize,
    /// Calls to other destinations wait for this to be dropped.
    end: Option<watch::Sender<()>>,
}

impl Unsettled {
    fn backlog_of(&mut self, service: &str) -> Option<&mut Backlog> {
        self.backlogs.iter_mut().find(|backlog| *backlog.service == *service)
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

/// Counts a call in its [`Backlog`] until it's dropped.
pub(super) struct Running<'a> {
    queue: Queue,
    service: &'a str,
}

impl Running<'_> {
    /// Records that the call didn't run, and will be routed again.
    pub(super) fn handle_returned(&self) {
        if let Some(backlog) = self.queue.lock().backlog_of(self.service) {
            backlog.destination = None;
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.queue.lock().backlogs.retain_mut(|backlog| {
            backlog.count -= usize::from(*backlog.service == *self.service);
            backlog.count > 0
        });
    }
}

struct Entry {
    id: u64,
    service: String,
    /// Later calls wait for this to change, or to be dropped.
    stage: watch::Sender<Stage>,
}

#[derive(Clone)]
pub(super) enum Stage {
    /// Looks up its key, or waits for an earlier lookup.
    Lookup,
    /// Waits for earlier calls to its service.
    Waiting,
    /// Waits for another destination's [`Backlog`], or for an earlier call that does. Only ordered calls wait
    /// behind it.
    Draining,
    /// Is queued on this generation of a link.
    Queued(Arc<Peer>, u64),
}

impl Stage {
    /// Whether a later call to `node` could overtake this one.
    fn blocks(&self, node: NodeId) -> bool {
        let Self::Queued(peer, generation) = self else { return !matches!(self, Self::Draining) };
        let is_lost = !peer.has_link() || peer.generation() != *generation;
        is_lost || (peer.node_id() != node && !peer.is_up())
    }

    /// Completes if the call's link reconnects, which settles the call.
    async fn reconnected(self) -> Option<()> {
        let Self::Queued(peer, generation) = self else { return None };
        peer.wait_up().await;
        if peer.generation() == generation { Some(()) } else { None }
    }
}

/// One call's position among those calls. Most calls never need an entry.
pub(super) struct Position<'a> {
    session: &'a Session,
    service: &'a str,
    /// Keeps the queue alive after the session has ended and dropped its scratch values.
    queue: Option<Queue>,
    /// Taken when the call first waits or is sent. Until then, all other calls are earlier.
    id: Option<u64>,
    has_entry: bool,
    /// When the call began to wait in [`Stage::Draining`].
    held_since: Option<Instant>,
}

impl<'a> Position<'a> {
    pub(super) const fn new(session: &'a Session, service: &'a str) -> Self {
        Self { session, service, queue: None, id: None, has_entry: false, held_since: None }
    }

    /// Waits until the calls that have looked up their keys, for any service, are on their way.
    pub(super) async fn wait_for_lookups(&mut self) {
        while self.wait(Stage::Lookup, |entry| matches!(*entry.stage.borrow(), Stage::Lookup)).await {}
    }

    /// Returns `false` at once if the call may go to `node`. After a wait, its node must be picked again.
    pub(super) async fn wait_if_overtaking(&mut self, node: NodeId) -> bool {
        let service = self.service;
        self.wait(Stage::Waiting, |entry| entry.service == service && entry.stage.borrow().blocks(node)).await
    }

    /// Like [`wait_if_overtaking`](Self::wait_if_overtaking), for the ordered calls to another destination.
    pub(super) async fn wait_for_other_destination(&mut self, destination: Destination) -> bool {
        let service = self.service;
        let is_waiting =
            |entry: &Entry| entry.service == service && matches!(*entry.stage.borrow(), Stage::Draining);
        if self.wait(Stage::Draining, is_waiting).await {
            return true;
        }

        let find = |queue: &Queue| {
            let mut unsettled = queue.lock();
            let backlog = unsettled.backlog_of(service)?;
            let is_elsewhere = backlog.destination != Some(destination);
            if is_elsewhere { Some(backlog.end.get_or_insert_default().subscribe()) } else { None }
        };
        let Some(mut end) = self.queue.as_ref().and_then(find) else { return false };
        self.set(Stage::Draining);
        self.session.hurry_calls();
        // Boxed, because it is rare.
        Box::pin(end.changed()).await.ok();
        true
    }

    /// Whether a node has yet to respond to an ordered call to the service.
    pub(super) fn follows_calls(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.lock().backlog_of(self.service).is_some())
    }

    /// Waits in `stage` for the last earlier call that `blocks` to advance. Returns whether there was one.
    async fn wait(&mut self, stage: Stage, blocks: impl Fn(&Entry) -> bool) -> bool {
        if self.queue.is_none() {
            self.queue = self.session.read_scratch(Queue::clone);
        }

        let find = |queue: &Queue| {
            let unsettled = queue.lock();
            let is_earlier = |entry: &&Entry| self.id.is_none_or(|id| entry.id < id);
            Some(unsettled.entries.iter().filter(is_earlier).rfind(|entry| blocks(entry))?.stage.subscribe())
        };
        let Some(mut blocker) = self.queue.as_ref().and_then(find) else { return false };

        self.set(stage);
        // Boxed, because it is rare.
        Box::pin(async move {
            let reconnected = blocker.borrow().clone().reconnected();
            tokio::select! {
                biased;
                _ = blocker.changed() => {}
                Some(()) = reconnected => {}
            }
        })
        .await;
        true
    }

    /// Records that the call was queued on this generation of the link.
    pub(super) fn handle_sent(&mut self, peer: &Arc<Peer>, generation: u64) {
        if peer.is_up() && peer.generation() == generation {
            self.release();
        } else {
            self.set(Stage::Queued(peer.clone(), generation));
        }
    }

    /// Records an ordered call that has been sent. Returns `None` if the session has ended.
    pub(super) fn begin_running<'s>(
        &mut self,
        service: &'s Arc<str>,
        destination: Destination,
    ) -> Option<Running<'s>> {
        self.create_queue();
        let queue = self.queue.clone()?;

        let mut unsettled = queue.lock();
        self.id.get_or_insert_with(|| unsettled.next_id());
        if let Some(backlog) = unsettled.backlog_of(service) {
            backlog.count += 1;
        } else {
            // Most sessions never need space for a second one.
            unsettled.backlogs.reserve_exact(1);
            let destination = Some(destination);
            unsettled.backlogs.push(Backlog { service: service.clone(), destination, count: 1, end: None });
        }
        drop(unsettled);

        Some(Running { queue, service })
    }

    fn create_queue(&mut self) {
        if self.queue.is_none() {
            self.queue = self.session.with_scratch(Queue::default, |queue| Arc::clone(queue));
        }
    }

    /// Returns how long the call has waited for another destination, if it has since the last time.
    pub(super) fn take_held_time(&mut self) -> Option<Duration> {
        self.held_since.take().map(|since| since.elapsed())
    }

    /// Records that a node has rejected this call as the next user's login. The gate is about to end
    /// the session, and the other nodes don't know that.
    pub(super) fn handle_next_users_login(&self) {
        if let Some(queue) = &self.queue {
            queue.lock().displaced_until = Some(Instant::now() + self.session.app().gate.request_timeout);
        }
    }

    /// Whether the call follows such a login.
    pub(super) fn is_displaced(&self) -> bool {
        let until = self.queue.as_ref().and_then(|queue| queue.lock().displaced_until);
        until.is_some_and(|until| Instant::now() < until)
    }

    pub(super) fn set(&mut self, stage: Stage) {
        if matches!(stage, Stage::Draining) {
            self.held_since.get_or_insert_with(Instant::now);
        }

        self.create_queue();
        let Some(queue) = &self.queue else { return };
        let mut unsettled = queue.lock();
        let id = *self.id.get_or_insert_with(|| unsettled.next_id());
        self.has_entry = true;

        match unsettled.entries.binary_search_by_key(&id, |entry| entry.id) {
            Ok(index) => drop(unsettled.entries[index].stage.send_replace(stage)),
            Err(index) => {
                let service = self.service.to_owned();
                unsettled.entries.insert(index, Entry { id, service, stage: watch::Sender::new(stage) });
            }
        }
    }

    /// Unblocks later calls.
    fn release(&mut self) {
        if std::mem::take(&mut self.has_entry)
            && let Some(queue) = &self.queue
        {
            queue.lock().entries.retain(|entry| Some(entry.id) != self.id);
        }
    }
}

impl Drop for Position<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::{App, SessionId};

    #[tokio::test]
    async fn calls_of_a_session_wait_behind_one_that_searches_and_leave_nothing_behind() {
        let app = App::for_tests().into_shard().app.clone();
        let [ann, bob] = [1, 2].map(|id| Session::without_client(SessionId::of(id), app.clone()));
        let take = |session| {
            Box::pin(async move {
                let mut position = Position::new(session, "Table");
                position.wait_for_lookups().await;
                position
            })
        };
        let mut first = take(&ann).now_or_never().expect("no call searches");
        first.set(Stage::Lookup);
        assert!(take(&bob).now_or_never().is_some(), "another session goes on");
        let (mut second, mut gone, mut third) = (take(&ann), take(&ann), take(&ann));
        assert!([&mut second, &mut gone, &mut third].into_iter().all(|call| call.now_or_never().is_none()));
        drop((first, gone));
        assert!((&mut third).now_or_never().is_none(), "the second one is first");
        let second = second.now_or_never().unwrap();
        assert!((&mut third).now_or_never().is_none());
        drop(second);
        assert!(third.now_or_never().is_some());
        assert_eq!(ann.read_scratch(|queue: &Queue| queue.lock().entries.len()), Some(0));
    }

    #[tokio::test]
    async fn a_waiting_call_keeps_its_position_after_the_session_drops_the_queue() {
        let session = Session::without_client(SessionId::of(1), App::for_tests().into_shard().app.clone());
        let (mut first, mut second) = (Position::new(&session, "Table"), Position::new(&session, "Table"));
        first.wait_for_lookups().await;
        assert!(first.queue.is_none(), "a call without an entry allocates nothing");
        first.set(Stage::Lookup);
        let mut waiting = Box::pin(second.wait_for_lookups());
        assert!((&mut waiting).now_or_never().is_none());
        assert!(session.take_scratch::<Queue>().is_some());
        assert!((&mut waiting).now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }
}
