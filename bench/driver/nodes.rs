//! Equal nodes of the game server as processes. Each has its defaults, except for what is set here.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::Result;

use super::postgres::Postgres;
use super::programs::{Programs, Server};
use crate::lab::free_addrs;

/// The first nodes of a cluster are its voters.
const VOTERS: usize = 3;

/// A running node.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) name: String,
    /// The process, with the address for clients.
    pub(super) server: Server,
    pub(super) admin: SocketAddr,
    settings: Vec<String>,
}

impl Node {
    /// Stops the node with SIGTERM, starts it again after its exit, and waits until it is ready.
    pub(super) fn restart(&mut self, programs: &Programs) -> Result<()> {
        self.server.stop()?;
        let (command, log) = (command(programs, &self.settings), format!("{}-restarted", self.name));
        self.server = programs.start_without_waiting(command, &log, self.server.addr)?;
        self.server.wait_ready(self.admin)
    }
}

fn command(programs: &Programs, settings: &[String]) -> Command {
    serve(programs, "game-server", settings)
}

/// The command that runs a server of `edge` with these settings.
pub(super) fn serve(programs: &Programs, server: &str, settings: &[String]) -> Command {
    let mut command = programs.tied_command(programs.binary("edge"));
    command.args([server, "serve"]).args(settings.iter().flat_map(|setting| ["--set", setting]));
    command
}

/// Starts a node for each list of further settings, and waits until all are ready.
pub(super) fn start(programs: &Programs, lists: Vec<Vec<String>>) -> Result<Vec<Node>> {
    let mut nodes = Vec::new();
    for (number, mut settings) in (1..).zip(lists) {
        let (name, [clients, admin]) = (format!("node-{number}"), free_addrs()?);
        settings.push(format!("node.name={name}"));
        settings.push(format!("clients.listen={clients}"));
        settings.push(format!("admin.listen={admin}"));
        let server = programs.start_without_waiting(command(programs, &settings), &name, clients)?;
        nodes.push(Node { name, server, admin, settings });
    }
    for node in &mut nodes {
        node.server.wait_ready(node.admin)?;
    }
    Ok(nodes)
}

/// The same as one cluster.
pub(super) fn start_cluster(programs: &Programs, mut lists: Vec<Vec<String>>) -> Result<Vec<Node>> {
    let (dir, mut voters) = (programs.empty_dir("voters")?, Vec::new());
    for (id, settings) in (1..).zip(&mut lists) {
        let [addr] = free_addrs()?;
        settings.push(format!("cluster.listen={addr}"));
        if id <= VOTERS {
            voters.push(format!("cluster.voters.{id}=http://{addr}"));
            settings.push(format!("cluster.voter.id={id}"));
            settings.push(format!("cluster.voter.dir={}/{id}", dir.display()));
        }
    }
    for settings in &mut lists {
        settings.extend_from_slice(&voters);
    }
    start(programs, lists)
}

/// The same as one cluster whose registry and store are in this database.
pub(super) fn start_on_postgres(
    programs: &Programs,
    mut lists: Vec<Vec<String>>,
    database: &Postgres,
) -> Result<Vec<Node>> {
    for settings in &mut lists {
        let [addr] = free_addrs()?;
        settings.push(format!("cluster.listen={addr}"));
        settings.push("cluster.registry=postgres".to_owned());
        settings.push(format!("store.postgres_url={}", database.url()));
    }
    start(programs, lists)
}
