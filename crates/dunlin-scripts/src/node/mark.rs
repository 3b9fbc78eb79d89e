//! [`Mark`]: finds the descendants of a Node process that have left its group, such as daemons.
//! `js/node/watchdog.cjs` does the same if the server is gone.

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

const NAME: &str = "ROOMS_PROCESS_MARK";

/// An environment variable that is unique to one process, and that its descendants inherit.
pub(super) struct Mark(String);

impl Mark {
    pub(super) fn put_on(command: &mut Command) -> Self {
        let value = format!("{:016x}", RandomState::new().hash_one(NAME));
        command.env(NAME, &value);
        Self(format!("{NAME}={value}"))
    }

    /// Finds nothing on a system without `/proc`.
    pub(super) fn kill_bearers(&self) {
        let Ok(entries) = fs::read_dir("/proc") else { return };
        for entry in entries.flatten() {
            let id = entry.file_name().to_str().and_then(|name| name.parse::<i32>().ok());
            let Some(id) = id.and_then(Pid::from_raw) else { continue };

            let variables = fs::read(entry.path().join("environ")).unwrap_or_default();
            if variables.split(|byte| *byte == 0).any(|variable| variable == self.0.as_bytes()) {
                kill_process(id, Signal::KILL).ok();
            }
        }
    }
}
