//! Differential test of `dunlin-raft`: the same schedules of inputs on it and on etcd's Raft library. `cargo xtask interop core` runs it.
//!
//! - `schedule.rs`, `generate.rs`, `shrink.rs`: the inputs as text, random ones, and shorter ones.
//! - `group.rs`, `node.rs`, `record.rs`: a group of our nodes, and the record of all that it returns. The program `interop/go-raft` does
//!   the same with etcd's library, function by function.
//! - `etcd.rs`, `compare.rs`: that program as a child, and the comparison.
//!
//! Invariant: what a group does depends on its schedule alone; there is no clock, and election timeouts come from the schedule's seed.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::Parser;

mod compare;
mod etcd;
mod generate;
mod group;
mod node;
mod record;
mod schedule;
mod shrink;
#[cfg(test)]
mod tests;

use compare::{Difference, compare_schedule, compare_seeds};

/// Compares dunlin-raft with etcd's Raft library.
#[derive(Debug, Parser)]
struct Arguments {
    /// Program around etcd's library, built from `interop/go-raft`.
    #[arg(long, value_name = "FILE")]
    etcd: PathBuf,
    /// Number of schedules.
    #[arg(long, default_value_t = 5_000)]
    schedules: u64,
    /// Seed of the first schedule; each further one has the next seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Runs the schedule in this file instead.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["schedules", "seed"])]
    schedule: Option<PathBuf>,
}

fn main() -> ExitCode {
    // A panic of the library is a result that is compared.
    std::panic::set_hook(Box::new(|_| {}));
    match run(&Arguments::parse()) {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(difference)) => {
            print(&difference.to_string());
            ExitCode::FAILURE
        }
        Err(error) => {
            print(&format!("{error:#}"));
            ExitCode::from(2)
        }
    }
}

fn run(arguments: &Arguments) -> Result<Option<Difference>> {
    let mut etcd = etcd::Etcd::start(&arguments.etcd)?;

    if let Some(file) = &arguments.schedule {
        let text =
            std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let difference = compare_schedule(&mut etcd, text.parse()?)?;
        if difference.is_none() {
            print("no difference");
        }
        return Ok(difference);
    }

    let begin = Instant::now();
    let seeds = arguments.seed..arguments.seed.saturating_add(arguments.schedules);
    let (counts, difference) = compare_seeds(&mut etcd, seeds)?;
    if difference.is_none() {
        print(&format!(
            "{} schedules without a difference in {:.1} s: {counts}",
            arguments.schedules,
            begin.elapsed().as_secs_f64()
        ));
    }
    Ok(difference)
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn print(text: &str) {
    println!("{text}");
}
