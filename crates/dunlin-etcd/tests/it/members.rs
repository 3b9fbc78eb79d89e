//! etcd members as processes, each with its own directory and ports.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use dunlin_etcd::EtcdRegistry;
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Registry as _};
use tokio::time::{sleep, timeout};

/// Environment variable holding the server binary's path. Defaults to `etcd` on the `PATH`.
const PROGRAM: &str = "DUNLIN_ETCD";

/// How long to wait for a cluster to respond.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster whose members are killed on drop.
pub(crate) struct Members {
    program: PathBuf,
    processes: Vec<Option<Child>>,
    peers: Vec<SocketAddr>,
    clients: Vec<SocketAddr>,
    scheme: &'static str,
    arguments: Vec<String>,
    dir: tempfile::TempDir,
}

impl Members {
    /// Starts a cluster and waits until it responds.
    pub(crate) async fn of(count: usize, arguments: &[&str]) -> Self {
        let arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let members = Self::started(count, "http", arguments);
        until_it_responds(&members.registry()).await;
        members
    }

    /// Starts a cluster without waiting. `scheme` is used for the client URLs.
    pub(crate) fn started(count: usize, scheme: &'static str, arguments: Vec<String>) -> Self {
        let program = std::env::var_os(PROGRAM).unwrap_or_else(|| "etcd".into());
        let addrs: Vec<_> = (0..2 * count).map(|_| dunlin_test_ports::reserve().unwrap()).collect();
        let (peers, clients) = addrs.split_at(count);
        let (peers, clients) = (peers.to_vec(), clients.to_vec());
        let (program, dir) = (program.into(), tempfile::tempdir().unwrap());
        let mut members = Self { program, processes: Vec::new(), peers, clients, scheme, arguments, dir };
        for place in 0..count {
            members.processes.push(None);
            members.start(place);
        }
        members
    }

    /// Starts a member, reusing its data if it has run before.
    pub(crate) fn start(&mut self, place: usize) {
        let url = |addr: SocketAddr| format!("http://{addr}");
        let all = self.peers.iter().enumerate().map(|(place, peer)| format!("member-{place}={}", url(*peer)));
        let (all, peer, client) =
            (all.collect::<Vec<_>>().join(","), url(self.peers[place]), self.urls().remove(place));
        let mut command = Command::new(&self.program);
        command.args(["--name", &format!("member-{place}"), "--log-level", "error", "--data-dir"]);
        command.arg(self.dir.path().join(place.to_string()));
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--initial-cluster", &all, "--initial-cluster-state", "new"]).args(&self.arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.processes[place] = Some(command.spawn().expect("DUNLIN_ETCD or the PATH has an etcd server"));
    }

    /// Kills a member to simulate a crash.
    pub(crate) fn kill(&mut self, place: usize) {
        let mut process = self.processes[place].take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Suspends a member. Its connections stay open.
    pub(crate) fn freeze(&self, place: usize) {
        let stop = format!("kill -STOP {}", self.processes[place].as_ref().unwrap().id());
        assert!(Command::new("sh").args(["-c", &stop]).status().unwrap().success());
    }

    /// Waits until a member accepts connections.
    pub(crate) async fn until_it_listens(&self, place: usize) {
        let listening = async {
            while tokio::net::TcpStream::connect(self.clients[place]).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(PATIENCE, listening).await.expect("the member does not listen");
    }

    /// Deletes the data of a killed member, so that it starts with an empty directory.
    pub(crate) fn forget(&self, place: usize) {
        assert!(self.processes[place].is_none(), "the member is running");
        std::fs::remove_dir_all(self.dir.path().join(place.to_string())).unwrap();
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.clients.iter().map(|client| format!("{}://{client}", self.scheme)).collect()
    }

    /// Creates a client for all members.
    pub(crate) fn registry(&self) -> EtcdRegistry {
        EtcdRegistry::new(self.urls().iter().map(String::as_str)).unwrap()
    }
}

/// Waits until a cluster responds.
pub(crate) async fn until_it_responds(registry: &EtcdRegistry) {
    let responding = async {
        while registry.range(KeyRange::key("x"), 1, Consistency::Linearizable).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, responding).await.expect("the cluster does not answer");
}

impl Drop for Members {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            process.kill().ok();
            process.wait().ok();
        }
    }
}
