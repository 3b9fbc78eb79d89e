//! Positions that a channel keeps for clients which send none, and the decision whether such a client may
//! have missed items. It knows neither sessions nor clocks.
//!
//! Such a client has a *mark*, by which its next connection is recognized. Several clients can have the same
//! one, so a stopping gate *parks* all its subscriptions with a mark at one position: then it does not matter
//! which of them gets which bookmark. If another gate parks that mark at another position before those are
//! taken, it does matter, and the mark is *ambiguous* until it has no bookmarks left.
//!
//! A subscription ends in one of three ways: its client or the application ends it, its bookmark is taken, or
//! it leaves a trace (`traces.rs`). A trace resets the next subscription with its mark. The client often
//! returns before the channel learns of the loss, so a trace also resets the newest recent one.
//!
//! Invariant: `by_mark` has one entry for each of `sessions`.

use std::collections::{BTreeSet, HashMap, VecDeque};

use dunlin::SessionId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{PACKED_MEMBER_LEN, RELOAD_TIME, SUCCESSOR_TIME};
use crate::position::Position;
use crate::traces::Traces;

/// How an entrance describes the client of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) mark: u64,
    /// Name of its connection, which the connection that takes its bookmark gets. Empty if that may be the
    /// connection of another client.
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

/// A call of `subscribe`.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// Whether the gate has sent no position.
    pub(crate) is_new: bool,
    /// The result of [`Bookmarks::find`] for a new one.
    pub(crate) taken: Option<Bookmark>,
    /// Number of the channel's last item.
    pub(crate) last: u64,
}

/// How a subscription that is not parked has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Its client or the application has ended it.
    Intended,
    /// Its client's connection has ended without a Close frame.
    Broken,
    /// Its gate has dropped it, or is lost.
    Dropped,
}

/// How a subscription relates to its client's previous one. Times are Unix seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Start {
    /// It began at a bookmark, or at a position from its gate.
    #[default]
    Continued,
    /// It began without either, so it may replace a subscription whose end is not known yet.
    Fresh(u32),
    /// It took a trace or a doubtful bookmark, and began with a reset.
    Reset(u32),
    /// It was fresh when a trace was added. Its next response is a reset.
    Suspected,
    /// It was sent that reset. The trace is still there, because it may be that of another client.
    Warned(u32),
}

#[derive(Debug, Serialize, Deserialize)]
struct Marked {
    client: Client,
    /// The bookmark that it has taken, for a gate that has not got the answer and asks again.
    taken: Option<Box<Bookmark>>,
    parked_at: Option<Box<Position>>,
    /// Number of the oldest item that may not have reached its client, which acknowledges none. 0: unknown.
    #[serde(default)]
    next: u64,
    #[serde(default)]
    start: Start,
}

/// Orders the subscriptions of one mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Other,
    /// With its `next`, and the time of its start.
    Fresh(u64, u32),
    /// With the number of its position.
    Parked(u64),
}

/// Nodes of other releases read the serialized form: new fields need defaults.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Bookmarks {
    sessions: HashMap<SessionId, Marked>,
    /// The ambiguous marks.
    #[serde(default)]
    ambiguous: BTreeSet<u64>,
    #[serde(default)]
    traces: Traces,
    #[serde(skip)]
    by_mark: BTreeSet<(u64, Rank, SessionId)>,
    /// Parked sessions in the order in which they expire. Some have been taken.
    #[serde(skip)]
    expiries: VecDeque<(Instant, SessionId)>,
}

const FIRST: SessionId = SessionId::of(0);
const LAST: SessionId = SessionId::of(u64::MAX);

impl Marked {
    fn entry(&self, session: SessionId) -> (u64, Rank, SessionId) {
        let rank = match (&self.parked_at, self.start) {
            (Some(position), _) => Rank::Parked(position.number),
            (None, Start::Fresh(at_s)) => Rank::Fresh(self.next, at_s),
            (None, _) => Rank::Other,
        };
        (self.client.mark, rank, session)
    }
}

impl Bookmarks {
    /// To be called after deserializing: all bookmarks expire at this time.
    pub(crate) fn resume(&mut self, expires_at: Instant) {
        for (session, marked) in &self.sessions {
            self.by_mark.insert(marked.entry(*session));
            self.expiries.extend(marked.parked_at.is_some().then_some((expires_at, *session)));
        }
    }

    /// The bookmark at which a subscription without a position begins: the newest one with its mark.
    pub(crate) fn find(&self, session: SessionId, mark: u64) -> Option<Bookmark> {
        if let Some(marked) = self.sessions.get(&session) {
            return marked.taken.as_deref().cloned();
        }
        let session = self.parked(mark).next_back()?;
        let Marked { client, parked_at, .. } = self.sessions.get(&session)?;
        let (position, is_ambiguous) = (*parked_at.as_deref()?, self.ambiguous.contains(&mark));
        Some(Bookmark { session, socket: client.socket.clone(), position, is_ambiguous })
    }

    /// The parked sessions with a mark, in the order of their positions.
    fn parked(&self, mark: u64) -> impl DoubleEndedIterator<Item = SessionId> {
        let range = (mark, Rank::Parked(0), FIRST)..=(mark, Rank::Parked(u64::MAX), LAST);
        self.by_mark.range(range).map(|(.., session)| *session)
    }

    /// Adds a subscription, or replaces that of the session. It uses up the bookmark that it has taken, or
    /// else a trace. Returns whether its client needs a reset.
    pub(crate) fn handle_subscribe(
        &mut self,
        session: SessionId,
        client: Client,
        arrival: Arrival,
        now_s: u32,
    ) -> bool {
        self.traces.handle_time(now_s);
        if let Some(bookmark) = &arrival.taken {
            self.remove(bookmark.session);
        }
        let (start, next) = match self.remove(session) {
            Some(known) => (known.start, known.next),
            None if arrival.is_new => self.begin(client.mark, &arrival, now_s),
            None => (Start::Continued, 0),
        };
        let (start, is_reset) = match start {
            Start::Suspected => (Start::Warned(now_s), true),
            // A gate that has no position yet has not received the first response.
            Start::Reset(_) | Start::Warned(_) => (start, arrival.is_new),
            Start::Continued | Start::Fresh(_) => (start, false),
        };
        let taken = arrival.taken.map(Box::new);
        self.insert(session, Marked { client, taken, parked_at: None, next, start });
        is_reset
    }

    /// The `start` and `next` of a new subscription.
    fn begin(&mut self, mark: u64, arrival: &Arrival, now_s: u32) -> (Start, u64) {
        let is_suspect = self.traces.suspect(mark, arrival.last);
        if arrival.taken.is_none() {
            self.traces.take(mark);
        }
        match &arrival.taken {
            // With a bookmark too: that may belong to another tab, and the trace to this one.
            _ if is_suspect => (Start::Reset(now_s), 0),
            Some(bookmark) if bookmark.is_ambiguous => (Start::Reset(now_s), 0),
            Some(bookmark) => (Start::Continued, bookmark.position.number + 1),
            None => (Start::Fresh(now_s), arrival.last + 1),
        }
    }

    /// Ends a subscription that is not parked. Returns the session that may have replaced it after missing
    /// items: its gate has to subscribe again, and then gets the reset.
    pub(crate) fn handle_left(
        &mut self,
        session: SessionId,
        ending: Ending,
        now_s: u32,
    ) -> Option<SessionId> {
        let Marked { client: Client { mark, .. }, next, start, .. } = self.remove(session)?;
        let age_s = |at_s: u32| u64::from(now_s.saturating_sub(at_s));
        // A browser that reloads after each reset without a Close frame would otherwise do so forever.
        let is_reload = ending == Ending::Broken
            && matches!(start, Start::Reset(at) | Start::Warned(at) if age_s(at) < RELOAD_TIME.as_secs());
        if ending == Ending::Intended || is_reload {
            // Its next page would take that trace, and be reset for the same loss.
            if matches!(start, Start::Warned(_)) {
                self.traces.take(mark);
            }
            return None;
        }
        self.traces.add(mark, next, now_s);
        let later = (mark, Rank::Fresh(next.saturating_add(1), 0), FIRST)..(mark, Rank::Parked(0), FIRST);
        let &(_, rank, successor) = self.by_mark.range(later).next_back()?;
        if !matches!(rank, Rank::Fresh(_, at_s) if age_s(at_s) < SUCCESSOR_TIME.as_secs()) {
            return None;
        }
        let marked = self.remove(successor)?;
        self.insert(successor, Marked { next: 0, start: Start::Suspected, ..marked });
        Some(successor)
    }

    /// The sessions with the mark of this one that are not parked.
    pub(crate) fn with_mark_of(&self, session: SessionId) -> Vec<SessionId> {
        let Some(Marked { client: Client { mark, .. }, .. }) = self.sessions.get(&session) else {
            return Vec::new();
        };
        let range = (*mark, Rank::Other, FIRST)..(*mark, Rank::Parked(0), FIRST);
        self.by_mark.range(range).map(|(.., session)| *session).collect()
    }

    /// Makes a bookmark of a subscription. These times must not decrease.
    pub(crate) fn park(&mut self, session: SessionId, position: Position, expires_at: Instant) {
        let Some(mut marked) = self.remove(session) else { return };
        let mark = marked.client.mark;
        // Unless the mark is ambiguous already, its other bookmarks all have the position of this one.
        let other = self.parked(mark).next();
        if let Some(other) = other.and_then(|other| self.sessions.get_mut(&other)) {
            // A tab that took the other's socket ID would skip the items that exclude only that one.
            (other.client.socket, marked.client.socket) = Default::default();
            if other.parked_at.as_deref() != Some(&position) {
                self.ambiguous.insert(mark);
            }
        }
        self.insert(session, Marked { parked_at: Some(Box::new(position)), taken: None, ..marked });
        self.expiries.push_back((expires_at, session));
    }

    pub(crate) fn is_parked(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|marked| marked.parked_at.is_some())
    }

    fn insert(&mut self, session: SessionId, marked: Marked) {
        self.by_mark.insert(marked.entry(session));
        self.sessions.insert(session, marked);
    }

    fn remove(&mut self, session: SessionId) -> Option<Marked> {
        let marked = self.sessions.remove(&session)?;
        self.by_mark.remove(&marked.entry(session));
        if self.parked(marked.client.mark).next().is_none() {
            self.ambiguous.remove(&marked.client.mark);
        }
        if self.sessions.len() <= self.sessions.capacity() / 8 {
            self.sessions.shrink_to_fit();
        }
        Some(marked)
    }

    /// When [`next_expired`](Self::next_expired) may have one.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.expiries.front().map(|(at, _)| *at)
    }

    /// Replaces an expired bookmark, without `now` any, with a trace. Returns its session.
    pub(crate) fn next_expired(&mut self, now: Option<Instant>, now_s: u32) -> Option<SessionId> {
        while self.due().is_some_and(|due| now.is_none_or(|now| due <= now)) {
            let (_, session) = self.expiries.pop_front()?;
            if self.is_parked(session)
                && let Some(Marked { client, parked_at: Some(position), .. }) = self.remove(session)
            {
                self.traces.add(client.mark, position.number + 1, now_s);
                return Some(session);
            }
        }
        None
    }

    pub(crate) fn expire_traces(&mut self, now_s: u32) {
        self.traces.handle_time(now_s);
    }

    pub(crate) fn has_traces(&self) -> bool {
        !self.traces.is_empty()
    }

    /// What a channel saves in a store of rooms, where it has no sessions.
    pub(crate) fn to_saved(&self) -> Option<Self> {
        self.has_traces().then(|| Self { traces: self.traces.clone(), ..Self::default() })
    }

    /// About the length of the serialized form.
    pub(crate) fn packed_len(&self) -> usize {
        self.sessions.len() * PACKED_MEMBER_LEN + self.traces.packed_len()
    }
}

#[cfg(test)]
mod tests;
