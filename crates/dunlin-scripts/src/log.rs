//! [`ScriptLog`]: writes what a script reports, and limits the lines of its mistakes.

use dunlin::Room;
use dunlin_net::ErrorLimit;

use crate::limits::LOG_LEN_MAX;

const CONSOLE: &str = "dunlin_scripts::console";

/// The rooms of a service share one, so that a mistake in all of them is logged as one.
#[derive(Default)]
pub(crate) struct ScriptLog {
    mistakes: ErrorLimit,
    delays: ErrorLimit<10>,
}

impl ScriptLog {
    /// `level` is a method of `console`, `mistake` or `slow`.
    pub(crate) fn write(&self, room: Option<&Room>, level: &str, text: &str) {
        let (service, key) = room.map(|room| (&**room.service(), room.key())).unzip();
        let text = text.char_indices().nth(LOG_LEN_MAX).map_or(text, |(end, _)| &text[..end]);

        match level {
            "mistake" => {
                metrics::counter!("dunlin_script_errors_total").increment(1);
                // The place follows what has failed.
                let (what, cause) = text.split_once(": ").unwrap_or_default();
                if let Some(left_out) = self.mistakes.admit(what, cause) {
                    tracing::error!(service, key, error = text, left_out, "a script failed");
                }
            }
            "slow" => {
                if let Some(left_out) = self.delays.admit("", text) {
                    let hint = "compute in a worker thread, and don't await a database in onTick";
                    tracing::warn!(service, key, cause = text, hint, left_out, "a script is slow");
                }
            }
            "debug" => tracing::debug!(target: CONSOLE, service, key, "{text}"),
            "warn" => tracing::warn!(target: CONSOLE, service, key, "{text}"),
            "error" => tracing::error!(target: CONSOLE, service, key, "{text}"),
            _ => tracing::info!(target: CONSOLE, service, key, "{text}"),
        }
    }
}
