//! [`HistoryStore`]: a database that numbers and keeps the items of channels for all nodes.

use std::error::Error;
use std::future::ready;
use std::time::Duration;

use dunlin::service::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::erasure::Erase;
use crate::item::{Item, Published};
use crate::position::Position;

/// Why a call of a [`HistoryStore`] has failed. It is logged, and the client gets 503.
pub type StoreError = Box<dyn Error + Send + Sync>;

/// The result of a call of a [`HistoryStore`]. It is dropped after [`STORE_TIMEOUT`](crate::STORE_TIMEOUT), and may have its effect all the same.
pub type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// Keeps the items of [stored](crate::ChannelRules::stored) namespaces, see [`WithChannels::history_store`](crate::WithChannels::history_store).
/// An open channel is only a cache of it, so other programs may add items too.
///
/// A channel begins with an empty item 0. Its later items have the next numbers and growing times, and become visible in this order. A page has
/// consecutive items, oldest first: at most [`PAGE_COUNT_MAX`](crate::PAGE_COUNT_MAX), whose bodies have at most
/// [`PAGE_LEN_MAX`](crate::PAGE_LEN_MAX) bytes.
pub trait HistoryStore: Send + Sync + 'static {
    /// Adds an item, unless the channel has one with its ID. It is durable when this returns. Creates the channel if needed.
    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended>;

    /// The newest page of at most `count_max` items whose numbers are below `number`. Creates the channel if needed.
    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage>;

    /// The page that follows a position; empty if that is the newest one. `None`: the store does not know exactly this position.
    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>>;

    /// The channels that have got items since the last call that returned them. A node makes one such call at a time, every 50 ms.
    fn poll(&self) -> StoreFuture<'_, Changes>;

    /// Lets an idle store skip polls. A node calls this every 50 ms, and polls if it returns `true`, which it
    /// does by default. It may wait for up to 50 ms.
    fn wait_for_poll(&self) -> BoxFuture<'_, bool> {
        Box::pin(ready(true))
    }

    /// Whether the store knows without a call that its [backlog](Self::backlog) is empty. A node then asks
    /// neither for that nor for [orders](Self::take_orders). By default it does not know.
    fn is_idle(&self) -> bool {
        false
    }

    /// The items and orders that other programs have queued, for metrics. A node calls this every 2 s. By
    /// default there are none.
    fn backlog(&self) -> StoreFuture<'_, Backlog> {
        Box::pin(ready(Ok(Backlog::default())))
    }

    /// The newest positions of channels. After [`Changes::Unknown`] a node reads only the channels whose positions differ from its own, or are
    /// missing here. By default all are missing.
    fn positions<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, Vec<(String, Position)>> {
        let _ = channels;
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Deletes items of a namespace that are older than `age`, but keeps the position before the remaining ones. Each node calls it every 10 s.
    fn expire<'a>(&'a self, namespace: &'a str, age: Duration) -> StoreFuture<'a, ()>;

    /// Notes that these channels are open, for a store that forgets channels 30 days after their last item. A
    /// node calls it every 10 minutes for those that have been quiet for 20 days.
    fn keep<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, ()> {
        let _ = channels;
        Box::pin(ready(Ok(())))
    }

    /// Erases up to 1,000 items, which read as [`Published::erased`] with their ID from then on. In the same
    /// transaction it adds the notice that `docs/protocol/channels.md` describes. By default it fails.
    fn erase<'a>(&'a self, channel: &'a str, what: &'a Erase) -> StoreFuture<'a, Erased> {
        let _ = (channel, what);
        Box::pin(ready(Err("the store does not implement `erase`".into())))
    }

    /// The names of up to 1,000 channels with items that [`Erase::User`] would erase. By default it fails.
    fn channels_of<'a>(&'a self, uid: &'a str) -> StoreFuture<'a, Vec<String>> {
        let _ = uid;
        Box::pin(ready(Err("the store does not implement `channels_of`".into())))
    }

    /// Some of the orders that other programs have left, each with its number. An order is returned again
    /// after some seconds, to any node, until it is [ended](Self::end_order). A node calls this every 500 ms.
    fn take_orders(&self) -> StoreFuture<'_, Vec<(u64, Order)>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Deletes an order that was carried out.
    fn end_order(&self, number: u64) -> StoreFuture<'_, ()> {
        let _ = number;
        Box::pin(ready(Ok(())))
    }
}

/// The [`StoreError`] of a call that has waited in vain for another writer of its channel.
#[derive(Debug, Clone, Copy, Default, thiserror::Error)]
#[error("another transaction keeps the channel locked")]
#[non_exhaustive]
pub struct ChannelLocked;

/// The result of [`HistoryStore::erase`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Erased {
    /// Number of erased items.
    pub count: usize,
    /// Whether the call has to be repeated for further ones.
    pub has_more: bool,
    /// Newest position of the channel afterwards; `None` if the store does not have the channel.
    pub newest: Option<Position>,
}

/// The result of [`HistoryStore::backlog`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// Number of waiting items and orders. A store may stop counting at a limit.
    pub length: u32,
    /// How long the oldest one has waited.
    pub oldest: Duration,
}

impl Backlog {
    /// A backlog of this length and age.
    #[must_use]
    pub const fn new(length: u32, oldest: Duration) -> Self {
        Self { length, oldest }
    }
}

/// Work that a program with access to the store asks of the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// [`Channels::remove`](crate::Channels::remove), with the channel and the user.
    Remove(String, String),
    /// [`Channels::erase`](crate::Channels::erase), unless the store has the channel's items. It erases those
    /// itself, in order with later ones.
    Erase(String, Erase),
    /// [`Channels::erase_user`](crate::Channels::erase_user).
    EraseUser(String),
    /// Items of this channel were changed by hand, so it has to read them again.
    Reload(String),
}

/// The result of [`HistoryStore::append`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Position of the new item, or of the earlier one with its ID.
    pub position: Position,
    /// Position of the item before the new one; `None` if no item was added.
    pub previous: Option<Position>,
}

/// The result of [`HistoryStore::read_before`].
#[derive(Debug, Clone)]
pub struct StoredPage {
    /// Position before the first item. In an empty page of the newest items, it is the newest position.
    pub before: Position,
    /// Oldest first.
    pub items: Vec<Published>,
}

/// The result of [`HistoryStore::poll`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Changes {
    /// Names of channels, each with its newest position.
    Known(Vec<(String, Position)>),
    /// Any channel may have changed: this is the first poll, there are too many changes, or the store may have been restored.
    Unknown,
}
