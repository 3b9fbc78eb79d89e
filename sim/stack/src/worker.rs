//! One process for each run, so that no counter or address of an earlier run affects it.
//!
//! A worker is this crate's program with `--worker`. It reads a [`Task`] and writes its result as JSON.

use std::hint::black_box;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::grid::{self, CellJob};
use crate::run::{Job, Report, run};
use crate::system;

/// Real time after which a run counts as an endless loop. A run takes seconds at most.
const RUN_TIME_MAX: Duration = Duration::from_secs(300);

const STACK_LEN: usize = 8 << 20;

#[derive(Serialize, Deserialize)]
pub(crate) enum Task {
    Seed(Job),
    Cell(CellJob),
}

/// Checks that a seed gives the same run each time on this system.
///
/// # Errors
///
/// Why addresses stay random. The simulation runs all the same.
pub fn check_repeatable() -> io::Result<()> {
    system::fix_addresses()
}

/// Runs a job in a new process of `program`.
///
/// # Errors
///
/// When the process cannot start, or ends without a report.
pub fn run_in_worker(program: &Path, job: Job) -> io::Result<Report> {
    ask_worker(program, &Task::Seed(job))
}

pub(crate) fn ask_worker<T: DeserializeOwned>(program: &Path, task: &Task) -> io::Result<T> {
    // `check_repeatable` reports a failure.
    system::fix_addresses().ok();
    let (input, mut writer) = io::pipe()?;
    serde_json::to_writer(&mut writer, task)?;
    drop(writer);
    let output = Command::new(program).arg("--worker").stdin(input).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("the worker has ended with {}", output.status)));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// The main function of a worker.
///
/// # Errors
///
/// When the job is malformed, or its run panics or does not end.
pub fn work() -> io::Result<()> {
    let (done, report) = mpsc::sync_channel(1);
    // The address of the main thread's stack depends on the environment variables.
    thread::Builder::new().stack_size(STACK_LEN).spawn(move || done.send(run_input()).ok())?;
    let report = report.recv_timeout(RUN_TIME_MAX);
    let report = report.map_err(|error| io::Error::other(format!("the run has no result: {error}")))??;
    io::stdout().write_all(&report)
}

fn run_input() -> io::Result<Vec<u8>> {
    draw_seed_of_hashes();
    Ok(match serde_json::from_reader(io::stdin())? {
        Task::Seed(job) => {
            system::simulate(job.seed);
            serde_json::to_vec(&run(job))?
        }
        Task::Cell(job) => serde_json::to_vec(&grid::run(&job)?)?,
    })
}

/// `foldhash` makes its seed of the time and of the address of a new box. So it has to do that before the job
/// or a log uses the heap.
fn draw_seed_of_hashes() {
    system::set_time(Duration::ZERO);
    // The first boxes reuse memory of the main thread, whose addresses depend on the path of the program.
    let _reused: [Box<u8>; 64] = black_box(std::array::from_fn(|_| Box::new(0)));
    foldhash::SharedSeed::global_random();
}
