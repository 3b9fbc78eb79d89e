//! Three servers of etcd's on the loopback interface.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::Client;
use crate::lab::{Process, build_go, free_addrs, output, root};

const MEMBERS: usize = 3;

/// Time in which a server must listen.
const START_TIME: Duration = Duration::from_secs(20);

/// Timeout for `etcd --version`.
const VERSION_TIME: Duration = Duration::from_secs(10);

/// The program `etcd`.
#[derive(Debug)]
pub(super) struct Server {
    program: PathBuf,
    version: String,
}

impl Server {
    /// The `etcd` of the path, or else one that is built from the module of the benchmarks.
    pub(super) fn find() -> Result<Self> {
        Self::at("etcd".into()).or_else(|_| {
            let module = root()?.join("bench/peers/go-etcd");
            Self::at(build_go(&module, "go-etcd", "go.etcd.io/etcd/server/v3")?)
        })
    }

    fn at(program: PathBuf) -> Result<Self> {
        let mut command = Command::new(&program);
        command.arg("--version");
        let text = output(command, VERSION_TIME)?;
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.with_context(|| format!("{} prints no version", program.display()))?.to_owned();
        Ok(Self { program, version })
    }

    pub(super) fn name(&self) -> String {
        format!("etcd {}", self.version)
    }
}

/// Three servers. Their processes are killed when this is dropped.
#[derive(Debug)]
pub(super) struct Cluster {
    program: PathBuf,
    dir: PathBuf,
    /// Directory with `ca.pem`, `node.pem` and `node.key`, if clients can also connect over TLS.
    certificates: Option<PathBuf>,
    peers: Vec<SocketAddr>,
    clients: Vec<SocketAddr>,
    secure_clients: Vec<SocketAddr>,
    processes: [Option<Process>; MEMBERS],
}

impl Cluster {
    /// Starts three servers without data, which also accept clients over TLS if there are certificates.
    pub(super) fn start_all(server: &Server, dir: &Path, certificates: Option<&Path>) -> Result<Self> {
        let addrs = free_addrs::<{ 3 * MEMBERS }>()?;
        let (peers, clients) = addrs.split_at(MEMBERS);
        let (clients, secure_clients) = clients.split_at(MEMBERS);
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;

        let mut cluster = Self {
            program: server.program.clone(),
            dir: dir.to_owned(),
            certificates: certificates.map(Path::to_owned),
            peers: peers.to_vec(),
            clients: clients.to_vec(),
            secure_clients: secure_clients.to_vec(),
            processes: [const { None }; MEMBERS],
        };

        for index in 0..MEMBERS {
            cluster.start(index)?;
        }
        for index in 0..MEMBERS {
            cluster.wait_listening(index)?;
        }
        Ok(cluster)
    }

    /// Starts a server, from its data if it has any.
    pub(super) fn start(&mut self, index: usize) -> Result<()> {
        let url = |addr: SocketAddr| format!("http://{addr}");
        let name = |index: usize| format!("member-{index}");
        let all: Vec<String> =
            (0..MEMBERS).map(|index| format!("{}={}", name(index), url(self.peers[index]))).collect();
        let (peer, mut client) = (url(self.peers[index]), url(self.clients[index]));

        let mut command = Command::new(&self.program);
        command.args(["--name", &name(index), "--log-level", "error", "--data-dir"]);
        command.arg(self.dir.join(name(index)));
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);

        if let Some(certificates) = &self.certificates {
            client = format!("{client},https://{}", self.secure_clients[index]);
            let files =
                [("--trusted-ca-file", "ca.pem"), ("--cert-file", "node.pem"), ("--key-file", "node.key")];
            for (flag, file) in files {
                command.arg(flag).arg(certificates.join(file));
            }
            command.arg("--client-cert-auth");
        }

        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--initial-cluster", &all.join(","), "--initial-cluster-state", "new"]);

        let log = self.dir.join(name(index)).with_extension("log");
        self.processes[index] = Some(Process::start(&name(index), command, &log)?);
        Ok(())
    }

    /// Waits until a server listens, which it does after its member has caught up with the others.
    pub(super) fn wait_listening(&mut self, index: usize) -> Result<()> {
        let addr = self.clients[index];
        let process =
            self.processes[index].as_mut().with_context(|| format!("member {index} is not running"))?;
        process.wait_ready("listen", START_TIME, || TcpStream::connect(addr).ok()).map(drop)
    }

    /// Kills a server.
    pub(super) fn kill(&mut self, index: usize) -> Result<()> {
        self.processes[index].take().with_context(|| format!("member {index} is not running")).map(drop)
    }

    /// URLs of the servers for clients.
    pub(super) fn urls(&self) -> Vec<String> {
        self.clients.iter().map(|client| format!("http://{client}")).collect()
    }

    /// URLs of the servers for clients over TLS.
    pub(super) fn secure_urls(&self) -> Vec<String> {
        self.secure_clients.iter().map(|client| format!("https://{client}")).collect()
    }

    /// Sends a request to the JSON gateway of the first server.
    pub(super) fn request(&self, path: &str, body: &str) -> Result<()> {
        let response = Client::new(self.clients[0]).request("POST", path, body)?;
        ensure!(response.status == 200, "POST {path}: {} {}", response.status, response.text());
        Ok(())
    }
}
