//! The room of one channel: its routes, hooks and parts. `channel/items.rs`: how it gets and pushes items. `channel/presence.rs`: how it shows
//! its members. `channel/packed.rs`: what moves and is saved. `channel/rechecks.rs`: a channel that may
//! have missed a removal.
//!
//! Invariants: only the room's turn adds items, so a subscriber gets each one either in its answer or as a push; the sessions with a subscription
//! are the members of the room.

mod items;
mod packed;
mod presence;
mod rechecks;

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{
    Cluster, Deferred, Error, Json, Left, Msg, Result, Room, Route, Session, State, Timers, Users, service,
};
use serde_json::value::RawValue;
use tokio::time::Instant;

use self::presence::may_return;
pub(crate) use self::presence::report_logout;
use self::rechecks::Rechecks;
use crate::channels::{Channels, MembersPage};
use crate::history::History;
use crate::host::{Namespace, Namespaces};
use crate::info::Info;
use crate::item::{Body, Item};
use crate::limits::{CATCH_UP_PAGES_MAX, DOUBT_CHECK, KEPT_DATA_LEN_MAX, KEY_LEN_MAX, POSITION_DELAY};
use crate::members::{Members, Subscription};
use crate::name::check_label;
use crate::open::{SharedHistory, lock};
use crate::payloads::{
    Append, At, ItemPush, Key, Logout, Outdate, Publish, ReadHistory, ReadMembers, Remove, Removed, SendItem,
    SetInfo, Subscribe, with_items,
};
use crate::position::Position;
use crate::refusal;
use crate::removal::Removal;
use crate::rules::Basis;

#[derive(Default)]
pub(crate) struct Channel {
    history: SharedHistory,
    members: Members,
    /// Set from `after_init` on.
    place: Option<Place>,
    /// When members get the position after the last burst.
    position_due: Option<Instant>,
    /// Time of the earliest scheduled call of `alarm`.
    alarm_at: Option<Instant>,
    /// When a read from the store has failed last.
    read_failed_at: Option<Instant>,
    /// Whether it has taken an item while another node may have had the channel.
    has_stray_items: bool,
    /// A time at which all members had their permission; `None` if there is no such time.
    checked_at: Option<Instant>,
    /// Set while items wait for a check of the members.
    rechecks: Option<Box<Rechecks>>,
}

/// A channel's name and namespace on this node.
#[derive(Clone)]
struct Place {
    name: Arc<str>,
    namespace: Arc<Namespace>,
    cluster: Cluster,
}

/// The result of a permission check.
struct Permit {
    subscription: Subscription,
    info: Option<Info>,
    /// When the check began.
    began: Instant,
}

impl Permit {
    /// Fails if the permission may have ended since its check began.
    fn check(&self, place: &Place, session: &Session) -> Result<()> {
        let Some(uid) = self.subscription.uid.as_deref() else { return Ok(()) };
        if session.uid().as_deref() != Some(uid) {
            return Err(refusal::again("the user logged out while the permission was checked"));
        }
        if place.namespace.host.removals.has_since(&Removal::new(&place.name, uid), self.began) {
            return Err(refusal::again("the user was removed while the permission was checked"));
        }
        Ok(())
    }
}

#[service(room, many, unlisted, serializer = Json)]
impl Channel {
    #[after_init]
    async fn open(
        &mut self,
        room: Room,
        cluster: Cluster,
        State(namespaces): State<Namespaces>,
    ) -> Result<()> {
        let namespace = namespaces.of_service(room.service())?.clone();
        let (name, now) = (Arc::<str>::from(format!("{}:{}", namespace.name, room.key())), Instant::now());
        let has_begun = lock(&self.history).has_begun();
        if namespace.store.is_none() && !has_begun {
            *lock(&self.history) = History::after(Position { number: 0, time_us: namespace.host.now_us() });
        }
        namespace.host.open.insert(&name, &self.history, &room);
        if namespace.store.is_some() && has_begun {
            // The polls of this node have ignored the channel so far.
            lock(&namespace.host.open.behind).insert(name.clone());
        }
        self.members.resume(now + namespace.rules.linger);
        let is_due = self.position_due.is_some() && self.members.session_count() > 0;
        self.position_due = is_due.then_some(now + POSITION_DELAY);
        self.place = Some(Place { name, namespace, cluster });
        self.keep_items(&room);
        self.settle(&room)
    }

    /// Checks the permission, outside of the channel's turn.
    async fn permit(
        session: Session,
        Route(route): Route,
        State(namespaces): State<Namespaces>,
        Msg(ask): Msg<Subscribe>,
    ) -> Result<Permit> {
        check_label("key of a channel", &ask.key, KEY_LEN_MAX)?;
        let (namespace, began) = (namespaces.of_service(&route)?, Instant::now());
        let user = session.uid();
        let keeps_data = namespace.rules.basis == Basis::Application && !ask.data.is_null();
        let data = keeps_data.then(|| ask.data.to_string().into_boxed_str());
        let data = data.filter(|data| data.len() <= KEPT_DATA_LEN_MAX);
        let grant = (namespace.rules.check)(session.clone(), ask.key, ask.data).await;
        let grant = grant.map_err(|error| {
            namespace.count_subscription("refused");
            // Clients give up after 500, but a check that has failed has decided nothing.
            if error.code() == Error::INTERNAL {
                refusal::again("the permission could not be checked").with_cause(error)
            } else {
                error
            }
        })?;
        // The check may log a guest in.
        let uid = user.or_else(|| session.uid()).map(|uid| Box::from(&*uid));
        let is_listed = namespace.rules.has_presence && uid.is_some() && !grant.is_hidden;
        let info = grant.info.as_ref().filter(|_| is_listed).map(Info::new).transpose()?;
        let may_send = grant.may_send.unwrap_or(namespace.rules.may_send);
        Ok(Permit { subscription: Subscription { uid, is_listed, may_send, data }, info, began })
    }

    /// Subscribes to a channel. The answer has its position, and the items after `since` or the `last` ones.
    #[request(enter = key, admit = Self::permit)]
    async fn subscribe(
        &mut self,
        room: Room,
        session: Session,
        Msg(ask): Msg<Subscribe>,
        permit: Permit,
    ) -> Result<Reply> {
        self.load().await?;
        if let Some(since) = ask.since {
            self.reach(&room, since, CATCH_UP_PAGES_MAX).await?;
        }
        permit.check(self.place()?, &session)?;
        let (answer, result) = self.current(|history| {
            let missed = ask.since.map(|since| history.count_after(since));
            let (recovered, result) = match missed {
                None => ("", "new"),
                Some(Some(_)) => ("\"recovered\":true,", "recovered"),
                Some(None) => ("\"recovered\":false,", "reset"),
            };
            let (entries, _) = history.newest_below(u64::MAX, missed.flatten().or(ask.last).unwrap_or(0));
            (with_items(&format!("\"position\":\"{}\",{recovered}", history.last()), entries), result)
        })?;
        // A member that has left during this call would keep its subscription.
        if self.members.subscription(session.id()).is_some() && !room.contains(&session) {
            return Err(refusal::again("the earlier subscription is ending"));
        }
        self.place()?.namespace.count_subscription(result);
        self.checked_at = match self.members.session_count() {
            0 => Some(permit.began),
            _ => self.checked_at.min(Some(permit.began)),
        };
        self.members.handle_subscribe(session.id(), permit.subscription, permit.info);
        self.settle(&room).map(|()| answer)
    }

    /// Ends the subscription.
    #[request(to = key)]
    async fn unsubscribe(&mut self, room: Room, session: Session, Msg(_ask): Msg<Key>) -> Result<()> {
        if room.remove(&session) { Ok(()) } else { Err(refusal::not_subscribed()) }
    }

    /// Changes what presence shows of the user.
    #[request(to = key)]
    async fn set_info(&mut self, room: Room, session: Session, Msg(ask): Msg<SetInfo>) -> Result<()> {
        // This call can overtake that of `log_out`.
        if self.subscription(&session)?.uid.as_deref() != session.uid().as_deref() {
            self.members.handle_logout(session.id());
            self.settle(&room)?;
        }
        self.check_presence()?;
        self.members.handle_info(session.id(), ask.info)
    }

    /// Publishes an item of the user.
    #[request(to = key, deferred)]
    async fn send(
        &mut self,
        room: Room,
        session: Session,
        channels: Channels,
        Msg(ask): Msg<SendItem>,
    ) -> Result<Deferred<At>> {
        let subscription = self.subscription(&session)?;
        if !subscription.may_send {
            return Err(Error::forbidden("this subscription may not send"));
        }
        // Without a user, members could not tell the item from one of the application.
        let from = subscription.uid.as_deref().filter(|uid| session.uid().as_deref() == Some(uid));
        let from = from.ok_or_else(refusal::no_user)?.to_owned();
        let body = Body::Json(ask.body.unwrap_or_else(|| RawValue::NULL.to_owned()));
        let item = Item { from: Some(from), ..Item::new(ask.event, body) };
        if !self.is_in_doubt() {
            return self.publish_item(&room, item);
        }
        let (recheck, name) = (self.recheck(&room, session)?, self.place()?.name.clone());
        Ok(Deferred::new(async move {
            recheck.run().await?;
            Ok(At { position: channels.publish_item(&name, item).await? })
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
        let (recheck, page) = (self.recheck(&room, session)?, self.history_page(ask)?);
        Ok(Deferred::new(async move {
            let page = page.await?;
            recheck.run().await.map(|()| page)
        }))
    }

    /// Reads a page of users.
    #[request(to = key, name = "members")]
    async fn list_members(&mut self, session: Session, Msg(ask): Msg<ReadMembers>) -> Result<MembersPage> {
        self.subscription(&session)?;
        self.check_presence()?;
        // The number of sessions would reveal the hidden ones.
        Ok(MembersPage { sessions: 0, ..self.members_page(ask.after.as_deref()) })
    }

    #[request(internal, enter = key, deferred)]
    async fn publish(&mut self, room: Room, Msg(ask): Msg<Publish>) -> Result<Deferred<At>> {
        self.publish_item(&room, ask.item)
    }

    #[request(internal, enter = key)]
    async fn position(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<At> {
        self.load().await?;
        self.read_page(&room).await?;
        Ok(At { position: lock(&self.history).last() })
    }

    #[request(internal, enter = key, deferred)]
    async fn read_history(&mut self, Msg(ask): Msg<ReadHistory>) -> Result<Deferred<Reply>> {
        self.history_page(ask).map(Deferred::new)
    }

    #[request(internal, to = key)]
    async fn read_members(&mut self, Msg(ask): Msg<ReadMembers>) -> Result<MembersPage> {
        Ok(self.members_page(ask.after.as_deref()))
    }

    /// Returns the number of ended subscriptions.
    #[request(internal, to = key)]
    async fn remove(&mut self, room: Room, Msg(ask): Msg<Remove>) -> Result<usize> {
        let Place { name, namespace, .. } = self.place()?;
        // A node of version 0.1.0 makes only this call.
        namespace.host.removals.add(Removal::new(name, &ask.uid));
        let mut sessions = room.members();
        sessions.retain(|session| {
            // A member may have subscribed as a guest, and logged in later.
            session.uid().as_deref() == Some(&*ask.uid)
        });
        for session in &sessions {
            // A client that misses it gets no further item all the same.
            session.push(&Removed { channel: name }).ok();
            room.remove(session);
        }
        self.members.drop_lingering(&ask.uid);
        self.settle(&room).map(|()| sessions.len())
    }

    /// Keeps a member of a channel for anyone as a guest, unless its user has logged in again.
    #[request(internal, to = key)]
    async fn log_out(&mut self, room: Room, users: Users, Msg(ask): Msg<Logout>) -> Result<()> {
        let uid = self.members.subscription(ask.session).and_then(|of| of.uid.as_deref());
        if uid.is_some_and(|uid| users.sessions(uid).iter().all(|session| session.id() != ask.session)) {
            self.members.handle_logout(ask.session);
        }
        self.settle(&room)
    }

    /// Takes an item that a node has just added to the store.
    #[request(internal, to = key)]
    async fn append(&mut self, room: Room, Msg(ask): Msg<Append>) -> Result<()> {
        if self.add_next(&room, ask.previous, &ask.item)? {
            return Ok(());
        }
        self.reach(&room, ask.item.position, 1).await
    }

    /// Reads new items from the store. Returns whether it may have more.
    #[request(internal, to = key)]
    async fn catch_up(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<bool> {
        self.read_page(&room).await
    }

    #[notify(internal)]
    async fn alarm(&mut self, room: Room) -> Result<()> {
        let now = Instant::now();
        self.alarm_at.take_if(|at| *at <= now);
        self.members.handle_time(Some(now));
        if self.position_due.take_if(|due| *due <= now).is_some() {
            let json = format!("{{\"position\":\"{}\"}}", lock(&self.history).last());
            room.broadcast(&ItemPush { channel: &self.place()?.name, json: &json })?;
        }
        self.settle(&room)
    }

    #[left]
    async fn left(&mut self, room: Room, session: Session, why: Left) -> Result<()> {
        let leaves_at = Instant::now() + self.place()?.namespace.rules.linger;
        self.members.handle_left(session.id(), may_return(&session, why).then_some(leaves_at));
        self.settle(&room)
    }

    /// Ends the channel, so that its clients get `reset`: an earlier one with its name has taken items meanwhile.
    #[request(internal, to = key)]
    async fn outdate(&mut self, room: Room, Msg(ask): Msg<Outdate>) -> Result<()> {
        if room.token().to_bytes() > ask.token {
            tracing::warn!(
                channel = &*self.place()?.name,
                "a node that was paused or cut off has taken items of a channel, so its clients start anew"
            );
            room.end();
        }
        Ok(())
    }

    /// A channel that is saved has no `shutdown`.
    #[before_shutdown]
    async fn stop(&mut self, room: Room) -> Result<()> {
        self.members.handle_time(None);
        self.report_changes(&room).map(drop)
    }

    #[shutdown]
    async fn end(&mut self, room: Room, cluster: Cluster, timers: Timers) -> Result<()> {
        if self.has_stray_items && room.may_be_superseded() {
            let (namespace, outdate) = (
                self.place()?.namespace.clone(),
                Outdate { key: room.key().to_owned(), token: room.token().to_bytes() },
            );
            // The call finds the later channel only when this one has ended.
            timers.after(DOUBT_CHECK, async move || namespace.outdate(&cluster, &outdate).await)?;
        }
        self.stop(room).await
    }

    /// `None` without presence.
    #[synced(version = self.members.version())]
    fn members(&self) -> Option<BTreeMap<&str, &RawValue>> {
        let users = self.members.users_after(None).take_while(|_| self.members.are_listed());
        self.has_presence().then(|| users.map(|(uid, info)| (uid, info.json())).collect())
    }

    #[synced]
    fn count(&self) -> Option<usize> {
        self.has_presence().then(|| self.members.user_count())
    }
}

impl Channel {
    fn place(&self) -> Result<&Place> {
        self.place.as_ref().ok_or_else(|| refusal::internal("the channel was not opened"))
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if let Some(Place { name, namespace, .. }) = &self.place {
            namespace.host.open.remove(name, &self.history);
        }
    }
}
