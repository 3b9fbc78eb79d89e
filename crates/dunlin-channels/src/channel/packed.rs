//! A channel's serialized form, for moves and for the room store. Newer versions must be able to read it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use super::Channel;
use super::adapters::Epoch;
use super::renewals::RecheckTimer;
use crate::bookmarks::Bookmarks;
use crate::history::History;
use crate::limits::{PACKED_LEN_MAX, PAGE_LEN_MAX};
use crate::members::Members;

#[derive(Serialize, Deserialize)]
struct Packed<H, M, B> {
    history: H,
    /// Set only for a move, because presence isn't saved.
    members: Option<M>,
    /// For a move: whether the members have already been sent the position after the last item.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_quiet: bool,
    /// Whether the next node must recheck the members' permissions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_in_doubt: bool,
    /// For a move: whether the channel was rejecting `subscribe` because it couldn't read its store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_stalled: bool,
    /// For a move: the time until the next periodic recheck.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    round_wait: Option<Duration>,
    /// Only for a protocol adapter's channel. A saved channel keeps only the traces.
    #[serde(skip_serializing_if = "Option::is_none")]
    bookmarks: Option<B>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias: Option<String>,
    /// Set only for a move, because a saved channel misses events while it's closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    epoch: Option<u64>,
}

impl Serialize for Channel {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_saved = self.place.as_ref().is_some_and(|place| place.namespace.is_saved());
        let members = if is_saved { None } else { Some(&self.members) };
        let is_quiet = !is_saved && self.position_due.is_none();
        let is_in_doubt = !is_saved && self.is_in_doubt();
        let was_stalled = self.was_stalled || self.is_stalled();
        let round_wait = if is_saved { None } else { self.recheck_timer.wait() };
        let saved = if is_saved { self.bookmarks.as_deref().and_then(Bookmarks::to_saved) } else { None };
        let bookmarks = if is_saved { saved.as_ref() } else { self.bookmarks.as_deref() };

        // Trim a long history to make room for the members, or the channel couldn't move at all.
        let members_len = members.map_or(0, Members::packed_len) + bookmarks.map_or(0, Bookmarks::packed_len);
        let len_max = PACKED_LEN_MAX.saturating_sub(members_len).max(2 * PAGE_LEN_MAX);
        let history = self.history.lock();

        let alias = self.alias.as_deref().map(String::from);
        Packed {
            history: history.packed(len_max),
            members,
            is_quiet,
            is_in_doubt,
            was_stalled,
            round_wait,
            bookmarks,
            alias,
            epoch: if is_saved { None } else { self.current_epoch() },
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Channel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Packed::<History, Members, _> {
            history,
            members,
            is_quiet,
            is_in_doubt,
            was_stalled,
            round_wait,
            bookmarks,
            alias,
            epoch,
        } = Packed::deserialize(deserializer)?;

        let mut channel = Self::default();
        channel.history = Arc::new(Mutex::new(history));
        channel.members = members.unwrap_or_default();
        channel.position_due = if is_quiet { None } else { Some(Instant::now()) };
        channel.checked_at = if is_in_doubt { None } else { Some(Instant::now()) };
        channel.was_stalled = was_stalled;
        channel.recheck_timer = RecheckTimer::resume(round_wait);
        channel.bookmarks = bookmarks;
        channel.alias = alias.map(Arc::from);
        channel.epoch = epoch.map(Epoch::new);
        Ok(channel)
    }
}
