//! The revocation log in a [`HistoryStore`], and the removals that releases before 0.2 have stored there.
//!
//! Those are read, but no longer written. A name that could be a wildcard has up to four rows:
//!
//! | key | meaning |
//! |---|---|
//! | `wildcard=NAME`, `literal=NAME` | a removal with that scope |
//! | `NAME`, the *plain* row | a removal that 0.1.4 stored, or a copy of one of the above |
//! | `!copy=NAME`, the *copy mark* | up to this span, the plain row is the copy of a literal removal |
//!
//! The copies of 0.1.5 have no mark, but the same span as their literal row. Any other plain row states no
//! scope, and counts as a wildcard, so that it never denies too little.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin::internal::revocations::{LogError, Revocation, RevocationLog, Span};
use dunlin::service::BoxFuture;

use super::subject;
use crate::name::{split_name, strip_wildcard};
use crate::removal::Scope;
use crate::shared::limited;
use crate::store::{HistoryStore, StoredRemoval};

/// The error of a store that doesn't implement [`HistoryStore::save_removals`].
#[derive(Debug, thiserror::Error)]
#[error("the store does not implement `save_removals`")]
pub(crate) struct KeepsNoRemovals;

pub(crate) struct InHistoryStore(pub(crate) Arc<dyn HistoryStore>);

impl RevocationLog for InHistoryStore {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Revocation>, LogError>> {
        Box::pin(async move {
            let mut rows = Vec::new();
            loop {
                let page = limited(self.0.read_removals(rows.last())).await.map_err(LogError::failed)?;
                if page.is_empty() {
                    return Ok(records_in(&rows));
                }
                rows.extend(page);
            }
        })
    }

    fn write<'a>(&'a self, records: &'a [Revocation]) -> BoxFuture<'a, Result<(), LogError>> {
        let row = |Revocation { subject, uid, span }: &Revocation| StoredRemoval {
            channel: subject.clone(),
            uid: uid.clone(),
            from_us: span.from_us,
            until_us: span.until_us,
        };
        // The store deletes expired rows itself.
        let rows: Vec<_> = records.iter().filter(|record| record.span.until_us > 0).map(row).collect();
        Box::pin(async move {
            let saved = self.0.save_removals(&rows).await;
            saved.map_err(|error| {
                if error.is::<KeepsNoRemovals>() { LogError::Unsupported } else { LogError::Failed(error) }
            })
        })
    }
}

fn records_in(rows: &[StoredRemoval]) -> Vec<Revocation> {
    let span_of = |row: &StoredRemoval| Span { from_us: row.from_us, until_us: row.until_us };
    let spans: BTreeMap<_, _> = rows.iter().map(|row| ((&*row.channel, &*row.uid), span_of(row))).collect();
    let is_copy = |row: &StoredRemoval| {
        let tagged = |tag: &str| spans.get(&(&*[tag, &row.channel].concat(), &*row.uid)).copied();
        tagged("!copy=").is_some_and(|mark| span_of(row) <= mark) || tagged("literal=") == Some(span_of(row))
    };

    let mut records = Vec::new();
    for row in rows {
        // A namespace can't contain `=`, so only a plain row is a channel's name.
        let subject = match row.channel.split_once('=') {
            Some(("!copy", _)) => continue,
            Some(("literal", name)) => subject(name, Scope::Literal),
            Some(("wildcard", name)) => subject(name, Scope::Wildcard),
            _ if split_name(&row.channel).is_err() => row.channel.clone(),
            _ if strip_wildcard(&row.channel).is_none() || is_copy(row) => {
                subject(&row.channel, Scope::Literal)
            }
            _ => subject(&row.channel, Scope::Wildcard),
        };
        records.push(Revocation { subject, uid: row.uid.clone(), span: span_of(row) });
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the latest times at which these rows deny only `doc:a/*`, and all channels below `doc:a/`.
    fn times(rows: &[(&str, u64)]) -> [Option<u64>; 2] {
        let row = |&(tag, from_us): &(&str, u64)| StoredRemoval {
            channel: format!("{tag}doc:a/*"),
            uid: "ann".to_owned(),
            from_us,
            until_us: from_us + 100,
        };
        let records = records_in(&rows.iter().map(row).collect::<Vec<_>>());
        [Scope::Literal, Scope::Wildcard].map(|scope| {
            let meant = records.iter().filter(|record| record.subject == subject("doc:a/*", scope));
            meant.map(|record| record.span.from_us).max()
        })
    }

    #[test]
    fn the_copy_of_a_literal_removal_stays_literal() {
        assert_eq!(times(&[("", 1), ("literal=", 1)]), [Some(1), None]);
        assert_eq!(times(&[("!copy=", 1), ("", 1), ("literal=", 2)]), [Some(2), None]);
        assert_eq!(times(&[("!copy=", 1), ("literal=", 2), ("", 2)]), [Some(2), None]);
    }

    #[test]
    fn a_wildcard_of_0_1_4_outlives_literal_removals() {
        assert_eq!(times(&[("", 2)]), [None, Some(2)]);
        assert_eq!(times(&[("", 2), ("literal=", 3)]), [Some(3), Some(2)]);
        assert_eq!(times(&[("!copy=", 1), ("literal=", 1), ("", 2)]), [Some(1), Some(2)]);
    }
}
