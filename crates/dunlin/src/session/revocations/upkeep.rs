//! Loads a node's copy of the log from the stores, writes its new records, and deletes the expired ones.
//!
//! The tasks hold the node only while they work, and leave an idle store alone.

use std::sync::{Arc, Weak};

use dunlin_files::chain;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::limits::{
    COPY_TIME, READ_TIME, REREAD_EVERY, REREADS, RETRY_PAUSE, START_TIME, SWEEP_EVERY, WRITE_TIME,
};
use super::record::{RECHECK, Revocation};
use super::replica::now_us;
use super::table::Table;
use super::{LogError, RevocationLog};
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::service::contain;

impl AppContext {
    /// Starts the tasks, and waits briefly until the node has read the log.
    pub(crate) async fn load_revocations(self: &Arc<Self>) {
        let replica = &self.revocations;
        tokio::spawn(keep_saving(Arc::downgrade(self), replica.has_unsaved.clone()));

        let app = Arc::downgrade(self);
        let loading = tokio::spawn(load_stores(app.clone()));
        timeout(START_TIME, loading).await.ok();
        if replica.registry.get().is_some() {
            // Until it succeeds, the calls that depend on the log wait for it themselves.
            self.catch_up_on_revocations().await.ok();
        } else if replica.log().is_some_and(|log| log.is_shared()) {
            tokio::spawn(reread(app));
        }
    }

    /// Writes a record that this node has applied. Returns `false` if there is no log.
    pub(crate) async fn write_revocation(&self, record: &Revocation) -> Result<bool> {
        let replica = &self.revocations;
        replica.table.lock().set_unsaved(record);
        // The task retries, even if this future is dropped.
        replica.has_unsaved.notify_one();

        let mut saved = self.save_bucket(record.bucket(), None).await;
        if matches!(saved, Err(LogError::Full)) {
            // The bucket may only lack the space for another record that is waiting.
            saved = self.save_bucket(record.bucket(), Some(record)).await;
        }
        match saved {
            Ok(()) => {
                // The record is durable already, and the task retries the copy.
                timeout(COPY_TIME, self.copy_bucket(record.bucket())).await.ok();
                Ok(true)
            }
            Err(LogError::Unsupported) => {
                if replica.warnings.admit().is_some() {
                    tracing::warn!(
                        "a recheck or removal lasts only until this server restarts, because no store keeps \
                         it; set store.directory or store.postgres_url, or call `App::room_store`"
                    );
                }
                Ok(false)
            }
            Err(error) => {
                Err(self.reject_revocation("the revocation has taken effect, but is not durable yet", error))
            }
        }
    }

    pub(super) fn reject_revocation(&self, outcome: &str, error: LogError) -> Error {
        self.warn_of_log("cannot store a revocation", &error);
        let (reason, advice) = match error {
            LogError::Full => ("log_full", "try again when older revocations have expired"),
            _ => ("again", "try again"),
        };
        Error::unavailable(format!("{outcome}: {error}; {advice}"))
            .with_details(json!({ "reason": reason }))
            .with_cause(error)
    }

    pub(crate) fn warn_of_log(&self, what: &str, error: &LogError) {
        if self.revocations.warnings.admit().is_some() {
            tracing::warn!(error = chain(error), "{what}");
        }
    }

    /// Writes the bucket's unsaved records, or `only` one of them.
    async fn save_bucket(&self, bucket: u8, only: Option<&Revocation>) -> Result<(), LogError> {
        let replica = &self.revocations;
        let log = replica.log().ok_or(LogError::Unsupported)?;

        let saving = async {
            let _turn =
                replica.writing.get(usize::from(bucket)).expect("each bucket has a lock").lock().await;
            let mut records = replica.table.lock().unsaved(bucket);
            records.retain(|record| {
                only.is_none_or(|only| only.subject == record.subject && only.uid == record.uid)
            });

            // Even without records, the log must say whether it keeps any.
            log.write(&records).await?;
            if replica.copy().is_some() {
                let mut uncopied = replica.uncopied.lock();
                for record in &records {
                    uncopied.merge(record);
                    uncopied.set_unsaved(record);
                }
                replica.has_unsaved.notify_one();
            }

            replica.table.lock().handle_saved(bucket, records);
            Ok(())
        };
        within(WRITE_TIME, saving).await
    }

    /// Copies what this node has written to a bucket of the registry. Returns `false` if it must be retried.
    async fn copy_bucket(&self, bucket: u8) -> bool {
        let replica = &self.revocations;
        let records = replica.uncopied.lock().unsaved(bucket);
        if records.is_empty() {
            return true;
        }
        let Some(store) = replica.copy() else { return true };
        if let Err(error @ LogError::Failed(_)) = within(WRITE_TIME, store.write(&records)).await {
            self.warn_of_log("cannot copy a revocation from the registry to the store; retrying", &error);
            return false;
        }

        let mut uncopied = replica.uncopied.lock();
        uncopied.handle_saved(bucket, records);
        if uncopied.unsaved_buckets().is_empty() {
            *uncopied = Table::default();
        }
        true
    }

    /// Writes what the log lacks. Returns whether a retry may succeed where this attempt has failed.
    async fn save_unsaved(&self) -> bool {
        let buckets = self.revocations.table.lock().unsaved_buckets();
        for bucket in buckets {
            match self.save_bucket(bucket, None).await {
                // A full bucket is tried again with the next record, or after the next sweep.
                Ok(()) | Err(LogError::Full) => {}
                Err(LogError::Unsupported) => {
                    self.revocations.table.lock().clear_unsaved();
                    return false;
                }
                Err(error) => {
                    self.warn_of_log("cannot store a revocation; retrying", &error);
                    return true;
                }
            }
        }

        let buckets = self.revocations.uncopied.lock().unsaved_buckets();
        for bucket in buckets {
            if !self.copy_bucket(bucket).await {
                return true;
            }
        }
        false
    }

    fn sweep_revocations(&self) {
        self.revocations.uncopied.lock().expire(now_us());
        let mut table = self.revocations.table.lock();
        for record in table.expire(now_us()) {
            if record.subject == RECHECK {
                self.rechecks.lock().forget(&record.uid);
            }
            table.set_unsaved(&record);
        }
    }

    async fn read_store(self: &Arc<Self>, store: &Arc<dyn RevocationLog>) -> Result<(), LogError> {
        let began = Instant::now();
        let records = within(READ_TIME, store.read()).await?;
        if self.revocations.log().is_some_and(|log| Arc::ptr_eq(log, store)) {
            self.handle_whole_log(records, began).await;
        } else {
            self.handle_stored(records).await;
        }
        Ok(())
    }
}

/// Turns a timeout, or a panic in the application's store, into a failure.
async fn within<T>(
    time: std::time::Duration,
    call: impl Future<Output = Result<T, LogError>>,
) -> Result<T, LogError> {
    match timeout(time, contain("revocation log", call)).await {
        Ok(Some(result)) => result,
        Ok(None) => Err(LogError::failed("the store has panicked")),
        Err(_) => Err(LogError::failed(format!("no response within {time:?}"))),
    }
}

/// Reads each store once, and retries until that has succeeded.
async fn load_stores(app: Weak<AppContext>) {
    while let Some(app) = app.upgrade() {
        let index = app.revocations.progress.lock().stores_read;
        let Some(store) = app.revocations.stores.get(index) else { return };
        match app.read_store(store).await {
            Ok(()) => app.revocations.progress.lock().stores_read += 1,
            Err(error) => {
                app.warn_of_log("cannot read the stored revocations; retrying", &error);
                drop(app);
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn reread(app: Weak<AppContext>) {
    for _ in 0..REREADS {
        sleep(REREAD_EVERY).await;
        let Some(app) = app.upgrade() else { return };
        if *app.is_stop_asked.borrow() {
            return;
        }
        if let Some(log) = app.revocations.log()
            && let Err(error) = app.read_store(log).await
        {
            app.warn_of_log("cannot read the stored revocations; retrying", &error);
        }
    }
}

async fn keep_saving(app: Weak<AppContext>, has_unsaved: Arc<Notify>) {
    let mut sweep_at = Instant::now() + SWEEP_EVERY;
    let mut must_retry = false;
    loop {
        if !must_retry {
            timeout_at(sweep_at, has_unsaved.notified()).await.ok();
        }
        // Most records are written by their callers in the meantime.
        sleep(RETRY_PAUSE).await;

        let Some(app) = app.upgrade() else { return };
        if Instant::now() >= sweep_at {
            app.sweep_revocations();
            sweep_at = Instant::now() + SWEEP_EVERY;
        }
        must_retry = app.save_unsaved().await;
    }
}
