//! Removes members, and applies what the revocation log has that the channel has missed.

use dunlin::internal::revocations::Revocations;
use dunlin::service::Reply;
use dunlin::{Result, Room, Session};

use super::{Channel, Place};
use crate::entry::Notice;
use crate::erasure::logged;
use crate::history::History;
use crate::limits::CATCH_UP_PAGES_MAX;
use crate::payloads::{ReadHistory, Removed};
use crate::position::Position;
use crate::shared::microseconds;
use crate::{pages, rejection};

impl Place {
    pub(super) fn log(&self) -> Revocations {
        Revocations::of(&self.cluster)
    }

    /// Returns the time before which items must not be shown, because the other half of a split cluster may
    /// have erased them. A database has the erasures itself.
    pub(super) fn hidden_us(&self) -> u64 {
        if self.namespace.store.is_some() {
            return 0;
        }
        let Some(split_time) = self.log().split_time() else { return 0 };
        self.namespace.shared.now_us().saturating_sub(microseconds(split_time))
    }

    /// Reads a page of an in-memory history.
    pub(super) fn history_page(&self, history: &History, ask: &ReadHistory) -> Result<Reply> {
        if history.entries().front().is_some_and(|entry| entry.position.time_us < self.hidden_us()) {
            return Err(rejection::again(
                "the node is cut off from its cluster, and may have missed an erasure",
            ));
        }
        pages::history(history, ask, false)
    }

    pub(super) fn is_removed(&self, session: &Session) -> bool {
        let Self { namespace, name, .. } = self;
        namespace.rules.removal_time().is_some()
            && namespace.is_removed(&self.log(), session, name, namespace.deciding_login(session, name))
    }
}

impl Channel {
    /// Ends the subscriptions of the members that `is_meant` selects, and returns how many there were.
    pub(super) fn remove_members(
        &mut self,
        room: &Room,
        is_meant: impl Fn(&Session) -> bool,
    ) -> Result<usize> {
        let mut sessions = room.members();
        sessions.retain(is_meant);
        for session in &sessions {
            // Even if the push is lost, the client receives no more items.
            session.push(&Removed { channel: &self.place()?.name }).ok();
            room.remove(session);
        }
        self.settle(room).map(|()| sessions.len())
    }

    pub(super) async fn apply_revocations(&mut self, room: &Room) -> Result<()> {
        let place = self.place()?.clone();
        self.remove_members(room, |session| place.is_removed(session))?;
        if place.namespace.store.is_none() {
            return self.apply_erasures(room);
        }

        // The database has the notices.
        for _ in 0..CATCH_UP_PAGES_MAX {
            if self.erased_by_log()?.is_empty() || !self.read_page(room).await? {
                break;
            }
        }
        Ok(())
    }

    /// Erases the items that the log covers. Only for namespaces without a database.
    pub(super) fn apply_erasures(&mut self, room: &Room) -> Result<()> {
        loop {
            let positions = self.erased_by_log()?;
            if positions.is_empty() {
                return Ok(());
            }
            self.publish_here(room, Notice { positions, all: false }.item())?;
        }
    }

    fn erased_by_log(&self) -> Result<Vec<Position>> {
        let place = self.place()?;
        self.current(|history| logged::positions(&place.log(), &place.name, history))
    }
}
