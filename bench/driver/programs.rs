//! The programs of a benchmark: dunlin's and its peers', built once, with new processes for each run.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;

use super::sides::Side;
use crate::http::Client;
use crate::lab::{self, Process, Program};

/// Time in which a server must listen.
const START_TIME: Duration = Duration::from_secs(20);

/// Time in which a node must exit after SIGTERM, as the manual says.
const STOP_TIME: Duration = Duration::from_secs(20);

/// Grace period for the load generator after its own timeout.
const GRACE_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Programs {
    root: PathBuf,
    /// Directory of results, logs and data.
    dir: PathBuf,
    /// Binaries of `dunlin-bench` by name.
    binaries: BTreeMap<&'static str, PathBuf>,
    /// Sides that were built.
    pub(crate) present: Vec<Side>,
    /// Sides that could not be built, with the reason.
    pub(crate) missing: Vec<(&'static str, String)>,
}

/// A running server.
#[derive(Debug)]
pub(crate) struct Server {
    process: Process,
    pub(crate) addr: SocketAddr,
}

impl Server {
    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The arguments that make a load connect to this server and count its processor time.
    pub(crate) fn load_arguments(&self) -> [String; 2] {
        [format!("--target={}", self.addr), format!("--pid={}", self.pid())]
    }

    /// Waits until the server accepts connections. Fails at once if it exits.
    pub(crate) fn wait_listening(&mut self, limit: Duration) -> Result<()> {
        self.process.wait_ready("listen", limit, || TcpStream::connect(self.addr).ok()).map(drop)
    }

    /// Waits until the node with this admin port is ready.
    pub(crate) fn wait_ready(&mut self, admin: SocketAddr) -> Result<()> {
        let admin = Client::new(admin);
        let check = || admin.request("GET", "/readyz", "").ok().filter(|response| response.status == 200);
        self.process.wait_ready("become ready", START_TIME, check).map(drop)
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&self) -> Result<()> {
        self.process.signal(Signal::KILL)
    }

    /// Sends SIGTERM, and waits for a clean exit.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        match self.process.wait(STOP_TIME)? {
            Some(true) => Ok(()),
            _ => Err(self.process.error("did not stop cleanly")),
        }
    }
}

impl Programs {
    /// Builds binaries of `dunlin-bench` with these features.
    pub(crate) fn build(names: &[&'static str], features: &str) -> Result<Self> {
        let root = lab::root()?;
        let dir = lab::target_dir()?.join("bench");
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let build = |name: &&'static str| {
            Ok((*name, lab::build_optimized_with(Program::new("dunlin-bench", name), features)?))
        };
        let binaries = names.iter().map(build).collect::<Result<_>>()?;
        Ok(Self { root, dir, binaries, present: vec![Side::Ours], missing: Vec::new() })
    }

    /// Builds a peer with the function of its area. It may be missing.
    pub(crate) fn add(&mut self, side: Side, prepare: impl FnOnce(&Self, Side) -> Result<()>) {
        match prepare(self, side) {
            Ok(()) => self.present.push(side),
            Err(error) => self.missing.push((side.name(), format!("{error:#}"))),
        }
    }

    /// Installs what some trials need. If that fails, it removes them, and records them as `name`.
    pub(crate) fn require<T>(
        &mut self,
        name: &'static str,
        trials: &mut Vec<T>,
        needs: impl Fn(&T) -> bool,
        install: impl FnOnce(&Self) -> Result<()>,
    ) {
        if trials.iter().any(&needs)
            && let Err(error) = install(self)
        {
            self.missing.push((name, format!("{error:#}")));
            trials.retain(|trial| !needs(trial));
        }
    }

    /// Whether a side was built.
    pub(crate) fn has(&self, side: Side) -> bool {
        self.present.contains(&side)
    }

    /// Path of a binary of `dunlin-bench`.
    pub(crate) fn binary(&self, name: &str) -> &Path {
        &self.binaries[name]
    }

    /// Path of a file in the directory of results.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// An empty directory.
    pub(crate) fn empty_dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.file(name);
        if dir.exists() {
            fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
        }
        fs::create_dir(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(dir)
    }

    /// Directory of a peer's sources.
    pub(crate) fn peer_dir(&self, name: &str) -> PathBuf {
        self.root.join("bench/peers").join(name)
    }

    /// Builds a package of a peer's Go module, by default (`.`) the module itself.
    pub(crate) fn build_go(&self, name: &str, package: &str) -> Result<()> {
        lab::build_go(&self.peer_dir(name), name, package).map(drop)
    }

    /// Path of the program that [`build_go`](Self::build_go) builds.
    pub(crate) fn go_binary(&self, name: &str) -> PathBuf {
        self.peer_dir(name).join("bin").join(name)
    }

    /// A command with as many file descriptors as the system allows: servers and loads have thousands of
    /// connections.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"ulimit -S -n "$(ulimit -H -n)"; exec "$0" "$@""#]).arg(program);
        command.current_dir(&self.root);
        command
    }

    /// A command for a server that does not end with its standard input: the kernel kills it when this
    /// process ends. Its output goes to its log.
    pub(crate) fn tied_command(&self, program: &Path) -> Command {
        let mut command = self.command(Path::new("setpriv"));
        command.args(["--pdeathsig=KILL", "sh", "-c", r#"exec "$0" "$@" >&2"#]).arg(program);
        command
    }

    /// Writes a file in the directory of results, and returns its path.
    pub(crate) fn write(&self, name: &str, contents: &str) -> Result<PathBuf> {
        let path = self.file(name);
        fs::write(&path, contents).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }

    /// Writes a new certificate and its key with the binary `edge`, and returns their paths.
    pub(crate) fn make_certificate(&self) -> Result<[PathBuf; 2]> {
        let [certificate, key] = ["edge-certificate.pem", "edge-key.pem"].map(|name| self.file(name));
        let mut command = Command::new(self.binary("edge"));
        command.args(["certificate", "--cert"]).arg(&certificate).arg("--key").arg(&key);
        lab::output(command, START_TIME)?;
        Ok([certificate, key])
    }

    /// Starts a server, and reads its address from the first line of its output: `listening ADDR`.
    pub(crate) fn start(&self, command: Command, name: &str) -> Result<Server> {
        let process = self.spawn(command, name)?;
        let line = process.next_line(START_TIME)?.ok_or_else(|| process.error("does not listen"))?;
        let addr = line.split_whitespace().nth(1).and_then(|addr| addr.parse().ok());
        let addr = addr.with_context(|| format!("{name} printed {line:?} instead of its address"))?;
        Ok(Server { process, addr })
    }

    /// Starts a server with a given address, and waits until it listens.
    pub(crate) fn start_at(&self, command: Command, name: &str, addr: SocketAddr) -> Result<Server> {
        let mut server = self.start_without_waiting(command, name, addr)?;
        server.wait_listening(START_TIME)?;
        Ok(server)
    }

    /// Starts a server with a given address that listens only when other servers run.
    pub(crate) fn start_without_waiting(
        &self,
        command: Command,
        name: &str,
        addr: SocketAddr,
    ) -> Result<Server> {
        Ok(Server { process: self.spawn(command, name)?, addr })
    }

    /// Starts a process whose output is read by lines.
    pub(crate) fn spawn(&self, command: Command, name: &str) -> Result<Process> {
        let log = self.file(name).with_extension("log");
        // Logs of earlier runs are not kept.
        drop(fs::remove_file(&log));
        Process::start_with_lines(name, command, &log)
    }
}

/// Runs a load with its own timeout, and returns its output.
pub(crate) fn run_load(load: Command, limit: Duration) -> Result<String> {
    lab::output(load, limit + GRACE_TIME)
}
