//! [`Started`]: a running process. Its *keeper* thread watches it until it ends, reports why, and aborts the
//! rooms that are still in it.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use dunlin_wire::parse_json;
use metrics::{counter, gauge};
use serde::Deserialize;

use super::blame::{Blame, Block, End, blame};
use super::launch::{Child, Imported, Sign, kill_group, unusable};
use super::limits::{CLEANUP_TIME, FROZEN_CHECKS};
use super::outside::NodeAccess;
use super::process::{Process, Standing};
use super::tenant::{Log, Tenant};
use crate::ScriptOptions;
use crate::fault::ScriptError;

/// A process with its connection. Dropping it kills the process.
pub(super) struct Started {
    child: Child,
    process: Arc<Process>,
}

/// A line on the lifeline, from `js/node/watchdog.cjs`.
#[derive(Deserialize)]
enum Word {
    /// The rooms' thread is responsive, or at least computing.
    Heartbeat,
    /// The code that is blocking that thread. Once it has finished, this is the default.
    Block(Block),
}

impl Started {
    pub(super) fn new(
        entry: &Path,
        options: &ScriptOptions,
        access: NodeAccess,
    ) -> Result<(Self, Imported), ScriptError> {
        let (child, sockets) = Child::spawn(entry, options)?;
        let outsider = Arc::new(Tenant::new(0, Tenant::new_embedder()));
        let process = Process::connect(sockets, outsider).map_err(|error| unusable(options, error))?;
        *process.access.lock() = access;

        let mut started = Self { child, process };
        let imported = started.child.greet(options)?;
        started.process.reports.lock().web = imported.web.clone().map(Arc::new);
        Ok((started, imported))
    }

    /// Hands the process to its keeper.
    pub(super) fn keep(mut self, options: &ScriptOptions) -> Result<Arc<Process>, ScriptError> {
        let process = self.process.clone();
        let log = Log::current();
        let cleanup_time = options.shutdown_timeout.unwrap_or(CLEANUP_TIME);
        let keeper = move || {
            let (is_frozen, block) = self.watch(cleanup_time);
            log.in_scope(|| self.bury(is_frozen, block));
        };

        let thread = thread::Builder::new().name("dunlin-js-keep".to_owned());
        thread.spawn(keeper).map_err(|error| unusable(options, error))?;
        Ok(process)
    }

    /// Returns once the process has ended or must be killed: whether it is frozen, and what it was running.
    fn watch(&mut self, cleanup_time: Duration) -> (bool, Block) {
        let mut block = Block::default();
        let mut silent_checks = 0;
        let mut dismissed_at = None;

        while silent_checks < FROZEN_CHECKS {
            let standing = self.process.standing();
            if standing < Standing::Retired {
                register_metrics();
            }
            if standing >= Standing::Dismissed
                && dismissed_at.get_or_insert_with(Instant::now).elapsed() > cleanup_time
            {
                break;
            }

            match self.child.listen() {
                Sign::Line(line) => match parse_json(&line) {
                    Ok(Word::Block(latest)) => block = latest,
                    Ok(Word::Heartbeat) | Err(_) => silent_checks = 0,
                },
                Sign::Silence => silent_checks += 1,
                Sign::Exit => return (false, block),
            }
        }
        (true, block)
    }

    fn bury(&mut self, is_frozen: bool, block: Block) {
        self.kill_detached();
        let exit = self.child.kill();
        self.process.finish_reading();
        self.kill_detached();

        let cause = exit.cause;
        let end = if is_frozen { End::Frozen } else { exit.end };
        let standing = self.process.standing();
        if standing >= Standing::Dismissed {
            let problem = match end {
                End::Exited => return,
                End::Frozen => "the project's cleanup did not finish within `scripts.shutdown_timeout`",
                End::Crashed | End::Killed => "the process ended during the project's cleanup",
            };
            self.process.reports.lock().cleanup_failure = Some(problem);
            let hint = "fix the project's cleanup, or raise `scripts.shutdown_timeout`";
            tracing::error!(problem, cause, hint, "the Node process did not end in order");
            return;
        }

        let reason = if is_frozen { "frozen" } else { "exited" };
        counter!("dunlin_script_process_failures_total", "reason" => reason).increment(1);
        tracing::error!(reason, cause, "the Node process failed, so its rooms are aborted");
        self.process.close(blame(end, block));
    }

    fn kill_detached(&self) {
        let detached = std::mem::take(&mut self.process.reports.lock().detached);
        for group in detached {
            kill_group(group);
        }
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        // If the project has failed to load, its last lines may say why.
        self.child.kill();
        self.process.finish_reading();

        self.kill_detached();
        self.process.close(Blame::Nobody);
    }
}

/// A server loads its scripts before it installs its recorder, so this is repeated.
fn register_metrics() {
    gauge!("dunlin_script_process_up").set(1.0);
    counter!("dunlin_script_errors_total").increment(0);
    for reason in ["exited", "frozen"] {
        counter!("dunlin_script_process_failures_total", "reason" => reason).increment(0);
    }
    for reason in ["interruption", "leak"] {
        counter!("dunlin_script_process_replacements_total", "reason" => reason).increment(0);
    }
}
