//! A cluster under test: dunlin nodes, Go nodes, and their addresses.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::client::Client;
use super::node::{Node, TIME};
use crate::lab::free_addrs;
use crate::table::Evidence;

/// Heartbeat interval of the nodes. A node is removed after four intervals without a heartbeat.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// Interval between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts to start the Go master.
const STARTS_MAX: usize = 5;

/// A Go master that runs this long after it listens has started.
const SETTLE_TIME: Duration = Duration::from_millis(300);

/// Time after which a request is repeated.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Clients that send requests at the same time, and requests of each.
pub(super) const CLIENTS: usize = 10;
const CALLS: usize = 100;

/// Messages of one client whose order is checked.
pub(super) const ORDERED: usize = 1_000;

/// Beginning of the error for an unknown route.
pub(super) const NOT_FOUND: &str = r#"{"code":404,"#;

/// Program of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Dunlin,
    Go,
}

/// The nodes, running or not.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) master: Side,
    /// A gate with the services `Room` and `Scene`, and the only voter.
    pub(crate) dunlin: Node,
    /// Two more dunlin nodes with those services.
    pub(crate) hosts: [Node; 2],
    /// The cluster addresses of `dunlin` and `hosts`.
    pub(crate) dunlin_addrs: [SocketAddr; 3],
    /// Has the service `Game`.
    pub(crate) backend: Node,
    /// Also has the service `Game`.
    pub(crate) other_backend: Node,
    /// A gate without a service.
    pub(crate) gate: Node,
    /// The master, unless that is dunlin's node. It has no service and no clients.
    pub(crate) go_master: Node,
    dunlin_clients: SocketAddr,
    gate_clients: SocketAddr,
    go_master_addr: SocketAddr,
}

impl Cluster {
    /// A cluster without running nodes.
    ///
    /// # Errors
    ///
    /// When there are too few free ports.
    pub(crate) fn new(go: &Path, dunlin: &Path, dir: &Path, master: Side) -> Result<Self> {
        let [dunlin_addr, dunlin_clients, backend, other, gate, gate_clients, go_master, second, third] =
            free_addrs::<9>()?;

        let master_addr = if master == Side::Dunlin { dunlin_addr } else { go_master }.to_string();
        let heartbeat = HEARTBEAT.as_millis().to_string();
        let text = |args: &[&str]| args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<String>>();
        let data = dir.join("data").display().to_string();
        let voter = dunlin_addr.to_string();

        let dunlin_node = |name: &'static str, addr: SocketAddr, more: &[&str]| {
            let mut args = text(&["--name", name, "--listen", &addr.to_string()]);
            args.extend(text(&["--voter", &voter, "--heartbeat-ms", &heartbeat]));
            args.extend(text(more));
            if master == Side::Go {
                args.extend(text(&["--nano-master", &master_addr]));
            }
            Node::new(name, dunlin.to_owned(), args, dir.to_owned())
        };

        let go_node = |name: &'static str, addr: SocketAddr, more: &[&str]| {
            let (addr, heartbeat) = (addr.to_string(), format!("{heartbeat}ms"));
            let mut args = text(&["-listen", &addr, "-label", name, "-heartbeat", &heartbeat]);
            args.extend(text(more));
            Node::new(name, go.to_owned(), args, dir.to_owned())
        };

        let clients = gate_clients.to_string();
        Ok(Self {
            master,
            dunlin: dunlin_node(
                "dunlin",
                dunlin_addr,
                &["--client", &dunlin_clients.to_string(), "--dir", &data],
            ),
            hosts: [dunlin_node("second", second, &[]), dunlin_node("third", third, &[])],
            dunlin_addrs: [dunlin_addr, second, third],
            backend: go_node("backend", backend, &["-master", &master_addr, "-service", "Game"]),
            other_backend: go_node("other", other, &["-master", &master_addr, "-service", "Game"]),
            gate: go_node("gate", gate, &["-master", &master_addr, "-client", &clients]),
            go_master: go_node("master", go_master, &[]),
            dunlin_clients,
            gate_clients,
            go_master_addr: go_master,
        })
    }

    /// Starts dunlin's node, and the Go master if there is one.
    ///
    /// # Errors
    ///
    /// When one does not start.
    pub(crate) fn start(&mut self) -> Result<()> {
        if self.master == Side::Go {
            self.start_go_master()?;
        }
        self.dunlin.start(true)
    }

    /// Starts the Go master. Some attempts fail, because nano listens before it is initialized.
    ///
    /// # Errors
    ///
    /// When all attempts fail.
    pub(crate) fn start_go_master(&mut self) -> Result<()> {
        for _ in 0..STARTS_MAX {
            self.go_master.start(false)?;
            let deadline = Instant::now() + TIME;
            while self.go_master.is_running()? && Instant::now() < deadline {
                if TcpStream::connect(self.go_master_addr).is_ok() {
                    thread::sleep(SETTLE_TIME);
                    if self.go_master.is_running()? {
                        return Ok(());
                    }
                }
                thread::sleep(RETRY_INTERVAL);
            }
        }
        bail!("the Go master does not start")
    }

    /// A client of the gate of this side.
    ///
    /// # Errors
    ///
    /// When the gate does not accept it.
    pub(crate) fn client(&self, gate: Side) -> Result<Client> {
        Client::connect(match gate {
            Side::Dunlin => self.dunlin_clients,
            Side::Go => self.gate_clients,
        })
    }

    /// Repeats a request with new clients until the response matches. At first responses may be lost, because
    /// Go nodes reconnect to a restarted node after a pause. Each attempt needs a new client, because a Go
    /// gate keeps a client assigned to a node that has died.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_response(
        &self,
        gate: Side,
        route: &str,
        matches: impl Fn(&str) -> bool,
    ) -> Result<(Client, Duration)> {
        let begin = Instant::now();
        let mut last = "no response".to_owned();
        loop {
            if let Ok(mut client) = self.client(gate) {
                let id = client.request(route, "there?")?;
                match client.response(id, RESPONSE_TIME) {
                    Some(response) if matches(&response) => return Ok((client, begin.elapsed())),
                    Some(response) => last = response,
                    None => {}
                }
            }
            ensure!(begin.elapsed() < TIME, "the last response to {route}: {last}");
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Waits until a route that returns its body is served.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_echo(&self, gate: Side, route: &str) -> Result<(Client, Duration)> {
        self.wait_response(gate, route, |response| response == "there?")
    }

    /// Waits until `count` new clients of the Go gate in a row get a response: none of them is assigned to a
    /// node that has left. Go nodes learn of that later than dunlin's.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_all_served(&self, count: usize, route: &str) -> Result<()> {
        let begin = Instant::now();
        let mut row = 0;
        while row < count {
            let mut client = self.client(Side::Go)?;
            let id = client.request(route, "there?")?;
            row = if client.response(id, RESPONSE_TIME).is_some() { row + 1 } else { 0 };
            ensure!(begin.elapsed() < TIME * 2, "clients are assigned to a node that has left");
        }
        Ok(())
    }

    /// Sends requests of several clients at the same time and checks the responses. Returns the time.
    ///
    /// # Errors
    ///
    /// When a response is missing, or is for another request.
    pub(crate) fn request_many(
        &self,
        gate: Side,
        route: &str,
        count: usize,
        calls: usize,
    ) -> Result<Duration> {
        let begin = Instant::now();
        let mut clients = (0..count).map(|_| self.client(gate)).collect::<Result<Vec<_>>>()?;
        for n in 0..calls {
            let mut requests = Vec::new();
            for (index, client) in clients.iter_mut().enumerate() {
                requests.push(client.request(route, &format!("{index}/{n}"))?);
            }
            for (index, (client, id)) in clients.iter_mut().zip(requests).enumerate() {
                let response =
                    client.response(id, TIME).with_context(|| format!("no response to {index}/{n}"))?;
                ensure!(response == format!("{index}/{n}"), "the response to {index}/{n} is {response}");
            }
        }
        Ok(begin.elapsed())
    }

    /// Claim: a service behind a gate responds to several clients at the same time, and an unknown route is
    /// an error.
    ///
    /// # Errors
    ///
    /// When the claim fails.
    pub(super) fn requests(&self, gate: Side, service: &str) -> Result<Evidence> {
        let elapsed = self.request_many(gate, &format!("{service}.Echo"), CLIENTS, CALLS)?;
        let mut client = self.client(gate)?;
        let id = client.request(&format!("{service}.Nowhere"), "?")?;
        let rejection = client.response(id, TIME).context("no response for an unknown route")?;
        ensure!(rejection.starts_with(NOT_FOUND), "the response for an unknown route is {rejection}");
        let total = CLIENTS * CALLS;
        let detail = format!(
            "of {CLIENTS} clients at the same time, in {elapsed:?}; an unknown route gets {rejection}"
        );
        Ok(Evidence { count: format!("{total}/{total}"), detail })
    }
}

/// The numbers from 0 on as bodies.
pub(crate) fn bodies(count: usize) -> Vec<String> {
    (0..count).map(|n| n.to_string()).collect()
}
