//! Watchdog for blocked threads: logs calls, ticks and hooks while they block, and checks the room threads
//! and each shard's [`Pulse`]. It runs on its own thread, because such code can block any runtime.
//! That thread also samples the node's utilization.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use dunlin_net::LogLimit;
use tracing::dispatcher;
use tracing::subscriber::NoSubscriber;

use super::Shards;
use super::room_threads::PoolWatch;
use super::utilization::Sampler;
use crate::context::AppContext;
use crate::edge::Pulse;
use crate::service::{AppParts, Code, SeenRun};

/// Seconds between two log lines about the same run.
const REPEAT_SECONDS: u32 = 10;

/// Stops the watchdog thread when dropped.
pub(super) struct BlockedLog {
    _alive: mpsc::Sender<()>,
    sampled_shards: Arc<OnceLock<Shards>>,
}

impl BlockedLog {
    pub(super) fn start(app: &AppContext, parts: &Arc<AppParts>) -> io::Result<Self> {
        let shards: Vec<_> = app.inboxes.iter().map(|inbox| inbox.pulse.clone()).collect();
        let pool = parts.tasks.room_runtime().cloned().map(PoolWatch::new);
        let sampled_shards = Arc::new(OnceLock::new());
        let sampler = Sampler::start(app, parts, sampled_shards.clone());
        // Without this, a suspension before the thread's first check would go unnoticed.
        parts.suspensions.handle_check(Instant::now());
        let parts = Arc::downgrade(parts);
        let (alive, ended) = mpsc::channel();
        // Log to the caller's subscriber. Without one, use the global subscriber once that is installed.
        let subscriber =
            dispatcher::get_default(|own| if !own.is::<NoSubscriber>() { Some(own.clone()) } else { None });
        std::thread::Builder::new().name("dunlin-blocked".to_owned()).spawn(move || {
            let _subscriber = subscriber.as_ref().map(dispatcher::set_default);
            observe(&parts, &shards, pool, sampler, &ended);
        })?;
        Ok(Self { _alive: alive, sampled_shards })
    }

    pub(super) fn set_shards(&self, shards: Shards) {
        self.sampled_shards.get_or_init(|| shards);
    }
}

fn observe(
    parts: &Weak<AppParts>,
    shards: &[Arc<Pulse>],
    mut pool: Option<PoolWatch>,
    mut sampler: Sampler,
    ended: &mpsc::Receiver<()>,
) {
    // Each run, with the number of checks since it was first seen.
    let mut seen = Vec::<(SeenRun, u32)>::new();
    let lines = Lines::default();
    let mut blocked_seconds = vec![None; shards.len()];
    while ended.recv_timeout(Pulse::CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout)
        && let Some(parts) = parts.upgrade()
    {
        if let Some(time) = parts.suspensions.handle_check(Instant::now()) {
            report_suspension(time);
        }

        for (shard, (pulse, seconds)) in shards.iter().zip(&mut blocked_seconds).enumerate() {
            check_shard(shard, pulse, seconds);
        }
        // This follows all checks, so that a woken shard sees which others are late.
        for pulse in shards.iter() {
            pulse.wake_resting();
        }
        parts.tasks.set_room_threads_blocked(pool.as_mut().is_some_and(PoolWatch::check));

        let aged = |run| {
            let checks = seen.iter().find(|(known, _)| *known == run).map_or(0, |(_, checks)| checks + 1);
            (run, checks)
        };
        seen = parts.threads.runs().into_iter().map(aged).collect();
        sampler.sample(&parts, seen.iter().filter(|(_, checks)| *checks > 0).count());

        for (run, checks) in
            seen.iter().filter(|(_, checks)| *checks > 0 && checks % Pulse::CHECKS_PER_SECOND == 0)
        {
            metrics::counter!("dunlin_blocked_seconds_total").increment(1);
            lines.log(run, checks / Pulse::CHECKS_PER_SECOND);
        }
    }
}

fn report_suspension(time: Duration) {
    metrics::counter!("dunlin_paused_seconds_total").increment(time.as_secs());
    tracing::warn!(
        paused_ms = time.as_millis(),
        "the whole process was paused; look for a frozen container or virtual machine, swapping or a CPU limit"
    );
}

/// Counts each second that a shard is blocked, and logs the first. Unlike the per-thread run records, this
/// also detects a blocking task that a handler spawned. `blocked_seconds` carries the duration from check to
/// check, for the line that reports the recovery.
fn check_shard(shard: usize, pulse: &Pulse, blocked_seconds: &mut Option<u64>) {
    pulse.check();
    let silence = pulse.silence();
    if !pulse.is_blocked() {
        if let Some(seconds) = blocked_seconds.take() {
            tracing::info!(shard, seconds, "a shard is no longer blocked");
        }
        return;
    }
    if silence.subsec_nanos() == 0 {
        metrics::counter!("dunlin_shard_blocked_seconds_total").increment(1);
    }
    if blocked_seconds.replace(silence.as_secs()).is_none() {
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

        let hint = "use `.await` or `spawn_blocking`";
        match code {
            Code::Call => {
                tracing::warn!(route = %name.escape_debug(), seconds, hint, "a call is blocking its thread");
            }
            Code::Tick => tracing::warn!(service = %name, seconds, hint, "a tick is blocking its thread"),
            Code::Hook => tracing::warn!(hook = name, seconds, hint, "a hook is blocking its thread"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::lines_of;

    #[test]
    fn a_blocked_shard_is_logged_once_and_so_is_its_recovery() {
        let (pulse, mut seconds) = (Pulse::default(), None);
        let lines = lines_of(|| {
            for checks in [3 * Pulse::CHECKS_PER_SECOND + 1, 2] {
                pulse.beat();
                (0..checks).for_each(|_| check_shard(0, &pulse, &mut seconds));
            }
        });
        let [blocked, recovered] = &lines[..] else { panic!("{lines:?}") };
        assert!(blocked.contains("a shard is blocked"), "{blocked}");
        assert!(recovered.contains("a shard is no longer blocked shard=0 seconds=3"), "{recovered}");
    }
}
