//! A link that sends length-prefixed batches instead of using gRPC.
//!
//! For the small batches of a game, HTTP/2 and its tasks cost as much as the kernel does.

use std::io;

use dunlin_cluster_proto::frame::{Answer, Batch, FrameMessage, Outcome, Refusal};
use futures_util::{Stream, StreamExt as _, stream};
use prost::Message as _;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::codec::LengthDelimitedCodec;

use super::exchange::{Batches, Cause};
use crate::limits::{BATCH_LEN_MAX, HELLO_TIMEOUT, MESSAGE_LEN_MAX};
use crate::net::Io;

/// A framed link's first byte: the most significant byte of a small length. No HTTP request starts with it.
pub(crate) const FRAMED_FIRST_BYTE: u8 = 0;

/// The sending half of a connection.
pub(super) struct Writer {
    io: tokio::io::WriteHalf<Box<dyn Io>>,
    /// Closed when the receiving half is dropped.
    reader: oneshot::Receiver<()>,
}

/// Splits a connection into its incoming batches and its sending half.
pub(super) fn split(io: Box<dyn Io>) -> (Batches, Writer) {
    let (reader, writer) = tokio::io::split(io);
    let (alive, ended) = oneshot::channel();
    let messages = LengthDelimitedCodec::builder().max_frame_length(MESSAGE_LEN_MAX).new_read(reader);
    let batches = messages.map(move |message| {
        let _alive = &alive;
        Ok(Batch::read(message?.freeze())?)
    });
    (Box::pin(batches), Writer { io: writer, reader: ended })
}

/// Whether the received bytes are not a batch, such as an HTTP proxy's error response.
pub(super) fn is_other_protocol(cause: &Cause) -> bool {
    let kind = cause.downcast_ref().map(io::Error::kind);
    // The codec uses these kinds for an oversized length and for a truncated batch.
    matches!(kind, None | Some(io::ErrorKind::InvalidData | io::ErrorKind::Other))
}

impl Writer {
    /// Sends batches until they end, or the receiving half is dropped.
    pub(super) async fn send(self, batches: impl Stream<Item = Batch> + Unpin) {
        let Self { io, reader } = self;
        tokio::select! {
            biased;
            _ = reader => {}
            // The receiving half notices a broken connection, or its silence.
            _ = write_all(io, batches) => {}
        }
    }

    /// Rejects the link, sending the reason.
    pub(super) async fn reject(self, reason: &str) {
        let rejection = Refusal { message: reason.to_owned(), ..Refusal::default() };
        let frames = vec![Answer { id: 0, outcome: Some(Outcome::Refusal(rejection)) }.into()];
        // The other node may have disconnected.
        timeout(HELLO_TIMEOUT, write_all(self.io, stream::iter([Batch { frames }]))).await.ok();
    }
}

/// Returns the reason if a link's first batch is a rejection.
pub(super) fn rejection(first: &Batch) -> Option<&str> {
    let Some(FrameMessage::Answer(response)) = &first.frames.first()?.message else { return None };
    let Some(Outcome::Refusal(rejection)) = &response.outcome else { return None };
    Some(&rejection.message)
}

async fn write_all(
    mut io: impl AsyncWrite + Unpin,
    mut batches: impl Stream<Item = Batch> + Unpin,
) -> io::Result<()> {
    let mut bytes = Vec::new();
    while let Some(batch) = batches.next().await {
        let len = u32::try_from(batch.encoded_len()).map_err(io::Error::other)?;
        bytes.extend(len.to_be_bytes());
        batch.encode_raw(&mut bytes);
        drop(batch);
        io.write_all(&bytes).await?;
        io.flush().await?;
        bytes.clear();
        bytes.shrink_to(2 * BATCH_LEN_MAX);
    }
    io.shutdown().await
}
