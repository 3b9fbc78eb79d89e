//! [`Channels`]: how an application publishes to channels on any node, and reads them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use dunlin::service::{AppParts, Call, Extract, FromApp};
use dunlin::{CallOptions, Cluster, Event, Result, Room};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::channel::Channel;
use crate::host::{Namespace, Namespaces, call, call_if_open, limited};
use crate::item::{Item, Published};
use crate::name::split_name;
use crate::payloads::{At, Key, Publish, ReadHistory, ReadMembers};
use crate::position::Position;
use crate::refusal;
use crate::removal::Removal;
use crate::store::HistoryStore;

/// The channels of all nodes. Handlers, hooks and ticks take it as an argument; other code gets it by [`Node::extract`](dunlin::Node::extract).
///
/// Each method fails with code 400 for an invalid name, 404 with the reason `no_namespace` if no node has the namespace, and 503 if the channel's
/// node or the store cannot be reached. A call whose future is dropped may have its effect all the same.
#[derive(Clone)]
pub struct Channels {
    cluster: Cluster,
    /// Those of this node.
    namespaces: Option<Arc<Namespaces>>,
}

/// Items of a channel, oldest first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryPage {
    /// At most 1,000, and 256 KiB.
    pub items: Vec<Published>,
    /// The argument `before` for the page of older items, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Position>,
}

/// Users that presence lists, in the order of their IDs.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MembersPage {
    /// IDs with their information: at most 1,000, and 256 KiB.
    pub members: BTreeMap<String, Box<RawValue>>,
    /// Number of users in all pages.
    pub count: usize,
    /// Number of subscriptions, also of hidden and anonymous sessions. Clients get 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub sessions: usize,
    /// The argument `after` for the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

const fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Channels {
    /// Publishes an event, and returns its position. It is in the history then, and on its way to the members.
    ///
    /// # Errors
    ///
    /// Those of all methods; code 413 for more than 64 KiB. After 503 or 504 the event may have been published: to repeat it safely, use
    /// [`publish_item`](Self::publish_item) with an ID.
    pub async fn publish<E: Event + Sync>(&self, channel: &str, event: &E) -> Result<Position> {
        self.publish_item(channel, Item::of(event)?).await
    }

    /// Publishes an item, which can have an ID and an event that is known only at run time.
    ///
    /// # Errors
    ///
    /// As of [`publish`](Self::publish).
    pub async fn publish_item(&self, channel: &str, item: Item) -> Result<Position> {
        let (namespace, key) = split_name(channel)?;
        item.check()?;
        if let Some((namespace, store)) = self.stored(namespace) {
            return Box::pin(namespace.append(store, &self.cluster, key, item)).await;
        }
        let publish = |channel: &mut Channel, room: &Room| channel.publish_here(room, item.clone());
        if let Some(result) =
            self.own(namespace).and_then(|namespace| namespace.host.try_with(channel, publish))
        {
            return result;
        }
        let At { position } =
            Box::pin(self.call(namespace, "publish", &Publish { key: key.to_owned(), item: &item })).await?;
        Ok(position)
    }

    /// The newest position. Read it before your own data, and give it to the client as `since`: then nothing falls between the two. Unless the
    /// namespace is stored, the position of a channel without members and items lasts for 30 s.
    ///
    /// # Errors
    ///
    /// Those of all methods.
    pub async fn position(&self, channel: &str) -> Result<Position> {
        let (namespace, key) = split_name(channel)?;
        if let Some((_, store)) = self.stored(namespace) {
            return Ok(limited(store.read_before(channel, u64::MAX, 0)).await?.before);
        }
        let At { position } = self.call(namespace, "position", &Key { key: key.to_owned() }).await?;
        Ok(position)
    }

    /// Up to `limit` items before a position; without one, the newest.
    ///
    /// # Errors
    ///
    /// Those of all methods.
    pub async fn history(
        &self,
        channel: &str,
        before: Option<Position>,
        limit: usize,
    ) -> Result<HistoryPage> {
        let (namespace, key) = split_name(channel)?;
        let read = ReadHistory { key: key.to_owned(), before, limit: Some(limit) };
        match self.stored(namespace) {
            Some((namespace, store)) => {
                serde_json::from_slice(namespace.read_history(store, &read).await?.body())
                    .map_err(refusal::internal)
            }
            None => self.call(namespace, "read_history", &read).await,
        }
    }

    /// The users whose IDs follow `after`; without it, the first ones. Without presence a page has only the number of sessions.
    ///
    /// # Errors
    ///
    /// Those of all methods.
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

    /// Ends the subscriptions of a user, whose clients get the push `$channel.removed`. Returns their number. Revoke the permission first, or the
    /// user can subscribe again.
    ///
    /// # Errors
    ///
    /// Those of all methods; code 503 also if a node with channels or the registry cannot be reached for 6 s.
    /// The nodes that were reached have removed the user then; repeat the call for the others.
    pub async fn remove(&self, channel: &str, uid: &str) -> Result<usize> {
        Box::pin(Removal::new(channel, uid).run(&self.cluster, self.namespaces.as_deref())).await
    }

    /// A namespace of this node.
    fn own(&self, namespace: &str) -> Option<&Namespace> {
        self.namespaces.as_ref()?.0.get(namespace).map(Arc::as_ref)
    }

    /// A namespace of this node whose items are in a database. Its channels need not be opened.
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
