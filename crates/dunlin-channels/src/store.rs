//! [`HistoryStore`]: a database that numbers and keeps the items of channels for all nodes.

use std::error::Error;
use std::time::Duration;

use dunlin::service::BoxFuture;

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

    /// The newest positions of channels. After [`Changes::Unknown`] a node reads only the channels whose positions differ from its own, or are
    /// missing here. By default all are missing.
    fn positions<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, Vec<(String, Position)>> {
        let _ = channels;
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Deletes items of a namespace that are older than `age`, but keeps the position before the remaining ones. Each node calls it every 10 s.
    fn expire<'a>(&'a self, namespace: &'a str, age: Duration) -> StoreFuture<'a, ()>;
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
