//! The task of one lent connection: runs hyper on it, enforces its deadlines, and ends the loan.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use dunlin::internal::LentConnection;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::failure::Failure;
use super::forward::{Proxy, forward};
use super::limits::{BUFFER_LEN_MAX, TICK};
use super::link::{Link, State};
use super::progress::{Conditions, Stage, Verdict};
use super::socket::Socket;

pub(super) async fn serve(mut connection: LentConnection, proxy: Arc<Proxy>) {
    if let Err(error) = connection.attach() {
        return proxy.meter.report(Failure::Overloaded, "", Some(&error));
    }

    let state = State { may_keep_alive: connection.may_keep_alive(), ..State::default() };
    let link = Arc::new(Link { recall: connection.recall(), state: Mutex::new(state) });
    let service = service_fn(|request| forward(request, link.clone(), proxy.clone()));
    let mut http = http1::Builder::new()
        // The gate has read the head, within its own deadline.
        .header_read_timeout(None)
        .max_buf_size(BUFFER_LEN_MAX)
        // A head and a short body leave in one write, and in one TLS record.
        .writev(false)
        .serve_connection(Socket { connection, link: link.clone() }, service);

    let mut ticks = interval_at(Instant::now() + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_shut_down = false;
    let has_finished = poll_fn(|cx| {
        loop {
            if let Poll::Ready(result) = Pin::new(&mut http).poll(cx) {
                return Poll::Ready(result.is_ok());
            }
            if !is_shut_down && link.state.lock().is_returning {
                is_shut_down = true;
                Pin::new(&mut http).graceful_shutdown();
                continue;
            }

            ready!(ticks.poll_tick(cx));
            if handle_tick(&link, &proxy).is_break() {
                return Poll::Ready(false);
            }
        }
    })
    .await;

    // Otherwise, dropping the connection aborts it.
    if has_finished {
        let connection = http.into_parts().io.connection;
        if is_shut_down && !link.state.lock().is_last { connection.give_back() } else { connection.close() }
    }
}

/// Breaks if the connection must be aborted.
fn handle_tick(link: &Link, proxy: &Proxy) -> ControlFlow<()> {
    let mut state = link.state.lock();
    let conditions = Conditions {
        timeout: proxy.options.timeout,
        process: state.exchange.upstream.as_ref().map(|upstream| upstream.health()),
        is_draining: link.recall.is_draining(),
        is_overdue: link.recall.is_overdue(),
    };

    // A failure that is still here came too late for an error response.
    let unnoticed = state.exchange.failure;
    match unnoticed.map_or_else(|| state.progress.handle_tick(conditions), Verdict::Fail) {
        Verdict::Wait => {}
        Verdict::GiveBack => state.is_returning = true,
        Verdict::EndStream => state.exchange.is_stream_over = true,
        Verdict::Fail(failure) if unnoticed.is_none() && state.progress.stage == Stage::Requesting => {
            state.exchange.failure = Some(failure);
        }
        Verdict::Fail(failure) => {
            proxy.meter.report(failure, state.exchange.path(), None);
            return ControlFlow::Break(());
        }
    }
    ControlFlow::Continue(())
}
