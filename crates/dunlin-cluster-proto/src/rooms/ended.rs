//! Tombstones for rooms that recently ran and ended, so that a returning host can't revive an older room with
//! the same key.
//!
//! Hosts remember their own rooms and report them to each new owner, which remembers them too. A report lists
//! such a room twice in a row, as running and as ended. That distinguishes it from a room that never ran.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::message::{HostedRoom, MapKey, RoomId, RoomKey};
use crate::directory::token::RoomToken;

/// Maximum rooms remembered per service, which takes up to 3 MB.
const ENDED_MAX: usize = 8_192;

/// The tokens of ended rooms, by key.
#[derive(Debug, Default)]
pub(super) struct Ended {
    tokens: BTreeMap<MapKey, RoomToken>,
    /// Each service's rooms, in insertion order.
    order: BTreeMap<Arc<str>, VecDeque<RoomId>>,
}

impl Ended {
    pub(super) fn add(&mut self, room: &RoomId) {
        if self.tokens.get(&room.key.map_key()).is_some_and(|token| *token >= room.token) {
            return;
        }
        self.tokens.insert(room.key.map_key(), room.token);
        let order = self.order.entry(room.key.service.clone()).or_default();
        order.push_back(room.clone());
        if order.len() > ENDED_MAX
            && let Some(oldest) = order.pop_front()
            && self.tokens.get(&oldest.key.map_key()) == Some(&oldest.token)
        {
            self.tokens.remove(&oldest.key.map_key());
        }
    }

    /// Whether a newer room with the same key has ended.
    pub(super) fn has_later(&self, key: &RoomKey, token: RoomToken) -> bool {
        self.tokens.get(&key.map_key()).is_some_and(|ended| *ended > token)
    }

    pub(super) fn rooms(&self) -> impl Iterator<Item = RoomId> {
        self.tokens.iter().map(|((_, key), token)| RoomId { key: key.clone(), token: *token })
    }
}

/// The report entries for a room that ran and ended.
pub(super) fn reported(room: RoomId) -> [HostedRoom; 2] {
    [HostedRoom { room: room.clone(), is_ended: false }, HostedRoom { room, is_ended: true }]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_rooms_of_a_service_are_forgotten_and_those_of_others_stay() {
        let room = |service: &str, key: usize| RoomId {
            key: RoomKey::new(service, key.to_string()),
            token: RoomToken::new(2, 1),
        };
        let mut ended = Ended::default();
        ended.add(&room("Trade", 0));
        (0..=ENDED_MAX).for_each(|key| ended.add(&room("Match", key)));
        let is_known = |room: RoomId| ended.has_later(&room.key, RoomToken::new(1, 1));
        assert_eq!([room("Trade", 0), room("Match", 0), room("Match", 1)].map(is_known), [true, false, true]);
    }
}
