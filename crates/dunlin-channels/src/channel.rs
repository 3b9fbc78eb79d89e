//! The room of one channel: its routes, hooks and parts. `channel/items.rs`: how it gets and pushes items. `channel/presence.rs`: how it shows
//! its members. `channel/packed.rs`: what moves and is saved.
//!
//! Invariants: only the room's turn adds items, so a subscriber gets each one either in its answer or as a push; the sessions with a subscription
//! are the members of the room.

mod items;
mod packed;
mod presence;

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{
    Cluster, Deferred, Error, Json, Left, Msg, Result, Room, Route, Session, State, Timers, service,
};
use serde_json::value::RawValue;
use tokio::time::Instant;

use self::presence::may_return;
use crate::channels::MembersPage;
use crate::history::History;
use crate::host::{Namespace, Namespaces};
use crate::info::Info;
use crate::item::{Body, Item};
use crate::limits::{CATCH_UP_PAGES_MAX, DOUBT_CHECK, KEY_LEN_MAX, POSITION_DELAY, REMOVAL_TIME};
use crate::members::{Members, Subscription};
use crate::name::check_label;
use crate::open::{SharedHistory, lock};
use crate::payloads::{
    Append, At, ItemPush, Key, Outdate, Publish, ReadHistory, ReadMembers, Remove, Removed, SendItem,
    SetInfo, Subscribe, with_items,
};
use crate::position::Position;
use crate::refusal;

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
    /// Users that were removed recently, with the time.
    removals: BTreeMap<String, Instant>,
}

/// A channel's name and namespace on this node.
#[derive(Clone)]
struct Place {
    name: Arc<str>,
    namespace: Arc<Namespace>,
}

/// The result of a permission check.
struct Permit {
    subscription: Subscription,
    info: Option<Info>,
    /// When the check began.
    began: Instant,
}

#[service(room, many, unlisted, serializer = Json)]
impl Channel {
    #[after_init]
    async fn open(&mut self, room: Room, State(namespaces): State<Namespaces>) -> Result<()> {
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
        self.place = Some(Place { name, namespace });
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
        let uid = session.uid().map(|uid| Box::from(&*uid));
        let is_listed = namespace.rules.has_presence && uid.is_some() && !grant.is_hidden;
        let info = grant.info.as_ref().filter(|_| is_listed).map(Info::new).transpose()?;
        let may_send = grant.may_send.unwrap_or(namespace.rules.may_send);
        Ok(Permit { subscription: Subscription { uid, is_listed, may_send }, info, began })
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
        let removed_at = permit.subscription.uid.as_deref().and_then(|uid| self.removals.get(uid));
        if removed_at.is_some_and(|at| *at >= permit.began) {
            return Err(refusal::again("the user was removed while the permission was checked"));
        }
        self.load().await?;
        if let Some(since) = ask.since {
            self.reach(&room, since, CATCH_UP_PAGES_MAX).await?;
        }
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
    async fn set_info(&mut self, session: Session, Msg(ask): Msg<SetInfo>) -> Result<()> {
        self.subscription(&session)?;
        self.check_presence()?;
        self.members.handle_info(session.id(), ask.info)
    }

    /// Publishes an item of the user.
    #[request(to = key, deferred)]
    async fn send(
        &mut self,
        room: Room,
        session: Session,
        cluster: Cluster,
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
        self.publish_item(&room, cluster, Item { from: Some(from), ..Item::new(ask.event, body) })
    }

    /// Reads a page of items.
    #[request(to = key, deferred)]
    async fn history(&mut self, session: Session, Msg(ask): Msg<ReadHistory>) -> Result<Deferred<Reply>> {
        self.subscription(&session)?;
        self.history_page(ask)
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
    async fn publish(
        &mut self,
        room: Room,
        cluster: Cluster,
        Msg(ask): Msg<Publish>,
    ) -> Result<Deferred<At>> {
        self.publish_item(&room, cluster, ask.item)
    }

    #[request(internal, enter = key)]
    async fn position(&mut self, room: Room, Msg(_ask): Msg<Key>) -> Result<At> {
        self.load().await?;
        self.read_page(&room).await?;
        Ok(At { position: lock(&self.history).last() })
    }

    #[request(internal, enter = key, deferred)]
    async fn read_history(&mut self, Msg(ask): Msg<ReadHistory>) -> Result<Deferred<Reply>> {
        self.history_page(ask)
    }

    #[request(internal, to = key)]
    async fn read_members(&mut self, Msg(ask): Msg<ReadMembers>) -> Result<MembersPage> {
        Ok(self.members_page(ask.after.as_deref()))
    }

    /// Returns the number of ended subscriptions.
    #[request(internal, to = key)]
    async fn remove(&mut self, room: Room, Msg(ask): Msg<Remove>) -> Result<usize> {
        let (removed, now) = (Removed { channel: &self.place()?.name }, Instant::now());
        let mut sessions = room.members();
        sessions.retain(|session| {
            self.subscription(session).is_ok_and(|of| of.uid.as_deref() == Some(&*ask.uid))
        });
        for session in &sessions {
            // A client that misses it gets no further item all the same.
            session.push(&removed).ok();
            room.remove(session);
        }
        self.members.drop_lingering(&ask.uid);
        if self.removals.len().is_power_of_two() {
            self.removals.retain(|_, at| now - *at < REMOVAL_TIME);
        }
        self.removals.insert(ask.uid, now);
        self.settle(&room).map(|()| sessions.len())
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
        if let Some(Place { name, namespace }) = &self.place {
            namespace.host.open.remove(name, &self.history);
        }
    }
}
