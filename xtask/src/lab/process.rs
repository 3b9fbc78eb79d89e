//! A process with everything that it starts: its log, its output, signals, and its end within a timeout.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail};
use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};

use super::wait::wait_until;

/// Lines of a log or of standard error that an error shows, from the end.
const SHOWN_LINES: usize = 15;

/// First line of a backtrace below the causes of an error; what follows is not shown.
const BACKTRACE: &str = "Stack backtrace:";

/// A running process. Its process group is killed when this is dropped.
///
/// Its standard input stays open until then, so a program that ends with its input also ends when this process is killed.
#[derive(Debug)]
pub(crate) struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    /// Length of the log when the process started: earlier processes may have written to the same file.
    log_start: u64,
    /// Lines of standard output, unless that goes to the log.
    lines: Option<Mutex<Receiver<String>>>,
}

/// The end of a process that [`run`] started.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) is_success: bool,
    /// Whether it was killed because it timed out.
    pub(crate) is_timed_out: bool,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Process {
    /// Starts a process whose output is appended to the file `log`. `name` is for errors.
    ///
    /// # Errors
    ///
    /// When the log cannot be written, or the program cannot be started.
    pub(crate) fn start(name: &str, command: Command, log: &Path) -> Result<Self> {
        Self::spawn(name, command, log, false)
    }

    /// Starts a process whose standard output is read with [`next_line`](Self::next_line). Standard error goes to the log.
    ///
    /// # Errors
    ///
    /// Same as [`start`](Self::start).
    pub(crate) fn start_with_lines(name: &str, command: Command, log: &Path) -> Result<Self> {
        Self::spawn(name, command, log, true)
    }

    fn spawn(name: &str, mut command: Command, log: &Path, reads_lines: bool) -> Result<Self> {
        if let Some(dir) = log.parent() {
            fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        let log_start = file.metadata()?.len();
        let stdout = if reads_lines { Stdio::piped() } else { file.try_clone()?.into() };
        command.stdin(Stdio::piped()).stdout(stdout).stderr(file).process_group(0);
        let program = command.get_program().to_string_lossy().into_owned();
        let mut child = command.spawn().with_context(|| format!("cannot start {name} (`{program}`)"))?;
        let lines = child.stdout.take().map(|stdout| Mutex::new(read_lines(stdout)));
        Ok(Self { name: name.to_owned(), child, log: log.to_owned(), log_start, lines })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// What this process has written to its log until now.
    pub(crate) fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        let start = usize::try_from(self.log_start).unwrap_or(usize::MAX);
        String::from_utf8_lossy(bytes.get(start..).unwrap_or_default()).into_owned()
    }

    /// An error about this process, with the end of its log.
    pub(crate) fn error(&self, problem: &str) -> Error {
        let Self { name, log, .. } = self;
        anyhow!("{name} {problem}; the end of {}:\n{}", log.display(), last_lines(&self.log()))
    }

    /// Whether the process has not ended.
    ///
    /// # Errors
    ///
    /// When the system does not report its state.
    pub(crate) fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Writes a line to standard input.
    ///
    /// # Errors
    ///
    /// When the process has ended.
    pub(crate) fn write_line(&mut self, line: &str) -> Result<()> {
        let input = self.child.stdin.as_mut().context("standard input is closed")?;
        writeln!(input, "{line}").map_err(|_| self.error("has ended"))
    }

    /// The next line of standard output; `None` when there is none within `limit`.
    ///
    /// # Errors
    ///
    /// When the process has closed its output.
    pub(crate) fn next_line(&self, limit: Duration) -> Result<Option<String>> {
        let lines = self.lines.as_ref().context("standard output goes to the log")?;
        let lines = lines.lock();
        match lines.recv_timeout(limit) {
            Ok(line) => Ok(Some(line)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => Err(self.error("has ended")),
        }
    }

    /// Waits until `check` returns a value, or the process ends. `condition` completes "did not … in time".
    ///
    /// # Errors
    ///
    /// When the process ends first, or the timeout expires.
    pub(crate) fn wait_ready<T>(
        &mut self,
        condition: &str,
        limit: Duration,
        mut check: impl FnMut() -> Option<T>,
    ) -> Result<T> {
        let outcome = wait_until(condition, limit, || match (check(), self.is_running()) {
            (Some(value), _) => Some(Ok(value)),
            (None, Ok(true)) => None,
            (None, Ok(false)) => Some(Err(self.error("has ended"))),
            (None, Err(error)) => Some(Err(error)),
        });
        outcome.unwrap_or_else(|_| Err(self.error(&format!("did not {condition} within {limit:?}"))))
    }

    /// Waits for the end of the process: whether it exited with status 0, or `None` after `limit`.
    ///
    /// # Errors
    ///
    /// When the system does not report its state.
    pub(crate) fn wait(&mut self, limit: Duration) -> Result<Option<bool>> {
        wait(&mut self.child, limit)
    }

    /// Sends a signal to the process group. Nothing happens when it has ended.
    ///
    /// # Errors
    ///
    /// When the system rejects the signal.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        signal_group(&self.child, signal).with_context(|| format!("cannot send a signal to {}", self.name))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        kill(&mut self.child);
    }
}

/// Runs a command to its end, and collects its output. After `limit` its process group is killed.
///
/// # Errors
///
/// When the program cannot be started.
pub(crate) fn run(mut command: Command, limit: Duration) -> Result<Finished> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let program = command.get_program().to_string_lossy().into_owned();
    let mut child = command.spawn().with_context(|| format!("cannot start `{program}`"))?;
    let stdout = collect(child.stdout.take());
    let stderr = collect(child.stderr.take());
    let status = wait(&mut child, limit);
    // The pipes end with the last process that holds them.
    kill(&mut child);
    let status = status?;
    let (Ok(stdout), Ok(stderr)) = (stdout.join(), stderr.join()) else { bail!("a reader panicked") };
    Ok(Finished { is_success: status == Some(true), is_timed_out: status.is_none(), stdout, stderr })
}

/// Runs a command that must succeed, and returns its standard output.
///
/// # Errors
///
/// When it cannot be started, fails, or takes longer than `limit`; with the end of its standard error.
pub(crate) fn output(command: Command, limit: Duration) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let finished = run(command, limit)?;
    if finished.is_success {
        return Ok(finished.stdout);
    }
    let problem = if finished.is_timed_out { format!("took over {limit:?}") } else { "failed".to_owned() };
    bail!("{program} {problem}: {}", last_lines(&finished.stderr))
}

/// The last lines of a text, without a backtrace and empty lines.
fn last_lines(text: &str) -> String {
    let text = text.rfind(BACKTRACE).map_or(text, |start| &text[..start]);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n")
}

fn wait(child: &mut Child, limit: Duration) -> Result<Option<bool>> {
    let status = wait_until("it has ended", limit, || child.try_wait().transpose());
    Ok(status.ok().transpose()?.map(|status| status.success()))
}

fn signal_group(child: &Child, signal: Signal) -> Result<()> {
    match kill_process_group(Pid::from_child(child), signal) {
        Err(error) if error != Errno::SRCH => Err(error.into()),
        _ => Ok(()),
    }
}

/// Kills the process group and waits for its leader.
fn kill(child: &mut Child) {
    if signal_group(child, Signal::KILL).is_err() {
        drop(child.kill());
    }
    drop(child.wait());
}

fn read_lines(stdout: ChildStdout) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            // Without a receiver the rest is read all the same, so that the process never blocks on a full pipe.
            drop(sender.send(line));
        }
    });
    receiver
}

fn collect(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            // After a read error the bytes before it are still returned.
            drop(pipe.read_to_end(&mut bytes));
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::{Duration, Instant};

    use super::{Process, last_lines, output, run};

    const LIMIT: Duration = Duration::from_secs(30);

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    #[ignore = "measures: runs alone"]
    fn time_limit_ends_a_process_and_everything_that_it_started() {
        let start = Instant::now();
        let finished = run(shell("echo begun; sleep 60 & sleep 60"), Duration::from_millis(300)).unwrap();
        assert!(finished.is_timed_out && !finished.is_success);
        assert_eq!(finished.stdout, "begun\n");
        // Both sleeping processes held the pipe, so its end shows that they have ended.
        assert!(start.elapsed() < LIMIT);
    }

    #[test]
    fn output_is_returned_after_success_and_standard_error_after_a_failure() {
        assert_eq!(output(shell("echo out; echo err >&2"), LIMIT).unwrap(), "out\n");
        let error = output(shell("echo out; echo err >&2; exit 3"), LIMIT).unwrap_err();
        assert_eq!(error.to_string(), "sh failed: err");
        let error = output(Command::new("no-such-program-here"), LIMIT).unwrap_err();
        assert!(error.to_string().contains("no-such-program-here"), "{error}");
    }

    #[test]
    fn process_responds_by_lines_and_an_error_shows_the_log_since_its_start() {
        let log = std::env::temp_dir().join(format!("xtask-process-{}.log", std::process::id()));
        std::fs::write(&log, "of an earlier process\n").unwrap();
        let script = "read line; echo \"got $line\"; echo broken >&2";
        let mut process = Process::start_with_lines("the shell", shell(script), &log).unwrap();
        assert_eq!(process.next_line(Duration::ZERO).unwrap(), None);
        process.write_line("this").unwrap();
        assert_eq!(process.next_line(LIMIT).unwrap().as_deref(), Some("got this"));
        let error = process.next_line(LIMIT).unwrap_err().to_string();
        assert!(error.starts_with("the shell has ended") && error.ends_with(":\nbroken"), "{error}");
        assert_eq!(process.wait(LIMIT).unwrap(), Some(true));
        std::fs::remove_file(log).unwrap();
    }

    #[test]
    fn backtrace_and_empty_lines_are_not_shown() {
        let text = "Error: no route\n\nCaused by:\n    refused\n\nStack backtrace:\n   0: main\n";
        assert_eq!(last_lines(text), "Error: no route\nCaused by:\n    refused");
    }
}
