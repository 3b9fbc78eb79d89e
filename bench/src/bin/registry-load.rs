//! The load of a group of members. It prints a JSON line with the results.

use anyhow::{Result, bail};
use clap::{Parser, Subcommand, ValueEnum};
use dunlin_bench::registry::clients::{Dunlin, Http, Watching};
use dunlin_bench::registry::{Target, requests, watches};
use dunlin_bench::report::{Report, print_within};
use dunlin_etcd::client::Etcd;

#[derive(Debug, Parser)]
struct Arguments {
    /// Kind of the members.
    #[arg(long, value_enum, default_value = "dunlin")]
    side: Name,
    #[command(flatten)]
    target: Target,
    /// Timeout for the run in seconds.
    #[arg(long, default_value_t = 60)]
    limit_s: u64,
    #[command(subcommand)]
    work: Work,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Name {
    /// dunlin's.
    Dunlin,
    /// etcd's.
    Etcd,
    /// Any with the HTTP routes of etcd's raftexample.
    Http,
}

#[derive(Debug, Clone, Copy, Subcommand)]
enum Work {
    /// Puts or gets.
    Requests(requests::RequestsPlan),
    /// Watchers of one key.
    Watches(watches::WatchesPlan),
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(print_within(arguments.limit_s, run(&arguments)))
}

async fn run(arguments: &Arguments) -> Result<Report> {
    match arguments.side {
        Name::Dunlin => drive::<Dunlin>(arguments).await,
        Name::Etcd => drive::<Etcd>(arguments).await,
        Name::Http => match arguments.work {
            Work::Requests(plan) => requests::run::<Http>(&arguments.target, plan).await,
            Work::Watches(_) => bail!("these members have no watches"),
        },
    }
}

async fn drive<C: Watching>(arguments: &Arguments) -> Result<Report> {
    match arguments.work {
        Work::Requests(plan) => requests::run::<C>(&arguments.target, plan).await,
        Work::Watches(plan) => watches::run::<C>(&arguments.target, plan).await,
    }
}
