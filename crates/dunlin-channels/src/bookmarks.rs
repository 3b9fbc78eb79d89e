//! Positions that a channel keeps for clients which send none. It knows neither sessions nor clocks.
//!
//! Such a client has a *mark*, by which its next connection is recognized. Several clients can have the same
//! one, so a stopping gate *parks* all its subscriptions with a mark at one position: then it does not matter
//! which of them gets which bookmark. If another gate parks that mark at another position before those are
//! taken, it does matter, and the mark is *ambiguous* until it has no bookmarks left.
//!
//! Invariant: `by_mark` has one entry for each of `sessions`.

use std::collections::{BTreeSet, HashMap, VecDeque};

use dunlin::SessionId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::position::Position;

/// How an entrance describes the client of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) mark: u64,
    /// Name of its connection, which the connection that takes its bookmark gets.
    pub(crate) socket: Box<str>,
}

/// Where a parked subscription has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bookmark {
    pub(crate) session: SessionId,
    pub(crate) socket: Box<str>,
    pub(crate) position: Position,
    /// Whether its client may have been at another position.
    #[serde(default)]
    pub(crate) is_ambiguous: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Marked {
    client: Client,
    /// The bookmark that it has taken, for a gate that has not got the answer and asks again.
    taken: Option<Box<Bookmark>>,
    parked_at: Option<Position>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Bookmarks {
    sessions: HashMap<SessionId, Marked>,
    /// The ambiguous marks.
    #[serde(default)]
    ambiguous: BTreeSet<u64>,
    /// Each with the number of its position if it is parked.
    #[serde(skip)]
    by_mark: BTreeSet<(u64, Option<u64>, SessionId)>,
    /// Parked sessions in the order in which they expire. Some have been taken.
    #[serde(skip)]
    expiries: VecDeque<(Instant, SessionId)>,
}

const FIRST: SessionId = SessionId::of(0);
const LAST: SessionId = SessionId::of(u64::MAX);

impl Marked {
    fn entry(&self, session: SessionId) -> (u64, Option<u64>, SessionId) {
        (self.client.mark, self.parked_at.map(|position| position.number), session)
    }
}

impl Bookmarks {
    /// To be called after deserializing: all bookmarks expire at this time.
    pub(crate) fn resume(&mut self, expires_at: Instant) {
        for (session, marked) in &self.sessions {
            self.by_mark.insert(marked.entry(*session));
            self.expiries.extend(marked.parked_at.map(|_| (expires_at, *session)));
        }
    }

    /// The bookmark at which a subscription without a position begins: the newest one with its mark.
    pub(crate) fn find(&self, session: SessionId, mark: u64) -> Option<Bookmark> {
        if let Some(marked) = self.sessions.get(&session) {
            return marked.taken.as_deref().cloned();
        }
        let session = self.parked(mark).next_back()?;
        let Marked { client, parked_at, .. } = self.sessions.get(&session)?;
        let is_ambiguous = self.ambiguous.contains(&mark);
        Some(Bookmark { session, socket: client.socket.clone(), position: (*parked_at)?, is_ambiguous })
    }

    /// The parked sessions with a mark, in the order of their positions.
    fn parked(&self, mark: u64) -> impl DoubleEndedIterator<Item = SessionId> {
        let entries = self.by_mark.range((mark, Some(0), FIRST)..=(mark, Some(u64::MAX), LAST));
        entries.map(|(.., session)| *session)
    }

    /// Adds a subscription, or replaces that of the session. It uses up the bookmark that it has taken.
    pub(crate) fn handle_subscribe(&mut self, session: SessionId, client: Client, taken: Option<Bookmark>) {
        taken.iter().for_each(|bookmark| self.remove(bookmark.session));
        self.remove(session);
        let marked = Marked { client, taken: taken.map(Box::new), parked_at: None };
        self.by_mark.insert(marked.entry(session));
        self.sessions.insert(session, marked);
    }

    /// The sessions with the mark of this one that are not parked.
    pub(crate) fn with_mark_of(&self, session: SessionId) -> Vec<SessionId> {
        let Some(Marked { client: Client { mark, .. }, .. }) = self.sessions.get(&session) else {
            return Vec::new();
        };
        self.by_mark.range((*mark, None, FIRST)..=(*mark, None, LAST)).map(|(.., session)| *session).collect()
    }

    /// Makes a bookmark of a subscription. These times must not decrease.
    pub(crate) fn park(&mut self, session: SessionId, position: Position, expires_at: Instant) {
        let Some(marked) = self.sessions.get_mut(&session) else { return };
        self.by_mark.remove(&marked.entry(session));
        (marked.parked_at, marked.taken) = (Some(position), None);
        self.by_mark.insert(marked.entry(session));
        self.expiries.push_back((expires_at, session));
        let mark = marked.client.mark;
        let ends = [self.parked(mark).next(), self.parked(mark).next_back()];
        if ends
            .into_iter()
            .any(|end| end.and_then(|end| self.sessions.get(&end)?.parked_at) != Some(position))
        {
            self.ambiguous.insert(mark);
        }
    }

    pub(crate) fn is_parked(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|marked| marked.parked_at.is_some())
    }

    pub(crate) fn remove(&mut self, session: SessionId) {
        if let Some(marked) = self.sessions.remove(&session) {
            self.by_mark.remove(&marked.entry(session));
            if self.parked(marked.client.mark).next().is_none() {
                self.ambiguous.remove(&marked.client.mark);
            }
        }
        if self.sessions.len() <= self.sessions.capacity() / 8 {
            self.sessions.shrink_to_fit();
        }
    }

    /// When [`next_expired`](Self::next_expired) may have one.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.expiries.front().map(|(at, _)| *at)
    }

    /// Removes a bookmark that has expired, without a time any, and returns its session.
    pub(crate) fn next_expired(&mut self, now: Option<Instant>) -> Option<SessionId> {
        while self.due().is_some_and(|due| now.is_none_or(|now| due <= now)) {
            let (_, session) = self.expiries.pop_front()?;
            if self.is_parked(session) {
                self.remove(session);
                return Some(session);
            }
        }
        None
    }
}
