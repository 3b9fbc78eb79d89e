//! How a channel gets its items, from publishers or from its store, and pushes them to its members.
//!
//! Reads of new items run in the room's turn: until they end, the channel has nothing else to push.

use std::future::ready;

use dunlin::service::{BoxFuture, Reply};
use dunlin::{Deferred, Result, Room};
use tokio::time::Instant;

use super::{Channel, Place};
use crate::history::{Entry, History};
use crate::host::limited;
use crate::item::{Item, Published};
use crate::limits::{PAGE_COUNT_MAX, POSITION_DELAY, STORE_PAUSE};
use crate::open::lock;
use crate::payloads::{At, ItemPush, ReadHistory, history_page};
use crate::position::Position;
use crate::refusal;
use crate::store::StoreFuture;

impl Channel {
    /// Runs `work` on the history without its expired items.
    pub(super) fn current<T>(&self, work: impl FnOnce(&mut History) -> T) -> Result<T> {
        let namespace = &self.place()?.namespace;
        Ok(namespace.host.open.change(&self.history, |history| {
            history.expire(namespace.expiry_us());
            work(history)
        }))
    }

    /// Lets a channel without members stay until its items have expired, unless a store has them.
    pub(super) fn keep_items(&self, room: &Room) {
        if let Some(Place { namespace, .. }) = &self.place
            && !namespace.rules.is_stored
            && !lock(&self.history).is_empty()
        {
            room.set_idle(namespace.idle().max(namespace.rules.history_age));
        }
    }

    pub(super) fn publish_item(&mut self, room: &Room, item: Item) -> Result<Deferred<At>> {
        item.check()?;
        let Place { namespace, cluster, .. } = self.place()?;
        if let Some(store) = namespace.store.clone() {
            let (namespace, cluster, key) = (namespace.clone(), cluster.clone(), room.key().to_owned());
            return Ok(Deferred::new(async move {
                Ok(At { position: namespace.append(&*store, &cluster, &key, item).await? })
            }));
        }
        Ok(Deferred::ready(At { position: self.publish_here(room, item)? }))
    }

    /// Numbers and adds a valid item of a namespace without a database.
    pub(crate) fn publish_here(&mut self, room: &Room, item: Item) -> Result<Position> {
        let namespace = &self.place()?.namespace;
        let (earlier, last) = self
            .current(|history| (item.id.as_deref().and_then(|id| history.position_of(id)), history.last()))?;
        let position = earlier.unwrap_or_else(|| last.next(namespace.host.now_us()));
        let is_in_memory = !namespace.rules.is_stored;
        if earlier.is_none() {
            self.has_stray_items |= is_in_memory && room.may_be_superseded();
            self.add(room, &Published { position, item })?;
        }
        Ok(position)
    }

    /// Adds an item of the store, if it follows the last one. Returns whether it does.
    pub(crate) fn add_next(&mut self, room: &Room, previous: Position, item: &Published) -> Result<bool> {
        let is_next = self.current(|history| history.has_begun() && history.last() == previous)?;
        if is_next {
            self.add(room, item)?;
        }
        Ok(is_next)
    }

    /// Adds the next item to the history, and pushes it.
    pub(super) fn add(&mut self, room: &Room, item: &Published) -> Result<()> {
        let entry = Entry::new(item);
        let is_held = self.hold(&entry.json);
        let Place { name, namespace, .. } = self.place()?;
        if !is_held {
            // A member that does not get it notices that by the next position.
            room.broadcast(&ItemPush { channel: name, json: &entry.json }).ok();
        }
        namespace.items.increment(1);
        let was_empty = namespace.host.open.change(&self.history, |history| {
            let was_empty = history.is_empty();
            history.push(entry, namespace.rules.history_count);
            was_empty
        });
        if was_empty {
            self.keep_items(room);
        }
        self.position_due = (self.members.session_count() > 0).then(|| Instant::now() + POSITION_DELAY);
        self.settle(room)
    }

    pub(super) fn history_page(&self, ask: ReadHistory) -> Result<BoxFuture<'static, Result<Reply>>> {
        let namespace = self.place()?.namespace.clone();
        if let Some(store) = namespace.store.clone() {
            return Ok(Box::pin(async move { namespace.read_history(&*store, &ask).await }));
        }
        let (number, count_max) = ask.range();
        let page = self.current(|history| {
            let (entries, has_older) = history.newest_below(number, count_max);
            history_page(entries, has_older)
        });
        Ok(Box::pin(ready(page)))
    }

    /// Reads the newest items from the store, unless that was done. The channel has no members before. Fails
    /// while the channel is stalled.
    pub(super) async fn load(&mut self) -> Result<()> {
        let Place { name, namespace, .. } = self.place()?.clone();
        if namespace.store.is_some() && lock(&namespace.host.stalls).is_stalled(Instant::now(), &name) {
            return Err(refusal::no_store("the channel has not been able to read its items for some time"));
        }
        let Some(store) = namespace.store.as_ref().filter(|_| !lock(&self.history).has_begun()) else {
            return Ok(());
        };
        let count_max = namespace.rules.history_count;
        let page = self.read(store.read_before(&name, u64::MAX, count_max.min(PAGE_COUNT_MAX))).await?;
        check_order(page.before, &page.items)?;
        self.current(|history| {
            *history = History::after(page.before);
            page.items.iter().for_each(|item| history.push(Entry::new(item), count_max));
        })
    }

    /// Reads from the store until the channel has passed a position, or has all items.
    pub(super) async fn reach(&mut self, room: &Room, position: Position, pages_max: usize) -> Result<()> {
        for _ in 0..pages_max {
            if lock(&self.history).has_passed(position) || !self.read_page(room).await? {
                return Ok(());
            }
        }
        if lock(&self.history).has_passed(position) {
            Ok(())
        } else {
            Err(refusal::again("the channel is catching up with its store"))
        }
    }

    /// Adds the next page of the store's items. Returns whether there were any. Ends the channel if the store lacks its last item.
    pub(super) async fn read_page(&mut self, room: &Room) -> Result<bool> {
        let Place { name, namespace, .. } = self.place()?.clone();
        let (has_begun, last) = self.current(|history| (history.has_begun(), history.last()))?;
        let Some(store) = namespace.store.as_ref().filter(|_| has_begun) else { return Ok(false) };
        let Some(items) = self.read(store.read_after(&name, last)).await? else {
            tracing::warn!(channel = &*name, %last, "the store lacks the last item of a channel, so its clients start anew");
            room.end();
            return Err(refusal::again("the store of the channel has changed"));
        };
        check_order(last, &items)?;
        items.iter().try_for_each(|item| self.add(room, item))?;
        Ok(!items.is_empty())
    }

    async fn read<T>(&mut self, call: StoreFuture<'_, T>) -> Result<T> {
        if self.read_failed_at.is_some_and(|at| at.elapsed() < STORE_PAUSE) {
            return Err(refusal::no_store("the last read of this channel has failed"));
        }
        limited(call).await.inspect_err(|_| self.read_failed_at = Some(Instant::now()))
    }
}

/// Other programs can write to the store.
fn check_order(before: Position, items: &[Published]) -> Result<()> {
    let has_no_hole =
        items.iter().zip(before.number + 1..).all(|(item, number)| item.position.number == number);
    if has_no_hole { Ok(()) } else { Err(refusal::no_store(format!("the items after {before} have a hole"))) }
}
