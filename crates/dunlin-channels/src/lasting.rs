//! Removals that keep denying older logins, for [`removal_lasts`](crate::ChannelRules::removal_lasts).
//!
//! A channel can open on any node, so every node keeps all of them in memory. `removal.rs` sends them to the
//! nodes in the registry. A node that is starting or was absent copies them from the others.
//!
//! With a store, each node also saves the removals that it learns of, and loads them at startup.
//!
//! `lasting/records.rs` defines the records.
//!
//! Invariant: a node admits a token from before its start only after it has loaded the stored removals.

use std::sync::Arc;

use dunlin::{CallOptions, Cluster, Error, Raw, Result, Session, State, service};
use dunlin_files::chain;
use dunlin_lock::Mutex;
use dunlin_net::LogLimit;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{Instant, timeout};

use self::records::Records;
use crate::limits::{CONFIRM_ATTEMPT_TIME, JOIN_TIME, PAGE_COUNT_MAX, STORE_TIMEOUT};
use crate::refusal;
use crate::removal::{Removal, Scope};
use crate::shared::{Namespaces, Shared, limited};
use crate::store::{HistoryStore, StoredRemoval};
use crate::token::TokenTimes;

mod records;

pub(crate) use self::records::Span;

/// The route of [`list`], which every node with a `removal_lasts` namespace serves.
pub(crate) const ROUTE: &str = "$removals.list";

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
            records: Mutex::new(Records::new(store.is_some())),
            first_copy: OnceCell::new(),
            store,
            loaded: OnceCell::new(),
            saving: Semaphore::new(1),
        }
    }

    /// Records a new removal.
    pub(crate) fn add(&self, removal: &Removal, scope: Scope, span: Span, now_us: u64) {
        self.records.lock().handle_removal(removal, scope, span, now_us);
    }

    /// Fails if the session's user was removed from the channel, unless its token was issued after that.
    pub(crate) async fn check(
        &self,
        shared: &Shared,
        session: &Session,
        channel: &str,
        token: TokenTimes,
    ) -> Result<()> {
        let Some(uid) = session.uid() else { return Ok(()) };
        let cluster = session.extract::<Cluster>()?;
        self.first_copy.get_or_init(|| self.copy(shared, &cluster)).await;
        if token.predates(shared.started_us()) {
            timeout(STORE_TIMEOUT, self.load(shared)).await.map_err(refusal::no_store)??;
        }

        let applies = |span: &Span| span.until_us > shared.now_us() && token.predates(span.from_us);
        let is_removed = self.records.lock().is_removed(&Removal::new(channel, &uid), applies);
        if is_removed { Err(refusal::removed()) } else { Ok(()) }
    }

    /// Loads the stored removals, unless that has succeeded before.
    async fn load(&self, shared: &Shared) -> Result<()> {
        self.loaded.get_or_try_init(|| self.read_store(shared)).await.copied()
    }

    async fn read_store(&self, shared: &Shared) -> Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        let mut after = None::<StoredRemoval>;
        loop {
            let page = limited(store.read_removals(after.as_ref())).await?;
            let Some(last) = page.last() else { break };
            after = Some(last.clone());
            self.records.lock().handle_stored(page, shared.now_us());
        }

        self.records.lock().handle_loaded();
        Ok(())
    }

    /// Saves the removals that the store may lack. After a failure or cancellation, the next call retries.
    pub(crate) async fn save(&self, shared: &Shared) -> Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        let needs_load = self.records.lock().needs_load();
        if needs_load {
            self.load(shared).await?;
        }

        let _permit = self.saving.acquire().await;
        loop {
            let page = self.records.lock().unsaved_page();
            if page.is_empty() {
                return Ok(());
            }
            limited(store.save_removals(&page)).await?;
            self.records.lock().handle_saved(page);
        }
    }

    /// Copies the removals from all other nodes. Returns whether all of them responded.
    async fn copy(&self, shared: &Shared, cluster: &Cluster) -> bool {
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
                    // The node has no `removal_lasts` namespace.
                    Err(error) if error.code() == Error::NOT_FOUND => continue,
                    _ => {
                        is_complete = false;
                        continue;
                    }
                };
                ends.extend(page.get(PAGE_COUNT_MAX - 1).map(|(last, _)| last.clone()));
                let mut records = self.records.lock();
                for (removal, span) in page {
                    records.handle_listed(&removal, span, shared.now_us());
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
    let shared = own.shared().ok_or_else(|| refusal::internal("channels are not set up on this node"))?;
    let records = shared.lasting.records.lock();
    let page = records.page_after(after);
    let json = serde_json::to_vec(&page).map_err(refusal::internal)?;
    Ok(Raw(json.into()))
}

/// Copies removals from other nodes and to the store, so that they outlive the nodes that recorded them.
pub(crate) struct Copier {
    shared: Arc<Shared>,
    /// By this time, the other nodes know this one and send it their new removals.
    joined_at: Instant,
    /// When the last complete copy began.
    copied_at: Mutex<Option<Instant>>,
    store_failures: LogLimit<60>,
}

#[service(name = "$held")]
impl Copier {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            joined_at: Instant::now() + JOIN_TIME,
            copied_at: Mutex::default(),
            store_failures: LogLimit::default(),
        }
    }

    #[every("500ms")]
    async fn sync_store(&self) {
        let loaded = self.shared.lasting.load(&self.shared).await;
        let saved = self.shared.lasting.save(&self.shared).await;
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
        if self.shared.lasting.copy(&self.shared, &cluster).await {
            *self.copied_at.lock() = Some(began);
        }
    }
}
