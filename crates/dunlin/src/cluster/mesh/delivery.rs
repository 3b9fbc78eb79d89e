//! Sends a client the gap notice when the cluster drops its notification, which has no response for errors.

use std::time::Duration;

use tokio::time::sleep;

use crate::error::Result;
use crate::event::{Event, SessionGap};
use crate::service::{Call, CallKind, Reply};
use crate::session::{Home, Outgoing, Session};

/// One gap notice covers all drops in this period, since a client may react with another notification.
const PERIOD: Duration = Duration::from_secs(1);

/// The caller's session, if the call is a notification whose loss should be reported.
pub(in crate::cluster) struct Delivery(Option<Session>);

/// Whether a gap notice is already scheduled for the session.
#[derive(Default)]
struct GapDue(bool);

impl Delivery {
    pub(in crate::cluster) fn of(call: &Call) -> Self {
        // State synchronization recovers from lost acknowledgments on its own.
        Self((call.kind() == CallKind::Notify && !call.entry().is_ack()).then(|| call.session().clone()))
    }

    /// Returns `result` unchanged, and schedules a gap notice if the notification wasn't delivered.
    pub(in crate::cluster) fn check(self, result: Result<Reply>) -> Result<Reply> {
        if let (Some(session), Err(error)) = (self.0, &result)
            && error.is_undelivered()
            && matches!(*session.home(), Home::Shard { .. })
        {
            metrics::counter!("dunlin_notifications_lost_total").increment(1);
            if session.with_scratch(GapDue::default, |due| std::mem::replace(&mut due.0, true)) == Some(false)
            {
                tokio::spawn(report(session));
            }
        }
        result
    }
}

async fn report(session: Session) {
    sleep(PERIOD).await;
    if session.take_scratch::<GapDue>().is_some() {
        notify(&session, &SessionGap::counted(SessionGap::NOTIFICATION));
    }
}

/// Pushes a notice. It skips any detour through the session's previous gate, which may be the cause.
pub(in crate::cluster) fn notify(session: &Session, event: &impl Event) {
    if let Ok(outgoing) = Outgoing::event(session.app(), event) {
        // A client with a full queue is disconnected, or learns about dropped pushes when it resumes.
        session.send(&mut Outgoing::relayed(session.app(), outgoing.content().clone())).ok();
    }
}
