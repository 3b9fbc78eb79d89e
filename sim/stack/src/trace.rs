//! The record of the run on this thread: observations, faults, the logs of all nodes, and panics, in the order of simulated time.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::checker::Checker;
use crate::observation::Observation;

thread_local! {
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

enum Entry {
    /// Formatted only if the run fails.
    Observed(Observation),
    Text(String),
}

pub(crate) struct Trace {
    now: Duration,
    machine: &'static str,
    entries: Vec<(Duration, &'static str, Entry)>,
    /// `None` in the grid, which has its own checks.
    checker: Option<Checker>,
    /// The first broken promise.
    pub(crate) error: Option<String>,
}

impl Trace {
    pub(crate) fn checker(&mut self) -> &mut Checker {
        self.checker.as_mut().expect("a seed's run has a checker")
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let line = |(at, machine, entry): &(Duration, &str, Entry)| {
            let at = at.as_secs_f64();
            match entry {
                Entry::Observed(observation) => format!("{at:7.3} {machine:7} {observation:?}"),
                Entry::Text(text) => format!("{at:7.3} {machine:7} {}", text.trim_end()),
            }
        };
        self.entries.iter().map(line).collect()
    }
}

/// Begins the record of the run. It installs a subscriber of `tracing` and a panic hook.
pub(crate) fn begin(checker: Option<Checker>) {
    // `EnvFilter` creates hash maps, and so would change the keys of all later ones.
    let filter = std::env::var("RUST_LOG").ok().and_then(|targets| targets.parse().ok());
    let filter = filter.unwrap_or_else(|| Targets::new().with_target("dunlin", Level::INFO));
    // A span around each call would move the stack, whose address is in the seeds of `foldhash`.
    let filter = filter.with_target("dunlin::service::trace", Level::INFO);
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).without_time().with_writer(|| Log);
    tracing_subscriber::registry().with(lines).with(filter).init();
    let report = std::panic::take_hook();
    // The framework and tokio catch panics of tasks, so only the hook has all of them.
    std::panic::set_hook(Box::new(move |panic| {
        if with(|_| ()).is_some() {
            fail(panic.to_string());
        }
        report(panic);
    }));
    TRACE.set(Some(Trace { now: Duration::ZERO, machine: "", entries: Vec::new(), checker, error: None }));
}

pub(crate) fn end() -> Trace {
    TRACE.take().expect("a run has begun")
}

/// Calls `f` if a run is recorded, and no other call of this function is under way.
pub(crate) fn with<T>(f: impl FnOnce(&mut Trace) -> T) -> Option<T> {
    TRACE.with(|trace| trace.try_borrow_mut().ok()?.as_mut().map(f))
}

/// Sets the time and the machine of the next entries.
pub(crate) fn enter(now: Duration, machine: &'static str) {
    with(|trace| {
        trace.now = now;
        trace.machine = machine;
    });
}

/// The simulated time since the start of the run.
pub(crate) fn now() -> Duration {
    with(|trace| trace.now).unwrap_or_default()
}

/// The machine that is running.
pub(crate) fn machine() -> &'static str {
    with(|trace| trace.machine).unwrap_or_default()
}

pub(crate) fn note(text: String) {
    with(|trace| trace.entries.push((trace.now, trace.machine, Entry::Text(text))));
}

pub(crate) fn fail(error: String) {
    note(format!("ERROR: {error}"));
    with(|trace| trace.error = trace.error.take().or(Some(error)));
}

/// Records an observation, and checks it.
pub(crate) fn observe(observation: Observation) {
    let checked = with(|trace| {
        let checked =
            trace.checker.as_mut().map_or(Ok(()), |checker| checker.handle(trace.now, &observation));
        trace.entries.push((trace.now, trace.machine, Entry::Observed(observation)));
        checked
    });
    if let Some(Err(error)) = checked {
        fail(error);
    }
}

struct Log;

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        note(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
