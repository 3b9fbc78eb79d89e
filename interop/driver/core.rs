//! `cargo xtask interop core`: our Raft core and etcd's library with the same schedules of inputs.
//!
//! `interop/differential` generates the schedules, runs our core and compares; `interop/go-raft` runs etcd's.
//! Both are built and started here.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::lab::{Program, build, build_go, build_optimized, root};

/// Arguments of `interop core`.
#[derive(Debug, clap::Args)]
pub(crate) struct CoreArgs {
    /// Succeed if etcd's side cannot be built here (no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
    /// Number of schedules.
    #[arg(long, default_value_t = 5_000)]
    schedules: u64,
    /// Seed of the first schedule; each further one has the next seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Run the schedule in this file instead.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["schedules", "seed"])]
    schedule: Option<PathBuf>,
    /// Build our side with optimization: many times faster, but without debug assertions.
    #[arg(long)]
    release: bool,
}

/// Runs the comparison.
///
/// # Errors
///
/// When the two sides differ, or one of them cannot be built.
#[expect(clippy::print_stdout, reason = "it is the output of this task")]
pub(crate) fn run(args: &CoreArgs) -> Result<()> {
    let etcd = match build_go(&root()?.join("interop/go-raft"), "raft", ".") {
        Ok(etcd) => etcd,
        Err(error) if args.allow_missing => {
            println!("NOT RUN: {error:#}");
            return Ok(());
        }
        Err(error) => return Err(error),
    };

    let build = if args.release { build_optimized } else { build };
    let mut compare = Command::new(build(Program::new("dunlin-differential", "dunlin-differential"))?);
    compare.arg("--etcd").arg(etcd);
    if let Some(schedule) = &args.schedule {
        compare.arg("--schedule").arg(schedule);
    } else {
        let (schedules, seed) = (args.schedules.to_string(), args.seed.to_string());
        compare.args(["--schedules", &schedules, "--seed", &seed]);
    }

    let status = compare.status()?;
    ensure!(status.success(), "dunlin-raft and etcd's library differ, or one of them failed: {status}");
    Ok(())
}
