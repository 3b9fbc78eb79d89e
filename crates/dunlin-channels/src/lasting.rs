//! Removals that keep denying older logins, for [`removal_lasts`](crate::ChannelRules::removal_lasts).
//!
//! A channel can open on any node, so every node keeps all of them in memory. `removal.rs` sends them to the
//! nodes in the registry. A node that is starting or was absent copies them from the others.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{CallOptions, Cluster, Error, Raw, Result, Session, State, service};
use dunlin_lock::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::host::{Host, Namespaces};
use crate::limits::{CONFIRM_ATTEMPT_TIME, JOIN_TIME, LASTING_REMOVALS_MAX, PAGE_COUNT_MAX};
use crate::patterns::claim;
use crate::refusal;
use crate::removal::Removal;

/// The route of [`list`], which every node with a `removal_lasts` namespace serves.
pub(crate) const ROUTE: &str = "$removals.list";

/// When a user was removed and when the removal expires, in Unix time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) from_us: u64,
    pub(crate) until_us: u64,
}

#[derive(Default)]
pub(crate) struct LastingRemovals {
    spans: Mutex<BTreeMap<Removal, Span>>,
    /// Set after the first attempt to copy the other nodes' removals.
    first_copy: OnceCell<bool>,
}

impl LastingRemovals {
    /// If a user is removed from a channel twice, the later removal wins.
    pub(crate) fn add(&self, removal: Removal, span: Span, now_us: u64) {
        let mut spans = self.spans.lock();
        if let Some(known) = spans.get_mut(&removal) {
            *known = span.max(*known);
            return;
        }
        if spans.len().is_power_of_two() {
            spans.retain(|_, span| span.until_us > now_us);
        }
        if spans.len() >= LASTING_REMOVALS_MAX {
            let mut ends: Vec<u64> = spans.values().map(|span| span.until_us).collect();
            let cutoff = *ends.select_nth_unstable(LASTING_REMOVALS_MAX / 4).1;
            spans.retain(|_, span| span.until_us > cutoff);
            tracing::warn!(
                limit = LASTING_REMOVALS_MAX,
                "removal list is full; dropped a quarter of its entries before `removal_lasts` elapsed"
            );
        }
        spans.insert(removal, span);
    }

    /// Fails if the session's user was removed from the channel, unless its token was issued after that.
    pub(crate) async fn check(&self, host: &Host, session: &Session, channel: &str) -> Result<()> {
        let Some(uid) = session.uid() else { return Ok(()) };
        let cluster = session.extract::<Cluster>()?;
        self.first_copy.get_or_init(|| self.copy(host, &cluster)).await;
        let span = self.spans.lock().get(&Removal::new(channel, &uid)).copied();
        let Some(span) = span.filter(|span| span.until_us > host.now_us()) else { return Ok(()) };
        let issued = claim(session, "iat").and_then(|iat| Duration::try_from_secs_f64(iat.as_f64()?).ok());
        if issued.is_some_and(|issued| issued > Duration::from_micros(span.from_us)) {
            return Ok(());
        }
        Err(refusal::removed())
    }

    /// Copies the removals from all other nodes. Returns whether all of them responded.
    async fn copy(&self, host: &Host, cluster: &Cluster) -> bool {
        let options = CallOptions::default().timeout(CONFIRM_ATTEMPT_TIME);
        let (mut after, mut is_complete) = (None::<Removal>, true);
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
                for (removal, span) in page {
                    self.add(removal, span, host.now_us());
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
    let spans = host.lasting.spans.lock();
    let page: Vec<_> = spans.range((start, Bound::Unbounded)).take(PAGE_COUNT_MAX).collect();
    let json = serde_json::to_vec(&page).map_err(refusal::internal)?;
    Ok(Raw(json.into()))
}

/// Copies the removals that this node may have missed, so that they outlive the nodes that recorded them.
pub(crate) struct Copier {
    host: Arc<Host>,
    /// By this time, the other nodes know this one and send it their new removals.
    joined_at: Instant,
    /// When the last complete copy began.
    copied_at: Mutex<Option<Instant>>,
}

#[service(name = "$held")]
impl Copier {
    pub(crate) fn new(host: Arc<Host>) -> Self {
        Self { host, joined_at: Instant::now() + JOIN_TIME, copied_at: Mutex::default() }
    }

    #[every("500ms")]
    async fn poll(&self, cluster: Cluster) {
        let (began, copied_at) = (Instant::now(), *self.copied_at.lock());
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
