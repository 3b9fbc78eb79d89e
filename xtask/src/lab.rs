//! Starts and watches the processes of interop runs, fault runs and benchmarks.
//!
//! - `lab/process.rs`: a running process with its log, its output, signals and its end. Start here.
//! - `lab/events.rs`: a process that prints JSON events.
//! - `lab/build.rs`: where programs come from: this workspace, Go modules, npm packages.
//! - `lab/wait.rs`: waiting with a deadline. `lab/addrs.rs`: free addresses.
//!
//! Invariants: every process leads a process group of its own, which is killed when the [`Process`] is dropped; every wait has a deadline; an
//! error about a process shows the end of its log.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

mod addrs;
mod build;
mod events;
mod process;
mod wait;

pub(crate) use addrs::free_addrs;
pub(crate) use build::{
    Program, build, build_go, build_go_with, build_optimized, build_optimized_with, build_with,
    build_with_profile, cargo, install_npm, root,
};
pub(crate) use events::EventStream;
pub(crate) use process::{Process, output, run};
pub(crate) use wait::{POLL_INTERVAL, wait_until};

/// Cargo's target directory.
///
/// # Errors
///
/// Same as [`root`].
pub(crate) fn target_dir() -> Result<PathBuf> {
    Ok(std::env::var_os("CARGO_TARGET_DIR").map_or(root()?.join("target"), PathBuf::from))
}

/// Log of a process in `target/xtask`, for runs without a directory of their own. The log of an earlier run is removed.
///
/// # Errors
///
/// Same as [`root`].
pub(crate) fn log_file(name: &str) -> Result<PathBuf> {
    let path = target_dir()?.join("xtask").join(name).with_extension("log");
    // There is none before the first run.
    drop(fs::remove_file(&path));
    Ok(path)
}

/// Directory for the files of one run, below the system's temporary directory. Callers remove it after a run that passed.
pub(crate) fn run_dir(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("dunlin-{name}-{}", std::process::id()))
}
