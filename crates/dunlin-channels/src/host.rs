//! What the channels of one node share: the namespaces with their rules, the store, the hooks and the clock.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::service::BoxFuture;
use dunlin::{CallOptions, Cluster, Result, Room};
use dunlin_files::chain;
use metrics::{Counter, counter};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::Channel;
use crate::event::ChannelEvent;
use crate::history::Entry;
use crate::item::{Item, Published};
use crate::limits::{
    APPEND_TIMEOUT, DOUBT_CHECK, IDLE, OUTDATE_ATTEMPTS_MAX, PAGE_LEN_MAX, RECHECKS_MAX, STORE_TIMEOUT,
};
use crate::name::{self, SERVICE_PREFIX};
use crate::open::{OpenChannels, lock};
use crate::payloads::{Append, Outdate, ReadHistory, history_page};
use crate::position::Position;
use crate::refusal;
use crate::removal::RecentRemovals;
use crate::rules::ChannelRules;
use crate::stalls::Stalls;
use crate::store::{Appended, HistoryStore, StoreFuture};

pub(crate) type Hook = Box<dyn Fn(&str, ChannelEvent<'_>) + Send + Sync>;

/// The state of an application with channels.
pub(crate) struct Namespaces(pub(crate) HashMap<String, Arc<Namespace>>);

impl Namespaces {
    /// The namespace of a service, or of one of its routes.
    pub(crate) fn of_service(&self, service: &str) -> Result<&Arc<Namespace>> {
        let name = service.trim_start_matches(SERVICE_PREFIX).split('.').next().unwrap_or_default();
        self.0.get(name).ok_or_else(|| refusal::no_namespace(name))
    }

    /// Whether the items of a channel are in the store.
    pub(crate) fn is_stored(&self, channel: &str) -> bool {
        let namespace = channel.split_once(':').and_then(|(name, _)| self.0.get(name));
        namespace.is_some_and(|namespace| namespace.store.is_some())
    }
}

/// The parts that all namespaces of a node share.
pub(crate) struct Host {
    pub(crate) open: OpenChannels,
    pub(crate) removals: RecentRemovals,
    /// Locked before `open`.
    pub(crate) stalls: Mutex<Stalls>,
    /// Turns of the permissions that are checked again.
    pub(crate) rechecks: Semaphore,
    hooks: Vec<Hook>,
    /// The start of the node by both clocks.
    started: (Instant, SystemTime),
}

impl Host {
    pub(crate) fn new(open: OpenChannels, hooks: Vec<Hook>) -> Self {
        Self {
            open,
            removals: RecentRemovals::default(),
            stalls: Mutex::default(),
            rechecks: Semaphore::new(RECHECKS_MAX),
            hooks,
            started: (Instant::now(), SystemTime::now()),
        }
    }

    /// Runs the hooks. One that panics must not keep a subscription from being recorded.
    pub(crate) fn report(&self, channel: &str, event: ChannelEvent<'_>) {
        for hook in &self.hooks {
            if catch_unwind(AssertUnwindSafe(|| hook(channel, event))).is_err() {
                tracing::error!(channel, "a hook for the events of channels has panicked");
            }
        }
    }

    /// Runs `work` at once if this node has the channel, and that has nothing else to do. It saves the JSON and the mailbox of a [`call`].
    pub(crate) fn try_with<T>(&self, name: &str, work: impl FnOnce(&mut Channel, &Room) -> T) -> Option<T> {
        let room = self.open.room(name)?;
        room.try_with(|channel| work(channel, &room))
    }

    /// Unix time. It advances with tokio's clock at least, which tests can pause.
    pub(crate) fn now_us(&self) -> u64 {
        let now = SystemTime::now().max(self.started.1 + self.started.0.elapsed());
        microseconds(now.duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) struct Namespace {
    pub(crate) name: String,
    pub(crate) rules: ChannelRules,
    pub(crate) host: Arc<Host>,
    /// Set if the items are in a database.
    pub(crate) store: Option<Arc<dyn HistoryStore>>,
    pub(crate) items: Counter,
}

impl Namespace {
    pub(crate) fn new(
        name: String,
        rules: ChannelRules,
        host: Arc<Host>,
        store: Option<Arc<dyn HistoryStore>>,
    ) -> Self {
        let items = counter!("dunlin_channel_items_total", "namespace" => name.clone());
        Self { store: store.filter(|_| rules.is_stored), name, rules, host, items }
    }

    /// Whether its channels are saved in the store of rooms.
    pub(crate) const fn is_saved(&self) -> bool {
        self.rules.is_stored && self.store.is_none()
    }

    /// Time after which a channel without members ends, unless it has to keep items. Its lingering users have left by then.
    pub(crate) fn idle(&self) -> Duration {
        IDLE.max(2 * self.rules.linger)
    }

    /// Items from before this time have expired.
    pub(crate) fn expiry_us(&self) -> u64 {
        self.host.now_us().saturating_sub(microseconds(self.rules.history_age))
    }

    pub(crate) fn count_subscription(&self, result: &'static str) {
        counter!("dunlin_channel_subscriptions_total", "namespace" => self.name.clone(), "result" => result)
            .increment(1);
    }

    /// Whether the store works: the result of the last poll, or of a read while the node starts.
    pub(crate) fn check_store(self: Arc<Self>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let last_poll = lock(&self.host.stalls).last_poll();
            let (None, Some(store)) = (&last_poll, &self.store) else { return last_poll.unwrap_or(Ok(())) };
            let name = format!("{}:$check", self.name);
            let read = limited(store.read_after(&name, Position { number: 0, time_us: 0 })).await;
            read.map(drop).map_err(|error| cause_of(&error))
        })
    }

    /// Adds an item to the store, and gives it to its channel if that is open.
    pub(crate) async fn append(
        &self,
        store: &dyn HistoryStore,
        cluster: &Cluster,
        key: &str,
        item: Item,
    ) -> Result<Position> {
        let name = format!("{}:{key}", self.name);
        let Appended { position, previous } = limited(store.append(&name, &item)).await?;
        let item = Published { position, item };
        if let Some(previous) = previous
            && !matches!(
                self.host.try_with(&name, |channel, room| channel.add_next(room, previous, &item)),
                Some(Ok(true))
            )
        {
            let append = Append { key: key.to_owned(), previous, item };
            let options = CallOptions::default().timeout(APPEND_TIMEOUT);
            // After a failure the next poll brings the item.
            call::<IgnoredAny>(cluster, &self.name, "append", &append, &options).await.ok();
        }
        Ok(position)
    }

    /// Notifies the channel that has superseded one of this node.
    pub(crate) async fn outdate(&self, cluster: &Cluster, outdate: &Outdate) {
        for _ in 0..OUTDATE_ATTEMPTS_MAX {
            match call::<IgnoredAny>(cluster, &self.name, "outdate", outdate, &CallOptions::default()).await {
                Err(error) if !refusal::is(&error, "no_room") => sleep(DOUBT_CHECK).await,
                _ => return,
            }
        }
    }

    /// Reads the answer of the route `history` from the store.
    pub(crate) async fn read_history(
        &self,
        store: &dyn HistoryStore,
        read: &ReadHistory,
    ) -> Result<dunlin::service::Reply> {
        let (number, count_max) = read.range();
        let page =
            limited(store.read_before(&format!("{}:{}", self.name, read.key), number, count_max)).await?;
        let (expiry_us, mut len) = (self.expiry_us(), 0);
        let current =
            page.items.iter().rev().take_while(|item| item.position.time_us >= expiry_us).map(Entry::new);
        let mut entries = Vec::new();
        for entry in current {
            len += entry.json.len();
            if len > PAGE_LEN_MAX && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        // The position of the newest item that is not in the answer.
        let older = page.items.iter().rev().nth(entries.len()).map_or(page.before, |item| item.position);
        Ok(history_page(entries.iter().rev(), older.number > 0 && older.time_us >= expiry_us))
    }
}

/// Waits for a call of the store, up to its time limit.
pub(crate) async fn limited<T>(call: StoreFuture<'_, T>) -> Result<T> {
    let result = timeout(STORE_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err(format!("no answer within {STORE_TIMEOUT:?}").into()));
    result.map_err(|cause| {
        counter!("dunlin_channel_store_errors_total").increment(1);
        refusal::no_store(cause)
    })
}

/// The cause of an error of [`limited`].
pub(crate) fn cause_of(error: &dunlin::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), chain)
}

/// Calls an internal route of a channel on any node.
pub(crate) async fn call<T: DeserializeOwned>(
    cluster: &Cluster,
    namespace: &str,
    method: &str,
    payload: &(impl Serialize + Sync),
    options: &CallOptions,
) -> Result<T> {
    let body = serde_json::to_vec(payload).map_err(refusal::internal)?;
    match cluster.call_raw(&name::route(namespace, method), body, options).await {
        Ok(answer) => serde_json::from_slice(&answer).map_err(refusal::internal),
        Err(error) if error.code() == dunlin::Error::NOT_FOUND && !refusal::is(&error, "no_room") => {
            Err(refusal::no_namespace(namespace))
        }
        Err(error) => Err(error),
    }
}

/// Like [`call`], with the default as the answer of a channel that is not open.
pub(crate) async fn call_if_open<T: DeserializeOwned + Default>(
    cluster: &Cluster,
    namespace: &str,
    method: &str,
    payload: &(impl Serialize + Sync),
) -> Result<T> {
    let result = call(cluster, namespace, method, payload, &CallOptions::default()).await;
    result.or_else(|error| if refusal::is(&error, "no_room") { Ok(T::default()) } else { Err(error) })
}
