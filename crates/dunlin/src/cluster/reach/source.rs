//! The subscriber's view of one sender: its link, how far its pushes have arrived, and which sessions that
//! have moved here are at another position.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{CatchUp, CaughtUp, SenderPosition, Subscribe, Subscribed};
use dunlin_ids::NodeId;
use dunlin_links::{Loss, Peer};
use tokio::time::Instant;

use super::keys::Key;
use super::moves::Recipient;
use super::positions::Position;
use crate::reach::Push;
use crate::session::{Session, SessionId};

/// How long a sender without a record is remembered. One that was only cut off then reports what it has sent.
const RETURN_TIME: Duration = Duration::from_secs(600);
/// How long a stopped sender is remembered, for the sessions that were moving at the time.
const STOPPED_TIME: Duration = Duration::from_secs(60);

pub(super) struct Source {
    link: SourceLink,
    /// When `link` last changed.
    changed_at: Instant,
    /// The number up to which this node has all pushes that it wants, or knows of their loss.
    number: Option<u64>,
    /// The number of the sender's latest direct push.
    direct_number: u64,
    /// Whether the sender has begun to shut down while its pushes were in flight.
    is_stopping: bool,
    /// The latest announcement that it has confirmed on this link.
    confirmed: u64,
    /// The later ones, with the times since when joins have been waiting for them.
    unconfirmed: VecDeque<(u64, Instant)>,
    /// Joins haven't waited for the announcements up to this one.
    overdue: u64,
    cursors: BTreeMap<SessionId, Cursor>,
}

enum SourceLink {
    /// There has been none yet.
    Expected,
    Open(Arc<Peer>),
    /// It has ended, and the links have yet to say how.
    Closed,
    Lost,
    Stopped,
}

/// A session that has moved here, and is ahead of this node or behind it.
struct Cursor {
    recipient: Arc<Recipient>,
    /// The number up to which it has all of its pushes.
    number: u64,
    /// While this is set, the session skips the sender's pushes, because the response repeats them in order.
    request: Option<CatchUpRequest>,
}

#[derive(Clone, Copy)]
struct CatchUpRequest {
    id: u64,
    began: Instant,
}

/// The sessions that must not receive a push now.
#[derive(Default)]
pub(super) struct Skipped {
    pub(super) sessions: HashSet<SessionId>,
    /// How many of them receive it later.
    pub(super) deferred: usize,
}

impl Source {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            link: SourceLink::Expected,
            changed_at: now,
            number: None,
            direct_number: 0,
            is_stopping: false,
            confirmed: 0,
            unconfirmed: VecDeque::new(),
            overdue: 0,
            cursors: BTreeMap::new(),
        }
    }

    pub(super) const fn has_stopped(&self) -> bool {
        matches!(self.link, SourceLink::Stopped)
    }

    /// Whether the sender has ever responded.
    pub(super) const fn has_responded(&self) -> bool {
        self.number.is_some()
    }

    pub(super) fn has_pushed(&self) -> bool {
        self.number.is_some_and(|number| number > 0)
    }

    /// Whether the sender has ever pushed to users, to a session or to all clients.
    pub(super) const fn has_pushed_directly(&self) -> bool {
        self.direct_number > 0
    }

    /// Whether the sender can be forgotten, given that the registry no longer lists it.
    pub(super) fn is_outdated(&self, now: Instant) -> bool {
        match self.link {
            SourceLink::Open(_) | SourceLink::Closed => false,
            SourceLink::Lost => now > self.changed_at + RETURN_TIME,
            SourceLink::Expected | SourceLink::Stopped => now > self.changed_at + STOPPED_TIME,
        }
    }

    /// Returns the latest announcement that needs no waiting for this sender. A join doesn't wait for one
    /// that is already overdue, whose late confirmation causes a gap notice if necessary.
    pub(super) fn confirmed(&self, now: Instant, timeout: Duration) -> u64 {
        let is_awaited = match self.link {
            SourceLink::Expected => now < self.changed_at + timeout,
            SourceLink::Open(_) => self.unconfirmed.front().is_some_and(|(_, since)| now < *since + timeout),
            SourceLink::Closed | SourceLink::Lost | SourceLink::Stopped => false,
        };
        if is_awaited { self.confirmed } else { u64::MAX }
    }

    /// Sends a change of this node's groups. Without a link, the next one begins with all of them.
    pub(super) fn announce(&mut self, since: Instant, frame: Subscribe) {
        let SourceLink::Open(peer) = &self.link else { return };
        if frame.id != 0 {
            self.unconfirmed.push_back((frame.id, since));
        }
        peer.send(Subscribe { after: self.number, ..frame }).ok();
    }

    /// Begins a link with `frames`, which list all of this node's groups.
    pub(super) fn handle_linked(&mut self, now: Instant, peer: &Arc<Peer>, frames: Vec<Subscribe>) {
        let since = if matches!(self.link, SourceLink::Expected) { self.changed_at } else { now };
        self.set_link(now, SourceLink::Open(peer.clone()));
        for frame in frames {
            self.announce(since, frame);
        }

        for cursor in self.cursors.values() {
            cursor.send_request(peer);
        }
    }

    pub(super) fn handle_unlinked(&mut self, now: Instant) {
        if matches!(self.link, SourceLink::Open(_)) {
            self.set_link(now, SourceLink::Closed);
        }
    }

    /// Returns the moved sessions that now lack pushes, or `None` if this loss is already known.
    pub(super) fn handle_loss(&mut self, now: Instant, loss: Loss) -> Option<Vec<Session>> {
        if !matches!(self.link, SourceLink::Open(_) | SourceLink::Closed) {
            return None;
        }

        let has_stopped = loss == Loss::Stopped;
        self.set_link(now, if has_stopped { SourceLink::Stopped } else { SourceLink::Lost });
        let latest = self.number.unwrap_or(0);
        let was_idle = !self.is_stopping;
        let is_complete = |cursor: &Cursor| has_stopped && (was_idle || cursor.number >= latest);

        let mut lacking = Vec::new();
        for cursor in self.cursors.values_mut() {
            if cursor.request.take().is_some() && !is_complete(cursor) {
                lacking.push(cursor.recipient.session.clone());
            }
        }
        if has_stopped {
            self.cursors.clear();
        }
        self.drop_passed_cursors();
        Some(lacking)
    }

    fn set_link(&mut self, now: Instant, link: SourceLink) {
        self.link = link;
        self.changed_at = now;
        self.confirmed = 0;
        self.unconfirmed.clear();
    }

    /// Returns the keys of the groups whose members were acknowledged too early, and have missed a broadcast.
    pub(super) fn handle_subscribed<'a>(
        &mut self,
        now: Instant,
        frame: &'a Subscribed,
        timeout: Duration,
    ) -> &'a [Key] {
        self.advance(frame.number);
        self.direct_number = self.direct_number.max(frame.direct_number);
        self.is_stopping |= frame.is_stopping;
        if frame.id == 0 {
            return &[];
        }

        if let (Some((_, since)), Some((latest, _))) = (self.unconfirmed.front(), self.unconfirmed.back())
            && now >= *since + timeout
        {
            self.overdue = *latest;
        }
        self.confirmed = frame.id;
        self.unconfirmed.drain(..self.unconfirmed.partition_point(|(id, _)| *id <= frame.id));
        if frame.id <= self.overdue { &frame.unsent } else { &[] }
    }

    pub(super) fn handle_push(&mut self, number: u64, push: &Push) -> Skipped {
        let mut skipped = Skipped::default();
        for (id, cursor) in &self.cursors {
            let has_it = number <= cursor.number;
            if (has_it || cursor.request.is_some()) && cursor.recipient.is_addressed_by(push) {
                skipped.sessions.insert(*id);
                skipped.deferred += usize::from(!has_it);
            }
        }

        if push.to.groups().is_empty() {
            self.direct_number = self.direct_number.max(number);
        }
        self.advance(number);
        skipped
    }

    /// Returns how far this node has passed the sender's pushes on to a session.
    pub(super) fn position(&self, session: SessionId) -> Position {
        let latest = self.number.unwrap_or(0);
        let number = self.cursors.get(&session).map_or(latest, |cursor| cursor.number.min(latest));
        Position { number, is_linked: matches!(self.link, SourceLink::Open(_)) }
    }

    fn advance(&mut self, number: u64) {
        self.number = self.number.max(Some(number));
        self.drop_passed_cursors();
    }

    fn drop_passed_cursors(&mut self) {
        let latest = self.number.unwrap_or(0);
        self.cursors.retain(|_, cursor| cursor.request.is_some() || cursor.number > latest);
    }
}

/// Sessions that move between gates.
impl Source {
    pub(super) fn is_catching_up(&self, session: SessionId) -> bool {
        self.cursors.get(&session).is_some_and(|cursor| cursor.request.is_some())
    }

    /// Forgets a session, and returns how far it has received this sender's pushes.
    pub(super) fn depart(&mut self, sender: NodeId, session: SessionId) -> SenderPosition {
        let is_linked = matches!(self.link, SourceLink::Open(_) | SourceLink::Closed);
        let is_unlinked = !is_linked && !self.is_catching_up(session);
        let number = self.cursors.remove(&session).map(|cursor| cursor.number).or(self.number);
        SenderPosition { sender: sender.0, number: number.unwrap_or(0), is_unlinked }
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.cursors.remove(&session);
    }

    /// Continues from a session's position on its previous gate, and asks for what it may have missed since.
    /// Returns whether that is impossible, so that the session has a gap.
    pub(super) fn arrive(
        &mut self,
        now: Instant,
        request_id: u64,
        recipient: &Arc<Recipient>,
        position: Option<SenderPosition>,
    ) -> bool {
        let number = position.map_or(0, |position| position.number);
        let latest = self.number.unwrap_or(0);
        let was_linked = position.is_some_and(|position| !position.is_unlinked);
        // Every gate receives the direct pushes, so this node knows whether the session has missed one.
        let may_lack = recipient.has_groups() || self.direct_number > number;

        let (must_ask, has_gap) = match self.link {
            SourceLink::Open(_) => (may_lack, false),
            SourceLink::Expected | SourceLink::Closed => (may_lack && was_linked, false),
            SourceLink::Lost => (false, may_lack && was_linked),
            SourceLink::Stopped => return may_lack && was_linked && self.is_stopping && latest > number,
        };

        if must_ask || number > latest {
            let request = if must_ask { Some(CatchUpRequest { id: request_id, began: now }) } else { None };
            let cursor = Cursor { recipient: recipient.clone(), number, request };
            if let SourceLink::Open(peer) = &self.link {
                cursor.send_request(peer);
            }
            self.cursors.insert(recipient.session.id(), cursor);
        }
        has_gap
    }

    /// Returns the session that receives the response's pushes, unless it has left or stopped waiting.
    pub(super) fn handle_caught_up(&mut self, frame: &CaughtUp) -> Option<Session> {
        let id = SessionId::of(frame.session);
        let cursor = self.cursors.get_mut(&id)?;
        cursor.request.take_if(|request| request.id == frame.id)?;
        cursor.number = cursor.number.max(frame.number);

        let session = cursor.recipient.session.clone();
        if Some(cursor.number) <= self.number {
            self.cursors.remove(&id);
        }
        Some(session)
    }

    /// Returns the sessions whose requests have timed out.
    pub(super) fn handle_time(&mut self, now: Instant, timeout: Duration) -> Vec<Session> {
        let mut abandoned = Vec::new();
        for cursor in self.cursors.values_mut() {
            if cursor.request.take_if(|request| now >= request.began + timeout).is_some() {
                abandoned.push(cursor.recipient.session.clone());
            }
        }

        self.cursors.retain(|_, cursor| !cursor.recipient.session.is_closed());
        self.drop_passed_cursors();
        abandoned
    }

    /// Whether sessions are ahead of this node, and no response that would advance it is pending.
    pub(super) fn lags(&self) -> bool {
        self.unconfirmed.is_empty() && self.cursors.values().any(|cursor| cursor.request.is_none())
    }
}

impl Cursor {
    fn send_request(&self, peer: &Peer) {
        let Some(CatchUpRequest { id, .. }) = self.request else { return };
        let session = self.recipient.session.id().get();
        // A request that the link rejects times out.
        peer.send(CatchUp { id, session, after: self.number, keys: self.recipient.keys() }).ok();
    }
}
