//! [`Strikes`]: counts each room's failures, and decides when a room is *parked*: kept from opening until an
//! operator releases it. It uses no clock or I/O. Read next: `handle/node/strikes.rs`.
//!
//! Invariants: each opening of a room counts at most once; only an operator, or the limit on records, ends a
//! room's parking. Nodes of different versions exchange [`StrikeRecord`]s, so new fields need defaults.

use std::collections::BTreeMap;

use dunlin_cluster_proto::rooms::{RoomId, RoomKey, RoomToken};
use serde::{Deserialize, Serialize};

use crate::context::ms;
use crate::room::limits::{CAUSE_LEN_MAX, STRIKE_RECORDS_MAX, STRIKE_TIME, STRIKES_MAX};

/// The cause of an error that should count as a [strike](crate::Room::strike) against a room that isn't
/// running yet. Use it in the `read` function of [`RoomMount::codec`](crate::service::RoomMount::codec).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Strike(String);

impl Strike {
    /// Creates a strike. Operators see `cause`.
    #[must_use]
    pub fn new(cause: impl Into<String>) -> Self {
        Self(cause.into())
    }
}

/// Whether players can have caused a room's failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Exposure {
    /// The room is new, and no client has tried to enter it.
    Untouched,
    Players,
}

/// One room's recent failures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StrikeRecord {
    pub(in crate::room) strikes: u32,
    /// Whether the room was [untouched](Exposure::Untouched) at its first failure.
    #[serde(default)]
    pub(in crate::room) was_untouched: bool,
    /// This and the following fields describe the latest failure.
    pub(in crate::room) cause: String,
    /// In Unix milliseconds.
    at_ms: u64,
    token: [u8; 16],
}

impl StrikeRecord {
    pub(in crate::room) const fn is_parked(&self) -> bool {
        self.strikes >= STRIKES_MAX
    }

    /// The token of the room that failed last.
    pub(in crate::room) const fn token(&self) -> RoomToken {
        RoomToken::from_bytes(self.token)
    }

    fn is_forgiven(&self, now_ms: u64) -> bool {
        !self.is_parked() && now_ms.saturating_sub(self.at_ms) >= ms(STRIKE_TIME)
    }
}

/// The records that one node knows.
#[derive(Debug, Default)]
pub(in crate::room) struct Strikes {
    records: BTreeMap<RoomKey, StrikeRecord>,
    /// The records that this node has changed, or removed, but not shared yet. They override the shared ones.
    unshared: BTreeMap<RoomKey, Option<StrikeRecord>>,
}

impl Strikes {
    /// Counts a failure, and returns the room's record. Returns `None` if this opening has failed before.
    pub(in crate::room) fn handle_strike(
        &mut self,
        now_ms: u64,
        room: &RoomId,
        cause: &str,
        exposure: Exposure,
    ) -> Option<StrikeRecord> {
        let previous = self.get(now_ms, &room.key);
        if previous.is_some_and(|record| record.token() == room.token) {
            return None;
        }

        let record = StrikeRecord {
            strikes: previous.map_or(1, |record| record.strikes.saturating_add(1)),
            was_untouched: previous.map_or(exposure == Exposure::Untouched, |record| record.was_untouched),
            cause: cause.chars().take(CAUSE_LEN_MAX).collect(),
            at_ms: now_ms,
            token: room.token.to_bytes(),
        };
        self.change(room.key.clone(), Some(record.clone()));
        self.prune(now_ms);
        Some(record)
    }

    /// Forgets a room's strikes.
    pub(in crate::room) fn release(&mut self, key: &RoomKey) {
        self.change(key.clone(), None);
    }

    fn change(&mut self, key: RoomKey, record: Option<StrikeRecord>) {
        self.set(key.clone(), record.clone());
        self.unshared.insert(key, record);

        // While sharing fails, removals would pile up. A record that stays shared is pruned again later.
        if self.unshared.len() > 2 * STRIKE_RECORDS_MAX {
            self.unshared.retain(|_, record| record.is_some());
        }
    }

    fn set(&mut self, key: RoomKey, record: Option<StrikeRecord>) {
        match record {
            Some(record) => self.records.insert(key, record),
            None => self.records.remove(&key),
        };
    }

    /// Drops the forgiven records, and those beyond the limit: the oldest first, and parked rooms last.
    fn prune(&mut self, now_ms: u64) {
        let mut records: Vec<_> = self.records.iter().collect();
        records.sort_by_key(|(_, record)| (record.is_parked(), record.at_ms));
        let forgiven = records.iter().filter(|(_, record)| record.is_forgiven(now_ms)).count();
        let count = forgiven.max(records.len().saturating_sub(STRIKE_RECORDS_MAX));

        let dropped: Vec<_> = records.into_iter().take(count).map(|(key, _)| key.clone()).collect();
        for key in dropped {
            self.release(&key);
        }
    }

    /// Applies a change of the shared records.
    pub(in crate::room) fn handle_shared(&mut self, key: RoomKey, record: Option<StrikeRecord>) {
        if !self.unshared.contains_key(&key) {
            self.set(key, record);
        }
    }

    /// Replaces all shared records.
    pub(in crate::room) fn handle_all_shared(&mut self, records: Vec<(RoomKey, StrikeRecord)>) {
        self.records = records.into_iter().collect();
        for (key, record) in self.unshared.clone() {
            self.set(key, record);
        }
    }

    /// The changes to share. `None` removes a record.
    pub(in crate::room) fn unshared(&self) -> Vec<(RoomKey, Option<StrikeRecord>)> {
        self.unshared.clone().into_iter().collect()
    }

    /// Records that a change from [`unshared`](Self::unshared) was written.
    pub(in crate::room) fn handle_written(&mut self, key: &RoomKey, record: Option<&StrikeRecord>) {
        if self.unshared.get(key).is_some_and(|latest| latest.as_ref() == record) {
            self.unshared.remove(key);
        }
    }

    pub(in crate::room) fn get(&self, now_ms: u64, key: &RoomKey) -> Option<&StrikeRecord> {
        self.records.get(key).filter(|record| !record.is_forgiven(now_ms))
    }

    /// Returns the rooms with strikes, sorted by service and key.
    pub(in crate::room) fn all(&self, now_ms: u64) -> impl Iterator<Item = (&RoomKey, &StrikeRecord)> {
        self.records.iter().filter(move |(_, record)| !record.is_forgiven(now_ms))
    }

    /// Same as [`all`](Self::all), but visits only one service's records.
    pub(in crate::room) fn of_service(&self, now_ms: u64, service: &str) -> Vec<(RoomKey, StrikeRecord)> {
        let records = self.records.range(RoomKey::new(service, "")..);
        records
            .take_while(|(key, _)| *key.service == *service)
            .filter(|(_, record)| !record.is_forgiven(now_ms))
            .map(|(key, record)| (key.clone(), record.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(key: &str, opening: u64) -> RoomId {
        RoomId { key: RoomKey::new("Game", key), token: RoomToken::new(1, opening) }
    }

    fn is_parked(strikes: &Strikes, now_ms: u64, key: &str) -> bool {
        strikes.get(now_ms, &room(key, 0).key).is_some_and(StrikeRecord::is_parked)
    }

    #[test]
    fn the_third_failed_opening_parks_a_room_for_good() {
        let mut strikes = Strikes::default();
        for opening in [1, 1, 1, 2, 2] {
            strikes.handle_strike(0, &room("a", opening), "a loop", Exposure::Players);
        }
        assert!(!is_parked(&strikes, 0, "a"));

        strikes.handle_strike(0, &room("a", 3), "a loop", Exposure::Players);
        assert!(is_parked(&strikes, u64::MAX, "a"));
        assert!(!is_parked(&strikes, 0, "b"));
    }

    #[test]
    fn a_service_lists_only_its_own_recent_strikes() {
        let mut strikes = Strikes::default();
        for (service, key) in [("Duel", "z"), ("Game", "b"), ("Game", "a"), ("Games", "a")] {
            let room = RoomId { key: RoomKey::new(service, key), token: RoomToken::new(1, 1) };
            strikes.handle_strike(0, &room, "a loop", Exposure::Players);
        }

        let keys: Vec<_> = strikes.of_service(0, "Game").into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, [room("a", 1).key, room("b", 1).key]);
        assert!(strikes.of_service(ms(STRIKE_TIME), "Game").is_empty());
    }

    #[test]
    fn a_room_that_fails_rarely_is_never_parked() {
        let mut strikes = Strikes::default();
        for opening in 0..10 {
            let record = strikes.handle_strike(
                opening * ms(STRIKE_TIME),
                &room("a", opening),
                "a loop",
                Exposure::Players,
            );
            assert_eq!(record.unwrap().strikes, 1);
        }
    }

    #[test]
    fn a_change_overrides_the_shared_records_until_it_is_written() {
        let mut strikes = Strikes::default();
        let key = room("a", 0).key;
        let first = strikes.handle_strike(0, &room("a", 1), "a loop", Exposure::Players);
        let second = strikes.handle_strike(0, &room("a", 2), "a loop", Exposure::Players);

        strikes.handle_written(&key, first.as_ref());
        strikes.handle_shared(key.clone(), first);
        strikes.handle_all_shared(Vec::new());
        assert_eq!(strikes.get(0, &key), second.as_ref());

        strikes.handle_written(&key, second.as_ref());
        strikes.handle_shared(key.clone(), None);
        assert_eq!(strikes.get(0, &key), None);
    }

    #[test]
    fn a_flood_of_failing_keys_stays_bounded_and_releases_no_parked_room() {
        let mut strikes = Strikes::default();
        for opening in 1..=3 {
            strikes.handle_strike(0, &room("parked", opening), "a loop", Exposure::Players);
        }
        for number in 0..STRIKE_RECORDS_MAX + 20 {
            strikes.handle_strike(1, &room(&number.to_string(), 1), "a loop", Exposure::Players);
        }

        assert_eq!(strikes.all(1).count(), STRIKE_RECORDS_MAX);
        assert!(is_parked(&strikes, 1, "parked"));
    }

    #[test]
    fn a_stored_strike_record_is_read() {
        let stored = r#"{"strikes":3,"cause":"rooms.ts:4: a loop","at_ms":1800000000000,
            "token":[0,0,0,0,0,0,0,1,0,0,0,0,0,0,0,9]}"#;
        let record: StrikeRecord = serde_json::from_str(stored).unwrap();

        assert!(record.is_parked());
        assert_eq!(record.token(), RoomToken::new(1, 9));
        assert_eq!(record.cause, "rooms.ts:4: a loop");
        assert!(!record.was_untouched);
    }

    #[test]
    fn a_stored_strike_of_an_untouched_room_is_read() {
        let stored = r#"{"strikes":1,"was_untouched":true,"cause":"a loop","at_ms":1800000000000,
            "token":[0,0,0,0,0,0,0,1,0,0,0,0,0,0,0,9]}"#;
        assert!(serde_json::from_str::<StrikeRecord>(stored).unwrap().was_untouched);
    }
}
