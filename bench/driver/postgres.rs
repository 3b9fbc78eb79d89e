//! A PostgreSQL server with default settings on a temporary directory, a new one for each run, and its
//! `pgbench`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use dunlin_test_postgres::{Instance, path_of};

use super::programs::Programs;
use crate::lab::output;

/// Time that `pgbench` may take beyond its run.
const GRACE_TIME: Duration = Duration::from_secs(30);

/// A running server. It is stopped and its files are removed when this is dropped.
#[derive(Debug)]
pub(super) struct Postgres {
    instance: Instance,
    /// Where the server's log is kept afterwards, until the next run replaces it.
    log: PathBuf,
}

/// Fails if PostgreSQL is not installed.
pub(super) fn check_installed() -> Result<()> {
    ensure!(path_of("pgbench").is_absolute(), "pgbench is missing; install the package postgresql");
    Ok(())
}

impl Postgres {
    /// Creates a database, and waits until its server accepts connections.
    pub(super) fn start(programs: &Programs) -> Result<Self> {
        let mut instance = Instance::new()?;
        instance.initialize("trust")?;
        instance.start(&[])?;
        Ok(Self { instance, log: programs.file("postgres.log") })
    }

    pub(super) fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres?sslmode=disable", self.instance.port())
    }

    /// The ID of the server's main process, which is the parent of all others.
    pub(super) fn pid(&self) -> Result<u32> {
        let path = self.instance.dir().join("data/postmaster.pid");
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let pid = text.lines().next().and_then(|line| line.parse().ok());
        pid.with_context(|| format!("{} has no process ID", path.display()))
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
        let mut pgbench = Command::new(path_of("pgbench"));
        pgbench.args(["--no-vacuum", "--protocol=prepared", "--jobs=2", "--file"]).arg(script);
        pgbench.args([format!("--client={clients}"), format!("--time={seconds}"), self.url()]);
        let text = output(pgbench, Duration::from_secs(seconds) + GRACE_TIME)?;
        let rate = text.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
        rate.with_context(|| format!("pgbench printed no rate: {text}"))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        fs::write(&self.log, self.instance.log()).ok();
    }
}
