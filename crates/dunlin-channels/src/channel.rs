//! The room of one channel: its routes, hooks and parts. `channel/items.rs`: how it gets and pushes items. `channel/packed.rs`: what moves and is saved.
//!
//! Invariants: only the room's turn adds items, so a subscriber gets each one either in its answer or as a push; the sessions with a subscription
//! are the members of the room.

mod items;
mod packed;

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::service::Reply;
use dunlin::{
    CloseReason, Cluster, Deferred, Error, Json, Left, Msg, Result, Room, Route, Session, State, service,
};
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::channels::MembersPage;
use crate::event::ChannelEvent;
use crate::history::History;
use crate::host::{Namespace, Namespaces};
use crate::info::Info;
use crate::item::{Body, Item};
use crate::limits::{
    CATCH_UP_PAGES_MAX, KEY_LEN_MAX, PAGE_COUNT_MAX, PAGE_LEN_MAX, POSITION_DELAY, REMOVAL_TIME,
};
use crate::members::{Change, Members, Subscription};
use crate::name::{self, check_label};
use crate::open::{SharedHistory, lock};
use crate::payloads::{
    Append, At, ItemPush, Key, Publish, ReadHistory, ReadMembers, Remove, Removed, SendItem, SetInfo,
    Subscribe, with_items,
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
        namespace.host.open.insert(&name, &self.history);
        if namespace.store.is_some() && has_begun {
            // The polls of this node have ignored the channel so far.
            lock(&namespace.host.open.behind).insert(name.clone());
        }
        self.members.resume(now + namespace.rules.linger);
        self.position_due = (self.members.session_count() > 0).then_some(now + POSITION_DELAY);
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
        let grant = grant.inspect_err(|_| namespace.count_subscription("refused"))?;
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
        let from = subscription.uid.as_deref().ok_or_else(refusal::no_user)?.to_owned();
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
        let (has_begun, last) = self.current(|history| (history.has_begun(), history.last()))?;
        if has_begun && last == ask.previous {
            return self.add(&room, &ask.item);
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

    /// A channel that is saved has no `shutdown`.
    #[before_shutdown]
    async fn stop(&mut self) -> Result<()> {
        self.members.handle_time(None);
        self.report_changes()
    }

    #[shutdown]
    async fn end(&mut self) -> Result<()> {
        self.stop().await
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

    fn subscription(&self, session: &Session) -> Result<&Subscription> {
        self.members.subscription(session.id()).ok_or_else(refusal::not_subscribed)
    }

    fn has_presence(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.namespace.rules.has_presence)
    }

    fn check_presence(&self) -> Result<()> {
        if self.has_presence() { Ok(()) } else { Err(refusal::no_presence()) }
    }

    fn members_page(&self, after: Option<&str>) -> MembersPage {
        let mut page = MembersPage {
            count: self.members.user_count(),
            sessions: self.members.session_count(),
            ..MembersPage::default()
        };
        let mut len = 0;
        for (uid, info) in self.members.users_after(after) {
            // With quotes, colon and comma.
            len += uid.len() + info.len() + 4;
            if page.members.len() == PAGE_COUNT_MAX || (len > PAGE_LEN_MAX && !page.members.is_empty()) {
                page.next = page.members.keys().next_back().cloned();
                break;
            }
            page.members.insert(uid.to_owned(), info.json().to_owned());
        }
        page
    }

    fn report_changes(&mut self) -> Result<()> {
        let changes = self.members.take_changes();
        let Place { name, namespace } = self.place()?;
        for change in &changes {
            let event = match change {
                Change::Occupied => ChannelEvent::Occupied,
                Change::Empty => ChannelEvent::Empty,
                Change::Joined(uid, info) => ChannelEvent::Joined { uid, info: info.json() },
                Change::Left(uid) => ChannelEvent::Left { uid },
            };
            namespace.host.report(name, event);
        }
        Ok(())
    }

    /// Reports the changes of members, and schedules `alarm` if it is needed earlier than before.
    fn settle(&mut self, room: &Room) -> Result<()> {
        self.report_changes()?;
        let due = self.members.due().into_iter().chain(self.position_due).min();
        if let Some(due) = due.filter(|due| self.alarm_at.is_none_or(|at| *due < at)) {
            let route = name::route(&self.place()?.namespace.name, "alarm");
            // It fails only if many alarms are scheduled, each of which settles again.
            self.alarm_at =
                room.later(due.saturating_duration_since(Instant::now()), &route, &()).ok().map(|()| due);
        }
        Ok(())
    }
}

/// Whether the user of a member that has left may be back in a moment.
fn may_return(session: &Session, why: Left) -> bool {
    match (why, session.close_reason()) {
        (Left::Removed | Left::Ended, _) => false,
        (_, Some(CloseReason::Kicked { .. } | CloseReason::ByServer | CloseReason::Expired)) => false,
        // A client that ends its session because the gate stops connects to the next one.
        (_, Some(CloseReason::Shutdown)) => true,
        _ => !session.has_client_left(),
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if let Some(Place { name, namespace }) = &self.place {
            namespace.host.open.remove(name, &self.history);
        }
    }
}
