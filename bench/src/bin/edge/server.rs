//! dunlin under load: an echo and a broadcast with raw bytes, over WebSocket and TCP at one address.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use dunlin::{App, GateConfig, Listen, TlsFiles};
use dunlin_api::{HttpService, HttpServices as _};
use dunlin_bench::handlers::with_handlers;
use dunlin_bench::serve;

/// Configuration of the server.
#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Shards, each a thread; 0 is one for each core.
    #[arg(long, default_value_t = 0)]
    shards: usize,
    /// Address of the web application that handles the `BenchHttp` service.
    #[arg(long)]
    application: Option<SocketAddr>,
    /// Serve TLS with the certificate in this file.
    #[arg(long, requires = "key")]
    cert: Option<PathBuf>,
    /// File with its private key.
    #[arg(long)]
    key: Option<PathBuf>,
}

/// Forwards the `BenchHttp` service to a web application.
fn with_application(app: App, application: SocketAddr, folder: &Path) -> Result<App> {
    let secret = folder.join("secret");
    std::fs::write(&secret, dunlin_api::new_secret()?).context("cannot write the secret")?;
    let service = HttpService::new(format!("http://{application}")).secret_file(secret);
    app.http_service("BenchHttp", service).context("cannot add the HTTP service")
}

/// Serves until standard input ends.
pub(super) fn run(arguments: &Arguments) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        // Limits would slow down the clients, and the gate itself is measured.
        let app =
            App::new().configure(GateConfig::trust_clients).configure(|gate| gate.shards = arguments.shards);
        let app = with_handlers(app);
        let folder = tempfile::tempdir()?;
        let app = match arguments.application {
            Some(application) => with_application(app, application, folder.path())?,
            None => app,
        };
        let app = match arguments.cert.as_ref().zip(arguments.key.as_ref()) {
            Some((cert, key)) => app.listen(Listen::tls(addr.to_string(), TlsFiles::new(cert, key))),
            None => app.listen(addr),
        };
        let node = app.start().await.context("cannot start")?;
        serve::announce(*node.addrs().first().context("no address")?)?;
        tokio::task::spawn_blocking(serve::wait_for_end).await?;
        Ok(())
    })
}
