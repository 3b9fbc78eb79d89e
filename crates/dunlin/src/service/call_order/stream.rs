//! A session's *stream*: its unfinished calls to one service, which their receiver keeps in order.
//!
//! The gate doesn't wait between such calls. Any other ordered call waits until the stream has ended. A call
//! is unfinished until another node has responded to it, or until the process to which a room has *posted* it
//! has run it. `cluster/calls/order.rs` keeps a stream on one of its service's nodes.

use std::cell::Cell;
use std::sync::Arc;

use crate::service::entry::RouteEntry;

thread_local! {
    /// Whether a call has passed this thread's layers, on its way to another node.
    static WAS_FORWARDED: Cell<bool> = const { Cell::new(false) };
}

/// Whether the session's next call to the same service waits for an ordered call to a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    /// It waits. The call runs here, enters a room, or may have to follow its room to another node.
    Awaited,
    /// It doesn't wait.
    Streamed,
    /// It waits if it has another route, whose node may depend on a value that this call shares.
    RouteStreamed,
    /// It waits only if it has another route, and this is a request, which may seat the session elsewhere.
    NotificationsStreamed,
    /// It doesn't wait. No call at all waits for a request, because a Go handler may never respond.
    Bridged,
}

#[derive(Default)]
pub(crate) struct Stream {
    /// The latest call's route, or `None` if the session's previous gate has sent that call.
    route: Option<Arc<RouteEntry>>,
    /// The calls that another node has yet to respond to.
    running: u16,
    /// Whether a room may have posted a notification that hasn't run yet.
    has_posted: bool,
    /// Whether other routes wait, because these calls may affect their layers or their destination.
    is_single_route: bool,
}

impl Stream {
    /// Whether a call to `entry` may start without waiting for the stream.
    pub(crate) fn admits(&self, entry: &Arc<RouteEntry>) -> bool {
        if (self.running == 0 && !self.has_posted) || entry.is_concurrent() {
            return true;
        }
        let Some(route) = &self.route else { return false };
        if Arc::ptr_eq(route, entry) {
            return true;
        }

        let follows_running = self.running == 0 || (entry.flow != Flow::Awaited && !self.is_single_route);
        let follows_posted = !self.has_posted || entry.info.may_post;
        follows_running && follows_posted && route.info.service() == entry.info.service()
    }

    /// Records a call that is on its way to another node.
    pub(crate) fn begin(&mut self, entry: &Arc<RouteEntry>, is_single_route: bool) {
        self.set_route(entry);
        self.running += 1;
        self.is_single_route = is_single_route;
    }

    pub(crate) fn finish(&mut self) {
        self.running = self.running.saturating_sub(1);
    }

    /// Records a notification that its room may post.
    pub(crate) fn post(&mut self, entry: &Arc<RouteEntry>) {
        self.set_route(entry);
        self.has_posted = true;
    }

    /// Records that the session has come from another gate, which may have sent such notifications.
    pub(crate) fn handle_arrival(&mut self) {
        self.route = None;
        self.has_posted = true;
    }

    /// Whether only posted notifications are left. No response reports their end, so the driver has to ask.
    pub(crate) const fn has_only_posted(&self) -> bool {
        self.has_posted && self.running == 0
    }

    /// Ends a stream of posted notifications. Returns the latest one's route, if it is known.
    pub(crate) fn take_posted(&mut self) -> Option<Arc<RouteEntry>> {
        self.has_posted = false;
        self.route.take()
    }

    fn set_route(&mut self, entry: &Arc<RouteEntry>) {
        if !self.route.as_ref().is_some_and(|route| Arc::ptr_eq(route, entry)) {
            self.route = Some(entry.clone());
        }
    }
}

/// Reports that the current call has passed the layers, and has its place among the forwarded ones.
#[cfg(feature = "cluster")]
pub(crate) fn note_forwarded() {
    WAS_FORWARDED.set(true);
}

/// Runs a call's first poll, and returns whether that has forwarded it. If a layer has delayed it instead,
/// the next call could overtake it.
pub(crate) fn watch_forwarding<T>(start: impl FnOnce() -> T) -> (T, bool) {
    WAS_FORWARDED.set(false);
    let started = start();
    (started, WAS_FORWARDED.get())
}
