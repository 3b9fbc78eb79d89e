//! State that a node's channels share: the namespaces and their rules, the store, the hooks and the clock.

use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::internal::revocations::{Revocation, Revocations};
use dunlin::service::BoxFuture;
use dunlin::{CallOptions, Cluster, Error, Result, Room, Session, SessionId};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use metrics::{Counter, counter};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::Channel;
use crate::event::ChannelEvent;
use crate::failures::Failures;
use crate::history::Capacity;
use crate::info::Info;
use crate::limits::{
    BOOKMARK_TIME, DOUBT_CHECK, HISTORY_LEN_MAX, IDLE, OUTDATE_ATTEMPTS_MAX, PAGE_LEN_MAX,
    QUIET_CHANNELS_MAX, RECHECKS_MAX, STORE_TIMEOUT,
};
use crate::name::{self, SERVICE_PREFIX};
use crate::open::OpenChannels;
use crate::patterns::claim;
use crate::payloads::Outdate;
use crate::rejection;
use crate::removal::{RecentRemovals, Removal, Scope};
use crate::rules::{Basis, ChannelRules, Grant};
use crate::stalls::Stalls;
use crate::store::{ChannelLocked, HistoryStore, StoreFuture};
use crate::token::{IssuerClock, TokenLimits, TokenTimes};

pub(crate) type Hook = Box<dyn Fn(&str, ChannelEvent<'_>) + Send + Sync>;

/// The node's namespaces by name, registered as application state.
pub(crate) struct Namespaces(pub(crate) HashMap<String, Arc<Namespace>>);

impl Namespaces {
    /// Finds the namespace by its service name or by one of its routes.
    pub(crate) fn of_service(&self, service: &str) -> Result<&Arc<Namespace>> {
        let name = service.trim_start_matches(SERVICE_PREFIX).split('.').next().unwrap_or_default();
        self.0.get(name).ok_or_else(|| rejection::no_namespace(name))
    }

    /// Always `Some` in practice, because this state is registered only if there is a namespace.
    pub(crate) fn shared(&self) -> Option<&Shared> {
        self.0.values().next().map(|namespace| &*namespace.shared)
    }

    pub(crate) fn is_stored(&self, channel: &str) -> bool {
        let namespace = channel.split_once(':').and_then(|(name, _)| self.0.get(name));
        namespace.is_some_and(|namespace| namespace.store.is_some())
    }
}

pub(crate) struct Shared {
    pub(crate) open: OpenChannels,
    pub(crate) removals: RecentRemovals,
    /// Lock this before `open`.
    pub(crate) stalls: Mutex<Stalls>,
    /// Limits concurrent permission rechecks.
    pub(crate) rechecks: Semaphore,
    /// Subscriptions that are waiting for a `rechecks` permit after a renewal.
    pub(crate) renewed: Mutex<HashSet<(SessionId, String)>>,
    pub(crate) failures: Failures,
    literal_stars: LogLimit<60>,
    hooks: Vec<Hook>,
    started: (Instant, SystemTime),
}

impl Shared {
    pub(crate) fn new(open: OpenChannels, hooks: Vec<Hook>) -> Self {
        Self {
            open,
            removals: RecentRemovals::default(),
            stalls: Mutex::default(),
            rechecks: Semaphore::new(RECHECKS_MAX),
            renewed: Mutex::default(),
            failures: Failures::default(),
            literal_stars: LogLimit::default(),
            hooks,
            started: (Instant::now(), SystemTime::now()),
        }
    }

    /// Runs the hooks. Panics are caught, so that a hook can't prevent a subscription from being recorded.
    pub(crate) fn report(&self, channel: &str, event: ChannelEvent<'_>) {
        for hook in &self.hooks {
            if catch_unwind(AssertUnwindSafe(|| hook(channel, event))).is_err() {
                tracing::error!(channel, "a channel event hook panicked");
            }
        }
    }

    /// Runs `work` inline if the channel is on this node and not busy. Skips a [`call`]'s JSON and mailbox.
    pub(crate) fn try_with<T>(&self, name: &str, work: impl FnOnce(&mut Channel, &Room) -> T) -> Option<T> {
        let room = self.open.room(name)?;
        room.try_with(|channel| work(channel, &room))
    }

    /// Same as [`limited`], and records a failure under the channel's name for operators.
    pub(crate) async fn limited<T>(&self, channel: &str, call: StoreFuture<'_, T>) -> Result<T> {
        let result = limited(call).await;
        if let Err(error) = &result {
            self.failures.add(channel, chain(error));
        }
        result
    }

    pub(crate) fn before_us(&self, age: Duration) -> u64 {
        self.now_us().saturating_sub(microseconds(age))
    }

    /// When this node started, in Unix time.
    pub(crate) fn started_us(&self) -> u64 {
        microseconds(self.started.1.duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    /// Unix time. It advances at least as fast as tokio's clock, which tests can pause and advance.
    pub(crate) fn now_us(&self) -> u64 {
        let now = SystemTime::now().max(self.started.1 + self.started.0.elapsed());
        microseconds(now.duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

pub(crate) fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) struct Namespace {
    pub(crate) name: String,
    pub(crate) rules: ChannelRules,
    pub(crate) shared: Arc<Shared>,
    /// Set if the items are in a database.
    pub(crate) store: Option<Arc<dyn HistoryStore>>,
    pub(crate) items: Counter,
    /// Limits how many channels stay open without items or members.
    pub(crate) quiet: Arc<Semaphore>,
    /// Follows the accepted tokens. At most their leeway ahead.
    pub(crate) issuer_clock: IssuerClock,
    irrevocable_tokens: LogLimit<60>,
}

impl Namespace {
    pub(crate) fn new(
        name: String,
        rules: ChannelRules,
        shared: Arc<Shared>,
        store: Option<Arc<dyn HistoryStore>>,
    ) -> Self {
        let items = counter!("dunlin_channel_items_total", "namespace" => name.clone());
        let quiet = Arc::new(Semaphore::new(QUIET_CHANNELS_MAX.min(rules.channels_max / 2)));
        Self {
            store: if rules.is_stored { store } else { None },
            name,
            rules,
            shared,
            items,
            quiet,
            issuer_clock: IssuerClock::default(),
            irrevocable_tokens: LogLimit::default(),
        }
    }

    pub(crate) fn channel(&self, key: &str) -> String {
        [&self.name, key].join(":")
    }

    pub(crate) const fn capacity(&self) -> Capacity {
        let len = if self.store.is_some() { PAGE_LEN_MAX } else { HISTORY_LEN_MAX };
        Capacity { count: self.rules.history_count, len }
    }

    /// Runs the namespace's permission check.
    pub(crate) async fn check(&self, session: &Session, key: &str, data: Value) -> Result<Grant> {
        let channel = self.channel(key);
        let log = Revocations::of(&session.extract()?);
        log.catch_up().await?;

        // Read the date first, so that a renewal during the check can't vouch for the previous login's
        // values.
        let login = self.rules.removal_time().and_then(|_| self.deciding_login(session, &channel));
        if let Some(patterns) = &self.rules.patterns {
            patterns.check(session, &channel)?;
        }

        let mut grant = (self.rules.check)(session.clone(), key.to_owned(), data).await?;
        self.check_removals(&log, session, &channel, login)?;
        if !self.rules.info_claims.is_empty() {
            grant.hides_claims = grant.info.is_some();
            grant.info.get_or_insert_with(|| self.info_of_claims(session));
        }
        Ok(grant)
    }

    pub(crate) fn now(&self) -> Duration {
        Duration::from_micros(self.shared.now_us())
    }

    /// Logs and rejects a token that a removal couldn't deny.
    pub(crate) fn check_token(&self, token: TokenTimes, limits: TokenLimits, channel: &str) -> Result<()> {
        let now = self.now();

        if let Err(cause) = token.check_revocable(now, limits) {
            if self.irrevocable_tokens.admit().is_some() {
                tracing::warn!(channel, "{cause}");
            }
            self.shared.failures.add(channel, cause.to_string());
            return Err(rejection::irrevocable(&cause));
        }

        if let Some(issued) = token.issued {
            self.issuer_clock.observe(microseconds(issued), microseconds(now));
        }
        Ok(())
    }

    /// A missing or oversized claim becomes `null`, so that the client can't set that field itself.
    pub(crate) fn info_of_claims(&self, session: &Session) -> Value {
        let names = &self.rules.info_claims;
        let mut info: Value = names.iter().map(|name| (name.clone(), Value::Null)).collect();
        for name in names {
            info[name] = claim(session, name).unwrap_or_default();
            if Info::new(&info).is_err() {
                info[name] = Value::Null;
            }
        }
        info
    }

    /// Warns if the name in a literal removal ends with `*`, unless the rules ask for literal names.
    pub(crate) fn report_literal_star(&self, channel: &str) {
        if !channel.ends_with('*') || self.rules.has_literal_removals {
            return;
        }

        let cause = "a removal took `*` literally; a wildcard needs a separator before it";
        self.shared.failures.add(channel, cause.to_owned());
        if self.shared.literal_stars.admit().is_some() {
            let hint = "the user keeps access to other channels; remove them again with a wildcard such as \
                        `org:acme/*`, or set literal_removals if you meant one channel";
            tracing::warn!(channel, hint, "{cause}");
        }
    }

    /// Records a removal for this node's running and future permission checks. Returns its record for the
    /// log, if it lasts.
    pub(crate) fn add_removal(
        &self,
        cluster: &Cluster,
        removal: Removal,
        scope: Scope,
    ) -> Result<Option<Revocation>> {
        let log = Revocations::of(cluster);
        let record = self.record_of(&log, &removal, scope);
        self.shared.removals.add(removal, scope);
        if let Some(record) = &record {
            log.apply(record)?;
        }
        Ok(record)
    }

    /// Whether its channels are saved in the room store instead of a database.
    pub(crate) const fn is_saved(&self) -> bool {
        self.rules.is_stored && self.store.is_none()
    }

    /// The idle timeout of a channel with no items to keep. It outlasts lingering users and bookmarks.
    pub(crate) fn idle(&self) -> Duration {
        let least = if self.rules.basis == Basis::Adapter { 2 * BOOKMARK_TIME } else { IDLE };
        least.max(2 * self.rules.linger)
    }

    pub(crate) fn expiry_us(&self) -> u64 {
        self.shared.before_us(self.rules.history_age)
    }

    pub(crate) fn count_subscription(&self, result: &'static str) {
        counter!("dunlin_channel_subscriptions_total", "namespace" => self.name.clone(), "result" => result)
            .increment(1);
    }

    pub(crate) fn count_expired_bookmark(&self) {
        counter!("dunlin_channel_bookmarks_expired_total", "namespace" => self.name.clone()).increment(1);
    }

    /// Checks the store's health: returns the last poll's result, or tries `expire` before the first poll.
    pub(crate) fn check_store(self: Arc<Self>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let last_poll = self.shared.stalls.lock().last_poll();
            let (None, Some(store)) = (&last_poll, &self.store) else { return last_poll.unwrap_or(Ok(())) };
            // Every store must handle this call. A read would need a made-up key, which a store may reject.
            let expired = limited(store.expire(&self.name, self.rules.history_age)).await;
            expired.map_err(|error| cause_of(&error))
        })
    }

    /// Notifies the newer instance that superseded one of this node's channels.
    pub(crate) async fn outdate(&self, cluster: &Cluster, outdate: &Outdate) {
        for _ in 0..OUTDATE_ATTEMPTS_MAX {
            match call::<IgnoredAny>(cluster, &self.name, "outdate", outdate, &CallOptions::default()).await {
                Err(error) if !rejection::is(&error, "no_room") => sleep(DOUBT_CHECK).await,
                _ => return,
            }
        }
    }
}

/// Awaits a store call for up to [`STORE_TIMEOUT`], and maps its failure to a 503.
pub(crate) async fn limited<T>(call: StoreFuture<'_, T>) -> Result<T> {
    let result = timeout(STORE_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err(format!("no response within {STORE_TIMEOUT:?}").into()));
    result.map_err(|cause| {
        counter!("dunlin_channel_store_errors_total").increment(1);
        if cause.is::<ChannelLocked>() { rejection::locked(cause) } else { rejection::no_store(cause) }
    })
}

pub(crate) fn cause_of(error: &Error) -> String {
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
    let body = serde_json::to_vec(payload).map_err(rejection::internal)?;
    match cluster.call_raw(&name::route(namespace, method), body, options).await {
        Ok(response) => serde_json::from_slice(&response).map_err(rejection::internal),
        Err(error) if error.code() == Error::NOT_FOUND && !rejection::is(&error, "no_room") => {
            Err(rejection::no_namespace(namespace))
        }
        Err(error) => Err(error),
    }
}

/// Same as [`call`], but returns the default value if the channel isn't open.
pub(crate) async fn call_if_open<T: DeserializeOwned + Default>(
    cluster: &Cluster,
    namespace: &str,
    method: &str,
    payload: &(impl Serialize + Sync),
) -> Result<T> {
    let result = call(cluster, namespace, method, payload, &CallOptions::default()).await;
    result.or_else(|error| if rejection::is(&error, "no_room") { Ok(T::default()) } else { Err(error) })
}
