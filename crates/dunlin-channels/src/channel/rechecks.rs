//! A channel *in doubt*: its node may have been missing from the registry, and so may have missed a removal.
//!
//! The node cannot tell a split from a lost quorum, so it asks the application, which revokes a permission
//! before it removes the user. Items wait for a *round*, which checks each member again and pushes them to
//! those that pass. The doubt ends when the registry shows that the node was never missing, or with the first
//! round after its return.
//!
//! Invariant: in doubt, a member gets an item only after a check that began after the item was added.

use std::panic::AssertUnwindSafe;

use dunlin::{Result, Room, Session};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::{Channel, Place};
use crate::limits::{DOUBT_CHECK, PAGE_LEN_MAX, RECHECK_TIMEOUT, RECHECKS_MAX};
use crate::payloads::ItemPush;
use crate::refusal;
use crate::rules::Basis;

/// The items that wait, and the round before theirs.
#[derive(Default)]
pub(super) struct Rechecks {
    held: Vec<Box<str>>,
    held_len: usize,
    /// With the time at which it began.
    round: Option<(Instant, JoinHandle<()>)>,
}

/// One more check of a member's permission.
pub(super) struct Recheck {
    place: Place,
    room: Room,
    session: Session,
    data: Option<Box<str>>,
    checked_at: Option<Instant>,
}

impl Place {
    fn may_have_missed_removal(&self, checked_at: Option<Instant>) -> bool {
        self.namespace.rules.basis == Basis::Application
            && checked_at.is_none_or(|at| self.cluster.may_have_been_absent(at))
    }
}

impl Channel {
    pub(super) fn is_in_doubt(&self) -> bool {
        self.members.session_count() > 0
            && self.place.as_ref().is_some_and(|place| place.may_have_missed_removal(self.checked_at))
    }

    /// Keeps an item for the next round, if it must not be pushed now. Returns whether that is so.
    pub(super) fn hold(&mut self, json: &str) -> bool {
        if self.rechecks.is_none() && !self.is_in_doubt() {
            return false;
        }
        let rechecks = self.rechecks.get_or_insert_default();
        rechecks.held_len += json.len();
        // Members notice the further ones by the next position, and subscribe again.
        if rechecks.held_len <= PAGE_LEN_MAX {
            rechecks.held.push(json.into());
        }
        true
    }

    /// Starts the next round, or pushes the held items if the doubt has ended. Returns when it is due again.
    pub(super) fn advance_rechecks(&mut self, room: &Room) -> Result<Option<Instant>> {
        let Some(rechecks) = &mut self.rechecks else { return Ok(None) };
        let now = Instant::now();
        if let Some((began, task)) = &rechecks.round {
            if !task.is_finished() || now < *began + DOUBT_CHECK {
                return Ok(Some(now + DOUBT_CHECK));
            }
            self.checked_at = Some(*began);
        }
        let held = std::mem::take(&mut rechecks.held);
        self.rechecks = None;
        if held.is_empty() || !self.is_in_doubt() {
            for json in &held {
                room.broadcast(&ItemPush { channel: &self.place()?.name, json }).ok();
            }
            return Ok(None);
        }
        let members = room.members().into_iter().filter_map(|member| self.recheck(room, member).ok());
        let round = Some((now, tokio::spawn(run_round(members.collect(), held))));
        self.rechecks = Some(Box::new(Rechecks { round, ..Rechecks::default() }));
        Ok(Some(now + DOUBT_CHECK))
    }

    /// Fails if the session is not a member.
    pub(super) fn recheck(&self, room: &Room, session: Session) -> Result<Recheck> {
        let (place, data) = (self.place()?.clone(), self.subscription(&session)?.data.clone());
        Ok(Recheck { place, room: room.clone(), session, data, checked_at: self.checked_at })
    }
}

async fn run_round(members: Vec<Recheck>, items: Vec<Box<str>>) {
    let items = &items;
    let serve = |member: Recheck| async move {
        if member.run().await.is_ok() && member.room.contains(&member.session) {
            for json in items {
                // A member that does not get it notices that by the next position.
                member.session.push(&ItemPush { channel: &member.place.name, json }).ok();
            }
        }
    };
    stream::iter(members).for_each_concurrent(RECHECKS_MAX, serve).await;
}

impl Recheck {
    /// Succeeds at once without a doubt. A member that does not pass leaves the room, whatever the cause: its
    /// client subscribes again, and that call decides.
    pub(super) async fn run(&self) -> Result<()> {
        let Self { place, room, session, data, checked_at } = self;
        if !place.may_have_missed_removal(*checked_at) {
            return Ok(());
        }
        let _turn = place.namespace.host.rechecks.acquire().await;
        let data = data.as_deref().and_then(|data| serde_json::from_str(data).ok()).unwrap_or_default();
        let check =
            async { (place.namespace.rules.check)(session.clone(), room.key().to_owned(), data).await };
        if let Ok(Ok(Ok(_))) = timeout(RECHECK_TIMEOUT, AssertUnwindSafe(check).catch_unwind()).await {
            return Ok(());
        }
        room.remove(session);
        Err(refusal::not_subscribed())
    }
}
