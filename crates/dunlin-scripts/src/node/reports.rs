//! Handles what a process says about itself, rather than about one room.

use dunlin::service::ExternalUsage;
use metrics::{counter, gauge};
use serde::Deserialize;

use super::leak::{Need, Verdict};
use super::process::{Process, Standing};

#[derive(Deserialize)]
#[serde(rename_all_fields = "camelCase")]
pub(super) enum Report {
    Usage {
        usage: ExternalUsage,
        resident_bytes: u64,
        shadow_bytes: u64,
        /// Whether the process takes nearly half of its container's memory, or more.
        is_large: bool,
    },
    Need(Need),
    /// The watchdog has interrupted code outside a job.
    Tainted,
    /// A subprocess with its own process group has started or ended.
    Detached {
        pid: u32,
        is_running: bool,
    },
    CleanupFailed,
}

impl Report {
    pub(super) fn handle(self, process: &Process) {
        match self {
            Self::Usage { usage, resident_bytes, shadow_bytes, is_large } => {
                let mut reports = process.reports.lock();
                reports.usage = Some(usage);
                reports.is_large = is_large;
                drop(reports);

                if process.standing() < Standing::Retired {
                    measure(usage, resident_bytes);
                    gauge!("dunlin_script_process_shadow_bytes").set(shadow_bytes as f64);
                }
            }
            Self::Need(need) => handle_need(process, need),
            Self::Tainted => {
                if process.standing() < Standing::Tainted {
                    count_replacement("interruption");
                    tracing::warn!(
                        "moving the rooms to a fresh Node process, because a callback was interrupted"
                    );
                }
                process.advance(Standing::Tainted);
            }
            Self::Detached { pid, is_running: true } => drop(process.reports.lock().detached.insert(pid)),
            Self::Detached { pid, is_running: false } => drop(process.reports.lock().detached.remove(&pid)),
            Self::CleanupFailed => process.reports.lock().cleanup_failure = Some("a shutdown hook failed"),
        }
    }
}

fn handle_need(process: &Process, need: Need) {
    let verdict = process.reports.lock().leak.handle_need(need);
    let next = match verdict {
        Verdict::Stay => return,
        Verdict::Move => Standing::Leaking,
        Verdict::LeaveNow => Standing::Retired,
    };

    if process.standing() == Standing::Serving {
        count_replacement("leak");
        let hint = "look for a module variable, cache or listener that keeps growing";
        tracing::warn!(hint, "moving the rooms to a fresh Node process, because the memory is filling up");
    }
    process.advance(next);
}

fn count_replacement(reason: &'static str) {
    counter!("dunlin_script_process_replacements_total", "reason" => reason).increment(1);
}

fn measure(usage: ExternalUsage, resident_bytes: u64) {
    gauge!("dunlin_script_process_resident_bytes").set(resident_bytes as f64);
    gauge!("dunlin_script_process_heap_bytes").set(usage.heap_bytes as f64);
    gauge!("dunlin_script_process_heap_limit_bytes").set(usage.heap_bytes_max as f64);
}
