//! Nodes whose registry is a cluster of etcd's, set up by a configuration file as an operator would do it.
//!
//! A gate without services and a backend must find each other, even after the servers have restarted and the
//! backend was replaced: once without authentication, and once over mutual TLS with a user that has only the
//! permissions in the documentation.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::servers::{Cluster, Server};
use crate::lab::{Process, free_addrs, output, wait_until};
use crate::table::{Cell, Outcome, Row};

/// Time in which a node must start and be found: it waits for a leader, and other nodes for its record.
const FOUND_TIME: Duration = Duration::from_secs(40);

/// Timeout for a command.
const COMMAND_TIME: Duration = Duration::from_secs(20);

/// Password of the user `pond`.
const PASSWORD: &str = "correct horse";

/// Requests that create a user with all permissions, which etcd requires, and a user for keys that begin with
/// `/pond/`. Keys are in base64.
const USERS: [(&str, &str); 8] = [
    ("/v3/auth/user/add", r#"{"name":"root","password":"battery staple"}"#),
    ("/v3/auth/role/add", r#"{"name":"root"}"#),
    ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("/v3/auth/user/add", r#"{"name":"pond","password":"correct horse"}"#),
    ("/v3/auth/role/add", r#"{"name":"pond"}"#),
    (
        "/v3/auth/role/grant",
        r#"{"name":"pond","perm":{"permType":"READWRITE","key":"L3BvbmQv","range_end":"L3BvbmQw"}}"#,
    ),
    ("/v3/auth/user/grant", r#"{"user":"pond","role":"pond"}"#),
    ("/v3/auth/enable", "{}"),
];

/// The programs under test.
#[derive(Debug, Clone)]
pub(super) struct Programs {
    /// A node with services.
    pub(super) node: PathBuf,
    /// The command `dunlin`, with tools for clusters.
    pub(super) dunlin: PathBuf,
}

/// A cluster of etcd's, and the file that configures all nodes.
struct Deployment {
    programs: Programs,
    config: PathBuf,
    cluster: Cluster,
}

/// A row for each way to protect a cluster.
pub(super) fn rows(server: &Server, programs: &Programs, dir: &Path) -> Vec<Row> {
    let row = |name: &str, is_protected| {
        let cells = match Deployment::start(server, programs, &dir.join(name), is_protected) {
            Ok(deployment) => deployment.check(),
            Err(error) => vec![cell("starts", Err(error))],
        };
        Row::new(&server.name(), name, cells)
    };
    vec![row("nodes", false), row("nodes, user, TLS", true)]
}

fn cell(claim: &str, result: Result<()>) -> Cell {
    Cell::new(claim, result.map_or_else(|error| Outcome::Failed(format!("{error:#}")), |()| Outcome::Passed))
}

impl Deployment {
    fn start(server: &Server, programs: &Programs, dir: &Path, is_protected: bool) -> Result<Self> {
        let certificates = dir.join("certificates");
        fs::create_dir_all(&certificates).with_context(|| format!("cannot create {}", dir.display()))?;

        let mut more = String::new();
        if is_protected {
            let mut command = Command::new(&programs.dunlin);
            command.arg("certs").arg(&certificates);
            output(command, COMMAND_TIME)?;
            let password = certificates.join("password");
            fs::write(&password, format!("{PASSWORD}\n")).context("cannot write the password")?;
            let file = |name: &str| certificates.join(name).display().to_string();
            more = format!(
                "prefix = '/pond/'\nuser = 'pond'\npassword_file = '{}'\n[cluster.etcd.tls]\nauthority = '{}'\ncertificate = '{}'\nkey = '{}'\n",
                password.display(),
                file("ca.pem"),
                file("node.pem"),
                file("node.key"),
            );
        }

        let cluster = Cluster::start_all(server, dir, is_protected.then_some(&*certificates))?;
        let urls = if is_protected { cluster.secure_urls() } else { cluster.urls() };
        if is_protected {
            USERS.iter().try_for_each(|(path, body)| cluster.request(path, body))?;
        }

        let config = dir.join("node.toml");
        let text = format!("[admin]\nlisten = 'off'\n[cluster.etcd]\nmembers = {urls:?}\n{more}");
        fs::write(&config, text).with_context(|| format!("cannot write {}", config.display()))?;
        Ok(Self { programs: programs.clone(), config, cluster })
    }

    fn check(mut self) -> Vec<Cell> {
        let started = free_addrs().and_then(|[clients, gate, one, two]| {
            let nodes = (self.node("gate", gate, Some(clients))?, self.node("one", one, None)?);
            Ok((clients, two, nodes))
        });
        let (clients, addr, (_gate, one)) = match started {
            Ok(started) => started,
            Err(error) => return vec![cell("finds", Err(error))],
        };
        let found = self.wait_served(clients);
        let commands = self.check_commands();
        let replaced = self.restart_servers().and_then(|()| {
            drop(one);
            let _two = self.node("two", addr, None)?;
            self.wait_served(clients)
        });
        vec![cell("finds", found), cell("commands", commands), cell("restarts", replaced)]
    }

    /// Starts a node: a gate if it has an address for clients, otherwise a backend.
    fn node(&self, name: &str, addr: SocketAddr, clients: Option<SocketAddr>) -> Result<Process> {
        let mut command = Command::new(&self.programs.node);
        command.arg("serve").arg("--config").arg(&self.config);
        command.args(["--set", &format!("node.name={name}"), "--set", &format!("cluster.listen={addr}")]);
        if let Some(clients) = clients {
            command.args(["--set", &format!("clients.listen={clients}"), "--set", "node.services=[]"]);
        }
        Process::start(name, command, &self.config.with_file_name(format!("{name}.log")))
    }

    /// Waits until a backend serves a request of a client of the gate.
    fn wait_served(&self, clients: SocketAddr) -> Result<()> {
        wait_until("a backend serves a client of the gate", FOUND_TIME, || {
            let mut call = Command::new(&self.programs.dunlin);
            let join = r#"{"room":"pond","name":"ann"}"#;
            call.args(["client", &format!("ws://{clients}"), "request", "Chat.join", join]);
            output(call, COMMAND_TIME).ok().map(drop)
        })
    }

    /// Checks the commands for a cluster with the settings of a node.
    fn check_commands(&self) -> Result<()> {
        let run = |arguments: &[&str]| {
            let mut command = Command::new(&self.programs.dunlin);
            command.args(arguments).arg("--config").arg(&self.config);
            output(command, COMMAND_TIME)
        };
        let nodes = run(&["nodes"])?;
        ensure!(nodes.contains("gate") && nodes.contains("one"), "`nodes` prints {nodes}");
        run(&["kv", "put", "motd", "hello"])?;
        let value = run(&["kv", "get", "motd"])?;
        ensure!(value == "hello\n", "`kv get` prints {value}");
        ensure!(run(&["members"]).is_err(), "`members` succeeds in a cluster without voters");
        Ok(())
    }

    /// Restarts each server, then all at once.
    fn restart_servers(&mut self) -> Result<()> {
        for servers in [&[0][..], &[1], &[2], &[0, 1, 2]] {
            servers.iter().try_for_each(|index| self.cluster.kill(*index))?;
            servers.iter().try_for_each(|index| self.cluster.start(*index))?;
            servers.iter().try_for_each(|index| self.cluster.wait_listening(*index))?;
        }
        Ok(())
    }
}
