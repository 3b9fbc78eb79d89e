//! Support for protocol adapters (*entrances*), whose clients track no position and read no synchronized
//! state. The channel keeps bookmarks for them, and sends presence as a list followed by pushes.
//!
//! A bookmarked subscription's session has left the room, but the subscription still counts for presence and
//! occupancy until its bookmark is taken or expires. A trace counts for neither. Read next: `bookmarks.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{CloseReason, Error, Left, Result, Room, RoomLost, Session, SessionId};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Channel, Place};
use crate::bookmarks::{Arrival, Client, Ending};
use crate::limits::{BOOKMARK_TIME, RECONNECT_TIME};
use crate::members::{Change, Subscription};
use crate::open::Occupied;
use crate::payloads::{Bookmarked, MemberChange};
use crate::position::Position;
use crate::rejection;
use crate::rules::Basis;

/// A period in which the channel was open and reachable, on any nodes. Adapters drop events for other
/// channels without numbering them, so equal item numbers rule out a loss only within one epoch.
#[derive(Clone, Copy)]
pub(super) struct Epoch {
    /// When it began, in Unix microseconds.
    id: u64,
    here_since: Instant,
}

impl Epoch {
    pub(super) fn new(id: u64) -> Self {
        Self { id, here_since: Instant::now() }
    }
}

/// Extra fields in the `subscribe` response.
#[derive(Serialize)]
struct Extension<'a> {
    epoch: u64,
    /// The number after which the subscription receives every item, unless `since` couldn't be recovered.
    start: Option<u64>,
    /// The connection whose bookmark this subscription took.
    earlier_socket: Option<&'a str>,
    /// Whether the client's real position may differ from the one at which the response starts.
    ambiguous: bool,
    members: Option<BTreeMap<&'a str, &'a RawValue>>,
}

impl Channel {
    pub(super) fn is_for_adapter(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.namespace.rules.basis == Basis::Adapter)
    }

    /// Rejects a new user if the channel's presence list is full.
    pub(super) fn check_list(&self, subscription: &Subscription) -> Result<()> {
        let is_new = subscription.uid.as_deref().is_some_and(|uid| !self.members.is_listed(uid));
        let users_max = self.place()?.namespace.rules.sizes.users;
        if subscription.is_listed && is_new && self.members.user_count() >= users_max {
            return Err(Error::forbidden(format!("the channel has reached its limit of {users_max} users")));
        }
        Ok(())
    }

    /// The epoch's ID, unless other nodes may have dropped events because this one was absent.
    pub(super) fn current_epoch(&self) -> Option<u64> {
        let epoch = self.epoch?;
        let place = self.place.as_ref()?;
        if place.cluster.may_have_been_absent(epoch.here_since) { None } else { Some(epoch.id) }
    }

    /// Registers the subscription's client, and adds the adapter's fields to the response. Also returns
    /// whether the client is reset. `is_lost` means that items after `since` are no longer available.
    pub(super) fn welcome(
        &mut self,
        session: SessionId,
        (client, arrival): (Option<Client>, Arrival),
        response: &Reply,
        (since, is_lost): (Option<Position>, bool),
    ) -> Result<(Reply, bool)> {
        let now_us = self.place()?.namespace.shared.now_us();
        let epoch = self.current_epoch().unwrap_or_else(|| self.epoch.insert(Epoch::new(now_us)).id);
        let start = if is_lost { None } else { Some(since.map_or(arrival.last, |since| since.number)) };

        // The new subscription already exists, so this reports neither a leave nor an empty channel.
        let mut earlier_socket = None;
        if let Some(bookmark) = &arrival.taken {
            self.members.handle_left(bookmark.session, None);
            if !bookmark.socket.is_empty() {
                earlier_socket = Some(bookmark.socket.clone());
            }
        }

        let now_s = now_s(self.place.as_ref());
        let is_reset = match client {
            Some(client) => {
                self.bookmarks.get_or_insert_default().handle_subscribe(session, client, arrival, now_s)
            }
            None => false,
        };

        let users = self.members.users_after(None).map(|(uid, info)| (uid, info.json()));
        let extension = Extension {
            epoch,
            start,
            earlier_socket: earlier_socket.as_deref(),
            ambiguous: is_reset,
            members: if self.has_presence() { Some(users.collect()) } else { None },
        };

        // Splice the two JSON objects together.
        let mut json = serde_json::to_vec(&extension).map_err(rejection::internal)?;
        json.pop();
        json.push(b',');
        json.extend_from_slice(response.body().get(1..).unwrap_or_default());
        Ok((Reply::text(json), is_reset))
    }

    /// Records that a subscription ended without a bookmark, so that a returning client is reset.
    pub(super) fn trace(&mut self, room: &Room, session: &Session, why: Left) {
        let Some(bookmarks) = self.bookmarks.as_mut() else { return };
        let ending = match (why, session.close_reason()) {
            (Left::Removed | Left::Ended | Left::LoggedOut, _) | (_, Some(CloseReason::Kicked { .. })) => {
                Ending::Intended
            }
            _ if session.has_client_left() => Ending::Intended,
            (_, Some(CloseReason::ByClient)) => Ending::Broken,
            _ => Ending::Dropped,
        };
        let successor = bookmarks.handle_left(session.id(), ending, now_s(self.place.as_ref()));
        if let Some(member) = successor.and_then(|id| room.member(id)) {
            // Its gate resubscribes after this push, or after the gap notice if the push is lost.
            member.push(&RoomLost::new(room.service(), room.key())).ok();
        }
    }

    /// Bookmarks all subscriptions that share this session's gate and mark.
    pub(super) fn bookmark_all(&mut self, room: &Room, session: &Session) -> Result<()> {
        let channel = self.place()?.name.clone();
        let position = self.history.lock().last();
        let bookmarks = self.bookmarks.as_mut().ok_or_else(rejection::not_subscribed)?;
        let members = bookmarks.with_mark_of(session.id()).into_iter().filter_map(|id| room.member(id));
        for member in members.filter(|member| member.gate() == session.gate()) {
            bookmarks.keep(member.id(), position, Instant::now() + BOOKMARK_TIME);
            // If the push is lost, the gate bookmarks the subscription itself.
            member.push(&Bookmarked { channel: &channel, position }).ok();
            room.remove(&member);
        }
        self.settle(room)
    }

    /// Bookmarks one subscription. Its page may be gone for good, so presence waits only `RECONNECT_TIME`.
    pub(super) fn bookmark_broken(
        &mut self,
        room: &Room,
        session: &Session,
        position: Position,
    ) -> Result<()> {
        let bookmarks = self.bookmarks.as_mut().ok_or_else(rejection::not_subscribed)?;
        let now = Instant::now();
        if bookmarks.is_bookmarked(session.id()) {
            return Ok(());
        }
        bookmarks.keep(session.id(), position, now + BOOKMARK_TIME);
        self.members.handle_left(session.id(), Some(now + RECONNECT_TIME));
        room.remove(session);
        self.settle(room)
    }

    /// Ends the subscriptions whose bookmarks have expired, or all bookmarked ones if `now` is `None`.
    pub(super) fn expire_bookmarks(&mut self, room: &Room, now: Option<Instant>) {
        let Some(bookmarks) = self.bookmarks.as_mut() else { return };
        let now_s = now_s(self.place.as_ref());
        let mut has_new_traces = false;
        while let Some(session) = bookmarks.next_expired(now, now_s) {
            self.members.handle_left(session, None);
            has_new_traces = true;
            // A client that returns with another mark finds no trace either, so this is the only sign.
            if let Some(place) = &self.place {
                place.namespace.count_expired_bookmark();
            }
        }
        if has_new_traces && self.members.session_count() == 0 {
            self.keep_position(room);
        }
    }

    /// Drops expired traces. Returns `true` if that removed the last one.
    pub(super) fn expire_traces(&mut self) -> bool {
        let Some(bookmarks) = &mut self.bookmarks else { return false };
        if !bookmarks.has_traces() {
            return false;
        }
        bookmarks.expire_traces(now_s(self.place.as_ref()));
        !bookmarks.has_traces()
    }

    /// The name that hooks and channel lists see.
    pub(super) fn shown_name(&self) -> Result<&Arc<str>> {
        Ok(self.alias.as_ref().unwrap_or(&self.place()?.name))
    }

    /// Pushes joins and leaves, and updates the list of occupied channels.
    pub(super) fn announce(&self, room: &Room, changes: &[Change]) -> Result<()> {
        let Place { name: channel, namespace, .. } = self.place()?;
        for change in changes {
            let (uid, info) = match change {
                Change::Joined(uid, info) => (uid, Some(info.json())),
                Change::Left(uid) => (uid, None),
                Change::Occupied | Change::Empty => continue,
            };
            // If the push is lost, the gate receives a gap notice and rereads the list.
            room.broadcast(&MemberChange { channel, uid, has_left: info.is_none(), info }).ok();
        }
        let occupied = Occupied { name: self.shown_name()?.clone(), users: self.members.user_count() };
        let occupied = if self.members.session_count() > 0 { Some(occupied) } else { None };
        namespace.shared.open.set_occupied(channel, &self.history, occupied);
        Ok(())
    }
}

fn now_s(place: Option<&Place>) -> u32 {
    let now_us = place.map_or(0, |place| place.namespace.shared.now_us());
    u32::try_from(now_us / 1_000_000).unwrap_or(u32::MAX)
}
