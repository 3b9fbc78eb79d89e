//! Runs a Go nano node's `s.RPC` as a call of this gate's session.
//!
//! The Go handler doesn't wait for a result, and relies on order instead. So a session's calls of this kind
//! run one at a time, and the client's later calls to a room service don't overtake them.

use std::sync::Arc;

use dunlin_cluster_proto::frame;
use tokio::sync::oneshot;

use super::session_calls::SessionCalls;
use crate::cluster::mesh::Mesh;
use crate::cluster::rooms::has_rooms;
use crate::context::who;
use crate::error::Error;
use crate::service::{CallKind, RouteEntry, service_name};
use crate::session::{Caller, Session, SessionId, user_changed};

/// Maximum unfinished calls per session. Each costs a task, and a Go handler makes only a few.
const QUEUED_MAX: usize = 1_024;

#[derive(Default)]
struct Queue {
    len: usize,
    /// Closes when the last call has finished.
    last: Option<oneshot::Receiver<()>>,
}

/// A call's place in its session's [`Queue`].
struct Ticket {
    session: Session,
    previous: Option<oneshot::Receiver<()>>,
    _finished: oneshot::Sender<()>,
}

impl Ticket {
    /// Returns `None` if the queue is full or the session has ended.
    fn take(session: &Session) -> Option<Self> {
        let (finished, last) = oneshot::channel();
        session.with_scratch(Queue::default, |queue| {
            if queue.len >= QUEUED_MAX {
                return None;
            }
            queue.len += 1;
            Some(Self { session: session.clone(), previous: queue.last.replace(last), _finished: finished })
        })?
    }

    /// Waits for the previous calls, each of which has a deadline.
    async fn wait(&mut self) {
        if let Some(previous) = self.previous.take() {
            previous.await.ok();
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.session.with_scratch(Queue::default, |queue| queue.len = queue.len.saturating_sub(1));
    }
}

pub(in crate::cluster) fn queue(mesh: &Mesh, calls: Arc<SessionCalls>, call: frame::Call) {
    let frame::Call { session: id, route, body, .. } = call;
    let Some(session) = mesh.copied.get(SessionId::of(id)) else { return };
    let Some(mut ticket) = Ticket::take(&session) else {
        return log_failure(&session, &route, &Error::overloaded("the session has too many queued calls"));
    };

    // Register now, because the Go node's response may reach the client before the task starts.
    let seating = room_route(mesh, &session, &route).map(|entry| session.begin_seating(&entry));
    let logouts = session.logouts();
    tokio::spawn(async move {
        let _seating = seating;
        ticket.wait().await;
        if session.has_next_user_since(logouts) {
            return log_failure(&session, &route, &user_changed());
        }

        // nano's protocol carries no user.
        let caller = Caller { uid: session.uid(), room: None, serves_client: false };
        if let Err(error) = calls.call(&session, caller, route.clone(), body).await {
            log_failure(&session, &route, &error);
        }
    });
}

fn room_route(mesh: &Mesh, session: &Session, route: &str) -> Option<Arc<RouteEntry>> {
    if !has_rooms(mesh, service_name(route)) {
        return None;
    }
    mesh.router.own(route).or_else(|| session.app().cluster.get()?.route(route))
}

/// Only the log can report a failure, since `s.RPC` has no response.
fn log_failure(session: &Session, route: &str, error: &Error) {
    session.app().call_log.failed(route, CallKind::Notify, error, || who(session));
}
