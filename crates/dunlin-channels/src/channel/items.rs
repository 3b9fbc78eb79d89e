//! Item delivery: a channel receives items from publishers or its store, and pushes them to its members.
//!
//! Reading new items from the store blocks the room, because it has nothing else to push until they arrive.
//!
//! Invariant: a stored item is durable before its publisher receives a position. Without a database, members
//! receive it before that. If a crash undoes it, they are reset, because no later item has its timestamp.
//!
//! An ephemeral event can overtake an item from SQL, because the channel polls for those.

use std::future::ready;

use dunlin::service::{BoxFuture, Reply};
use dunlin::{Deferred, Error, Result, Room, Session};
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Channel, Place};
use crate::entry::Entry;
use crate::history::History;
use crate::item::{Body, ERASED, Item, Published, TOO_LARGE};
use crate::limits::{KEEP_AGE, PAGE_COUNT_MAX, POSITION_DELAY, STORE_PAUSE, TRACE_TIME};
use crate::payloads::{At, Push, ReadHistory, SendItem};
use crate::position::Position;
use crate::rejection;
use crate::store::StoreFuture;

/// An item that is in the history, and whose publisher has yet to receive a response.
pub(crate) struct Accepted {
    position: Position,
    /// The channel's next save, which all items since the start of the previous one share.
    saving: Option<BoxFuture<'static, bool>>,
}

impl Accepted {
    /// Waits until a saved channel's item is durable. The save needs the room's turn, so wait outside of it.
    pub(crate) async fn confirm(self) -> Result<Position> {
        if let Some(saving) = self.saving
            && !saving.await
        {
            return Err(rejection::not_saved());
        }
        Ok(self.position)
    }
}

impl Channel {
    /// Drops expired items, then runs `work` on the history.
    pub(super) fn current<T>(&self, work: impl FnOnce(&mut History) -> T) -> Result<T> {
        let namespace = &self.place()?.namespace;
        Ok(namespace.shared.open.change(&self.history, |history| {
            history.expire(namespace.expiry_us());
            work(history)
        }))
    }

    /// Keeps a channel without members open for its history's age, unless the history is stored. Clients can
    /// open many empty channels, so those are capped and can be evicted. Any channel outlives its traces.
    pub(super) fn keep_position(&mut self, room: &Room) {
        let Some(Place { namespace, .. }) = &self.place else { return };
        let rules = &namespace.rules;
        let has_traces = self.bookmarks.as_ref().is_some_and(|bookmarks| bookmarks.has_traces());
        let idle = if has_traces { namespace.idle() + TRACE_TIME } else { namespace.idle() };
        if rules.is_stored || rules.history_count == 0 || !(rules.stays_for_history)(room.key()) {
            if self.bookmarks.is_some() {
                room.set_idle(idle);
            }
            return;
        }

        let is_empty = self.history.lock().is_empty();
        let permit = self.quiet.take();
        let was_quiet = permit.is_some();
        if is_empty && self.members.session_count() == 0 {
            self.quiet = permit.or_else(|| namespace.quiet.clone().try_acquire_owned().ok());
        }
        // Set the flag even if the channel was already quiet: an eviction that this call prevented clears it.
        if was_quiet || self.quiet.is_some() {
            room.set_expendable(self.quiet.is_some());
        }

        let stays = !is_empty || self.quiet.is_some();
        room.set_idle(if stays { idle.max(rules.history_age) } else { idle });
    }

    /// Builds the item that a member sends. With `is_open`, the member needs no permission to send.
    pub(super) fn item_of(&self, session: &Session, ask: SendItem, is_open: bool) -> Result<Item> {
        let subscription = self.subscription(session)?;
        if !subscription.may_send && !is_open {
            return Err(Error::forbidden("this subscription is not allowed to send"));
        }

        // Without a sender, members couldn't tell this item from one that the application published.
        let from = match subscription.uid.as_deref() {
            Some(uid) if session.uid().as_deref() == Some(uid) => uid.to_owned(),
            _ => return Err(rejection::no_user()),
        };

        if [ERASED, TOO_LARGE].contains(&&*ask.event) {
            return Err(Error::bad_request(format!("the event `{}` is reserved for notices", ask.event)));
        }
        let body = Body::Json(ask.body.unwrap_or_else(|| RawValue::NULL.to_owned()));
        Ok(Item { from: Some(from), ..Item::new(ask.event, body) })
    }

    pub(super) fn pass_item(&mut self, room: &Room, item: Item) -> Result<()> {
        item.check(self.place()?.namespace.rules.sizes)?;
        let position = self.history.lock().last();
        self.push(room, Push::Passing(&Entry::new(&Published { position, item }).json))?;
        self.settle(room)
    }

    pub(super) fn publish_item(&mut self, room: &Room, item: Item) -> Result<Deferred<At>> {
        item.check(self.place()?.namespace.rules.sizes)?;
        let Place { namespace, cluster, .. } = self.place()?;
        if let Some(store) = namespace.store.clone() {
            let namespace = namespace.clone();
            let cluster = cluster.clone();
            let key = room.key().to_owned();
            return Ok(Deferred::new(async move {
                Ok(At { position: namespace.append(&*store, &cluster, &key, item).await? })
            }));
        }
        let accepted = self.accept(room, item)?;
        Ok(Deferred::new(async move { Ok(At { position: accepted.confirm().await? }) }))
    }

    /// Adds validated items to a saved channel.
    pub(super) fn publish_items(
        &mut self,
        room: &Room,
        items: Vec<Item>,
    ) -> Result<Deferred<Vec<Option<Position>>>> {
        if !self.place()?.namespace.is_saved() {
            return Err(rejection::again("the nodes disagree on how this namespace is stored"));
        }

        let mut positions = Vec::with_capacity(items.len());
        for item in items {
            match self.publish_here(room, item) {
                Err(error) if rejection::is(&error, "id_conflict") => positions.push(None),
                position => positions.push(Some(position?)),
            }
        }

        let saving = room.save();
        Ok(Deferred::new(
            async move { if saving.await { Ok(positions) } else { Err(rejection::not_saved()) } },
        ))
    }

    /// Adds a publisher's validated item, and asks for a save if the channel is saved. Only for namespaces
    /// without a database.
    pub(crate) fn accept(&mut self, room: &Room, item: Item) -> Result<Accepted> {
        let position = self.publish_here(room, item)?;
        // A duplicate waits too, because its original may not be durable yet.
        let saving = if self.place()?.namespace.is_saved() { Some(room.save()) } else { None };
        Ok(Accepted { position, saving })
    }

    /// Assigns a position to a validated item and adds it. Only for namespaces without a database.
    pub(super) fn publish_here(&mut self, room: &Room, item: Item) -> Result<Position> {
        if let Some(id) = &item.id
            && let Some(original) = self.current(|history| history.item_with_id(id))?
        {
            return item.check_duplicate_of(&original.item).map(|()| original.position);
        }

        let namespace = &self.place()?.namespace;
        let position = self.current(|history| history.last())?.next(namespace.shared.now_us());
        let is_in_memory = !namespace.rules.is_stored;
        self.has_stray_items |= is_in_memory && room.may_be_superseded();
        self.add(room, &Published { position, item })?;
        Ok(position)
    }

    /// Adds an item from the store if it directly follows the last one. Returns whether it did.
    pub(crate) fn add_next(&mut self, room: &Room, previous: Position, item: &Published) -> Result<bool> {
        let is_next = self.current(|history| history.has_begun() && history.last() == previous)?;
        if is_next {
            self.add(room, item)?;
        }
        Ok(is_next)
    }

    pub(super) fn add(&mut self, room: &Room, item: &Published) -> Result<()> {
        let entry = Entry::new(item);
        if self.rechecks.is_some() && !entry.has_content() {
            self.drop_held();
        }
        self.push(room, Push::Item(&entry.json))?;

        let namespace = &self.place()?.namespace;
        namespace.items.increment(1);
        let was_empty = namespace.shared.open.change(&self.history, |history| {
            let was_empty = history.is_empty();
            history.push(entry, namespace.capacity());
            was_empty
        });

        // Each item restarts the idle timer, so shorten the timeout again once the traces have expired.
        if was_empty || (self.members.session_count() == 0 && self.expire_traces()) {
            self.keep_position(room);
        }
        let has_sessions = self.members.session_count() > 0;
        self.position_due = if has_sessions { Some(Instant::now() + POSITION_DELAY) } else { None };
        self.settle(room)
    }

    pub(super) fn history_page(&self, ask: ReadHistory) -> Result<BoxFuture<'static, Result<Reply>>> {
        if ask.before.is_some() && ask.after.is_some() {
            return Err(Error::bad_request("expected `before` or `after`, but not both"));
        }

        let namespace = self.place()?.namespace.clone();
        if let Some(store) = namespace.store.clone() {
            return Ok(Box::pin(async move { namespace.read_history(&*store, &ask).await }));
        }

        let place = self.place()?.clone();
        let log = place.log();
        if log.is_behind() {
            // Catching up needs the room's turn, so wait outside of it.
            let history = self.history.clone();
            return Ok(Box::pin(async move {
                log.catch_up().await?;
                namespace.shared.open.change(&history, |history| {
                    history.expire(namespace.expiry_us());
                    place.history_page(history, &ask)
                })
            }));
        }
        Ok(Box::pin(ready(self.current(|history| place.history_page(history, &ask))?)))
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.place.as_ref().is_some_and(|Place { name, namespace, .. }| {
            namespace.store.is_some() && namespace.shared.stalls.lock().is_stalled(Instant::now(), name)
        })
    }

    /// Loads the newest items from the store, once, before the first member joins. Fails while stalled.
    pub(super) async fn load(&mut self) -> Result<()> {
        let Place { name, namespace, .. } = self.place()?.clone();
        if self.is_stalled() {
            return Err(rejection::no_store("the channel is stalled because it cannot read from its store"));
        }
        let Some(store) = &namespace.store else { return Ok(()) };
        if self.history.lock().has_begun() {
            return Ok(());
        }

        let capacity = namespace.capacity();
        let page = self.read(store.read_before(&name, u64::MAX, capacity.count.min(PAGE_COUNT_MAX))).await?;
        namespace.check_order(&name, page.before, &page.items)?;
        let loaded = History::of(page.before, &page.items, capacity);
        if loaded.last().time_us < namespace.shared.before_us(KEEP_AGE) {
            self.read(store.keep(&[&name])).await?;
        }
        self.current(|history| *history = loaded)
    }

    /// Reads from the store until the history reaches `position` or the store has no more items.
    pub(super) async fn reach(&mut self, room: &Room, position: Position, pages_max: usize) -> Result<()> {
        for _ in 0..pages_max {
            if self.history.lock().has_passed(position) || !self.read_page(room).await? {
                return Ok(());
            }
        }
        if self.history.lock().has_passed(position) {
            Ok(())
        } else {
            Err(rejection::again("the channel is catching up with its store"))
        }
    }

    /// Adds the store's next page, and returns whether it contained items. Ends the channel if the store
    /// doesn't know the channel's last item.
    pub(super) async fn read_page(&mut self, room: &Room) -> Result<bool> {
        let Place { name, namespace, .. } = self.place()?.clone();
        let (has_begun, last) = self.current(|history| (history.has_begun(), history.last()))?;
        let Some(store) = &namespace.store else { return Ok(false) };
        if !has_begun {
            return Ok(false);
        }

        let Some(items) = self.read(store.read_after(&name, last)).await? else {
            tracing::warn!(
                channel = &*name,
                %last,
                "a channel's last item is missing from the store; subscribers were reset"
            );
            room.end();
            return Err(rejection::again("the channel's stored history has changed"));
        };

        namespace.check_order(&name, last, &items)?;
        items.iter().try_for_each(|item| self.add(room, item))?;
        Ok(!items.is_empty())
    }

    async fn read<T>(&mut self, call: StoreFuture<'_, T>) -> Result<T> {
        if self.read_failed_at.is_some_and(|at| at.elapsed() < STORE_PAUSE) {
            return Err(rejection::no_store("this channel's last read from the store failed"));
        }
        let Place { name, namespace, .. } = self.place()?;
        let result = namespace.shared.limited(name, call).await;
        if result.is_err() {
            self.read_failed_at = Some(Instant::now());
        }
        result
    }
}
