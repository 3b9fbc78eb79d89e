//! Sends and receives snapshots with their databases. A database is sent with its length and streamed into a
//! file, which is complete and durable before Raft sees the message. All of a node's outgoing snapshots share
//! one rate limit.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use dunlin_files::chain;
use dunlin_http::{BoxError, RequestBody};
use http_body::{Body, Frame};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::headers::{self, PeerRejection, SNAPSHOT_PATH};
use super::link::Link;
use super::pipeline::{PostError, exchange};
use crate::codec::{SnapshotBody, encode_snapshot_head};
use crate::core::{Channel, Throttle};
use crate::limits::{SNAPSHOT_CHUNK_LEN, SNAPSHOT_ROOM_LEN};
use crate::logged::Logged;
use crate::raftpb::{LogIndex, Message};

/// A snapshot to send: the message and the database.
pub struct Snapshot {
    /// The message, of type `Snap`.
    pub message: Message,
    /// The database contents, which are read as fast as the peer accepts them, up to the rate limit
    /// ([`Builder::snapshot_bytes_per_sec_max`](crate::Builder::snapshot_bytes_per_sec_max)).
    pub database: Pin<Box<dyn AsyncRead + Send>>,
    /// The database's length in bytes. On a mismatch, the transfer is aborted and the peer discards it.
    pub database_len: u64,
}

impl Snapshot {
    /// A `database_len` that isn't checked. The receiver must then be able to tell an incomplete database.
    pub const UNKNOWN_LEN: u64 = u64::MAX;
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("index", &self.message.snapshot.metadata.index)
            .field("database_len", &self.database_len)
            .finish_non_exhaustive()
    }
}

/// The request body: the head, then the database in chunks. It ends with an error if the length is wrong.
struct SnapshotUpload {
    head: Option<Bytes>,
    database: Pin<Box<dyn AsyncRead + Send>>,
    length: Option<SnapshotBody>,
    buffer: Vec<u8>,
    throttle: Option<Arc<Mutex<Throttle>>>,
    /// The chunk to send once `pause` elapses.
    chunk: Option<Bytes>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl SnapshotUpload {
    fn new(
        head: Bytes,
        database: Pin<Box<dyn AsyncRead + Send>>,
        database_len: u64,
        throttle: Option<Arc<Mutex<Throttle>>>,
    ) -> Self {
        let burst_len = throttle.as_ref().map(|throttle| throttle.lock().burst_len());
        let burst_len = burst_len.and_then(|len| usize::try_from(len).ok());
        let piece_len = burst_len.map_or(SNAPSHOT_CHUNK_LEN, |len| len.min(SNAPSHOT_CHUNK_LEN));

        Self {
            head: Some(head),
            database,
            length: if database_len == Snapshot::UNKNOWN_LEN {
                None
            } else {
                Some(SnapshotBody::new(database_len))
            },
            buffer: vec![0; piece_len],
            throttle,
            chunk: None,
            pause: None,
        }
    }

    /// Returns the delay, if any, before a chunk of `len` bytes may be sent.
    fn pause(&self, len: usize) -> Option<Pin<Box<Sleep>>> {
        let now = Instant::now();
        let wait = self.throttle.as_ref()?.lock().handle_piece(now.into_std(), len as u64);
        if wait.is_zero() { None } else { Some(Box::pin(sleep_until(now + wait))) }
    }
}

impl Body for SnapshotUpload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if let Some(head) = this.head.take() {
            return Poll::Ready(Some(Ok(Frame::data(head))));
        }

        if this.chunk.is_none() {
            let mut buffer = ReadBuf::new(&mut this.buffer);
            if let Err(error) = ready!(this.database.as_mut().poll_read(cx, &mut buffer)) {
                return Poll::Ready(Some(Err(error.into())));
            }
            let read = buffer.filled();
            let checked = match &mut this.length {
                None => Ok(()),
                Some(length) if read.is_empty() => length.handle_end(),
                Some(length) => length.handle_bytes(read),
            };
            match checked {
                Err(error) => return Poll::Ready(Some(Err(error.into()))),
                Ok(()) if read.is_empty() => return Poll::Ready(None),
                Ok(()) => this.chunk = Some(Bytes::copy_from_slice(read)),
            }
            this.pause = this.pause(this.chunk.as_ref().map_or(0, Bytes::len));
        }

        if let Some(pause) = &mut this.pause {
            ready!(pause.as_mut().poll(cx));
            this.pause = None;
        }
        Poll::Ready(this.chunk.take().map(|chunk| Ok(Frame::data(chunk))))
    }
}

/// Sends a snapshot and reports the result to Raft. Returns whether the peer received it.
pub(crate) async fn send(link: Arc<Link>, snapshot: Snapshot) -> bool {
    let Snapshot { message, database, database_len } = snapshot;
    let stop = link.stop.clone();
    let begin = Instant::now();

    link.traffic.snapshots_sent.begin();
    let posting = post(&link, &message, database, database_len);
    let result = stop.run_until_cancelled(posting).await.unwrap_or(Err(SendSnapshotError::Stopped));
    link.traffic.snapshots_sent.end(begin.elapsed(), result.is_ok());

    match result {
        Ok(()) => {
            link.record_post(Channel::Snapshot, &message, Ok(()));
            true
        }
        Err(error) => {
            if let SendSnapshotError::Post(PostError::Rejected(PeerRejection::Removed)) = error {
                link.node.handle_own_removal(link.id);
            }

            let reason = chain(&error);
            if let Some(left_out) = link.failed_snapshots.admit() {
                tracing::warn!(
                    peer = %Logged(link.id), index = message.snapshot.metadata.index, reason, left_out,
                    "cannot send a snapshot"
                );
            }
            link.record_post(Channel::Snapshot, &message, Err(&reason));
            false
        }
    }
}

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
enum SendSnapshotError {
    #[error("the snapshot message cannot be encoded")]
    Encode(#[from] crate::codec::EncodeError),
    #[error(transparent)]
    Post(#[from] PostError),
    #[error("the transport was stopped")]
    Stopped,
}

async fn post(
    link: &Link,
    message: &Message,
    database: Pin<Box<dyn AsyncRead + Send>>,
    database_len: u64,
) -> Result<(), SendSnapshotError> {
    let mut head = BytesMut::new();
    encode_snapshot_head(message, &link.node.config.limits, &mut head)?;
    let throttle = link.node.snapshot_throttle.clone();
    let upload = SnapshotUpload::new(head.freeze(), database, database_len, throttle);

    let url = link.url();
    let body = RequestBody::stream(upload);
    let request = headers::post(&link.node, &url, SNAPSHOT_PATH, "application/octet-stream", body);

    // There is no overall timeout, because a large snapshot takes a long time. Each write has one, as does
    // the response.
    let result = exchange(&link.clients.snapshots, request, link.node.config.post_timeout).await;
    if result.is_err() {
        link.url_failed(&url);
    }
    Ok(result?)
}

/// A database that is being received into a file. If it is dropped before [`Incoming::finish`], the file is
/// removed.
pub(crate) struct Incoming {
    file: tokio::fs::File,
    unfinished: Unfinished,
    path: PathBuf,
    len: u64,
    /// The length at which the free disk space is checked again.
    checked_at: u64,
}

struct Unfinished(Option<PathBuf>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(path) = self.0.take() {
            // If this fails, the next startup recognizes the file by its extension and removes it.
            std::fs::remove_file(path).ok();
        }
    }
}

impl Incoming {
    /// Creates the file for the snapshot with this index in `dir`.
    pub(crate) async fn begin(dir: &Path, index: LogIndex) -> io::Result<Self> {
        tokio::fs::create_dir_all(dir).await?;
        let path = dir.join(file_name(index));
        let unfinished = dir.join(format!("{}.{:016x}.tmp", file_name(index), fastrand::u64(..)));
        let mut options = tokio::fs::OpenOptions::new();
        let file = options.write(true).create_new(true).open(&unfinished).await?;
        Ok(Self {
            file,
            unfinished: Unfinished(Some(unfinished)),
            path,
            len: 0,
            checked_at: SNAPSHOT_ROOM_LEN,
        })
    }

    /// Writes `bytes`, or fails if the disk would have too little space left for the log.
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.len += bytes.len() as u64;
        if self.len >= self.checked_at {
            self.checked_at = self.len + SNAPSHOT_ROOM_LEN;
            if free_space(self.path.parent().unwrap_or(&self.path))? < SNAPSHOT_ROOM_LEN {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        self.file.write_all(bytes).await
    }

    /// Makes the file durable and renames it to its final name.
    pub(crate) async fn finish(mut self) -> io::Result<PathBuf> {
        self.file.flush().await?;
        self.file.sync_all().await?;
        if let Some(unfinished) = &self.unfinished.0 {
            tokio::fs::rename(unfinished, &self.path).await?;
        }
        self.unfinished.0 = None;
        if let Some(dir) = self.path.parent() {
            // The directory is synced as well, to make the new name durable.
            tokio::fs::File::open(dir).await?.sync_all().await?;
        }
        Ok(self.path.clone())
    }
}

/// Returns how many bytes are available to this process on the disk that holds `dir`. On non-Unix systems the
/// amount is unknown and treated as unlimited.
///
/// # Errors
///
/// Returns an error if the operating system query fails.
pub fn free_space(dir: &Path) -> io::Result<u64> {
    #[cfg(unix)]
    {
        let found = rustix::fs::statvfs(dir)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }
    #[cfg(not(unix))]
    {
        let _ = dir;
        Ok(u64::MAX)
    }
}

/// The file name of a snapshot's database, as in etcd.
#[must_use]
pub fn file_name(index: LogIndex) -> String {
    format!("{index:016x}.snap.db")
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;
    use std::time::Duration;

    use http_body_util::BodyExt;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    fn throttle(bytes_per_sec: u64) -> Option<Arc<Mutex<Throttle>>> {
        NonZeroU64::new(bytes_per_sec).map(|limit| Arc::new(Mutex::new(Throttle::new(limit))))
    }

    /// Sends a database of `len` bytes and returns how long that takes.
    async fn time_of(len: u64, throttle: Option<Arc<Mutex<Throttle>>>) -> Duration {
        let begin = Instant::now();
        let database = Box::pin(tokio::io::repeat(7).take(len));
        let upload = SnapshotUpload::new(Bytes::from_static(b"head"), database, len, throttle);
        let body = upload.collect().await.unwrap().to_bytes();
        assert_eq!(body.len() as u64, len + 4);
        begin.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_is_sent_at_the_rate_after_one_burst() {
        let (rate, len) = (1 << 20, 10 << 20);
        let took = time_of(len, throttle(rate)).await;
        let (least, most) = (Duration::from_secs_f64(10.0 - 1.0 / 16.0), Duration::from_secs_f64(10.01));
        assert!((least..most).contains(&took), "{took:?}");
        assert!(time_of(len, None).await < Duration::from_millis(1));
    }

    #[tokio::test(start_paused = true)]
    async fn snapshots_to_several_peers_share_the_rate() {
        let throttle = throttle(1 << 20);
        let (one, two) = tokio::join!(time_of(4 << 20, throttle.clone()), time_of(4 << 20, throttle));
        for took in [one, two] {
            assert!((Duration::from_millis(7_800)..Duration::from_millis(8_010)).contains(&took), "{took:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_very_slow_snapshot_is_sent_in_frequent_small_chunks() {
        let (len, database) = (2_000, Box::pin(tokio::io::repeat(7).take(2_000)));
        let mut upload = SnapshotUpload::new(Bytes::new(), database, len, throttle(1_000));
        let mut last = Instant::now();
        while let Some(piece) = upload.frame().await {
            piece.unwrap();
            assert!(last.elapsed() <= Duration::from_millis(70), "{:?}", last.elapsed());
            last = Instant::now();
        }
    }
}
