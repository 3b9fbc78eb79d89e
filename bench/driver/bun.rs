//! The peer Bun, from its npm package.

use std::env::consts::ARCH;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use super::programs::{Programs, Server};
use crate::lab::{free_addrs, install_npm};

/// Installs the version of the lock file.
pub(super) fn install(programs: &Programs) -> Result<()> {
    install_npm(&programs.peer_dir("bun"))?;
    ensure!(binary(programs).exists(), "the package has no program for this system");
    Ok(())
}

/// The command that runs a script of the peer.
pub(super) fn command(programs: &Programs, script: &str) -> Command {
    let mut command = programs.tied_command(&binary(programs));
    command.arg(programs.peer_dir("bun").join(script));
    command
}

/// Starts such a command with a free port.
pub(super) fn start(programs: &Programs, mut command: Command) -> Result<Server> {
    let [addr] = free_addrs()?;
    command.args(["--port", &addr.port().to_string()]);
    programs.start_at(command, "bun", addr)
}

/// The program in the package for this processor. Install scripts do not run, so the package `bun` has no
/// link to it.
pub(super) fn binary(programs: &Programs) -> PathBuf {
    let processor = if ARCH == "x86_64" { "x64" } else { ARCH };
    programs.peer_dir("bun").join(format!("node_modules/@oven/bun-linux-{processor}/bin/bun"))
}
