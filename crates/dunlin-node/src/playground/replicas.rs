//! The synchronized state that one client has received, with the traffic of each part. Pure.

use std::collections::{BTreeMap, VecDeque};

use dunlin_wire::Millis;
use dunlin_wire::sync::{Head, Outcome, PushKind, Replica};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// The window over which traffic is averaged.
const WINDOW_MS: u64 = 2_000;

/// Maximum number of rooms tracked per client.
const ROOMS_MAX: usize = 32;

/// Maximum number of pushes buffered until a call identifies their room.
const EARLY_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// The rooms by service, and by key in a service with `many`.
    rooms: BTreeMap<(String, Option<String>), Room>,
    /// Recent pushes that no room has claimed. The first snapshot can precede the client's `$sync` or `$ack`.
    early: VecDeque<Vec<u8>>,
}

#[derive(Debug)]
struct Room {
    key: String,
    replica: Replica,
    /// The times and sizes of each part's recent changes.
    traffic: BTreeMap<String, VecDeque<(u64, usize)>>,
}

/// A room as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct RoomView {
    pub(crate) service: String,
    key: String,
    is_live: bool,
    value: Value,
    bytes_per_second: BTreeMap<String, u64>,
}

impl Replicas {
    /// Records that the client follows a room, because it requested a snapshot or acknowledged a push.
    pub(crate) fn handle_follow(&mut self, now_ms: u64, service: &str, room: Option<String>) {
        let replica = Replica::new(service, room.as_deref());
        let id = (service.to_owned(), room);
        if self.rooms.len() < ROOMS_MAX || self.rooms.contains_key(&id) {
            let new = Room { key: String::new(), replica, traffic: BTreeMap::new() };
            let room = self.rooms.entry(id).or_insert(new);
            if !room.replica.is_live() {
                room.replica.start();
                self.early.retain(|push| !room.handle_patch(now_ms, push));
            }
        }
    }

    pub(crate) fn handle_patch(&mut self, now_ms: u64, push: &[u8]) {
        let mut is_taken = false;
        for room in self.rooms.values_mut() {
            is_taken |= room.handle_patch(now_ms, push);
        }
        if !is_taken {
            self.early.drain(..self.early.len().saturating_sub(EARLY_MAX - 1));
            self.early.push_back(push.to_vec());
        }
    }

    /// Records that the client left a room. The value is kept if `may_return` is set.
    pub(crate) fn handle_exit(&mut self, service: &str, key: &str, may_return: bool) {
        self.rooms.retain(|(own, _), room| {
            let is_it = own == service && room.key == key;
            if is_it {
                room.replica.stop();
            }
            !is_it || may_return
        });
    }

    pub(crate) fn handle_new_session(&mut self) {
        for room in self.rooms.values_mut() {
            room.replica.stop();
        }
    }

    /// Forgets a room that the client no longer follows.
    pub(crate) fn forget(&mut self, service: &str, room: Option<String>) {
        self.rooms.remove(&(service.to_owned(), room));
    }

    pub(crate) fn forget_stale(&mut self) {
        self.rooms.retain(|_, room| !room.is_stale());
    }

    /// The number of rooms whose value is out of date.
    pub(crate) fn stale(&self) -> usize {
        self.rooms.values().filter(|room| room.is_stale()).count()
    }

    /// The rooms that have a value.
    pub(crate) fn view(&self, now_ms: u64) -> impl Iterator<Item = RoomView> {
        self.rooms.iter().filter_map(move |((service, _), room)| {
            let rate = |changes: &VecDeque<(u64, usize)>| {
                let recent = changes.iter().filter(|(at_ms, _)| at_ms + WINDOW_MS > now_ms);
                recent.map(|(_, len)| *len as u64).sum::<u64>() * 1_000 / WINDOW_MS
            };
            Some(RoomView {
                service: service.clone(),
                key: room.key.clone(),
                is_live: room.replica.is_live(),
                value: room.replica.state()?.read().ok()?,
                bytes_per_second: room
                    .traffic
                    .iter()
                    .map(|(part, sent)| (part.clone(), rate(sent)))
                    .collect(),
            })
        })
    }
}

impl Room {
    fn is_stale(&self) -> bool {
        self.replica.state().is_some() && !self.replica.is_live()
    }

    /// Returns whether the push was applied.
    fn handle_patch(&mut self, now_ms: u64, push: &[u8]) -> bool {
        let before = self.replica.clone();
        let outcome = self.replica.handle_push(Millis(now_ms), push);
        let (Ok(Outcome::Changed | Outcome::Unchanged), Ok((head, parts))) = (outcome, Head::decode(push))
        else {
            return false;
        };

        if let PushKind::Snapshot { key, .. } = head.kind {
            let names = self.replica.state().and_then(|state| state.read().ok());
            let names: BTreeMap<String, IgnoredAny> = names.unwrap_or_default();
            self.traffic = names.into_keys().map(|name| (name, VecDeque::new())).collect();
            key.clone_into(&mut self.key);
        }

        // Parts are not length-prefixed. A part starts wherever a name follows bytes that form a complete
        // push.
        let name_at = |at: usize| {
            let (len, rest) = push.get(at..)?.split_first()?;
            let name = str::from_utf8(rest.get(..usize::from(*len))?).ok()?;
            let is_start = || before.clone().handle_push(Millis(now_ms), &push[..at]).is_ok();
            if self.traffic.contains_key(name) && is_start() { Some((at, name)) } else { None }
        };
        let starts: Vec<_> = (push.len() - parts.len()..push.len()).filter_map(name_at).collect();
        let ends = starts.iter().skip(1).map(|(at, _)| *at).chain([push.len()]);

        for ((start, name), end) in starts.iter().zip(ends) {
            let Some(changes) = self.traffic.get_mut(*name) else { continue };
            changes.drain(..changes.partition_point(|(at_ms, _)| at_ms + WINDOW_MS <= now_ms));
            changes.push_back((now_ms, end - start));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bytes_count_for_their_own_part_also_if_they_spell_the_name_of_another() {
        let mut push = Vec::new();
        let kind = PushKind::Snapshot { service: "Table", key: "pond" };
        Head { stream: [1; 4], time: 5, kind }.encode(&mut push);
        // The part `a` is set to the text "b", and `b` to null.
        push.extend(b"\x01a\x08\x06\x01b\x01b\x08\x00");
        let mut replicas = Replicas::default();
        replicas.handle_patch(0, &push);
        replicas.handle_follow(0, "Table", None);
        let room = replicas.view(1).next().unwrap();
        assert_eq!((&*room.key, &room.value), ("pond", &json!({ "a": "b", "b": null })));
        assert_eq!(json!(room.bytes_per_second), json!({ "a": 6 / 2, "b": 4 / 2 }));
        assert_eq!(
            json!(replicas.view(WINDOW_MS).next().unwrap().bytes_per_second),
            json!({ "a": 0, "b": 0 })
        );
    }
}
