//! A channel's subscriptions and presence list. It has no access to sessions or clocks.
//!
//! Invariants: a user is listed while they have a listed session, and then until their linger time is up; a
//! user's joins and leaves alternate; a client's info lasts until its subscription or the linger time ends.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound;

use dunlin::{Result, SessionId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::info::Info;
use crate::limits::{LISTED_LEN_MAX, LISTED_USERS_MAX, OWN_INFOS_MAX, PACKED_MEMBER_LEN};
use crate::rejection;

/// Where a subscription's granted info comes from, in a namespace with `info_claims`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum InfoSource {
    #[default]
    Claims,
    Check,
}

impl InfoSource {
    pub(crate) fn is_claims(&self) -> bool {
        *self == Self::Claims
    }
}

/// The permissions that a session was granted when it subscribed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Subscription {
    pub(crate) uid: Option<Box<str>>,
    /// Whether presence lists the user for this session.
    pub(crate) is_listed: bool,
    pub(crate) may_send: bool,
    #[serde(default, skip_serializing_if = "InfoSource::is_claims")]
    pub(crate) info_source: InfoSource,
    /// The client's `data` as JSON, for rechecks. A move drops it, so that large channels still fit.
    #[serde(skip)]
    pub(crate) data: Option<Box<str>>,
    /// Whether its page has closed, and may reload shortly.
    #[serde(skip)]
    pub(crate) lingers: bool,
}

impl Subscription {
    /// Returns the user, if presence lists them for this session.
    fn listed_uid(&self) -> Option<Box<str>> {
        if self.is_listed { self.uid.clone() } else { None }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct User {
    /// Number of listed sessions.
    sessions: u32,
    /// The info from the last permission check.
    granted: Option<Info>,
    /// The infos that the user's clients set, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    own: Vec<(SessionId, Info)>,
    /// `own` merged with `granted`. This is what members see.
    info: Info,
    /// Set while the user has no session.
    #[serde(skip)]
    leaves_at: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Occupied,
    Empty,
    Joined(Box<str>, Info),
    Left(Box<str>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Members {
    subscriptions: HashMap<SessionId, Subscription>,
    /// Boxed, because even a map with one entry allocates space for eleven.
    users: BTreeMap<Box<str>, Box<User>>,
    /// The total size of all users' IDs and infos.
    len: usize,
    /// Incremented on each change to `users`.
    version: u64,
    /// Users without a session, in expiry order. An entry is stale if it differs from the user's `leaves_at`.
    #[serde(skip)]
    lingering: VecDeque<(Instant, Box<str>)>,
    #[serde(skip)]
    changes: Vec<Change>,
}

impl Members {
    /// Call this after deserializing. Users without a session will leave at `leaves_at`.
    pub(crate) fn resume(&mut self, leaves_at: Instant) {
        for (uid, user) in self.users.iter_mut().filter(|(_, user)| user.sessions == 0) {
            user.leaves_at = Some(leaves_at);
            self.lingering.push_back((leaves_at, uid.clone()));
        }
    }

    /// Adds or replaces the session's subscription.
    pub(crate) fn handle_subscribe(&mut self, session: SessionId, new: Subscription, granted: Option<Info>) {
        if self.subscriptions.is_empty() {
            self.changes.push(Change::Occupied);
        }
        if new.is_listed
            && let Some(uid) = new.uid.as_deref()
        {
            self.add_session(uid, granted);
        }

        let is_same = |old: &Subscription| new.is_listed && old.uid == new.uid;
        // A session that subscribes again keeps its info.
        let ended = match self.subscriptions.get(&session) {
            Some(old) if !is_same(old) => Some(session),
            _ => None,
        };
        if let Some(old) = self.subscriptions.insert(session, new) {
            self.remove_session(ended, old, None);
        }
    }

    /// Ends a subscription. If it was the user's last, the user leaves at `leaves_at`, or immediately if that
    /// is `None`. `leaves_at` must not decrease from call to call.
    pub(crate) fn handle_left(&mut self, session: SessionId, leaves_at: Option<Instant>) {
        let Some(old) = self.subscriptions.remove(&session) else { return };
        self.remove_session(Some(session), old, leaves_at);
        if self.subscriptions.len() <= self.subscriptions.capacity() / 8 {
            self.subscriptions.shrink_to_fit();
        }
        if self.subscriptions.is_empty() {
            self.changes.push(Change::Empty);
        }
    }

    /// Makes a subscription anonymous, because its user has logged out.
    pub(crate) fn handle_logout(&mut self, session: SessionId) {
        let Some(subscription) = self.subscriptions.get_mut(&session) else { return };
        let anonymous = Subscription { may_send: subscription.may_send, ..Subscription::default() };
        let old = std::mem::replace(subscription, anonymous);
        self.remove_session(Some(session), old, None);
    }

    /// Makes the user linger when this subscription ends.
    pub(crate) fn handle_closed_page(&mut self, session: SessionId) {
        self.subscriptions.entry(session).and_modify(|subscription| subscription.lingers = true);
    }

    /// Replaces the session's own info, if its user is listed.
    pub(crate) fn handle_info(&mut self, session: SessionId, own: &Value) -> Result<()> {
        let subscription = self.subscriptions.get(&session).ok_or_else(rejection::not_subscribed)?;
        let own = Info::new(own)?;
        let Some(uid) = subscription.listed_uid() else { return Ok(()) };
        let user = self.users.get_mut(&uid).expect("the user of a listed session is listed");
        Info::merged([&own].into_iter(), user.granted.as_ref())?;

        user.own.retain(|(other, _)| *other != session);
        user.own.drain(..user.own.len().saturating_sub(OWN_INFOS_MAX - 1));
        user.own.push((session, own));
        self.merge_info(&uid);
        Ok(())
    }

    pub(crate) fn handle_granted(&mut self, session: SessionId, granted: &Value) -> Result<()> {
        let Some(uid) = self.subscriptions.get(&session).and_then(Subscription::listed_uid) else {
            return Ok(());
        };
        self.users.get_mut(&uid).expect("the user of a listed session is listed").granted =
            Some(Info::new(granted)?);
        self.merge_info(&uid);
        Ok(())
    }

    /// Recomputes a user's visible info. If the merged info is too large, the oldest parts are left out.
    fn merge_info(&mut self, uid: &str) {
        let Some(user) = self.users.get_mut(uid) else { return };
        let merged =
            |skipped| Info::merged(user.own.iter().skip(skipped).map(|(_, own)| own), user.granted.as_ref());
        let info =
            (0..=user.own.len()).find_map(|skipped| merged(skipped).ok()).expect("a granted info is valid");
        self.len = self.len + info.len() - user.info.len();
        self.version += u64::from(user.info != info);
        user.info = info;
    }

    /// Removes the users whose linger time is up, or all lingering users if `now` is `None`.
    pub(crate) fn handle_time(&mut self, now: Option<Instant>) {
        while self.due().is_some_and(|due| now.is_none_or(|now| due <= now))
            && let Some((at, uid)) = self.lingering.pop_front()
        {
            if self.users.get(&uid).is_some_and(|user| user.leaves_at == Some(at)) {
                self.drop_lingering(&uid);
            }
        }
    }

    pub(crate) fn drop_lingering(&mut self, uid: &str) {
        if self.users.get(uid).is_some_and(|user| user.sessions == 0)
            && let Some((uid, user)) = self.users.remove_entry(uid)
        {
            self.len -= uid.len() + user.info.len();
            self.version += 1;
            self.changes.push(Change::Left(uid));
        }
    }

    fn add_session(&mut self, uid: &str, granted: Option<Info>) {
        let Some(user) = self.users.get_mut(uid) else {
            let info = granted.clone().unwrap_or_else(Info::empty);
            self.len += uid.len() + info.len();
            self.version += 1;
            self.changes.push(Change::Joined(uid.into(), info.clone()));
            let user = User { sessions: 1, granted, own: Vec::new(), info, leaves_at: None };
            self.users.insert(uid.into(), Box::new(user));
            return;
        };

        let has_lingered = user.sessions == 0;
        user.sessions += 1;
        user.leaves_at = None;
        if has_lingered {
            user.own.clear();
        }
        if has_lingered || user.granted != granted {
            user.granted = granted;
            self.merge_info(uid);
        }
    }

    /// `ended` is the session whose info to drop.
    fn remove_session(&mut self, ended: Option<SessionId>, old: Subscription, leaves_at: Option<Instant>) {
        if !old.is_listed {
            return;
        }
        let Some(uid) = old.uid else { return };

        let user = self.users.get_mut(&uid).expect("the user of a listed session is listed");
        user.sessions -= 1;
        match leaves_at {
            // A lingering user keeps their info, so a client that returns with the same info changes nothing.
            Some(at) if user.sessions == 0 => {
                user.leaves_at = leaves_at;
                self.lingering.push_back((at, uid));
            }
            _ if user.sessions == 0 => self.drop_lingering(&uid),
            _ => {
                if user.own.extract_if(.., |(session, _)| Some(*session) == ended).count() > 0 {
                    self.merge_info(&uid);
                }
            }
        }
    }

    /// Estimates the serialized size. Each info appears up to three times, and is escaped.
    pub(crate) fn packed_len(&self) -> usize {
        self.subscriptions.len() * PACKED_MEMBER_LEN + 4 * self.len
    }

    pub(crate) fn change_count(&self) -> usize {
        self.changes.len()
    }

    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.lingering.front().map(|(at, _)| *at)
    }

    pub(crate) fn subscription(&self, session: SessionId) -> Option<&Subscription> {
        self.subscriptions.get(&session)
    }

    pub(crate) fn is_listed(&self, uid: &str) -> bool {
        self.users.contains_key(uid)
    }

    pub(crate) fn session_count(&self) -> usize {
        self.subscriptions.len()
    }

    pub(crate) fn user_count(&self) -> usize {
        self.users.len()
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    /// Whether the users fit in the `members` part.
    pub(crate) fn are_listed(&self) -> bool {
        self.users.len() <= LISTED_USERS_MAX && self.len <= LISTED_LEN_MAX
    }

    pub(crate) fn users_after(&self, uid: Option<&str>) -> impl Iterator<Item = (&str, &Info)> {
        let users =
            self.users.range::<str, _>((uid.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        users.map(|(uid, user)| (&**uid, &user.info))
    }
}

#[cfg(test)]
mod tests;
