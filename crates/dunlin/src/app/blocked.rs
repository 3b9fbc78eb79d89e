//! Logs calls, ticks and hooks that block their threads, while they do, and checks the [`Pulse`] of each
//! shard. The observer has its own thread, because such code may block any runtime.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};

use dunlin_net::LogLimit;

use crate::edge::Pulse;
use crate::service::{AppParts, Code, SeenRun};

/// Checks in a second. Time is counted in checks, so that a pause of the whole process blames no code.
const CHECKS_PER_SECOND: u32 = 1_000 / Pulse::CHECK_INTERVAL.subsec_millis();
/// Seconds between two lines about one run.
const REPEAT_SECONDS: u32 = 10;

/// The observer of a node. It ends when this is dropped.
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
    // Each run with the number of checks since the one that found it.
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

/// Counts each second in which a shard is blocked, and logs the first. Unlike the notes of threads, this also
/// finds a task that a handler has spawned.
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
