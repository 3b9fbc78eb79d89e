//! Linux namespaces in which faults cannot affect the rest of the machine: of users, mounts, networks and
//! processes.
//!
//! xtask starts itself again inside them. That process ends with its standard input, and with it all mounts,
//! addresses and processes of the namespaces, however the outer process ends. On a machine without such
//! namespaces the cases that need them are not run.

use std::io::Read;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::lab::output;

/// Command that creates the namespaces.
const UNSHARE: [&str; 9] = [
    "unshare",
    "--user",
    "--map-root-user",
    "--mount",
    "--net",
    "--pid",
    "--fork",
    "--mount-proc",
    "--kill-child",
];

/// Timeout for a command that prepares the machine.
const COMMAND_TIME: Duration = Duration::from_secs(10);

/// Checks whether the machine allows the namespaces.
///
/// # Errors
///
/// With the reason when it does not.
pub(crate) fn probe() -> Result<(), String> {
    let [unshare, arguments @ ..] = UNSHARE;
    run(unshare, &[&arguments[..], &["ip", "link", "set", "lo", "up"]].concat())
}

/// Starts this program with the same and more arguments in new namespaces, and waits for its end.
///
/// # Errors
///
/// When it cannot be started, or fails.
pub(crate) fn enter(more: &[String]) -> Result<()> {
    let [unshare, arguments @ ..] = UNSHARE;
    let mut command = Command::new(unshare);
    command.args(arguments).arg(std::env::current_exe().context("this program has no path")?);
    command.args(std::env::args_os().skip(1)).args(more).stdin(Stdio::piped());
    let mut child = command.spawn().context("cannot start the sandbox")?;
    // Waiting would close standard input, which ends the sandbox.
    let input = child.stdin.take();
    let status = child.wait().context("cannot wait for the sandbox")?;
    drop(input);
    ensure!(status.success(), "not every check passed");
    Ok(())
}

/// Inside the sandbox: enables the loopback interface, and ends this process when the outer one has ended.
///
/// # Errors
///
/// When there is no loopback interface.
pub(crate) fn initialize() -> Result<()> {
    run("ip", &["link", "set", "lo", "up"]).map_err(anyhow::Error::msg)?;
    thread::spawn(|| {
        // Nothing is ever written to the pipe. It ends when the outer process does.
        drop(std::io::stdin().read_to_end(&mut Vec::new()));
        end()
    });
    Ok(())
}

#[expect(clippy::exit, reason = "the end of the first process of the namespace kills all others in it")]
fn end() -> ! {
    std::process::exit(1)
}

/// Runs a command that must succeed.
///
/// # Errors
///
/// With the end of its standard error when it fails.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new(program);
    command.args(arguments);
    output(command, COMMAND_TIME).map(drop).map_err(|error| format!("{error:#}"))
}
