//! Reads one of a peer's streams, and redials whenever it ends.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_http::ResponseBody;
use dunlin_net::Backoff;
use http::Uri;
use http_body_util::BodyExt;

use super::headers::{self, PeerRejection};
use super::link::Link;
use crate::codec::{MessageDecoder, MessageStreamError, MsgAppDecoder, MsgAppError, StreamEnds, StreamEvent};
use crate::core::{Channel, StreamKind};
use crate::limits::REJECTION_LEN_MAX;
use crate::logged::Logged;

/// Why a stream ended or failed to open.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("the stream request failed")]
    Dial(#[source] dunlin_http::Error),
    #[error("the peer rejected the stream")]
    Rejected(#[source] PeerRejection),
    #[error("the stream's connection failed")]
    Broken(#[source] dunlin_http::Error),
    #[error("the message stream is invalid")]
    Message(#[from] MessageStreamError),
    #[error("the msgapp stream is invalid")]
    MsgApp(#[from] MsgAppError),
    /// The peer ended the stream. It does so when it stops, and when this node opens the stream a second
    /// time.
    #[error("the peer ended the stream")]
    Ended,
}

/// Reads the stream until the peer is stopped.
pub(crate) async fn run(link: Arc<Link>, kind: StreamKind) {
    let mut backoff = Backoff::new(link.node.config.redial_pause_min, link.node.config.redial_pause_max);
    let stop = link.stop.clone();
    let reading = async {
        loop {
            let url = link.url();
            let end = read_once(&link, kind, &url, &mut backoff).await;
            record_end(&link, kind, &url, &end);
            tokio::time::sleep(backoff.pause(fastrand::f64())).await;
        }
    };
    stop.run_until_cancelled(reading).await;
}

/// Records why the stream ended in the peer's status.
fn record_end(link: &Link, kind: StreamKind, url: &Uri, end: &StreamEnd) {
    let channel = Channel::Reader(kind);
    let reason = chain(end);
    match end {
        StreamEnd::Ended => link.stopped_reading(kind),
        StreamEnd::Rejected(PeerRejection::UnsupportedStream(_)) => link.url_failed(url),
        _ => {
            link.url_failed(url);
            link.record_reader_status(kind, Err(&reason));
        }
    }

    if let StreamEnd::Rejected(PeerRejection::Removed) = end {
        link.node.handle_own_removal(link.id);
    }
    tracing::debug!(peer = %Logged(link.id), %channel, %url, reason, "stream ended; reconnecting");
}

async fn read_once(link: &Arc<Link>, kind: StreamKind, url: &Uri, backoff: &mut Backoff) -> StreamEnd {
    match open(link, kind, url).await {
        Ok(body) => {
            backoff.reset();
            link.record_reader_status(kind, Ok(()));
            read_all(link, kind, body).await
        }
        Err(end) => end,
    }
}

async fn open(link: &Link, kind: StreamKind, url: &Uri) -> Result<ResponseBody, StreamEnd> {
    let request = headers::stream(&link.node, url, kind, link.id);
    let response = link.clients.streams.round_trip(request).await.map_err(StreamEnd::Dial)?;
    let (head, body) = response.into_parts();
    if head.status == http::StatusCode::OK {
        let result = headers::stream_result(&link.node, kind, head.status, &head.headers, &[]);
        result.map_err(StreamEnd::Rejected)?;
        return Ok(body);
    }

    let text = read_body_prefix(body).await;
    match headers::stream_result(&link.node, kind, head.status, &head.headers, &text) {
        Err(rejection) => Err(StreamEnd::Rejected(rejection)),
        // This doesn't happen, because `stream_result` accepts no other status than 200.
        Ok(()) => Err(StreamEnd::Ended),
    }
}

/// Reads up to [`REJECTION_LEN_MAX`] bytes of a response body, enough to identify the reason for a rejection.
pub(crate) async fn read_body_prefix(mut body: ResponseBody) -> Vec<u8> {
    let mut text = Vec::new();
    while text.len() < REJECTION_LEN_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        let data = frame.into_data().unwrap_or_default();
        text.extend_from_slice(data.get(..REJECTION_LEN_MAX - text.len()).unwrap_or(&data));
    }
    text
}

enum Decoder {
    MsgApp(MsgAppDecoder),
    Message(MessageDecoder),
}

impl Decoder {
    fn decode(&mut self, input: &mut &[u8]) -> Result<Option<StreamEvent>, StreamEnd> {
        Ok(match self {
            Self::MsgApp(decoder) => decoder.decode(input)?,
            Self::Message(decoder) => decoder.decode(input)?,
        })
    }
}

async fn read_all(link: &Link, kind: StreamKind, mut body: ResponseBody) -> StreamEnd {
    let limits = link.node.config.limits;
    let mut decoder = match kind {
        StreamKind::MsgApp => {
            let ends = StreamEnds { from: link.id.0, to: link.node.config.id.0 };
            Decoder::MsgApp(MsgAppDecoder::new(ends, limits))
        }
        StreamKind::Message => Decoder::Message(MessageDecoder::new(limits)),
    };
    loop {
        let bytes = match next(&mut body).await {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return StreamEnd::Ended,
            Err(error) => return StreamEnd::Broken(error),
        };
        link.traffic.received(bytes.len());

        let now = Instant::now();
        let mut input = &bytes[..];
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(StreamEvent::Message(message))) => {
                    link.node.handle_streamed(now, link, message);
                }
                Ok(Some(StreamEvent::LinkHeartbeat)) => {}
                Ok(None) => break,
                Err(end) => return end,
            }
        }
    }
}

async fn next(body: &mut ResponseBody) -> Result<Option<Bytes>, dunlin_http::Error> {
    loop {
        match std::future::poll_fn(|cx| http_body::Body::poll_frame(Pin::new(body), cx)).await {
            None => return Ok(None),
            Some(frame) => {
                if let Ok(data) = frame?.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}
