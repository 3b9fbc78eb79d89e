//! Bookmarks: positions that a channel tracks for clients that send none. They decide whether such a client
//! may have missed items. This module has no access to sessions or clocks.
//!
//! A client's *mark* identifies its next connection. Clients can share a mark, so a gate that shuts down
//! *bookmarks* all its subscriptions with that mark at one position, which makes their bookmarks
//! interchangeable. If another gate bookmarks the mark at a different position before they are taken, the
//! mark is *ambiguous* until it has no bookmarks left.
//!
//! A subscription ends in one of three ways: its client or the application ends it, its bookmark is taken, or
//! it leaves a trace (`traces.rs`). A trace resets the next subscription with its mark. The client often
//! returns before the channel learns of the loss, so a trace also resets the newest recent subscription.
//!
//! A new client can take the bookmark of another with its mark. So if more clients arrive than the mark had
//! bookmarks, the extra ones are reset: one for each bookmark that was taken recently. A page that reloads
//! after its reset is not extra, or it would reload once for each of those bookmarks.
//!
//! Invariant: `by_mark` has one entry for each of `sessions`.

use std::collections::{BTreeSet, HashMap, VecDeque};

use dunlin::SessionId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{BOOKMARK_TIME, PACKED_MEMBER_LEN, RELOAD_TIME, SUCCESSOR_TIME};
use crate::position::Position;
use crate::traces::Traces;

/// How a protocol adapter identifies a subscription's client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) mark: u64,
    /// The connection's ID, passed to the client that takes the bookmark. Empty if that could be another.
    pub(crate) socket: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bookmark {
    pub(crate) session: SessionId,
    pub(crate) socket: Box<str>,
    pub(crate) position: Position,
    #[serde(default)]
    pub(crate) is_ambiguous: bool,
}

/// One `subscribe` call.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// Whether the gate sent no position.
    pub(crate) is_new: bool,
    /// The result of [`Bookmarks::find`], if `is_new`.
    pub(crate) taken: Option<Bookmark>,
    /// The number of the channel's last item.
    pub(crate) last: u64,
}

/// How a subscription ended without a bookmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The client or the application ended it.
    Intended,
    /// The client's connection closed without a Close frame.
    Broken,
    /// The gate dropped it, or the gate is gone.
    Dropped,
}

/// How a subscription relates to its client's previous one. Times are Unix seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Start {
    /// It began at a position from its gate, or at a bookmark for which another client has been reset.
    #[default]
    Continued,
    /// It began at a bookmark, whose owner may be another client that has yet to return.
    Resumed {
        at_s: u32,
        /// Whether the mark's next extra client is probably a page that reloads after a reset.
        expects_reload: bool,
    },
    /// It began without either, so it may replace a subscription whose end is not known yet.
    Fresh(u32),
    /// It took a trace or an ambiguous bookmark, or may have lost its own. It began with a reset.
    Reset(u32),
    /// It was fresh when a trace was added. Its next response is a reset.
    Suspected,
    /// It was sent that reset. The trace remains, because it may belong to another client.
    Warned(u32),
}

#[derive(Debug, Serialize, Deserialize)]
struct Marked {
    client: Client,
    /// The bookmark that it took, in case the gate misses the response and retries.
    taken: Option<Box<Bookmark>>,
    bookmarked_at: Option<Box<Position>>,
    /// The oldest item number that may not have reached the client, which sends no acks. 0 if unknown.
    #[serde(default)]
    next: u64,
    #[serde(default)]
    start: Start,
}

/// Orders the subscriptions of one mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Other,
    /// Contains its `expects_reload` and its start time.
    Resumed(bool, u32),
    /// Contains its `next` and its start time.
    Fresh(u64, u32),
    /// Contains its position's number.
    Bookmarked(u64),
}

/// Saved channels contain the serialized form, so new fields need defaults.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Bookmarks {
    sessions: HashMap<SessionId, Marked>,
    #[serde(default)]
    ambiguous: BTreeSet<u64>,
    #[serde(default)]
    traces: Traces,
    #[serde(skip)]
    by_mark: BTreeSet<(u64, Rank, SessionId)>,
    /// Bookmarked sessions in expiry order. May include sessions whose bookmarks were already taken.
    #[serde(skip)]
    expiries: VecDeque<(Instant, SessionId)>,
}

const FIRST: SessionId = SessionId::of(0);
const LAST: SessionId = SessionId::of(u64::MAX);

impl Marked {
    fn entry(&self, session: SessionId) -> (u64, Rank, SessionId) {
        let rank = match (&self.bookmarked_at, self.start) {
            (Some(position), _) => Rank::Bookmarked(position.number),
            (None, Start::Fresh(at_s)) => Rank::Fresh(self.next, at_s),
            (None, Start::Resumed { at_s, expects_reload }) => Rank::Resumed(expects_reload, at_s),
            (None, _) => Rank::Other,
        };
        (self.client.mark, rank, session)
    }
}

impl Bookmarks {
    /// Rebuilds the indexes after deserializing. All bookmarks expire at `expires_at`.
    pub(crate) fn resume(&mut self, expires_at: Instant) {
        for (session, marked) in &self.sessions {
            self.by_mark.insert(marked.entry(*session));
            if marked.bookmarked_at.is_some() {
                self.expiries.push_back((expires_at, *session));
            }
        }
    }

    /// Finds the bookmark at which a subscription without a position starts: the newest with its mark.
    pub(crate) fn find(&self, session: SessionId, mark: u64) -> Option<Bookmark> {
        if let Some(marked) = self.sessions.get(&session) {
            return marked.taken.as_deref().cloned();
        }
        let session = self.bookmarked(mark).next_back()?;
        let Marked { client, bookmarked_at, .. } = self.sessions.get(&session)?;
        let position = *bookmarked_at.as_deref()?;
        let is_ambiguous = self.ambiguous.contains(&mark);
        Some(Bookmark { session, socket: client.socket.clone(), position, is_ambiguous })
    }

    /// The bookmarked sessions with this mark, sorted by position.
    fn bookmarked(&self, mark: u64) -> impl DoubleEndedIterator<Item = SessionId> {
        let range = (mark, Rank::Bookmarked(0), FIRST)..=(mark, Rank::Bookmarked(u64::MAX), LAST);
        self.by_mark.range(range).map(|(.., session)| *session)
    }

    /// Adds or replaces the session's subscription, which consumes the bookmark that it took, or else a
    /// trace. Returns whether the client needs a reset.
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
            Start::Continued | Start::Resumed { .. } | Start::Fresh(_) => (start, false),
        };

        let taken = arrival.taken.map(Box::new);
        self.insert(session, Marked { client, taken, bookmarked_at: None, next, start });
        is_reset
    }

    /// The `start` and `next` of a new subscription.
    fn begin(&mut self, mark: u64, arrival: &Arrival, now_s: u32) -> (Start, u64) {
        let is_suspect = self.traces.suspect(mark, arrival.last);
        if arrival.taken.is_none() {
            self.traces.take(mark);
        }
        match &arrival.taken {
            // Even with a bookmark: it may belong to another tab, and the trace to this one.
            _ if is_suspect => (Start::Reset(now_s), 0),
            Some(bookmark) if bookmark.is_ambiguous => (Start::Reset(now_s), 0),
            Some(bookmark) => {
                (Start::Resumed { at_s: now_s, expects_reload: false }, bookmark.position.number + 1)
            }
            None => self.begin_without_bookmark(mark, arrival.last, now_s),
        }
    }

    /// Resets the client if a bookmark that was just taken may have been its own, and items have followed it.
    fn begin_without_bookmark(&mut self, mark: u64, last: u64, now_s: u32) -> (Start, u64) {
        if let Some((taker, at_s)) = self.recent_taker(mark, true, now_s) {
            self.set_start(taker, Start::Resumed { at_s, expects_reload: false });
        } else if let Some((taker, _)) = self.recent_taker(mark, false, now_s)
            && self.sessions.get(&taker).is_some_and(|marked| marked.next <= last)
        {
            self.set_start(taker, Start::Continued);
            return (Start::Reset(now_s), 0);
        }
        (Start::Fresh(now_s), last + 1)
    }

    /// The newest session with this mark that took a bookmark whose owner may still return, and when it did.
    fn recent_taker(&self, mark: u64, expects_reload: bool, now_s: u32) -> Option<(SessionId, u32)> {
        let first = (mark, Rank::Resumed(expects_reload, 0), FIRST);
        let last = (mark, Rank::Resumed(expects_reload, u32::MAX), LAST);
        let &(_, Rank::Resumed(_, at_s), taker) = self.by_mark.range(first..=last).next_back()? else {
            return None;
        };

        let is_recent = u64::from(now_s.saturating_sub(at_s)) < BOOKMARK_TIME.as_secs();
        is_recent.then_some((taker, at_s))
    }

    fn set_start(&mut self, session: SessionId, start: Start) {
        if let Some(marked) = self.remove(session) {
            self.insert(session, Marked { start, ..marked });
        }
    }

    /// Ends a subscription that has no bookmark. Returns the session that may have replaced it after missing
    /// items. That session's gate must resubscribe to receive the reset.
    pub(crate) fn handle_left(
        &mut self,
        session: SessionId,
        ending: Ending,
        now_s: u32,
    ) -> Option<SessionId> {
        let Marked { client: Client { mark, .. }, next, start, .. } = self.remove(session)?;
        let age_s = |at_s: u32| u64::from(now_s.saturating_sub(at_s));

        let was_just_reset =
            matches!(start, Start::Reset(at) | Start::Warned(at) if age_s(at) < RELOAD_TIME.as_secs());
        // A browser that reloads after each reset without a Close frame would otherwise do so forever.
        let is_reload = ending != Ending::Dropped && was_just_reset;
        if is_reload && let Some((taker, at_s)) = self.recent_taker(mark, false, now_s) {
            self.set_start(taker, Start::Resumed { at_s, expects_reload: true });
        }

        if ending == Ending::Intended || is_reload {
            // Otherwise the client's next page would take the trace, and be reset for the same loss.
            if matches!(start, Start::Warned(_)) {
                self.traces.take(mark);
            }
            return None;
        }

        self.traces.add(mark, next, now_s);
        let later = (mark, Rank::Fresh(next.saturating_add(1), 0), FIRST)..(mark, Rank::Bookmarked(0), FIRST);
        let &(_, rank, successor) = self.by_mark.range(later).next_back()?;
        if !matches!(rank, Rank::Fresh(_, at_s) if age_s(at_s) < SUCCESSOR_TIME.as_secs()) {
            return None;
        }

        let marked = self.remove(successor)?;
        self.insert(successor, Marked { next: 0, start: Start::Suspected, ..marked });
        Some(successor)
    }

    /// The sessions without a bookmark that share this session's mark.
    pub(crate) fn with_mark_of(&self, session: SessionId) -> Vec<SessionId> {
        let Some(Marked { client: Client { mark, .. }, .. }) = self.sessions.get(&session) else {
            return Vec::new();
        };
        let range = (*mark, Rank::Other, FIRST)..(*mark, Rank::Bookmarked(0), FIRST);
        self.by_mark.range(range).map(|(.., session)| *session).collect()
    }

    /// Turns a subscription into a bookmark. `expires_at` must not decrease from call to call.
    pub(crate) fn keep(&mut self, session: SessionId, position: Position, expires_at: Instant) {
        let Some(mut marked) = self.remove(session) else { return };
        let mark = marked.client.mark;
        // Unless the mark is already ambiguous, its bookmarks share one position, so comparing one is enough.
        let other = self.bookmarked(mark).next();
        if let Some(other) = other.and_then(|other| self.sessions.get_mut(&other)) {
            // A tab that inherited another tab's socket ID would skip items that exclude only the other tab.
            other.client.socket = Default::default();
            marked.client.socket = Default::default();
            if other.bookmarked_at.as_deref() != Some(&position) {
                self.ambiguous.insert(mark);
            }
        }
        self.insert(session, Marked { bookmarked_at: Some(Box::new(position)), taken: None, ..marked });
        self.expiries.push_back((expires_at, session));
    }

    pub(crate) fn is_bookmarked(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|marked| marked.bookmarked_at.is_some())
    }

    fn insert(&mut self, session: SessionId, marked: Marked) {
        self.by_mark.insert(marked.entry(session));
        self.sessions.insert(session, marked);
    }

    fn remove(&mut self, session: SessionId) -> Option<Marked> {
        let marked = self.sessions.remove(&session)?;
        self.by_mark.remove(&marked.entry(session));
        if self.bookmarked(marked.client.mark).next().is_none() {
            self.ambiguous.remove(&marked.client.mark);
        }
        if self.sessions.len() <= self.sessions.capacity() / 8 {
            self.sessions.shrink_to_fit();
        }
        Some(marked)
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.expiries.front().map(|(at, _)| *at)
    }

    /// Replaces one expired bookmark (any bookmark if `now` is `None`) with a trace. Returns its session.
    pub(crate) fn next_expired(&mut self, now: Option<Instant>, now_s: u32) -> Option<SessionId> {
        while self.due().is_some_and(|due| now.is_none_or(|now| due <= now)) {
            let (_, session) = self.expiries.pop_front()?;
            if self.is_bookmarked(session)
                && let Some(Marked { client, bookmarked_at: Some(position), .. }) = self.remove(session)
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

    /// The part to save in the room store: only the traces, because sessions aren't saved.
    pub(crate) fn to_saved(&self) -> Option<Self> {
        if !self.has_traces() {
            return None;
        }
        Some(Self { traces: self.traces.clone(), ..Self::default() })
    }

    /// Estimates the serialized size.
    pub(crate) fn packed_len(&self) -> usize {
        self.sessions.len() * PACKED_MEMBER_LEN + self.traces.packed_len()
    }
}

#[cfg(test)]
mod tests;
