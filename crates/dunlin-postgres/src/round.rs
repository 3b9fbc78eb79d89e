//! Decides how much of the queue a poll drains. Does no I/O.
//!
//! A round that times out is rolled back, so a retry of the same size could fail forever.

use std::time::Duration;

use crate::limits::{DRAIN_COUNT_MAX, DRAIN_HALVINGS_MAX, DRAIN_QUICK_TIME, DRAIN_TIME_MS};

/// The default is the full size.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RoundSize {
    halvings: u32,
}

impl RoundSize {
    pub(crate) const fn count_max(self) -> i64 {
        DRAIN_COUNT_MAX >> self.halvings
    }

    pub(crate) const fn time_ms(self) -> i32 {
        DRAIN_TIME_MS >> self.halvings
    }

    /// An eighth, because each further timeout stalls all channels again.
    pub(crate) fn after_timeout(self) -> Self {
        Self { halvings: (self.halvings + 3).min(DRAIN_HALVINGS_MAX) }
    }

    /// Twice the size, unless that would come close to the timeout.
    pub(crate) fn after_success(self, took: Duration) -> Self {
        if took > DRAIN_QUICK_TIME {
            return self;
        }
        Self { halvings: self.halvings.saturating_sub(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::CALL_TIME;

    #[test]
    fn rounds_shrink_to_a_floor_and_grow_back_only_while_they_are_quick() {
        let mut size = RoundSize::default();
        for _ in 0..20 {
            size = size.after_timeout();
        }
        assert_eq!((size.count_max(), size.time_ms()), (15, 3));
        assert_eq!(size.after_success(CALL_TIME / 2), size);

        for _ in 0..20 {
            size = size.after_success(Duration::from_millis(250));
        }
        assert_eq!(size, RoundSize::default());
    }
}
