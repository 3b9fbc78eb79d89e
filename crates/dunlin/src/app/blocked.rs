//! Watchdog for blocked threads: logs calls, ticks and hooks while they block, and checks each shard's
//! [`Pulse`]. It runs on its own thread, because such code can block any runtime.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};

use dunlin_net::LogLimit;

use crate::edge::Pulse;
use crate::service::{AppParts, Code, SeenRun};

/// Time is measured in checks, so that no code is blamed when the whole process is paused.
const CHECKS_PER_SECOND: u32 = 1_000 / Pulse::CHECK_INTERVAL.subsec_millis();
/// Seconds between two log lines about the same run.
const REPEAT_SECONDS: u32 = 10;

/// Stops the watchdog thread when dropped.
pub(super) struct BlockedLog {
    _alive: mpsc::Sender<()>,
}

impl BlockedLog {
    pub(super) fn start(parts: &Arc<AppParts>, shards: Vec<Arc<Pulse>>) -> io::Result<Self> {
        let (parts, (alive, ended)) = (Arc::downgrade(parts), mpsc::channel());
        std::thread::Builder::new()
            .name("dunlin-blocked".to_owned())
            .spawn(move || observe(&parts, &shards, &ended))?;
        Ok(Self { _alive: alive })
    }
}

fn observe(parts: &Weak<AppParts>, shards: &[Arc<Pulse>], ended: &mpsc::Receiver<()>) {
    // Each run, with the number of checks since it was first seen.
    let (mut seen, lines) = (Vec::<(SeenRun, u32)>::new(), Lines::default());
    while ended.recv_timeout(Pulse::CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout)
        && let Some(parts) = parts.upgrade()
    {
        shards.iter().enumerate().for_each(|(shard, pulse)| check_shard(shard, pulse));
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

/// Counts each second that a shard is blocked, and logs the first. Unlike the per-thread run records, this
/// also detects a blocking task that a handler spawned.
fn check_shard(shard: usize, pulse: &Pulse) {
    let was_blocked = pulse.is_blocked();
    pulse.check();
    if !pulse.is_blocked() {
        return;
    }
    if pulse.silence().subsec_nanos() == 0 {
        metrics::counter!("dunlin_shard_blocked_seconds_total").increment(1);
    }
    if !was_blocked {
        tracing::warn!(shard, "a shard is blocked, so its clients have to wait");
    }
}

/// Rate-limits repeated lines. A run's first line is always logged: a thread causes at most one per second.
#[derive(Default)]
struct Lines(LogLimit<1>);

impl Lines {
    fn log(&self, SeenRun { code, name, .. }: &SeenRun, seconds: u32) {
        if seconds > 1 && (!seconds.is_multiple_of(REPEAT_SECONDS) || self.0.admit().is_none()) {
            return;
        }
        match code {
            Code::Call => {
                tracing::warn!(route = %name.escape_debug(), seconds, "a call is blocking its thread")
            }
            Code::Tick => tracing::warn!(service = %name, seconds, "a tick is blocking its thread"),
            Code::Hook => tracing::warn!(hook = name, seconds, "a hook is blocking its thread"),
        }
    }
}
