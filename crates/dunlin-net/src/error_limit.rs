//! Rate limiting for logged errors, in which a frequent error never hides the first occurrence of another.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::LogLimit;

/// After this time, an error counts as new again.
const KIND_TIME: Duration = Duration::from_secs(10);
/// A peer may choose an error's text or its source, so these are bounded. Further errors count as repeats.
const KINDS_MAX: usize = 16;
const KINDS_PER_PLACE_MAX: usize = 4;
const SOURCES_MAX: usize = 256;

/// Allows a line for each kind of error from each source every ten seconds, and one more of any kind every
/// `SECONDS`.
#[derive(Debug, Default)]
pub struct ErrorLimit<const SECONDS: u64 = 1> {
    repeats: LogLimit<SECONDS>,
    hasher: RandomState,
    /// The kinds that were logged lately, with the time, by the hash of their source.
    recent: Mutex<HashMap<u64, Vec<(Kind, Instant)>>>,
}

/// The hashes of an error's text, and of its start. Errors from a package or a shared function start alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Kind {
    place: u64,
    text: u64,
}

impl<const SECONDS: u64> ErrorLimit<SECONDS> {
    /// Same as [`LogLimit::admit`]. `source` is a route or service. Errors are of one kind if their `text`
    /// differs only in IDs. Its start, up to the first colon and space, is its place, such as `rooms.ts:12`.
    pub fn admit(&self, source: &str, text: &str) -> Option<u64> {
        let place = text.split_once(": ").map_or(text, |(place, _)| place);
        let [place, text] = [place, text].map(|text| self.hasher.hash_one(without_ids(text)));

        if self.remember(self.hasher.hash_one(source), Kind { place, text }) {
            Some(self.repeats.admit_always())
        } else {
            self.repeats.admit()
        }
    }

    /// Returns whether the kind is new, and there was space for it.
    fn remember(&self, source: u64, kind: Kind) -> bool {
        let now = Instant::now();
        let is_recent = |(_, at): &(Kind, Instant)| now - *at < KIND_TIME;

        let mut recent = self.recent.lock();
        if recent.len() >= SOURCES_MAX && !recent.contains_key(&source) {
            recent.retain(|_, kinds| kinds.iter().any(is_recent));
            if recent.len() >= SOURCES_MAX {
                return false;
            }
        }

        let kinds = recent.entry(source).or_default();
        kinds.retain(is_recent);
        let neighbors = kinds.iter().filter(|(known, _)| known.place == kind.place).count();
        let has_space = kinds.len() < KINDS_MAX && neighbors < KINDS_PER_PLACE_MAX;
        let is_new = has_space && kinds.iter().all(|(known, _)| *known != kind);
        if is_new {
            kinds.push((kind, now));
        }
        is_new
    }
}

/// Returns a text's words without those that are likely IDs. A line number stays.
fn without_ids(text: &str) -> Vec<&str> {
    let is_id =
        |word: &str| !word.trim_end_matches(':').contains(':') && word.contains(|c: char| c.is_ascii_digit());
    text.split(' ').filter(|word| !is_id(word)).collect()
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_frequent_error_hides_no_other() {
        let limit = ErrorLimit::<1>::default();
        let flood =
            || (0..100).filter_map(|id| limit.admit("Game.move", &format!("no user {id}: {id}"))).count();

        assert_eq!(flood(), 1);
        assert_eq!(limit.admit("Game.move", "rooms.ts:4: a bug"), Some(99));
        assert_eq!(limit.admit("Game.move", "rooms.ts:5: a bug"), Some(0));
        assert_eq!(limit.admit("Game.chat", "rooms.ts:5: a bug"), Some(0));
        assert_eq!(limit.admit("Game.chat", "rooms.ts:5: another text"), Some(0));
        assert_eq!(limit.admit("Game.chat", "rooms.ts:5: another text"), None);

        advance(KIND_TIME).await;
        assert_eq!(flood(), 1);
        assert!(limit.admit("Game.chat", "rooms.ts:5: a bug").is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_chooses_texts_and_sources_gets_a_bounded_number_of_lines() {
        let limit = ErrorLimit::<1>::default();
        let texts = (0..1000).filter_map(|number| limit.admit("Game.move", &format!("a:{number}")));
        assert_eq!(texts.count(), KINDS_MAX);
        assert!(limit.admit("Game.chat", "a bug").is_some());

        let texts =
            (1..1000).filter_map(|len| limit.admit("Game.chat", &format!("a:1: {}", "x".repeat(len))));
        assert_eq!(texts.count(), KINDS_PER_PLACE_MAX);
        assert!(limit.admit("Game.chat", "a:2: a bug").is_some());

        let sources = (0..1000).filter_map(|number| limit.admit(&number.to_string(), "a bug"));
        assert_eq!(sources.count(), SOURCES_MAX - 2);
    }
}
