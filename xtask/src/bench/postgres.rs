//! A PostgreSQL server with default settings on a temporary directory, a new one for each run, and its `pgbench`.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Signal, geteuid};

use super::programs::Programs;
use crate::lab::{self, Process, free_addrs, output};

/// Directory in which Debian has one for each major version.
const VERSIONS_DIR: &str = "/usr/lib/postgresql";
/// Time limit of each step: creating the database, starting, and stopping.
const STEP_TIME: Duration = Duration::from_secs(30);

/// A running server. It is stopped and its files are removed when this is dropped.
#[derive(Debug)]
pub(super) struct Postgres {
    process: Process,
    addr: SocketAddr,
    dir: PathBuf,
}

/// Directory of the programs of the newest installed server.
pub(super) fn bin_dir() -> Result<PathBuf> {
    let versions = fs::read_dir(VERSIONS_DIR).into_iter().flatten().flatten();
    let dirs = versions.map(|version| version.path().join("bin")).filter(|dir| dir.join("pgbench").exists());
    dirs.max().with_context(|| format!("no server in {VERSIONS_DIR}; install the package postgresql"))
}

impl Postgres {
    /// Creates a database, and waits until its server accepts connections.
    pub(super) fn start(programs: &Programs) -> Result<Self> {
        let ([addr], dir) = (free_addrs()?, lab::run_dir("bench-postgres"));
        let mut init = command("initdb")?;
        init.args(["--no-sync", "--auth=trust", "--username=bench", "--encoding=UTF8", "--locale=C"])
            .arg(&dir);
        output(init, STEP_TIME)?;
        let (host, port) = (addr.ip().to_string(), addr.port().to_string());
        let mut server = command("postgres")?;
        server.args(["-h", &host, "-p", &port, "-k", "", "-D"]).arg(&dir);
        let log = programs.file("postgres.log");
        // Logs of earlier runs are not kept.
        drop(fs::remove_file(&log));
        let mut postgres = Self { process: Process::start("postgres", server, &log)?, addr, dir };
        postgres.process.wait_ready("accept connections", STEP_TIME, || {
            let mut check = command("pg_isready").ok()?;
            check.args(["-h", &host, "-p", &port, "-U", "bench", "-d", "postgres"]);
            output(check, STEP_TIME).ok()
        })?;
        Ok(postgres)
    }

    pub(super) fn url(&self) -> String {
        format!("postgres://bench@{}/postgres?sslmode=disable", self.addr)
    }

    /// Transactions per second of `pgbench`, whose clients each run a prepared statement again and again.
    pub(super) fn rate(
        &self,
        programs: &Programs,
        statement: &str,
        clients: usize,
        seconds: u64,
    ) -> Result<f64> {
        let script = programs.file("pgbench.sql");
        fs::write(&script, statement).context("cannot write the script of pgbench")?;
        let mut pgbench = Command::new(bin_dir()?.join("pgbench"));
        pgbench.args(["--no-vacuum", "--protocol=prepared", "--jobs=2", "--file"]).arg(script);
        pgbench.args([format!("--client={clients}"), format!("--time={seconds}"), self.url()]);
        let text = output(pgbench, Duration::from_secs(seconds) + STEP_TIME)?;
        let rate = text.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
        rate.with_context(|| format!("pgbench printed no rate: {text}"))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // A killed server would leave its shared memory behind. It is killed all the same if it does not stop.
        self.process.signal(Signal::QUIT).ok();
        self.process.wait(STEP_TIME).ok();
        fs::remove_dir_all(&self.dir).ok();
    }
}

/// A program of PostgreSQL that ends with this process. It refuses to run as root, which therefore uses the account of Debian's package.
fn command(name: &str) -> Result<Command> {
    let mut command = Command::new("setpriv");
    if geteuid().is_root() {
        command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
    }
    command.arg("--pdeathsig=QUIT").arg(bin_dir()?.join(name)).current_dir(std::env::temp_dir());
    Ok(command)
}
