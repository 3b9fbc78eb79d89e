//! A room's entry in room lists, and the room's clock, which is based on the entry's age.
//!
//! Invariant: a key can be an invitation, so no list shows a room until its own code or a matchmaker asks.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use dunlin_cluster_proto::rooms::ListedRoom;
use parking_lot::MutexGuard;
use serde::Serialize;
use tokio::time::Instant;

use super::{Locked, Room};
use crate::context::ms;
use crate::error::{Error, Result};
use crate::room::limits::INFO_LEN_MAX;
use crate::room::state::packed::{PackedEntry, Visibility};
use crate::room::state::players::Players;
use crate::serializer::exact;

/// Shared by all rooms that haven't called `set_info`.
static NO_INFO: LazyLock<Arc<str>> = LazyLock::new(|| "null".into());

pub(super) struct Listing {
    /// The value from `set_info`, as JSON.
    info: Arc<str>,
    visibility: Visibility,
    /// When the room started on this node, and its age at that time. The machine may have booted after the
    /// room opened, so a single `Instant` isn't enough.
    began: (Instant, Duration),
    /// Members plus reserved seats, or `None` while the room has no list entry.
    members: Option<usize>,
    /// Set once a matchmaker has offered the room.
    pub(super) players: Option<Box<Players>>,
}

impl Listing {
    pub(super) fn new() -> Self {
        let began = (Instant::now(), Duration::ZERO);
        Self { info: NO_INFO.clone(), visibility: Visibility::Undecided, began, members: None, players: None }
    }

    pub(super) fn unpack(entry: &PackedEntry, now: Instant) -> Self {
        let info = entry.info.as_str().into();
        let players = if entry.is_offered { Some(Box::default()) } else { None };
        Self { info, visibility: entry.visibility(), began: (now, entry.age), members: None, players }
    }

    pub(super) fn age_at(&self, time: Instant) -> Duration {
        self.began.1.saturating_add(time.saturating_duration_since(self.began.0))
    }

    pub(super) fn pack(&self) -> PackedEntry {
        let mut entry = PackedEntry::new(self.info.to_string(), self.visibility, self.age_at(Instant::now()));
        entry.is_offered = self.players.is_some();
        entry
    }

    fn list_unless_hidden(&mut self) {
        if self.visibility == Visibility::Undecided {
            self.visibility = Visibility::Listed;
        }
    }
}

impl Room {
    /// Publishes the room in [lists](crate::Rooms::list) with this information, such as its game mode, unless
    /// you have [hidden](Self::set_listed) it. Lists pick up the latest value every quarter of a second.
    ///
    /// # Errors
    ///
    /// Code 500 if the value can't be serialized as JSON, or exceeds 1 KiB.
    #[doc(alias = "set_metadata")]
    pub fn set_info(&self, info: &(impl Serialize + ?Sized)) -> Result<()> {
        let info = exact::write(info);
        let info = info.map_err(|error| Error::internal("internal error").with_cause(error))?;
        if info.len() > INFO_LEN_MAX {
            let cause = format!("the room's info is {} bytes, over the limit of {INFO_LEN_MAX}", info.len());
            return Err(Error::internal("internal error").with_cause(cause));
        }

        let mut locked = self.lock();
        locked.listing.info = info.into();
        locked.listing.list_unless_hidden();
        self.update_entry(locked);
        self.0.table.mark_changed(&self.0.key);
        Ok(())
    }

    /// Shows or hides the room in [lists](crate::Rooms::list), and so in matchmaking. Until you call this, a
    /// room is listed only if it has [information](Self::set_info), or if the matchmaker opened it.
    pub fn set_listed(&self, is_listed: bool) {
        let mut locked = self.lock();
        locked.listing.visibility = if is_listed { Visibility::Listed } else { Visibility::Hidden };
        self.update_entry(locked);
    }

    pub(in crate::room) fn list_unless_hidden(&self) {
        let mut locked = self.lock();
        locked.listing.list_unless_hidden();
        self.update_entry(locked);
    }

    pub(in crate::room) fn info(&self) -> Arc<str> {
        self.lock().listing.info.clone()
    }

    pub(in crate::room) fn is_listed(&self) -> bool {
        self.lock().listing.visibility == Visibility::Listed
    }

    /// Returns the time since the room opened, including its time on other nodes.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.lock().listing.age_at(Instant::now())
    }

    /// Returns the room's clock: its [age](Self::age) in milliseconds. Clients receive it with the
    /// synchronized state. The clock keeps running when the room moves. It pauses while a stored room is
    /// closed, unless the room has a [deadline](Self::set_deadline).
    #[must_use]
    pub fn time(&self) -> u64 {
        self.time_at(Instant::now())
    }

    /// The room's clock at `time`, which must not precede the room's start on this node.
    pub(in crate::room) fn time_at(&self, time: Instant) -> u64 {
        ms(self.lock().listing.age_at(time))
    }

    /// The room's list entry, or `None` if it doesn't appear in lists.
    pub(in crate::room) fn entry(&self) -> Option<ListedRoom> {
        let locked = self.lock();
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Some(ListedRoom {
            token: self.0.token,
            members: count(locked.listing.members?),
            members_max: count(locked.state.members_max),
            age: locked.listing.age_at(Instant::now()),
            info: locked.listing.info.clone(),
        })
    }

    /// Updates the list entry's member count, and releases the lock.
    pub(super) fn update_entry(&self, mut locked: MutexGuard<'_, Locked>) {
        let Locked { life, state, listing, .. } = &mut *locked;
        let has_entry = listing.visibility == Visibility::Listed && life.is_open();
        let members = if has_entry { Some(state.taken()) } else { None };
        let has_changed = std::mem::replace(&mut listing.members, members) != members;
        drop(locked);
        if has_changed {
            self.0.table.mark_changed(&self.0.key);
        }
    }
}
