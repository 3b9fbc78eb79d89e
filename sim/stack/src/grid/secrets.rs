//! Grants in the grid and the seeds: each login receives a value and a group, and is sent secrets that no
//! later user of its session may see. `check_grants` in `invariants.rs` judges the events.

use std::time::Duration;

use dunlin::{Event, Groups, Result, Session};
use serde::{Deserialize, Serialize};

use super::history;

/// The shared value that names the user who was granted it.
const OWNER: &str = "owner";
/// The prefix of the group and the shared value that a validation grants. The next one replaces both.
pub(super) const VALIDATED: &str = "validated-";
/// How long a secret keeps being sent, as pauses in milliseconds. They outlast a short stall and a move.
const PAUSES: [u64; 4] = [0, 2, 150, 1_500];

/// A user of one session. The user is named after the call that logged it in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Login {
    pub(crate) session: u64,
    pub(crate) user: u64,
}

/// A push that is only for this login.
#[derive(Serialize, Deserialize, Event)]
#[event("onSecret")]
pub(crate) struct Secret(pub(crate) Login);

/// Follows this login's end, so that the client can order its pushes against that.
#[derive(Serialize, Deserialize, Event)]
#[event("onFarewell")]
pub(crate) struct Farewell(pub(crate) Login);

impl Login {
    /// Every uid ends with its call's number.
    pub(crate) fn of(session: &Session) -> Option<Self> {
        let user = session.uid()?.rsplit(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()?;
        Some(Self { session: session.id().get(), user })
    }

    fn group(self) -> String {
        format!("secrets-{}-{}", self.session, self.user)
    }
}

/// Gives the session's user a value.
pub(crate) fn grant_value(session: &Session) -> Result<()> {
    let Some(login) = Login::of(session) else { return Ok(()) };
    Ok(session.share(OWNER, &login)?)
}

/// Adds the session to this node's group for the owner of that value. A validator can do this too.
pub(crate) fn grant_group(session: &Session) {
    if let (Some(login), Ok(groups)) = (session.shared::<Login>(OWNER), session.extract::<Groups>()) {
        // The session may have closed.
        groups.group(&login.group()).add(session).ok();
    }
}

/// Sends secrets to the user's group on all nodes, now and for a while.
pub(crate) fn reveal(session: &Session) -> Result<()> {
    let Some(login) = Login::of(session) else { return Ok(()) };
    let groups: Groups = session.extract()?;
    tokio::spawn(async move {
        for pause in PAUSES {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            // The node may be stopping.
            groups.group(&login.group()).broadcast(&Secret(login)).ok();
        }
    });
    Ok(())
}

pub(crate) fn log_out(session: &Session) {
    let login = Login::of(session);
    session.unbind();
    if let Some(login) = login {
        // Without this push, the client's later secrets are merely not checked.
        session.push(&Farewell(login)).ok();
    }
}

/// Returns an event if the session has a value that was granted to another user.
pub(crate) fn inheritance(session: &Session) -> Option<history::Event> {
    let owner: Login = session.shared(OWNER)?;
    if Login::of(session) == Some(owner) { None } else { Some(history::Event::Inherited(owner)) }
}
