//! The room service behind a channel: its routes, hooks and synchronized state. The handlers' logic is in
//! `channel/`; start with `subscribing.rs` and `items.rs`.
//!
//! Invariants: items are added only in the room's turn (while it handles nothing else), so a subscriber
//! receives each one either in its `subscribe` response or as a push. The subscribed sessions are the room's
//! members, except for bookmarked ones, which wait for a protocol adapter's next connection
//! (`channel/adapters.rs`). The protocol's word for leaving a bookmark is `park`.
//!
//! Per session and namespace, up to 32 subscription checks and 128 other calls run concurrently, and don't
//! count toward `unanswered_max`. `docs/channels.md` has their order, with these rare cases:
//!
//! - After a stalled write, later calls don't wait for writes in that namespace until the channel catches up.
//! - A logout can overtake a `subscribe`, which then fails with 503 and is retried as the next user. If it
//!   overtakes a stalled write, the writes behind that one fail with 401 or 409.
//! - A response that would fill over half of a slow client's send queue is replaced by 529, and the client
//!   resubscribes.
//! - A session that moves to another gate first waits for its running calls, including those to channels.

mod adapters;
mod erasing;
mod items;
mod packed;
mod presence;
mod rechecks;
mod renewals;
mod revoking;
mod subscribing;

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{
    Cluster, Deferred, Json, Left, Msg, Result, Room, RoomLost, Route, Session, State, Timers, Users, service,
};
use serde_json::value::RawValue;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use self::adapters::Epoch;
use self::presence::may_return;
pub(crate) use self::presence::{report_claims, report_logout};
use self::rechecks::Rechecks;
pub(crate) use self::renewals::report_renewal;
use self::renewals::{Granted, RecheckTimer};
use self::subscribing::Permit;
use crate::bookmarks::Bookmarks;
use crate::channels::{Channels, MembersPage};
use crate::history::History;
use crate::limits::{BOOKMARK_TIME, DOUBT_CHECK, POSITION_DELAY};
use crate::members::Members;
use crate::open::SharedHistory;
use crate::payloads::{
    Append, At, EraseItems, GrantInfo, Key, LiveTables, OfMember, Outdate, ParkAt, Publish, PublishMany,
    Push, ReadHistory, ReadMembers, Remove, SendItem, SetInfo, Subscribe, Unsubscribe,
};
use crate::position::Position;
use crate::rejection;
use crate::removal::{Removal, Scope};
use crate::shared::{Namespace, Namespaces};
use crate::store::Erased;

#[derive(Default)]
pub(crate) struct Channel {
    history: SharedHistory,
    members: Members,
    /// Set by `after_init`.
    place: Option<Place>,
    /// When to push the current position, after a burst of items.
    position_due: Option<Instant>,
    /// When the earliest scheduled `alarm` runs.
    alarm_at: Option<Instant>,
    read_failed_at: Option<Instant>,
    /// Whether the channel was stalled on its previous node, so members may be waiting to retry `subscribe`.
    was_stalled: bool,
    /// Whether it accepted an item while another node may have been hosting the channel.
    has_stray_items: bool,
    /// A time at which all members were known to have permission, if there is one.
    checked_at: Option<Instant>,
    /// Set while items are buffered until the members have been rechecked.
    rechecks: Option<Box<Rechecks>>,
    recheck_timer: RecheckTimer,
    /// Held while the channel stays open without items or members.
    quiet: Option<OwnedSemaphorePermit>,
    bookmarks: Option<Box<Bookmarks>>,
    /// Set by the first subscription through a protocol adapter.
    epoch: Option<Epoch>,
    /// The channel's full name, if its key is a hash.
    alias: Option<Arc<str>>,
}

#[derive(Clone)]
struct Place {
    name: Arc<str>,
    namespace: Arc<Namespace>,
    cluster: Cluster,
}

#[service(room, many, serializer = Json)]
impl Channel {
    #[after_init]
    async fn open(
        &mut self,
        room: Room,
        cluster: Cluster,
        State(namespaces): State<Namespaces>,
    ) -> Result<()> {
        let namespace = namespaces.of_service(room.service())?.clone();
        let name = Arc::<str>::from(format!("{}:{}", namespace.name, room.key()));
        let now = Instant::now();

        let has_begun = self.history.lock().has_begun();
        if namespace.store.is_none() && !has_begun {
            *self.history.lock() = History::after(Position { number: 0, time_us: namespace.shared.now_us() });
        }
        namespace.shared.open.insert(&name, &self.history, &room);
        if namespace.store.is_some() && has_begun {
            // This node's polls ignored the channel until now, so it may have missed items.
            namespace.shared.open.behind.lock().insert(name.clone());
        }

        self.members.resume(now + namespace.rules.linger);
        if let Some(bookmarks) = &mut self.bookmarks {
            bookmarks.resume(now + BOOKMARK_TIME);
        }
        let is_due = self.position_due.is_some() && self.members.session_count() > 0;
        self.position_due = if is_due { Some(now + POSITION_DELAY) } else { None };
        self.place = Some(Place { name, namespace, cluster });

        if has_begun {
            self.keep_position(&room);
        }
        if self.is_for_adapter() {
            self.announce(&room, &[])?;
        }
        if has_begun && self.place()?.namespace.store.is_none() {
            // Its previous node may have missed an erasure.
            self.apply_erasures(&room)?;
        }
        self.settle(&room)
    }

    /// Runs the permission check outside the room's turn, so that it delays no other client.
    async fn permit(
        session: Session,
        Route(route): Route,
        State(namespaces): State<Namespaces>,
        Msg(ask): Msg<Subscribe>,
    ) -> Result<Permit> {
        Box::pin(Permit::ask(namespaces.of_service(&route)?, &session, ask)).await
    }

    /// Subscribes to a channel. Returns its position, and the items after `since` or the `last` ones.
    #[request(enter = key, admit = Self::permit)]
    async fn subscribe(
        &mut self,
        room: Room,
        session: Session,
        Msg(ask): Msg<Subscribe>,
        permit: Permit,
    ) -> Result<Reply> {
        Box::pin(self.add_subscriber(&room, &session, ask, permit)).await
    }

    /// Unsubscribes from a channel.
    #[request(to = key)]
    async fn unsubscribe(&mut self, room: Room, session: Session, Msg(ask): Msg<Unsubscribe>) -> Result<()> {
        if ask.linger {
            self.members.handle_closed_page(session.id());
        }
        if room.remove(&session) { Ok(()) } else { Err(rejection::not_subscribed()) }
    }

    /// Ends a protocol adapter's subscription, and keeps a bookmark for the client's next connection.
    #[request(to = key)]
    async fn park(&mut self, room: Room, session: Session, Msg(_ask): Msg<Key>) -> Result<()> {
        self.bookmark_all(&room, &session)
    }

    /// Same as `park`, for a subscription whose connection broke after the given position.
    #[request(to = key)]
    async fn park_at(&mut self, room: Room, session: Session, Msg(ask): Msg<ParkAt>) -> Result<()> {
        self.bookmark_broken(&room, &session, ask.position)
    }

    /// Sets the user's presence info.
    #[request(to = key)]
    async fn set_info(&mut self, room: Room, session: Session, Msg(ask): Msg<SetInfo>) -> Result<()> {
        if self.is_for_adapter() {
            return Err(dunlin::Error::forbidden(
                "cannot change presence info in this channel, because the application signs it",
            ));
        }
        // This call can overtake `log_out`, so apply a pending logout first.
        if self.subscription(&session)?.uid.as_deref() != session.uid().as_deref() {
            self.members.handle_logout(session.id());
            self.settle(&room)?;
        }
        self.check_presence()?;
        self.members.handle_info(session.id(), &ask.info)
    }

    /// Publishes an item as the logged-in user.
    #[request(to = key, deferred)]
    async fn send(
        &mut self,
        room: Room,
        session: Session,
        channels: Channels,
        Msg(ask): Msg<SendItem>,
    ) -> Result<Deferred<At>> {
        let item = self.item_of(&session, ask, false)?;
        if !self.is_in_doubt() {
            return self.publish_item(&room, item);
        }
        let recheck = self.recheck(&room, session)?;
        let name = self.place()?.name.clone();
        Ok(Deferred::new(async move {
            recheck.run().await?;
            Ok(At { position: channels.publish_item(&name, item).await? })
        }))
    }

    /// Sends an ephemeral event as the logged-in user.
    #[request(to = key, deferred)]
    async fn pass(
        &mut self,
        room: Room,
        session: Session,
        channels: Channels,
        Msg(ask): Msg<SendItem>,
    ) -> Result<Deferred<()>> {
        let item = self.item_of(&session, ask, self.place()?.namespace.rules.may_pass)?;
        if !self.is_in_doubt() {
            return self.pass_item(&room, item).map(Deferred::ready);
        }
        let recheck = self.recheck(&room, session)?;
        let name = self.place()?.name.clone();
        Ok(Deferred::new(async move {
            recheck.run().await?;
            channels.pass_item(&name, item).await
        }))
    }

    /// Reads a page of items.
    #[request(to = key, deferred)]
    async fn history(
        &mut self,
        room: Room,
        session: Session,
        Msg(ask): Msg<ReadHistory>,
    ) -> Result<Deferred<Reply>> {
        let recheck = self.recheck(&room, session)?;
        let page = self.history_page(ask)?;
        Ok(Deferred::new(async move {
            // A user who has lost access learns that, even if the page has failed.
            let page = page.await;
            recheck.run().await.and(page)
        }))
    }

    /// Lists the tables whose triggers can publish to the channel.
    #[request(to = key, deferred)]
    async fn tables(&mut self, session: Session, Msg(_ask): Msg<Key>) -> Result<Deferred<LiveTables>> {
        self.subscription(&session)?;
        let Place { name, namespace, .. } = self.place()?.clone();
        Ok(Deferred::new(async move { namespace.live_tables(&name).await }))
    }

    /// Reads a page of users.
    #[request(to = key, name = "members")]
    async fn list_members(&mut self, session: Session, Msg(ask): Msg<ReadMembers>) -> Result<MembersPage> {
        self.subscription(&session)?;
        self.check_presence()?;
        // The session count would reveal hidden sessions.
        Ok(MembersPage { sessions: 0, ..self.members_page(ask.after.as_deref()) })
    }

    #[request(internal, enter = key, deferred)]
    async fn publish(&mut self, room: Room, Msg(ask): Msg<Publish>) -> Result<Deferred<At>> {
        self.publish_item(&room, ask.item)
    }

    /// Publishes items to a saved channel with one save. An item has no position if another one has its ID.
    #[request(internal, enter = key, deferred)]
    async fn publish_many(
        &mut self,
        room: Room,
        Msg(ask): Msg<PublishMany>,
    ) -> Result<Deferred<Vec<Option<Position>>>> {
        self.publish_items(&room, ask.items)
    }

    #[request(internal, to = key, deferred)]
    async fn publish_if_open(&mut self, room: Room, Msg(ask): Msg<Publish>) -> Result<Deferred<At>> {
        self.publish_item(&room, ask.item)
    }

    #[request(internal, to = key)]
    async fn pass_on(&mut self, room: Room, Msg(ask): Msg<Publish>) -> Result<()> {
        self.pass_item(&room, ask.item)
    }

    #[request(internal, enter = key, deferred)]
    async fn erase(&mut self, room: Room, Msg(ask): Msg<EraseItems>) -> Result<Deferred<Erased>> {
        Box::pin(self.erase_items(&room, &ask)).await
    }

    #[request(internal, enter = key)]
    async fn position(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<At> {
        self.load().await?;
        self.read_page(&room).await?;
        self.keep_position(&room);
        Ok(At { position: self.history.lock().last() })
    }

    #[request(internal, enter = key, deferred)]
    async fn read_history(&mut self, Msg(ask): Msg<ReadHistory>) -> Result<Deferred<Reply>> {
        self.history_page(ask).map(Deferred::new)
    }

    #[request(internal, to = key)]
    async fn read_members(&mut self, Msg(ask): Msg<ReadMembers>) -> Result<MembersPage> {
        Ok(self.members_page(ask.after.as_deref()))
    }

    /// Ends a user's subscriptions, and returns how many there were.
    #[request(internal, to = key)]
    async fn remove(&mut self, room: Room, Msg(ask): Msg<Remove>) -> Result<usize> {
        let Place { name, namespace, cluster } = self.place()?;
        // Record the removal here too, because this node may have joined after the others received it.
        if !ask.is_recorded {
            namespace.add_removal(cluster, Removal::new(name, &ask.uid), Scope::Literal)?;
        }
        self.members.drop_lingering(&ask.uid);
        // A member may have subscribed as a guest, and logged in later.
        self.remove_members(&room, |session| session.uid().as_deref() == Some(&*ask.uid))
    }

    /// Applies the removals and erasures in the revocation log.
    #[request(internal, to = key)]
    async fn apply_log(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<()> {
        Box::pin(self.apply_revocations(&room)).await
    }

    /// In a channel for anyone, turns a member into a guest, unless its user has logged in again.
    #[request(internal, to = key)]
    async fn log_out(&mut self, room: Room, users: Users, Msg(ask): Msg<OfMember>) -> Result<()> {
        let uid = self.members.subscription(ask.session).and_then(|of| of.uid.as_deref());
        if uid.is_some_and(|uid| users.sessions(uid).iter().all(|session| session.id() != ask.session)) {
            self.members.handle_logout(ask.session);
        }
        self.settle(&room)
    }

    #[request(internal, to = key)]
    async fn granted(&mut self, Msg(ask): Msg<OfMember>) -> Result<Option<Granted>> {
        Ok(self.members.subscription(ask.session).map(Granted::of))
    }

    #[request(internal, to = key)]
    async fn grant_info(&mut self, Msg(ask): Msg<GrantInfo>) -> Result<()> {
        self.members.handle_granted(ask.session, &ask.info)
    }

    #[request(internal, to = key)]
    async fn follow_claims(&mut self, room: Room, Msg(ask): Msg<OfMember>) -> Result<()> {
        if let Some(member) = room.member(ask.session) {
            self.show_claims(&member);
        }
        Ok(())
    }

    /// Ends a subscription that failed a recheck on the channel's previous node.
    #[request(internal, to = key)]
    async fn expel(&mut self, room: Room, Msg(ask): Msg<OfMember>) -> Result<bool> {
        Ok(room.members().iter().any(|member| member.id() == ask.session && room.remove(member)))
    }

    /// Ends the channel, so that it reloads its items from the store when its clients resubscribe.
    #[request(internal, to = key)]
    async fn reload(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<()> {
        if self.place()?.namespace.store.is_some() {
            room.end();
        }
        Ok(())
    }

    /// Delivers an item that a node has just written to the store.
    #[request(internal, to = key)]
    async fn append(&mut self, room: Room, Msg(ask): Msg<Append>) -> Result<()> {
        if self.add_next(&room, ask.previous, &ask.item)? {
            return Ok(());
        }
        self.reach(&room, ask.item.position, 1).await
    }

    /// Reads new items from the store. Returns whether there may be more.
    #[request(internal, to = key)]
    async fn catch_up(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<bool> {
        let has_more = self.read_page(&room).await?;
        if std::mem::take(&mut self.was_stalled) {
            // This ends the members' backoff, which may have grown to many seconds.
            room.broadcast(&RoomLost::new(room.service(), room.key())).ok();
        }
        Ok(has_more)
    }

    #[notify(internal)]
    async fn alarm(&mut self, room: Room) -> Result<()> {
        let now = Instant::now();
        if self.alarm_at.is_some_and(|at| at <= now) {
            self.alarm_at = None;
        }

        self.expire_bookmarks(&room, Some(now));
        self.members.handle_time(Some(now));

        if self.position_due.is_some_and(|due| due <= now) {
            self.position_due = None;
            let json = format!("{{\"position\":\"{}\"}}", self.history.lock().last());
            Push::Item(json).broadcast(&room, &self.place()?.name);
        }

        self.start_due_recheck(&room);
        self.settle(&room)
    }

    #[left]
    async fn left(&mut self, room: Room, session: Session, why: Left) -> Result<()> {
        if self.bookmarks.as_ref().is_some_and(|bookmarks| bookmarks.is_bookmarked(session.id())) {
            return Ok(());
        }
        self.trace(&room, &session, why);

        let linger_end = Instant::now() + self.place()?.namespace.rules.linger;
        let lingers = self.members.subscription(session.id()).is_some_and(|of| of.lingers);
        let leaves_at = if lingers || may_return(&session, why) { Some(linger_end) } else { None };
        self.members.handle_left(session.id(), leaves_at);

        if self.members.session_count() == 0 {
            self.keep_position(&room);
        }
        self.settle(&room)
    }

    /// Ends the channel, which resets its clients, because an older instance accepted items in the meantime.
    #[request(internal, to = key)]
    async fn outdate(&mut self, room: Room, Msg(ask): Msg<Outdate>) -> Result<()> {
        if room.token().to_bytes() > ask.token {
            tracing::warn!(
                channel = &*self.place()?.name,
                "channel history diverged while a node was paused or partitioned; subscribers were reset"
            );
            room.end();
        }
        Ok(())
    }

    /// Reports pending leaves here too, because `shutdown` doesn't run for a saved channel.
    #[before_shutdown]
    async fn stop(&mut self, room: Room) -> Result<()> {
        self.expire_bookmarks(&room, None);
        self.members.handle_time(None);
        self.report_changes(&room).map(drop)
    }

    #[shutdown]
    async fn end(&mut self, room: Room, cluster: Cluster, timers: Timers) -> Result<()> {
        if self.has_stray_items && room.may_be_superseded() {
            let namespace = self.place()?.namespace.clone();
            let outdate = Outdate { key: room.key().to_owned(), token: room.token().to_bytes() };
            // Wait until this instance has ended, or the call would reach it instead of the newer one.
            timers.after(DOUBT_CHECK, async move || namespace.outdate(&cluster, &outdate).await)?;
        }
        self.stop(room).await
    }

    /// `None` if presence is disabled.
    #[synced(version = self.members.version())]
    fn members(&self) -> Option<BTreeMap<&str, &RawValue>> {
        if !self.has_presence() {
            return None;
        }
        let users = self.members.users_after(None).take_while(|_| self.members.are_listed());
        Some(users.map(|(uid, info)| (uid, info.json())).collect())
    }

    #[synced]
    fn count(&self) -> Option<usize> {
        if self.has_presence() { Some(self.members.user_count()) } else { None }
    }
}

impl Channel {
    fn place(&self) -> Result<&Place> {
        self.place.as_ref().ok_or_else(|| rejection::internal("the channel was not opened"))
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if let Some(Place { name, namespace, .. }) = &self.place {
            namespace.shared.open.remove(name, &self.history);
            if let Some(hook) = &namespace.rules.on_close {
                hook(self.alias.as_deref().unwrap_or(name));
            }
        }
    }
}
