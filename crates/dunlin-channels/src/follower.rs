//! The store poller: finds new items in the database, and has this node's channels read them. It also deletes
//! expired items, keeps open channels from being forgotten, and notifies the members of stalled channels.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin::{CallOptions, Cluster, RoomLost, State, service};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use crate::limits::{CATCH_UP_TIME, CATCH_UPS_MAX, KEEP_AGE, POSITIONS_MAX};
use crate::name::SERVICE_PREFIX;
use crate::payloads::Key;
use crate::rejection;
use crate::shared::{Namespaces, Shared, call, cause_of, limited};
use crate::store::{Changes, HistoryStore};

pub(crate) struct Follower {
    shared: Arc<Shared>,
    store: Arc<dyn HistoryStore>,
    /// Whether any open channel may be behind, because a comparison of positions failed.
    is_in_doubt: AtomicBool,
    failures: LogLimit<60>,
    strays: LogLimit<60>,
}

#[service(name = "$channels")]
impl Follower {
    pub(crate) fn new(shared: Arc<Shared>, store: Arc<dyn HistoryStore>) -> Self {
        let failures = LogLimit::default();
        let strays = LogLimit::default();
        Self { shared, store, is_in_doubt: AtomicBool::new(false), failures, strays }
    }

    #[every("50ms")]
    async fn poll(&self, cluster: Cluster, State(namespaces): State<Namespaces>) {
        let is_current =
            !self.is_in_doubt.load(Ordering::Relaxed) && self.shared.open.behind.lock().is_empty();
        if is_current && !self.store.wait_for_poll().await {
            return;
        }

        let began = Instant::now();
        let behind = self.behind(&cluster, &namespaces).await;
        let was_down = self.shared.stalls.lock().handle_poll(began, behind.as_ref().err().map(cause_of));

        metrics::histogram!("dunlin_store_seconds", "kind" => "history_store").record(began.elapsed());
        metrics::gauge!("dunlin_channel_store_up").set(f64::from(u8::from(behind.is_ok())));
        match (&behind, was_down) {
            (Ok(_), true) => tracing::info!("the channel store is available again"),
            (Err(error), was_down) if self.failures.admit().is_some() || !was_down => {
                tracing::error!(
                    error = chain(error),
                    "cannot poll the channel store; open channels receive no new items"
                );
            }
            _ => {}
        }

        let Ok(behind) = behind else { return };
        let blocked = self.store.blocked();
        self.shared.stalls.lock().handle_blocked(Instant::now(), blocked);

        let open = &self.shared.open;
        let mut due = std::mem::take(&mut *open.behind.lock());
        // A channel that has moved catches up on its new node.
        due.retain(|name| open.room(name).is_some());
        due.extend(behind);
        let remaining = catch_up(&self.shared, &cluster, due).await;
        open.behind.lock().extend(remaining);
    }

    #[every("500ms")]
    async fn notify_stalled(&self, State(namespaces): State<Namespaces>) {
        let open = &self.shared.open;
        let now = Instant::now();
        if self.shared.stalls.lock().is_empty() {
            return;
        }

        let mut names = open.names(|name| namespaces.is_stored(name));
        {
            let mut stalls = self.shared.stalls.lock();
            stalls.retain(now, |name| open.room(name).is_some());
            names.retain(|name| stalls.take_notice(now, name));
        }

        for room in names.iter().filter_map(|name| open.room(name)) {
            // A member that misses this push receives a gap notice, and resubscribes anyway.
            room.broadcast(&RoomLost::new(room.service(), room.key())).ok();
        }
        if !names.is_empty() {
            tracing::warn!(
                count = names.len(),
                "channels cannot get their items from the store; their subscribers were notified"
            );
        }
    }

    #[every("10s")]
    async fn expire(&self, State(namespaces): State<Namespaces>) {
        for namespace in namespaces.0.values().filter(|namespace| namespace.store.is_some()) {
            let expired = limited(self.store.expire(&namespace.name, namespace.rules.history_age)).await;
            let Err(error) = expired else { continue };

            // If polls fail too, they have reported the outage, and each namespace would wait for a timeout.
            if matches!(self.shared.stalls.lock().last_poll(), Some(Err(_))) {
                return;
            }
            tracing::warn!(
                namespace = namespace.name,
                error = chain(&error),
                "cannot delete expired channel items"
            );
        }
    }

    #[every("10m")]
    async fn keep(&self, State(namespaces): State<Namespaces>) {
        let open = &self.shared.open;
        let old_us = self.shared.before_us(KEEP_AGE);
        let mut names = open.names(|name| namespaces.is_stored(name));
        names.retain(|name| open.find(name, |history| history.last().time_us < old_us).is_some());
        for names in names.chunks(POSITIONS_MAX) {
            let names: Vec<&str> = names.iter().map(|name| &**name).collect();
            // On failure, there are still ten days to retry.
            limited(self.store.keep(&names)).await.ok();
        }
    }
}

impl Follower {
    /// Reports new items for a channel that isn't stored here, unless another node may store it.
    fn report_stray(&self, cluster: &Cluster, namespaces: &Namespaces, channel: &str) {
        const CAUSE: &str =
            "the database has items for a namespace that is unknown or not `stored`; they are not delivered";
        let (namespace, _) = channel.split_once(':').unwrap_or_default();
        if namespaces.0.contains_key(namespace)
            || cluster.other_nodes_with(&[SERVICE_PREFIX, namespace].concat()).is_empty()
        {
            self.shared.failures.add(channel, CAUSE.to_owned());
            if let Some(left_out) = self.strays.admit() {
                tracing::warn!(channel, left_out, "{CAUSE}");
            }
        }
    }

    /// Polls the store, and returns the open channels that may be behind.
    async fn behind(&self, cluster: &Cluster, namespaces: &Namespaces) -> dunlin::Result<Vec<Arc<str>>> {
        let open = &self.shared.open;
        let is_stored = |name: &str| namespaces.is_stored(name);

        if let Changes::Known(channels) = limited(self.store.poll()).await?
            && !self.is_in_doubt.load(Ordering::Relaxed)
        {
            if let Some((stray, _)) = channels.iter().find(|(name, _)| !is_stored(name)) {
                self.report_stray(cluster, namespaces, stray);
            }
            let stored = channels.iter().filter(|(name, _)| is_stored(name));
            let lacking =
                |(name, newest): &(String, _)| open.find(name, |history| !history.has_passed(*newest));
            return Ok(stored.filter_map(lacking).collect());
        }

        // Comparing positions takes one query for many channels. Reading each channel would flood a store
        // that has just been slow, and delay the channels that do have new items.
        self.is_in_doubt.store(true, Ordering::Relaxed);
        let mut behind = Vec::new();
        for names in open.names(is_stored).chunks(POSITIONS_MAX) {
            let asked: Vec<&str> = names.iter().map(|name| &**name).collect();
            let newest: HashMap<_, _> = limited(self.store.positions(&asked)).await?.into_iter().collect();
            let differs = |name: &str| open.find(name, |history| newest.get(name) != Some(&history.last()));
            behind.extend(asked.into_iter().filter_map(differs));
        }
        self.is_in_doubt.store(false, Ordering::Relaxed);
        Ok(behind)
    }
}

/// Has each channel read one page, until `CATCH_UP_TIME` is up. Returns the channels that are still behind.
async fn catch_up(shared: &Shared, cluster: &Cluster, due: HashSet<Arc<str>>) -> Vec<Arc<str>> {
    let until = Instant::now() + CATCH_UP_TIME;
    let read = async |name: Arc<str>| {
        let (namespace, key) = name.split_once(':')?;
        let began = Instant::now();
        if began >= until {
            return Some(name);
        }
        let has_more =
            call(cluster, namespace, "catch_up", &Key { key: key.to_owned() }, &CallOptions::default()).await;
        let has_more =
            has_more.or_else(|error| if rejection::is(&error, "no_room") { Ok(false) } else { Err(error) });
        shared.stalls.lock().handle_read(began, &name, has_more.is_err());
        if has_more.unwrap_or(true) { Some(name) } else { None }
    };
    let reads: Vec<_> = stream::iter(due).map(read).buffer_unordered(CATCH_UPS_MAX).collect().await;
    reads.into_iter().flatten().collect()
}
