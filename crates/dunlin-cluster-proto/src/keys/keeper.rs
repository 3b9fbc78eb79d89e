//! Tracks the keys that a node keeps and the sessions that use them.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_ids::SessionId;

use super::limits::{KEY_TIME, KEYS_MAX, SESSION_KEYS_MAX};
use super::message::CallKey;
use crate::Time;

/// The keys that are pinned to this node.
#[derive(Debug, Default)]
pub(super) struct Keeper {
    keys: BTreeMap<CallKey, Kept>,
    /// Each session's most recent keys, newest last.
    by_session: BTreeMap<SessionId, Vec<CallKey>>,
    /// Unused keys, ordered by release time.
    idle: BTreeSet<(Time, CallKey)>,
}

#[derive(Debug, Clone, Copy)]
enum Kept {
    /// Number of sessions that use the key.
    Used(usize),
    /// No session uses the key. It is released at this time.
    Idle(Time),
}

impl Keeper {
    pub(super) fn keys(&self) -> impl Iterator<Item = CallKey> {
        self.keys.keys().copied()
    }

    /// Starts keeping a key. Returns `false` if the limit is reached.
    pub(super) fn add(&mut self, now: Time, key: CallKey) -> bool {
        if self.keys.len() >= KEYS_MAX && !self.keys.contains_key(&key) {
            return false;
        }
        if !self.renew(now, key) {
            self.set_idle(now, key);
        }
        true
    }

    /// Retains a key for at least another [`KEY_TIME`]. Returns `false` if this node doesn't keep it.
    pub(super) fn renew(&mut self, now: Time, key: CallKey) -> bool {
        match self.keys.get(&key) {
            Some(Kept::Used(_)) => true,
            Some(Kept::Idle(until)) => {
                self.idle.remove(&(*until, key));
                self.set_idle(now, key);
                true
            }
            None => false,
        }
    }

    /// Pins a key for a session. Returns `false` if this node doesn't keep it.
    pub(super) fn pin(&mut self, now: Time, key: CallKey, session: SessionId) -> bool {
        let Some(kept) = self.keys.get_mut(&key) else { return false };
        let pinned = self.by_session.entry(session).or_default();
        if pinned.contains(&key) {
            return true;
        }

        pinned.push(key);
        let dropped = if pinned.len() > SESSION_KEYS_MAX { Some(pinned.remove(0)) } else { None };
        match kept {
            Kept::Used(sessions) => *sessions += 1,
            Kept::Idle(until) => {
                self.idle.remove(&(*until, key));
                *kept = Kept::Used(1);
            }
        }

        if let Some(dropped) = dropped {
            self.leave(now, dropped);
        }
        true
    }

    pub(super) fn end_session(&mut self, now: Time, session: SessionId) {
        for key in self.by_session.remove(&session).unwrap_or_default() {
            self.leave(now, key);
        }
    }

    /// Releases keys that other nodes keep.
    pub(super) fn remove(&mut self, keys: &BTreeSet<CallKey>) {
        for key in keys {
            if let Some(Kept::Idle(until)) = self.keys.remove(key) {
                self.idle.remove(&(until, *key));
            }
        }
        self.by_session.retain(|_, pinned| {
            pinned.retain(|key| !keys.contains(key));
            !pinned.is_empty()
        });
    }

    /// Releases and returns the expired keys.
    pub(super) fn release_idle(&mut self, now: Time) -> Vec<CallKey> {
        let mut released = Vec::new();
        while let Some(&(until, key)) = self.idle.first()
            && until <= now
        {
            self.idle.pop_first();
            self.keys.remove(&key);
            released.push(key);
        }
        released
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.idle.first().map(|(until, _)| *until)
    }

    /// Decrements a key's session count.
    fn leave(&mut self, now: Time, key: CallKey) {
        match self.keys.get_mut(&key) {
            Some(Kept::Used(sessions)) if *sessions > 1 => *sessions -= 1,
            Some(Kept::Used(_)) => self.set_idle(now, key),
            Some(Kept::Idle(_)) | None => {
                debug_assert!(false, "a session holds a key that this node does not keep");
            }
        }
    }

    fn set_idle(&mut self, now: Time, key: CallKey) {
        let until = now + KEY_TIME;
        self.keys.insert(key, Kept::Idle(until));
        self.idle.insert((until, key));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ANN: SessionId = SessionId::of(1);
    const BOB: SessionId = SessionId::of(2);

    fn key(number: u64) -> CallKey {
        CallKey::from_number(number).unwrap()
    }

    #[test]
    fn a_key_is_kept_while_a_session_lives_that_has_called_by_it_and_ten_minutes_longer() {
        let (mut keeper, pond, day) = (Keeper::default(), key(7), Duration::from_secs(86_400));
        assert!(!keeper.pin(Time::ZERO, pond, ANN) && keeper.add(Time::ZERO, pond));
        assert!(
            keeper.pin(Time::ZERO, pond, ANN)
                && keeper.pin(Time::ZERO, pond, ANN)
                && keeper.pin(Time::ZERO, pond, BOB)
        );
        keeper.end_session(day, ANN);
        assert_eq!((keeper.release_idle(day * 2), keeper.next_timeout()), (vec![], None));
        keeper.end_session(day * 3, BOB);
        let end = day * 3 + KEY_TIME;
        assert_eq!(
            (keeper.release_idle(end - Duration::from_millis(1)), keeper.next_timeout()),
            (vec![], Some(end))
        );
        assert!(keeper.renew(end - day / 1_000_000, pond), "a call without a session");
        assert_eq!(keeper.release_idle(end), []);
        assert_eq!(keeper.release_idle(end + KEY_TIME), [pond]);
        assert!(keeper.keys.is_empty() && keeper.by_session.is_empty() && keeper.idle.is_empty());
    }

    #[test]
    fn a_session_that_calls_by_many_keys_holds_the_last_ones() {
        let mut keeper = Keeper::default();
        for number in 1..=1_000 {
            assert!(keeper.add(Time::ZERO, key(number)) && keeper.pin(Time::ZERO, key(number), ANN));
        }
        let released = keeper.release_idle(KEY_TIME);
        assert_eq!((released.len(), released.last().copied()), (1_000 - SESSION_KEYS_MAX, Some(key(936))));
    }

    #[test]
    fn a_key_that_another_node_keeps_leaves_nothing_behind() {
        let mut keeper = Keeper::default();
        assert!(
            keeper.add(Time::ZERO, key(1))
                && keeper.add(Time::ZERO, key(2))
                && keeper.pin(Time::ZERO, key(1), ANN)
        );
        keeper.remove(&BTreeSet::from([key(1), key(2), key(3)]));
        keeper.end_session(Time::ZERO, ANN);
        assert!(keeper.keys.is_empty() && keeper.by_session.is_empty() && keeper.idle.is_empty());
    }
}
