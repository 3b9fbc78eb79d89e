//! The commuter's service, which logs users in and out, shares a value and sends numbered pushes.

use dunlin::{App, Groups, Msg, Result, Session, Users};
use serde::{Deserialize, Serialize};

use crate::commuter::record;
use crate::grid::{Event, Number, secrets};

/// The handshake field that marks the commuter, and the name of its group.
pub(crate) const COMMUTER: &str = "commuter";

/// A call's payload is its number and one of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Logs out, and logs in as a user who is named after this call.
    LogIn,
    LogOut,
    Share,
    Broadcast,
    PushToUser,
}

impl Action {
    pub(crate) const fn is_switch(self) -> bool {
        matches!(self, Self::LogIn | Self::LogOut)
    }
}

pub(crate) fn uid(call: u64) -> String {
    format!("{COMMUTER}{call}")
}

/// Returns the session's ID.
async fn run(
    session: Session,
    groups: Groups,
    users: Users,
    Msg((call, action)): Msg<(u64, Action)>,
) -> Result<u64> {
    let uid = session.uid();
    if let Some(event) = secrets::inheritance(&session) {
        record(event);
    }
    if action.is_switch() {
        secrets::reveal(&session)?;
    } else {
        let user = uid.as_ref().and_then(|uid| uid.strip_prefix(COMMUTER)?.parse().ok());
        record(Event::Ran { session: session.id(), call, user });
    }

    match (action, uid) {
        (Action::LogIn, _) => {
            secrets::log_out(&session);
            session.bind(self::uid(call)).await?;
            secrets::grant_value(&session)?;
        }
        (Action::LogOut, _) => secrets::log_out(&session),
        (Action::Share, _) => {
            if let (Some(old), Ok(())) = (session.shared("role"), session.share("role", &call)) {
                record(Event::Overwritten { old, call: Some(call) });
            }
        }
        (Action::Broadcast, _) => {
            record(Event::Sent(call));
            groups.group(COMMUTER).broadcast(&Number(call))?;
        }
        (Action::PushToUser, Some(uid)) => {
            record(Event::Sent(call));
            if users.push(&uid, &Number(call)).await?.queued == 0 {
                record(Event::Failed(call));
            }
        }
        (Action::PushToUser, None) => {}
    }
    Ok(session.id().get())
}

/// The validator adds the commuter to its groups on the gate, so the memberships move with the session.
pub(super) fn join(session: &Session) {
    if let Ok(groups) = session.extract::<Groups>() {
        groups.group(COMMUTER).add(session).ok();
    }
    secrets::grant_group(session);
}

pub(super) fn add_to(app: App, is_backend: bool) -> App {
    if !is_backend {
        return app;
    }
    // With one key, one node sends all pushes, even among equal nodes.
    app.route("Turnstile.run", run).dispatch_by("Turnstile", |_| COMMUTER.into())
}
