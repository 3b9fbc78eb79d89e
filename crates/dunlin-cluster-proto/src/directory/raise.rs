//! Raises the view number when a database holds a token greater than the current view's.
//!
//! Such a token comes from another cluster, a standalone run, or a wrong clock. Only subsequent rooms and
//! logins get the greater tokens, from their owners as usual, so a replaced room or session stays fenced off.

/// Growth factor of the lead between guesses, chosen so that five guesses cover any clock.
const GUESS_FACTOR: u64 = 256;
/// The first guess is one second ahead of the clock.
const LEAD_MS_MIN: u64 = 1_000;
/// A guess is at most 200 years ahead.
const LEAD_MS_MAX: u64 = 200 * 365 * 24 * 60 * 60 * 1_000;
/// Views above this number leave too few numbers for later ones.
const VIEW_MAX: u64 = u64::MAX - (1 << 48);

/// A request to raise the view above a stored token. Times are in Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raise {
    /// The highest view that is still too low.
    above: u64,
    to: u64,
}

impl Raise {
    /// Creates a request from a stored token's view. Returns `None` if the view is too high.
    #[must_use]
    pub fn above(stored: u64, now_ms: u64) -> Option<Self> {
        // Using the clock lets one raise cover most other stored tokens too.
        if stored < VIEW_MAX { Some(Self { above: stored, to: now_ms.max(stored + 1) }) } else { None }
    }

    /// Creates a request from the view of a token that was rejected in favor of an unknown greater one.
    /// Returns `None` if no clock could explain that.
    #[must_use]
    pub fn guess(rejected: u64, now_ms: u64) -> Option<Self> {
        let lead = rejected.saturating_sub(now_ms).saturating_mul(GUESS_FACTOR).max(LEAD_MS_MIN);
        if lead <= LEAD_MS_MAX { Some(Self { above: rejected, to: now_ms + lead }) } else { None }
    }

    /// Returns the new view number, or `None` if the current one is high enough.
    #[must_use]
    pub fn number(self, present: u64) -> Option<u64> {
        if present <= self.above { Some(self.to) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    #[test]
    fn a_view_is_raised_once_above_a_stored_token() {
        let raise = Raise::above(NOW + 7, NOW).unwrap();
        assert_eq!(
            [3, NOW + 7, NOW + 8].map(|view| raise.number(view)),
            [Some(NOW + 8), Some(NOW + 8), None]
        );
        assert_eq!(Raise::above(5, NOW).unwrap().number(3), Some(NOW));
        assert_eq!(Raise::above(u64::MAX, NOW), None);
    }

    #[test]
    fn five_guesses_pass_a_clock_that_was_a_year_ahead_and_guesses_end() {
        let next = |view: &u64| Raise::guess(*view, NOW)?.number(*view);
        let views: Vec<u64> = std::iter::successors(next(&5), next).collect();
        assert!(views.is_sorted() && views.len() == 5, "{views:?}");
        assert!(views[2] > NOW + 12 * 3_600_000 && views[4] > NOW + 366 * 86_400_000, "{views:?}");
    }
}
