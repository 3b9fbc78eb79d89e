//! `cargo xtask sim`: builds the simulation of a registry group or of the whole stack with optimization, and runs it with the given arguments.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::lab::{Program, build_with_profile};

/// Arguments of `cargo xtask sim`.
#[derive(Debug, clap::Args)]
pub(crate) struct SimArguments {
    /// Simulate the whole stack with sessions, logins and rooms, instead of a registry group.
    #[arg(long)]
    stack: bool,
    /// Arguments of the simulation, such as `--seeds N`, `--from SEED` and `--seed SEED`; `-- --help` lists all.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Runs the simulation.
///
/// # Errors
///
/// When it does not build, or finds a fault.
pub(crate) fn run(arguments: &SimArguments) -> Result<()> {
    let name = if arguments.stack { "dunlin-sim-stack" } else { "dunlin-sim" };
    let program = build_with_profile(Program::new(name, name), "sim", "")?;
    let status =
        Command::new(program).args(&arguments.arguments).status().context("cannot run the simulation")?;
    ensure!(status.success(), "the simulation found a fault");
    Ok(())
}
