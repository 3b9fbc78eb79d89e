//! Runs commands (*orders*) that other programs queued in the store, for example with `dunlin.remove` in SQL.
//! It also reports the store's backlog as metrics.
//!
//! Invariant: a command is deleted only once it has succeeded or failed permanently.

use std::sync::Arc;

use dunlin::{Cluster, Error, Result, Users, service};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use futures_util::future::join_all;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::Instant;

use crate::channels::Channels;
use crate::erasure::{Origin, erase};
use crate::limits::ORDERS_TIME;
use crate::name::split_name;
use crate::payloads::Key;
use crate::shared::{Shared, call_if_open, limited};
use crate::store::{Backlog, HistoryStore, Order};

pub(crate) struct Orders {
    shared: Arc<Shared>,
    store: Arc<dyn HistoryStore>,
    failures: LogLimit,
}

#[service(name = "$orders")]
impl Orders {
    pub(crate) fn new(shared: Arc<Shared>, store: Arc<dyn HistoryStore>) -> Self {
        // Register the counters now, or an alert on their rate would miss the first failure.
        metrics::counter!("dunlin_channel_store_errors_total").increment(0);
        metrics::counter!("dunlin_channel_items_dropped_total").increment(0);
        Self { shared, store, failures: LogLimit::default() }
    }

    #[every("500ms")]
    async fn poll(&self, cluster: Cluster, channels: Channels, users: Users) {
        if self.store.is_idle() {
            return;
        }
        let until = Instant::now() + ORDERS_TIME;
        // Store failures are reported elsewhere.
        while let Ok(orders) = limited(self.store.take_orders()).await
            && !orders.is_empty()
        {
            join_all(orders.into_iter().map(|order| self.run(&cluster, &channels, &users, order))).await;
            if Instant::now() >= until {
                return;
            }
        }
    }

    #[every("2s")]
    async fn report_backlog(&self) {
        let backlog =
            if self.store.is_idle() { Ok(Backlog::default()) } else { limited(self.store.backlog()).await };
        if let Ok(Backlog { length, oldest }) = backlog {
            metrics::gauge!("dunlin_channel_queue_length").set(f64::from(length));
            metrics::gauge!("dunlin_channel_queue_oldest_seconds").set(oldest.as_secs_f64());
        }
    }
}

impl Orders {
    async fn run(
        &self,
        cluster: &Cluster,
        channels: &Channels,
        users: &Users,
        (number, order): (u64, Order),
    ) {
        let result = carry_out(&self.shared, cluster, channels, users, &order).await;
        let is_final = |error: &Error| matches!(error.code(), Error::BAD_REQUEST | Error::NOT_FOUND);
        let has_ended = result.as_ref().err().is_none_or(is_final);

        if let Err(error) = result
            && let Some(left_out) = self.failures.admit()
        {
            let error = chain(&error);
            let is_retried = !has_ended;
            let (kind, channel) = match &order {
                Order::Remove(channel, _) => ("remove", Some(channel)),
                Order::Erase(channel, _) => ("erase", Some(channel)),
                Order::EraseUser(_) => ("erase_user", None),
                Order::Reload(channel) => ("reload", Some(channel)),
                Order::Recheck(_) => ("recheck", None),
                Order::ReportConflict(channel, _) => ("conflict", Some(channel)),
            };
            tracing::warn!(kind, channel, error, is_retried, left_out, "queued SQL command failed");
        }

        if has_ended {
            // If this fails, the command runs again.
            limited(self.store.end_order(number)).await.ok();
        }
    }
}

async fn carry_out(
    shared: &Shared,
    cluster: &Cluster,
    channels: &Channels,
    users: &Users,
    order: &Order,
) -> Result<()> {
    match order {
        Order::Remove(channel, uid) => {
            let count = channels.remove(channel, uid).await?.count;
            tracing::info!(target: "dunlin::audit", channel, uid, count, "removal by the database");
        }
        Order::Erase(channel, what) => {
            // The database erases a stored channel's items itself, so a call would open it for nothing.
            if !channels.is_stored(channel) {
                erase(cluster, channel, what.clone(), Origin::Store).await?;
            }
            tracing::info!(target: "dunlin::audit", channel, items = json!(what).to_string(), "erasure by the database");
        }
        Order::EraseUser(uid) => {
            let count = channels.erase_user(uid).await?;
            tracing::info!(target: "dunlin::audit", uid, count, "erasure by the database");
        }
        Order::Recheck(uid) => {
            let result = users.recheck(uid).await?;
            let missing = result.missing.join(", ");
            tracing::info!(target: "dunlin::audit", uid, count = result.count, missing, "recheck by the database");
        }
        Order::Reload(channel) => {
            let (namespace, key) = split_name(channel)?;
            call_if_open::<IgnoredAny>(cluster, namespace, "reload", &Key { key: key.to_owned() }).await?;
        }
        Order::ReportConflict(channel, id) => {
            const CAUSE: &str = "dropped an item queued from SQL, because a different item has its ID";
            tracing::error!(channel, id, "{CAUSE}");
            metrics::counter!("dunlin_channel_items_dropped_total").increment(1);
            shared.failures.add(channel, format!("{CAUSE}: {id}"));
        }
    }
    Ok(())
}
