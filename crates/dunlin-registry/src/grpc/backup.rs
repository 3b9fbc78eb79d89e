//! Backups over gRPC. A voter streams an image of its store, and the client verifies it as it arrives.
//!
//! The voter reads the image in a blocking task and stays at most [`CHUNKS_AHEAD`] chunks ahead of the
//! client, so neither side buffers more than a few chunks. Because an image pins old values in memory, the
//! voter ends the stream if the client reads nothing for [`BACKUP_CHUNK_TIMEOUT`].

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::unfold;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use super::lanes::{Client, Lane};
use super::messages::{BackupRequest, BackupResponse};
use super::remote::RemoteRegistry;
use crate::error::RegistryError;
use crate::limits::{BACKUP_CHUNK_TIMEOUT, BACKUPS_MAX};
use crate::registry::Consistency;
use crate::store::{Image, ImageCheck, ImageError, ImageSummary};

/// Number of chunks the voter reads ahead of the client.
const CHUNKS_AHEAD: usize = 4;

/// Response stream of a backup.
pub(super) type Chunks = Pin<Box<dyn Stream<Item = Result<BackupResponse, Status>> + Send>>;

/// Limits how many backups a voter streams concurrently.
#[derive(Debug, Clone)]
pub(super) struct Backups(Arc<Semaphore>);

impl Default for Backups {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BACKUPS_MAX)))
    }
}

impl Backups {
    /// Reserves a permit.
    pub(super) fn reserve(&self) -> Result<OwnedSemaphorePermit, Status> {
        let too_many = |_| Status::resource_exhausted("too many concurrent backups on this voter");
        self.0.clone().try_acquire_owned().map_err(too_many)
    }
}

/// Streams an image, holding the permit until the stream ends.
pub(super) fn stream(image: Image, permit: OwnedSemaphorePermit) -> Chunks {
    let (chunks, taken) = mpsc::channel(CHUNKS_AHEAD);
    tokio::task::spawn_blocking(move || {
        let runtime = Handle::current();
        for data in image.chunks() {
            let sending = chunks.send_timeout(Ok(BackupResponse { data }), BACKUP_CHUNK_TIMEOUT);
            if runtime.block_on(sending).is_err() {
                tracing::warn!("backup aborted: the client disconnected or stalled");
                break;
            }
        }
        drop(permit);
    });
    Box::pin(unfold(taken, |mut taken| async move { Some((taken.recv().await?, taken)) }))
}

/// Why a backup failed. Any bytes already received are unusable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No voter accepted the request.
    #[error("cannot start a backup on any voter")]
    Begin(#[from] RegistryError),
    /// Every voter that responded runs a version without backup support.
    #[error("the reachable voters run a version that cannot stream a backup; upgrade one of them")]
    Unsupported,
    /// The voter ended the stream with an error.
    #[error("the voter ended the backup early")]
    Ended(#[source] Box<Status>),
    /// The voter sent nothing within the request timeout.
    #[error("the voter sent nothing for {0:?}")]
    Stalled(Duration),
    /// The image is corrupt or incomplete.
    #[error("the received backup is corrupt")]
    Damaged(#[from] ImageError),
}

/// A backup in progress. Yields the image's bytes, verifying them as they arrive.
#[derive(Debug)]
pub struct Backup {
    stream: Streaming<BackupResponse>,
    check: ImageCheck,
    timeout: Duration,
}

impl Backup {
    /// Receives the next chunk. Returns `None` once the image is complete and valid.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The backup cannot be resumed.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no bytes are lost.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        let message = timeout(self.timeout, self.stream.message()).await;
        match message.map_err(|_| BackupError::Stalled(self.timeout))? {
            Ok(Some(BackupResponse { data })) => {
                self.check.handle_bytes(&data)?;
                Ok(Some(data))
            }
            Ok(None) => {
                self.check.finish()?;
                Ok(None)
            }
            Err(status) => Err(BackupError::Ended(Box::new(status))),
        }
    }

    /// Summarizes the backup's contents.
    ///
    /// # Errors
    ///
    /// [`BackupError::Damaged`] before [`next`](Self::next) has returned `None`.
    pub fn summary(&self) -> Result<&ImageSummary, BackupError> {
        Ok(self.check.finish()?)
    }
}

impl RemoteRegistry {
    /// Starts a backup, which is an image of the whole store. A linearizable backup includes every previously
    /// acknowledged write. A stale one reflects the responding voter's state and needs no quorum.
    ///
    /// # Errors
    ///
    /// [`BackupError::Begin`] and [`BackupError::Unsupported`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn backup(&self, consistency: Consistency) -> Result<Backup, BackupError> {
        let is_stale = consistency == Consistency::Stale;
        let request = BackupRequest { is_stale, timeout_ms: self.timeout_ms() };
        let responses = Responses::default();
        let begin = |mut voter: Client| {
            responses.begun.fetch_add(1, Ordering::Relaxed);
            let responses = &responses;
            let voters = self.voters();
            async move { voter.backup(request).await.map_err(|status| responses.handle(status, voters)) }
        };
        // On this lane a slow backup does not delay other requests.
        match self.ask(Lane::Watches, begin).await {
            Ok(stream) => Ok(Backup { stream, check: ImageCheck::default(), timeout: self.timeout() }),
            Err(_) if responses.are_all_old() => Err(BackupError::Unsupported),
            Err(error) => Err(error.into()),
        }
    }
}

/// Tallies the voters' responses to a backup request.
#[derive(Debug, Default)]
struct Responses {
    begun: AtomicUsize,
    /// Requests that failed because the voter doesn't implement the method.
    old: AtomicUsize,
    /// Requests that did not reach their voter.
    unreached: AtomicUsize,
}

impl Responses {
    /// Counts a failure. The returned status makes the client try the next voter, as long as that voter might
    /// implement the method.
    fn handle(&self, status: Status, voters: usize) -> Status {
        if status.code() != Code::Unimplemented {
            let is_unreached = std::error::Error::source(&status).is_some();
            self.unreached.fetch_add(usize::from(is_unreached), Ordering::Relaxed);
            return status;
        }
        let old = self.old.fetch_add(1, Ordering::Relaxed) + 1;
        if old >= voters && self.are_all_old() { status } else { Status::unavailable("no backups here") }
    }

    /// Whether every reachable voter runs a version without backup support.
    fn are_all_old(&self) -> bool {
        let [begun, old, unreached] =
            [&self.begun, &self.old, &self.unreached].map(|count| count.load(Ordering::Relaxed));
        old > 0 && begun == old + unreached
    }
}
