//! What a handover needs if an older gate takes part. `cluster/downgrade.rs` lists the differences.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use dunlin_cluster::frame::{Altered, Client};
use tokio::time::Instant;

use super::pushes::{Audience, ClusterPush};
use crate::cluster::downgrade::apply_client;
use crate::cluster::endings::Endings;
use crate::cluster::mesh::gate_link::GateLink;
use crate::session::{Session, SessionId};

/// A push without a number is matched only if it reaches two gates within this time.
pub(super) const ID_SKEW_MAX: Duration = Duration::from_secs(1);

/// Returns a push's IDs. Older gates deliver to several groups one by one, each under its own ID.
pub(super) fn push_ids(push: &ClusterPush) -> impl Iterator<Item = u64> {
    let places = if let Audience::Groups(names) = &push.to { 1..=names.len() as u64 } else { 0..=0 };
    places.map(|place| push.id.wrapping_mul(2 * place + 1)).filter(|id| *id != 0)
}

/// The IDs of pushes that haven't arrived yet, with the sessions that received them from their previous
/// gates.
#[derive(Default)]
pub(super) struct DeliveredIds(HashMap<u64, (Instant, Vec<SessionId>)>);

impl DeliveredIds {
    pub(super) fn insert(&mut self, now: Instant, session: SessionId, ids: HashSet<u64>) {
        self.0.retain(|_, (at, _)| now < *at + 2 * ID_SKEW_MAX);
        for id in ids {
            let (_, sessions) = self.0.entry(id).or_insert_with(|| (now, Vec::new()));
            sessions.push(session);
        }
    }

    pub(super) fn take(&mut self, push: &ClusterPush) -> HashSet<SessionId> {
        push_ids(push).filter_map(|id| self.0.remove(&id)).flat_map(|(_, sessions)| sessions).collect()
    }

    pub(super) fn of(&self, session: SessionId) -> impl Iterator<Item = u64> {
        self.0.iter().filter(move |(_, (_, sessions))| sessions.contains(&session)).map(|(id, _)| *id)
    }
}

/// Applies the state in a call from an older gate. Returns `false` if the copy can't serve that call.
pub(super) fn apply_call(endings: &Endings, gate: &GateLink, session: &Session, client: &Client) -> bool {
    if gate.is_home_of(session) {
        apply_client(session, client, true);
        if let Some(uid) = session.uid().filter(|_| client.uid.is_none()) {
            // The gate may have missed this login.
            gate.send(Altered {
                session: session.id().get(),
                uid: Some(uid.to_string()),
                ..Altered::default()
            })
            .ok();
        }
    } else if session.is_remote()
        && (session.uid().as_deref() != client.uid.as_deref() || session.logouts() < client.logouts)
    {
        // Nothing shows which login is newer, and the copy may contain the other one's values and rooms.
        gate.remove_session(session.id());
        endings.end_copy(session);
        return false;
    }
    true
}
