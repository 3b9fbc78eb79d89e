//! Removes members, and applies what the revocation log has that the channel has missed.

use dunlin::revocations::Revocations;
use dunlin::{Result, Room, Session};

use super::{Channel, Place};
use crate::entry::Notice;
use crate::erasure::logged;
use crate::limits::CATCH_UP_PAGES_MAX;
use crate::payloads::Removed;
use crate::position::Position;

impl Place {
    pub(super) fn log(&self) -> Revocations {
        Revocations::of(&self.cluster)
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
