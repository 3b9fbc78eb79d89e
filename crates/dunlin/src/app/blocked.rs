//! Logs calls, ticks and hooks that block their threads, while they do. The observer has its own thread,
//! because such code may block any runtime.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_net::LogLimit;

use crate::service::{AppParts, Code, SeenRun};

/// Checks in a second. Time is counted in checks, so that a pause of the whole process blames no code.
const CHECKS_PER_SECOND: u32 = 4;
/// Seconds between two lines about one run.
const REPEAT_SECONDS: u32 = 10;

/// The observer of a node. It ends when this is dropped.
pub(super) struct BlockedLog {
    _alive: mpsc::Sender<()>,
}

impl BlockedLog {
    pub(super) fn start(parts: &Arc<AppParts>) -> io::Result<Self> {
        let (parts, (alive, ended)) = (Arc::downgrade(parts), mpsc::channel());
        std::thread::Builder::new()
            .name("dunlin-blocked".to_owned())
            .spawn(move || observe(&parts, &ended))?;
        Ok(Self { _alive: alive })
    }
}

fn observe(parts: &Weak<AppParts>, ended: &mpsc::Receiver<()>) {
    // Each run with the number of checks since the one that found it.
    let (mut seen, lines) = (Vec::<(SeenRun, u32)>::new(), Lines::default());
    while ended.recv_timeout(Duration::from_secs(1) / CHECKS_PER_SECOND) == Err(RecvTimeoutError::Timeout)
        && let Some(parts) = parts.upgrade()
    {
        let aged = |run| {
            let checks = seen.iter().find(|(known, _)| *known == run).map_or(0, |(_, checks)| checks + 1);
            (run, checks)
        };
        seen = parts.threads.runs().into_iter().map(aged).collect();
        for (run, checks) in seen.iter().filter(|(_, checks)| *checks > 0 && checks % CHECKS_PER_SECOND == 0)
        {
            metrics::counter!("dunlin_blocked_seconds_total").increment(1);
            lines.log(run, checks / CHECKS_PER_SECOND);
        }
    }
}

/// Limits the repetitions. The first line about a run is never left out: a thread causes one a second at
/// most.
#[derive(Default)]
struct Lines(LogLimit<1>);

impl Lines {
    fn log(&self, SeenRun { code, name, .. }: &SeenRun, seconds: u32) {
        if seconds > 1 && (!seconds.is_multiple_of(REPEAT_SECONDS) || self.0.admit().is_none()) {
            return;
        }
        match code {
            Code::Call => tracing::warn!(route = %name.escape_debug(), seconds, "a call blocks its thread"),
            Code::Tick => tracing::warn!(service = %name, seconds, "a tick blocks its thread"),
            Code::Hook => tracing::warn!(hook = name, seconds, "a hook blocks its thread"),
        }
    }
}
