//! Backups over gRPC: a voter streams an image of its store, and the client checks it while receiving it.
//!
//! The voter reads the image in a blocking task, at most [`CHUNKS_AHEAD`] chunks ahead of the client, so both sides hold only a few chunks
//! in memory. It ends the stream of a client that takes nothing for [`BACKUP_CHUNK_TIMEOUT`], since an image keeps old values in memory.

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

/// Number of chunks that the voter prepares before the client takes them.
const CHUNKS_AHEAD: usize = 4;

/// Response stream of a backup.
pub(super) type Chunks = Pin<Box<dyn Stream<Item = Result<BackupResponse, Status>> + Send>>;

/// Permits for the backups that a voter streams at the same time.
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

/// Streams an image, and holds the permit until the end.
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

/// Why a backup failed. The bytes received so far are of no use.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No voter accepted the request.
    #[error("cannot start a backup on any voter")]
    Begin(#[from] RegistryError),
    /// All voters that respond run a version without backups.
    #[error("the reachable voters run a version that cannot stream a backup; upgrade one of them")]
    Unsupported,
    /// The stream ended with an error of the voter.
    #[error("the voter ended the backup early")]
    Ended(#[source] Box<Status>),
    /// The voter sent nothing within the timeout of a request.
    #[error("the voter sent nothing for {0:?}")]
    Stalled(Duration),
    /// The image is damaged or incomplete.
    #[error("the received backup is corrupt")]
    Damaged(#[from] ImageError),
}

/// A backup that is being received: the bytes of an image, checked as they arrive.
#[derive(Debug)]
pub struct Backup {
    stream: Streaming<BackupResponse>,
    check: ImageCheck,
    timeout: Duration,
}

impl Backup {
    /// Receives the next bytes. `None` follows the last ones, when the image is complete and valid.
    ///
    /// # Errors
    ///
    /// [`BackupError`]. The backup cannot be continued.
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

    /// Contents of the backup.
    ///
    /// # Errors
    ///
    /// [`BackupError::Damaged`] before [`next`](Self::next) has returned `None`.
    pub fn summary(&self) -> Result<&ImageSummary, BackupError> {
        Ok(self.check.finish()?)
    }
}

impl RemoteRegistry {
    /// Begins a backup: an image of the whole store. A linearizable one contains every write that was acknowledged before; a stale one is
    /// the state of the voter that responds, and needs no quorum.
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
        let answers = Answers::default();
        let begin = |mut voter: Client| {
            answers.begun.fetch_add(1, Ordering::Relaxed);
            let (answers, voters) = (&answers, self.voters());
            async move { voter.backup(request).await.map_err(|status| answers.handle(status, voters)) }
        };
        // On this lane a slow backup does not delay other requests.
        match self.ask(Lane::Watches, begin).await {
            Ok(stream) => Ok(Backup { stream, check: ImageCheck::default(), timeout: self.timeout() }),
            Err(_) if answers.are_all_old() => Err(BackupError::Unsupported),
            Err(error) => Err(error.into()),
        }
    }
}

/// Counts of the voters' responses to a request for a backup.
#[derive(Debug, Default)]
struct Answers {
    begun: AtomicUsize,
    /// Requests that failed because the voter does not know the method.
    old: AtomicUsize,
    /// Requests that did not reach their voter.
    unreached: AtomicUsize,
}

impl Answers {
    /// Counts a failure. The returned status makes the client try the next voter while that one may know the method.
    fn handle(&self, status: Status, voters: usize) -> Status {
        if status.code() != Code::Unimplemented {
            let is_unreached = std::error::Error::source(&status).is_some();
            self.unreached.fetch_add(usize::from(is_unreached), Ordering::Relaxed);
            return status;
        }
        let old = self.old.fetch_add(1, Ordering::Relaxed) + 1;
        if old >= voters && self.are_all_old() { status } else { Status::unavailable("no backups here") }
    }

    /// Whether every voter that was reached runs a version without backups.
    fn are_all_old(&self) -> bool {
        let [begun, old, unreached] =
            [&self.begun, &self.old, &self.unreached].map(|count| count.load(Ordering::Relaxed));
        old > 0 && begun == old + unreached
    }
}
