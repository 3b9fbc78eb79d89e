//! dunlin with channels and the server API. As `dunlin serve` it has worker threads and records metrics; it has no log.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use dunlin::{App, GateConfig};
use dunlin_admin::{Admin, AdminConfig};
use dunlin_api::{Api, ApiConfig, ServerApi as _};
use dunlin_api::{Pusher, Sse};
use dunlin_bench::channels::{HISTORY_AGE, HISTORY_COUNT, NAMESPACE};
use dunlin_bench::serve;
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_postgres::Postgres;
use tokio::runtime::Builder;

/// Configuration of the server.
#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Address of the server API.
    #[arg(long)]
    api: SocketAddr,
    /// File with its keys.
    #[arg(long)]
    keys: PathBuf,
    /// URL of the PostgreSQL database for the history. Without it the history is in memory.
    #[arg(long)]
    postgres: Option<String>,
    /// Secret of Pusher's protocol. With it the clients' port also serves that, and Server-Sent Events.
    #[arg(long)]
    entrances: Option<String>,
}

/// Serves until standard input ends.
pub(super) fn run(arguments: &Arguments) -> Result<()> {
    Builder::new_multi_thread().worker_threads(serve::workers()).enable_all().build()?.block_on(async {
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let admin = Admin::start(AdminConfig::new(addr.to_string())).await?;
        let mut app = App::new().configure(GateConfig::trust_clients).server_api().listen(addr);
        let mut rules = ChannelRules::anyone().history(HISTORY_COUNT, HISTORY_AGE);
        if let Some(url) = &arguments.postgres {
            let postgres = Postgres::new(url)?;
            postgres.prepare(true).await?;
            app = app.history_store(postgres);
            rules = rules.stored();
        }
        if let Some(secret) = &arguments.entrances {
            let pusher = Pusher::new(NAMESPACE, NAMESPACE, secret);
            app = pusher.add_to(Sse::new("/events").add_to(app))?;
        }
        let node = Arc::new(app.channels(NAMESPACE, rules).start().await.context("cannot start")?);
        admin.watch("channels", &node);
        let _api = Api::start(ApiConfig::new(arguments.api.to_string(), &arguments.keys), &node).await?;
        serve::announce(*node.addrs().first().context("no address")?)?;
        tokio::task::spawn_blocking(serve::wait_for_end).await?;
        Ok(())
    })
}
