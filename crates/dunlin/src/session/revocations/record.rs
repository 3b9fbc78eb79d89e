//! A revocation's record, and the stored format of the log. It does no I/O and reads no clock.
//!
//! The log is a fixed number of [`Bucket`]s. Each is one JSON value, which all later releases must read.

use std::collections::BTreeMap;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::LogError;
use super::limits::{BUCKET_LEN_MAX, BUCKETS, ERASURES_LEN_MAX, RECORD_LEN};

/// The subject of a user's recheck.
pub(crate) const RECHECK: &str = "recheck";
/// The subject of the one record that lasts as long as the longest-lived token that a gate has accepted.
pub(super) const TOKENS: &str = "tokens";
/// The start of the subjects that `dunlin-channels` gives erasures.
const ERASURE: &str = "erase";

const FORMAT: u32 = 1;

/// When something was revoked, and when the record expires, in Unix time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// What is older than this is revoked.
    pub from_us: u64,
    /// When the record may be deleted.
    pub until_us: u64,
}

impl Span {
    /// Returns the span that revokes what both do. So records can arrive repeatedly, and in any order.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        Self { from_us: self.from_us.max(other.from_us), until_us: self.until_us.max(other.until_us) }
    }
}

/// A record of the log, which keeps one for each subject and user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// What is revoked. `dunlin-channels` defines its own subjects.
    pub subject: String,
    /// The user who loses access.
    pub uid: String,
    /// When it was revoked, and for how long.
    pub span: Span,
}

impl Revocation {
    pub(crate) fn bucket(&self) -> u8 {
        let hash = digest(&SHA256, [&*self.subject, "\0", &*self.uid].concat().as_bytes());
        hash.as_ref().first().map_or(0, |byte| byte % BUCKETS)
    }
}

/// The records of one stored value.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Bucket(BTreeMap<(String, String), Span>);

#[derive(Serialize, Deserialize)]
struct Stored<S> {
    format: u32,
    records: Vec<(S, S, u64, u64)>,
}

impl Bucket {
    /// A damaged value is an error, because an empty one would restore what it has revoked.
    pub(crate) fn decode(name: &str, value: &[u8]) -> Result<Self, LogError> {
        let invalid = |cause: String| LogError::failed(format!("cannot read its value `{name}`: {cause}"));
        let stored: Stored<String> = serde_json::from_slice(value)
            .map_err(|error| invalid(format!("it is damaged at byte {}", error.column())))?;
        if stored.format > FORMAT {
            return Err(invalid(format!("a newer release has written it, in format {}", stored.format)));
        }

        let entry = |(subject, uid, from_us, until_us)| ((subject, uid), Span { from_us, until_us });
        Ok(Self(stored.records.into_iter().map(entry).collect()))
    }

    /// Returns `None` for an empty bucket, which isn't stored.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let records: Vec<(&str, &str, u64, u64)> = self
            .0
            .iter()
            .map(|((subject, uid), span)| (&**subject, &**uid, span.from_us, span.until_us))
            .collect();
        if records.is_empty() {
            return None;
        }
        let stored = Stored { format: FORMAT, records };
        Some(serde_json::to_vec(&stored).expect("records have only texts and numbers"))
    }

    pub(crate) fn into_records(self) -> impl Iterator<Item = Revocation> {
        self.0.into_iter().map(|((subject, uid), span)| Revocation { subject, uid, span })
    }

    /// Returns the bucket with `records`, and without the expired ones. `None` if that changes nothing.
    pub(crate) fn merged(&self, records: &[Revocation], now_us: u64) -> Result<Option<Self>, LogError> {
        let mut next = self.clone();
        for Revocation { subject, uid, span } in records {
            let known = next.0.entry((subject.clone(), uid.clone())).or_insert(*span);
            *known = known.merged(*span);
        }
        next.0.retain(|_, span| span.until_us > now_us);

        let has_grown = next.0.len() > self.0.len();
        if has_grown && next.encode().is_some_and(|value| value.len() > BUCKET_LEN_MAX) {
            return Err(LogError::Full);
        }
        if next.erasures_len() > self.erasures_len().max(ERASURES_LEN_MAX) {
            return Err(LogError::Full);
        }
        if next == *self { Ok(None) } else { Ok(Some(next)) }
    }

    fn erasures_len(&self) -> usize {
        let erasures = self.0.keys().filter(|(subject, _)| subject.starts_with(ERASURE));
        erasures.map(|(subject, uid)| RECORD_LEN + subject.len() + uid.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recheck(uid: &str, from_us: u64, until_us: u64) -> Revocation {
        Revocation { subject: RECHECK.to_owned(), uid: uid.to_owned(), span: Span { from_us, until_us } }
    }

    #[test]
    fn a_stored_bucket_of_revocations_is_read_and_written_unchanged() {
        let stored = r#"{"format":1,"records":[["recheck","ann",5,9],["remove=chat:pond","böb",6,8]]}"#;
        let bucket = Bucket::decode("0", stored.as_bytes()).unwrap();

        assert_eq!(bucket.encode().unwrap(), stored.as_bytes());
        assert_eq!(bucket.into_records().next(), Some(recheck("ann", 5, 9)));
        assert_eq!(recheck("ann", 5, 9).bucket(), 27);
        assert!(Bucket::decode("0", br#"{"format":2,"records":[]}"#).is_err());
        assert!(Bucket::decode("0", b"").is_err());
    }

    #[test]
    fn the_log_holds_a_hundred_thousand_users_with_uuids() {
        let mut buckets = vec![Vec::new(); BUCKETS.into()];
        for user in 0..100_000 {
            let record = recheck(&format!("{user:036}"), 1_800_000_000_000_000, 1_800_086_400_000_000);
            buckets[usize::from(record.bucket())].push(record);
        }
        for records in buckets {
            Bucket::default().merged(&records, 0).unwrap();
        }
    }

    #[test]
    fn a_late_record_takes_nothing_back() {
        let bucket = Bucket::default().merged(&[recheck("ann", 5, 9)], 0).unwrap().unwrap();
        assert_eq!(bucket.merged(&[recheck("ann", 4, 8)], 0).unwrap(), None);
    }

    #[test]
    fn a_full_bucket_rejects_new_users_until_its_records_expire() {
        let long = "x".repeat(BUCKET_LEN_MAX - 60);
        let full = Bucket::default().merged(&[recheck(&long, 1, 10)], 0).unwrap().unwrap();
        let ann = [recheck("ann@example.com", 2, 20)];

        assert!(matches!(full.merged(&ann, 9), Err(LogError::Full)));
        assert!(full.merged(&[recheck(&long, 2, 11)], 9).unwrap().is_some());
        assert_eq!(full.merged(&ann, 10).unwrap().unwrap().into_records().collect::<Vec<_>>(), ann);
    }
}
