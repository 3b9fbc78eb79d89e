//! Kicks all but one of a user's sessions, even if several of them ask for that at the same time.
//!
//! The caller lists the user's sessions, takes a [`Rank`] above all of theirs, and then kicks the lower ones.
//! Ranks use no clock, so a later call always outranks one that has finished.
//!
//! Invariant: only the node that serves a session raises its rank or ousts it, under the session's lock. So
//! the caller with the highest rank stays.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::request::{Request, Scope, ask_all};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::session::Session;

const OPERATION: &str = "kick the user's other sessions";

/// Returns the number of sessions that it has kicked.
pub(crate) async fn kick_others(session: &Session, uid: &str, reason: &str) -> Result<usize> {
    let app = session.app();
    let own = session.id().get();
    let listed = ask_all(app, Scope::Gates, &ListRanks(uid.to_owned())).await?;
    if listed.missing.is_empty() && listed.response.keys().all(|id| *id == own) {
        return Ok(0);
    }

    let highest = listed.response.values().copied().max().unwrap_or(0);
    let rank = Rank { level: highest.saturating_add(1), session: own };
    if !raise_rank(session, uid, rank).await? {
        return Ok(0);
    }

    let mut request =
        KickLower { uid: uid.to_owned(), reason: reason.to_owned(), rank, moving: BTreeSet::new() };
    let mut outcome = ask_all(app, Scope::Gates, &request).await?.complete(OPERATION)?;

    // A session that is changing gates may have been served by neither when they responded.
    let listed = listed.complete(OPERATION)?;
    request.moving = listed.into_keys().filter(|id| *id != own && !outcome.contains(*id)).collect();
    if !request.moving.is_empty() {
        let rest = ask_all(app, Scope::Gates, &request).await?.complete(OPERATION)?;
        request.merge(&mut outcome, rest);
    }
    Ok(outcome.kicked.len())
}

/// Returns `false` if the session has been kicked or closed first.
async fn raise_rank(session: &Session, uid: &str, rank: Rank) -> Result<bool> {
    if session.is_served_here() {
        return Ok(raise(session, rank));
    }

    let request = RaiseRank { uid: uid.to_owned(), rank };
    let reached = ask_all(session.app(), Scope::Gates, &request).await?;
    if let Some(is_raised) = reached.response {
        return Ok(is_raised);
    }
    if session.is_closed() {
        return Ok(false);
    }
    reached.complete(OPERATION)?;
    Err(Error::unavailable(format!("cannot {OPERATION}: the session is closing or changing gates")))
}

/// Orders the callers. The session's ID decides between those that have listed the same levels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Rank {
    level: u64,
    session: u64,
}

/// What the node that serves a session stores in it.
#[derive(Debug, Default)]
struct Standing {
    rank: Rank,
    /// Another session is kicking it.
    is_ousted: bool,
}

fn raise(session: &Session, rank: Rank) -> bool {
    let is_ousted = session.with_scratch(Standing::default, |standing| {
        standing.rank = standing.rank.max(rank);
        standing.is_ousted
    });
    is_ousted == Some(false) && !session.is_closed()
}

/// Returns `false` if the session has a higher rank.
fn oust(session: &Session, rank: Rank) -> bool {
    let is_ousted = session.with_scratch(Standing::default, |standing| {
        standing.is_ousted |= standing.rank < rank;
        standing.is_ousted
    });
    is_ousted != Some(false)
}

/// Lists a user's open sessions by ID, each with the level of its rank. Copies count too.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListRanks(String);

impl Request for ListRanks {
    const KIND: &'static str = "list_ranks";
    type Response = BTreeMap<u64, u64>;

    fn run(&self, app: &AppContext) -> BTreeMap<u64, u64> {
        let mut levels = BTreeMap::new();
        for session in app.sessions.of_uid(&self.0).iter().filter(|session| !session.is_closed()) {
            let level = session.read_scratch(|standing: &Standing| standing.rank.level);
            levels.insert(session.id().get(), level.unwrap_or(0));
        }
        levels
    }

    fn merge(&self, sum: &mut BTreeMap<u64, u64>, other: BTreeMap<u64, u64>) {
        for (id, level) in other {
            let highest = sum.entry(id).or_default();
            *highest = level.max(*highest);
        }
    }
}

/// Gives the caller's session its rank. The result is `None` if no node serves that session.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RaiseRank {
    uid: String,
    rank: Rank,
}

impl Request for RaiseRank {
    const KIND: &'static str = "raise_rank";
    type Response = Option<bool>;

    fn run(&self, app: &AppContext) -> Option<bool> {
        let sessions = app.sessions.of_uid(&self.uid);
        let session = sessions.iter().find(|session| session.id().get() == self.rank.session)?;
        if session.is_served_here() { Some(raise(session, self.rank)) } else { None }
    }

    fn merge(&self, sum: &mut Option<bool>, other: Option<bool>) {
        *sum = sum.or(other);
    }
}

/// Ends a user's sessions of a lower rank.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KickLower {
    uid: String,
    reason: String,
    rank: Rank,
    /// The sessions that are kicked even through their copies.
    moving: BTreeSet<u64>,
}

/// The result of [`KickLower`], as session IDs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    kicked: BTreeSet<u64>,
    /// The sessions of a higher rank, which are about to kick the caller.
    spared: BTreeSet<u64>,
}

impl Outcome {
    fn contains(&self, id: u64) -> bool {
        self.kicked.contains(&id) || self.spared.contains(&id)
    }
}

impl Request for KickLower {
    const KIND: &'static str = "kick_lower";
    type Response = Outcome;

    fn run(&self, app: &AppContext) -> Outcome {
        let mut outcome = Outcome::default();
        for session in app.sessions.of_uid(&self.uid) {
            let id = session.id().get();
            if id == self.rank.session || !(session.is_served_here() || self.moving.contains(&id)) {
                continue;
            }

            if !oust(&session, self.rank) {
                outcome.spared.insert(id);
            } else if session.kick(self.reason.clone()).is_ok() {
                outcome.kicked.insert(id);
            }
        }
        outcome
    }

    fn merge(&self, sum: &mut Outcome, other: Outcome) {
        sum.kicked.extend(other.kicked);
        sum.spared.extend(other.spared);
    }
}
