//! Rate limiting for log lines that peers can trigger at will.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Allows one log line every `SECONDS`, and counts the rest without formatting them. Threads can share it
/// without a lock.
#[derive(Debug)]
pub struct LogLimit<const SECONDS: u64 = 10> {
    began: Instant,
    /// When the next line may be written, in milliseconds after `began`.
    next_ms: AtomicU64,
    left_out: AtomicU64,
}

impl<const SECONDS: u64> Default for LogLimit<SECONDS> {
    fn default() -> Self {
        Self { began: Instant::now(), next_ms: AtomicU64::new(0), left_out: AtomicU64::new(0) }
    }
}

impl<const SECONDS: u64> LogLimit<SECONDS> {
    /// Returns `None` if this line should be suppressed. Otherwise, returns how many were suppressed since
    /// the last one.
    pub fn admit(&self) -> Option<u64> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let now_ms = ms(self.began.elapsed());
        let next_ms = self.next_ms.load(Ordering::Relaxed);
        let then_ms = now_ms.saturating_add(ms(Duration::from_secs(SECONDS)));
        // If several threads race here, only one writes the line.
        let is_admitted = now_ms >= next_ms
            && self.next_ms.compare_exchange(next_ms, then_ms, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if is_admitted {
            return Some(self.left_out.swap(0, Ordering::Relaxed));
        }
        self.left_out.fetch_add(1, Ordering::Relaxed);
        None
    }

    /// Admits a line even within the interval.
    pub(crate) fn admit_always(&self) -> u64 {
        // A suppressed line has counted itself.
        self.admit().unwrap_or_else(|| self.left_out.swap(0, Ordering::Relaxed).saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_in_the_interval_is_admitted_with_the_number_of_those_left_out() {
        let limit = LogLimit::<1>::default();
        assert_eq!(limit.admit(), Some(0));
        assert_eq!((0..500).filter_map(|_| limit.admit()).count(), 0);
        advance(Duration::from_millis(999)).await;
        assert_eq!(limit.admit(), None);
        advance(Duration::from_millis(1)).await;
        assert_eq!(limit.admit(), Some(501));
        advance(Duration::from_secs(5)).await;
        assert_eq!(limit.admit(), Some(0));
    }
}
