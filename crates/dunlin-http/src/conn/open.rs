//! Starts HTTP on a new socket: runs hyper's handshake and spawns the connection task.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::Poll;

use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::time::{Sleep, sleep, timeout};

use super::io::{MeteredIo, Slot};
use super::{Conn, ConnOwner, Sender};
use crate::body::Upload;
use crate::config::{Protocol, Settings};
use crate::dial::BoxIo;
use crate::error::{Error, kind_of};
use crate::limits::{GOODBYE_TIMEOUT, HTTP2_STREAMS_BEFORE_SETTINGS};
use crate::stats::CloseCause;

/// Room for a body chunk in the HTTP/1 read buffer, on top of the maximum header size.
const READ_BUF_LEN_MIN: usize = 64 * 1024;

/// Performs the HTTP handshake on a socket, and spawns the connection task on the current runtime.
pub(crate) async fn open(
    io: BoxIo,
    conn: &Arc<Conn>,
    owner: Weak<dyn ConnOwner>,
    settings: &Settings,
) -> Result<Sender, Error> {
    let slot = Slot::new(conn.clone(), owner.clone());
    let is_http1 = conn.info.protocol == Protocol::Http1;
    let io = TokioIo::new(MeteredIo::new(io, slot, is_http1));
    let opened = if is_http1 {
        open_http1(io, conn, settings).await
    } else {
        open_http2(io, conn, owner, settings).await
    };
    opened.map_err(|error| Error::from_hyper(error).with_target(&conn.info.key))
}

/// Maximum number of bytes that an HTTP/1 connection reads before it parses them.
pub(crate) fn read_buf_len_max(settings: &Settings) -> usize {
    settings.max_response_header_bytes.saturating_add(READ_BUF_LEN_MIN)
}

async fn open_http1(
    io: TokioIo<MeteredIo>,
    conn: &Arc<Conn>,
    settings: &Settings,
) -> Result<Sender, hyper::Error> {
    let mut builder = http1::Builder::new();
    builder.max_header_size(settings.max_response_header_bytes).max_buf_size(read_buf_len_max(settings));
    builder.allow_obsolete_multiline_headers_in_responses(true);
    if let Some(max) = settings.max_response_headers {
        builder.max_headers(max.get());
    }

    let (sender, connection) = builder.handshake::<_, Upload>(io).await?;
    let ending = conn.clone();
    let task = async move {
        // The socket is dropped at the end of this block, so the cause is set before the slot is freed.
        let mut connection = pin!(connection.with_upgrades());
        let connection = poll_fn(|cx| {
            ending.meter.begin_poll();
            connection.as_mut().poll(cx)
        });
        if let Some(result) = run(&ending, pin!(connection)).await {
            ended(&ending, &result);
        }
    };

    spawn(conn, task);
    Ok(Sender::Http1(sender))
}

async fn open_http2(
    io: TokioIo<MeteredIo>,
    conn: &Arc<Conn>,
    owner: Weak<dyn ConnOwner>,
    settings: &Settings,
) -> Result<Sender, hyper::Error> {
    let (sender, connection) = http2_builder(settings).handshake::<_, Upload>(io).await?;

    let ending = conn.clone();
    let task = async move {
        // hyper's half of the connection is dropped before the socket lingers.
        run_http2(&ending, connection, owner).await;
        linger(&ending).await;
    };
    spawn(conn, task);
    Ok(Sender::Http2(sender))
}

fn http2_builder(settings: &Settings) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.timer(TokioTimer::new()).initial_max_send_streams(HTTP2_STREAMS_BEFORE_SETTINGS);
    builder
        .initial_stream_window_size(settings.http2_stream_window)
        .initial_connection_window_size(settings.http2_connection_window);
    builder.max_header_list_size(u32::try_from(settings.max_response_header_bytes).unwrap_or(u32::MAX));

    if let Some(ping) = settings.http2_ping {
        builder.keep_alive_interval(ping.interval).keep_alive_timeout(ping.timeout);
        builder.keep_alive_while_idle(true);
    }
    builder
}

/// Drives an HTTP/2 connection to its end, and tells its owner whenever the limit on streams changes.
async fn run_http2(
    conn: &Arc<Conn>,
    connection: http2::Connection<TokioIo<MeteredIo>, Upload, TokioExecutor>,
    owner: Weak<dyn ConnOwner>,
) {
    let mut connection = pin!(connection);
    let mut streams_max = HTTP2_STREAMS_BEFORE_SETTINGS;
    let mut is_first_poll = true;
    let connection = poll_fn(|cx| {
        // A spawned task keeps its waker, so requests don't have to pay for registering it again.
        if std::mem::take(&mut is_first_poll) {
            conn.meter.watch_for_stall(cx);
        }

        let polled = connection.as_mut().poll(cx);
        let now_max = if conn.meter.is_stalled() { 0 } else { connection.current_max_send_streams() };
        if now_max != std::mem::replace(&mut streams_max, now_max)
            && let Some(owner) = owner.upgrade()
        {
            owner.streams_changed(conn, now_max);
        }
        polled
    });

    if let Some(result) = run(conn, pin!(connection)).await {
        ended(conn, &result);
    }

    // After a GOAWAY, one of hyper's tasks keeps the socket open for the remaining streams.
    if let Some(owner) = owner.upgrade() {
        owner.retired(conn);
    }
}

/// Waits for an HTTP/2 socket, which one of hyper's tasks owns, to close. Streams may continue after the
/// server's GOAWAY. After the client's, they only get a short grace period, even if the server isn't reading.
async fn linger(conn: &Conn) {
    while conn.cause().is_none() && !conn.is_gone() {
        conn.closing.notified().await;
    }
    let gone = async {
        while !conn.is_gone() {
            conn.closing.notified().await;
        }
    };
    if timeout(GOODBYE_TIMEOUT, gone).await.is_err() {
        conn.meter.kill();
    }
}

/// Drives a connection until it ends or a requested close times out.
async fn run(
    conn: &Conn,
    mut connection: Pin<&mut impl Future<Output = Result<(), hyper::Error>>>,
) -> Option<Result<(), hyper::Error>> {
    let mut goodbye: Option<Pin<Box<Sleep>>> = None;
    poll_fn(|cx| {
        if let Poll::Ready(result) = connection.as_mut().poll(cx) {
            return Poll::Ready(Some(result));
        }
        if !conn.is_closing.load(Ordering::Acquire) {
            return Poll::Pending;
        }

        // Once all senders are dropped, hyper shuts the connection down, and TLS or HTTP/2 notifies the
        // server. The timeout guards against a server that isn't reading.
        let goodbye = goodbye.get_or_insert_with(|| Box::pin(sleep(GOODBYE_TIMEOUT)));
        goodbye.as_mut().poll(cx).map(|()| None)
    })
    .await
}

fn spawn(conn: &Conn, task: impl Future<Output = ()> + Send + 'static) {
    let task = tokio::spawn(task);
    // Cannot fail: a connection is opened once.
    conn.task.set(task.abort_handle()).ok();
}

fn ended(conn: &Conn, result: &Result<(), hyper::Error>) {
    let Err(error) = result else {
        let is_own_end = conn.is_http1() && !conn.meter.has_read_end();
        conn.has_ended_itself.store(is_own_end, Ordering::Release);
        return;
    };
    tracing::debug!(target: "dunlin_http::conn", conn = conn.info.id, key = %conn.info.key, %error, "connection failed");
    if kind_of(error).is_timeout() {
        conn.cause.lock().get_or_insert(CloseCause::Timeout);
    }
}
