//! Workspace tasks: `cargo xtask TASK`. Each task is a module with its arguments and a `run` function.
//!
//! Tasks that start programs do so with `lab.rs`. No task depends on a crate of dunlin, so that xtask builds
//! quickly. The drivers of `bench/` and `interop/` are modules of this program, but sit beside what they run.

mod abuse;
#[path = "../../bench/driver/mod.rs"]
mod bench;
mod dist;
#[path = "../../interop/faults/mod.rs"]
mod faults;
mod http;
#[path = "../../interop/driver/mod.rs"]
mod interop;
mod lab;
mod log_texts;
mod member;
mod sim;
mod table;
mod tidy;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Development tasks for the dunlin workspace.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Attack a gate with default settings, and write the results to the threat model.
    Abuse,
    /// Measure dunlin beside other programs.
    Bench(bench::BenchArguments),
    /// Build the files of a release: archive, packages, image, list of components and checksums.
    Dist(dist::DistArguments),
    /// Inject faults into members of the registry, and check what clients see.
    Faults(faults::FaultsArguments),
    /// Test dunlin together with programs of other projects.
    #[command(subcommand)]
    Interop(interop::Interop),
    /// Simulate a group of the registry with faults, from seeds.
    Sim(sim::SimArguments),
    /// Check the rules of the tree that the compiler does not check.
    Tidy(tidy::TidyArguments),
}

fn main() -> Result<()> {
    match Arguments::parse().task {
        Task::Abuse => abuse::run(),
        Task::Bench(arguments) => bench::run(&arguments),
        Task::Dist(arguments) => dist::run(&arguments),
        Task::Faults(arguments) => faults::run(&arguments),
        Task::Interop(interop) => interop.run(),
        Task::Sim(arguments) => sim::run(&arguments),
        Task::Tidy(arguments) => tidy::run(&arguments),
    }
}
