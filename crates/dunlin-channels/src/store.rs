//! [`HistoryStore`]: the interface to a database that numbers and stores channel items for all nodes.

use std::error::Error;
use std::future::ready;
use std::time::Duration;

use dunlin::service::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::erasure::Erase;
use crate::item::{Item, Published};
use crate::lasting::KeepsNoRemovals;
use crate::position::Position;

/// The error from a [`HistoryStore`] call. The node logs it, and the client receives 503.
pub type StoreError = Box<dyn Error + Send + Sync>;

/// The future of a [`HistoryStore`] call. The node drops it after [`STORE_TIMEOUT`](crate::STORE_TIMEOUT),
/// but the call may still take effect.
pub type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// A database for [stored](crate::ChannelRules::stored) namespaces, which you install with
/// [`history_store`](crate::WithChannels::history_store). An open channel is only a cache of the database, so
/// other programs may add items too.
///
/// A channel starts with an empty item 0. Later items must have consecutive numbers and increasing times, and
/// become visible in that order. A page contains up to [`PAGE_COUNT_MAX`](crate::PAGE_COUNT_MAX) consecutive
/// items, oldest first, whose bodies total at most [`PAGE_LEN_MAX`](crate::PAGE_LEN_MAX) bytes.
pub trait HistoryStore: Send + Sync + 'static {
    /// Appends an item unless the channel already has one with its ID, and creates the channel if needed. The
    /// item must be durable before this returns. For a duplicate, the node reads the original and compares.
    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended>;

    /// Reads the newest page of up to `count_max` items numbered below `number`. Creates a missing channel.
    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage>;

    /// Reads the page after `position`, which is empty at the newest position. Returns `None` if the store
    /// doesn't know this exact position.
    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>>;

    /// Returns the channels that gained items since a poll last returned them. A node polls every 50 ms, one
    /// call at a time.
    fn poll(&self) -> StoreFuture<'_, Changes>;

    /// Lists the channels whose queued items the last poll couldn't publish, so that their subscribers learn
    /// that they aren't current. A name without a colon stands for a whole namespace. Default: none.
    fn blocked(&self) -> Vec<String> {
        Vec::new()
    }

    /// Lets an idle store skip polls. A node calls this every 50 ms, and polls if it returns `true` (the
    /// default). It may wait for up to 50 ms.
    fn wait_for_poll(&self) -> BoxFuture<'_, bool> {
        Box::pin(ready(true))
    }

    /// Whether the store knows, without a query, that its [backlog](Self::backlog) is empty. If so, the node
    /// skips both that call and [`take_orders`](Self::take_orders). Default: `false`.
    fn is_idle(&self) -> bool {
        false
    }

    /// Measures the queue of items and commands from other programs. Called every 2 s. Default: empty.
    fn backlog(&self) -> StoreFuture<'_, Backlog> {
        Box::pin(ready(Ok(Backlog::default())))
    }

    /// Returns the newest positions of `channels`. After [`Changes::Unknown`], a node reads only the channels
    /// whose positions differ from its own or are missing from the result. The default returns none.
    fn positions<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, Vec<(String, Position)>> {
        let _ = channels;
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Deletes a namespace's items that are older than `age`, but keeps the position before the remaining
    /// ones. Each node calls this every 10 s.
    fn expire<'a>(&'a self, namespace: &'a str, age: Duration) -> StoreFuture<'a, ()>;

    /// Marks channels as open, for a store that forgets a channel 30 days after its last item. A node calls
    /// this every 10 minutes for channels that have been quiet for 20 days.
    fn keep<'a>(&'a self, channels: &'a [&'a str]) -> StoreFuture<'a, ()> {
        let _ = channels;
        Box::pin(ready(Ok(())))
    }

    /// Erases up to 1,000 items, which keep their IDs and then read as [`Published::erased`]. The same
    /// transaction must append the notice that `docs/protocol/channels.md` describes. The default fails.
    fn erase<'a>(&'a self, channel: &'a str, what: &'a Erase) -> StoreFuture<'a, Erased> {
        let _ = (channel, what);
        Box::pin(ready(Err("the store does not implement `erase`".into())))
    }

    /// Lists up to 1,000 channels with items that [`Erase::User`] would erase. The default fails.
    fn channels_of<'a>(&'a self, uid: &'a str) -> StoreFuture<'a, Vec<String>> {
        let _ = uid;
        Box::pin(ready(Err("the store does not implement `channels_of`".into())))
    }

    /// Lists the tables whose triggers can publish to a channel, so that a client can report a list that
    /// nothing feeds. The default, `None`, means that the store cannot tell.
    fn live_tables<'a>(&'a self, channel: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        let _ = channel;
        Box::pin(ready(Ok(None)))
    }

    /// Fetches a batch of queued commands with their numbers. Until a command is [ended](Self::end_order),
    /// the store must return it again after a few seconds, to any node. A node calls this every 500 ms.
    fn take_orders(&self) -> StoreFuture<'_, Vec<(u64, Order)>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    /// Deletes a queued command that has succeeded or failed permanently.
    fn end_order(&self, number: u64) -> StoreFuture<'_, ()> {
        let _ = number;
        Box::pin(ready(Ok(())))
    }

    /// Stores distinct records of the revocation log, durably. For each channel and user, keep the one with
    /// the latest `from_us`. Only a single server calls this, and only if its room store doesn't
    /// [keep them](dunlin::RoomStore::keeps_revocations). By default, a restart forgets them, and their
    /// results say so.
    fn save_removals<'a>(&'a self, removals: &'a [StoredRemoval]) -> StoreFuture<'a, ()> {
        let _ = removals;
        Box::pin(ready(Err(KeepsNoRemovals.into())))
    }

    /// Reads the page of removals that follows `after`, in any stable order. A starting node reads until a
    /// page is empty. The default returns none.
    fn read_removals<'a>(&'a self, after: Option<&'a StoredRemoval>) -> StoreFuture<'a, Vec<StoredRemoval>> {
        let _ = after;
        Box::pin(ready(Ok(Vec::new())))
    }
}

/// A record of the revocation log, such as a [removal](crate::Channels::remove).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRemoval {
    /// What is revoked, as opaque text without control characters.
    pub channel: String,
    /// The removed user, whose ID can have any length and characters.
    pub uid: String,
    /// When the user was removed, in Unix time.
    pub from_us: u64,
    /// When the removal expires and the store may delete it, in Unix time.
    pub until_us: u64,
}

/// The [`StoreError`] to return when a call gives up waiting for another writer's lock on its channel.
#[derive(Debug, Clone, Copy, Default, thiserror::Error)]
#[error("the channel is locked by another transaction")]
#[non_exhaustive]
pub struct ChannelLocked;

/// The result of [`HistoryStore::erase`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Erased {
    /// The number of erased items.
    pub count: usize,
    /// Whether more items remain, so that the caller must call again.
    pub has_more: bool,
    /// The channel's newest position after the erasure, or `None` if the store doesn't know the channel.
    pub newest: Option<Position>,
}

/// The result of [`HistoryStore::backlog`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of queued items and commands. A store may stop counting at a limit.
    pub length: u32,
    /// How long the oldest one has waited.
    pub oldest: Duration,
}

impl Backlog {
    /// Creates a backlog from its length and the age of its oldest entry.
    #[must_use]
    pub const fn new(length: u32, oldest: Duration) -> Self {
        Self { length, oldest }
    }
}

/// A command that another program queued in the store for the nodes to run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// Runs [`Channels::remove`](crate::Channels::remove) with this channel and user.
    Remove(String, String),
    /// Runs [`Channels::erase`](crate::Channels::erase), unless the channel's items are in the store. The
    /// store erases those itself, in order with later items.
    Erase(String, Erase),
    /// Runs [`Channels::erase_user`](crate::Channels::erase_user).
    EraseUser(String),
    /// Makes this channel reread its items, because they were edited manually.
    Reload(String),
    /// Runs [`Users::recheck`](dunlin::Users::recheck).
    Recheck(String),
    /// Reports that the store has dropped a queued item, because this channel has a different one with this ID.
    ReportConflict(String, String),
}

/// The result of [`HistoryStore::append`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The position of the new item, or of the existing item with the same ID.
    pub position: Position,
    /// The position just before the new item, or `None` if the item was a duplicate.
    pub previous: Option<Position>,
}

impl Appended {
    /// Creates the result for an item at `position`. `previous` is `None` for a duplicate.
    #[must_use]
    pub const fn new(position: Position, previous: Option<Position>) -> Self {
        Self { position, previous }
    }
}

/// The result of [`HistoryStore::read_before`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StoredPage {
    /// The position before the first item. For an empty page of the newest items, it's the newest position.
    pub before: Position,
    /// The items, oldest first.
    pub items: Vec<Published>,
}

impl StoredPage {
    /// Creates a page of the items that follow the position `before`.
    #[must_use]
    pub const fn new(before: Position, items: Vec<Published>) -> Self {
        Self { before, items }
    }
}

/// The result of [`HistoryStore::poll`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Changes {
    /// The names of the changed channels, each with its newest position.
    Known(Vec<(String, Position)>),
    /// Any channel may have changed. Return this on the first poll, if there are too many changes, or if the
    /// store may have been restored.
    Unknown,
}
