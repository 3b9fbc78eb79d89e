//! Arbitrates room moves: the owner selects the next host, and decides which of the two hosts resumes the
//! room.
//!
//! Invariant: once the next host has taken a room, the original host cannot keep it, and vice versa.

use dunlin_ids::NodeId;

use super::{Entry, Owner};
use crate::directory::token::RoomToken;
use crate::rooms::message::{FindMode, Found, RoomKey};

impl Owner {
    /// The response to a host that asks about its own room or an incoming one.
    pub(super) fn decide_for_host(&mut self, host: NodeId, key: &RoomKey, mode: FindMode) -> Found {
        match mode {
            FindMode::Move { token, preferred_host } => self.select_next(host, key, token, preferred_host),
            FindMode::Keep(token) | FindMode::Confirm(token)
                if self.entry(key).is_none_or(|entry| entry.token == token)
                    && self.shut_if_replaced(host, key, token) =>
            {
                Found::Unavailable
            }
            FindMode::Keep(token) => {
                // Without an entry no other host has a room with this key: all have reported theirs.
                if self.entry(key).is_none() {
                    self.put(key.clone(), Entry::of(host, token));
                }
                self.entry_mut(key).map_or(Found::Unavailable, |entry| entry.keep(host, token))
            }
            // Without an entry the room has ended, or its host is about to report it.
            FindMode::Confirm(token) => {
                self.entry_mut(key).map_or(Found::Unavailable, |entry| entry.keep(host, token))
            }
            FindMode::Take(token) => {
                if self.entry(key).is_some_and(|entry| entry.next == Some((host, token))) {
                    self.put(key.clone(), Entry::of(host, token));
                    let data = &mut self.tenure.reporters.get_mut(host).data;
                    data.arriving = data.arriving.saturating_sub(1);
                }
                self.entry(key).map_or(Found::NoRoom, Entry::found)
            }
            FindMode::Look | FindMode::Enter | FindMode::Create => Found::Unavailable,
        }
    }

    fn select_next(
        &mut self,
        host: NodeId,
        key: &RoomKey,
        token: RoomToken,
        preferred_host: Option<NodeId>,
    ) -> Found {
        let is_there = |entry: &Entry| (entry.host, entry.token) == (host, token) && entry.opening.is_none();
        if !self.entry(key).is_some_and(is_there) {
            return Found::NoRoom;
        }

        let Some(next) = self.choose_next(key, host, preferred_host) else { return Found::NoHost };
        let token = self.next_token();
        self.tenure.reporters.get_mut(next).data.arriving += 1;
        if let Some(entry) = self.entry_mut(key) {
            entry.next = Some((next, token));
            entry.tried = Some(next);
        }
        Found::At { host: next, token }
    }
}
