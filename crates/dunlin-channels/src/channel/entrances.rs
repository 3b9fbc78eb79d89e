//! What a channel does for the clients of an entrance, which keep no position and read no synchronized state:
//! it keeps their bookmarks, and sends them its users as a list and as pushes.
//!
//! A parked subscription stays among the members, so it counts for presence and occupancy until it is taken
//! or expires. Its session is no longer in the room.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{Error, Result, Room, Session, SessionId};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Channel, Place};
use crate::bookmarks::{Bookmark, Client};
use crate::limits::{BOOKMARK_TIME, LISTED_USERS_MAX, RECONNECT_TIME};
use crate::members::{Change, Subscription};
use crate::open::{Occupied, lock};
use crate::payloads::{MemberChange, Parked};
use crate::position::Position;
use crate::refusal;
use crate::rules::Basis;

/// Further fields of the answer to `subscribe`.
#[derive(Serialize)]
struct Extension<'a> {
    /// The connection whose bookmark the subscription has taken.
    earlier_socket: Option<&'a str>,
    /// Whether that bookmark may be at another position than the client was.
    ambiguous: bool,
    members: Option<BTreeMap<&'a str, &'a RawValue>>,
}

impl Channel {
    pub(super) fn is_for_entrance(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.namespace.rules.basis == Basis::Entrance)
    }

    /// Refuses a new user of a channel whose list is full.
    pub(super) fn check_list(&self, subscription: &Subscription) -> Result<()> {
        let is_new = subscription.uid.as_deref().is_some_and(|uid| !self.members.is_listed(uid));
        if subscription.is_listed && is_new && self.members.user_count() >= LISTED_USERS_MAX {
            return Err(Error::forbidden(format!(
                "the channel has {LISTED_USERS_MAX} users, and takes no more"
            )));
        }
        Ok(())
    }

    /// Records the client of a new subscription, and adds to its answer what the entrance needs.
    pub(super) fn welcome(
        &mut self,
        session: SessionId,
        (client, taken): (Option<Client>, Option<Bookmark>),
        answer: &Reply,
    ) -> Result<Reply> {
        // After the new subscription, so that neither the user leaves nor the channel becomes empty.
        taken.iter().for_each(|bookmark| self.members.handle_left(bookmark.session, None));
        let users = self.members.users_after(None).map(|(uid, info)| (uid, info.json()));
        let extension = Extension {
            earlier_socket: taken.as_ref().map(|bookmark| &*bookmark.socket),
            ambiguous: taken.as_ref().is_some_and(|bookmark| bookmark.is_ambiguous),
            members: self.has_presence().then(|| users.collect()),
        };
        // Two objects become one.
        let mut json = serde_json::to_vec(&extension).map_err(refusal::internal)?;
        json.pop();
        json.push(b',');
        json.extend_from_slice(answer.body().get(1..).unwrap_or_default());
        if let Some(client) = client {
            self.bookmarks.get_or_insert_default().handle_subscribe(session, client, taken);
        }
        Ok(Reply::text(json))
    }

    /// Parks the subscriptions that have the gate and the mark of this session.
    pub(super) fn park_with(&mut self, room: &Room, session: &Session) -> Result<()> {
        let (channel, position) = (self.place()?.name.clone(), lock(&self.history).last());
        let bookmarks = self.bookmarks.as_mut().ok_or_else(refusal::not_subscribed)?;
        let members = bookmarks.with_mark_of(session.id()).into_iter().filter_map(|id| room.member(id));
        for member in members.filter(|member| member.gate() == session.gate()) {
            bookmarks.park(member.id(), position, Instant::now() + BOOKMARK_TIME);
            // A gate that misses it parks the subscription itself.
            member.push(&Parked { channel: &channel, position }).ok();
            room.remove(&member);
        }
        self.settle(room)
    }

    /// Parks one subscription. Its page may be gone for good, so presence does not wait for the bookmark to
    /// expire.
    pub(super) fn park_broken(&mut self, room: &Room, session: &Session, position: Position) -> Result<()> {
        let (bookmarks, now) = (self.bookmarks.as_mut().ok_or_else(refusal::not_subscribed)?, Instant::now());
        if bookmarks.is_parked(session.id()) {
            return Ok(());
        }
        bookmarks.park(session.id(), position, now + BOOKMARK_TIME);
        self.members.handle_left(session.id(), Some(now + RECONNECT_TIME));
        room.remove(session);
        self.settle(room)
    }

    /// Ends the subscriptions whose bookmarks have expired; without a time, all that are parked.
    pub(super) fn expire_bookmarks(&mut self, now: Option<Instant>) {
        while let Some(session) = self.bookmarks.as_mut().and_then(|bookmarks| bookmarks.next_expired(now)) {
            self.members.handle_left(session, None);
        }
    }

    /// The name that hooks and lists get.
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
            // A gate that misses it gets a notice of the gap, and reads the list again.
            room.broadcast(&MemberChange { channel, uid, has_left: info.is_none(), info }).ok();
        }
        let occupied = Occupied { name: self.shown_name()?.clone(), users: self.members.user_count() };
        let occupied = (self.members.session_count() > 0).then_some(occupied);
        namespace.host.open.set_occupied(channel, &self.history, occupied);
        Ok(())
    }
}
