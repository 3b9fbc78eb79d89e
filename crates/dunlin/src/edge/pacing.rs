//! Paces the wake-ups of a shard that is busy with notifications.
//!
//! Players' inputs arrive one by one, and waking up for each costs more than handling it. So before such a
//! shard waits for its sockets, it sleeps until an interval has passed since it last did that. [`pause`] is
//! the rule, and [`Pacer`] collects its input.
//!
//! Invariants: a shard sleeps only when none of its tasks can run, and for at most [`INTERVAL_MAX`].

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::SlotKey;
use crate::service::CallKind;

/// Longer intervals gain little, and players would start to notice them.
const INTERVAL_MAX: Duration = Duration::from_millis(1);
/// How much longer than requested Linux lets a thread sleep.
const TIMER_SLACK: Duration = Duration::from_micros(50);
/// The period over which traffic is counted. Most games send an input at least this often.
const WINDOW: Duration = Duration::from_millis(50);
/// With fewer senders in a window, a pause would save hardly any wake-ups. Counting messages instead would
/// slow down a few clients that wait for each other's notifications.
const SENDERS_MIN: u32 = 128;
/// Senders are counted in this many words of bits. Two connections may share a bit.
const SENDER_WORDS: usize = 16;

/// What a shard's clients have sent lately.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Traffic {
    /// The connections that have sent a notification.
    senders: u32,
    /// Whether a client has waited for a response.
    has_request: bool,
}

/// Returns how long a shard sleeps before it waits for its sockets, if it last did that `elapsed` ago.
fn pause(traffic: Traffic, interval: Duration, elapsed: Duration) -> Duration {
    if traffic.has_request || traffic.senders < SENDERS_MIN {
        return Duration::ZERO;
    }
    interval.min(INTERVAL_MAX).saturating_sub(elapsed + TIMER_SLACK)
}

/// Only the shard's thread uses it, so the counts need no read-modify-write operations.
#[derive(Default)]
pub(crate) struct Pacer {
    /// The current window's traffic.
    senders: [AtomicU64; SENDER_WORDS],
    has_request: AtomicBool,
    history: Mutex<Option<History>>,
}

struct History {
    window_began: Instant,
    last_window: Traffic,
    /// When the last pause ended.
    resumed: Instant,
}

impl Pacer {
    #[inline]
    pub(crate) fn count(&self, connection: SlotKey, kind: CallKind) {
        if kind == CallKind::Request {
            return self.has_request.store(true, Relaxed);
        }

        let index = connection.index;
        if let Some(word) = self.senders.get((index / u64::BITS) as usize % SENDER_WORDS) {
            word.store(word.load(Relaxed) | 1 << (index % u64::BITS), Relaxed);
        }
    }

    /// Blocks the thread for the pause that is due. Call it when the shard's runtime is about to park.
    pub(crate) fn wait(&self, interval: Duration) {
        let pause = self.next_pause(Instant::now(), interval);
        if !pause.is_zero() {
            // A timer of the runtime is too coarse, and each input would still wake the thread.
            std::thread::sleep(pause);
        }
    }

    fn next_pause(&self, now: Instant, interval: Duration) -> Duration {
        let mut history = self.history.lock();
        let history = history.get_or_insert_with(|| History {
            window_began: now,
            last_window: Traffic::default(),
            resumed: now,
        });

        let age = now.saturating_duration_since(history.window_began);
        if age >= WINDOW {
            let traffic = self.take_traffic();
            // A window that an idle shard has slept through says nothing about now.
            history.last_window = if age < 2 * WINDOW { traffic } else { Traffic::default() };
            history.window_began = now;
        }

        let has_request = history.last_window.has_request || self.has_request.load(Relaxed);
        let traffic = Traffic { has_request, ..history.last_window };
        let pause = pause(traffic, interval, now.saturating_duration_since(history.resumed));
        history.resumed = if pause.is_zero() { now } else { now + pause + TIMER_SLACK };
        pause
    }

    fn take_traffic(&self) -> Traffic {
        Traffic {
            senders: self.senders.iter().map(|word| word.swap(0, Relaxed).count_ones()).sum(),
            has_request: self.has_request.swap(false, Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_micros(50);

    /// A shard that needs one step for each wake-up.
    struct Rig {
        pacer: Pacer,
        now: Instant,
        sent: u32,
    }

    impl Rig {
        fn new() -> Self {
            Self { pacer: Pacer::default(), now: Instant::now(), sent: 0 }
        }

        /// Lets `clients` take turns to send a notification in each step. Returns the pauses.
        fn play(&mut self, clients: u32, time: Duration) -> Vec<Duration> {
            let end = self.now + time;
            let mut pauses = Vec::new();
            let mut awake_at = self.now;
            while self.now < end {
                self.now += STEP;
                self.sent += 1;
                self.pacer.count(SlotKey { index: self.sent % clients, generation: 0 }, CallKind::Notify);
                if self.now > awake_at {
                    let pause = self.pacer.next_pause(self.now, INTERVAL_MAX);
                    awake_at = self.now + pause;
                    pauses.push(pause);
                }
            }
            pauses
        }
    }

    #[test]
    fn a_shard_with_many_senders_wakes_once_per_interval() {
        let mut rig = Rig::new();
        rig.play(800, 2 * WINDOW);

        let pauses = rig.play(800, Duration::from_secs(1));
        assert!((990..=1010).contains(&pauses.len()), "{}", pauses.len());
        assert!(pauses.iter().all(|pause| *pause + TIMER_SLACK <= INTERVAL_MAX));
    }

    #[test]
    fn a_few_senders_never_wait_however_much_they_send() {
        for clients in [1, 2, 64, SENDERS_MIN - 1] {
            assert!(Rig::new().play(clients, Duration::from_secs(1)).iter().all(Duration::is_zero));
        }
    }

    #[test]
    fn a_request_ends_the_pauses_at_once_for_at_least_a_window() {
        for phase in 0..10 {
            let mut rig = Rig::new();
            rig.play(800, 2 * WINDOW + WINDOW * phase / 10);

            rig.pacer.count(SlotKey { index: 0, generation: 0 }, CallKind::Request);
            assert!(rig.play(800, WINDOW - STEP).iter().all(Duration::is_zero));
            assert!(!rig.play(800, 2 * WINDOW).iter().all(Duration::is_zero));
        }
    }

    #[test]
    fn a_burst_before_an_idle_time_does_not_delay_the_next_message() {
        let mut rig = Rig::new();
        rig.play(800, 3 * WINDOW - 10 * STEP);

        rig.now += Duration::from_secs(1);
        assert!(rig.play(1, WINDOW).iter().all(Duration::is_zero));
    }

    #[test]
    fn no_setting_makes_a_pause_longer_than_the_limit() {
        let busy = Traffic { senders: 1000, has_request: false };
        assert!(pause(busy, Duration::MAX, Duration::ZERO) < INTERVAL_MAX);
        assert_eq!(pause(busy, INTERVAL_MAX / 2, INTERVAL_MAX / 2), Duration::ZERO);
    }
}
