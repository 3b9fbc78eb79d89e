//! A node of a cluster under load: a gate with clients and without handlers, or a backend with handlers and without clients.
//!
//! All addresses are arguments, since nodes know each other before they start. The node ends with its standard input.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use dunlin::{App, ClusterConfig, GateConfig, VoterConfig};
use dunlin_bench::handlers::{with_handlers, with_login_route, with_logins};
use dunlin_bench::serve;
use tokio::runtime::Builder;

#[derive(Debug, Parser)]
struct Arguments {
    /// Role of the node.
    #[arg(long, value_enum)]
    role: Role,
    /// Address for other nodes.
    #[arg(long)]
    node: SocketAddr,
    /// Address for clients, only of a gate.
    #[arg(long, required_if_eq("role", "gate"))]
    clients: Option<SocketAddr>,
    /// Addresses of the voters, in the order of their ids. The node is a voter if its own address is one of them.
    #[arg(long, value_delimiter = ',')]
    voters: Vec<SocketAddr>,
    /// Allow each user one session in the cluster. A gate then has the route for logins.
    #[arg(long)]
    logins: bool,
    /// Directory of a voter's log.
    #[arg(long)]
    dir: PathBuf,
    /// Shards, each a thread; 0 is one for each core.
    #[arg(long, default_value_t = 0)]
    shards: usize,
    /// Threads for everything else, such as links; 0 is one for every two cores, as of `dunlin serve`.
    #[arg(long, default_value_t = 0)]
    workers: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Clients, and no handlers.
    Gate,
    /// Handlers, and no clients.
    Backend,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let workers = match arguments.workers {
        0 => serve::workers(),
        workers => workers,
    };
    Builder::new_multi_thread().worker_threads(workers).enable_all().build()?.block_on(run(arguments))
}

async fn run(arguments: Arguments) -> Result<()> {
    let Arguments { role, node: addr, clients, voters, logins, dir, shards, .. } = arguments;

    let urls: Vec<String> = voters.iter().map(|voter| format!("http://{voter}")).collect();
    let mut config = ClusterConfig::new(addr.to_string(), addr.to_string())
        .voters((1..).zip(urls.iter().map(String::as_str)));
    if let Some((id, _)) = (1..).zip(&voters).find(|(_, voter)| **voter == addr) {
        config = config.voter(VoterConfig::new(id, dir));
    }

    let mut app = App::new()
        .cluster(config)
        .configure(GateConfig::trust_clients)
        .configure(|gate| gate.shards = shards);
    if role == Role::Backend {
        app = with_handlers(app);
    }
    if logins {
        app = with_logins(app);
        if role == Role::Gate {
            app = with_login_route(app);
        }
    }
    if let Some(clients) = clients {
        app = app.listen(clients);
    }

    let node = app.start().await.context("cannot start")?;
    serve::announce(clients.unwrap_or(addr))?;

    tokio::task::spawn_blocking(serve::wait_for_end).await?;
    // All processes of a benchmark end at the same time, without a message to each other.
    node.abort();
    Ok(())
}
