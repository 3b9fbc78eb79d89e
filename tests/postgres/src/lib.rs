//! A temporary PostgreSQL server for tests and benchmarks, shared by all Rust harnesses.
//!
//! This crate doesn't depend on dunlin's schema or on a client library. It requires Linux, `setpriv` and a
//! PostgreSQL installation. The superuser is `postgres`, and needs no password on the Unix socket.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};

/// Timeout for each step: creating the database, starting and stopping.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of lines in [`Instance::log_tail`].
const TAIL_LINES: usize = 30;

/// A server with its own directory and a reserved port. Dropping it stops the server and deletes its files.
#[derive(Debug)]
pub struct Instance {
    dir: PathBuf,
    port: u16,
    /// User and group to switch to, because PostgreSQL does not run as root.
    owner: Option<(u32, u32)>,
    process: Option<Child>,
}

impl Instance {
    /// Creates the directory. Fill its `data` with [`initialize`](Self::initialize) or `pg_basebackup`.
    ///
    /// # Errors
    ///
    /// Fails if no port is free, the directory can't be created, or the caller is root and there is no
    /// `postgres` account.
    pub fn new() -> Result<Self> {
        let port = dunlin_test_ports::reserve().context("cannot reserve a port")?.port();
        let owner = geteuid().is_root().then(postgres_account).transpose()?;
        let dir = std::env::temp_dir().join(format!("dunlin-postgres-{}-{port}", std::process::id()));
        let created = DirBuilder::new().mode(0o700).create(&dir);
        created.with_context(|| format!("cannot create {}", dir.display()))?;
        let instance = Self { dir, port, owner, process: None };
        instance.give_to_owner(&instance.dir)?;
        Ok(instance)
    }

    /// Stops the server and replaces its data with an empty database. `tcp_auth` is the authentication
    /// method for TCP connections, such as `trust` or `password`.
    ///
    /// # Errors
    ///
    /// Fails if `initdb` fails or times out.
    pub fn initialize(&mut self, tcp_auth: &str) -> Result<()> {
        self.crash();
        fs::remove_dir_all(self.dir.join("data")).ok();
        let mut initdb = self.command("initdb");
        initdb.args(["--pgdata=data", "--username=postgres", "--encoding=UTF8", "--no-locale", "--no-sync"]);
        initdb.arg("--auth-local=trust").arg(format!("--auth-host={tcp_auth}"));
        let status = wait_or_kill(self.spawn(&mut initdb)?);
        ensure!(status.is_some_and(|status| status.success()), "initdb failed:\n{}", self.log_tail());
        Ok(())
    }

    /// Crashes the server if it is running, starts it with the given `name=value` settings, and waits until
    /// it accepts connections. The server never outlives the calling thread.
    ///
    /// # Errors
    ///
    /// Fails if the server exits, or is not ready in time.
    pub fn start(&mut self, settings: &[String]) -> Result<()> {
        self.crash();
        let mut server = self.command("setpriv");
        server.arg("--pdeathsig=QUIT").arg(path_of("postgres"));
        server.args(["-D", "data", "-h", "127.0.0.1", "-p", &self.port.to_string(), "-k"]).arg(&self.dir);
        server.args(settings.iter().map(|setting| format!("--{setting}")));
        let mut process = self.spawn(&mut server)?;
        let ready = self.wait_until_ready(&mut process, || {
            self.command("pg_isready").output().is_ok_and(|output| output.status.success())
        });
        // An exited process's PID may be reused, so it must not be signaled.
        self.process = matches!(process.try_wait(), Ok(None)).then_some(process);
        ready
    }

    /// Stops the server without a checkpoint, even if it is frozen.
    pub fn crash(&mut self) {
        self.signal(Signal::CONT);
        if let Some(process) = self.process.take() {
            // SIGKILL would leave the server's shared memory behind.
            kill_process(Pid::from_child(&process), Signal::QUIT).ok();
            wait_or_kill(process);
        }
    }

    /// Sends a signal to the server, and then to its children, which are not in its process group.
    pub fn signal(&self, signal: Signal) {
        let Some(process) = &self.process else { return };
        kill_process(Pid::from_child(process), signal).ok();
        // A server that is forking right now stops only afterward, and the scan must find that child too.
        let status = format!("/proc/{}/status", process.id());
        let is_running =
            |text: String| ["R", "S", "D"].iter().any(|state| text.contains(&format!("State:\t{state}")));
        while signal == Signal::STOP && fs::read_to_string(&status).is_ok_and(is_running) {
            std::thread::yield_now();
        }
        let parent = format!("\nPPid:\t{}\n", process.id());
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            if let Some(pid) = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?))
                && fs::read_to_string(entry.path().join("status"))
                    .is_ok_and(|status| status.contains(&parent))
            {
                kill_process(pid, signal).ok();
            }
        }
    }

    /// The server's port on 127.0.0.1.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// The directory that holds the Unix socket and all files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Builds a command that runs in the server's directory under its account. PostgreSQL's client programs
    /// connect to this server as the superuser.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(path_of(program));
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).current_dir(&self.dir);
        command.env("PGHOST", &self.dir).env("PGPORT", self.port.to_string()).env("PGUSER", "postgres");
        if let Some((user, group)) = self.owner {
            command.uid(user).gid(group);
        }
        command
    }

    /// Starts a command, such as a connection pooler, whose output goes to the server's log.
    ///
    /// # Errors
    ///
    /// Fails if the log cannot be opened, or the program cannot be started.
    pub fn spawn(&self, command: &mut Command) -> Result<Child> {
        let log = File::options().create(true).append(true).open(self.dir.join("log"));
        let log = log.context("cannot open the server's log")?;
        let child = command.stdout(log.try_clone()?).stderr(log).spawn();
        child.with_context(|| format!("cannot start {}", command.get_program().display()))
    }

    /// Waits until a process from [`spawn`](Self::spawn) passes a check.
    ///
    /// # Errors
    ///
    /// Fails if the process exits, or the timeout expires. The error includes the end of the log.
    pub fn wait_until_ready(&self, process: &mut Child, is_ready: impl Fn() -> bool) -> Result<()> {
        let outcome = poll(|| match process.try_wait() {
            Ok(None) => is_ready().then_some(true),
            Ok(Some(_)) | Err(_) => Some(false),
        });
        ensure!(outcome == Some(true), "the server did not become ready:\n{}", self.log_tail());
        Ok(())
    }

    /// Writes a file that only the server's account can read, and returns its path.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        fs::write(&path, text)
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o600)))
            .with_context(|| format!("cannot write {}", path.display()))?;
        self.give_to_owner(&path)?;
        Ok(path)
    }

    /// Everything that the server has logged, across restarts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.join("log")).unwrap_or_default()).into_owned()
    }

    /// The last lines of the log, for a failure report.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    fn give_to_owner(&self, path: &Path) -> Result<()> {
        let Some((user, group)) = self.owner else { return Ok(()) };
        chown(path, Some(user), Some(group)).with_context(|| format!("cannot chown {}", path.display()))
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.crash();
        fs::remove_dir_all(&self.dir).ok();
    }
}

/// Looks for a program in `DUNLIN_POSTGRES_BIN`, or else in the directories outside `PATH` where Debian
/// installs PostgreSQL and PgBouncer. Returns the bare name for any other program.
pub fn path_of(program: &str) -> PathBuf {
    let chosen = std::env::var_os("DUNLIN_POSTGRES_BIN").map(|dir| Path::new(&dir).join(program));
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let paths = versions.map(|version| version.path().join("bin").join(program));
    let newest = paths.filter(|path| path.exists()).max();
    let in_sbin = || Some(Path::new("/usr/sbin").join(program)).filter(|path| path.exists());
    chosen.filter(|path| path.exists()).or(newest).or_else(in_sbin).unwrap_or_else(|| program.into())
}

/// The user and group ID of the account that PostgreSQL's package creates.
fn postgres_account() -> Result<(u32, u32)> {
    let users = fs::read_to_string("/etc/passwd").context("cannot read /etc/passwd")?;
    let account = users.lines().find_map(|line| {
        let mut ids = line.strip_prefix("postgres:")?.split(':').skip(1);
        Some((ids.next()?.parse().ok()?, ids.next()?.parse().ok()?))
    });
    account.context("there is no account `postgres`; install the package postgresql")
}

/// Waits for a process to exit. After the timeout, kills it and returns `None`.
fn wait_or_kill(mut process: Child) -> Option<ExitStatus> {
    let status = poll(|| process.try_wait().ok().flatten());
    if status.is_none() {
        process.kill().ok();
        process.wait().ok();
    }
    status
}

/// Calls `check` until it returns a value, or the timeout expires.
fn poll<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let value = check();
        if value.is_some() || Instant::now() >= deadline {
            return value;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}
