//! [`Channels`]: the application's API to publish to, read and moderate channels on any node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use dunlin::service::{AppParts, Call, Extract, FromApp};
use dunlin::{CallOptions, Cluster, Event, Result, Room};
use futures_util::{StreamExt as _, stream};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::channel::Channel;
use crate::erasure::{self, Erase, Origin};
use crate::failures::ChannelFailure;
use crate::item::Item;
use crate::limits::{PUBLISHES_MAX, Sizes};
use crate::name::split_name;
use crate::pages::HistoryPage;
use crate::payloads::{At, Key, Publish, PublishMany, ReadHistory, ReadMembers};
use crate::position::Position;
use crate::rejection;
use crate::removal::Removal;
use crate::shared::{Namespace, Namespaces, call, call_if_open};
use crate::store::HistoryStore;

/// A handle to the channels on all nodes. Take it as an argument in a handler, hook or tick, or get it from
/// [`Node::extract`](dunlin::Node::extract).
///
/// The *common errors* of its methods are 400 for an invalid name, 404 `no_namespace` if no node serves the
/// namespace, and 503 if the channel's node or the store is unreachable. A call may still take effect after
/// you drop its future.
#[derive(Clone)]
pub struct Channels {
    cluster: Cluster,
    namespaces: Option<Arc<Namespaces>>,
}

/// A page of a channel's presence list, sorted by user ID.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MembersPage {
    /// Maps user IDs to their info. At most 1,000 users and 256 KiB.
    pub members: BTreeMap<String, Box<RawValue>>,
    /// The total number of users across all pages.
    pub count: usize,
    /// The number of subscriptions, including hidden and anonymous ones. Clients always see 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub sessions: usize,
    /// Pass this as `after` to read the next page. `None` on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The result of [`Channels::remove`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removed {
    /// The number of subscriptions that have ended.
    pub count: usize,
    /// `false` if a restart would let the user back in, because this is a single server without a store that
    /// keeps removals.
    pub is_durable: bool,
}

const fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Channels {
    /// Publishes an event, and returns its position once it's in the history and on its way to subscribers.
    /// In a [stored](crate::ChannelRules::stored) namespace, it's also durable by then.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels), and 413 for a body over 64 KiB. After a 503 or 504, the event may have
    /// been published. To retry safely, use [`publish_item`](Self::publish_item) with an ID.
    pub async fn publish<E: Event + Sync>(&self, channel: &str, event: &E) -> Result<Position> {
        self.publish_item(channel, Item::of(event)?).await
    }

    /// Publishes an [`Item`], which lets you set an ID or author, or choose the event name at run time.
    ///
    /// # Errors
    ///
    /// Same as [`publish`](Self::publish), and 409 `id_conflict` if a different item has this ID.
    pub async fn publish_item(&self, channel: &str, item: Item) -> Result<Position> {
        self.publish_by("publish", channel, item).await
    }

    /// Same as [`publish_item`](Self::publish_item), but drops the item unless the channel is open or stored.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub async fn publish_if_open(&self, channel: &str, item: Item) -> Result<()> {
        match self.publish_by("publish_if_open", channel, item).await {
            Err(error) if !rejection::is(&error, "no_room") => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the Unix time on the clock that this node's channels use.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub fn now_us(&self) -> Result<u64> {
        let shared = self.namespaces.as_deref().and_then(Namespaces::shared);
        Ok(shared.ok_or_else(|| rejection::internal("channels are not set up on this node"))?.now_us())
    }

    /// Lists up to `count` of this node's adapter channels that have subscribers, with their user counts.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn occupied_here(&self, is_meant: &dyn Fn(&str) -> bool, count: usize) -> Vec<(Arc<str>, usize)> {
        let shared = self.namespaces.as_deref().and_then(Namespaces::shared);
        let occupied = shared.map(|shared| shared.open.occupied(is_meant, count)).unwrap_or_default();
        occupied.into_iter().map(|occupied| (occupied.name, occupied.users)).collect()
    }

    /// Ends this node's adapter channels that have subscribers, and returns how many. Their clients are
    /// reset, or recover the missing items from the store.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn end_occupied_here(&self) -> usize {
        let shared = self.namespaces.as_deref().and_then(Namespaces::shared);
        let rooms = shared.map(|shared| shared.open.occupied_rooms()).unwrap_or_default();
        rooms.iter().for_each(Room::end);
        rooms.len()
    }

    async fn publish_by(&self, method: &str, channel: &str, item: Item) -> Result<Position> {
        let (namespace, key) = split_name(channel)?;
        let own = self.own(namespace);
        item.check(sizes_of(own))?;
        if let Some((namespace, store)) = self.stored(namespace) {
            return Box::pin(namespace.append(store, &self.cluster, key, item)).await;
        }
        let publish = |channel: &mut Channel, room: &Room| channel.accept(room, item.clone());
        if let Some(result) = own.and_then(|namespace| namespace.shared.try_with(channel, publish)) {
            return result?.confirm().await;
        }
        let publish = Publish { key: key.to_owned(), item: &item };
        // Passing the key lets this node cache the channel's location.
        let options = CallOptions::default().key(key);
        let At { position } = Box::pin(call(&self.cluster, namespace, method, &publish, &options)).await?;
        Ok(position)
    }

    /// Publishes items to one channel in order, and returns a result for each. In a room store, they share
    /// one save.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    pub async fn publish_in_order(&self, channel: &str, items: Vec<Item>) -> Vec<Result<Position>> {
        if items.len() > 1
            && let Ok((name, key)) = split_name(channel)
            && let Some(namespace) = self.own(name)
            && namespace.is_saved()
        {
            return Box::pin(self.publish_with_one_save(namespace, key, &items)).await;
        }

        let mut results = Vec::with_capacity(items.len());
        for item in items {
            results.push(self.publish_item(channel, item).await);
        }
        results
    }

    async fn publish_with_one_save(
        &self,
        namespace: &Namespace,
        key: &str,
        items: &[Item],
    ) -> Vec<Result<Position>> {
        let check = |item: &Item| item.check(namespace.rules.sizes);
        let valid: Vec<&Item> = items.iter().filter(|item| check(item).is_ok()).collect();
        let publish = PublishMany { key: key.to_owned(), items: valid };
        let options = CallOptions::default().key(key);
        let response: Result<Vec<Option<Position>>> =
            call(&self.cluster, &namespace.name, "publish_many", &publish, &options).await;

        let mut positions = response.map(Vec::into_iter);
        let result_of = |item: &Item| {
            check(item)?;
            match &mut positions {
                Ok(positions) => positions.next().flatten().ok_or_else(rejection::id_conflict),
                Err(error) => Err(rejection::copy_of(error)),
            }
        };
        items.iter().map(result_of).collect()
    }

    /// Publishes an item to each of `channels`, and returns the results in the same order.
    pub async fn publish_to_all(&self, channels: &[&str], item: Item) -> Vec<Result<Position>> {
        let publish = |index: usize| self.publish_item(channels[index], item.clone());
        stream::iter(0..channels.len()).map(publish).buffered(PUBLISHES_MAX).collect().await
    }

    /// Sends an ephemeral event. Current subscribers receive it in order with the items, and it isn't stored.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels), and 413 for a body over 64 KiB.
    #[doc(alias = "ephemeral", alias = "whisper")]
    pub async fn pass<E: Event + Sync>(&self, channel: &str, event: &E) -> Result<()> {
        self.pass_item(channel, Item::of(event)?).await
    }

    /// Sends an ephemeral event whose name is chosen at run time. The item's ID and author are ignored.
    ///
    /// # Errors
    ///
    /// Same as [`pass`](Self::pass).
    pub async fn pass_item(&self, channel: &str, item: Item) -> Result<()> {
        let (namespace, key) = split_name(channel)?;
        item.check(sizes_of(self.own(namespace)))?;
        let pass = Publish { key: key.to_owned(), item };
        Box::pin(call_if_open::<IgnoredAny>(&self.cluster, namespace, "pass_on", &pass)).await.map(drop)
    }

    /// Sends an ephemeral event to each of `channels`, and returns the results in the same order.
    pub async fn pass_to_all(&self, channels: &[&str], item: Item) -> Vec<Result<()>> {
        let pass =
            |index: usize| self.pass_item(channels.get(index).copied().unwrap_or_default(), item.clone());
        stream::iter(0..channels.len()).map(pass).buffered(PUBLISHES_MAX).collect().await
    }

    /// Erases items from the channel and its store, notifies the subscribers, and returns how many items were
    /// erased. Positions stay valid.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels). After a 503 or 504, only some items may be erased, so retry.
    #[doc(alias = "delete")]
    pub async fn erase(&self, channel: &str, what: Erase) -> Result<usize> {
        Box::pin(erasure::erase(&self.cluster, channel, what, Origin::Application)).await
    }

    /// Erases a user's items ([`Erase::User`]) in every channel on all nodes and stores. Returns how many.
    /// A node that is absent from the cluster erases them when it returns, before it serves its channels.
    ///
    /// With a room store, this opens and saves every stored channel. A custom store must implement
    /// `RoomStore::room_keys`, or `HistoryStore`'s `erase` and `channels_of`.
    ///
    /// Each node with channels also deletes the lists of the user's last rooms, for those of its services in
    /// which the user has no seat.
    ///
    /// # Errors
    ///
    /// 503 if a node with channels, the registry or a store is unreachable for 6 s. Only some items may be
    /// erased in that case, so retry.
    pub async fn erase_user(&self, uid: &str) -> Result<usize> {
        Box::pin(erasure::erase_user(&self.cluster, self.namespaces.as_deref(), uid)).await
    }

    /// Returns the channel's newest position. Read it before your own data and pass it to the client as
    /// `since`, so that the client misses nothing in between. Unless the namespace is stored, an unused
    /// channel's position stays valid for the history's age, or for 30 s without a history.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels).
    pub async fn position(&self, channel: &str) -> Result<Position> {
        let (namespace, key) = split_name(channel)?;
        if let Some((namespace, store)) = self.stored(namespace) {
            return Ok(namespace
                .shared
                .limited(channel, store.read_before(channel, u64::MAX, 0))
                .await?
                .before);
        }
        let At { position } = self.call(namespace, "position", &Key { key: key.to_owned() }).await?;
        Ok(position)
    }

    /// Reads up to `limit` items before a position, or the newest items if `before` is `None`.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels).
    pub async fn history(
        &self,
        channel: &str,
        before: Option<Position>,
        limit: usize,
    ) -> Result<HistoryPage> {
        self.read_history(channel, (before, None), limit).await
    }

    /// Reads up to `limit` items after a position, including erasure notices (the event `$erased`).
    ///
    /// # Errors
    ///
    /// The [common errors](Channels), and 409 `unknown_position` if items after the position are missing.
    pub async fn history_after(&self, channel: &str, after: Position, limit: usize) -> Result<HistoryPage> {
        self.read_history(channel, (None, Some(after)), limit).await
    }

    async fn read_history(
        &self,
        channel: &str,
        (before, after): (Option<Position>, Option<Position>),
        limit: usize,
    ) -> Result<HistoryPage> {
        let (namespace, key) = split_name(channel)?;
        let read = ReadHistory { key: key.to_owned(), before, after, limit: Some(limit) };
        match self.stored(namespace) {
            Some((namespace, store)) => Box::pin(namespace.read_history_page(store, &read)).await,
            None => self.call(namespace, "read_history", &read).await,
        }
    }

    /// Reads a page of users, starting after the ID `after`. Without presence, only `sessions` is filled in.
    ///
    /// # Errors
    ///
    /// The [common errors](Channels).
    pub async fn members(&self, channel: &str, after: Option<&str>) -> Result<MembersPage> {
        let (namespace, key) = split_name(channel)?;
        call_if_open(
            &self.cluster,
            namespace,
            "read_members",
            &ReadMembers { key: key.to_owned(), after: after.map(str::to_owned) },
        )
        .await
    }

    /// Ends a user's subscriptions, whose clients receive `$channel.removed`. If your own
    /// [check](crate::ChannelRules::allow) grants the channel, revoke that permission first. Otherwise the
    /// removal [keeps the user out](crate::ChannelRules::removal_lasts), and is in the revocation log before
    /// this returns.
    ///
    /// A key that ends with a separator (ASCII punctuation) and `*` is a wildcard: `org:acme/*` covers
    /// `org:acme` and every channel that starts with `org:acme/`. To turn that off for future removals, use
    /// [`literal_removals`](crate::ChannelRules::literal_removals).
    ///
    /// # Errors
    ///
    /// The [common errors](Channels), and 503 if a node with channels or the registry is unreachable for 6 s.
    /// Also 503 if the log is unavailable or full. The reachable nodes have still removed the user. Retry to
    /// make that complete and durable.
    ///
    /// Code 400 with the reason `no_separator` if a final `*` follows no separator, unless `literal_removals`
    /// is set. The user is then removed only from the channel with exactly that name.
    #[doc(alias = "unsubscribe", alias = "revoke")]
    pub async fn remove(&self, channel: &str, uid: &str) -> Result<Removed> {
        let removal = Removal::new(channel, uid);
        Box::pin(removal.run(&self.cluster, self.namespaces.as_deref())).await
    }

    /// Lists up to 100 channels whose store or permission check failed on this node in the last minute, most
    /// recent first.
    #[must_use]
    pub fn failures(&self) -> Vec<ChannelFailure> {
        self.namespaces
            .as_deref()
            .and_then(Namespaces::shared)
            .map(|shared| shared.failures.list())
            .unwrap_or_default()
    }

    pub(crate) fn is_stored(&self, channel: &str) -> bool {
        self.namespaces.as_ref().is_some_and(|own| own.is_stored(channel))
    }

    fn own(&self, namespace: &str) -> Option<&Namespace> {
        self.namespaces.as_ref()?.0.get(namespace).map(Arc::as_ref)
    }

    /// Returns the namespace if this node serves it from a database, which needs no open channel.
    fn stored(&self, namespace: &str) -> Option<(&Namespace, &dyn HistoryStore)> {
        let namespace = self.own(namespace)?;
        Some((namespace, namespace.store.as_deref()?))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        namespace: &str,
        method: &str,
        payload: &(impl Serialize + Sync),
    ) -> Result<T> {
        call(&self.cluster, namespace, method, payload, &CallOptions::default()).await
    }
}

fn sizes_of(namespace: Option<&Namespace>) -> Sizes {
    namespace.map_or(Sizes::DEFAULT, |namespace| namespace.rules.sizes)
}

impl Extract for Channels {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(Self { cluster: Cluster::extract(call)?, namespaces: call.state() })
    }
}

impl FromApp for Channels {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(Self { cluster: Cluster::from_app(app)?, namespaces: app.state() })
    }
}

impl fmt::Debug for Channels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channels").finish_non_exhaustive()
    }
}
