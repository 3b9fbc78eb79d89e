//! A notification has no response to carry an error, so a client gets a gap when the cluster drops one.

use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::host::notify;
use crate::error::{Error, Result};
use crate::event::SessionGap;
use crate::service::{Call, CallKind, Reply};
use crate::session::{Home, Session};

/// One gap covers the drops of this period. A client may react to a gap with the next notification.
const PERIOD: Duration = Duration::from_secs(1);

/// Values of `details.reason` with which a call has not reached its room.
const ROOM_REASONS: [&str; 4] = ["lost", "no_host", "moved", "cut_off"];

/// The session of a call, if that is a notification of one of this gate's clients.
pub(in crate::cluster) struct Delivery(Option<Session>);

/// Whether a session is about to get a gap.
#[derive(Default)]
struct GapDue(bool);

impl Delivery {
    pub(in crate::cluster) fn of(call: &Call) -> Self {
        // The protocol of synchronized state makes up for lost acknowledgements.
        Self((call.kind() == CallKind::Notify && !call.entry().is_ack()).then(|| call.session().clone()))
    }

    /// Passes the result of the call on.
    pub(in crate::cluster) fn check(self, result: Result<Reply>) -> Result<Reply> {
        if let (Some(session), Err(error)) = (self.0, &result)
            && is_undelivered(error)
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

fn is_undelivered(error: &Error) -> bool {
    let reason = error.details().and_then(|details| details.get("reason")?.as_str());
    error.is_undelivered()
        || (error.code() == Error::UNAVAILABLE && reason.is_some_and(|reason| ROOM_REASONS.contains(&reason)))
}
