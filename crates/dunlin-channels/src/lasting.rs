//! Removals that keep denying older logins, for [`removal_lasts`](crate::ChannelRules::removal_lasts).
//!
//! A channel can open on any node, so every node keeps all of them in memory. `removal.rs` sends them to the
//! nodes in the registry. A node that is starting or was absent copies them from the others.
//!
//! With a store, each node also saves the removals that it learns of, and loads them at startup.
//!
//! A name that could be a wildcard has two records: a [tagged](Removal::tagged) one that states its scope,
//! and a plain one for nodes before 0.1.5. Those nodes and all stores pass tagged records on like any others.
//! A plain record from an older node has no scope, so the reader's defaults decide.
//!
//! Invariant: a node admits a token from before its start only after it has loaded the stored removals.
//! The exception is an in-memory namespace without defaults, which keeps working during a database outage.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use dunlin::{CallOptions, Cluster, Error, Raw, Result, Session, State, service};
use dunlin_files::chain;
use dunlin_lock::Mutex;
use dunlin_net::LogLimit;
use serde::{Deserialize, Serialize};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{Instant, timeout};

use crate::host::{Host, Namespace, Namespaces, limited};
use crate::limits::{CONFIRM_ATTEMPT_TIME, JOIN_TIME, LASTING_REMOVALS_MAX, PAGE_COUNT_MAX, STORE_TIMEOUT};
use crate::name::strip_wildcard;
use crate::refusal;
use crate::removal::{Removal, Scope};
use crate::store::{HistoryStore, StoredRemoval};
use crate::token::TokenTimes;

/// The route of [`list`], which every node with a `removal_lasts` namespace serves.
pub(crate) const ROUTE: &str = "$removals.list";

/// When a user was removed and when the removal expires, in Unix time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) from_us: u64,
    pub(crate) until_us: u64,
}

/// What the records say about a user in a channel.
enum Found {
    Nothing,
    Removed,
    /// An older node's record, which covers the channel only if it is read as a wildcard.
    Unscoped(Removal),
}

#[derive(Default)]
struct Records {
    spans: BTreeMap<Removal, Span>,
    /// The keys of `spans` whose values the store may lack.
    unsaved: BTreeSet<Removal>,
    /// The literal removals that get their plain record once the stored ones are known. `None` after that.
    postponed: Option<BTreeSet<Removal>>,
}

impl Records {
    /// If a user is removed from a channel twice, the later removal wins. Returns whether this one did.
    fn add(&mut self, removal: &Removal, span: Span, now_us: u64) -> bool {
        if self.spans.get(removal).is_some_and(|known| *known >= span) {
            return false;
        }
        if self.spans.len().is_power_of_two() && !self.spans.contains_key(removal) {
            self.trim(now_us);
        }
        self.spans.insert(removal.clone(), span);
        true
    }

    /// Returns the keys under which to record a new removal.
    fn keys_for(&mut self, removal: &Removal, scope: Scope, now_us: u64) -> Vec<Removal> {
        if strip_wildcard(&removal.channel).is_none() {
            return vec![removal.clone()];
        }

        if let (Scope::Literal, Some(postponed)) = (scope, &mut self.postponed) {
            postponed.insert(removal.clone());
            return vec![removal.tagged(scope)];
        }

        let may_be_wildcard = self.possible_wildcard(removal).is_some_and(|span| span.until_us > now_us);
        if scope == Scope::Literal && may_be_wildcard {
            // Overwriting the plain record would lift the older removal.
            return vec![removal.tagged(scope)];
        }
        vec![removal.tagged(scope), removal.clone()]
    }

    /// Returns the span of a plain record, unless it was written together with a literal one.
    fn possible_wildcard(&self, removal: &Removal) -> Option<&Span> {
        let span = self.spans.get(removal)?;
        let is_literal = self.spans.get(&removal.tagged(Scope::Literal)) == Some(span);
        (!is_literal).then_some(span)
    }

    /// Looks for a record that covers a user in a channel, and whose span `applies`.
    fn find(&self, exact: &Removal, applies: impl Fn(&Span) -> bool) -> Found {
        let has = |key: &Removal| self.spans.get(key).is_some_and(&applies);
        let is_removed = has(exact)
            || has(&exact.tagged(Scope::Literal))
            || exact.covering().any(|wider| has(&wider.tagged(Scope::Wildcard)));
        if is_removed {
            return Found::Removed;
        }

        let unscoped = exact.covering().find(|wider| self.possible_wildcard(wider).is_some_and(&applies));
        unscoped.map_or(Found::Nothing, Found::Unscoped)
    }

    fn trim(&mut self, now_us: u64) {
        let Self { spans, unsaved, postponed } = self;
        spans.retain(|_, span| span.until_us > now_us);
        if spans.len() >= LASTING_REMOVALS_MAX {
            let mut ends: Vec<u64> = spans.values().map(|span| span.until_us).collect();
            let cutoff = *ends.select_nth_unstable(LASTING_REMOVALS_MAX / 4).1;
            spans.retain(|_, span| span.until_us > cutoff);
            tracing::warn!(
                limit = LASTING_REMOVALS_MAX,
                "removal list is full; dropped a quarter of its entries before `removal_lasts` elapsed"
            );
        }
        unsaved.retain(|removal| spans.contains_key(removal));
        if let Some(postponed) = postponed {
            postponed.retain(|removal| spans.contains_key(&removal.tagged(Scope::Literal)));
        }
    }

    fn unsaved_page(&self) -> Vec<StoredRemoval> {
        let stored = |removal: &Removal| {
            let Removal { channel, uid } = removal.clone();
            let Span { from_us, until_us } = self.spans[removal];
            StoredRemoval { channel, uid, from_us, until_us }
        };
        self.unsaved.iter().take(PAGE_COUNT_MAX).map(stored).collect()
    }

    /// Records what the store is known to contain.
    fn handle_stored(&mut self, page: Vec<StoredRemoval>, now_us: u64) {
        for StoredRemoval { channel, uid, from_us, until_us } in page {
            let removal = Removal { channel, uid };
            let span = Span { from_us, until_us };
            self.add(&removal, span, now_us);
            // The user may have been removed again during the store call.
            if self.spans.get(&removal) == Some(&span) {
                self.unsaved.remove(&removal);
            }
        }
    }
}

pub(crate) struct LastingRemovals {
    records: Mutex<Records>,
    /// Set after the first attempt to copy the other nodes' removals.
    first_copy: OnceCell<bool>,
    store: Option<Arc<dyn HistoryStore>>,
    loaded: OnceCell<()>,
    /// Allows one save at a time, so that concurrent removals share the next one.
    saving: Semaphore,
}

impl LastingRemovals {
    pub(crate) fn new(store: Option<Arc<dyn HistoryStore>>) -> Self {
        Self {
            records: Mutex::new(Records {
                postponed: store.is_some().then(BTreeSet::new),
                ..Records::default()
            }),
            first_copy: OnceCell::new(),
            store,
            loaded: OnceCell::new(),
            saving: Semaphore::new(1),
        }
    }

    /// Records a new removal.
    pub(crate) fn add(&self, removal: &Removal, scope: Scope, span: Span, now_us: u64) {
        let mut records = self.records.lock();
        for key in records.keys_for(removal, scope, now_us) {
            self.add_record(&mut records, key, span, now_us);
        }
    }

    fn add_record(&self, records: &mut Records, removal: Removal, span: Span, now_us: u64) {
        if records.add(&removal, span, now_us) && self.store.is_some() {
            records.unsaved.insert(removal);
        }
    }

    /// Fails if the session's user was removed from the channel, unless its token was issued after that.
    pub(crate) async fn check(&self, namespace: &Namespace, session: &Session, channel: &str) -> Result<()> {
        let Some(uid) = session.uid() else { return Ok(()) };
        let host = &*namespace.host;
        let cluster = session.extract::<Cluster>()?;
        self.first_copy.get_or_init(|| self.copy(host, &cluster)).await;
        let token = TokenTimes::of(session);
        if token.predates(host.started_us()) {
            let loaded = timeout(STORE_TIMEOUT, self.load(host)).await;
            if namespace.rules.needs_stored_removals || namespace.store.is_some() {
                loaded.map_err(refusal::no_store)??;
            }
        }

        let applies = |span: &Span| span.until_us > host.now_us() && token.predates(span.from_us);
        let found = self.records.lock().find(&Removal::new(channel, &uid), applies);
        match found {
            Found::Nothing => Ok(()),
            Found::Unscoped(removal) if !namespace.rules.has_wildcard_defaults => {
                namespace.report_literal_star(&removal.channel);
                Ok(())
            }
            Found::Removed | Found::Unscoped(_) => Err(refusal::removed()),
        }
    }

    /// Loads the stored removals, unless that has succeeded before.
    async fn load(&self, host: &Host) -> Result<()> {
        self.loaded.get_or_try_init(|| self.read_store(host)).await.copied()
    }

    async fn read_store(&self, host: &Host) -> Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        let mut after = None::<StoredRemoval>;
        loop {
            let page = limited(store.read_removals(after.as_ref())).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.clone());
            self.records.lock().handle_stored(page, host.now_us());
        }

        let postponed = self.records.lock().postponed.take();
        for removal in postponed.unwrap_or_default() {
            let span = self.records.lock().spans.get(&removal.tagged(Scope::Literal)).copied();
            if let Some(span) = span {
                self.add(&removal, Scope::Literal, span, host.now_us());
            }
        }
        Ok(())
    }

    /// Saves the removals that the store may lack. After a failure or cancellation, the next call retries.
    pub(crate) async fn save(&self, host: &Host) -> Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        let has_postponed = self.records.lock().postponed.as_ref().is_some_and(|set| !set.is_empty());
        if has_postponed {
            self.load(host).await?;
        }

        let _permit = self.saving.acquire().await;
        loop {
            let page = self.records.lock().unsaved_page();
            if page.is_empty() {
                return Ok(());
            }
            limited(store.save_removals(&page)).await?;
            self.records.lock().handle_stored(page, host.now_us());
        }
    }

    /// Copies the removals from all other nodes. Returns whether all of them responded.
    async fn copy(&self, host: &Host, cluster: &Cluster) -> bool {
        let options = CallOptions::default().timeout(CONFIRM_ATTEMPT_TIME);
        let mut after = None::<Removal>;
        let mut is_complete = true;
        loop {
            let body = serde_json::to_vec(&after).expect("a removal has only texts");
            let Ok(nodes) = cluster.call_others_raw(ROUTE, body, &options).await else { return false };
            let mut ends = Vec::new();
            for node in nodes {
                let page: Vec<(Removal, Span)> = match node.answer.map(|body| serde_json::from_slice(&body)) {
                    Ok(Ok(page)) => page,
                    // The node runs an older version, or has no `removal_lasts` namespace.
                    Err(error) if error.code() == Error::NOT_FOUND => continue,
                    _ => {
                        is_complete = false;
                        continue;
                    }
                };
                ends.extend(page.get(PAGE_COUNT_MAX - 1).map(|(last, _)| last.clone()));
                let mut records = self.records.lock();
                for (removal, span) in page {
                    self.add_record(&mut records, removal, span, host.now_us());
                }
            }
            // Continue after the full page that ends first, so that no node's removals are skipped.
            after = ends.into_iter().min();
            if after.is_none() {
                return is_complete;
            }
        }
    }
}

/// Returns the page of this node's removals that follows the requested one. Both are always JSON.
pub(crate) async fn list(State(own): State<Namespaces>, Raw(body): Raw) -> Result<Raw> {
    let after: Option<Removal> = serde_json::from_slice(&body).map_err(refusal::internal)?;
    let host = own.host().ok_or_else(|| refusal::internal("channels are not set up on this node"))?;
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let records = host.lasting.records.lock();
    let page: Vec<_> = records.spans.range((start, Bound::Unbounded)).take(PAGE_COUNT_MAX).collect();
    let json = serde_json::to_vec(&page).map_err(refusal::internal)?;
    Ok(Raw(json.into()))
}

/// Copies removals from other nodes and to the store, so that they outlive the nodes that recorded them.
pub(crate) struct Copier {
    host: Arc<Host>,
    /// By this time, the other nodes know this one and send it their new removals.
    joined_at: Instant,
    /// When the last complete copy began.
    copied_at: Mutex<Option<Instant>>,
    store_failures: LogLimit<60>,
}

#[service(name = "$held")]
impl Copier {
    pub(crate) fn new(host: Arc<Host>) -> Self {
        Self {
            host,
            joined_at: Instant::now() + JOIN_TIME,
            copied_at: Mutex::default(),
            store_failures: LogLimit::default(),
        }
    }

    #[every("500ms")]
    async fn sync_store(&self) {
        let loaded = self.host.lasting.load(&self.host).await;
        let saved = self.host.lasting.save(&self.host).await;
        if let Err(error) = loaded.and(saved)
            && self.store_failures.admit().is_some()
        {
            tracing::warn!(error = chain(&error), "cannot load or save channel removals; retrying");
        }
    }

    #[every("500ms")]
    async fn poll(&self, cluster: Cluster) {
        let began = Instant::now();
        let copied_at = *self.copied_at.lock();
        let is_current =
            copied_at.is_some_and(|at| at >= self.joined_at && !cluster.may_have_been_absent(at));
        if is_current || cluster.may_have_been_absent(began) {
            return;
        }
        if self.host.lasting.copy(&self.host, &cluster).await {
            *self.copied_at.lock() = Some(began);
        }
    }
}
