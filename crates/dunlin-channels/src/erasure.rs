//! Erases items, either in one channel or, for one user, on all nodes. Read next: `channel/erasing.rs`.
//!
//! A node that has left the cluster erases its in-memory items when it returns, so the count omits them. One
//! that serves on in an even split hides its in-memory items from before the split: `history` fails with 503,
//! and a subscription starts after them, with `cut` or a reset.

pub(crate) mod logged;

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use dunlin::internal::revocations::Revocations;
use dunlin::{CallOptions, Cluster, Error, Raw, Result, State};
use futures_util::future::join;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::entry::Entry;
use crate::history::History;
use crate::limits::{CONFIRM_PAUSE, CONFIRM_TIME, ERASURES_MAX};
use crate::name::{SERVICE_PREFIX, split_name};
use crate::payloads::EraseItems;
use crate::position::Position;
use crate::rejection;
use crate::shared::{Namespaces, Shared, call, limited, microseconds};
use crate::store::{Erased, HistoryStore};

/// The route of [`respond`], which every node with channels serves.
pub(crate) const ROUTE: &str = "$erasures.apply";

/// Selects the items to erase from a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Erase {
    /// The item at this position.
    At(Position),
    /// The item with this [ID](field@crate::Item::id).
    Id(String),
    /// The items that this user sent or [authored](field@crate::Item::author).
    User(String),
    /// The whole history.
    All,
}

/// What has asked a channel to erase items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Application,
    /// The database erases its own items, so a channel that is stored there has nothing to do.
    Store,
    /// A user's erasure in all channels, which has one record in the log for them all.
    AllChannels,
}

/// Asks one node to erase a user's items.
#[derive(Serialize, Deserialize)]
struct OfUser {
    uid: String,
    searches_store: bool,
}

pub(crate) async fn erase(cluster: &Cluster, channel: &str, what: Erase, origin: Origin) -> Result<usize> {
    let (namespace, key) = split_name(channel)?;
    let ask = EraseItems { key: key.to_owned(), what, origin };
    let mut count = 0;
    loop {
        let erased: Erased = call(cluster, namespace, "erase", &ask, &CallOptions::default()).await?;
        count += erased.count;
        if !erased.has_more {
            return Ok(count);
        }
    }
}

/// Returns the number of erased items. `own` contains this node's namespaces.
pub(crate) async fn erase_user(cluster: &Cluster, own: Option<&Namespaces>, uid: &str) -> Result<usize> {
    if uid.is_empty() {
        return Err(Error::bad_request("cannot erase items for an empty user ID"));
    }
    let deadline = Instant::now() + CONFIRM_TIME;
    let mut count = 0;
    loop {
        match attempt(cluster, own, uid, &mut count).await {
            Ok(()) => return Ok(count),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => sleep(CONFIRM_PAUSE).await,
        }
    }
}

async fn attempt(cluster: &Cluster, own: Option<&Namespaces>, uid: &str, count: &mut usize) -> Result<()> {
    run_round(cluster, own, uid, count).await?;
    let log = Revocations::of(cluster);
    if !log.is_in_cluster() {
        return Ok(());
    }

    let system_us = || microseconds(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    let now_us = own.and_then(Namespaces::shared).map_or_else(system_us, Shared::now_us);
    log.write(&logged::of_user(uid, now_us)).await?;

    // The first round can miss a channel that was moving, and a node that returned before the log had this.
    sleep(CONFIRM_PAUSE).await;
    run_round(cluster, own, uid, count).await
}

/// Has each node search its channels once, and adds the number of erased items to `count`.
async fn run_round(cluster: &Cluster, own: Option<&Namespaces>, uid: &str, count: &mut usize) -> Result<()> {
    let unconfirmed = |cause| rejection::unconfirmed("erasure", cause);
    let began = Instant::now();
    let options = CallOptions::default();

    let there = OfUser { uid: uid.to_owned(), searches_store: own.and_then(store_of).is_none() };
    let others =
        cluster.call_others_raw(ROUTE, serde_json::to_vec(&there).map_err(rejection::internal)?, &options);
    let here = OfUser { uid: uid.to_owned(), searches_store: true };
    let (others, here) = join(others, here.apply(cluster, own)).await;

    let mut responded = BTreeSet::new();
    let mut result = Ok(());
    match here {
        Ok(erased) => *count += erased,
        Err(error) => result = Err(error),
    }
    for node in others? {
        responded.insert(node.node);
        match node.answer {
            Ok(response) => {
                *count += serde_json::from_slice::<usize>(&response).map_err(rejection::internal)?;
            }
            Err(error) => result = Err(unconfirmed("a node failed or is not responding").with_cause(error)),
        }
    }

    // A node that the call above didn't reach may run a channel that keeps its items in memory.
    let in_memory = own.iter().flat_map(|own| own.0.values()).filter(|namespace| namespace.store.is_none());
    let mut hosts = in_memory.flat_map(|of| cluster.other_nodes_with(&[SERVICE_PREFIX, &of.name].concat()));
    if hosts.any(|node| !responded.contains(&node)) {
        return Err(unconfirmed("a node has just joined"));
    }
    if cluster.may_have_been_absent(began) {
        return Err(unconfirmed("this node has lost contact with the registry"));
    }
    result
}

fn store_of(own: &Namespaces) -> Option<&dyn HistoryStore> {
    own.0.values().find_map(|namespace| namespace.store.as_deref())
}

impl OfUser {
    async fn apply(&self, cluster: &Cluster, own: Option<&Namespaces>) -> Result<usize> {
        let count = self.erase_items(cluster, own).await?;
        cluster.erase_seat_lists(&self.uid).await?;
        Ok(count)
    }

    async fn erase_items(&self, cluster: &Cluster, own: Option<&Namespaces>) -> Result<usize> {
        let Some((own, shared)) = own.zip(own.and_then(Namespaces::shared)) else { return Ok(0) };

        let is_by = Entry::is_by(&self.uid);
        let has_items = |history: &History| history.entries().iter().any(&is_by);
        let open = shared.open.names(|name| !own.is_stored(name));
        let mut names: Vec<_> = open
            .iter()
            .filter_map(|name| shared.open.find(name, has_items))
            .map(|name| name.to_string())
            .collect();
        for namespace in own.0.values().filter(|namespace| namespace.is_saved()) {
            // A file can contain items that the open channel has dropped, so save every channel again.
            let keys = cluster.stored_room_keys(&[SERVICE_PREFIX, &namespace.name].concat()).await?;
            names.extend(keys.iter().map(|key| namespace.channel(key)));
        }
        let mut count = self.erase_in(cluster, None, names).await?;

        if !self.searches_store {
            return Ok(count);
        }
        let Some(store) = store_of(own) else { return Ok(count) };

        // The last search's result, if it erased nothing. Another node may win the race once, but not twice.
        let mut fruitless = Vec::new();
        loop {
            let names = limited(store.channels_of(&self.uid)).await?;
            if names.is_empty() {
                return Ok(count);
            }
            if names == fruitless {
                return Err(rejection::unconfirmed(
                    "erasure",
                    "the database still contains items from the user",
                ));
            }
            let erased = self.erase_in(cluster, Some((own, store)), names.clone()).await?;
            fruitless = if erased == 0 { names } else { Vec::new() };
            count += erased;
        }
    }

    /// `found_in` is set if the channel names came from a search of that store.
    async fn erase_in(
        &self,
        cluster: &Cluster,
        found_in: Option<(&Namespaces, &dyn HistoryStore)>,
        names: Vec<String>,
    ) -> Result<usize> {
        let erase_one = move |name: String| async move {
            let what = Erase::User(self.uid.clone());
            match found_in {
                // The namespace is no longer stored, or isn't served here. The next search finds the rest.
                Some((own, store)) if !own.is_stored(&name) => {
                    Ok(limited(store.erase(&name, &what)).await?.count)
                }
                _ => erase(cluster, &name, what, Origin::AllChannels).await,
            }
        };
        let counts = stream::iter(names).map(erase_one).buffer_unordered(ERASURES_MAX);
        counts.try_fold(0, |sum, count| std::future::ready(Ok(sum + count))).await
    }
}

/// Handles another node's erasure request. Payload and response are JSON, whatever the app's serializer.
pub(crate) async fn respond(cluster: Cluster, State(own): State<Namespaces>, Raw(body): Raw) -> Result<Raw> {
    let erasure: OfUser = serde_json::from_slice(&body).map_err(rejection::internal)?;
    Ok(Raw(erasure.apply(&cluster, Some(&own)).await?.to_string().into()))
}
