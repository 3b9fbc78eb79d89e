//! How the number of the view is raised when a database has a token that is greater than those of the present view.
//!
//! Such a token comes from another cluster, from a run without one, or from a wrong clock. Only later rooms and logins get the greater tokens, and they get
//! them from their owners as usual. So a room or session that was replaced stays refused.

/// Factor between the leads of two guesses, so that five of them cover all clocks.
const GUESS_FACTOR: u64 = 256;
/// Lead of the first guess over the clock: a second.
const LEAD_MS_MIN: u64 = 1_000;
/// Greatest lead of a guess: 200 years.
const LEAD_MS_MAX: u64 = 200 * 365 * 24 * 60 * 60 * 1_000;
/// Views above this number leave too few numbers for later ones.
const VIEW_MAX: u64 = u64::MAX - (1 << 48);

/// A request for a view above the token of a database. Times are Unix times in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raise {
    /// Greatest view that is too small.
    above: u64,
    to: u64,
}

impl Raise {
    /// For the view of a stored token. `None` if it is too great.
    #[must_use]
    pub fn above(stored: u64, now_ms: u64) -> Option<Self> {
        // With the clock one raise covers most other stored tokens, too.
        (stored < VIEW_MAX).then(|| Self { above: stored, to: now_ms.max(stored + 1) })
    }

    /// For the view of a token that was refused because of an unknown greater one. `None` if no clock explains that.
    #[must_use]
    pub fn guess(refused: u64, now_ms: u64) -> Option<Self> {
        let lead = refused.saturating_sub(now_ms).saturating_mul(GUESS_FACTOR).max(LEAD_MS_MIN);
        (lead <= LEAD_MS_MAX).then(|| Self { above: refused, to: now_ms + lead })
    }

    /// The number that replaces that of the present view; `None` if that is great enough.
    #[must_use]
    pub fn number(self, present: u64) -> Option<u64> {
        (present <= self.above).then_some(self.to)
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
