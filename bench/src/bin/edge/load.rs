//! The load of one server with many connections. It prints a JSON line with the results.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use dunlin_bench::channels::{self, ClientsPlan, publish};
use dunlin_bench::dialect::{Dialect, Transport};
use dunlin_bench::engine::Engine;
use dunlin_bench::game::GamePlan;
use dunlin_bench::kernel::Meters;
use dunlin_bench::tls;
use dunlin_bench::work::{broadcast, churn, detect, echo, idle, members, who};

/// The server and its load.
#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Address of the server, or those of its nodes, which connections take in turn.
    #[arg(long, required = true)]
    target: Vec<SocketAddr>,
    /// Transport of the packets.
    #[arg(long, value_enum, default_value = "ws")]
    transport: Transport,
    /// The server returns packets unchanged, without the protocol.
    #[arg(long)]
    raw: bool,
    /// The clients can resume their sessions.
    #[arg(long)]
    resume: bool,
    /// The clients use TLS, and trust the certificate in this file.
    #[arg(long)]
    tls: Option<PathBuf>,
    /// Process ids of the server, for its processor time and memory. With several processes their sums count.
    #[arg(long, required = true)]
    pid: Vec<u32>,
    /// The first process is a gate for the others. The load starts after it forwards to each of them.
    #[arg(long)]
    forwards: bool,
    /// Timeout for the run in seconds.
    #[arg(long, default_value_t = 120)]
    limit_s: u64,
    #[command(subcommand)]
    work: Work,
}

#[derive(Debug, Subcommand)]
enum Work {
    /// Requests with their responses.
    Echo(echo::EchoPlan),
    /// Memory of idle connections.
    Idle(idle::IdlePlan),
    /// Memory of clients in groups.
    Members(members::MembersPlan),
    /// Broadcasts to a group.
    Broadcast(broadcast::BroadcastPlan),
    /// Connections that are opened and closed.
    Churn(churn::ChurnPlan),
    /// A backend behind the gate that is killed or paused.
    Detect(detect::DetectPlan),
    /// Publishes to channels by the server API.
    Publish(publish::PublishPlan),
    /// Subscribers that have missed items.
    Recover(ClientsPlan),
    /// Memory of channels with one member.
    Channels(ClientsPlan),
    /// Memory of the subscribers of one channel, with their connections.
    Subscribers(ClientsPlan),
    /// Calls, ticks and pushes of a game server.
    Game(GamePlan),
}

/// Runs the load and prints its results.
pub(super) fn run(arguments: &Arguments) -> Result<()> {
    let dialect = Dialect { transport: arguments.transport, is_raw: arguments.raw };
    let backends = if arguments.forwards { arguments.pid.get(1..).unwrap_or_default() } else { &[] };
    who::wait_for(arguments.target[0], dialect, backends)?;

    let mut engine = Engine::new(arguments.target[0], dialect, Duration::from_secs(arguments.limit_s))?;
    engine.targets.clone_from(&arguments.target);
    engine.resumes = arguments.resume;
    if let Some(certificate) = &arguments.tls {
        engine.tls = Some(Arc::new(tls::trust(Some(certificate))?));
    }

    let meters = Meters::new(&arguments.pid);
    let report = match arguments.work {
        Work::Echo(plan) => echo::run(&mut engine, &meters, plan),
        Work::Idle(plan) => idle::run(&mut engine, &meters, plan),
        Work::Members(plan) => members::run(&mut engine, &meters, plan),
        Work::Broadcast(plan) => broadcast::run(&mut engine, &meters, plan),
        Work::Churn(plan) => churn::run(&mut engine, &meters, plan),
        Work::Detect(plan) => detect::run(&mut engine, backends, plan),
        Work::Publish(ref plan) => publish::run(&mut engine, &meters, plan),
        Work::Recover(ref plan) => channels::recover(&mut engine, &meters, plan),
        Work::Channels(ref plan) => channels::memory(&mut engine, &meters, plan),
        Work::Subscribers(ref plan) => channels::idle(&mut engine, &meters, plan),
        Work::Game(ref plan) => plan.run(&mut engine, &meters),
    }?;

    report.print()
}
