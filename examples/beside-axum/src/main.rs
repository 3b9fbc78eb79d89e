//! An axum application and a dunlin node that share one port, a login cookie and a pool.
//! `docs/beside-axum.md` explains it.

mod database;
mod proxy;
mod realtime;
#[cfg(test)]
mod tests;
mod web;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::serve::ListenerExt as _;
use dunlin::StopSignals;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::database::Database;
use self::proxy::Proxy;

/// How long a shutdown waits for running HTTP requests.
const DRAIN_TIME: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt::init();
    let mut signals = StopSignals::catch()?;
    let database = Database::new(&std::env::var("DATABASE_URL").context("set DATABASE_URL")?)?;
    let listener = TcpListener::bind("127.0.0.1:3000").await?;
    serve(listener, database, signals.first()).await
}

async fn serve(listener: TcpListener, database: Database, signal: impl Future<Output = ()>) -> Result<()> {
    let node = realtime::app(database.clone()).listen(Proxy::listener()).start().await?;
    let proxy = Proxy::new(node.addrs()[0]);
    let router = web::router(database, node.users()).route("/ws", proxy.route());

    // Nagle's algorithm would delay small pushes.
    let listener = listener.tap_io(|stream| {
        stream.set_nodelay(true).ok();
    });
    let (stop_http, http_stop) = oneshot::channel::<()>();
    let http = axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>())
        .with_graceful_shutdown(async { http_stop.await.unwrap_or_default() });
    let http = tokio::spawn(http.into_future());
    tokio::select! {
        () = signal => {}
        () = node.stop_asked() => {}
    }

    drop(stop_http);
    let drained = timeout(DRAIN_TIME, http).await;
    let stopped = node.stop().await;
    proxy.drain().await;

    ensure!(stopped.is_clean, "the node's shutdown was not clean: {stopped}");
    Ok(drained.context("HTTP requests were still running")???)
}
