//! Permission rechecks while a channel is *in doubt*: its node may have dropped out of the registry, and so
//! may have missed a removal.
//!
//! The node can't tell a partition from a lost quorum, so it asks the application, which revokes a permission
//! before it removes the user. Items are buffered until a *round* rechecks each member and pushes them to
//! those who pass. The doubt ends when the registry shows that the node was never absent, or with the first
//! round after it returns.
//!
//! In namespaces whose removals are in the revocation log, it lasts only while the node catches up on that.
//!
//! Invariant: in doubt, a member receives an item only after a check that started after the item was added.

use dunlin::{Result, Room, Session};
use futures_util::{StreamExt as _, stream};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::renewals::Granted;
use super::{Channel, Place};
use crate::limits::{DOUBT_CHECK, PAGE_LEN_MAX, RECHECKS_MAX};
use crate::payloads::Push;
use crate::rejection;
use crate::rules::Basis;

/// The items buffered for the next round, and the current round with its start time.
#[derive(Default)]
pub(super) struct Rechecks {
    held: Vec<Push<Box<str>>>,
    held_len: usize,
    round: Option<(Instant, JoinHandle<()>)>,
}

pub(super) struct Recheck {
    place: Place,
    room: Room,
    session: Session,
    granted: Granted,
    checked_at: Option<Instant>,
}

impl Place {
    fn may_have_missed_removal(&self, checked_at: Option<Instant>) -> bool {
        let rules = &self.namespace.rules;
        if rules.basis == Basis::Application {
            return checked_at.is_none_or(|at| self.cluster.may_have_been_absent(at));
        }
        rules.removal_time().is_some() && (checked_at.is_none() || self.log().is_behind())
    }
}

impl Channel {
    pub(super) fn is_in_doubt(&self) -> bool {
        self.members.session_count() > 0
            && self.place.as_ref().is_some_and(|place| place.may_have_missed_removal(self.checked_at))
    }

    /// Pushes to all members, or buffers the push for the next round.
    pub(super) fn push(&mut self, room: &Room, push: Push<&str>) -> Result<()> {
        if self.rechecks.is_none() && !self.is_in_doubt() {
            push.broadcast(room, &self.place()?.name);
            return Ok(());
        }
        let rechecks = self.rechecks.get_or_insert_default();
        rechecks.held_len += push.len();
        // Drop the excess. Members detect the gap from the next position, and resubscribe.
        if rechecks.held_len <= PAGE_LEN_MAX {
            rechecks.held.push(push.boxed());
        }
        Ok(())
    }

    /// Drops the buffered pushes, because some may have been erased. Members recover the rest.
    pub(super) fn drop_held(&mut self) {
        if let Some(rechecks) = &mut self.rechecks {
            rechecks.held.clear();
        }
    }

    /// Starts the next round, or flushes the buffer if the doubt has ended. Returns when to call it again.
    pub(super) fn advance_rechecks(&mut self, room: &Room) -> Result<Option<Instant>> {
        let Some(rechecks) = &mut self.rechecks else { return Ok(None) };
        let now = Instant::now();
        if let Some((began, task)) = &rechecks.round {
            // Overlapping rounds would reorder items, and back-to-back ones would flood the application.
            if !task.is_finished() || now < *began + DOUBT_CHECK {
                return Ok(Some(now + DOUBT_CHECK));
            }
            // Use the round's start: a permission may have been revoked while it ran.
            self.checked_at = Some(*began);
        }

        let held = std::mem::take(&mut rechecks.held);
        // Only now may `push` stop buffering. Before, a new item could have overtaken the buffered ones.
        self.rechecks = None;
        if held.is_empty() || !self.is_in_doubt() {
            let name = &self.place()?.name;
            for push in &held {
                push.broadcast(room, name);
            }
            return Ok(None);
        }

        // This round covers only the items buffered so far. Later ones need a check that starts after them.
        let round = Some((now, self.spawn_recheck(room, held)));
        self.rechecks = Some(Box::new(Rechecks { round, ..Rechecks::default() }));
        Ok(Some(now + DOUBT_CHECK))
    }

    /// Rechecks all members, and pushes `items` to those that pass.
    pub(super) fn spawn_recheck(&self, room: &Room, items: Vec<Push<Box<str>>>) -> JoinHandle<()> {
        let members = room.members().into_iter().filter_map(|member| self.recheck(room, member).ok());
        tokio::spawn(recheck_all(members.collect(), items))
    }

    pub(super) fn recheck(&self, room: &Room, session: Session) -> Result<Recheck> {
        let place = self.place()?.clone();
        let granted = Granted::of(self.subscription(&session)?);
        Ok(Recheck { place, room: room.clone(), session, granted, checked_at: self.checked_at })
    }
}

async fn recheck_all(members: Vec<Recheck>, items: Vec<Push<Box<str>>>) {
    let items = &items;
    let serve = |member: Recheck| async move {
        // A periodic recheck carries no items. Any other can stop checking once the doubt has ended.
        let checked = if items.is_empty() { member.run_now().await } else { member.run().await };
        if checked.is_ok() && member.room.contains(&member.session) {
            items.iter().for_each(|push| push.send(&member.session, &member.place.name));
        }
    };
    stream::iter(members).for_each_concurrent(RECHECKS_MAX, serve).await;
}

impl Recheck {
    /// Succeeds immediately unless the channel is in doubt.
    pub(super) async fn run(&self) -> Result<()> {
        if self.place.may_have_missed_removal(self.checked_at) { self.run_now().await } else { Ok(()) }
    }

    /// Runs the check, and removes the member from the room if it fails.
    pub(super) async fn run_now(&self) -> Result<()> {
        let Self { place, room, session, granted, .. } = self;
        let _turn = place.namespace.shared.rechecks.acquire().await;
        if Box::pin(granted.renewed(&place.namespace, session, room.key())).await.is_some() {
            return Ok(());
        }
        room.remove(session);
        Err(rejection::not_subscribed())
    }
}
