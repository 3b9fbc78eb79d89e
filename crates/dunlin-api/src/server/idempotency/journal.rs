//! The journal of commands with an ID, in the form that the store keeps. No I/O, and it reads no clock.
//!
//! Each process appends *entries* to its own *segments*. A segment is a JSON list, which every save replaces.
//! Its key has the time of its start, so any process can tell when to remove it.
//!
//! Invariants: a writer saves a segment for the last time before it saves the next one; all later releases
//! must read these keys and entries.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::records::{Id, KEPT_FOR, Outcome, Record};
use crate::server::run::CommandResponse;

/// For how long a segment takes entries.
const OPEN_TIME: Duration = Duration::from_secs(60);
/// The time after a segment's start by which its entries have expired.
const LIFETIME: Duration = OPEN_TIME.saturating_add(KEPT_FOR);
/// A saved segment of this size takes no more entries, because each save writes all of them again.
const REWRITTEN_LEN_MAX: usize = 16 << 10;
/// The size at which a burst continues in the next segment.
const SEGMENT_LEN_MAX: usize = 1 << 20;
/// How much waits for a failing store. The oldest entries are dropped first.
const PENDING_LEN_MAX: usize = 16 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    id: Id,
    /// When it expires, in Unix milliseconds.
    until_ms: u64,
    step: Step,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Claimed,
    Released,
    /// `digest` is in hexadecimal.
    Done {
        digest: String,
        response: CommandResponse,
    },
}

/// What another process's entry means for this one's records.
#[derive(Debug)]
pub(super) enum Replay {
    Store(Record),
    Release { id: Id, node: u64 },
}

/// Orders each writer's segments by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentKey {
    /// A random number for each process.
    pub(super) writer: u64,
    number: u64,
    /// In Unix milliseconds.
    began_ms: u64,
}

/// One write to the store.
#[derive(Debug)]
pub(super) struct Save {
    pub(super) key: SegmentKey,
    pub(super) number: u64,
    pub(super) value: Bytes,
}

/// The entries that this process has yet to save, and its open segment.
#[derive(Debug)]
pub(super) struct Journal {
    writer: u64,
    /// Serialized entries that aren't in a segment yet.
    pending: VecDeque<Vec<u8>>,
    pending_len: usize,
    open: Option<Segment>,
    segment_count: u64,
    save_count: u64,
}

#[derive(Debug)]
struct Segment {
    key: SegmentKey,
    /// Its entries, separated by commas.
    entries: Vec<u8>,
    is_saved: bool,
}

impl Entry {
    pub(super) fn of(now_ms: u64, record: &Record) -> Self {
        let step = match &record.outcome {
            Outcome::Claimed { .. } => Step::Claimed,
            Outcome::Done { digest, response } => {
                Step::Done { digest: base16ct::lower::encode_string(digest), response: response.clone() }
            }
        };
        Self { id: record.id.clone(), until_ms: add_ms(now_ms, record.ttl), step }
    }

    pub(super) fn release(now_ms: u64, id: Id) -> Self {
        Self { id, until_ms: add_ms(now_ms, KEPT_FOR), step: Step::Released }
    }

    /// Returns `None` if the entry has expired. A claim names its `writer`, which is no node of the cluster.
    pub(super) fn replay(self, now_ms: u64, writer: u64) -> Option<Replay> {
        let Self { id, until_ms, step } = self;
        let ttl = Duration::from_millis(until_ms.checked_sub(now_ms)?);
        let outcome = match step {
            Step::Claimed => Outcome::Claimed { node: writer },
            Step::Released => return Some(Replay::Release { id, node: writer }),
            Step::Done { digest, response } => {
                Outcome::Done { digest: base16ct::lower::decode_vec(&digest).ok()?.into(), response }
            }
        };
        Some(Replay::Store(Record { id, outcome, ttl }))
    }
}

impl SegmentKey {
    pub(super) fn parse(key: &str) -> Option<Self> {
        let (began_ms, rest) = key.split_once('-')?;
        let (writer, number) = rest.split_once('-')?;
        let writer = u64::from_str_radix(writer, 16).ok()?;
        Some(Self { writer, number: number.parse().ok()?, began_ms: began_ms.parse().ok()? })
    }

    /// Returns a text that sorts before the keys of all unexpired segments, and after those of older ones.
    pub(super) fn before_unexpired(now_ms: u64) -> String {
        now_ms.saturating_sub(add_ms(0, LIFETIME)).to_string()
    }

    /// Whether all of the segment's entries have expired.
    pub(super) fn has_expired(self, now_ms: u64) -> bool {
        add_ms(self.began_ms, LIFETIME) <= now_ms
    }
}

impl fmt::Display for SegmentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}-{}", self.began_ms, self.writer, self.number)
    }
}

impl Journal {
    pub(super) const fn new(writer: u64) -> Self {
        Self { writer, pending: VecDeque::new(), pending_len: 0, open: None, segment_count: 0, save_count: 0 }
    }

    pub(super) const fn writer(&self) -> u64 {
        self.writer
    }

    pub(super) fn append(&mut self, entry: &Entry) {
        while self.pending_len > PENDING_LEN_MAX {
            self.pending_len -= self.pending.pop_front().expect("the length is that of the entries").len();
        }

        let json = serde_json::to_vec(entry).expect("entries have no map keys");
        self.pending_len += json.len();
        self.pending.push_back(json);
    }

    /// Returns the next write, or `None` if all entries are saved. Each write repeats the entries of the
    /// previous one, until [`handle_saved`](Self::handle_saved) confirms it.
    pub(super) fn next_save(&mut self, now_ms: u64) -> Option<Save> {
        let is_old = |segment: &Segment| add_ms(segment.key.began_ms, OPEN_TIME) <= now_ms;
        self.open.take_if(|open| {
            let is_complete = open.is_saved && (open.entries.len() >= REWRITTEN_LEN_MAX || is_old(open));
            // The store rejects a save once the segment has been removed.
            is_complete || open.key.has_expired(now_ms)
        });
        if self.is_saved() {
            return None;
        }

        let open = self.open.get_or_insert_with(|| {
            self.segment_count += 1;
            let key = SegmentKey { writer: self.writer, number: self.segment_count, began_ms: now_ms };
            Segment { key, entries: Vec::new(), is_saved: false }
        });
        while !is_old(open)
            && open.entries.len() < SEGMENT_LEN_MAX
            && let Some(json) = self.pending.pop_front()
        {
            self.pending_len -= json.len();
            if !open.entries.is_empty() {
                open.entries.push(b',');
            }
            open.entries.extend(json);
        }

        open.is_saved = false;
        self.save_count += 1;
        let value = [b"[", &open.entries[..], b"]"].concat().into();
        Some(Save { key: open.key, number: self.save_count, value })
    }

    /// Confirms the last write. Returns whether entries are left.
    pub(super) fn handle_saved(&mut self) -> bool {
        self.open.as_mut().expect("a write has a segment").is_saved = true;
        !self.pending.is_empty()
    }

    /// Whether the store has all entries.
    pub(super) fn is_saved(&self) -> bool {
        self.pending.is_empty() && self.open.as_ref().is_none_or(|open| open.is_saved)
    }

    /// The number of entries that aren't in a segment yet.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }
}

fn add_ms(time_ms: u64, later: Duration) -> u64 {
    time_ms.saturating_add(u64::try_from(later.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn append(journal: &mut Journal, name: &str) {
        journal.append(&Entry::release(NOW_MS, ("shop".to_owned(), name.to_owned())));
    }

    fn names(save: &Save) -> Vec<String> {
        let entries: Vec<Entry> = serde_json::from_slice(&save.value).unwrap();
        entries.into_iter().map(|entry| entry.id.1).collect()
    }

    #[test]
    fn a_stored_segment_of_api_commands_is_read_and_written_unchanged() {
        let key = SegmentKey::parse("1800000000000-00000000000000ff-12").unwrap();
        assert_eq!((key.writer, key.to_string()), (255, "1800000000000-00000000000000ff-12".to_owned()));
        assert!(!key.has_expired(NOW_MS + 359_999) && key.has_expired(NOW_MS + 360_000));
        assert!(SegmentKey::before_unexpired(NOW_MS + 359_999) < key.to_string());
        assert!(SegmentKey::before_unexpired(NOW_MS + 360_001) > key.to_string());

        let stored = concat!(
            r#"[{"id":["shop","1"],"until_ms":1800000300000,"step":"claimed"},"#,
            r#"{"id":["shop","1"],"until_ms":1800000300000,"step":"released"},"#,
            r#"{"id":["shop","2"],"until_ms":1800000001000,"#,
            r#""step":{"done":{"digest":"0aff","response":{"status":200,"body":{"queued":1}}}}},"#,
            r#"{"id":["shop","3"],"until_ms":1799999999999,"step":"claimed"}]"#,
        );
        let entries: Vec<Entry> = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&entries).unwrap(), stored);

        let replays: Vec<_> = entries.into_iter().filter_map(|entry| entry.replay(NOW_MS, 255)).collect();
        let [Replay::Store(claim), Replay::Release { node: 255, .. }, Replay::Store(done)] = &replays[..]
        else {
            panic!("{replays:?}");
        };
        assert!(matches!(claim.outcome, Outcome::Claimed { node: 255 }));
        let Outcome::Done { digest, response } = &done.outcome else { panic!("{done:?}") };
        assert_eq!((&**digest, response.body.get()), (&[10, 255][..], r#"{"queued":1}"#));
        assert_eq!(done.ttl, Duration::from_secs(1));
    }

    #[test]
    fn a_failed_save_is_repeated_and_an_old_segment_takes_no_entry() {
        let mut journal = Journal::new(7);
        append(&mut journal, "1");
        let failed = journal.next_save(NOW_MS).unwrap();

        append(&mut journal, "2");
        let later_ms = add_ms(NOW_MS, OPEN_TIME);
        let repeated = journal.next_save(later_ms).unwrap();
        assert_eq!((repeated.key, names(&repeated)), (failed.key, vec!["1".to_owned()]));
        assert!(repeated.number > failed.number && journal.handle_saved());

        let next = journal.next_save(later_ms).unwrap();
        assert!(next.key > failed.key && names(&next) == ["2"]);
        assert!(!journal.handle_saved() && journal.next_save(later_ms).is_none());
    }

    #[test]
    fn a_segment_that_expires_during_an_outage_is_given_up() {
        let mut journal = Journal::new(7);
        append(&mut journal, "1");
        let failed = journal.next_save(NOW_MS).unwrap();

        append(&mut journal, "2");
        let next = journal.next_save(add_ms(NOW_MS, LIFETIME)).unwrap();
        assert!(next.key > failed.key && names(&next) == ["2"]);
    }

    #[test]
    fn a_save_costs_the_same_however_many_entries_came_before() {
        let mut journal = Journal::new(7);
        for number in 0..1_000 {
            append(&mut journal, &number.to_string());
            let save = journal.next_save(NOW_MS).unwrap();
            assert!(save.value.len() < REWRITTEN_LEN_MAX + 100);
            assert_eq!(names(&save).last(), Some(&number.to_string()));
            journal.handle_saved();
        }
    }

    #[test]
    fn an_outage_keeps_only_the_latest_entries() {
        let mut journal = Journal::new(7);
        let padding = "x".repeat(PENDING_LEN_MAX / 2);
        for number in 0..3 {
            append(&mut journal, &format!("{number}{padding}"));
        }
        assert_eq!(journal.pending_count(), 2);
        assert!(names(&journal.next_save(NOW_MS).unwrap())[0].starts_with('1'));
    }
}
