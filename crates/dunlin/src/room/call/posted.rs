//! Waits for the notifications that a session's rooms have posted to another process, so that the session's
//! next call to another destination doesn't overtake them.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::error::Error;
use crate::room::handle::membership::Membership;
use crate::room::handle::{Instance, Room};
use crate::service::{AppParts, BoxFuture, Job, MailboxWait};
use crate::session::Session;

/// The route with which a gate waits for a room on another node. Clients can't reach it.
pub(crate) const SETTLE_ROUTE: &str = "$room.settle";

/// How often a full mailbox or link is tried again.
pub(crate) const SETTLE_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Waits on a session's gate for its rooms of one service, or of all. Returns `None` if none of them posts.
pub(crate) fn await_posted(session: &Session, service: Option<&str>) -> Option<BoxFuture<'static, ()>> {
    let cluster = session.app().room_cluster.get().cloned();
    let mut memberships = session.memberships();
    memberships.retain(|membership| match (service, membership) {
        (Some(service), _) => membership.service() == service,
        (None, Membership::Here(room)) => room.table().options.is_external,
        (None, Membership::Away(room)) => cluster.as_ref().is_some_and(|cluster| cluster.may_post(room)),
    });
    if memberships.is_empty() {
        return None;
    }

    // No handler of the gate is at fault if a room hangs, so give up before the gate reports a timeout.
    let patience = session.app().gate.request_timeout * 9 / 10;
    let session = session.clone();
    Some(Box::pin(async move {
        let waiting = async {
            for membership in memberships {
                match (membership, &cluster) {
                    (Membership::Here(room), _) => room.await_posted().await,
                    (Membership::Away(room), Some(cluster)) => cluster.await_posted(&session, &room).await,
                    (Membership::Away(_), None) => {}
                }
            }
        };

        // The next call is about to overtake a notification, so its sender must learn that first.
        if timeout(patience, waiting).await.is_err() {
            session.report_lost_notification();
            session.send_due_gap();
        }
    }))
}

impl Room {
    /// Waits until the work that the room has posted so far has run. A move or an end also completes it.
    /// The caller must set a deadline.
    pub(crate) async fn await_posted(&self) {
        loop {
            let (caller, finished) = oneshot::channel();
            if self.mailbox().send(Box::new(AfterPosted(caller))).is_ok() {
                finished.await.ok();
                return;
            }
            sleep(SETTLE_RETRY_PAUSE).await;
        }
    }
}

/// An empty job, which wakes its caller when it is dropped.
struct AfterPosted(oneshot::Sender<()>);

impl Job<Instance> for AfterPosted {
    fn is_abandoned(&self) -> bool {
        self.0.is_closed()
    }

    fn take_wait(&mut self) -> Option<MailboxWait> {
        None
    }

    /// The room's task drains the posted work before such a job.
    fn may_take_long(&self) -> bool {
        true
    }

    fn run<'a>(self: Box<Self>, _: &'a mut Instance, _: &'a AppParts) -> BoxFuture<'a, ()>
    where
        Self: 'a,
    {
        Box::pin(std::future::ready(()))
    }

    fn reject(self: Box<Self>, _: Option<&Error>) {}
}
