//! Overflow-safe deadlines, and wall-clock time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// Replaces a configured duration that would overflow the clock.
const TIME_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// Returns now plus `time`, without overflowing.
pub(crate) fn deadline_in(time: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(time).unwrap_or_else(|| now + TIME_MAX)
}

pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn unix_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

pub(crate) fn unix_ms() -> u64 {
    unix_us() / 1000
}

/// Same as [`unix_ms`], but follows the runtime's clock when a test pauses or advances it. Use it for
/// timestamps that must agree with timers.
pub(crate) fn runtime_unix_ms() -> u64 {
    let real = std::time::Instant::now();
    let runtime = Instant::now().into_std();
    let now = Duration::from_micros(unix_us()) + runtime.saturating_duration_since(real);
    ms(now.saturating_sub(real.saturating_duration_since(runtime)))
}
