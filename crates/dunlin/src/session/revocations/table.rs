//! [`Table`]: a node's copy of the log, and what the log still lacks. It does no I/O and reads no clock.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{KEEP_TIME, RECORD_LEN, TABLE_LEN_MAX, TOKEN_LIFETIME_MAX};
use super::record::{Revocation, Span, TOKENS};
use crate::context::ms;

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// By subject, then by user.
    spans: BTreeMap<String, BTreeMap<String, Span>>,
    len: usize,
    /// For each bucket, the subjects and users whose records the log may lack.
    unsaved: BTreeMap<u8, BTreeSet<(String, String)>>,
}

fn len_of(record: &Revocation) -> usize {
    RECORD_LEN + record.subject.len() + record.uid.len()
}

impl Table {
    pub(crate) fn find(&self, subject: &str, uid: &str) -> Option<Span> {
        self.spans.get(subject)?.get(uid).copied()
    }

    pub(super) fn list(&self, subject: &str) -> Vec<Revocation> {
        let record = |(uid, span): (&String, &Span)| Revocation {
            subject: subject.to_owned(),
            uid: uid.clone(),
            span: *span,
        };
        self.spans.get(subject).into_iter().flatten().map(record).collect()
    }

    pub(super) fn all(&self) -> Vec<Revocation> {
        self.spans.keys().flat_map(|subject| self.list(subject)).collect()
    }

    pub(super) fn has_space_for(&self, record: &Revocation) -> bool {
        self.len + len_of(record) <= TABLE_LEN_MAX || self.find(&record.subject, &record.uid).is_some()
    }

    /// Whether the record would add nothing.
    pub(super) fn covers(&self, record: &Revocation) -> bool {
        self.find(&record.subject, &record.uid).is_some_and(|known| known.merged(record.span) == known)
    }

    /// Returns whether the record adds anything.
    pub(super) fn merge(&mut self, record: &Revocation) -> bool {
        if self.covers(record) {
            return false;
        }

        let known = self.find(&record.subject, &record.uid);
        if known.is_none() {
            self.len += len_of(record);
        }
        let span = known.map_or(record.span, |known| known.merged(record.span));
        self.spans.entry(record.subject.clone()).or_default().insert(record.uid.clone(), span);
        true
    }

    /// Removes the expired records, and returns them.
    pub(super) fn expire(&mut self, now_us: u64) -> Vec<Revocation> {
        let mut expired = self.all();
        expired.retain(|record| record.span.until_us <= now_us);
        for users in self.spans.values_mut() {
            users.retain(|_, span| span.until_us > now_us);
        }
        self.spans.retain(|_, users| !users.is_empty());
        self.len -= expired.iter().map(len_of).sum::<usize>();
        expired
    }

    pub(super) fn set_unsaved(&mut self, record: &Revocation) {
        self.unsaved.entry(record.bucket()).or_default().insert((record.subject.clone(), record.uid.clone()));
    }

    /// Gives up on saving, because there is no log.
    pub(super) fn clear_unsaved(&mut self) {
        self.unsaved.clear();
    }

    pub(super) fn unsaved_buckets(&self) -> Vec<u8> {
        self.unsaved.keys().copied().collect()
    }

    /// Returns what to write to a bucket. A record that has expired here is written with an empty span, which
    /// makes the log delete it too.
    pub(super) fn unsaved(&self, bucket: u8) -> Vec<Revocation> {
        let record = |(subject, uid): &(String, String)| Revocation {
            subject: subject.clone(),
            uid: uid.clone(),
            span: self.find(subject, uid).unwrap_or(EXPIRED),
        };
        self.unsaved.get(&bucket).into_iter().flatten().map(record).collect()
    }

    /// Records that the log has accepted the result of [`unsaved`](Self::unsaved).
    pub(super) fn handle_saved(&mut self, bucket: u8, records: Vec<Revocation>) {
        let Some(mut keys) = self.unsaved.remove(&bucket) else { return };
        for Revocation { subject, uid, span } in records {
            // It may have been revoked again during the write.
            if self.find(&subject, &uid).unwrap_or(EXPIRED) == span {
                keys.remove(&(subject, uid));
            }
        }
        if !keys.is_empty() {
            self.unsaved.insert(bucket, keys);
        }
    }

    /// See [`Revocations::tokens_expire_us`](super::Revocations::tokens_expire_us).
    pub(crate) fn tokens_expire_us(&self, now_us: u64) -> u64 {
        let longest_us = self.find(TOKENS, "").map_or(0, |span| span.until_us);
        longest_us.max(now_us.saturating_add(ms(KEEP_TIME) * 1_000))
    }

    /// Returns the record that makes revocations outlast a token, unless they do already. It adds a day, so
    /// that it covers similar tokens that no gate has seen, and is written only once a day.
    pub(super) fn record_for_token(&self, expires_us: u64, now_us: u64) -> Option<Revocation> {
        let expires_us = expires_us.min(now_us.saturating_add(ms(TOKEN_LIFETIME_MAX) * 1_000));
        let span = Span { from_us: now_us, until_us: expires_us.saturating_add(ms(KEEP_TIME) * 1_000) };
        let is_needed = expires_us > self.tokens_expire_us(now_us);
        if is_needed {
            Some(Revocation { subject: TOKENS.to_owned(), uid: String::new(), span })
        } else {
            None
        }
    }
}

const EXPIRED: Span = Span { from_us: 0, until_us: 0 };

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_US: u64 = 24 * 60 * 60 * 1_000_000;

    fn record(uid: &str, from_us: u64) -> Revocation {
        let span = Span { from_us, until_us: from_us + 10 };
        Revocation { subject: "recheck".to_owned(), uid: uid.to_owned(), span }
    }

    #[test]
    fn a_full_table_drops_nothing_and_has_space_again_after_an_expiry() {
        let mut table = Table::default();
        let long = record(&"x".repeat(TABLE_LEN_MAX - 60), 1);
        table.merge(&long);

        assert!(!table.has_space_for(&record("ann", 2)) && table.has_space_for(&long));
        assert_eq!((table.expire(10).len(), table.expire(11).len()), (0, 1));
        assert_eq!((table.len, table.spans.len()), (0, 0));
    }

    #[test]
    fn a_record_that_changes_during_its_write_stays_unsaved() {
        let mut table = Table::default();
        let bucket = record("ann", 1).bucket();
        table.merge(&record("ann", 1));
        table.set_unsaved(&record("ann", 1));

        let written = table.unsaved(bucket);
        table.merge(&record("ann", 2));
        table.handle_saved(bucket, written);
        assert_eq!(table.unsaved(bucket), [record("ann", 2)]);

        table.handle_saved(bucket, table.unsaved(bucket));
        assert!(table.unsaved_buckets().is_empty());
    }

    #[test]
    fn revocations_last_as_long_as_the_tokens_up_to_a_limit() {
        let mut table = Table::default();
        assert_eq!((table.record_for_token(DAY_US, 0), table.tokens_expire_us(0)), (None, DAY_US));

        table.merge(&table.record_for_token(7 * DAY_US, 0).unwrap());
        assert_eq!(
            (table.record_for_token(8 * DAY_US, DAY_US), table.tokens_expire_us(0)),
            (None, 8 * DAY_US)
        );

        table.merge(&table.record_for_token(u64::MAX, 0).unwrap());
        assert_eq!(table.tokens_expire_us(0), 91 * DAY_US);
    }
}
