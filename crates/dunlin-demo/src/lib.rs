//! The demo: a three-node cluster in one process, a room that all clients share, and a web page for breaking
//! the cluster.
//!
//! - `pond.rs` is the server to learn from; the page shows its source. `pages.rs` serves the page, whose
//!   messages are in `messages.rs`.
//! - `nodes.rs` runs the three nodes over a network whose links can be cut (`network.rs`). `ports.rs` picks
//!   their ports.
//! - `bots.rs` and `swimmer.rs` are the clients that swim in the pond.
//! - `lab.rs` injects the faults that the page requests (`routes.rs`): it kills nodes, cuts links, drains
//!   nodes, and adds a client that stops reading (`slow_client.rs`, `valve.rs`).
//! - `ledger.rs` and `checker.rs` verify that no request or session is lost. `snapshot.rs` and `events.rs`
//!   report all this to the page.

mod args;
mod bots;
mod checker;
mod events;
mod lab;
mod ledger;
mod messages;
mod network;
mod nodes;
mod pages;
mod pond;
mod ports;
mod routes;
mod slow_client;
mod snapshot;
mod swimmer;
mod valve;

use std::fmt;
use std::io::{Write, stderr, stdout};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use dunlin_admin::{Admin, AdminConfig};
use dunlin_net::connectable;
use futures_util::future::try_join_all;
use socket2::Socket;
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::sleep;

pub use self::args::DemoArgs;
use self::bots::Bots;
use self::lab::Lab;
use self::nodes::{NAMES, Nodes};

/// Maximum attempts to remove the directory at shutdown, since threads may still be writing to it.
const REMOVALS_MAX: usize = 20;
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// Address of the cluster page if the default address is in use.
const ADMIN_ADDR_ANY: &str = "127.0.0.1:0";

/// Prints the demo's addresses, in color if `is_styled`, and serves until Ctrl-C or SIGTERM.
///
/// The shard threads serve clients, and the bots have their own thread. Links and voters run on the caller's
/// runtime.
///
/// # Errors
///
/// Fails if an address cannot be bound. The error suggests a fix.
///
/// # Cancel safety
///
/// Dropping the future stops everything immediately, and may leave a temporary directory behind.
pub async fn run(args: &DemoArgs, is_styled: bool) -> anyhow::Result<()> {
    let demo = Demo::start(args).await?;
    let banner = Banner { demo: &demo, is_styled };
    // Keep serving even if nothing reads standard output.
    write!(stdout(), "{banner}").and_then(|()| stdout().flush()).ok();
    demo.run().await
}

/// A running demo. Dropping it stops everything immediately.
struct Demo {
    lab: Arc<Lab>,
    /// The gates' client addresses.
    gates: Arc<[SocketAddr]>,
    /// The default address, if another program uses it.
    taken: Option<SocketAddr>,
    /// Sockets that reserve the gates' ports while a node is down.
    _kept: Vec<Socket>,
    /// Number of bots.
    bots: u16,
    /// The running bots, which end with the demo.
    running_bots: Bots,
    /// The task that sends snapshots to pages.
    snapshots: JoinSet<()>,
    /// The directory that holds the voters' logs.
    dir: Option<TempDir>,
}

impl Demo {
    /// Starts the nodes and the bots.
    ///
    /// # Errors
    ///
    /// Fails if an address cannot be bound. The error suggests a fix.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops everything, and may leave a temporary directory behind.
    async fn start(args: &DemoArgs) -> anyhow::Result<Self> {
        let found = ports::find(args.addr, NAMES.len())?;
        let dir =
            TempDir::with_prefix("dunlin-demo-").context("cannot create a directory for the voters' logs")?;
        let origin = ports::origins(&found.addrs);
        let admin = start_admin(args.addr).await;
        let nodes = Nodes::new(&found.addrs, dir.path().to_owned(), origin, admin)
            .context("no free port for a node")?;

        // Anything started from here on stops with the demo.
        let mut demo = Self {
            lab: Lab::new(nodes),
            gates: found.addrs.iter().copied().map(connectable).collect(),
            taken: found.taken,
            _kept: found.kept,
            bots: args.bots,
            running_bots: Bots::default(),
            snapshots: JoinSet::new(),
            dir: Some(dir),
        };

        let lab = &demo.lab;
        try_join_all((0..NAMES.len()).map(|index| lab.start(index))).await?;
        lab.events.add(format!("{} are up", NAMES.join(", ")));
        warn_about_open_addresses(&found.addrs);

        demo.snapshots.spawn(snapshot::send_snapshots(lab.clone()));
        demo.running_bots =
            Bots::send(&demo.gates, args.bots, &lab.checker).context("cannot start the bots")?;
        Ok(demo)
    }

    /// Serves until Ctrl-C or SIGTERM.
    ///
    /// # Errors
    ///
    /// Fails if a signal handler cannot be installed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops everything immediately.
    async fn run(mut self) -> anyhow::Result<()> {
        let why = "cannot install signal handlers";
        let mut interrupt = signal(SignalKind::interrupt()).context(why)?;
        let mut terminate = signal(SignalKind::terminate()).context(why)?;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        self.end().await;
        Ok(())
    }

    /// Stops everything and removes the directory.
    async fn end(&mut self) {
        self.snapshots.abort_all();
        self.running_bots.end();
        self.lab.end();
        let Some(dir) = self.dir.take() else { return };
        for _ in 0..REMOVALS_MAX {
            // The voters keep writing until they have shut down.
            sleep(REMOVAL_PAUSE).await;
            if std::fs::remove_dir_all(dir.path()).is_ok() {
                break;
            }
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.lab.end();
    }
}

/// Starts the cluster page, on loopback only. The demo runs even if this fails.
async fn start_admin(asked: Option<SocketAddr>) -> Option<Admin> {
    let any = asked.is_some_and(|addr| addr.port() == 0);
    if !any && let Ok(admin) = Admin::start(AdminConfig::new(AdminConfig::DEFAULT_ADDR)).await {
        return Some(admin);
    }
    match Admin::start(AdminConfig::new(ADMIN_ADDR_ANY)).await {
        Ok(admin) => Some(admin),
        Err(error) => {
            tracing::warn!(%error, "cannot start the cluster page");
            None
        }
    }
}

fn warn_about_open_addresses(addrs: &[SocketAddr]) {
    for addr in addrs.iter().filter(|addr| !addr.ip().is_loopback()).take(1) {
        // Printed at every log level.
        writeln!(stderr(), "warning: other machines can connect to {addr}, and the demo has no login").ok();
    }
}

/// The text that is printed when the demo is ready.
struct Banner<'a> {
    demo: &'a Demo,
    is_styled: bool,
}

impl fmt::Display for Banner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let style = |code| if self.is_styled { code } else { "" };
        let bold = style("\x1b[1m");
        let dim = style("\x1b[2m");
        let link = style("\x1b[1;36m");
        let plain = style("\x1b[0m");

        let Demo { gates, taken, bots, .. } = self.demo;
        let tadpoles = match bots {
            0 => "no bots".to_owned(),
            1 => "one bot swims there".to_owned(),
            bots => format!("{bots} bots swim there"),
        };

        writeln!(f)?;
        writeln!(
            f,
            "  {bold}dunlin{plain} {dim}{}{plain}   three nodes, one pond",
            env!("CARGO_PKG_VERSION")
        )?;
        writeln!(f)?;

        for (index, (name, addr)) in NAMES.iter().zip(gates.iter()).enumerate() {
            let word = if index == 0 { "open" } else { "    " };
            writeln!(f, "  {word}   {link}http://{addr}/{plain}   {dim}{name}{plain}")?;
        }
        writeln!(f, "         {tadpoles}; a second tab connects to another node")?;
        if let (Some(taken), Some(addr)) = (taken, gates.first()) {
            let taken = taken.port();
            let port = addr.port();
            writeln!(f, "         {dim}port {taken} is in use, so the first port is {port}{plain}")?;
        }

        if let Some(addr) = self.demo.lab.nodes.admin_addr() {
            writeln!(f, "  look   {link}http://{addr}/admin/{plain}   {dim}the cluster page{plain}")?;
        }
        writeln!(f, "  try    Kill leader, Cut a link, Restart my gate, Slow client; four counters stay 0")?;
        writeln!(f, "  next   {bold}cargo test --workspace{plain}")?;
        writeln!(f, "  stop   Ctrl-C")?;
        writeln!(f)
    }
}

#[cfg(test)]
mod tests;
