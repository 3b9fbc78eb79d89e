//! Starts a Node process, and watches it through its *lifeline*: a socket that carries its greeting and then
//! its heartbeats. Read next: `command.rs`.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::Shutdown;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use dunlin_wire::parse_json;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use serde_json::json;

use super::blame::End;
use super::command::{command, program};
use super::limits::{CHECK_TIME, EXIT_TIME, START_CHECKS};
use super::mark::Mark;
use super::relay::Relays;
use super::upstream::WebAddress;
use crate::ScriptOptions;
use crate::fault::{ScriptError, Thrown};

const INSTALL: &str = "install Node 26 or later from https://nodejs.org, or name one in `scripts.node`";
const FORM: &str =
    r#"The command must start Node itself, with flags only, as in ["node", "--import", "tsx"]"#;

#[derive(Deserialize)]
enum Greeting {
    TooOld(String),
    Loaded(Box<Imported>),
}

/// What the process has found in the project.
#[derive(Deserialize)]
pub(super) struct Imported {
    /// All that it has tried to import, apart from packages.
    pub(super) files: Vec<PathBuf>,
    pub(super) warnings: Vec<String>,
    /// The result of the runner's `describe`.
    pub(super) classes: Result<String, Thrown>,
    pub(super) web: Option<WebAddress>,
}

pub(super) struct Sockets {
    pub(super) jobs: UnixStream,
    pub(super) frames: UnixStream,
}

/// A running process. Dropping it kills the process and all that it has started.
pub(super) struct Child {
    /// `None` once it is killed, because its ID may then be reused.
    process: Option<std::process::Child>,
    lifeline: BufReader<UnixStream>,
    line: Vec<u8>,
    relays: Option<Relays>,
    mark: Mark,
}

/// What a process did during one [`CHECK_TIME`].
pub(super) enum Sign {
    Line(Vec<u8>),
    Silence,
    Exit,
}

impl Child {
    pub(super) fn spawn(entry: &Path, options: &ScriptOptions) -> Result<(Self, Sockets), ScriptError> {
        Self::try_spawn(entry, options).map_err(|error| match error.kind() {
            ErrorKind::NotFound => unusable(options, format_args!("it was not found; {INSTALL}")),
            _ => unusable(options, error),
        })
    }

    fn try_spawn(entry: &Path, options: &ScriptOptions) -> io::Result<(Self, Sockets)> {
        let (mut input, their_input) = UnixStream::pair()?;
        let (jobs, their_jobs) = inherited_pair()?;
        let (frames, their_frames) = inherited_pair()?;
        let (lifeline, their_lifeline) = inherited_pair()?;
        lifeline.set_read_timeout(Some(CHECK_TIME))?;
        input.set_write_timeout(Some(CHECK_TIME * START_CHECKS))?;

        let sockets = json!({
            "jobs": their_jobs.as_raw_fd(),
            "frames": their_frames.as_raw_fd(),
            "lifeline": their_lifeline.as_raw_fd(),
        });
        let mut command = command(options);
        command.stdin(OwnedFd::from(their_input)).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mark = Mark::put_on(&mut command);
        let mut process = command.spawn()?;
        drop((command, their_jobs, their_frames, their_lifeline));

        let group = process.id();
        let relays = Relays::start(&mut process);
        let lifeline = BufReader::new(lifeline);
        let mut child = Self { process: Some(process), lifeline, line: Vec::new(), relays: None, mark };
        child.relays = Some(relays?);

        // If the process doesn't read its code, `greet` reports why.
        input.write_all(program(entry, options, &sockets, group).as_bytes()).ok();
        input.shutdown(Shutdown::Write).ok();
        Ok((child, Sockets { jobs, frames }))
    }

    /// Waits until the process has imported the project.
    pub(super) fn greet(&mut self, options: &ScriptOptions) -> Result<Imported, ScriptError> {
        let awaits_debugger = options
            .node
            .iter()
            .any(|flag| flag.starts_with("--inspect-brk") || flag.starts_with("--inspect-wait"));

        for _ in 0..if awaits_debugger { u32::MAX } else { START_CHECKS } {
            let line = match self.listen() {
                Sign::Line(line) => line,
                Sign::Silence => continue,
                Sign::Exit => {
                    let problem =
                        format!("it ended during startup ({}); see its output. {FORM}", self.kill().cause);
                    return Err(unusable(options, problem));
                }
            };
            return match parse_json(&line).map_err(|error| unusable(options, error))? {
                Greeting::Loaded(imported) => Ok(*imported),
                Greeting::TooOld(version) => {
                    Err(unusable(options, format_args!("it is {version}; {INSTALL}")))
                }
            };
        }
        let seconds = (CHECK_TIME * START_CHECKS).as_secs();
        Err(unusable(options, format_args!("importing the rooms timed out after {seconds} s")))
    }

    pub(super) fn listen(&mut self) -> Sign {
        match self.lifeline.read_until(b'\n', &mut self.line) {
            Ok(1..) => Sign::Line(std::mem::take(&mut self.line)),
            // Another process that started at the same moment may have inherited the socket's other end.
            Err(error) if error.kind() == ErrorKind::WouldBlock && self.is_running() => Sign::Silence,
            Ok(0) | Err(_) => {
                self.wait_for_exit();
                Sign::Exit
            }
        }
    }

    /// Gives an exiting process the time to flush its output and set its status.
    pub(super) fn wait_for_exit(&mut self) {
        let began = Instant::now();
        while self.is_running() && began.elapsed() < EXIT_TIME {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| matches!(process.try_wait(), Ok(None)))
    }

    /// Kills the process and its descendants, and waits for its last output.
    pub(super) fn kill(&mut self) -> Exit {
        let Some(mut process) = self.process.take() else { return Exit::unknown("killed") };
        kill_group(process.id());
        let exit = process.wait().map_or_else(Exit::unknown, Exit::of);

        self.mark.kill_bearers();
        if let Some(relays) = &self.relays {
            relays.finish();
        }
        exit
    }
}

/// How a process has ended.
pub(super) struct Exit {
    pub(super) end: End,
    /// For the log.
    pub(super) cause: String,
}

impl Exit {
    fn of(status: ExitStatus) -> Self {
        // A launcher that stays in between reports its child's signal as a shell does.
        let signal = status.signal().or_else(|| status.code()?.checked_sub(128).filter(|signal| *signal > 0));
        let end = match signal.and_then(Signal::from_named_raw) {
            Some(Signal::ABORT | Signal::TRAP | Signal::SEGV | Signal::BUS | Signal::ILL) => End::Crashed,
            Some(_) => End::Killed,
            None => End::Exited,
        };
        Self { end, cause: status.to_string() }
    }

    fn unknown(cause: impl std::fmt::Display) -> Self {
        Self { end: End::Killed, cause: cause.to_string() }
    }
}

/// Kills the process group with this ID, unless it has ended.
pub(super) fn kill_group(id: u32) {
    // The ID 1 would stand for all processes.
    if id > 1
        && let Some(id) = i32::try_from(id).ok().and_then(Pid::from_raw)
    {
        kill_process_group(id, Signal::KILL).ok();
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns a socket pair whose second end is inherited. The standard output stays the script's own.
fn inherited_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    Ok((ours, rustix::io::dup(theirs)?))
}

pub(super) fn unusable(options: &ScriptOptions, problem: impl std::fmt::Display) -> ScriptError {
    let program = options.node.first().cloned().unwrap_or_default();
    ScriptError::Node { program, problem: problem.to_string() }
}
