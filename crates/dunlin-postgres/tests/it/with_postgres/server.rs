//! A PostgreSQL server of one test, in a temporary directory and on a reserved port, with PgBouncer in front of it if wanted.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use dunlin_postgres::Postgres;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use super::support::eventually;

/// How nodes reach the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Way {
    Direct,
    Pooled,
}

/// It has the database `app`, which belongs to the role `dunlin`.
pub(crate) struct Server {
    dir: TempDir,
    port: u16,
    /// Port of the pooler, or else of the server.
    entry: u16,
    process: Option<Child>,
    pooler: Option<Child>,
}

impl Server {
    pub(crate) fn new(way: Way) -> Self {
        let mut server = Self::empty(way);
        server.install();
        if way == Way::Pooled {
            server.start_pooler();
        }
        server
    }

    /// A further server that follows this one by streaming replication.
    pub(crate) fn standby(&self) -> Self {
        let mut standby = Self::empty(Way::Direct);
        let options = ["--pgdata=data", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"];
        let primary = ["--host", &self.socket(), "--port", &self.port.to_string()];
        output(standby.command("pg_basebackup").args(options).args(primary));
        standby.start(&[]);
        standby
    }

    fn empty(way: Way) -> Self {
        let reserve = || dunlin_test_ports::reserve().unwrap().port();
        let (dir, port) = (tempfile::tempdir().unwrap(), reserve());
        give(dir.path());
        let entry = if way == Way::Pooled { reserve() } else { port };
        Self { dir, port, entry, process: None, pooler: None }
    }

    /// Replaces the server by a new one with an empty database.
    pub(crate) fn install(&mut self) {
        self.crash();
        fs::remove_dir_all(self.dir.path().join("data")).ok();
        // SCRAM takes a large part of a second in a debug build, so only the test of TLS uses it.
        let options = "--pgdata=data --username=postgres --auth-local=trust --auth-host=password --encoding=UTF8 --no-locale --no-sync";
        output(self.command("initdb").args(options.split(' ')));
        self.start(&[]);
        let role = "CREATE ROLE dunlin LOGIN PASSWORD 'hunter2'";
        self.tool("psql", &["postgres", "-c", role, "-c", "CREATE DATABASE app OWNER dunlin"]);
    }

    /// Starts the server with further settings, after a crash of the running one.
    pub(crate) fn start(&mut self, settings: &[String]) {
        self.crash();
        let mut command = self.command("postgres");
        command
            .args(["-D", "data", "-h", "127.0.0.1", "-p", &self.port.to_string(), "-k"])
            .arg(self.dir.path());
        // The machine does not crash, so only the time of the tests depends on `fsync`.
        command
            .args(["--fsync=off", "--shared_buffers=16MB"])
            .args(settings.iter().map(|setting| format!("--{setting}")));
        self.process = Some(command.stderr(self.log()).spawn().unwrap());
        self.wait_until(|| self.command("pg_isready").output().unwrap().status.success());
    }

    fn start_pooler(&mut self) {
        let (port, entry) = (self.port, self.entry);
        self.write("users", "\"dunlin\" \"hunter2\"\n");
        let settings = format!(
            "[databases]\napp = host=127.0.0.1 port={port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {entry}\nunix_socket_dir =\n\
             auth_type = plain\nauth_file = users\npool_mode = transaction\nserver_round_robin = 1\nserver_login_retry = 1\n\
             server_reset_query_always = 1\n"
        );
        self.write("pgbouncer.ini", &settings);
        self.pooler =
            Some(self.command("pgbouncer").arg("pgbouncer.ini").stderr(self.log()).spawn().unwrap());
        self.wait_until(|| TcpStream::connect(("127.0.0.1", entry)).is_ok());
    }

    /// Ends the server without a checkpoint.
    pub(crate) fn crash(&mut self) {
        self.signal(Signal::CONT);
        if let Some(mut process) = self.process.take() {
            kill_process(Pid::from_child(&process), Signal::QUIT).ok();
            process.wait().unwrap();
        }
    }

    /// Sends a signal to the server, and then to its children, which are not in its process group.
    pub(crate) fn signal(&self, signal: Signal) {
        let Some(process) = &self.process else { return };
        kill_process(Pid::from_child(process), signal).ok();
        let parent = format!("\nPPid:\t{}\n", process.id());
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            if let Some(pid) = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?))
                && fs::read_to_string(entry.path().join("status"))
                    .is_ok_and(|status| status.contains(&parent))
            {
                kill_process(pid, signal).ok();
            }
        }
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres://dunlin:hunter2@{}/app", self.host())
    }

    pub(crate) fn host(&self) -> String {
        format!("127.0.0.1:{}", self.entry)
    }

    pub(crate) const fn port(&self) -> u16 {
        self.port
    }

    /// The directory of the Unix socket, and of all files.
    pub(crate) fn socket(&self) -> String {
        self.dir.path().display().to_string()
    }

    pub(crate) fn accepts_psql(&self, url: &str) -> bool {
        self.command("psql").args([url, "-Xwc", "SELECT"]).output().unwrap().status.success()
    }

    /// The number of lines of the server's log that contain a text.
    pub(crate) fn logged(&self, text: &str) -> usize {
        fs::read_to_string(self.dir.path().join("log"))
            .unwrap()
            .lines()
            .filter(|line| line.contains(text))
            .count()
    }

    /// The store of one more node.
    pub(crate) async fn store(&self) -> Postgres {
        let store = Postgres::new(&self.url()).unwrap();
        store.prepare(true).await.unwrap();
        store
    }

    /// A direct connection of a role, as an application has one.
    pub(crate) async fn connect(&self, role: &str) -> Client {
        let mut config = tokio_postgres::Config::new();
        config.host_path(self.dir.path()).port(self.port).user(role).dbname("app");
        // The process of an earlier client may still have its slot.
        let (client, connection) = eventually(async || config.connect(NoTls).await).await;
        tokio::spawn(connection);
        client
    }

    /// Runs statements as the administrator, and returns their rows.
    pub(crate) fn sql(&self, statements: &str) -> String {
        let file = self.write("statements.sql", statements);
        self.tool("psql", &["app", "-XAtq", "--variable=ON_ERROR_STOP=1", "--file", &file]).trim().to_owned()
    }

    pub(crate) fn tool(&self, program: &str, arguments: &[&str]) -> String {
        output(self.command(program).args(arguments))
    }

    /// Writes a file that only the server can read, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        give(&path);
        path.display().to_string()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(path_of(program));
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .current_dir(self.dir.path());
        command.env("PGHOST", self.dir.path()).env("PGPORT", self.port.to_string()).env("PGUSER", "postgres");
        if let Some((user, group)) = owner() {
            command.uid(user).gid(group);
        }
        command
    }

    fn log(&self) -> File {
        File::options().create(true).append(true).open(self.dir.path().join("log")).unwrap()
    }

    fn wait_until(&self, is_ready: impl Fn() -> bool) {
        let until = Instant::now() + Duration::from_secs(60);
        while !is_ready() {
            assert!(Instant::now() < until, "no server in {:?}", self.dir);
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut pooler) = self.pooler.take() {
            pooler.kill().ok();
            pooler.wait().ok();
        }
        self.crash();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("{}", lines[lines.len().saturating_sub(30)..].join("\n"));
        }
    }
}

/// Debian has the programs outside of the path.
fn path_of(program: &str) -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let dirs =
        versions.map(|version| version.path().join("bin")).max().into_iter().chain(["/usr/sbin".into()]);
    dirs.map(|dir| dir.join(program)).find(|path| path.exists()).unwrap_or_else(|| program.into())
}

/// User and group of the servers, which refuse to run as root.
fn owner() -> Option<(u32, u32)> {
    geteuid().is_root().then(|| {
        let users = fs::read_to_string("/etc/passwd").unwrap();
        let line = users.lines().find(|line| line.starts_with("postgres:")).expect("PostgreSQL is installed");
        let mut ids = line.split(':').skip(2).map(|id| id.parse().unwrap());
        (ids.next().unwrap(), ids.next().unwrap())
    })
}

fn give(path: &Path) {
    if let Some((user, group)) = owner() {
        chown(path, Some(user), Some(group)).unwrap();
    }
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
